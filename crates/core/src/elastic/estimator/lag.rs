//! A member's lag, and whether it is behind.
//!
//! Uncommitted records prove nothing: they may be processed, or wait for the timer of a batch. A member's
//! *lag* is the age of the oldest record that its latest commit left unprocessed. It has had work for that
//! long, so its commits of that time show its speed.
//!
//! A member is *behind* once its lag is no fixed delay, and its records take [`SPLIT_FIRST_WORK_MS`] more than
//! one commit interval. A member that has slowed down may recover, so it is behind only once a record has
//! waited that long. It stays behind until a commit shows that it has caught up.
//!
//! Two kinds of application commit too late for that:
//!
//! - A Java consumer with a long `auto.commit.interval.ms` fetches at the pace of its work. Its fetches stand
//!   in for commits until those show its speed.
//! - A librdkafka application that takes hundreds of slow records in one call shows nothing. It is *overdue*,
//!   and so behind, once records have piled up for long.
//!
//! Such an application's automatic commits come too early instead. A commit proves only that the records of the one
//! before are done. So one with far more records is believed only as far as the known speed explains it: the member's
//! own, or else the group's. If none is known it counts as rough, and a long silence after it lowers the speed.

use super::Work;
use super::commits::{AHEAD_FACTOR, Commit, CommitHistory};
use super::polls::Timed;
use super::speed::{Average, BOUND_RECORDS_MIN, Period, Recovery, SpeedMeter};
use crate::elastic::planner::{LAG_CHANGE_MS, LAG_CHANGE_PARTS, LAG_MIN_MS, ROUGH_RECORDS_MAX};
use crate::limits::{LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// A backlog may wait for so many polls that were not full: one in work, and two short ones of a slow start.
const SHORT_POLLS: u64 = 3;

/// A member has recovered if it becomes so many times as fast. Its fetches must show twice as much.
/// Java shows it first by its fetches, librdkafka only by its commits.
const RECOVERY_FACTOR: u64 = 4;

/// The fewest records of such a response.
const RECOVERY_RECORDS_MIN: u64 = 8;

/// A period that has ended with lag.
#[derive(Clone, Copy, Debug)]
struct Sample {
    period: Period,
    /// Whether none of its records can have been processed before it.
    is_exact: bool,
    lag_ms: u64,
    work: Work,
    /// The milliseconds of work that the member's commits may hide.
    hidden_ms: u64,
}

/// A time in which a member has had lag, as one kind of request shows it.
#[derive(Clone, Copy, Debug, Default)]
struct Spell {
    first_lag_ms: Option<u64>,
    /// Whether the lag has proved to be no fixed delay.
    is_working: bool,
    is_behind: bool,
    average: Average,
    /// Whether the average is of exact samples. The first of them replaces all others.
    is_exact: bool,
}

impl Spell {
    /// Adds a sample of a member that used to keep up with `kept_per_min` records a minute. Returns whether
    /// the sample shows its speed.
    fn add(&mut self, sample: Sample, kept_per_min: u64) -> bool {
        let Sample {
            period, lag_ms, work, ..
        } = sample;
        let arrived = work.arrivals_per_min.saturating_mul(period.ms) / 60_000;
        let has_sped_up = period.records > arrived.saturating_mul(2).saturating_add(3 * arrived.isqrt());
        let first_ms = *self.first_lag_ms.get_or_insert(lag_ms);
        self.is_working |=
            has_sped_up || lag_ms.abs_diff(first_ms) >= LAG_CHANGE_MS + first_ms / LAG_CHANGE_PARTS;
        if !self.is_working || (self.is_exact && !sample.is_exact) {
            return false;
        }
        if sample.is_exact && !self.is_exact {
            self.is_exact = true;
            self.average = Average::default();
        }
        self.average.add(period);
        let work_ms = self
            .average
            .speed()
            .map_or(0, |speed| speed.ms_for(work.remaining));
        let is_burst = work.remaining >= kept_per_min.saturating_mul(2 * SPLIT_FIRST_WORK_MS) / 60_000;
        self.is_behind |= work_ms >= SPLIT_FIRST_WORK_MS.saturating_add(sample.hidden_ms)
            && (is_burst || lag_ms >= SPLIT_FIRST_WORK_MS);
        true
    }
}

/// The lag of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Lag {
    by_commits: Spell,
    by_fetches: Spell,
    is_overdue: bool,
    /// Whether the latest commit left records waiting.
    has_lag: bool,
    /// The sum of all exact samples.
    worked: Period,
    /// The latest [`SpeedMeter::keeping_up_per_min`].
    kept_per_min: u64,
    /// The commit up to which the member was measured, the lag then, and whether that had risen.
    measured: Option<Commit>,
    measured_lag_ms: u64,
    has_risen: bool,
    /// Since when more records have waited than its commits usually cover.
    piling_since_ms: Option<u64>,
    /// The full responses that are not measured yet.
    polls: Period,
    /// The records of all responses since the latest commit.
    polled_records: u64,
    /// The milliseconds that a poll may cost beyond its records.
    pub(super) poll_cost_ms: u64,
    /// The time before which commits show no speed.
    valid_from_ms: u64,
    /// When a member of its group last recovered. A commit for work that began before then may show the outage.
    recovered_ms: Option<u64>,
    /// Since when the member has had its present work.
    since_ms: Option<u64>,
    /// [`Work::oldest_ms`] in the latest round.
    oldest_ms: Option<u64>,
    was_observed: bool,
    /// The latest [`Work::may_commit_ahead`].
    may_commit_ahead: bool,
    /// Whether the latest commit may be mostly of a call that has only begun.
    may_be_ahead: bool,
    /// Whether the latest sample of commits was far faster than the speed.
    was_far_faster: bool,
}

impl Lag {
    pub(super) fn committed(&mut self) {
        self.polled_records = 0;
    }

    /// Leaves the commits up to now out of the measurement.
    pub(super) fn skip_commits(&mut self, commits: &CommitHistory) {
        self.measured = commits.latest();
    }

    /// Leaves the time up to now out of the measurement.
    pub(super) fn withheld(&mut self, now_ms: u64) {
        self.valid_from_ms = now_ms;
        self.polls = Period::default();
    }

    /// Notes that some member of the group has recovered.
    pub(super) fn group_recovered(&mut self, now_ms: u64) {
        self.recovered_ms = Some(now_ms);
    }

    /// Forgets that the member was behind, and measures it again.
    pub(super) fn restart(&mut self, now_ms: u64) {
        self.forget_fetches();
        self.by_commits = Spell::default();
        self.valid_from_ms = now_ms;
    }

    fn forget_fetches(&mut self) {
        self.polls = Period::default();
        self.by_fetches = Spell::default();
    }

    /// Notes that the member's client has got through a response. Returns its recovery if that shows one.
    pub(super) fn polled(&mut self, now_ms: u64, timed: Timed, speed: &SpeedMeter) -> Option<Recovery> {
        self.poll_cost_ms = timed.poll_cost_ms;
        self.polled_records = self.polled_records.saturating_add(timed.poll.records);
        let least = Period {
            records: timed.least_records,
            ..timed.poll
        };
        let recovery = Recovery::between(speed.smoothed(), least.speed(), 2 * RECOVERY_FACTOR);
        if recovery.is_some()
            && timed.is_confirmed
            && self.by_fetches.is_working
            && least.records >= RECOVERY_RECORDS_MIN
        {
            return recovery;
        }
        if timed.is_trial && timed.poll_cost_ms > timed.poll.ms / 2 {
            self.valid_from_ms = now_ms;
        } else if timed.is_full {
            self.polls = self.polls.plus(timed.poll);
        } else {
            self.forget_fetches();
        }
        None
    }

    /// Measures what has happened since the last call. `work` is `None` if the member has none. Returns its
    /// recovery if its commits show one.
    pub(super) fn observe(
        &mut self,
        now_ms: u64,
        work: Option<Work>,
        commits: &CommitHistory,
        speed: &mut SpeedMeter,
    ) -> Option<Recovery> {
        let oldest_ms = work.and_then(|work| work.oldest_ms);
        // Records that are older than those it had have come from another member.
        let has_gained = oldest_ms.is_some() && oldest_ms < self.oldest_ms;
        self.since_ms = match self.since_ms {
            _ if work.is_none() => None,
            // The planner does not look at a member that is alone.
            None if !self.was_observed && commits.latest().is_some() => Some(0),
            Some(since_ms) if !has_gained => Some(since_ms),
            _ => Some(now_ms),
        };
        self.oldest_ms = oldest_ms;
        self.was_observed = true;
        self.may_commit_ahead = work.map_or(self.may_commit_ahead, |work| work.may_commit_ahead);
        self.kept_per_min = speed.keeping_up_per_min().unwrap_or(self.kept_per_min);
        let before = speed.smoothed();
        self.measure_commits(work, commits, speed);
        // Neither a rough measurement nor one of a few records shows a recovery.
        let is_rough = (1..=ROUGH_RECORDS_MAX).contains(&speed.measured_records());
        let recovery = Recovery::between(before, speed.smoothed(), RECOVERY_FACTOR).filter(|_| !is_rough);
        if let Some(work) = work {
            self.measure_fetches(work, speed);
            self.correct_for_calls(now_ms, work, commits, speed);
            self.check_overdue(now_ms, work, commits);
        } else {
            self.forget_fetches();
            self.is_overdue = false;
            self.piling_since_ms = None;
            self.has_risen = false;
        }
        recovery
    }

    fn measure_commits(&mut self, work: Option<Work>, commits: &CommitHistory, speed: &mut SpeedMeter) {
        let Some(end) = commits.latest() else { return };
        let start = commits.start_after(self.measured);
        let start = start.filter(|_| self.measured.is_some() || self.since_ms == Some(0));
        let start_ms = start.map(|start| start.at_ms);
        let age_ms = |at_ms: Option<u64>| at_ms.map_or(0, |at_ms| end.at_ms.saturating_sub(at_ms));
        let lag_ms = age_ms(self.oldest_ms);
        let has_lag = self.is_lag(lag_ms, age_ms(start_ms));
        let had_lag = std::mem::replace(&mut self.has_lag, has_lag);
        let mut from_ms = start_ms;
        if has_lag {
            from_ms = from_ms
                .max(self.oldest_ms)
                .max(self.since_ms)
                .max(Some(self.valid_from_ms));
        } else {
            self.by_commits = Spell::default();
        }
        let period = Period {
            ms: age_ms(from_ms),
            records: end
                .total_records
                .saturating_sub(start.map_or(0, |start| start.total_records)),
        };
        let is_whole = from_ms == start_ms;
        if period.records > 0 {
            // After a move the commit before is of other work.
            self.may_be_ahead = self.may_commit_ahead && (commits.has_grown() || !is_whole);
        }
        let is_enough = period.ms >= LAG_MIN_MS && period.records > 0;
        if is_enough || period.ms == 0 {
            self.measured = Some(end);
        }
        if !is_enough {
            return;
        }
        self.has_risen = lag_ms >= self.measured_lag_ms.saturating_add(LAG_CHANGE_MS);
        self.measured_lag_ms = lag_ms;
        let Some(work) = work.filter(|_| has_lag) else {
            // One commit that ends a backlog is the first sign of a recovery, and the other members must not wait for a second.
            return speed.kept_up(period, had_lag || !self.may_be_ahead);
        };
        if start_ms < self.recovered_ms || self.is_outlier(period, speed) {
            return;
        }
        let known = speed.smoothed().or(work.usual_speed);
        let is_doubtful = self.may_be_ahead
            && !self.by_commits.is_exact
            && known.is_none_or(|known| period.is_far_faster_than(known));
        // A forecast leaves room for the timer of a batch. Records that have waited so long need none.
        let hidden_ms = commits
            .summary()
            .interval_ms
            .filter(|_| lag_ms < SPLIT_FIRST_WORK_MS);
        let sample = Sample {
            period,
            is_exact: is_whole && !is_doubtful,
            lag_ms,
            work,
            hidden_ms: hidden_ms.unwrap_or(0),
        };
        if self.by_commits.add(sample, self.kept_per_min) {
            if sample.is_exact {
                self.worked = self.worked.plus(period);
                speed.worked(period, self.by_commits.average);
            }
            if !is_doubtful || known.is_none() {
                speed.measured(self.by_commits.average, self.by_commits.is_exact);
            }
        }
    }

    /// Lowers the speeds that a commit in advance of its call has raised.
    fn correct_for_calls(&self, now_ms: u64, work: Work, commits: &CommitHistory, speed: &mut SpeedMeter) {
        if !self.may_be_ahead {
            return;
        }
        if let Some(call) = commits
            .since_missed_tick(now_ms)
            .filter(|_| !self.by_commits.is_exact)
        {
            speed.limit_to(call);
        }
        if let Some(known) = speed.smoothed().or(work.usual_speed) {
            speed.doubt_latest(known);
        }
    }

    /// Returns whether a period of a backlog is far faster than those before it, and the first to be so. The
    /// application may have skipped some duplicates, or have begun a longer call.
    ///
    /// A slow period always counts. A member that is not measured yet could not leave out an outage, and would then
    /// look far slower than those that did.
    fn is_outlier(&mut self, period: Period, speed: &SpeedMeter) -> bool {
        let known = speed.smoothed().filter(|_| self.by_commits.is_exact);
        let factor = if self.may_be_ahead {
            AHEAD_FACTOR
        } else {
            RECOVERY_FACTOR
        };
        let is_far_faster = Recovery::between(known, period.speed(), factor).is_some();
        !std::mem::replace(&mut self.was_far_faster, is_far_faster) && is_far_faster
    }

    /// Returns whether records of this age are more than those that have arrived during a poll, at a commit
    /// that comes `between_ms` after the one before.
    fn is_lag(&self, age_ms: u64, between_ms: u64) -> bool {
        let level_ms = between_ms.min(self.measured_lag_ms).saturating_add(LAG_MIN_MS);
        age_ms >= level_ms.min(SPLIT_FIRST_WORK_MS)
            && age_ms >= LAG_MIN_MS + SHORT_POLLS * self.poll_cost_ms.min(SPLIT_FIRST_WORK_MS)
    }

    fn measure_fetches(&mut self, work: Work, speed: &mut SpeedMeter) {
        if self.polls.ms < 2 * LAG_MIN_MS {
            return;
        }
        let remaining = work.remaining.saturating_sub(self.polled_records);
        let sample = Sample {
            period: std::mem::take(&mut self.polls),
            // A client that polls fewer records than it fetches shows only roughly which it has got through.
            is_exact: false,
            lag_ms: remaining.saturating_mul(60_000) / work.arrivals_per_min.max(1),
            work: Work { remaining, ..work },
            hidden_ms: SPLIT_WORK_MS,
        };
        if self.by_fetches.add(sample, self.kept_per_min) && !self.by_commits.is_working {
            speed.measured(self.by_fetches.average, false);
        }
    }

    /// Checks whether the member is overdue. A stall cannot stand in for that: it only keeps work from a
    /// member, while this causes a revocation, which a healthy sink in a write of some seconds must not get.
    fn check_overdue(&mut self, now_ms: u64, work: Work, commits: &CommitHistory) {
        let unprocessed = work
            .remaining
            .saturating_sub(self.polled_records.max(work.delivered));
        let recent = work.arrivals_per_min.saturating_mul(SPLIT_FIRST_WORK_MS) / 60_000;
        let usual = commits.most_records().saturating_mul(2);
        let is_piling = unprocessed > usual.max(recent).max(BOUND_RECORDS_MIN);
        self.piling_since_ms = is_piling.then(|| self.piling_since_ms.unwrap_or(now_ms));
        // A few uncommitted records may be old, and the rest a burst that has just arrived.
        let piling_ms = now_ms.saturating_sub(self.piling_since_ms.unwrap_or(now_ms));
        // While its interval is not known, it may be a sink that writes once a minute.
        let interval_ms = commits.summary().interval_ms;
        let patience_ms = interval_ms.map_or(LOAD_HORIZON_MS, |ms| ms.saturating_mul(2).max(SPLIT_WORK_MS));
        let late_ms = self.unseen_ms(now_ms, commits).saturating_sub(patience_ms);
        self.is_overdue = late_ms.min(piling_ms) >= SPLIT_FIRST_WORK_MS && !self.by_fetches.is_working;
    }

    /// Returns whether the speed comes from a commit that may be mostly of a call that has only begun.
    pub(super) fn rests_on_early_commit(&self) -> bool {
        self.may_be_ahead && !self.by_commits.is_exact
    }

    pub(super) fn has_lag(&self) -> bool {
        self.has_lag
    }

    pub(super) fn is_behind(&self) -> bool {
        self.by_commits.is_behind || self.by_fetches.is_behind
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Returns whether the latest commit left records waiting, and nothing has shown yet how long they take.
    pub(super) fn is_unmeasured(&self) -> bool {
        (self.has_risen || self.by_commits.first_lag_ms >= Some(LAG_CHANGE_MS)) && !self.by_commits.is_working
    }

    /// Returns whether the member has had work for so long that most of the time did not go into its start.
    pub(super) fn has_outlasted_start(&self, now_ms: u64) -> bool {
        self.since_ms
            .is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= SPLIT_WORK_MS)
    }

    /// Returns all the time in which commits have shown the member at work on a backlog, with its records.
    pub(super) fn worked(&self) -> Period {
        self.worked
    }

    /// Returns for how many milliseconds the member may have worked on its present records without a commit.
    pub(super) fn unseen_ms(&self, now_ms: u64, commits: &CommitHistory) -> u64 {
        let since_ms = commits.latest_ms().max(self.since_ms).max(self.oldest_ms);
        now_ms.saturating_sub(since_ms.unwrap_or(now_ms))
    }
}
