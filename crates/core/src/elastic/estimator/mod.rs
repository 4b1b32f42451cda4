//! How a member is doing. Its assignments, fetches and offset commits go in, and four quantities come out:
//!
//! | quantity | definition | not known | file |
//! |---|---|---|---|
//! | commit interval | the usual time for which it has records before it commits some | before its second commit | `commits` |
//! | stall | it has records, and has committed none for three commit intervals; the planner acts after two | | `commits` |
//! | lag | the age of the oldest record that its latest commit left unprocessed | before its first commit | `lag` |
//! | speed | the time that a record takes it while it has lag | until it has had lag | `speed` |
//!
//! The broker cannot see an application work, and a member that keeps up commits only as fast as records
//! arrive. That is why speed depends on lag.
//!
//! There is one [`Estimator`] for each member. Delivery reads it as a [`Pace`]; the planner and the HTTP API
//! read it as the [`Progress`] in a snapshot. `group` says what is expected of a member that is not measured
//! yet, and `polls` times the fetches of one connection. Nothing here is durable: after a restart of the
//! broker every member is new. All moments are monotonic milliseconds.

mod backlog;
mod commits;
mod group;
mod lag;
mod poll_gaps;
mod polls;
mod speed;
#[cfg(test)]
mod tests;
mod timer;

pub(super) use commits::stall_after_ms;
pub(super) use group::{Estimators, Pace};
pub(super) use polls::{AVAILABLE_MIN, Costs, POLL_COST_FACTOR, PollTimer, Stage, Timed};
pub(super) use speed::{Period, Speed};

use super::{Commits, MemberState, Progress};
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, HANDED_OUT_RECORDS_MIN, MEASURED_OVER_MS_MIN,
};
use backlog::Backlog;
use commits::CommitHistory;
use lag::Lag;
use speed::{Recovery, SpeedMeter};

/// What a planning round sees of a member's partitions and slices.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Work {
    /// Uncommitted records.
    pub(super) remaining: u64,
    /// Those of them that were delivered in slices.
    pub(super) delivered: u64,
    /// By when the oldest of them had arrived.
    pub(super) oldest_ms: Option<u64>,
    /// Records that arrive for the member in a minute.
    pub(super) arrivals_per_min: u64,
    /// Whether it may have been delivered records of an unsplit partition. Those are not tracked.
    pub(super) has_unsplit_records: bool,
    /// Whether records arrive steadily.
    pub(super) has_stream: bool,
    /// Whether it reads only a part of some partition.
    pub(super) has_slice: bool,
    /// The result of [`Estimators::batch_records`] for its group.
    pub(super) batch_records: u64,
    /// The result of [`Estimators::usual_speed`] for its group.
    pub(super) usual_speed: Option<Speed>,
    /// Whether its client can commit a whole call before the application has worked on it.
    pub(super) may_commit_ahead: bool,
}

/// What is known of one member.
#[derive(Clone, Debug)]
pub(super) struct Estimator {
    state: MemberState,
    state_since_ms: u64,
    commits: CommitHistory,
    backlog: Backlog,
    lag: Lag,
    speed: SpeedMeter,
    /// How long its latest response took it; 0 if it waited for records.
    poll_ms: u64,
    /// What a poll and a record cost it, as last measured.
    costs: Option<Costs>,
    pub(super) poll_gaps: poll_gaps::PollGaps,
    /// When it got its first assignment.
    assigned_ms: Option<u64>,
    /// See [`Self::unprocessed_max`].
    unprocessed_max: u64,
    /// The latest planning round in which only the broker kept it from being faster.
    held_back_ms: Option<u64>,
}

/// The inputs.
impl Estimator {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            state: MemberState::Idle,
            state_since_ms: now_ms,
            commits: CommitHistory::default(),
            backlog: Backlog::default(),
            lag: Lag::default(),
            speed: SpeedMeter::default(),
            poll_ms: 0,
            costs: None,
            poll_gaps: poll_gaps::PollGaps::default(),
            assigned_ms: None,
            unprocessed_max: 0,
            held_back_ms: None,
        }
    }

    /// Notes that the member has got other partitions.
    pub(super) fn assigned(&mut self, now_ms: u64) {
        if self.assigned_ms.is_none() && self.commits().last_ms.is_none() {
            self.assigned_ms = Some(now_ms);
            self.unprocessed_max = u64::MAX;
        }
    }

    /// Notes that the member runs rebalance callbacks, whose time is not that of its records.
    pub(super) fn interrupted(&mut self, now_ms: u64) {
        self.commits.interrupted();
        if self.speed.smoothed().is_some() {
            self.lag.withheld(now_ms);
        }
    }

    /// Notes that the member may commit nothing more before its slice merges at a barrier. That merge waits for three
    /// times the recent waits for a commit, so each would wait three times as long as the last if this one counted.
    pub(super) fn stands_at_barrier(&mut self) {
        self.commits.stands_at_barrier();
    }

    /// Notes that records of a slice were delivered to the member.
    pub(super) fn delivered(&mut self, now_ms: u64) {
        self.commits.delivered(now_ms);
    }

    /// Notes that the broker keeps records from the member, so that its commits up to now show no speed.
    pub(super) fn withheld(&mut self, now_ms: u64) {
        self.lag.withheld(now_ms);
    }

    /// Notes that only the broker keeps the member from being faster, so that it is not behind in this planning round.
    pub(super) fn held_back(&mut self, now_ms: u64) {
        self.held_back_ms = Some(now_ms);
        self.lag.restart(now_ms);
    }

    /// Notes that a commit is about to leave so many records of an unsplit partition. One at the member's
    /// start shows nothing.
    pub(super) fn commit_leaves(&mut self, now_ms: u64, records: u64) {
        let is_recent = |at_ms| now_ms.saturating_sub(at_ms) < HANDED_OUT_AHEAD_MS;
        if self.assigned_ms.is_some_and(is_recent) {
            return;
        }
        let is_same_request = self.commits().last_ms == Some(now_ms) && self.unprocessed_max < u64::MAX;
        self.unprocessed_max = records.max(if is_same_request { self.unprocessed_max } else { 0 });
    }

    /// Notes a commit of `records` more records in one partition.
    pub(super) fn committed(&mut self, now_ms: u64, records: u64) {
        if let Some(ms) = self.commits.silent_ms(now_ms) {
            self.speed.committed(Period { ms, records });
        }
        self.commits.committed(now_ms, records);
        self.backlog.committed(now_ms);
        self.poll_gaps.committed(now_ms);
        self.lag.committed();
    }

    /// Notes that the latest commit may have come early, for a revocation.
    pub(super) fn committed_to_revoke(&mut self) {
        self.commits.came_early();
    }

    /// Notes the group's first commit in a partition, which leaves `left` records. It covers `records` if the
    /// member began at the start of the log, which the broker does not know.
    pub(super) fn committed_first(&mut self, now_ms: u64, records: u64, left: u64) {
        // Fewer records may show only how long the member's start took.
        if self.commits().last_ms.is_none()
            && (HANDED_OUT_RECORDS_MIN..left).contains(&records)
            && let Some(ms) = self.commits.silent_ms(now_ms)
        {
            let ms = ms.max(MEASURED_OVER_MS_MIN);
            self.speed.committed(Period { ms, records });
        }
        if left > records && self.lag.has_outlasted_start(now_ms) {
            self.commits.committed_first(now_ms, records);
        } else {
            self.commits.committed_first(now_ms, 0);
            self.lag.skip_commits(&self.commits);
        }
        self.lag.committed();
    }

    /// Notes that the member's client has got through a response. Returns its recovery if that shows one.
    fn polled(&mut self, now_ms: u64, timed: Timed) -> Option<Recovery> {
        self.poll_ms = if timed.was_busy { timed.poll.ms } else { 0 };
        self.costs = timed.costs.or(self.costs);
        self.speed.polled(timed);
        self.lag.polled(now_ms, timed, &self.speed)
    }

    /// Notes what a planning round sees. Returns the member's recovery if its commits show one.
    fn observe(&mut self, now_ms: u64, state: MemberState, work: Work) -> Option<Recovery> {
        if state != self.state {
            self.state = state;
            self.state_since_ms = now_ms;
        }
        self.commits.observe(now_ms, state, work);
        self.backlog.observe(now_ms, work.remaining);
        let work = (state == MemberState::Busy).then_some(work);
        self.lag.observe(now_ms, work, &self.commits, &mut self.speed)
    }

    /// Notes a recovery that only another member's fetches show. If this one was as slow, it keeps its speed, but has
    /// to show again that it is behind. Otherwise the first member to recover would get the records of all.
    fn doubt(&mut self, now_ms: u64, recovery: Recovery) {
        if self.speed.was_as_slow(recovery) {
            self.lag.group_recovered(now_ms);
            self.lag.restart(now_ms);
        }
    }

    /// Notes the recovery of any member of the group.
    fn recover(&mut self, now_ms: u64, recovery: Recovery) {
        self.lag.group_recovered(now_ms);
        if self.speed.recover(recovery) {
            self.lag.restart(now_ms);
        }
    }
}

/// The results.
impl Estimator {
    /// Returns since when the member has been in the state of the latest planning round.
    pub(super) fn state_since_ms(&self) -> u64 {
        self.state_since_ms
    }

    pub(super) fn commits(&self) -> Commits {
        self.commits.summary()
    }

    /// Returns the usual milliseconds between two of the member's commits, or those of its latest poll if that took longer.
    pub(super) fn step_ms(&self) -> u64 {
        let interval_ms = self.commits().interval_ms;
        interval_ms
            .unwrap_or(COMMIT_INTERVAL_ASSUMED_MS)
            .max(self.poll_ms)
    }

    /// Returns for how many milliseconds the member has had records and committed none, or `None` if it has none.
    pub(super) fn busy_ms(&self, now_ms: u64) -> Option<u64> {
        self.commits.busy_ms(now_ms)
    }

    /// Returns whether the member seems to be in a long call that it has committed in advance. It may be in an outage instead.
    pub(super) fn is_in_long_call(&self, now_ms: u64, work: Work) -> bool {
        work.may_commit_ahead && self.commits.since_missed_tick(now_ms).is_some()
    }

    /// Returns the records of the latest commit, if that may be ahead of the work and no exact measurement precedes it.
    pub(super) fn early_commit_records(&self) -> Option<u64> {
        Some(self.commits.latest_records()).filter(|records| *records > 0 && self.lag.rests_on_early_commit())
    }

    /// Returns since when the member has had delivered records of a slice, and committed none.
    pub(super) fn uncommitted_since_ms(&self) -> Option<u64> {
        self.commits.uncommitted_since_ms()
    }

    /// Returns the speed of the member's latest commits. It could be faster if it had no lag then.
    pub(super) fn latest_speed(&self) -> Option<Speed> {
        self.speed.latest()
    }

    /// Returns how fast the member commits while it keeps up, which is its load. It is `None` while it has lag.
    pub(super) fn keeping_up_speed(&self) -> Option<Speed> {
        self.speed.latest().filter(|_| !self.lag.has_lag())
    }

    /// Returns the most records of an unsplit partition that the member may not have processed. It is 0 if
    /// the member is from before a restart of the broker and has not committed since.
    pub(super) fn unprocessed_max(&self) -> u64 {
        self.unprocessed_max
    }

    /// Returns whether so many delivered and uncommitted records are no more than three commits or a few seconds cover.
    /// Until it has committed twice, nothing shows otherwise.
    pub(super) fn copes_with(&self, records: u64) -> bool {
        let soon = self
            .latest_speed()
            .map_or(0, |speed| speed.records_in(COMMIT_INTERVAL_ASSUMED_MS));
        self.commits().interval_ms.is_none()
            || records <= soon.max(self.commits.most_records().saturating_mul(3))
    }

    /// Returns the milliseconds that a poll may cost the member beyond its records.
    pub(super) fn poll_cost_ms(&self) -> u64 {
        self.lag.poll_cost_ms
    }

    /// Returns whether the planning round at this time has found the member [held back](Self::held_back).
    pub(super) fn is_held_back(&self, now_ms: u64) -> bool {
        self.held_back_ms == Some(now_ms)
    }

    /// Returns what is measured of the member itself, for delivery.
    pub(super) fn pace(&self) -> Pace {
        Pace {
            speed: self.speed.highest(),
            interval_ms: self.commits().interval_ms,
            shortest_wait_ms: self.commits.shortest_wait_ms(),
            committed_records: self.commits.latest().map_or(0, |commit| commit.total_records),
        }
    }

    /// Returns the estimates for the planner. `work` is that of the latest planning round.
    pub(super) fn progress(&self, now_ms: u64, work: Work) -> Progress {
        let interval_ms = self.commits().interval_ms;
        let is_held_back = self.is_held_back(now_ms);
        let has_records =
            (work.has_unsplit_records && !is_held_back) || self.uncommitted_since_ms().is_some();
        // An application that commits by count leaves its last records uncommitted for good.
        let owes_commit = work.remaining >= work.batch_records;
        let is_overdue = self.lag.is_overdue() && owes_commit && !is_held_back;
        let is_behind = self.lag.is_behind() || is_overdue;
        // Until two commits have shown its interval, this may be a sink that writes once a minute.
        let may_be_sink = interval_ms.is_none() && work.has_stream && !work.has_slice && !is_behind;
        let is_late = self.commits.is_late(now_ms, self.poll_ms);
        Progress {
            record_us: self.speed.smoothed().map(Speed::record_us),
            measured_records: self.speed.measured_records(),
            keeping_up_per_min: self.speed.keeping_up_per_min(),
            has_unmeasured_lag: self.lag.is_unmeasured() && !is_held_back,
            worked_ms: self.lag.worked().ms,
            worked_records: self.lag.worked().records,
            unseen_ms: self.lag.unseen_ms(now_ms, &self.commits),
            batch_records: self.commits.batch_records(),
            poll_ms: self.poll_ms,
            is_overdue,
            is_behind,
            sustained_ms: self.speed.sustained().ms,
            sustained_records: self.speed.sustained().records,
            has_lag: self.lag.has_lag() && !is_held_back,
            committed_records: self.pace().committed_records,
            is_stalled: is_late && has_records && owes_commit && !may_be_sink,
            ..Progress::default()
        }
    }
}
