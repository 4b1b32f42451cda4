//! The *home* of a split partition: the member that last had it whole, and so would have it on Kafka.
//!
//! Slices merge there, as long as that gives the member no more than an even share of the partitions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{is_shared, partitions};
use crate::elastic::{Decision, DecisionLog, Kind, MemberId, PartitionView, Reading, Snapshot};
use crate::group::model::TopicPartition;

/// A member is clearly slower than another if a record takes it over so many times as long.
const SLOW_FACTOR: u64 = 2;

/// The homes in one group.
#[derive(Debug, Default)]
pub(super) struct Homes {
    members: BTreeMap<TopicPartition, MemberId>,
}

/// Returns the member that has all of a partition.
fn whole_at(view: &PartitionView) -> Option<&MemberId> {
    match &view.reading {
        Reading::Plain(unsplit) => unsplit.holder.as_ref(),
        Reading::Divided(split) => {
            let (id, slice) = split.shares.first_key_value()?;
            (split.shares.len() == 1 && slice.slots.is_all()).then_some(id)
        }
    }
}

impl Homes {
    /// Notes the owners of the whole partitions that these decisions split.
    pub(super) fn decided(&mut self, snapshot: &Snapshot, decisions: &[&Decision]) {
        let splits = decisions
            .iter()
            .filter(|it| matches!(it.change.kind, Kind::Split | Kind::Steal | Kind::Isolate));
        for one in splits.flat_map(|decision| &decision.change.moves) {
            let tp = (one.of.topic, one.of.partition);
            if let Some(owner) = snapshot.partition(tp).and_then(whole_at) {
                self.members.insert(tp, owner.clone());
            }
        }
    }

    /// Drops the homes that have left, or have enough partitions by now. In a trial every shared partition needs one,
    /// and gets the member with the fewest partitions, if possible one that is not clearly slower than another.
    pub(super) fn review(&mut self, snapshot: &Snapshot, is_trial: bool) {
        self.members.retain(|tp, id| {
            let may_share = snapshot.members.get(id).is_some_and(|it| it.may_share(tp.0));
            may_share && snapshot.partition(*tp).is_some()
        });
        let mut shared = Vec::from_iter(partitions(snapshot).filter(|(_, view)| is_shared(view)));
        if shared.is_empty() {
            return;
        }
        let mut counts = BTreeMap::<&MemberId, usize>::new();
        for owner in partitions(snapshot).filter_map(|(_, view)| whole_at(view)) {
            *counts.entry(owner).or_default() += 1;
        }
        let most = partitions(snapshot)
            .count()
            .div_ceil(snapshot.members.len().max(1));
        let roles = &snapshot.memory.roles;
        shared.retain(|(tp, _)| {
            let home = self
                .members
                .get(tp)
                .filter(|id| !is_trial || roles.allows(id, *tp));
            let Some((id, _)) = home.and_then(|id| snapshot.members.get_key_value(id)) else {
                return true;
            };
            let count = counts.entry(id).or_default();
            let is_full = *count >= most;
            *count += usize::from(!is_full);
            is_full
        });
        // The largest backlogs come first, so that they go to different members.
        shared.sort_by_key(|(_, view)| Reverse(view.remaining()));
        for (tp, view) in shared {
            self.members.remove(&tp);
            let slots = |id: &MemberId| match &view.reading {
                Reading::Divided(split) => split.shares.get(id).map_or(0, |slice| slice.slots.len()),
                Reading::Plain(_) => 0,
            };
            let candidates = snapshot.members.iter().filter(|(id, member)| {
                is_trial && member.may_share(tp.0) && member.takes() && roles.allows(id, tp)
            });
            let speeds = candidates
                .clone()
                .filter_map(|(_, member)| member.progress.record_us);
            let slow_us = speeds.min().map(|us| us.saturating_mul(SLOW_FACTOR));
            let chosen = candidates.min_by_key(|(id, member)| {
                let is_slow = member.progress.record_us > slow_us;
                (counts.get(id).copied().unwrap_or(0), is_slow, Reverse(slots(id)))
            });
            if let Some((id, _)) = chosen {
                *counts.entry(id).or_default() += 1;
                self.members.insert(tp, id.clone());
            }
        }
    }

    /// Returns the member that has a partition whole, or is to get it.
    pub(super) fn of<'a>(&'a self, tp: TopicPartition, view: &'a PartitionView) -> Option<&'a MemberId> {
        whole_at(view).or_else(|| self.members.get(&tp))
    }

    /// Returns the homes at which shared partitions are to merge once they are quiet: those that are not known to lack
    /// the time. The others merge at their widest slice.
    pub(super) fn with_time(
        &self,
        snapshot: &Snapshot,
        log: Option<&DecisionLog>,
    ) -> BTreeMap<TopicPartition, MemberId> {
        let with_time = self.members.iter().filter(|(tp, id)| {
            snapshot.partition(**tp).is_some_and(is_shared)
                && snapshot.memory.roles.allows(id, **tp)
                && snapshot.has_time_for(id, **tp, log) != Some(false)
        });
        with_time.map(|(tp, id)| (*tp, id.clone())).collect()
    }
}
