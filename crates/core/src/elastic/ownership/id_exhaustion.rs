//! A split partition without a free slice id.
//!
//! Every grant creates a slice, and most ids can be reused only a week after their slice has ended. The planner splits
//! nothing when few ids are left, but members still leave and join, and their slots must not wait that long. So
//! the partition is *consolidated*: all sharers revoke it, and one of them gets it whole (`assign_whole` in
//! `moves`). That takes one id of any size, and the last one is reserved for it
//! ([`SliceIds::spare`](crate::cursor::SliceIds::spare)). If that one is taken too, the split ends, and the group
//! resumes from its lowest position.
//!
//! The list of sharers is the durable half of this. The pending grant is volatile: after a restart the planner
//! finds the slots without an owner and grants them again.

use super::Ownership;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::group::state::Sharing;
use crate::slots::SlotSet;

impl Ownership {
    /// Returns whether an owner of the partition cannot get its pending grant because no slice id is free.
    pub(super) fn is_out_of_ids(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> bool {
        let view = group.view();
        let (Some(sharers), Some(pool)) = (view.sharers(tp), view.model.slice_ids(tp)) else {
            return false;
        };
        let largest = super::largest_usable_id(view);
        let now_ms = group.now().wall_ms;
        sharers.keys().any(|member_id| {
            // Ids grow along a chain.
            let above = view.held_chain(tp, member_id).map(|(_, chain)| chain.tail().id);
            view.is_owner(tp, member_id)
                && !self.grantable(view, tp, member_id).is_empty()
                && pool.spare(above, largest, now_ms).is_none()
                && self.count_early_ids(view, group.topics(), tp, above, now_ms) == 0
        })
    }

    /// Arranges for the sharer with the most slots to get the whole partition once all have revoked it.
    pub(super) fn consolidate(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) -> Rebalance {
        let view = group.view();
        let sharers = view.sharers(tp).cloned().unwrap_or_default();
        let slots = |member_id: &&String| {
            let chain = view.split_cursor(tp).and_then(|split| split.chain_of(member_id));
            chain.map_or(0, |(_, chain)| chain.tail().pieces.slots().len())
        };
        let owners = sharers.keys().filter(|member_id| view.is_owner(tp, member_id));
        let Some(receiver) = owners.max_by_key(slots) else {
            return Rebalance::NotNeeded;
        };
        // All slots, so that those that become free meanwhile are granted to no other member.
        self.grants.add(group.id, tp, receiver, &SlotSet::all());
        let consolidated = [(receiver.clone(), Sharing::Yields)].into();
        if sharers == consolidated {
            return Rebalance::NotNeeded;
        }
        group.notice(format!(
            "no slice id is free in partition {}: member {receiver} is to have it whole, the others give it up",
            tp.1
        ));
        group.set_sharers(tp, consolidated);
        Rebalance::Needed
    }
}
