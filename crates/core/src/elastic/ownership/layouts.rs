//! What holds for the assignments of a group with a layout, which defers or keeps some keys apart.
//!
//! - In a *switchover* every owner yields its partitions, and no member may take one. Each owner has a pending grant of what it
//!   had, so ending the switchover restores the group. A restart ends it too.
//! - While a partition has keepers, a member gets only the slots that were granted to it. The assignor would give it both
//!   sides of the boundary.
//! - After a cancel, no member gets the new records of a key without all that is left of its backlog.

use std::collections::{BTreeMap, BTreeSet};

use super::sibling_moves::start_if_empty;
use super::{Ownership, places_by_load};
use crate::cursor::{ChainState, Fault};
use crate::elastic::gate::{Permitted, Revocation};
use crate::elastic::{How, Move};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::TopicId;
use crate::ordering::Deferral;
use crate::slots::SlotSet;

/// The volatile rules of one group.
#[derive(Debug, Default)]
pub(super) struct Layout {
    switching: BTreeSet<TopicId>,
    keepers: BTreeSet<String>,
    /// The slots of loud and limited keys, which are not for the keepers.
    later: BTreeMap<TopicPartition, SlotSet>,
}

/// Returns whether the sides of a partition's boundary go to different members.
pub(super) fn is_separated(group: GroupView<'_>, tp: TopicPartition) -> bool {
    let deferral = group.split_cursor(tp).and_then(|split| split.deferral());
    deferral.is_some_and(|deferral| deferral.keepers() > 0)
        && group.members().nth(1).is_some()
        && group.never_split().is_none()
}

/// Returns the deferral of a partition if it has no keepers any more.
fn cancelled(group: GroupView<'_>, tp: TopicPartition) -> Option<&Deferral> {
    let deferral = group.split_cursor(tp)?.deferral();
    deferral.filter(|deferral| deferral.keepers() == 0)
}

impl Ownership {
    /// Returns whether a planning round or a request has found that a group defers, and none that it has stopped.
    pub(crate) fn has_layout(&self, group: &str) -> bool {
        self.layouts.contains_key(group)
    }

    /// Returns whether the latest layout of a group has this keeper.
    pub(in crate::elastic) fn is_keeper(&self, group: &str, member_id: &str) -> bool {
        self.layouts
            .get(group)
            .is_some_and(|layout| layout.keepers.contains(member_id))
    }

    /// Returns the keepers of a group's latest layout.
    pub(crate) fn keepers(&self, group: &str) -> BTreeSet<String> {
        let layout = self.layouts.get(group);
        layout.map(|layout| layout.keepers.clone()).unwrap_or_default()
    }

    /// Returns the slots of a partition that the latest layout keeps from the keepers.
    pub(super) fn later_slots(&self, group: &str, tp: TopicPartition) -> Option<&SlotSet> {
        self.layouts.get(group)?.later.get(&tp)
    }

    pub(crate) fn is_in_switchover(&self, group: &str, topic: TopicId) -> bool {
        self.layouts
            .get(group)
            .is_some_and(|layout| layout.switching.contains(&topic))
    }

    /// Notes the keepers, and keeps the assignor from moving the unsplit partitions.
    pub(crate) fn set_layout(
        &mut self,
        group: &str,
        keepers: BTreeSet<String>,
        placed: &[(TopicPartition, String)],
        later: BTreeMap<TopicPartition, SlotSet>,
    ) {
        let layout = self.layouts.entry(group.to_owned()).or_default();
        layout.keepers = keepers;
        layout.later = later;
        for (tp, member_id) in placed {
            for sibling in self.siblings.of(group, *tp) {
                self.placements.place(group, sibling, member_id);
            }
        }
    }

    /// Ends a switchover, and leaves the unsplit partitions to the assignor again.
    pub(crate) fn end_layout(&mut self, group: GroupView<'_>) -> Rebalance {
        let Some(layout) = self.layouts.remove(group.id) else {
            return Rebalance::NotNeeded;
        };
        let mut rebalance = Rebalance::needed_if(!layout.switching.is_empty());
        // An assignor that keeps partitions where they are has nothing to correct.
        rebalance |= Rebalance::needed_if(self.placements.has_group(group.id) && !places_by_load(group));
        self.placements.forget_group(group.id);
        rebalance
    }

    /// Ends the switchover of a start that is given up.
    pub(crate) fn drop_layout(&mut self, group: &str) -> Rebalance {
        let rebalance = self.end_switchover(group);
        self.layouts.remove(group);
        rebalance
    }

    /// Begins a switchover, or adds topics or owners to it.
    pub(crate) fn begin_switchover(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        revocation: &Permitted<Revocation>,
    ) -> Rebalance {
        let layout = self.layouts.entry(group.id.to_owned()).or_default();
        layout.switching.extend(&revocation.topics);
        self.revoke_owners(group, &revocation.owners)
    }

    /// Has each owner yield its partitions of the switchover. A client that leads the group may have assigned some since the last call.
    pub(crate) fn revoke_for_switchover(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        self.revoke_owners(group, &self.owners_in_switchover(group.view()))
    }

    fn revoke_owners(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        owners: &[(TopicPartition, String)],
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for &(tp, ref member_id) in owners {
            let view = group.view();
            if view.sharers(tp).and_then(|sharers| sharers.get(member_id)) == Some(&Sharing::Yields) {
                continue;
            }
            let held = view.held_chain(tp, member_id).map(|(_, chain)| chain.slots());
            let own = if view.is_split(tp) {
                held.unwrap_or_default()
            } else {
                SlotSet::all()
            };
            let kept = own.difference(&self.grants.of_others(group.id, tp, member_id));
            rebalance |= self.regrant(group, tp, member_id, &kept);
        }
        rebalance
    }

    /// Returns the members that still own a partition of the switchover, each with that partition.
    pub(crate) fn owners_in_switchover(&self, group: GroupView<'_>) -> Vec<(TopicPartition, String)> {
        let owners = group.consumer().into_iter().flat_map(|consumer| &consumer.owners);
        owners
            .filter(|(tp, _)| self.is_in_switchover(group.id, tp.0))
            .flat_map(|(tp, ids)| ids.iter().map(|id| (*tp, id.clone())))
            .collect()
    }

    /// Ends a switchover. The members get back what they had.
    pub(crate) fn end_switchover(&mut self, group: &str) -> Rebalance {
        let switching = self
            .layouts
            .get_mut(group)
            .map(|it| std::mem::take(&mut it.switching));
        Rebalance::needed_if(switching.is_some_and(|topics| !topics.is_empty()))
    }

    /// Ends a switchover in which the slots have changed, so that nothing is promised to any member. Sharers of split
    /// partitions stay listed for now, since some clients would have to prove their revocation again.
    pub(crate) fn end_switchover_with_new_slots(&mut self, group: &mut GroupEdit<'_, '_>) {
        // Also of partitions without sharers: a suspension drops those, and leaves their pending grants.
        if let Some(layout) = self.layouts.get(group.id) {
            self.grants.cancel_topics(group.id, &layout.switching);
        }
        let shared = super::sharers::shared(group.view()).map(|(tp, _)| *tp);
        for tp in Vec::from_iter(shared.filter(|tp| self.is_in_switchover(group.id, tp.0))) {
            if !group.view().is_split(tp) {
                group.set_sharers(tp, [].into());
            }
        }
        self.placements.forget_group(group.id);
        let _ = self.end_switchover(group.id);
    }

    /// Drops the listed sharers of split partitions that neither own them nor are to get a slot.
    pub(crate) fn drop_unused_sharers(&mut self, group: &mut GroupEdit<'_, '_>) {
        let view = group.view();
        let mut changed = Vec::new();
        for (tp, sharers) in super::sharers::shared(view).filter(|(tp, _)| view.is_split(**tp)) {
            let mut used = sharers.clone();
            used.retain(|id, _| {
                view.is_owner(*tp, id) || !self.grants.of_member(view.id, *tp, id).is_empty()
            });
            if used != *sharers && !used.is_empty() {
                changed.push((*tp, used));
            }
        }
        for (tp, sharers) in changed {
            group.set_sharers(tp, sharers);
        }
    }

    /// Gives the empty logs among these partitions a committed offset, so that they can get a boundary.
    pub(crate) fn start_empty_logs(group: &mut GroupEdit<'_, '_>, partitions: &BTreeSet<TopicPartition>) {
        partitions.iter().for_each(|tp| start_if_empty(group, *tp));
    }

    /// Returns what a member keeps for the slots of its last record, beside the slots that it gets anyway (`own`).
    ///
    /// One slot of the backlog would make a new keeper read through all of it. After a cancel, one slot of new records
    /// would go on overtaking its backlog, so the member keeps whole classes, unless it would have to wait for those.
    pub(in crate::elastic) fn kept_slots(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        last: &SlotSet,
        own: &SlotSet,
    ) -> SlotSet {
        if let Some(later) = self.later_slots(group.id, tp) {
            return if own.is_subset(later) {
                SlotSet::empty()
            } else {
                last.difference(later)
            };
        }
        let Some((split, deferral)) = group.split_cursor(tp).and_then(|it| Some((it, it.deferral()?))) else {
            return last.clone();
        };
        if deferral.keepers() == 0 && !self.planted.is(Fault::LastSlotLeavesKey) {
            let mut kept = deferral.with_same_keys(last);
            for (_, chain) in split.chains().filter(|(_, it)| it.state() == ChainState::Held) {
                let sharing = group.sharers(tp).and_then(|sharers| sharers.get(chain.member()));
                if sharing == Some(&Sharing::Holds) && group.is_owner(tp, chain.member()) {
                    kept.remove_all(&deferral.with_same_keys(&chain.slots()));
                }
            }
            kept
        } else if own.is_subset(deferral.freed()) {
            last.intersection(deferral.freed())
        } else if own.is_disjoint(deferral.freed()) {
            last.difference(deferral.freed())
        } else {
            last.clone()
        }
    }

    /// Returns those of the offered slots that a member can read without passing a record that another has yet to
    /// commit. That leaves some out only after a cancel. Siblings leave out the same.
    pub(super) fn in_key_order(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        member_id: &str,
        offered: SlotSet,
    ) -> SlotSet {
        let Some(deferral) = cancelled(group, tp).filter(|_| !self.planted.is(Fault::LastSlotLeavesKey))
        else {
            return offered;
        };
        let mut elsewhere = SlotSet::empty();
        let siblings = self.siblings.of(group.id, tp).into_iter();
        for (split, live) in siblings.filter_map(|tp| self.split(group, tp)) {
            elsewhere.insert_all(&split.backlog_left(live));
        }
        elsewhere.remove_all(&offered);
        if let Some((_, chain)) = group.held_chain(tp, member_id) {
            elsewhere.remove_all(&chain.slots());
        }
        offered.difference(&deferral.with_same_keys(&elsewhere).intersection(deferral.freed()))
    }

    /// Frees the slots of a layout's sources before they have revoked, if a simulator has planted that fault.
    pub(super) fn plant_early_release(&mut self, group: &mut GroupEdit<'_, '_>, moves: &[Move]) {
        if !self.planted.is(Fault::KeeperNotAwaited) {
            return;
        }
        for one in moves.iter().filter(|one| one.how == How::Regrant) {
            if let Some(from) = &one.from {
                self.free_chain(group, (one.of.topic, one.of.partition), from, true);
            }
        }
    }
}
