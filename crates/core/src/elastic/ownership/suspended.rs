//! Keeps suspended keys and partitions from all members. This does not depend on the planner or on a layout.
//!
//! - A *withheld* partition is in no target assignment, and has no siblings meanwhile.
//! - While a key is suspended, every other partition is split when a member gets it, and no grant has the key's slot.
//! - An owner that has either of those has to revoke.

use std::collections::BTreeSet;

use super::Ownership;
use super::placements::take_out;
use crate::group::assign::Plan;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Sharers, Sharing};
use crate::slots::SlotSet;

impl Ownership {
    /// Returns whether the latest assignment of a group has left a partition out.
    pub(crate) fn is_withheld(&self, group: &str, tp: TopicPartition) -> bool {
        self.siblings.withheld(group).contains(&tp)
    }

    /// Sets the partitions that the next assignment leaves out.
    pub(crate) fn set_withheld(&mut self, group: &str, partitions: BTreeSet<TopicPartition>) -> Rebalance {
        let rebalance = Rebalance::needed_if(*self.siblings.withheld(group) != partitions);
        self.siblings.set_withheld(group, partitions);
        rebalance
    }

    /// Lists the owners of the withheld partitions as yielding, so that they are drained as for any move.
    pub(super) fn yield_withheld(&mut self, group: &mut GroupEdit<'_, '_>) {
        for tp in self.siblings.withheld(group.id).clone() {
            self.grants.cancel_partition(group.id, tp);
            self.note_revocation(group.id, tp);
            let owners = group.view().owners(tp).into_iter().flatten();
            let sharers = Sharers::from_iter(owners.map(|id| (id.clone(), Sharing::Yields)));
            if group.view().sharers(tp).cloned().unwrap_or_default() != sharers {
                group.set_sharers(tp, sharers);
            }
        }
    }

    pub(super) fn leave_out_withheld(&self, group: &str, assignment: &mut Plan) {
        for tp in self.siblings.withheld(group) {
            take_out(assignment, *tp);
        }
    }

    /// Has each owner that could get records of a suspended key revoke that partition. It gets its other slots back.
    pub(super) fn revoke_suspended_keys(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        let view = group.view();
        let mut rebalance = Rebalance::NotNeeded;
        if !view.brakes().suspends_keys() || view.brakes().is_suspended || view.passed().is_some() {
            return rebalance;
        }
        for (tp, _) in view.split_cursors() {
            self.grants.cancel(group.id, tp, &view.suspended_slots(tp));
        }
        let owners = view.consumer().into_iter().flat_map(|consumer| &consumer.owners);
        let owners = owners.flat_map(|(tp, ids)| ids.iter().map(|id| (*tp, id.clone())));
        for (tp, member_id) in Vec::from_iter(owners) {
            let view = group.view();
            let is_staying = view
                .sharers(tp)
                .is_none_or(|sharers| sharers.get(&member_id) == Some(&Sharing::Holds));
            // The next assignment takes a deleted topic away.
            if !is_staying || self.is_withheld(group.id, tp) || group.topics().by_id(tp.0).is_none() {
                continue;
            }
            let own = match view.held_chain(tp, &member_id) {
                Some((_, chain)) if !chain.slots().is_disjoint(&view.suspended_slots(tp)) => chain.slots(),
                None if !view.is_split(tp) => SlotSet::all(),
                _ => continue,
            };
            let kept = own.difference(&self.grants.of_others(group.id, tp, &member_id));
            rebalance |= self.regrant(group, tp, &member_id, &kept);
        }
        rebalance
    }

    /// Returns whether a member would get a suspended key with a partition, because that has no offset to be split at.
    pub(super) fn would_expose_keys(&self, group: GroupView<'_>, tp: TopicPartition) -> bool {
        group.brakes().suspends_keys() && !group.is_split(tp) && self.positions(group).committed(tp).is_none()
    }
}
