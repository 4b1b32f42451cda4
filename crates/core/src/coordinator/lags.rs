//! The counts behind the lags of a deferral. The caller counts without the lock, and then asks for the plan or the report.

use std::collections::BTreeSet;

use super::Coordinator;
use crate::elastic::deferral::Lags;
use crate::group::Topics;
use crate::group::deferral::NotDeferred;
use crate::group::elastic::LagCount;
use crate::group::model::TopicPartition;
use crate::ids::Now;
use crate::ordering::RecordsLeft;

impl Coordinator {
    /// Returns what has to be counted for a group's lags to be current, the most outdated first.
    pub fn lag_counts(&self, topics: &dyn Topics, group: &str) -> Vec<LagCount> {
        self.elastic()
            .ownership
            .lag_counts(self.model().view(group), topics)
    }

    /// Notes how many records the sieve of a count keeps.
    pub fn note_lag(&mut self, now: Now, group: &str, count: LagCount, records: u64) {
        let ownership = &mut self.inner.parts_mut().1.ownership;
        ownership.note_lag(group, count, records, now.mono_ms);
    }

    /// Returns the uncommitted records of a partition on each side of its boundary, as of the latest counts.
    pub fn counted_lag(&self, topics: &dyn Topics, group: &str, key: TopicPartition) -> RecordsLeft {
        self.lags(topics, group).counted(key)
    }

    /// Checks that a start would leave out no partition with this lag for lack of a commit. `is_in_kafka` tells the
    /// partitions whose commit only Kafka has.
    pub fn check_commits(
        &self,
        topics: &dyn Topics,
        group: &str,
        min_lag: u64,
        is_in_kafka: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), NotDeferred> {
        self.lags(topics, group).check_commits(min_lag, is_in_kafka)
    }

    pub(super) fn lags<'a>(&'a self, topics: &'a dyn Topics, group: &'a str) -> Lags<'a> {
        Lags {
            group: self.model().view(group),
            topics,
            ownership: &self.elastic().ownership,
            steering: &self.elastic().steering,
        }
    }

    /// Returns the groups that have a boundary in some partition.
    pub fn groups_with_boundaries(&self) -> BTreeSet<&str> {
        let splits = self.elastic().ownership.split_partitions();
        let deferred = splits.filter(|(group, tp)| {
            let split = self.model().view(group).split_cursor(*tp);
            split.is_some_and(|split| split.deferral().is_some())
        });
        deferred.map(|(group, _)| group).collect()
    }
}
