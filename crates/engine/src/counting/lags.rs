//! Counts the uncommitted records that the account of a group rests on.

use std::collections::BTreeMap;

use anabranch_core::group::Topics;
use anabranch_core::group::account::LagCount;
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_core::limits::{SURVEY_BYTES_MAX, TALLY_STEP_BYTES};
use anabranch_core::log::AbortedRanges;

use super::{Counting, counted_scheme};
use crate::Engine;
use crate::journal::Appender;
use crate::slices::{self, CommittedOnly, ScanCache, SlotCounts, Source, SourceError};

/// A [`LagCount`] with the log that it is in.
#[derive(Debug)]
pub struct LagTask {
    count: LagCount,
    log: LogId,
    end: Offset,
    aborted: AbortedRanges,
}

impl Counting {
    /// Counts the records of a task. Of a range that is too long for one count it takes a sample. May block.
    ///
    /// # Errors
    /// Those of the source.
    pub fn count_lag(
        &mut self,
        source: &dyn Source,
        scans: &ScanCache,
        task: &LagTask,
    ) -> Result<SlotCounts, SourceError> {
        let source = CommittedOnly(source, &task.aborted);
        let scheme = counted_scheme(task.count.sieve.scheme());
        let sieve = task.count.sieve.clone().with_scheme(scheme.clone());
        // A short range gets no tally, which would push out one of the planner's.
        let bytes = source.bytes_between(task.log, sieve.start(), sieve.to());
        if bytes <= SURVEY_BYTES_MAX as u64 / 2 {
            slices::survey(&source, scans, task.log, &sieve, 0, task.end, SURVEY_BYTES_MAX)
        } else {
            let tally = self.tally((task.log, scheme), task.count.lowest);
            scans.note(tally.catch_up(&source, task.end, TALLY_STEP_BYTES)?);
            tally.remaining(&source, scans, &sieve, task.end, SURVEY_BYTES_MAX)
        }
    }
}

impl<J: Appender> Engine<J> {
    /// Returns what has to be counted for a group's lags to be current, the most outdated first. `in_kafka` has the
    /// offsets that only Kafka may know.
    pub fn lag_tasks(&self, group: &str, in_kafka: &BTreeMap<(TopicId, i32), Offset>) -> Vec<LagTask> {
        let topics = self.node.partitions();
        let task = |count: LagCount| {
            let log = self.node.log(self.log_of(count.key)?)?;
            Some(LagTask {
                log: log.id(),
                end: topics.log_end(count.key.0, count.key.1),
                aborted: log.aborted(),
                count,
            })
        };
        let account = self.node.groups().account(&topics, group);
        let counts = account.counts_wanted(&topics, in_kafka);
        counts.into_iter().filter_map(task).collect()
    }

    /// Notes the result of [`Counting::count_lag`].
    pub fn note_lag(&mut self, now: Now, group: &str, task: LagTask, counts: &SlotCounts) {
        let groups = self.node.groups_mut().0;
        groups.note_lag(now, group, task.count, &|slot| counts.of(slot));
    }
}
