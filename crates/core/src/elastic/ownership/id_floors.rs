//! Offsets never fall for a living member.
//!
//! The slice id is the upper part of every offset that a member sees, and applications drop records below the
//! highest offset that they have seen. So each grant takes an id above all that the member has had in the partition,
//! and the partition goes back to log offsets only when no member of the group has held a slice of it.

use std::collections::BTreeMap;

use super::Ownership;
use crate::cursor::{Divided, Fault, SliceId, SliceIds};
use crate::elastic::Mode;
use crate::elastic::clients::check_stateless;
use crate::elastic::enabled::is_enabled;
use crate::elastic::slot_schemes::{has_outdated_slots, siblings_without_key};
use crate::group::Topics;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};

/// Ids that are left above the floors are counted only when there may be fewer than so many.
const COUNTED_BELOW: u32 = 4_096;

/// The largest slice id that each living member has had in one partition.
#[derive(Debug, Default)]
pub(super) struct IdFloors {
    members: BTreeMap<String, SliceId>,
}

impl IdFloors {
    /// Returns the floors after a restart, when a member without a chain may have had any id that is taken or resting.
    pub(super) fn after_restart(group: GroupView<'_>, tp: TopicPartition) -> Self {
        let split = group.split_cursor(tp);
        let tails = split.into_iter().flat_map(Divided::chains);
        let of_pool = group.model.slice_ids(tp).and_then(SliceIds::largest_used);
        let largest = of_pool.filter(|id| *id <= super::largest_usable_id(group));
        let largest = largest.or_else(|| tails.map(|(_, chain)| chain.tail().id).max());
        let floors = group.members().filter_map(|state| {
            let id = &state.member.member_id;
            let own = group.held_chain(tp, id).map(|(_, chain)| chain.tail().id);
            Some((id.clone(), own.or(largest)?))
        });
        Self {
            members: floors.collect(),
        }
    }

    /// Raises the floors of living members to the newest slices of their chains.
    pub(super) fn observe(&mut self, group: GroupView<'_>, split: &Divided) {
        for (_, chain) in split.chains() {
            match self.members.get_mut(chain.member()) {
                Some(floor) => *floor = chain.tail().id.max(*floor),
                None if group.member(chain.member()).is_some() => {
                    self.members.insert(chain.member().to_owned(), chain.tail().id);
                }
                None => {}
            }
        }
    }

    /// Lets a member start again from an id below its floor, which it got because none above was free.
    pub(super) fn reset(&mut self, member_id: &str, id: SliceId) {
        self.members.insert(member_id.to_owned(), id);
    }

    pub(super) fn of(&self, member_id: &str) -> Option<SliceId> {
        self.members.get(member_id).copied()
    }

    pub(super) fn forget_member(&mut self, member_id: &str) {
        self.members.remove(member_id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl Ownership {
    /// Returns whether a split partition may go back to log offsets: no member's offsets would fall, or it
    /// must not have slice offsets any more. A queue may always, so that the assignor can spread the queues evenly again.
    ///
    /// That its group is not enabled, or has a sign, is no such reason: no operator has asked for falling offsets.
    pub(in crate::elastic) fn may_unsplit(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> bool {
        if group.brakes().suspends_keys() {
            return false;
        }
        let split = self.splits.get(group.id, tp);
        // A deferral ends by its own step, so that all its partitions and its history agree.
        let deferral = group.split_cursor(tp).and_then(Divided::deferral);
        let defers = deferral.is_some_and(|deferral| deferral.keepers() > 0);
        (split.is_none_or(|split| split.floors.is_empty()) && !self.has_skip_ahead(group, tp) && !defers)
            || self.is_planted(Fault::UnsplitUnderReaders)
            || self.siblings.of(group.id, tp).into_iter().any(|(topic, _)| {
                topics.elastic_mode(group.id, topic) != Mode::Slices
                    || (has_outdated_slots(group, topics, (topic, tp.1)) && is_enabled(group, topics))
                    || siblings_without_key(group, topics, self).any(|other| other == topic)
            })
            || check_stateless(group, topics).is_err()
    }

    /// Counts the free slice ids of a partition that any member could get without its offsets falling, and the
    /// resting ones that the group may take.
    pub(in crate::elastic) fn ids_left(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> u32 {
        let view = group.view();
        let now_ms = group.now().wall_ms;
        let early = self.count_early_ids(view, group.topics(), tp, None, now_ms);
        self.ids_up_to(view, (tp, super::largest_usable_id(view)), now_ms) + early
    }

    pub(super) fn ids_up_to(
        &self,
        group: GroupView<'_>,
        (tp, largest): (TopicPartition, SliceId),
        now_ms: i64,
    ) -> u32 {
        let Some(pool) = group.model.slice_ids(tp) else {
            return largest.get();
        };
        let floors = self.splits.get(group.id, tp).map(|split| &split.floors.members);
        let floor = floors.and_then(|floors| floors.values().copied().max());
        let near = floor.filter(|floor| *floor <= largest && largest.get() - floor.get() < COUNTED_BELOW);
        let below = near.map_or(0, |floor| pool.left(floor, now_ms));
        pool.left(largest, now_ms).saturating_sub(below)
    }
}
