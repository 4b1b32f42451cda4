//! The recent ends of one log, which tell since when a record has been there without reading it.

use std::collections::VecDeque;

use crate::ids::Offset;

/// About so many ends are kept, however long the time that they cover.
const SAMPLES: u64 = 32;

/// The ends that planning rounds have seen, each with the monotonic millisecond since which it holds.
#[derive(Debug, Default)]
pub(super) struct LogEnds(VecDeque<(u64, Offset)>);

impl LogEnds {
    /// Notes the present end, and forgets those that were replaced more than `kept_ms` ago.
    pub(super) fn observe(&mut self, now_ms: u64, end: Offset, kept_ms: u64) {
        let is_new = |(at_ms, last): &(u64, Offset)| *last != end && now_ms >= at_ms + kept_ms / SAMPLES;
        if self.0.back().is_none_or(is_new) {
            self.0.push_back((now_ms, end));
        }
        while self
            .0
            .get(1)
            .is_some_and(|(at_ms, _)| at_ms.saturating_add(kept_ms) <= now_ms)
        {
            self.0.pop_front();
        }
    }

    /// Returns the end at a moment. The records that the first round has found count as older than any.
    pub(super) fn at(&self, at_ms: u64) -> Offset {
        let earlier = self.0.iter().rev().find(|(since_ms, _)| *since_ms <= at_ms);
        earlier.or(self.0.front()).map_or(0, |(_, end)| *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_ten_seconds_ago_is_known_from_few_samples() {
        let mut ends = LogEnds::default();
        for second in 100..200 {
            ends.observe(second * 1_000, 7 * second as Offset, 10_000);
            assert_eq!(
                ends.at((second - 10) * 1_000),
                7 * (second - 10).max(100) as Offset
            );
        }
        assert_eq!(ends.0.len(), 11);
    }
}
