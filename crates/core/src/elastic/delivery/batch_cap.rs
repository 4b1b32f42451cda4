//! The cap on a flow control window in a group whose batches were too long: a batch cannot have more records than were delivered.
//!
//! The cap is what the member commits in a quarter of its `max.poll.interval.ms`. It starts low, since a slice may have far
//! costlier records than its log, and at most doubles from one measurement to the next.
//!
//! Two kinds of member do not commit after each batch, and the cap must not starve them:
//!
//! - One commits by a timer, so that its time does not follow its records. Its cap doubles.
//! - One commits by count, or never. It outlasts the interval with a full window, and its cap is lifted.

use crate::cursor::SliceId;
use crate::elastic::estimator::{Period, Speed};

/// A batch is to take one of so many parts of `max.poll.interval.ms`.
pub(super) const BATCH_PARTS: u64 = 4;

/// A first batch takes one of so many parts at the speed that the member is expected to have.
const FIRST_PARTS: u64 = 32;

/// Each further timeout of the group halves a first batch, up to so many times.
const HALVINGS_MAX: u32 = 4;

/// An application that commits the offset of its last record always has one uncommitted.
const RECORDS_MIN: u64 = 2;

/// What the timeouts of a group mean for its members' windows.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimit {
    /// The `max.poll.interval.ms` of the latest member that has timed out.
    pub(super) interval_ms: u64,
    /// The timeouts in this backlog before that one.
    pub(super) earlier_timeouts: u32,
}

/// The cap of one member in one partition.
#[derive(Clone, Debug)]
pub(super) struct BatchCap {
    /// Another chain has other keys, and starts again.
    pub(super) chain: SliceId,
    interval_ms: u64,
    /// The most uncommitted records; `None` once the cap is lifted.
    records: Option<u64>,
    /// The commits since the latest measurement.
    measuring: Period,
    /// An earlier measurement, with which one of a different size is compared.
    earlier: Option<Period>,
    /// `None` until two measurements have differed.
    commits_by_timer: Option<bool>,
}

impl BatchCap {
    pub(super) fn new(limit: BatchLimit, chain: SliceId, speed: Option<Speed>) -> Self {
        let first = speed.map_or(0, |speed| speed.records_in(limit.interval_ms / FIRST_PARTS));
        Self {
            chain,
            interval_ms: limit.interval_ms,
            records: Some((first >> limit.earlier_timeouts.min(HALVINGS_MAX)).max(RECORDS_MIN)),
            measuring: Period::default(),
            earlier: None,
            commits_by_timer: None,
        }
    }

    /// Returns how many more records a member with `outstanding` uncommitted ones may get.
    pub(super) fn room(&self, outstanding: u64) -> u64 {
        self.records
            .map_or(u64::MAX, |records| records.saturating_sub(outstanding))
    }

    pub(super) fn is_lifted(&self) -> bool {
        self.records.is_none()
    }

    /// Notes a commit, with its records and the time for which the member has had some since its previous one.
    pub(super) fn committed(&mut self, commit: Period) {
        let Some(records) = self.records else { return };
        self.measuring = self.measuring.plus(commit);
        let batch_ms = self.interval_ms / BATCH_PARTS;
        // A few records say little about a batch.
        if self.measuring.records < records / 2 && self.measuring.ms < batch_ms / 2 {
            return;
        }
        let measured = std::mem::take(&mut self.measuring);
        self.compare(measured);
        let work = measured.records.saturating_mul(batch_ms);
        let ms = measured.ms.max(1);
        // It is rounded away from the measured size, or a small cap would stay as it is and never show a timer.
        let fitting = if ms < batch_ms {
            work.div_ceil(ms)
        } else {
            work / ms
        };
        let next = match self.commits_by_timer {
            Some(true) => records.max(measured.records.saturating_mul(2)),
            // A small step would not show whether the time follows the records.
            None if fitting.abs_diff(records) <= records / 4 => records / 2,
            Some(false) | None => fitting,
        };
        let next = next.clamp(RECORDS_MIN, records.saturating_mul(2));
        // Only another size can show a timer. A larger batch must fit the interval either way, and a single record is enough
        // only for a member that commits its last one.
        self.records = Some(if next > RECORDS_MIN || records != RECORDS_MIN {
            next
        } else if measured.ms / RECORDS_MIN * (RECORDS_MIN + 1) < self.interval_ms {
            RECORDS_MIN + 1
        } else if measured.records == RECORDS_MIN {
            1
        } else {
            next
        });
    }

    /// Finds out whether the time of a commit follows its records. A tenth more time is a change, and so are a quarter more records.
    fn compare(&mut self, latest: Period) {
        let earlier = *self.earlier.get_or_insert(latest);
        let has_other_time = earlier.ms.abs_diff(latest.ms) > earlier.ms / 10;
        let has_other_size = earlier.records.abs_diff(latest.records) > earlier.records / 4;
        if has_other_time || has_other_size {
            self.commits_by_timer = Some(!has_other_time);
            self.earlier = Some(latest);
        }
    }

    /// Lifts the cap of a member that has had it full for `silent_ms`, if no batch takes that long. Returns whether it did.
    pub(super) fn review(&mut self, silent_ms: u64, outstanding: u64) -> bool {
        let is_due = self.room(outstanding) == 0 && silent_ms > self.interval_ms;
        if is_due {
            self.records = None;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL_MS: u64 = 300_000;

    /// Returns the cap of a member that is expected to take 10 ms for a record.
    fn cap_after(earlier_timeouts: u32) -> BatchCap {
        let limit = BatchLimit {
            interval_ms: INTERVAL_MS,
            earlier_timeouts,
        };
        let speed = Period { ms: 10, records: 1 }.speed();
        BatchCap::new(limit, SliceId::new(1).unwrap(), speed)
    }

    /// Lets a member commit all that it may have, 12 times. Returns the sizes of those batches.
    fn batches(cap: &mut BatchCap, ms_for: impl Fn(u64) -> u64) -> Vec<u64> {
        let batch = |_| {
            let records = cap.room(0);
            let ms = ms_for(records);
            cap.committed(Period { ms, records });
            records
        };
        (0..12).map(batch).collect()
    }

    #[test]
    fn batches_double_until_they_take_a_quarter_of_the_interval() {
        let sizes = batches(&mut cap_after(0), |records| records * 10);
        assert_eq!(sizes[..5], [938, 1_876, 3_752, 7_500, 7_500]);
        assert_eq!(sizes[11], 7_500);
    }

    #[test]
    fn a_slice_whose_records_cost_thirty_times_as_much_has_no_batch_beyond_the_interval() {
        let sizes = batches(&mut cap_after(0), |records| records * 300);
        assert!(sizes[0] * 300 < INTERVAL_MS);
        assert_eq!(sizes[1..], [250; 11]);
    }

    #[test]
    fn further_timeouts_make_the_first_batch_smaller_but_not_without_bound() {
        let first = [0, 1, 4, 100].map(|timeouts| cap_after(timeouts).room(0));
        assert_eq!(first, [938, 469, 58, 58]);
    }

    #[test]
    fn commits_of_single_records_do_not_double_the_cap_each() {
        let mut cap = cap_after(0);
        for _ in 0..400 {
            cap.committed(Period { ms: 1, records: 1 });
        }
        assert_eq!(cap.room(0), 938);
    }

    #[test]
    fn a_member_that_commits_by_a_slow_timer_is_not_starved() {
        for timer_ms in [5_000, 70_000, 75_000, 80_000, 120_000, 280_000] {
            let sizes = batches(&mut cap_after(0), |_| timer_ms);
            assert!(sizes[11] > 50_000, "every {timer_ms} ms: {sizes:?}");
        }
    }

    #[test]
    fn a_member_that_commits_by_a_timer_gets_beyond_the_smallest_cap() {
        let limit = BatchLimit {
            interval_ms: INTERVAL_MS,
            earlier_timeouts: 0,
        };
        // The first commit of a timer comes after a part of its period. Some applications leave out their last record.
        for (first_ms, timer_ms, left_out) in [
            (120_000, 120_000, 0),
            (90_000, 120_000, 0),
            (120_000, 120_000, 1),
            (90_000, 120_000, 1),
            (280_000, 280_000, 0),
            (90_000, 280_000, 0),
        ] {
            let mut cap = BatchCap::new(limit, SliceId::new(1).unwrap(), None);
            for ms in [first_ms].into_iter().chain([timer_ms; 12]) {
                let records = cap.room(left_out);
                cap.committed(Period { ms, records });
            }
            assert!(
                cap.room(0) > 1_000,
                "{first_ms} and {timer_ms} ms, {left_out} left out: {cap:?}"
            );
        }
    }

    #[test]
    fn a_timer_near_a_quarter_of_the_interval_is_found_after_an_irregular_commit() {
        let limit = BatchLimit {
            interval_ms: INTERVAL_MS,
            earlier_timeouts: 0,
        };
        for timer_ms in [60_000, 70_000, 74_000, 76_000, 80_000] {
            for first_ms in [10_000, 40_000, 50_000] {
                let mut cap = BatchCap::new(limit, SliceId::new(1).unwrap(), None);
                for ms in [first_ms].into_iter().chain([timer_ms; 20]) {
                    let records = cap.room(0);
                    cap.committed(Period { ms, records });
                }
                assert!(cap.room(0) > 1_000, "{first_ms} and {timer_ms} ms: {cap:?}");
            }
        }
    }

    #[test]
    fn batches_of_very_slow_records_stay_within_the_interval() {
        for record_ms in [40_000, 99_000, 101_000, 140_000] {
            let limit = BatchLimit {
                interval_ms: INTERVAL_MS,
                earlier_timeouts: 0,
            };
            let mut cap = BatchCap::new(limit, SliceId::new(1).unwrap(), None);
            let sizes = batches(&mut cap, |records| records * record_ms);
            assert!(
                sizes.iter().all(|size| size * record_ms < INTERVAL_MS),
                "{sizes:?}"
            );
        }
    }

    #[test]
    fn the_cap_is_lifted_only_for_a_member_that_outlasts_the_interval_with_a_full_window() {
        let mut cap = cap_after(0);
        assert!(!cap.review(INTERVAL_MS, 938));
        assert!(!cap.review(INTERVAL_MS + 1, 900));
        assert!(cap.review(INTERVAL_MS + 1, 938));
        assert_eq!(cap.room(938), u64::MAX);
    }
}
