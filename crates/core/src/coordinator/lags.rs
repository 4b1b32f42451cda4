//! The counts behind the lags of a group. The caller counts without the lock, and then asks for the account, or for the
//! plan or the report of a deferral.

use anabranch_wire::slot::Slot;

use super::Coordinator;
use crate::elastic::layout::Lags;
use crate::group::Topics;
use crate::group::account::LagCount;
use crate::group::deferral::NotDeferred;
use crate::group::model::TopicPartition;
use crate::ids::Now;

impl Coordinator {
    /// Notes the result of a count. `records` returns how many its sieve keeps of a slot.
    pub fn note_lag(&mut self, now: Now, group: &str, count: LagCount, records: &dyn Fn(Slot) -> u64) {
        let ownership = &mut self.inner.parts_mut().1.ownership;
        ownership.lag_counts.note(group, count, records, now.mono_ms);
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
}
