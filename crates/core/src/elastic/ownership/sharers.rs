//! Partitions that several members hold at the same time.
//!
//! The assignor gives each partition to one member. A *shared* partition bypasses it: its sharers are listed
//! durably, and each has it in its target assignment. A member that owns the whole partition must stop before
//! another gets a part, so a partition becomes shared in two steps:
//!
//! 1. The receivers are listed, and the owner is listed as one that *yields*. The partition is then only in the
//!    receivers' targets, and they wait.
//! 2. The owner revokes it, as for any other move. [`finish_yields`] then makes it an ordinary sharer, and all get
//!    the partition.
//!
//! A sharer that loses slots yields in the same way, and under `elastic.handover=revoke` one that gains slots too.
//!
//! A sharer that leaves the group or unsubscribes is dropped from the list at the next epoch. An empty list
//! returns the partition to the assignor, so the list of a split partition is never empty while it has owners.

use std::collections::BTreeSet;

use super::Ownership;
use super::layouts::is_separated;
use super::places_by_load;
use crate::cursor::{ChainState, Cursor, Fault};
use crate::elastic::Handover;
use crate::group::assign::{self, Plan, Problem};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Sharers, Sharing};
use crate::ids::TopicId;
use crate::slots::SlotSet;

/// Returns whether evening out the numbers of whole partitions is left to the planner, which counts slices too. The
/// assignor would give more of them to the very member whose own had to be split.
fn keeps_numbers(group: GroupView<'_>, problem: &Problem) -> bool {
    let sharing: BTreeSet<&String> = shared(group).flat_map(|(_, sharers)| sharers.keys()).collect();
    let mut members = problem.members.iter();
    places_by_load(group)
        && !sharing.is_empty()
        && problem.topics.iter().all(|topic| !topic.is_queued)
        && members.all(|(id, member)| !member.previous.is_empty() || sharing.contains(id))
}

impl Ownership {
    /// Computes the target assignment: the assignor's for partitions that are not shared, changed by the planner's
    /// placements, and each shared partition for all its sharers.
    pub(in crate::elastic) fn assign(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        problem: &mut Problem,
    ) -> Plan {
        self.review_own_slots(group);
        let _ = self.revoke_suspended_keys(group);
        self.drop_unsubscribed(group, problem);
        self.yield_withheld(group);
        let subscriptions = problem.members.iter().map(|(id, member)| (id, &member.topics));
        self.update_siblings(group, subscriptions);
        // A topic may have become a sibling.
        self.review_own_slots(group);
        // This is the new epoch that a consolidation asks for.
        let _ = self.align_siblings(group);
        let mut assignment = self.assign_unshared(group.view(), problem);
        self.leave_out_withheld(group.id, &mut assignment);
        self.await_old_positions(group, &mut assignment);
        for ((topic, partition), sharers) in shared(group.view()) {
            for (member_id, sharing) in sharers {
                if let (Sharing::Holds, Some(assigned)) = (sharing, assignment.get_mut(member_id)) {
                    assigned.entry(*topic).or_default().insert(*partition);
                }
            }
        }
        assignment
    }

    /// Computes the target assignment of the partitions that have no sharers.
    fn assign_unshared(&mut self, group: GroupView<'_>, problem: &mut Problem) -> Plan {
        problem.shared = shared(group).map(|(tp, _)| *tp).collect();
        // A client's assignor may order members otherwise than the broker's of the same name.
        // A split must not move the whole partitions of members that have no part in it.
        let is_split = !places_by_load(group) && !problem.shared.is_empty();
        let keeps = group.has_kafkas_targets() || is_split;
        let shares = |id: &str, tp| group.sharers(tp).is_some_and(|sharers| sharers.contains_key(id));
        let kept = keeps.then(|| assign::keep_previous(group.assignor(), problem, &shares));
        let mut assignment = kept
            .flatten()
            .or_else(|| keeps_numbers(group, problem).then(|| assign::fill_gaps(problem)))
            .unwrap_or_else(|| assign::assign(group.assignor(), problem));
        let defers = self.has_layout(group.id);
        self.placements.apply(group, problem, &mut assignment, defers);
        self.assign_with_siblings(group, &mut assignment);
        assignment
    }

    /// Makes a member yield a split partition that the assignor gives it, if it may still have a position there.
    ///
    /// A split partition has no sharers after a suspension, or when its last one has left. The member would go on in
    /// its old slice, which no longer exists, and would never read the new one.
    fn await_old_positions(&mut self, group: &mut GroupEdit<'_, '_>, assignment: &mut Plan) {
        let view = group.view();
        let all = view
            .state
            .into_iter()
            .flat_map(|state| state.cursors.keys().copied());
        let split = all.filter(|tp| view.is_split(*tp) || view.brakes().suspends_keys());
        let unshared = Vec::from_iter(split.filter(|tp| view.sharers(*tp).is_none()));
        for (topic, partition) in unshared {
            let tp = (topic, partition);
            let receiver = assignment
                .iter_mut()
                .find(|(_, assigned)| assigned.get(&topic).is_some_and(|set| set.contains(&partition)))
                .filter(|(member_id, _)| may_have_old_position(group.view(), tp, member_id));
            let Some((member_id, assigned)) = receiver else {
                continue;
            };
            assigned.entry(topic).or_default().remove(&partition);
            assigned.retain(|_, partitions| !partitions.is_empty());
            self.grants.add(group.id, tp, member_id, &SlotSet::all());
            group.set_sharers(tp, [(member_id.clone(), Sharing::Yields)].into());
        }
    }

    /// Finds which topics of a group are co-partitioned, given the topics that each member subscribes to.
    pub(crate) fn update_siblings<'a>(
        &mut self,
        group: &GroupEdit<'_, '_>,
        subscriptions: impl Iterator<Item = (&'a String, &'a BTreeSet<TopicId>)>,
    ) {
        self.siblings.update(group.view(), group.topics(), subscriptions);
        if self.is_planted(Fault::SiblingsIgnored) {
            self.siblings.forget_group(group.id);
        }
    }

    /// Drops the sharers that have left the group or no longer subscribe to the topic.
    fn drop_unsubscribed(&mut self, group: &mut GroupEdit<'_, '_>, problem: &Problem) {
        let all = shared(group.view()).map(|(tp, sharers)| (*tp, sharers.clone()));
        for (tp, mut left) in all.collect::<Vec<_>>() {
            let subscribes = |id: &str| {
                let member = problem.members.get(id);
                member.is_some_and(|member| member.topics.contains(&tp.0))
            };
            left.retain(|id, _| subscribes(id));
            // This is the new epoch.
            let _ = self.keep_sharers(group, tp, left, subscribes);
        }
    }

    /// Drops all sharers of a partition but those that are `left`.
    ///
    /// If none is left of a split partition that still has owners, one of these is listed to revoke it and get it
    /// whole. The assignor would leave the partition with an owner that has only some of its slots, or none.
    pub(super) fn keep_sharers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        mut left: Sharers,
        subscribes: impl Fn(&str) -> bool,
    ) -> Rebalance {
        let view = group.view();
        // The cursors of a deleted topic go after this.
        let needs_heir = left.is_empty() && view.is_split(tp) && group.topics().by_id(tp.0).is_some();
        let owners = view.owners(tp).filter(|_| needs_heir);
        let heir = owners.into_iter().flatten().max_by_key(|id| subscribes(id));
        if let Some(heir) = heir {
            self.grants.cancel_partition(group.id, tp);
            if subscribes(heir) {
                // All slots, so that those that become free meanwhile are granted to no other member.
                self.grants.add(group.id, tp, heir, &SlotSet::all());
            }
            left.insert(heir.clone(), Sharing::Yields);
        }
        if view.sharers(tp).map_or(left.is_empty(), |before| *before == left) {
            return Rebalance::NotNeeded;
        }
        group.set_sharers(tp, left);
        Rebalance::Needed
    }

    /// Returns whether a member may get a partition of its target assignment now.
    ///
    /// It may get a shared one if it holds a chain of it already, or if a part of its pending grant is free
    /// and no more is about to be. Before the first split, that is when no member owns the whole partition.
    pub(in crate::elastic) fn may_take(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        member_id: &str,
    ) -> bool {
        let is_alone = group.sharers(tp).is_none_or(|sharers| sharers.len() == 1);
        let is_free = match group.sharers(tp) {
            // The cursor keeps the slots of other members, so one that is slow to revoke holds up only its own.
            // One whose chain was ended by a seek may be working on any slot.
            Some(sharers) if !is_alone && group.is_split(tp) => {
                let holds = |id: &str| sharers.get(id) == Some(&Sharing::Holds);
                let mut owners = group.owners(tp).into_iter().flatten();
                holds(member_id) && owners.all(|id| holds(id) || group.held_chain(tp, id).is_some())
            }
            _ => group
                .consumer()
                .is_some_and(|consumer| consumer.is_free_for(tp, member_id)),
        };
        if !is_free || self.is_in_switchover(group.id, tp.0) || self.would_expose_keys(group, tp) {
            return false;
        }
        // Without a committed offset there is nothing to split.
        (is_alone && !is_separated(group, tp))
            || group.cursor(tp).is_none()
            || group.held_chain(tp, member_id).is_some()
            || !(self.grantable(group, tp, member_id).is_empty()
                || self.grants.awaits_source(group, member_id))
    }

    /// Makes a member revoke a shared partition and its siblings and get these slots again, so that it fetches its
    /// position again.
    pub(super) fn regrant(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        slots: &SlotSet,
    ) -> Rebalance {
        for tp in self.siblings.of(group.id, tp) {
            self.grants.add(group.id, tp, member_id, slots);
            self.note_revocation(group.id, tp);
            let mut sharers = group.view().sharers(tp).cloned().unwrap_or_default();
            sharers.insert(member_id.to_owned(), Sharing::Yields);
            group.set_sharers(tp, sharers);
        }
        Rebalance::Needed
    }

    /// Revokes a partition from each owner whose pending grant is free and can only come with an assignment.
    ///
    /// Free slots wait for the rest of the grant, so that one revocation brings them all. Those with unread records
    /// wait only for sources that respond.
    /// The grant of an owner that may have paused waits until it consumes again.
    pub(super) fn reassign_receivers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
    ) -> Rebalance {
        let view = group.view();
        let (Some(sharers), Some((split, live))) = (view.sharers(tp), self.split(view, tp)) else {
            return Rebalance::NotNeeded;
        };
        let is_seamless = self.handover(group, tp) == Handover::Seamless;
        let log_end = group.topics().log_end(tp.0, tp.1);
        let mut due = Vec::new();
        for (member_id, pending) in self.grants.of_partition(group.id, tp) {
            let own = view.held_chain(tp, member_id).map(|(_, chain)| chain.slots());
            let holds = sharers.get(member_id) == Some(&Sharing::Holds) && view.is_owner(tp, member_id);
            // A full chain can take no successor until its member has worked off its oldest slice.
            let has_room = view
                .held_chain(tp, member_id)
                .is_some_and(|(name, _)| split.has_room(name, live));
            if !holds || (is_seamless && has_room) || self.is_silent(group.id, tp, member_id) {
                continue;
            }
            let own = own.unwrap_or_default();
            let free = split
                .grantable(live)
                .restricted(&self.grantable(view, tp, member_id));
            let is_complete = free.slots() == pending.difference(&own);
            if free.lowest().is_some_and(|from| is_complete || from < log_end)
                && !self.grants.awaits_source(view, member_id)
            {
                let kept = own.difference(&self.grants.of_others(group.id, tp, member_id));
                due.push((member_id.clone(), kept));
            }
        }
        let mut rebalance = Rebalance::NotNeeded;
        for (member_id, kept) in due {
            rebalance |= self.regrant(group, tp, &member_id, &kept);
        }
        rebalance
    }

    /// Returns the holders of slices that wait for more slots, or that the planner may give free ones to.
    pub(in crate::elastic) fn waiting_holders(&self, group: GroupView<'_>) -> Vec<(TopicPartition, String)> {
        let mut waiting = Vec::new();
        for (tp, split, live) in self.splits(group) {
            let has_free_slots = !split
                .grantable(live)
                .slots()
                .is_subset(&self.held_slots(group, tp));
            let held = split
                .chains()
                .filter(|(_, chain)| chain.state() == ChainState::Held);
            for member_id in held.map(|(_, chain)| chain.member()) {
                if has_free_slots || !self.grants.of_member(group.id, tp, member_id).is_empty() {
                    waiting.push((tp, member_id.to_owned()));
                }
            }
        }
        waiting
    }

    /// Replaces a group's list of the receivers that do not wait for all their sources any more.
    pub(crate) fn set_held_up(&mut self, group: &str, receivers: BTreeSet<String>) {
        self.grants.set_held_up(group, receivers);
    }

    /// Replaces a group's list of the waiting holders that may have paused.
    pub(crate) fn set_silent_receivers(&mut self, group: &str, silent: &[(TopicPartition, String)]) {
        self.splits.retain(group, |tp, split| {
            let own = silent.iter().filter(|(of, _)| *of == tp);
            split.silent_receivers = own.map(|(_, member_id)| member_id.clone()).collect();
            true
        });
    }

    /// Returns whether a waiting holder may have paused a partition or one of its siblings.
    fn is_silent(&self, group: &str, tp: TopicPartition, member_id: &String) -> bool {
        let siblings = self.siblings.of(group, tp).into_iter();
        siblings
            .filter_map(|tp| self.splits.get(group, tp))
            .any(|split| split.silent_receivers.contains(member_id))
    }

    /// Notes that the broker revokes a partition of its own accord.
    pub(super) fn note_revocation(&mut self, group: &str, tp: TopicPartition) {
        if let Some(split) = self.splits.get_mut(group, tp) {
            split.was_revoked = true;
        }
    }

    /// Returns the slots of a member's pending grant that it can get now.
    pub(super) fn grantable(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> SlotSet {
        let pending = self.grants.of_member(group.id, tp, member_id);
        match group.cursor(tp) {
            Some(Cursor::Divided(split)) if !pending.is_empty() => {
                let free = self.positions(group).with_live(tp, |live| split.grantable(live));
                let free = free.slots().difference(&self.held_slots(group, tp));
                self.in_key_order(group, tp, member_id, pending.intersection(&free))
            }
            _ => pending,
        }
    }
}

/// Returns whether a member that does not own a partition may still have a position in it.
///
/// An eager client that keeps its positions drops one only with an assignment that lacks the partition. It may have
/// missed every such assignment since it was the owner, so it yields like an owner: its next heartbeat is the proof.
pub(super) fn may_have_old_position(group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
    !group.is_owner(tp, member_id)
        && group.member(member_id).is_some_and(|state| {
            let member = &state.member;
            member.client.asks_position
                && !member.is_cooperative()
                && !member.recognised().habits().rejoin.proves_release()
        })
}

/// Makes a member an ordinary sharer of each partition that it had to yield and has revoked.
pub(in crate::elastic) fn finish_yields(group: &mut GroupEdit<'_, '_>, member_id: &str) -> Rebalance {
    let view = group.view();
    let revoked: Vec<(TopicPartition, Sharers)> = shared(view)
        .filter(|(tp, sharers)| {
            sharers.get(member_id) == Some(&Sharing::Yields) && !view.is_owner(**tp, member_id)
        })
        .map(|(tp, sharers)| (*tp, sharers.clone()))
        .collect();
    let rebalance = Rebalance::needed_if(!revoked.is_empty());
    for (tp, mut sharers) in revoked {
        sharers.insert(member_id.to_owned(), Sharing::Holds);
        group.set_sharers(tp, sharers);
    }
    rebalance
}

/// Returns whether members, lists of sharers and target assignments disagree, as after a crash between their changes.
pub(super) fn are_targets_stale(group: GroupView<'_>) -> bool {
    shared(group).any(|((topic, partition), sharers)| {
        sharers.keys().any(|member_id| group.member(member_id).is_none())
            || group.members().any(|state| {
                let is_target = state.target.get(topic).is_some_and(|set| set.contains(partition));
                is_target != (sharers.get(&state.member.member_id) == Some(&Sharing::Holds))
            })
    })
}

/// Iterates over the shared partitions of a group.
pub(super) fn shared(group: GroupView<'_>) -> impl Iterator<Item = (&TopicPartition, &Sharers)> {
    group.consumer().into_iter().flat_map(|consumer| &consumer.shared)
}
