//! The offsets of a log that a reader has found to have no record: markers, aborted batches and compacted gaps.
//!
//! They are volatile, and only reports of lag use them. No decision about a group depends on what a report has read.

use std::ops::Range;

use super::Log;
use crate::ids::Offset;

/// The most ranges that a log keeps. A forgotten one is found again.
const RANGES_MAX: usize = 32;

/// Ranges that neither overlap nor touch, the one that was noted last at the end.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordlessRanges(Vec<Range<Offset>>);

impl RecordlessRanges {
    fn add(&mut self, mut new: Range<Offset>) {
        self.0.retain(|old| {
            let is_apart = old.end < new.start || new.end < old.start;
            if !is_apart {
                new = new.start.min(old.start)..new.end.max(old.end);
            }
            is_apart
        });
        if self.0.len() == RANGES_MAX {
            self.0.remove(0);
        }
        self.0.push(new);
    }
}

impl Log {
    /// Returns the first offset from `from` on that may have a record.
    pub fn skip_recordless(&self, from: Offset) -> Offset {
        let from = from.max(self.start);
        let found = self.recordless.0.iter().find(|range| range.contains(&from));
        found.map_or(from, |range| range.end)
    }

    /// Counts the records from an offset to the high watermark, as [`Self::records_between`] does. Returns 0 if a reader
    /// has found none there.
    pub fn lag_from(&self, from: Offset) -> u64 {
        if self.skip_recordless(from) >= self.high_watermark {
            return 0;
        }
        self.records_between(from, self.high_watermark)
    }

    pub(crate) fn note_recordless(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() && offsets.end <= self.high_watermark {
            self.recordless.add(offsets);
        }
    }

    pub(crate) fn forget_recordless(&mut self) {
        self.recordless.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Values;
    use crate::ids::{Now, TopicId};
    use crate::log::ObservedBounds;
    use crate::node::{Node, Options};

    fn ending_at(high_watermark: Offset) -> ObservedBounds {
        ObservedBounds {
            last_stable: high_watermark,
            ..ObservedBounds::default()
        }
    }

    fn observed(high_watermark: Offset) -> Log {
        let mut node = Node::new(Options::default()).unwrap();
        let now = Now {
            mono_ms: 0,
            wall_ms: 0,
        };
        let adopted = node.adopt_topic(now, ("t", TopicId([1; 16])), 1, Values::new());
        node.apply(&adopted.unwrap());
        let id = node.topic_by_name("t").unwrap().logs[0];
        node.observe(id, ending_at(high_watermark));
        node.log(id).unwrap().clone()
    }

    #[test]
    fn the_lag_is_zero_only_while_nothing_but_recordless_offsets_follow() {
        let mut log = observed(10);
        log.note_recordless(4..6);
        log.note_recordless(8..10);
        assert_eq!([3, 4, 7, 8].map(|from| log.lag_from(from)), [7, 6, 3, 0]);
        log.note_recordless(6..8);
        assert_eq!([3, 4].map(|from| log.lag_from(from)), [7, 0]);
        log.observe(ending_at(11));
        assert_eq!((log.lag_from(4), log.skip_recordless(4)), (7, 10));
    }

    #[test]
    fn offsets_that_kafka_has_lost_may_get_records() {
        let mut log = observed(10);
        log.note_recordless(8..10);
        log.observe(ending_at(8));
        log.note_recordless(8..10);
        log.observe(ending_at(10));
        assert_eq!(log.lag_from(8), 2);
    }

    #[test]
    fn the_range_that_was_noted_first_is_forgotten_at_the_limit() {
        let mut log = observed(1_000);
        for first in (0..).step_by(2).take(RANGES_MAX + 1) {
            log.note_recordless(first..first + 1);
        }
        assert_eq!([0, 2].map(|from| log.skip_recordless(from)), [0, 3]);
    }
}
