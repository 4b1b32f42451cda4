//! Copies a group that Kafka coordinates into the model, where the planner and the tools read it.
//!
//! The copy has the members that connect through the node, with Kafka's ids and epochs, and no deadlines. A member's
//! target is what Kafka has assigned it, and its current assignment is what it was told. So the broker can take the
//! group over without the members noticing.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::api::{Caller, ConsumerHeartbeat, InheritedOffsets, JoinGroup, OffsetCommit};
use super::broker_assigned::{owned_by, to_member, to_partitions, updated};
use super::client_assigned::Barrier;
use super::coordinator::GroupCoordinator;
use super::hooks::{Event, Hooks};
use super::join::CONSUMER;
use super::model::change::{GroupChange, header};
use super::model::custody::{Custody, Passed};
use super::model::release::Release;
use super::protocol::{Subscription, decode_assignment};
use super::state::{
    ConsumerGroup, Current, Generation, GenerationMember, Held, Kind, Member, Partitions, Progress,
    same_partitions,
};
use super::step::Step;
use crate::cursor::{Cursor, Plain};
use crate::ids::TopicId;

/// The protocol type of a group of the streams protocol (KIP-1071), in Kafka's lists and in its copy.
pub const STREAMS: &str = "streams";

/// What Kafka's coordinator has accepted or reported.
#[derive(Clone, Copy, Debug)]
pub enum Observed<'a> {
    /// A JoinGroup, with the member id of its response.
    Join(&'a Caller, &'a JoinGroup),
    /// A SyncGroup.
    Sync {
        /// The sender.
        member_id: &'a str,
        /// Its generation.
        generation: i32,
        /// What the leader has given it.
        assignment: &'a Bytes,
    },
    /// A Heartbeat of the member with this id.
    Heartbeat(&'a Caller, &'a str),
    /// A ConsumerGroupHeartbeat.
    ConsumerHeartbeat {
        /// The sender.
        caller: &'a Caller,
        /// The request, with the member id of its response.
        request: &'a ConsumerHeartbeat,
        /// The member epoch of the response.
        epoch: i32,
        /// Kafka's assignment; `None` if it is unchanged.
        assignment: Option<&'a [(TopicId, Vec<i32>)]>,
        /// The member is told an empty assignment instead.
        is_withheld: bool,
    },
    /// The members with these ids have left.
    Left(&'a BTreeSet<String>),
    /// A member's OffsetCommit, with the partitions that Kafka has stored.
    Commit(&'a Caller, &'a OffsetCommit),
    /// Committed offsets of any member.
    Offsets(&'a InheritedOffsets),
}

/// Keeps the partitions that are in `set`, or those that are not.
fn retain(held: &mut Held, set: &Partitions, is_in: bool) {
    held.retain(|topic, partitions| {
        partitions.retain(|index, _| set.get(topic).is_some_and(|set| set.contains(index)) == is_in);
        !partitions.is_empty()
    });
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Leaves a group to Kafka's coordinator.
    pub(crate) fn pass_through(&mut self, group: &str) {
        self.timers.cancel_group(group);
        self.silences.forget_group(group);
        self.model
            .set_custody(group, Some(Custody::Kafka(Passed::default())));
    }

    /// Coordinates a group again. The members of its copy keep their ids, epochs and partitions.
    pub(crate) fn adopt_copy(&mut self, step: &mut Step<'_>, group: &str) {
        self.model.set_custody(group, None);
        let members = self.model.view(group).members();
        let ids = Vec::from_iter(members.map(|state| state.member.member_id.clone()));
        for id in &ids {
            self.restart_session(step.now.mono_ms, group, id);
        }
        if !ids.is_empty() {
            self.model.set_custody(group, Some(Custody::Adopted));
            self.rebalance(step, group);
        }
    }

    /// Takes all partitions from a group's members, or assigns them again.
    pub(crate) fn set_returning(&mut self, step: &mut Step<'_>, group: &str, is_returning: bool) {
        let view = self.model.view(group);
        // A former owner's copy or empty assignment has no hash.
        let is_unassigned = view
            .consumer()
            .is_some_and(|consumer| consumer.topics_hash == 0 && consumer.led.is_none());
        let mut is_due = view.is_returning() != is_returning || (is_unassigned && !is_returning);
        let has_members = view.members().next().is_some();
        if is_returning {
            let owners = view
                .consumer()
                .into_iter()
                .flat_map(|consumer| consumer.owners.values());
            let owners = BTreeSet::from_iter(owners.flatten().cloned());
            let mut release = view
                .release()
                .cloned()
                .unwrap_or_else(|| Release::new(owners.clone()));
            is_due |= release.advance(owners, step.now.mono_ms);
            self.model.set_custody(group, Some(Custody::Returning(release)));
        } else if is_due || !has_members {
            self.model
                .set_custody(group, has_members.then_some(Custody::Adopted));
        }
        if is_due && has_members {
            self.rebalance(step, group);
        }
    }

    /// Updates the copy of a group. Does nothing unless the group is passed through.
    pub(crate) fn observe(&mut self, step: &mut Step<'_>, group: &str, observed: Observed<'_>) {
        if self.model.view(group).passed().is_none() {
            return;
        }
        match observed {
            Observed::Join(caller, request) => self.copy_join(step, caller, request),
            Observed::Sync {
                member_id,
                generation,
                assignment,
            } => {
                let named = decode_assignment(assignment).unwrap_or_default().into_iter();
                let known = named.filter_map(|(name, all)| Some((step.topics.by_name(&name)?.id, all)));
                let assigned = Vec::from_iter(known);
                self.copy_target(step, group, member_id, &assigned);
                self.copy_assignment(step, (group, member_id), generation, false);
            }
            Observed::Heartbeat(caller, member_id) => self.seen(step, caller, group, member_id),
            Observed::ConsumerHeartbeat {
                caller,
                request,
                epoch,
                assignment,
                is_withheld,
            } => {
                self.copy_heartbeat(step, caller, request);
                if let Some(assigned) = assignment {
                    self.copy_target(step, group, &request.member_id, assigned);
                }
                let id = request.member_id.as_str();
                let before = self.member(group, id).map(|state| state.current.clone());
                self.copy_assignment(step, (group, id), epoch, is_withheld);
                if is_withheld {
                    self.expect_silence(group, id);
                }
                self.review_silence(step.now.mono_ms, id, request, &before.unwrap_or_default());
            }
            Observed::Left(ids) if self.consumer(group).is_some() => self.remove_members(step, group, ids),
            Observed::Left(ids) if self.has_members(group) => {
                self.edit_generation(step, group, |generation| {
                    generation.members.retain(|id, _| !ids.contains(id));
                });
            }
            Observed::Left(_) => {}
            Observed::Commit(caller, request) => self.copy_commit(step, caller, request),
            Observed::Offsets(offsets) => self.copy_offsets(step, group, offsets),
        }
    }

    fn copy_join(&mut self, step: &mut Step<'_>, caller: &Caller, request: &JoinGroup) {
        let (group, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        if request.protocol_type != CONSUMER {
            // Kafka admits this member only after it has removed all consumers.
            let consumers = self.model.view(group).members();
            let gone = BTreeSet::from_iter(consumers.map(|state| state.member.member_id.clone()));
            if !gone.is_empty() {
                self.remove_members(step, group, &gone);
            }
            let member = GenerationMember {
                instance_id: request.instance_id.clone(),
                client_id: caller.client_id.clone(),
                client_host: caller.host.clone(),
                session_timeout_ms: request.session_timeout_ms,
                ..GenerationMember::default()
            };
            return self.edit_generation(step, group, |generation| {
                generation.protocol_type.clone_from(&request.protocol_type);
                generation.members.insert(member_id.to_owned(), member);
            });
        }
        let (caller, first) = (&self.with_software(caller), request.protocols.first());
        let subscription = first.and_then(|(_, metadata)| Subscription::parse(metadata).ok());
        let subscription = subscription.unwrap_or_default();
        self.copy_member(step, (group, member_id), request.instance_id.as_deref(), |old| {
            to_member(old, member_id, caller, request, &subscription)
        });
        let owned = owned_by(request, &subscription, step.topics);
        self.edit_current(step, (group, member_id), |current, member| {
            current.progress = Progress::Unreleased;
            retain(&mut current.revoking, &owned, true);
            if member.is_cooperative() {
                retain(&mut current.assigned, &owned, true);
            }
        });
        self.emit(step, group, Event::Joined { caller, member_id });
    }

    fn copy_heartbeat(&mut self, step: &mut Step<'_>, caller: &Caller, request: &ConsumerHeartbeat) {
        let key @ (group, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let (caller, joins) = (&self.with_software(caller), request.member_epoch == 0);
        if !joins && self.member(group, member_id).is_none() {
            return;
        }
        self.copy_member(step, key, request.instance_id.as_deref(), |old| {
            updated(old, member_id, caller, request)
        });
        if let Some(owned) = request.owned.as_deref().map(to_partitions) {
            self.edit_current(step, key, |current, _| {
                retain(&mut current.revoking, &owned, true);
                if joins {
                    current.assigned.clear();
                }
            });
        }
        if joins {
            self.emit(step, group, Event::Joined { caller, member_id });
        } else {
            self.emit(step, group, Event::Seen { caller, member_id });
        }
    }

    fn copy_member(
        &mut self,
        step: &mut Step<'_>,
        (group, member_id): (&str, &str),
        instance_id: Option<&str>,
        make: impl FnOnce(Option<&Member>) -> Member,
    ) {
        // Kafka admits a consumer only after it has removed all members of other types.
        if self.consumer(group).is_none() && self.has_members(group) {
            self.edit_generation(step, group, |generation| generation.members.clear());
        }
        self.ensure_consumer(step, group);
        self.take_instance(step, group, member_id, instance_id);
        let member = make(self.member(group, member_id).map(|state| &state.member));
        if self.put_member(step, group, member) {
            self.rebalance(step, group);
        }
    }

    fn copy_target(&mut self, step: &mut Step<'_>, group: &str, id: &str, assigned: &[(TopicId, Vec<i32>)]) {
        let mut partitions = to_partitions(assigned);
        partitions.retain(|_, indexes| !indexes.is_empty());
        if self
            .member(group, id)
            .is_some_and(|state| state.target != partitions)
        {
            let (group, member_id) = (group.to_owned(), id.to_owned());
            self.record(
                step,
                GroupChange::Target {
                    group,
                    member_id,
                    partitions,
                },
            );
        }
    }

    /// Notes that a member is told its target, or that it is to revoke everything.
    fn copy_assignment(
        &mut self,
        step: &mut Step<'_>,
        key @ (group, id): (&str, &str),
        epoch: i32,
        is_withheld: bool,
    ) {
        let Some(target) = self.member(group, id).map(|state| state.target.clone()) else {
            return;
        };
        let told = if is_withheld {
            Partitions::new()
        } else {
            target.clone()
        };
        let all = || {
            told.iter()
                .flat_map(|(topic, all)| all.iter().map(|index| (*topic, *index)))
        };
        let view = self.model.view(group);
        let former = all()
            .filter_map(|tp| view.owners(tp))
            .flatten()
            .filter(|owner| *owner != id);
        for owner in BTreeSet::from_iter(former.cloned()) {
            self.edit_current(step, (group, &owner), |current, _| {
                retain(&mut current.assigned, &told, false);
                retain(&mut current.revoking, &told, false);
            });
        }
        self.edit_current(step, key, |current, member| {
            if member.is_cooperative() {
                for (topic, held) in &current.assigned {
                    current.revoking.entry(*topic).or_default().extend(held);
                }
            }
            retain(&mut current.revoking, &told, false);
            retain(&mut current.assigned, &told, true);
            for (topic, index) in all() {
                current
                    .assigned
                    .entry(topic)
                    .or_default()
                    .entry(index)
                    .or_insert(epoch);
            }
            if current.epoch != epoch {
                current.previous_epoch = std::mem::replace(&mut current.epoch, epoch);
            }
            current.progress = match () {
                () if !current.revoking.is_empty() => Progress::Unrevoked,
                () if same_partitions(&current.assigned, &target) => Progress::Stable,
                () => Progress::Unreleased,
            };
        });
    }

    fn edit_current(
        &mut self,
        step: &mut Step<'_>,
        (group, member_id): (&str, &str),
        edit: impl FnOnce(&mut Current, &Member),
    ) {
        let Some(state) = self.member(group, member_id) else {
            return;
        };
        let mut current = state.current.clone();
        edit(&mut current, &state.member);
        if current != state.current {
            self.mirror_current(step, group, member_id, current);
            self.copy_header(step, group);
        }
    }

    /// Gives the copy the highest epoch of its members, after a change of them. The last plan is then outdated.
    pub(in crate::group) fn copy_header(&mut self, step: &mut Step<'_>, group: &str) {
        if let Some(passed) = self.model.passed_mut(group) {
            passed.is_wanted = false;
        }
        let view = self.model.view(group);
        let (Some(state), Some(old)) = (view.state, view.consumer()) else {
            return;
        };
        let new = ConsumerGroup {
            epoch: view
                .members()
                .map(|one| one.current.epoch.max(0))
                .max()
                .unwrap_or(old.epoch),
            modern: view
                .members()
                .map(|one| !one.member.is_classic())
                .max()
                .unwrap_or(old.modern),
            ..ConsumerGroup::default()
        };
        let change = header(group, &new, old.members.is_empty().then_some(step.now.wall_ms));
        if change != header(group, old, state.empty_since_ms) {
            self.record(step, change);
        }
    }

    /// Changes the copy of a group whose members are not consumers.
    fn edit_generation(&mut self, step: &mut Step<'_>, group: &str, edit: impl FnOnce(&mut Generation)) {
        let mut generation = match self.model.groups().get(group).map(|state| &state.kind) {
            Some(Kind::Classic(generation)) => generation.clone(),
            _ => Generation::default(),
        };
        generation.settled = true;
        edit(&mut generation);
        match Barrier::of(&Kind::Classic(generation.clone())).filter(|barrier| !barrier.is_deserted()) {
            Some(barrier) => self.barriers.insert(group.to_owned(), barrier),
            None => self.barriers.remove(group),
        };
        let change = GroupChange::Generation {
            group: group.to_owned(),
            empty_since_ms: generation.members.is_empty().then_some(step.now.wall_ms),
            generation,
        };
        self.record(step, change);
    }

    /// Passes a commit through the hooks, which measure the member by it.
    fn copy_commit(&mut self, step: &mut Step<'_>, caller: &Caller, request: &OffsetCommit) {
        let Some(state) = self.member(&request.group_id, &request.member_id) else {
            return;
        };
        let request = OffsetCommit {
            generation_or_epoch: state.current.epoch,
            ..request.clone()
        };
        step.effects = self.commit(step.now, step.topics, caller, &request).1;
        if let Some(passed) = self.model.passed_mut(&request.group_id) {
            passed.has_committed = true;
        }
    }

    fn copy_offsets(&mut self, step: &mut Step<'_>, group: &str, offsets: &InheritedOffsets) {
        let (view, mut cursors) = (self.model.view(group), Vec::new());
        for (name, partitions) in offsets {
            let Some(topic) = step.topics.by_name(name) else {
                continue;
            };
            for one in partitions.values() {
                let is_new = match view.cursor((topic.id, one.partition)) {
                    Some(Cursor::Plain(old)) => (old.offset, &old.metadata) != (one.offset, &one.metadata),
                    Some(Cursor::Divided(_)) => false,
                    None => one.offset >= 0 && (0..topic.partitions).contains(&one.partition),
                };
                if is_new && one.error.is_ok() {
                    let plain = Plain {
                        offset: one.offset,
                        leader_epoch: -1,
                        metadata: one.metadata.clone(),
                        commit_ms: step.now.wall_ms,
                        expires_ms: None,
                    };
                    cursors.push((topic.id, one.partition, Cursor::Plain(plain)));
                }
            }
        }
        if !cursors.is_empty() && self.has_members(group) {
            self.model.edit(step, group).note_kafkas_offsets(&cursors);
            let group = group.to_owned();
            self.record(step, GroupChange::Cursors { group, cursors });
        }
    }
}
