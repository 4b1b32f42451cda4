//! Puts the healthy partitions of a member before those with a failing key.
//!
//! On Kafka all keys of a partition wait for one that fails. So they may take only the time that other partitions leave.

use std::collections::BTreeSet;

use super::partition::PartitionKeys;
use super::{KeySources, Tenants};
use crate::elastic::layout::{Retriers, holders};
use crate::elastic::{MemberId, Snapshot};
use crate::group::model::TopicPartition;

/// A member has no time left if its commit leaves records that are older than so many milliseconds.
pub(super) const HEALTHY_WAIT_MS: u64 = 3_000;

impl PartitionKeys {
    /// Iterates over the members that were late here at their latest commit. Only a commit shows a wait, since any record is
    /// uncommitted for a while. One that has not committed for long does not need its time.
    fn late_members(
        &self,
        sources: KeySources<'_>,
        snapshot: &Snapshot,
        tp: TopicPartition,
    ) -> impl Iterator<Item = MemberId> {
        let mut holders = holders(sources.group, sources.ownership, tp);
        holders.retain(|id, slots| {
            let committed_ms = snapshot.members.get(id).and_then(|view| view.commits.last_ms);
            let recent_ms =
                committed_ms.filter(|at_ms| sources.now_ms < at_ms.saturating_add(sources.wait_ms(tp)));
            recent_ms.is_some_and(|at_ms| {
                let old_below = self.ends.at(at_ms.saturating_sub(HEALTHY_WAIT_MS));
                let first = slots.intersection(&self.sides.first());
                !first.is_disjoint(&sources.slots_behind(tp, old_below))
            })
        });
        holders.into_keys()
    }
}

impl Tenants {
    /// Returns the slices that have to wait: those beside a failing key whose member is late in a healthy partition.
    /// The former partitions of a retrier have waited already, which says nothing about their new member's time.
    pub(crate) fn waiting_slices(
        &self,
        sources: KeySources<'_>,
        snapshot: &Snapshot,
        retriers: &Retriers,
    ) -> BTreeSet<(MemberId, TopicPartition)> {
        let state = self.groups.get(sources.group.id);
        let all = state.into_iter().flat_map(|state| &state.partitions);
        let (failed, mut healthy): (Vec<_>, Vec<_>) = all.partition(|(_, own)| own.has_failed);
        healthy.retain(|(tp, _)| !failed.is_empty() && !retriers.former.contains(tp));
        let late = healthy
            .into_iter()
            .flat_map(|(tp, own)| own.late_members(sources, snapshot, *tp));
        let late = BTreeSet::from_iter(late);
        let mut waiting = BTreeSet::new();
        for (tp, own) in failed {
            let first = own.sides.first();
            let mut keepers = holders(sources.group, sources.ownership, *tp);
            keepers.retain(|id, slots| late.contains(id) && slots.is_subset(&first));
            waiting.extend(keepers.into_keys().map(|id| (id, *tp)));
        }
        waiting
    }
}
