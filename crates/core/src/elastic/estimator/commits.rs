//! A member's commit interval, and when it is stalled.
//!
//! Both come from one clock, which runs while the member has records and starts again at each commit with
//! progress. So a member that had nothing to do is not slow to commit. The *commit interval* is the moving
//! average of what the clock shows at a commit. The member is *stalled* when the clock shows three intervals.
//!
//! librdkafka's automatic commit covers a call as soon as the application has got its records. So the commit of a
//! *long call*, one that outlasts a tick of the timer, comes before its work.

use super::Work;
use super::speed::Period;
use super::timer::CommitTimer;
use crate::elastic::planner::ROUGH_RECORDS_MAX;
use crate::elastic::{Commits, LAG_MIN_MS, MemberState};
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, SLOW_STILL_MS_MIN};

/// The weight of the latest commit in the interval, in percent.
const LATEST_PERCENT: u64 = 40;

/// A member is stalled when it has missed so many commits.
const COMMITS_MISSED: u64 = 3;

/// A commit may be ahead of the work if it has over so many times the records of the one before, and of the known speed.
pub(super) const AHEAD_FACTOR: u64 = 2;

/// Returns after how many milliseconds without a commit a member with records is stalled. An interval that is
/// not known counts as the default of Kafka's clients.
pub(in crate::elastic) fn stall_after_ms(interval_ms: Option<u64>) -> u64 {
    missed_after_ms(COMMITS_MISSED, interval_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS))
}

fn missed_after_ms(commits: u64, interval_ms: u64) -> u64 {
    interval_ms.saturating_mul(commits).max(SLOW_STILL_MS_MIN)
}

impl Commits {
    /// Returns after how many milliseconds without a commit the member is stalled if it has records, or
    /// `None` while its commit interval is not known.
    pub fn stall_after_ms(&self) -> Option<u64> {
        self.interval_ms.map(|ms| stall_after_ms(Some(ms)))
    }
}

/// One OffsetCommit request with progress, in any number of partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Commit {
    pub(super) at_ms: u64,
    /// All records that the member had committed then.
    pub(super) total_records: u64,
}

/// The commits of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct CommitHistory {
    seen: u64,
    interval_ms: Option<u64>,
    latest: Option<Commit>,
    /// Two commits before that one, at least [`LAG_MIN_MS`] apart, the older first.
    earlier: [Option<Commit>; 2],
    /// What the clock showed at the latest two commits, and their records, the older first.
    waits_ms: [Option<u64>; 2],
    records: [u64; 2],
    /// The most that the clock showed before each of those commits, and since. New records start it again, so it
    /// shows little at the commit after a long call.
    peaks_ms: [Option<u64>; 2],
    peak_ms: Option<u64>,
    most_records: u64,
    batch_records: u64,
    /// Since when planning rounds have seen records for the member.
    busy_since_ms: Option<u64>,
    /// Since when it has had delivered records of a slice, which is exact.
    uncommitted_since_ms: Option<u64>,
    timer: CommitTimer,
    /// Whether it has got other partitions since the latest commit.
    is_interrupted: bool,
    /// Whether it has stood at a barrier since the latest commit, so that the clock does not show its pace.
    was_at_barrier: bool,
}

impl CommitHistory {
    pub(super) fn delivered(&mut self, now_ms: u64) {
        self.uncommitted_since_ms.get_or_insert(now_ms);
    }

    pub(super) fn interrupted(&mut self) {
        self.is_interrupted = true;
    }

    pub(super) fn stands_at_barrier(&mut self) {
        self.was_at_barrier = true;
    }

    pub(super) fn observe(&mut self, now_ms: u64, state: MemberState, work: Work) {
        let is_busy = matches!(state, MemberState::Busy | MemberState::Stuck);
        self.busy_since_ms = is_busy.then(|| self.busy_since_ms.unwrap_or(now_ms));
        if work.delivered == 0 {
            self.uncommitted_since_ms = None;
        }
        self.peak_ms = self.peak_ms.max(self.busy_ms(now_ms));
    }

    /// Notes a commit in one partition. Those of one request count as one commit.
    pub(super) fn committed(&mut self, now_ms: u64, records: u64) {
        if self.latest_ms() != Some(now_ms) {
            let shows_pace = !std::mem::take(&mut self.was_at_barrier);
            let wait_ms = self.silent_ms(now_ms).filter(|_| shows_pace);
            // The first wait depends on the phase of the client's timer.
            if let Some(wait_ms) = wait_ms.filter(|_| self.latest.is_some()) {
                let before = self
                    .interval_ms
                    .unwrap_or(wait_ms)
                    .saturating_mul(100 - LATEST_PERCENT);
                self.interval_ms = Some(wait_ms.saturating_mul(LATEST_PERCENT).saturating_add(before) / 100);
            }
            self.waits_ms = [self.waits_ms[1], wait_ms];
            self.peaks_ms = [self.peaks_ms[1], self.peak_ms.take().filter(|_| shows_pace)];
            self.seen = self.seen.saturating_add(1);
            self.uncommitted_since_ms = Some(now_ms);
        }
        self.count(now_ms, records);
    }

    /// Notes the group's first commit in a partition. It may have no progress, so it gives no interval.
    pub(super) fn committed_first(&mut self, now_ms: u64, records: u64) {
        if self.latest.is_none() {
            self.waits_ms[1] = self.silent_ms(now_ms);
        }
        self.count(now_ms, records);
    }

    /// Notes that the latest commit may have come early. Alone it shows no interval.
    pub(super) fn came_early(&mut self) {
        if self.seen == 1 {
            self.interval_ms = self.interval_ms.max(self.waits_ms[0]);
            self.waits_ms[1] = self.interval_ms;
        }
    }

    fn count(&mut self, now_ms: u64, records: u64) {
        if let Some(latest) = self.latest.filter(|latest| latest.at_ms != now_ms) {
            if self.earlier[1].is_none_or(|start| latest.at_ms.saturating_sub(start.at_ms) >= LAG_MIN_MS) {
                self.earlier = [self.earlier[1], Some(latest)];
            }
            self.records = [self.records[1], 0];
            self.timer.committed(now_ms.saturating_sub(latest.at_ms));
        }
        self.is_interrupted = false;
        self.records[1] = self.records[1].saturating_add(records);
        self.most_records = self.most_records.max(self.records[1]);
        if self.records[0] == self.records[1] {
            self.batch_records = self.records[1];
        }
        let before = self.latest.map_or(0, |latest| latest.total_records);
        self.latest = Some(Commit {
            at_ms: now_ms,
            total_records: before.saturating_add(records),
        });
    }

    /// Reads the clock. Returns `None` if the member has neither committed nor been seen with records.
    pub(super) fn silent_ms(&self, now_ms: u64) -> Option<u64> {
        let since_ms = self.uncommitted_since_ms.or(self.busy_since_ms);
        Some(now_ms.saturating_sub(since_ms.max(self.latest_ms())?))
    }

    /// Reads the clock if the member is known to have had records all that time.
    pub(super) fn busy_ms(&self, now_ms: u64) -> Option<u64> {
        self.uncommitted_since_ms.or(self.busy_since_ms)?;
        self.silent_ms(now_ms)
    }

    /// Reads the clock if it shows a stall at this commit interval.
    pub(super) fn stalled_ms(&self, now_ms: u64, interval_ms: Option<u64>) -> Option<u64> {
        self.silent_ms(now_ms)
            .filter(|ms| *ms >= stall_after_ms(interval_ms))
    }

    /// Returns whether the member is at most one commit short of a stall. The planner then deals around it:
    /// members that queue for one database can be slower if it waits longer (the twin `shared_database`). A Java
    /// consumer cannot commit within a poll, so an interval lasts at least `poll_ms`.
    pub(super) fn is_late(&self, now_ms: u64, poll_ms: u64) -> bool {
        let interval_ms = self
            .interval_ms
            .unwrap_or(COMMIT_INTERVAL_ASSUMED_MS)
            .max(poll_ms);
        self.silent_ms(now_ms) >= Some(missed_after_ms(COMMITS_MISSED - 1, interval_ms))
    }

    /// Returns whether the latest commit has far more records than the one before. If the client commits ahead of its
    /// work, it proves only that those earlier ones are done.
    pub(super) fn has_grown(&self) -> bool {
        self.records[1]
            > self.records[0]
                .saturating_mul(AHEAD_FACTOR)
                .max(ROUGH_RECORDS_MAX)
    }

    /// Returns the records of the latest commit and the time since, if the member has had records and its timer has
    /// missed a tick by half. A shorter timer counts as the default one, since a rebalance takes as long.
    pub(super) fn since_missed_tick(&self, now_ms: u64) -> Option<Period> {
        let is_late = |ms: &u64, period_ms: u64| *ms > period_ms.saturating_add(period_ms / 2);
        let ms = self
            .busy_ms(now_ms)
            .filter(|ms| !self.is_interrupted && is_late(ms, COMMIT_INTERVAL_ASSUMED_MS))?;
        is_late(&ms, self.timer.period_ms()?).then_some(Period {
            ms,
            records: self.records[1],
        })
    }

    /// Returns the longer wait for the latest two commits, until a silence after them would be a stall even by that.
    pub(super) fn recent_wait_ms(&self, now_ms: u64) -> Option<u64> {
        let wait_ms = self.waits_ms.into_iter().chain(self.peaks_ms).max().flatten()?;
        (now_ms.saturating_sub(self.latest_ms()?) < stall_after_ms(Some(wait_ms))).then_some(wait_ms)
    }

    pub(super) fn summary(&self) -> Commits {
        Commits {
            seen: self.seen,
            last_ms: self.latest_ms(),
            last_records: self.records[1],
            interval_ms: self.interval_ms,
        }
    }

    pub(super) fn latest(&self) -> Option<Commit> {
        self.latest
    }

    pub(super) fn latest_records(&self) -> u64 {
        self.records[1]
    }

    pub(super) fn latest_ms(&self) -> Option<u64> {
        self.latest.map(|latest| latest.at_ms)
    }

    /// Returns the commit from which to measure up to the latest one: `measured`, unless that is long ago.
    pub(super) fn start_after(&self, measured: Option<Commit>) -> Option<Commit> {
        measured.max(self.earlier[0]).or(self.earlier[1])
    }

    pub(super) fn uncommitted_since_ms(&self) -> Option<u64> {
        self.uncommitted_since_ms
    }

    /// Returns the shorter wait for the latest two commits, once there was one with progress.
    pub(super) fn shortest_wait_ms(&self) -> Option<u64> {
        self.waits_ms
            .into_iter()
            .flatten()
            .min()
            .filter(|_| self.seen > 0)
    }

    /// Returns the longest of the commit interval and the waits for the latest two commits.
    pub(super) fn longest_wait_ms(&self) -> Option<u64> {
        self.waits_ms.into_iter().max().flatten().max(self.interval_ms)
    }

    /// Returns the most records of any commit.
    pub(super) fn most_records(&self) -> u64 {
        self.most_records
    }

    /// Returns how many records two commits in a row have had, as when an application commits by count.
    pub(super) fn batch_records(&self) -> u64 {
        self.batch_records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_was_committed_in_advance_counts_although_a_slice_follows_it() {
        let mut commits = CommitHistory::default();
        commits.observe(0, MemberState::Busy, Work::default());
        commits.committed(5_000, 500);
        commits.observe(29_000, MemberState::Busy, Work::default());
        commits.delivered(30_000);
        assert_eq!(commits.recent_wait_ms(30_000), None, "the member may still hang");
        commits.committed(31_000, 500);
        assert_eq!(commits.recent_wait_ms(60_000), Some(24_000));
    }
}
