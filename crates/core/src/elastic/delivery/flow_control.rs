//! The flow control windows of all members that read slices.

use std::collections::{BTreeMap, BTreeSet};

use super::batch_cap::BatchLimit;
use super::flow_window::Flow;
use crate::cursor::{ChainState, Divided, Live};
use crate::elastic::estimator::{Estimators, Pace};
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::{Handover, Reading, Snapshot};
use crate::group::model::TopicPartition;
use crate::ids::TopicId;
use crate::limits::HANDED_OUT_RECORDS_MAX;

/// One window per group, split partition and member.
#[derive(Debug, Default)]
pub(in crate::elastic) struct FlowControl {
    windows: PartitionMap<BTreeMap<String, Flow>>,
    /// The topics of each group whose slots move by revocation, as of its latest planning round.
    revoking: BTreeMap<String, BTreeSet<TopicId>>,
    /// The groups in whose present backlog a member has timed out.
    shortened: BTreeMap<String, Shortened>,
}

#[derive(Debug)]
struct Shortened {
    limit: BatchLimit,
    /// When the group was last seen with a backlog, in monotonic milliseconds.
    backlog_ms: u64,
}

impl FlowControl {
    /// Caps the windows of a group in which a member has exceeded this `max.poll.interval.ms`.
    pub(super) fn shorten_batches(&mut self, now_ms: u64, group: &str, interval_ms: u64) {
        let earlier = self.batch_limit(group);
        let limit = BatchLimit {
            interval_ms,
            earlier_timeouts: earlier.map_or(0, |limit| limit.earlier_timeouts.saturating_add(1)),
        };
        let backlog_ms = now_ms;
        self.shortened
            .insert(group.to_owned(), Shortened { limit, backlog_ms });
    }

    pub(super) fn batch_limit(&self, group: &str) -> Option<BatchLimit> {
        self.shortened.get(group).map(|shortened| shortened.limit)
    }

    /// Ends the caps of a group. Each goes at its member's next read.
    pub(super) fn end_batch_limit(&mut self, group: &str) {
        self.shortened.remove(group);
    }

    /// Ends the caps of a group in which, for one poll interval, each slice has had fewer records than its cap.
    pub(super) fn note_backlog(&mut self, group: &str, snapshot: &Snapshot) {
        let Some(shortened) = self.shortened.get(group) else {
            return;
        };
        let now_ms = snapshot.now.mono_ms;
        let is_over = now_ms > shortened.backlog_ms.saturating_add(shortened.limit.interval_ms);
        let has_backlog = snapshot.topics.iter().any(|(topic, view)| {
            let mut partitions = view.partitions.iter();
            partitions.any(|(number, view)| self.exceeds_cap(group, (*topic, *number), &view.reading))
        });
        if let Some(shortened) = self.shortened.get_mut(group).filter(|_| has_backlog) {
            shortened.backlog_ms = now_ms;
        } else if is_over {
            self.end_batch_limit(group);
        }
    }

    /// Returns whether a split partition has records that no member's cap has room for.
    fn exceeds_cap(&self, group: &str, tp: TopicPartition, reading: &Reading) -> bool {
        let Reading::Divided(split) = reading else {
            return false;
        };
        split.loose.iter().any(|loose| loose.remaining > 0)
            || split.shares.iter().any(|(member_id, slice)| {
                let cap = self.get(group, tp, member_id).and_then(Flow::cap);
                cap.map_or(slice.remaining > 0, |cap| cap.room(slice.remaining) == 0)
            })
    }

    pub(super) fn note_settings(&mut self, group: &str, snapshot: &Snapshot) {
        let topics = snapshot.topics.iter();
        let revoking = topics.filter(|(_, view)| view.settings.handover == Handover::Revoke);
        self.revoking
            .insert(group.to_owned(), revoking.map(|(id, _)| *id).collect());
    }

    /// Returns how many uncommitted records a member may have whatever its window says.
    ///
    /// A revocation takes back what was delivered, so only a fence needs a small window. Without one, the bound is what
    /// the cursor remembers record by record.
    pub(super) fn least_window(&self, group: &str, topic: TopicId) -> u64 {
        let revokes = self
            .revoking
            .get(group)
            .is_some_and(|topics| topics.contains(&topic));
        if revokes {
            HANDED_OUT_RECORDS_MAX as u64 / 2
        } else {
            0
        }
    }

    pub(super) fn get(&self, group: &str, tp: TopicPartition, member_id: &str) -> Option<&Flow> {
        self.windows.get(group, tp)?.get(member_id)
    }

    /// Returns a member's window, or the one that it would start with.
    pub(super) fn get_or_initial(
        &self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        pace: Pace,
    ) -> Flow {
        let known = self.get(group, tp, member_id).cloned();
        known.unwrap_or_else(|| Flow::new(0, pace))
    }

    /// Returns a member's window, which starts now if it has none.
    pub(super) fn get_or_start(
        &mut self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        pace: Pace,
    ) -> &mut Flow {
        let windows = self.windows.get_or_default(group, tp);
        windows
            .entry(member_id.to_owned())
            .or_insert_with(|| Flow::new(now_ms, pace))
    }

    /// Widens the full windows of a partition where that is due, and drops those of members that hold no chain.
    /// Returns whether a member may get more records now.
    pub(super) fn review(
        &mut self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        (split, live): (&Divided, &Live),
        estimators: &Estimators,
    ) -> bool {
        let held = split
            .chains()
            .filter(|(_, chain)| chain.state() == ChainState::Held);
        let uncommitted: BTreeMap<&str, u64> = held
            .map(|(name, chain)| (chain.member(), split.outstanding(live, name)))
            .collect();
        // After a restart a member's window may be full before the broker has seen a request of it.
        for (member_id, _) in uncommitted.iter().filter(|(_, records)| **records > 0) {
            self.get_or_start(now_ms, group, tp, member_id, estimators.pace(group, member_id));
        }
        let mut has_room = false;
        self.windows.get_or_default(group, tp).retain(|member_id, flow| {
            let records = uncommitted.get(member_id.as_str());
            has_room |= records
                .is_some_and(|records| flow.review(now_ms, *records, estimators.pace(group, member_id)));
            records.is_some()
        });
        has_room
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.windows.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.windows.remove_group(group);
        self.revoking.remove(group);
        self.shortened.remove(group);
    }

    #[cfg(test)]
    pub(in crate::elastic) fn has_batch_limit(&self, group: &str) -> bool {
        self.shortened.contains_key(group)
    }

    #[cfg(test)]
    pub(in crate::elastic) fn windows_mut(
        &mut self,
        group: &str,
        tp: TopicPartition,
    ) -> &mut BTreeMap<String, Flow> {
        self.windows.get_or_default(group, tp)
    }
}
