//! A member's speed: the time that a record takes it.
//!
//! Like a round-trip time it has a smoothed and a latest value. The *smoothed* one counts only periods in
//! which the member had lag, so it says what the member can do; backlogs are dealt by it. The *latest* one is
//! that of the last second of commits. It is known sooner, but is too low if the member ran out of records.
//! The *sustained* one is the smoothed one over minutes, which keeps the slices of a long backlog together.

use super::commits::AHEAD_FACTOR;
use super::polls::Timed;
use crate::elastic::planner::{LAG_MIN_MS, ROUGH_RECORDS_MAX, STANDARD_ERRORS};
use crate::limits::MEASURED_OVER_MS_MIN;

/// A period counts half in an average after so many more milliseconds.
const MEMORY_MS: u64 = 15_000;

/// The same for the sustained speed. Slow records that vary need minutes to show it.
const LONG_MEMORY_MS: u64 = 600_000;

/// The sustained speed is measured again if the member becomes so many times as slow or fast, and not by chance.
const CHANGE_FACTOR: f64 = 1.5;

/// The sustained speed stands in for a smoothed one of fewer records.
const FEW_RECORDS: f64 = 40.0;

/// Fewer records do not show that a member has become faster.
pub(super) const BOUND_RECORDS_MIN: u64 = 20;

/// How fast a member works.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::elastic) struct Speed {
    record_us: f64,
}

impl Speed {
    fn of(ms: f64, records: f64) -> Option<Self> {
        (records > 0.0).then(|| Self {
            record_us: ms.max(1.0) * 1e3 / records,
        })
    }

    /// Returns the microseconds that a record takes, at least 1.
    pub(in crate::elastic) fn record_us(self) -> u64 {
        (self.record_us as u64).max(1)
    }

    /// Returns the records that are processed in so many milliseconds.
    pub(in crate::elastic) fn records_in(self, ms: u64) -> u64 {
        (ms as f64 * 1e3 / self.record_us).round() as u64
    }

    /// Returns the records that are processed in a second.
    pub(in crate::elastic) fn per_second(self) -> f64 {
        1e6 / self.record_us
    }

    /// Returns the milliseconds that so many records take.
    pub(in crate::elastic) fn ms_for(self, records: u64) -> u64 {
        (records as f64 * self.record_us / 1e3) as u64
    }
}

/// Records that were processed in so many milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct Period {
    pub(in crate::elastic) ms: u64,
    pub(in crate::elastic) records: u64,
}

impl Period {
    pub(in crate::elastic) fn plus(self, other: Self) -> Self {
        Self {
            ms: self.ms.saturating_add(other.ms),
            records: self.records.saturating_add(other.records),
        }
    }

    /// Returns whether it has over [`AHEAD_FACTOR`] times the records that a known speed explains.
    pub(super) fn is_far_faster_than(self, known: Speed) -> bool {
        self.records > known.records_in(self.ms).saturating_mul(AHEAD_FACTOR)
    }

    /// Returns the speed, or `None` without records.
    pub(in crate::elastic) fn speed(self) -> Option<Speed> {
        Speed::of(self.ms as f64, self.records as f64)
    }
}

/// A sum of periods, of which the latest count most.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Average {
    ms: f64,
    records: f64,
}

impl Average {
    pub(super) fn add(&mut self, period: Period) {
        self.add_with_memory(period, MEMORY_MS);
    }

    fn add_with_memory(&mut self, period: Period, memory_ms: u64) {
        self.fade(period.ms, memory_ms);
        self.ms += period.ms as f64;
        self.records += period.records as f64;
    }

    fn fade(&mut self, passed_ms: u64, memory_ms: u64) {
        let kept = memory_ms as f64 / memory_ms.saturating_add(passed_ms) as f64;
        self.ms *= kept;
        self.records *= kept;
    }

    /// Returns the logarithm of how many times as long a record takes as in `other`; 0 if either has none.
    fn slower_than(self, other: Self) -> f64 {
        let speeds = self.speed().zip(other.speed());
        speeds.map_or(0.0, |(own, other)| (own.record_us / other.record_us).ln())
    }

    pub(super) fn speed(self) -> Option<Speed> {
        Speed::of(self.ms, self.records)
    }
}

/// A member has become much faster, as when its database is back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recovery {
    before: Speed,
    after: Speed,
}

impl Recovery {
    /// Returns a recovery if both speeds are known, and `after` is more than `factor` times as fast.
    pub(super) fn between(before: Option<Speed>, after: Option<Speed>, factor: u64) -> Option<Self> {
        let before = before?;
        let after = after?;
        (after.record_us() < before.record_us() / factor).then_some(Self { before, after })
    }
}

/// The speed of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct SpeedMeter {
    smoothed: Option<Speed>,
    measured_records: u64,
    /// The periods with lag since the speed last changed, and those in a row in which it has seemed to.
    sustained: Average,
    differing: Period,
    /// The latest commits, until they span [`LAG_MIN_MS`], and those before them.
    current: Period,
    previous: Period,
    /// The periods since the member has had no lag, idle time included. They show its load.
    keeping_up: Average,
    /// The same until a commit shows it. Without that, a short slow spell of a Java consumer that commits
    /// every 30 s looks like a burst, and is split.
    keeping_up_by_fetches: Average,
}

impl SpeedMeter {
    /// Notes that the member's client has got through a response.
    pub(super) fn polled(&mut self, timed: Timed) {
        if timed.has_waited {
            self.keeping_up_by_fetches.add(timed.poll);
        } else if timed.is_full {
            self.keeping_up_by_fetches = Average::default();
        }
    }

    /// Notes a commit. The further partitions of a request take no time.
    pub(super) fn committed(&mut self, period: Period) {
        if period.ms > 0 && self.current.ms >= LAG_MIN_MS {
            self.previous = std::mem::take(&mut self.current);
        }
        if period.ms > 0 || self.current.ms > 0 {
            self.current = self.current.plus(period);
        }
    }

    /// Counts the latest commits only as far as the known speed explains them, since they may be ahead of the work.
    pub(super) fn doubt_latest(&mut self, known: Speed) {
        if self.current.is_far_faster_than(known) {
            self.current.records = known.records_in(self.current.ms).max(1);
        }
    }

    /// Lowers the speeds to that of a call which is not over yet.
    pub(super) fn limit_to(&mut self, call: Period) {
        let Some(most) = call.speed() else { return };
        if let Some(smoothed) = &mut self.smoothed {
            smoothed.record_us = smoothed.record_us.max(most.record_us);
        }
        if call.ms >= self.current.ms {
            self.current = call;
        }
    }

    /// Notes a period in which the member had lag throughout. `recent` includes it.
    pub(super) fn worked(&mut self, period: Period, recent: Average) {
        let difference = recent.slower_than(self.sustained).abs();
        // One period proves nothing, since a commit may cover records that are still in work.
        let has_changed = self.differing.ms >= 2 * period.ms
            && difference * (self.differing.records as f64).sqrt() > STANDARD_ERRORS;
        if difference < CHANGE_FACTOR.ln() {
            self.differing = Period::default();
        } else if has_changed {
            self.sustained = Average::default();
            self.sustained.add(std::mem::take(&mut self.differing));
        } else {
            self.differing = self.differing.plus(period);
        }
        self.sustained.add_with_memory(period, LONG_MEMORY_MS);
    }

    /// Returns the time and the records that the sustained speed is measured on.
    pub(super) fn sustained(&self) -> Period {
        Period {
            ms: self.sustained.ms as u64,
            records: self.sustained.records.round() as u64,
        }
    }

    /// Takes the average of a time with lag as the smoothed speed.
    pub(super) fn measured(&mut self, average: Average, is_exact: bool) {
        let records = if is_exact {
            average.records
        } else {
            average.records.min(ROUGH_RECORDS_MAX as f64)
        };
        // A few slow records say less than the minutes before them, and a rough measurement errs on the fast side.
        let difference = average.slower_than(self.sustained);
        let is_chance =
            difference.abs() * records.sqrt() <= STANDARD_ERRORS || (!is_exact && difference < 0.0);
        if is_chance && records < FEW_RECORDS.min(self.sustained.records) {
            self.smoothed = self.sustained.speed();
            self.measured_records = self.sustained.records.ceil() as u64;
        } else {
            self.smoothed = average.speed();
            self.measured_records = records.ceil() as u64;
        }
        self.keeping_up = Average::default();
        self.keeping_up_by_fetches = Average::default();
    }

    /// Notes a period without lag. The member may have waited for records, so this can only raise its speed,
    /// and only if its records are known to be done.
    pub(super) fn kept_up(&mut self, period: Period, is_done: bool) {
        self.keeping_up.add(period);
        self.sustained.fade(period.ms, LONG_MEMORY_MS / 4);
        let least = self.keeping_up.speed();
        if is_done
            && self.keeping_up.records >= BOUND_RECORDS_MIN as f64
            && least.map(Speed::record_us) < self.smoothed.map(Speed::record_us)
        {
            self.smoothed = least;
            self.measured_records = 0;
        }
    }

    /// Returns whether this member is about as slow as one was before its recovery.
    pub(super) fn was_as_slow(&self, recovery: Recovery) -> bool {
        let before_us = recovery.before.record_us();
        let alike = before_us / 2..=before_us.saturating_mul(2);
        self.smoothed.is_some_and(|own| alike.contains(&own.record_us()))
    }

    /// Takes the speed of a member that has recovered if this one was about as slow, since the cause was
    /// probably the same. Returns whether it did.
    pub(super) fn recover(&mut self, recovery: Recovery) -> bool {
        let was_as_slow = self.was_as_slow(recovery);
        if was_as_slow {
            self.smoothed = Some(recovery.after);
            self.sustained = Average::default();
            self.measured_records = 0;
        }
        was_as_slow
    }

    /// Returns the smoothed speed, or `None` until the member has had lag.
    pub(super) fn smoothed(&self) -> Option<Speed> {
        self.smoothed
    }

    /// Returns on how many records the smoothed speed was measured; 0 if the member has been faster since.
    pub(super) fn measured_records(&self) -> u64 {
        self.measured_records
    }

    /// Returns the latest speed, or `None` until commits span [`MEASURED_OVER_MS_MIN`].
    pub(super) fn latest(&self) -> Option<Speed> {
        let period = if self.current.ms >= LAG_MIN_MS {
            self.current
        } else {
            self.current.plus(self.previous)
        };
        period.speed().filter(|_| period.ms >= MEASURED_OVER_MS_MIN)
    }

    /// Returns the highest of the smoothed speed and the latest two, which rises at once and falls slowly.
    pub(super) fn highest(&self) -> Option<Speed> {
        let all = self
            .smoothed
            .into_iter()
            .chain(self.latest())
            .chain(self.previous.speed());
        all.min_by(|one, other| one.record_us.total_cmp(&other.record_us))
    }

    /// Returns the records that the member has got through in a minute since it has had no lag.
    pub(super) fn keeping_up_per_min(&self) -> Option<u64> {
        let speed = self.keeping_up.speed().or(self.keeping_up_by_fetches.speed())?;
        Some(60_000_000 / speed.record_us())
    }
}
