//! Whether a member is behind, and how long a record takes it.
//!
//! Uncommitted records prove nothing: they may be processed, or wait for the timer of a batch. A member's *lag* is the age
//! of the oldest record that its latest commit left unprocessed. It has had work for that long, so its commits of that
//! time show its speed. The commits of a member without lag show only how fast records arrive.
//!
//! A member is *behind* once its lag is no fixed delay, and its records take [`SPLIT_FIRST_WORK_MS`] more than one
//! commit interval. A member that has slowed down may recover, so it is behind only once a record has waited that long.
//! It stays so until a commit shows that it has caught up. Two things show that before a commit does: fetches that come
//! at the pace of the application's work, and commits that are long overdue.

use super::ramp::{Poll, Timed};
use crate::elastic::planner::{LAG_CHANGE_MS, LAG_CHANGE_PARTS, LAG_MIN_MS, ROUGH_RECORDS_MAX};
use crate::limits::{LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// A backlog may wait for so many polls that were not full: one in work, and two short ones of a slow start.
const SHORT_POLLS: u64 = 3;

/// A measurement counts half after so many more milliseconds.
const MEMORY_MS: u64 = 15_000;

/// A member that is so many times as fast as it was measured has recovered, and is measured anew.
const RECOVERY_FACTOR: u64 = 8;

/// A response shows that if it has so many records.
const RECOVERY_RECORDS_MIN: u64 = 8;

/// Fewer records do not show that a member has become faster.
const BOUND_RECORDS_MIN: u64 = 20;

/// What a planning round sees of a member's work.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct Work {
    /// Uncommitted records.
    pub(in crate::elastic) remaining: u64,
    /// Those of them that were delivered in slices.
    pub(in crate::elastic) delivered: u64,
    /// By when the oldest of them had arrived, in monotonic milliseconds.
    pub(in crate::elastic) oldest_ms: Option<u64>,
    /// Records that arrive for it in a minute.
    pub(in crate::elastic) arrivals_per_min: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Commit {
    /// Monotonic milliseconds.
    at_ms: u64,
    /// All records that the member had committed then.
    done: u64,
}

/// Records and their time, of which the latest count most.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    ms: f64,
    records: f64,
}

impl Sample {
    fn add(&mut self, ms: u64, records: u64) {
        let kept = MEMORY_MS as f64 / MEMORY_MS.saturating_add(ms) as f64;
        self.ms = self.ms * kept + ms as f64;
        self.records = self.records * kept + records as f64;
    }

    fn record_us(self) -> Option<u64> {
        (self.records > 0.0).then(|| ((self.ms * 1e3 / self.records) as u64).max(1))
    }
}

/// A time in which a member has had lag, as one kind of request shows it.
#[derive(Clone, Copy, Debug, Default)]
struct Spell {
    /// The first lag, and whether that has proved to be no fixed delay.
    first_lag_ms: Option<u64>,
    is_working: bool,
    is_behind: bool,
    sample: Sample,
    /// Whether the sample is of whole periods.
    is_exact: bool,
}

/// A member's lag, and what it is judged by.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    lag_ms: u64,
    work: Work,
    /// The milliseconds of work that its commits may hide.
    interval_ms: u64,
    /// The records a minute that it has kept up with before.
    kept_per_min: u64,
}

/// Records that were processed in so many milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Period {
    ms: u64,
    records: u64,
    /// Some of them may have been processed before.
    is_part: bool,
}

impl Spell {
    /// Adds a period. Returns whether it shows the member's speed.
    fn add(&mut self, period: Period, backlog: Backlog) -> bool {
        let Backlog { lag_ms, work, .. } = backlog;
        let arrived = work.arrivals_per_min.saturating_mul(period.ms) / 60_000;
        let has_sped_up = period.records > arrived.saturating_mul(2).saturating_add(3 * arrived.isqrt());
        let first_ms = *self.first_lag_ms.get_or_insert(lag_ms);
        self.is_working |=
            has_sped_up || lag_ms.abs_diff(first_ms) >= LAG_CHANGE_MS + first_ms / LAG_CHANGE_PARTS;
        if !self.is_working || (period.is_part && self.is_exact) {
            return false;
        }
        if !period.is_part && !std::mem::replace(&mut self.is_exact, true) {
            self.sample = Sample::default();
        }
        self.sample.add(period.ms, period.records);
        let work_ms = work
            .remaining
            .saturating_mul(self.sample.record_us().unwrap_or(0))
            / 1_000;
        let is_burst =
            work.remaining >= backlog.kept_per_min.saturating_mul(2 * SPLIT_FIRST_WORK_MS) / 60_000;
        self.is_behind |= work_ms >= SPLIT_FIRST_WORK_MS.saturating_add(backlog.interval_ms)
            && (is_burst || lag_ms >= SPLIT_FIRST_WORK_MS);
        true
    }
}

/// A member has become much faster. Both values are microseconds per record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recovery {
    before_us: u64,
    record_us: u64,
}

/// The measurement for one member. Times are monotonic milliseconds.
#[derive(Clone, Debug, Default)]
pub(in crate::elastic) struct Lag {
    /// Microseconds per record, as last measured. It is an upper bound if the member has been faster since.
    pub(in crate::elastic) record_us: Option<u64>,
    /// How many records that was measured on; 0 if it is only a bound.
    pub(super) measured_records: u64,
    /// The milliseconds and the records of all whole periods in which it has worked on a backlog.
    pub(super) worked: (u64, u64),
    by_commits: Spell,
    by_fetches: Spell,
    is_overdue: bool,
    /// Its work since it has had no lag, by its commits and by the fetches that have waited for records.
    keeping_up: Sample,
    waiting: Sample,
    /// The latest [`Self::keeping_up_per_min`].
    kept_per_min: u64,
    /// The lag at the commit up to which it was measured, and whether that was higher than the one before.
    measured_lag_ms: u64,
    has_lag_risen: bool,
    /// Since when more records have waited than its commits usually cover.
    piling_since_ms: Option<u64>,
    latest: Option<Commit>,
    /// The two commits before that one which began a period. The planner does not look at a member that is alone.
    earlier: [Option<Commit>; 2],
    /// The commit up to which it was measured.
    measured: Option<Commit>,
    /// The records of the latest commit and of the one before it, and the most of any.
    latest_records: [u64; 2],
    most_records: u64,
    /// How many records two commits in a row have had, as when an application commits by count or in full batches.
    pub(super) batch_records: u64,
    /// The full responses that are not measured yet, and the records of all responses since the latest commit.
    fetched: Period,
    fetched_records: u64,
    /// The milliseconds that a poll may cost it beyond its records, and the time before which its commits show no speed.
    poll_ms: u64,
    valid_from_ms: u64,
    /// How long its latest response took it.
    pub(super) last_poll_ms: u64,
    /// Since when it has had its present work, and [`Work::oldest_ms`] in the latest round.
    since_ms: Option<u64>,
    oldest_ms: Option<u64>,
    was_observed: bool,
}

impl Lag {
    /// Notes a commit of `records` more records. One request commits several partitions.
    pub(super) fn committed(&mut self, now_ms: u64, records: u64) {
        if let Some(latest) = self.latest.filter(|latest| latest.at_ms != now_ms) {
            if self.earlier[1].is_none_or(|start| latest.at_ms.saturating_sub(start.at_ms) >= LAG_MIN_MS) {
                self.earlier = [self.earlier[1], Some(latest)];
            }
            self.latest_records = [self.latest_records[1], 0];
        }
        self.latest_records[1] = self.latest_records[1].saturating_add(records);
        let [before, now] = self.latest_records;
        self.most_records = self.most_records.max(now);
        if before == now {
            self.batch_records = now;
        }
        let done = self
            .latest
            .map_or(0, |latest| latest.done)
            .saturating_add(records);
        (self.latest, self.fetched_records) = (Some(Commit { at_ms: now_ms, done }), 0);
    }

    /// Notes the first commit in a partition, which covers at most `records` records and leaves `left`.
    pub(super) fn began(&mut self, now_ms: u64, records: u64, left: u64) {
        // Most of a shorter time may have gone into the member's start.
        let passed_ms = self
            .since_ms
            .map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        let counts = passed_ms >= SPLIT_WORK_MS && left > records;
        self.committed(now_ms, if counts { records } else { 0 });
        if !counts {
            self.measured = self.latest;
        }
    }

    /// Notes that the member's client has got through a response. Returns its recovery if that shows one.
    pub(super) fn timed(&mut self, now_ms: u64, timed: Timed) -> Option<Recovery> {
        self.poll_ms = timed.poll_ms;
        self.last_poll_ms = if timed.was_busy { timed.poll.ms } else { 0 };
        self.fetched_records = self.fetched_records.saturating_add(timed.poll.records);
        let (Poll { ms, .. }, records) = (timed.poll, timed.least_records);
        if timed.has_waited {
            self.waiting.add(ms, timed.poll.records);
        } else if timed.is_full {
            self.waiting = Sample::default();
        }
        let recovery = Recovery {
            before_us: self.record_us.unwrap_or(0),
            record_us: (ms.saturating_mul(1_000) / records.max(1)).max(1),
        };
        if self.by_fetches.is_working
            && records >= RECOVERY_RECORDS_MIN
            && recovery.record_us < recovery.before_us / RECOVERY_FACTOR
        {
            return Some(recovery);
        }
        if timed.is_trial && timed.poll_ms > ms / 2 {
            self.valid_from_ms = now_ms;
        } else if timed.is_full {
            self.fetched.ms += timed.poll.ms;
            self.fetched.records += timed.poll.records;
        } else {
            (self.fetched, self.by_fetches) = Default::default();
        }
        None
    }

    /// Notes the recovery of a member of its group. If it was about as slow, the cause was probably the same.
    pub(super) fn recover(&mut self, now_ms: u64, recovery: Recovery) {
        let alike = recovery.before_us / 2..=recovery.before_us.saturating_mul(2);
        if self.record_us.is_some_and(|us| alike.contains(&us)) {
            (self.fetched, self.by_fetches, self.by_commits) = Default::default();
            (self.record_us, self.measured_records) = (Some(recovery.record_us), 0);
            self.valid_from_ms = now_ms;
        }
    }

    /// Notes that the broker keeps records from the member, so that its commits up to now show no speed.
    pub(super) fn withheld(&mut self, now_ms: u64) {
        (self.valid_from_ms, self.fetched) = (now_ms, Period::default());
    }

    /// Measures what has happened since the last call. `work` is `None` if the member has none. Returns its recovery if
    /// its commits show one.
    pub(super) fn observe(
        &mut self,
        now_ms: u64,
        work: Option<Work>,
        interval_ms: Option<u64>,
    ) -> Option<Recovery> {
        let oldest_ms = work.and_then(|work| work.oldest_ms);
        let is_first = !std::mem::replace(&mut self.was_observed, true);
        // Records that are older than those it had have come from another member.
        let has_gained = oldest_ms < std::mem::replace(&mut self.oldest_ms, oldest_ms) && oldest_ms.is_some();
        self.since_ms = match self.since_ms {
            _ if work.is_none() => None,
            None if is_first && self.latest.is_some() => Some(0),
            Some(since_ms) if !has_gained => Some(since_ms),
            _ => Some(now_ms),
        };
        self.kept_per_min = self.keeping_up_per_min().unwrap_or(self.kept_per_min);
        let before_us = self.record_us.unwrap_or(0);
        self.measure_commits(work, interval_ms.unwrap_or(0));
        let has_recovered = |record_us: &u64| *record_us < before_us / (RECOVERY_FACTOR / 2);
        let recovery = self
            .record_us
            .filter(has_recovered)
            .map(|record_us| Recovery { before_us, record_us });
        let Some(work) = work else {
            (self.fetched, self.by_fetches, self.is_overdue) = Default::default();
            (self.piling_since_ms, self.has_lag_risen) = (None, false);
            return recovery;
        };
        self.measure_fetches(work);
        // Its interval is not known yet, so it may be a sink that writes once a minute.
        let patience_ms = interval_ms.map_or(LOAD_HORIZON_MS, |ms| ms.saturating_mul(2).max(SPLIT_WORK_MS));
        let silent_ms = self.unseen_ms(now_ms);
        let unprocessed = work
            .remaining
            .saturating_sub(self.fetched_records.max(work.delivered));
        let recent = work.arrivals_per_min.saturating_mul(SPLIT_FIRST_WORK_MS) / 60_000;
        let is_piling = unprocessed
            > self
                .most_records
                .saturating_mul(2)
                .max(recent)
                .max(BOUND_RECORDS_MIN);
        self.piling_since_ms = is_piling.then(|| self.piling_since_ms.unwrap_or(now_ms));
        // A few uncommitted records may be old, and the rest a burst that has just arrived.
        let piling_ms = now_ms.saturating_sub(self.piling_since_ms.unwrap_or(now_ms));
        self.is_overdue =
            silent_ms >= patience_ms.saturating_add(SPLIT_FIRST_WORK_MS) && piling_ms >= SPLIT_FIRST_WORK_MS;
        recovery
    }

    fn measure_commits(&mut self, work: Option<Work>, interval_ms: u64) {
        let Some(end) = self.latest else { return };
        let start = self.measured.max(self.earlier[0]).or(self.earlier[1]);
        let start = start.filter(|_| self.measured.is_some() || self.since_ms == Some(0));
        let records = end.done.saturating_sub(start.map_or(0, |start| start.done));
        let lag_ms = self
            .oldest_ms
            .map_or(0, |oldest_ms| end.at_ms.saturating_sub(oldest_ms));
        let mut from_ms = start.map(|start| start.at_ms);
        let has_lag = self.is_lag(lag_ms, end.at_ms.saturating_sub(from_ms.unwrap_or(end.at_ms)));
        if has_lag {
            from_ms = from_ms
                .max(self.oldest_ms)
                .max(self.since_ms)
                .max(Some(self.valid_from_ms));
        } else {
            self.by_commits = Spell::default();
        }
        let passed_ms = from_ms.map_or(0, |from_ms| end.at_ms.saturating_sub(from_ms));
        if passed_ms == 0 || (passed_ms >= LAG_MIN_MS && records > 0) {
            self.measured = Some(end);
        }
        if passed_ms < LAG_MIN_MS || records == 0 {
            return;
        }
        self.has_lag_risen =
            lag_ms >= std::mem::replace(&mut self.measured_lag_ms, lag_ms).saturating_add(LAG_CHANGE_MS);
        let period = Period {
            ms: passed_ms,
            records,
            is_part: from_ms != start.map(|start| start.at_ms),
        };
        let Some(work) = work.filter(|_| has_lag) else {
            return self.kept_up(passed_ms, records);
        };
        let backlog = Backlog {
            lag_ms,
            work,
            // A forecast leaves room for the timer of a batch. Records that have waited so long need none.
            interval_ms: if lag_ms < SPLIT_FIRST_WORK_MS {
                interval_ms
            } else {
                0
            },
            kept_per_min: self.kept_per_min,
        };
        if self.by_commits.add(period, backlog) {
            self.take(self.by_commits);
            if !period.is_part {
                self.worked = (
                    self.worked.0.saturating_add(period.ms),
                    self.worked.1.saturating_add(period.records),
                );
            }
        }
    }

    /// Returns whether records of this age are more than those that have arrived during a poll, at a commit that comes
    /// `between_ms` after the one before.
    fn is_lag(&self, age_ms: u64, between_ms: u64) -> bool {
        let is_level = age_ms
            < between_ms
                .min(self.measured_lag_ms)
                .saturating_add(LAG_MIN_MS)
                .min(SPLIT_FIRST_WORK_MS);
        !is_level && age_ms >= LAG_MIN_MS.saturating_add(SHORT_POLLS.saturating_mul(self.poll_ms))
    }

    fn measure_fetches(&mut self, work: Work) {
        if self.fetched.ms < 2 * LAG_MIN_MS {
            return;
        }
        let remaining = work.remaining.saturating_sub(self.fetched_records);
        let lag_ms = remaining.saturating_mul(60_000) / work.arrivals_per_min.max(1);
        // A client that polls fewer records than it fetches shows only roughly which it has got through.
        let period = Period {
            is_part: true,
            ..std::mem::take(&mut self.fetched)
        };
        let backlog = Backlog {
            lag_ms,
            work: Work { remaining, ..work },
            interval_ms: SPLIT_WORK_MS,
            kept_per_min: self.kept_per_min,
        };
        if self.by_fetches.add(period, backlog) && !self.by_commits.is_working {
            self.take(self.by_fetches);
        }
    }

    fn take(&mut self, spell: Spell) {
        let records = spell.sample.records.ceil() as u64;
        self.record_us = spell.sample.record_us();
        self.measured_records = if spell.is_exact {
            records
        } else {
            records.min(ROUGH_RECORDS_MAX)
        };
        (self.keeping_up, self.waiting) = Default::default();
    }

    fn kept_up(&mut self, passed_ms: u64, records: u64) {
        self.keeping_up.add(passed_ms, records);
        // It may have waited for records, so it is at least this fast.
        let bound_us = self.keeping_up.record_us();
        if self.keeping_up.records >= BOUND_RECORDS_MIN as f64 && bound_us < self.record_us {
            (self.record_us, self.measured_records) = (bound_us, 0);
        }
    }

    pub(super) fn is_behind(&self) -> bool {
        self.by_commits.is_behind || self.by_fetches.is_behind
    }

    /// Returns whether its latest commit left records waiting, and nothing has shown yet how long they take.
    pub(super) fn has_unmeasured_lag(&self) -> bool {
        (self.has_lag_risen || self.by_commits.first_lag_ms >= Some(LAG_CHANGE_MS))
            && !self.by_commits.is_working
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Returns the records that it has got through in a minute since it has had no lag.
    pub(super) fn keeping_up_per_min(&self) -> Option<u64> {
        60_000_000_u64.checked_div(self.keeping_up.record_us().or(self.waiting.record_us())?)
    }

    /// Returns the milliseconds for which it has worked since its latest commit, if it has had records all that time.
    pub(super) fn unseen_ms(&self, now_ms: u64) -> u64 {
        let commit_ms = self.latest.map(|latest| latest.at_ms);
        now_ms.saturating_sub(commit_ms.max(self.since_ms).max(self.oldest_ms).unwrap_or(now_ms))
    }
}

#[cfg(test)]
#[path = "lag_test.rs"]
mod tests;
