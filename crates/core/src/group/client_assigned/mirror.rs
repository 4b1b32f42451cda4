//! Copies a barrier of consumers into the model of broker-assigned groups, where the planner and the tools read it.
//!
//! The barrier alone decides what members are told. Its *mirror* has the same members, and what the leader gave each
//! of them. During a join phase the mirror's target assignment is the one that the broker would make, so that the
//! planner need not wait for the rebalance to see that a newcomer will be idle.
//!
//! A member holds its partitions in the mirror until the next assignment arrives. So the mirror never shows a
//! partition as free that a member may be working on, and the broker can take over in any phase (`takeover`).

use std::collections::BTreeSet;

use super::{Barrier, BarrierMember, Phase};
use crate::group::api::{Caller, JoinGroup};
use crate::group::assign::Assignor;
use crate::group::broker_assigned::{EpochCause, owned_by, to_member};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Event, Hooks};
use crate::group::join::{CONSUMER, known_subscription};
use crate::group::model::change::{GroupChange, header};
use crate::group::protocol::decode_assignment;
use crate::group::state::{ConsumerGroup, Current, Held, Partitions, Progress};
use crate::group::step::Step;
use crate::group::topics::Topics;

impl Barrier {
    /// Whether the broker understands all members well enough to assign in their leader's place.
    fn can_be_mirrored(&self) -> bool {
        let is_known = |name: &String| Assignor::of_protocol(name).is_some();
        let mut changed = self.members.values().filter(|player| !player.is_mirrored);
        let mut assignments = self.members.values().map(|player| &player.seat.assignment);
        self.protocol_type == CONSUMER
            && changed.all(|player| known_subscription(&player.seat.protocols).is_some())
            && (self.phase == Phase::Joining || self.protocol.as_ref().is_none_or(is_known))
            && (self.phase != Phase::Stable || assignments.all(|bytes| decode_assignment(bytes).is_some()))
    }
}

impl BarrierMember {
    /// Returns the member's latest JoinGroup and its sender. After a restart, only what is durable is known of them.
    pub(super) fn last_join(&self, group: &str, id: &str) -> (Caller, JoinGroup) {
        let (caller, version) = self.joined_as.clone().unwrap_or_else(|| {
            let caller = Caller {
                client_id: self.seat.client_id.clone(),
                host: self.seat.client_host.clone(),
                ..Caller::default()
            };
            (caller, 0)
        });
        let request = JoinGroup {
            version,
            group_id: group.to_owned(),
            session_timeout_ms: self.seat.session_timeout_ms,
            rebalance_timeout_ms: self.seat.rebalance_timeout_ms,
            member_id: id.to_owned(),
            instance_id: self.seat.instance_id.clone(),
            protocol_type: CONSUMER.to_owned(),
            protocols: self.seat.protocols.clone(),
        };
        (caller, request)
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Whether a client leads the group, and the model has a mirror of it.
    pub(in crate::group) fn is_mirrored(&self, group: &str) -> bool {
        self.consumer(group)
            .is_some_and(|consumer| consumer.led.is_some())
    }

    /// Whether a mirror does not show where partitions are going: the first members are still gathering, or the
    /// leader's assignment is in flight, or it is the first of a cooperative rebalance's two.
    pub(crate) fn awaits_leader(&self, group: &str) -> bool {
        let revokes = || {
            let mut members = self.model.view(group).members();
            members.any(|state| !state.current.revoking.is_empty())
        };
        self.barriers
            .get(group)
            .is_some_and(|barrier| match barrier.phase {
                Phase::Empty => false,
                Phase::Joining => barrier.is_first,
                Phase::Syncing => true,
                Phase::Stable => !barrier.unsynced.is_empty() || revokes(),
            })
    }

    /// Makes the step of a barrier durable, and updates its mirror. `before` was its phase until that step.
    pub(super) fn save_barrier(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        barrier: &mut Barrier,
        before: Phase,
    ) {
        let (must_save, has_changed) = (
            std::mem::take(&mut barrier.save),
            std::mem::take(&mut barrier.has_changed),
        );
        let leavers = std::mem::take(&mut barrier.leavers);
        if !must_save && !has_changed {
            return;
        }
        let was_mirrored = self.is_mirrored(group);
        if !barrier.can_be_mirrored() || (barrier.members.is_empty() && !was_mirrored) {
            if was_mirrored {
                let all = self.mirrored_ids(group);
                self.forget_members(step, group, &all, &leavers);
                barrier
                    .members
                    .values_mut()
                    .for_each(|player| player.is_mirrored = false);
            }
            if must_save || was_mirrored {
                let change = GroupChange::Generation {
                    group: group.to_owned(),
                    generation: barrier.to_generation(),
                    empty_since_ms: barrier.members.is_empty().then_some(step.now.wall_ms),
                };
                self.record(step, change);
            }
            return;
        }
        let starts_join_phase = barrier.phase == Phase::Joining && before != Phase::Joining;
        if must_save || starts_join_phase || !was_mirrored {
            let change = GroupChange::Led {
                group: group.to_owned(),
                generation: Some(barrier.to_generation()),
            };
            self.record(step, change);
        }
        if self.mirror_members(step, group, barrier, &leavers) || starts_join_phase {
            self.next_epoch(step, group, false, EpochCause::Members);
        }
        self.mirror_generation(step, group, barrier);
    }

    /// Brings the mirror of a group up to date after a change of the topics, or after a crash in the middle of a step.
    pub(crate) fn refresh_mirror(&mut self, step: &mut Step<'_>, group: &str) {
        if self.is_mirrored(group) {
            self.at_barrier(step, group, |barrier, _| barrier.has_changed = true);
            self.take_over_if_needed(step, group);
        }
    }

    fn mirrored_ids(&self, group: &str) -> BTreeSet<String> {
        let members = self.model.view(group).members();
        members.map(|state| state.member.member_id.clone()).collect()
    }

    /// Gives the mirror the members of the barrier. Returns whether it needs a new target assignment.
    fn mirror_members(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        barrier: &mut Barrier,
        leavers: &BTreeSet<String>,
    ) -> bool {
        let mut needs_target = false;
        for (id, player) in &mut barrier.members {
            if std::mem::replace(&mut player.is_mirrored, true) {
                continue;
            }
            if player.joined_as.is_none() && self.member(group, id).is_some() {
                continue;
            }
            let (caller, request) = player.last_join(group, id);
            let Some(subscription) = known_subscription(&request.protocols) else {
                continue;
            };
            self.take_instance(step, group, id, request.instance_id.as_deref());
            let old = self.member(group, id).map(|state| &state.member);
            let member = to_member(old, id, &caller, &request, &subscription);
            needs_target |= self.put_member(step, group, member);
        }
        let mut gone = self.mirrored_ids(group);
        gone.retain(|id| !barrier.members.contains_key(id));
        self.forget_members(step, group, &gone, leavers) || needs_target
    }

    /// Gives the members of the mirror the barrier's generation, and the leader's assignment once that has come.
    fn mirror_generation(&mut self, step: &mut Step<'_>, group: &str, barrier: &Barrier) {
        let Some(consumer) = self.consumer(group) else {
            return;
        };
        if consumer.epoch < barrier.generation || consumer.modern {
            let raised = ConsumerGroup {
                epoch: consumer.epoch.max(barrier.generation),
                topics_hash: consumer.topics_hash,
                ..ConsumerGroup::default()
            };
            let empty_since_ms = consumer.members.is_empty().then_some(step.now.wall_ms);
            self.record(step, header(group, &raised, empty_since_ms));
        }
        if !matches!(barrier.phase, Phase::Syncing | Phase::Stable) {
            return;
        }
        let mut gains = Vec::new();
        for (id, player) in &barrier.members {
            let Some(state) = self.member(group, id) else {
                continue;
            };
            let mut current = state.current.clone();
            if current.epoch != barrier.generation {
                current.previous_epoch = std::mem::replace(&mut current.epoch, barrier.generation);
            }
            if barrier.phase == Phase::Stable {
                let assigned = assigned_by_leader(player, step.topics);
                let (_, request) = player.last_join(group, id);
                let owned = known_subscription(&request.protocols)
                    .map(|subscription| owned_by(&request, &subscription, step.topics));
                current = without_others(&current, &assigned, &owned.unwrap_or_default());
                gains.push((id, assigned));
            }
            self.mirror_current(step, group, id, current);
        }
        // Only now, so that no partition has two owners after a crash in between.
        for (id, assigned) in gains {
            let Some(state) = self.member(group, id) else {
                continue;
            };
            let mut current = state.current.clone();
            for (topic, partitions) in &assigned {
                let held = current.assigned.entry(*topic).or_default();
                for partition in partitions {
                    held.entry(*partition).or_insert(barrier.generation);
                }
            }
            if state.target != assigned {
                let change = GroupChange::Target {
                    group: group.to_owned(),
                    member_id: id.clone(),
                    partitions: assigned,
                };
                self.record(step, change);
            }
            self.mirror_current(step, group, id, current);
        }
    }

    pub(in crate::group) fn mirror_current(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        member_id: &str,
        current: Current,
    ) {
        let before = self.member(group, member_id).map(|state| &state.current);
        let Some(before) = before.filter(|before| **before != current).cloned() else {
            return;
        };
        let change = GroupChange::Current {
            group: group.to_owned(),
            member_id: member_id.to_owned(),
            current,
        };
        self.record(step, change);
        let before = &before;
        self.emit(step, group, Event::AssignmentChanged { member_id, before });
    }
}

/// Returns the existing partitions in what the leader gave a member.
fn assigned_by_leader(player: &BarrierMember, topics: &dyn Topics) -> Partitions {
    let mut assigned = Partitions::new();
    for (name, partitions) in decode_assignment(&player.seat.assignment).unwrap_or_default() {
        let Some(topic) = topics.by_name(&name) else {
            continue;
        };
        for partition in partitions {
            if (0..topic.partitions).contains(&partition) {
                assigned.entry(topic.id).or_default().insert(partition);
            }
        }
    }
    assigned
}

/// Takes from a member what it is no longer `assigned`. What it `owned` when it joined, it has still to revoke.
fn without_others(current: &Current, assigned: &Partitions, owned: &Partitions) -> Current {
    let (mut kept, mut revoking) = (Held::new(), Held::new());
    for (topic, held) in current.assigned.iter().chain(&current.revoking) {
        for (partition, since) in held {
            let is_in = |set: &Partitions| set.get(topic).is_some_and(|set| set.contains(partition));
            if is_in(assigned) {
                kept.entry(*topic).or_default().insert(*partition, *since);
            } else if is_in(owned) {
                revoking.entry(*topic).or_default().insert(*partition, *since);
            }
        }
    }
    Current {
        epoch: current.epoch,
        previous_epoch: current.previous_epoch,
        progress: match revoking.is_empty() {
            true => Progress::Stable,
            false => Progress::Unrevoked,
        },
        assigned: kept,
        revoking,
    }
}
