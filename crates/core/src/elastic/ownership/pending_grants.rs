//! Slots that members are to get.
//!
//! A move of slots is decided at once and happens later, when the fence has opened or the owner has revoked the
//! partition. Until then the grant is pending. Pending grants are volatile: when the planner finds slots without
//! an owner and without a pending grant, it decides again.

use std::collections::{BTreeMap, BTreeSet};

use super::sharers::shared;
use crate::elastic::partition_map::PartitionMap;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::TopicId;
use crate::ordering::Refill;
use crate::slots::SlotSet;

/// The slots that each member is to get. Within a partition the sets are disjoint, and none is empty.
#[derive(Debug, Default)]
pub(in crate::elastic) struct PendingGrants {
    partitions: PartitionMap<BTreeMap<String, SlotSet>>,
    /// The receivers of each group that take what is free, since a source holds up the rest.
    held_up: BTreeMap<String, BTreeSet<String>>,
}

impl PendingGrants {
    /// Iterates over the pending grants of a partition, in the order of member ids.
    pub(in crate::elastic) fn of_partition(
        &self,
        group: &str,
        tp: TopicPartition,
    ) -> impl Iterator<Item = (&String, &SlotSet)> {
        self.partitions.get(group, tp).into_iter().flatten()
    }

    /// Returns the slots of a partition that a member is to get.
    pub(super) fn of_member(&self, group: &str, tp: TopicPartition, member_id: &str) -> SlotSet {
        let slots = self
            .partitions
            .get(group, tp)
            .and_then(|grants| grants.get(member_id));
        slots.cloned().unwrap_or_else(SlotSet::empty)
    }

    /// Returns the slots of a partition that other members than this one are to get.
    pub(super) fn of_others(&self, group: &str, tp: TopicPartition, member_id: &str) -> SlotSet {
        let others = self.of_partition(group, tp).filter(|(id, _)| *id != member_id);
        others.fold(SlotSet::empty(), |all, (_, slots)| all.union(slots))
    }

    /// Returns the member that is to get most of these slots.
    pub(in crate::elastic) fn main_receiver(
        &self,
        group: &str,
        tp: TopicPartition,
        slots: &SlotSet,
    ) -> Option<String> {
        self.of_partition(group, tp)
            .map(|(member, pending)| (pending.intersection(slots).len(), member))
            .filter(|(common, _)| *common > 0)
            .max()
            .map(|(_, member)| member.clone())
    }

    pub(super) fn set_held_up(&mut self, group: &str, receivers: BTreeSet<String>) {
        if receivers.is_empty() {
            self.held_up.remove(group);
        } else {
            self.held_up.insert(group.to_owned(), receivers);
        }
    }

    /// Returns whether a receiver waits for another member to revoke, so that one assignment brings all its slots.
    pub(super) fn awaits_source(&self, group: GroupView<'_>, member_id: &str) -> bool {
        if group.is_returning()
            || self
                .held_up
                .get(group.id)
                .is_some_and(|all| all.contains(member_id))
        {
            return false;
        }
        shared(group).any(|(tp, sharers)| {
            let grants = self.partitions.get(group.id, *tp);
            grants
                .and_then(|grants| grants.get(member_id))
                .is_some_and(|pending| {
                    let mut sources = sharers
                        .iter()
                        .filter(|(id, sharing)| **sharing == Sharing::Yields && *id != member_id);
                    sources.any(|(id, _)| holds_any(group, *tp, id, pending))
                })
        })
    }

    /// Adds a pending grant. It replaces the pending grants of the same slots to other members.
    pub(super) fn add(&mut self, group: &str, tp: TopicPartition, member_id: &str, slots: &SlotSet) {
        if slots.is_empty() {
            return;
        }
        self.cancel(group, tp, slots);
        let grants = self.partitions.get_or_default(group, tp);
        let pending = grants.entry(member_id.to_owned()).or_insert_with(SlotSet::empty);
        *pending = pending.union(slots);
    }

    /// Cancels the pending grants of these slots, to whichever member.
    pub(super) fn cancel(&mut self, group: &str, tp: TopicPartition, slots: &SlotSet) {
        let Some(grants) = self.partitions.get_mut(group, tp) else {
            return;
        };
        grants.retain(|_, pending| {
            *pending = pending.difference(slots);
            !pending.is_empty()
        });
        if grants.is_empty() {
            self.cancel_partition(group, tp);
        }
    }

    /// Renames the slots of a partition's pending grants, each of which the refill must fit.
    pub(super) fn refill(&mut self, group: &str, tp: TopicPartition, refill: Refill) {
        let grants = self.partitions.get_mut(group, tp).into_iter();
        grants
            .flat_map(BTreeMap::values_mut)
            .for_each(|slots| refill.rename(slots));
    }

    pub(super) fn cancel_partition(&mut self, group: &str, tp: TopicPartition) {
        self.partitions.remove(group, tp);
    }

    pub(super) fn cancel_topics(&mut self, group: &str, topics: &BTreeSet<TopicId>) {
        self.partitions.retain(group, |tp, _| !topics.contains(&tp.0));
    }

    pub(super) fn cancel_member(&mut self, group: &str, member_id: &str) {
        self.partitions.retain(group, |_, grants| {
            grants.remove(member_id);
            !grants.is_empty()
        });
    }

    /// Passes the pending grants of a static member to the process that took its place.
    pub(super) fn replace_member(&mut self, group: &str, old: &str, new: &str) {
        self.partitions.retain(group, |_, grants| {
            if let Some(slots) = grants.remove(old) {
                grants.insert(new.to_owned(), slots);
            }
            true
        });
        if let Some(receivers) = self.held_up.get_mut(group)
            && receivers.remove(old)
        {
            receivers.insert(new.to_owned());
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.partitions.remove_group(group);
        self.held_up.remove(group);
    }
}

/// Returns whether a member still holds one of these slots.
fn holds_any(group: GroupView<'_>, tp: TopicPartition, member_id: &str, slots: &SlotSet) -> bool {
    match group.held_chain(tp, member_id) {
        Some((_, chain)) => !chain.slots().is_disjoint(slots),
        None => !group.is_split(tp) && group.is_owner(tp, member_id),
    }
}
