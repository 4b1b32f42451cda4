//! How long a member takes for a record when it never has to wait for one.
//!
//! The commits of a member that keeps up show how fast records arrive, not how fast it works. So the time between
//! two commits counts only if the second leaves records uncommitted that were already there at the first, or if
//! the backlog has grown. A Java consumer takes all that waits into one poll, so only growth shows that it is behind.

use super::average::mixed;
use crate::limits::{MEASURED_OVER_MS_MIN, SPLIT_WORK_MS};

/// A smaller backlog grows and shrinks by chance.
const GROWING_BACKLOG_MIN: u64 = 20;

/// A moment in a member's work.
#[derive(Clone, Copy, Debug)]
struct Mark {
    /// Monotonic milliseconds.
    at_ms: u64,
    /// Records that it had committed.
    done: u64,
    /// The value of `done` at which the records that were known then are all committed.
    goal: u64,
}

/// The measurement for one member.
#[derive(Clone, Debug, Default)]
pub(in crate::elastic) struct BacklogPace {
    /// Microseconds per record, as last measured.
    pub(in crate::elastic) record_us: Option<u64>,
    /// Whether the member has had a backlog ever since that measurement began.
    pub(in crate::elastic) is_behind: bool,
    done: u64,
    /// The goal that the latest planning round saw, until a commit takes it over.
    observed_goal: u64,
    /// The start of the current measurement.
    start: Option<Mark>,
    /// The latest commit. It is measured later, since one request commits several partitions.
    commit: Option<Mark>,
}

impl BacklogPace {
    /// Notes a commit of `records` more records. At least `left` records remain after it.
    pub(super) fn committed(&mut self, now_ms: u64, records: u64, left: u64) {
        if self.commit.is_some_and(|commit| commit.at_ms != now_ms) {
            self.measure();
        }
        self.done = self.done.saturating_add(records);
        let known = self.commit.map_or(0, |commit| commit.goal);
        let known = known.max(std::mem::take(&mut self.observed_goal));
        self.commit = Some(self.mark(now_ms, known.max(self.done.saturating_add(left))));
    }

    /// Notes the first commit in a partition, which covers at most `records` records and leaves `left`.
    pub(super) fn began(&mut self, now_ms: u64, records: u64, left: u64) {
        self.measure();
        let passed_ms = self.start.map_or(0, |start| now_ms.saturating_sub(start.at_ms));
        // Most of a shorter time may have gone into the member's start.
        if self.record_us.is_none() && passed_ms >= SPLIT_WORK_MS && left > records {
            self.record_us = passed_ms.saturating_mul(1_000).checked_div(records);
            self.is_behind = self.record_us.is_some();
        }
        self.start = Some(self.mark(now_ms, self.done.saturating_add(left)));
    }

    /// Notes how many records the member has to process, or `None` if it has no work.
    pub(super) fn observe(&mut self, now_ms: u64, remaining: Option<u64>) {
        self.measure();
        self.observed_goal = self.done.saturating_add(remaining.unwrap_or(0));
        if remaining.is_none() {
            (self.start, self.is_behind) = (None, false);
            return;
        }
        let now = self.mark(now_ms, self.observed_goal);
        let start = self.start.get_or_insert(now);
        // Slots or partitions may have moved to other members.
        start.goal = start.goal.min(now.goal);
    }

    fn mark(&self, at_ms: u64, goal: u64) -> Mark {
        let done = self.done;
        Mark { at_ms, done, goal }
    }

    fn measure(&mut self) {
        let Some(end) = self.commit.take() else {
            return;
        };
        let start = *self.start.get_or_insert(end);
        let passed_ms = end.at_ms.saturating_sub(start.at_ms);
        let records = end.done.saturating_sub(start.done);
        let [before, after] = [start, end].map(|mark| mark.goal.saturating_sub(mark.done));
        // A backlog of more than eight times that work is a burst, which the member may have waited for.
        let has_grown = before >= (records / 2).max(GROWING_BACKLOG_MIN)
            && (after / 8..=after / 5 * 4).contains(&records);
        let is_behind = end.done < start.goal || has_grown;
        if records == 0 || (is_behind && passed_ms < MEASURED_OVER_MS_MIN) {
            return;
        }
        let record_us = (passed_ms.saturating_mul(1_000) / records).max(1);
        if is_behind {
            self.record_us = Some(mixed(self.record_us.filter(|_| self.is_behind), record_us));
        } else if passed_ms >= MEASURED_OVER_MS_MIN {
            // It may have waited for records, so it is at least this fast.
            self.record_us = self.record_us.map(|known| known.min(record_us));
        }
        (self.start, self.is_behind) = (Some(end), is_behind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_a_record_is_measured_at_the_first_commit_of_a_backlog() {
        let mut pace = BacklogPace::default();
        pace.observe(0, Some(10));
        pace.committed(60_000, 1, 9);
        pace.observe(60_400, Some(9));
        assert_eq!((pace.record_us, pace.is_behind), (Some(60_000_000), true));
    }

    #[test]
    fn a_member_that_keeps_up_is_not_measured() {
        let mut pace = BacklogPace::default();
        for second in 1..=120 {
            if second % 30 == 0 {
                pace.committed(second * 1_000, 30, 1);
            }
            pace.observe(second * 1_000, Some(second % 30 + 1));
        }
        assert_eq!((pace.record_us, pace.is_behind), (None, false));
    }

    #[test]
    fn a_member_that_polls_its_whole_backlog_is_behind_if_that_grows() {
        for (before, after, expected) in [
            (100, 200, Some(50_000)),
            (100, 100, None),
            (5, 200, None),
            (100, 9_000, None),
        ] {
            let mut pace = BacklogPace::default();
            pace.committed(0, 50, before);
            pace.committed(5_000, 100, after);
            pace.observe(5_000, Some(after));
            assert_eq!((pace.record_us, pace.is_behind), (expected, expected.is_some()));
        }
    }

    #[test]
    fn one_commit_of_several_partitions_is_one_measurement() {
        let mut pace = BacklogPace::default();
        pace.observe(0, Some(900));
        for _ in 0..4 {
            pace.committed(2_000, 50, 100);
        }
        pace.observe(2_500, Some(700));
        assert_eq!(pace.record_us, Some(10_000));
    }

    #[test]
    fn a_member_that_has_caught_up_is_not_behind() {
        let mut pace = BacklogPace::default();
        pace.observe(0, Some(100));
        pace.committed(1_000, 1, 99);
        pace.committed(2_000, 99, 3);
        pace.observe(2_000, Some(3));
        assert_eq!((pace.record_us, pace.is_behind), (Some(10_101), false));
    }

    #[test]
    fn the_first_commit_of_a_group_counts_only_if_it_took_long() {
        for (at_ms, expected) in [(3_000, None), (5_000, Some(1_000_000))] {
            let mut pace = BacklogPace::default();
            pace.observe(0, Some(0));
            pace.began(at_ms, 5, 195);
            assert_eq!(pace.record_us, expected);
        }
    }
}
