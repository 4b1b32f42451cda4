//! What members are doing: how fast they work, how often they commit, and since when they are idle.
//!
//! All volatile. After a restart every member is new here, and the planner is cautious with what it does not know.

use std::collections::BTreeMap;

use super::average::mixed;
use super::lag::{Lag, Recovery, Work};
use super::ramp::Timed;
use crate::elastic::{Commits, MemberState, Progress};
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, HANDED_OUT_RECORDS_MIN, MEASURED_OVER_MS_MIN,
    SLOW_STILL_MS_MIN,
};

/// The activity of members, by group and member id.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Activities {
    groups: BTreeMap<String, BTreeMap<String, Activity>>,
}

impl Activities {
    pub(super) fn get(&self, group: &str, member_id: &str) -> Option<&Activity> {
        self.groups.get(group)?.get(member_id)
    }

    /// Returns a member's activity, which starts now if the member is new.
    pub(in crate::elastic) fn get_or_start(
        &mut self,
        now_ms: u64,
        group: &str,
        member_id: &str,
    ) -> &mut Activity {
        let members = self.groups.entry(group.to_owned()).or_default();
        members
            .entry(member_id.to_owned())
            .or_insert_with(|| Activity::new(now_ms))
    }

    /// Notes that a member's client has got through a response.
    pub(super) fn timed(&mut self, now_ms: u64, group: &str, member_id: &str, timed: Timed) {
        let recovery = self
            .get_or_start(now_ms, group, member_id)
            .lag
            .timed(now_ms, timed);
        self.recover(now_ms, group, recovery);
    }

    /// Tells all members of a group of the recovery of one.
    pub(super) fn recover(&mut self, now_ms: u64, group: &str, recovery: Option<Recovery>) {
        if let Some((recovery, members)) = recovery.zip(self.groups.get_mut(group)) {
            for activity in members.values_mut() {
                activity.lag.recover(now_ms, recovery);
            }
        }
    }

    pub(super) fn of_group(&self, group: &str) -> impl Iterator<Item = &Activity> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(members) = self.groups.get_mut(group) {
            members.remove(member_id);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

/// What is known of one member's work.
#[derive(Clone, Debug)]
pub(in crate::elastic) struct Activity {
    /// What it is doing, and since when, in monotonic milliseconds.
    pub(in crate::elastic) state: MemberState,
    pub(in crate::elastic) since_ms: u64,
    /// Its commits with progress.
    pub(in crate::elastic) commits: Commits,
    /// Records a second.
    pub(in crate::elastic) rate: Option<u64>,
    /// Since when it has had a record that it has not committed, and made no progress.
    pub(in crate::elastic) uncommitted_ms: Option<u64>,
    /// Its lag, and its time per record, which stays exact below one record a second.
    pub(super) lag: Lag,
    /// The most records of an unsplit partition that it may not have processed: those that its latest commit left. 0 if
    /// it is from before a restart of the broker and has not committed since.
    pub(in crate::elastic) left: u64,
    /// When it got its first assignment.
    assigned_ms: Option<u64>,
    /// Records that it has committed.
    done: u64,
    /// `done` and the time when its rate was last measured.
    measured: Option<(u64, u64)>,
    /// How many milliseconds it worked before its first commit.
    first_interval_ms: u64,
    /// Records a second in that time, if it began at the start of the log.
    first_rate: Option<u64>,
}

impl Activity {
    pub(in crate::elastic) fn new(now_ms: u64) -> Self {
        Self {
            state: MemberState::Idle,
            since_ms: now_ms,
            commits: Commits::default(),
            rate: None,
            uncommitted_ms: None,
            lag: Lag::default(),
            left: 0,
            assigned_ms: None,
            done: 0,
            measured: None,
            first_interval_ms: 0,
            first_rate: None,
        }
    }

    /// Returns the member's pace, and whether two of its commits are overdue. Deliveries from unsplit partitions are
    /// not tracked, so `has_unsplit_work` says whether it may have records of those.
    pub(in crate::elastic) fn progress(&self, now_ms: u64, has_unsplit_work: bool) -> Progress {
        let seen_ms = self.commits.last_ms.max(self.uncommitted_ms).unwrap_or(0);
        let silent_ms = now_ms.saturating_sub(seen_ms.max(self.since_ms));
        let interval_ms = self.commits.interval_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS);
        let interval_ms = interval_ms.max(self.lag.last_poll_ms);
        let has_work = has_unsplit_work || self.uncommitted_ms.is_some();
        Progress {
            record_us: self.lag.record_us,
            measured_records: self.lag.measured_records,
            keeping_up_per_min: self.lag.keeping_up_per_min(),
            has_unmeasured_lag: self.lag.has_unmeasured_lag(),
            worked_ms: self.lag.worked.0,
            worked_records: self.lag.worked.1,
            unseen_ms: self.lag.unseen_ms(now_ms),
            batch_records: self.lag.batch_records,
            poll_ms: self.lag.last_poll_ms,
            is_overdue: self.lag.is_overdue(),
            is_behind: self.lag.is_behind(),
            is_stalled: has_work && silent_ms >= interval_ms.saturating_mul(2).max(SLOW_STILL_MS_MIN),
            ..Progress::default()
        }
    }

    /// Notes that records of slices were delivered to the member.
    pub(super) fn delivered(&mut self, now_ms: u64, records: usize) {
        if records > 0 {
            self.uncommitted_ms.get_or_insert(now_ms);
        }
    }

    /// Notes a commit that covers `records` more records. A commit of several partitions counts once.
    pub(super) fn committed(&mut self, now_ms: u64, records: u64) {
        self.done = self.done.saturating_add(records);
        self.lag.committed(now_ms, records);
        let commits = &mut self.commits;
        if commits.last_ms == Some(now_ms) {
            return;
        }
        commits.seen = commits.seen.saturating_add(1);
        if let Some(last) = commits.last_ms {
            // Having had nothing to do is not being slow to commit.
            let busy_ms = (self.state == MemberState::Busy).then_some(self.since_ms);
            let between = now_ms.saturating_sub(self.uncommitted_ms.or(busy_ms).unwrap_or(last).max(last));
            commits.interval_ms = Some(mixed(commits.interval_ms, between));
        }
        commits.last_ms = Some(now_ms);
        self.uncommitted_ms = Some(now_ms);
    }

    /// Notes that the member has got other partitions.
    pub(super) fn assigned(&mut self, now_ms: u64) {
        if self.assigned_ms.is_none() && self.commits.last_ms.is_none() {
            (self.assigned_ms, self.left) = (Some(now_ms), u64::MAX);
        }
    }

    /// Notes that a commit is about to leave so many records of one partition. One at the member's start shows nothing.
    pub(super) fn leaves(&mut self, now_ms: u64, records: u64) {
        if self
            .assigned_ms
            .is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= HANDED_OUT_AHEAD_MS)
        {
            let is_same_request = self.commits.last_ms == Some(now_ms) && self.left < u64::MAX;
            self.left = if is_same_request {
                self.left.max(records)
            } else {
                records
            };
        }
    }

    /// Notes that the last commit may have come early, for a revocation. Alone it shows no interval.
    pub(super) fn committed_to_revoke(&mut self) {
        if self.commits.seen == 1 {
            self.commits.interval_ms = self.commits.interval_ms.map(|ms| ms.max(self.first_interval_ms));
        }
    }

    /// Returns the records a second by which its first flow control window is sized.
    pub(super) fn expected_rate(&self) -> Option<u64> {
        self.rate.max(self.first_rate.filter(|_| self.commits.seen <= 1))
    }

    /// Notes the first commit in a partition, which covers at most `records` records and leaves `left`. The member's
    /// start is not known, so measuring starts only now.
    pub(super) fn began(&mut self, now_ms: u64, records: u64, left: u64) {
        self.lag.began(now_ms, records, left);
        if self.commits.last_ms.is_none() && self.state == MemberState::Busy {
            self.first_interval_ms = now_ms.saturating_sub(self.since_ms);
            // Fewer records may show only how long its start took.
            self.first_rate = (HANDED_OUT_RECORDS_MIN..left)
                .contains(&records)
                .then(|| records.saturating_mul(1_000) / self.first_interval_ms.max(MEASURED_OVER_MS_MIN));
        }
        self.commits.last_ms = Some(now_ms);
        self.measured = Some((self.done, now_ms));
    }

    /// Measures the member's lag. Call it after [`Self::observe`].
    pub(super) fn measure(&mut self, now_ms: u64, work: Work) -> Option<Recovery> {
        let work = Some(work).filter(|_| self.state == MemberState::Busy);
        self.lag.observe(now_ms, work, self.commits.interval_ms)
    }

    /// Notes the member's state, and whether records of slices are delivered to it and uncommitted.
    pub(super) fn observe(&mut self, now_ms: u64, state: MemberState, has_uncommitted: bool) {
        let (done, was_busy) = (self.done, self.state == MemberState::Busy);
        let is_busy = state == MemberState::Busy;
        match self.measured {
            Some((_, at)) if now_ms.saturating_sub(at) < MEASURED_OVER_MS_MIN && state == self.state => {}
            // Progress is seen at commits, and these may be rare: it is measured from one to another.
            Some((before, _)) if done == before && is_busy && was_busy => {}
            Some((before, at)) => {
                let passed_ms = now_ms.saturating_sub(at).max(1);
                if was_busy && done > before {
                    let rate = (done - before).saturating_mul(1000) / passed_ms;
                    self.rate = Some(mixed(self.rate, rate));
                }
                self.measured = Some((done, now_ms));
            }
            None => self.measured = Some((done, now_ms)),
        }
        if !has_uncommitted {
            self.uncommitted_ms = None;
        }
        if state != self.state {
            self.state = state;
            self.since_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_measured_while_there_is_work() {
        let mut activity = Activity::new(0);
        activity.observe(0, MemberState::Busy, false);
        activity.delivered(0, 500);
        activity.committed(1_000, 200);
        activity.observe(1_000, MemberState::Busy, true);
        assert_eq!(activity.rate, Some(200));
        activity.committed(2_000, 300);
        activity.observe(2_000, MemberState::Drained, false);
        assert_eq!(activity.rate, Some(240), "300 more in a second, averaged");
        activity.observe(9_000, MemberState::Busy, false);
        assert_eq!(activity.rate, Some(240), "having nothing to do is not being slow");
        assert_eq!(activity.since_ms, 9_000);
    }

    #[test]
    fn the_rate_of_a_member_that_commits_rarely_is_that_of_the_time_between() {
        let mut activity = Activity::new(0);
        activity.observe(0, MemberState::Busy, true);
        for second in 1..=20 {
            let now_ms = second * 1_000;
            if second % 5 == 0 {
                activity.committed(now_ms, 5_000);
            }
            activity.observe(now_ms, MemberState::Busy, true);
        }
        assert_eq!(activity.rate, Some(1_000));
        assert_eq!(activity.commits.interval_ms, Some(5_000));
    }

    #[test]
    fn commits_have_an_interval_and_end_the_wait_for_one() {
        let mut activity = Activity::new(0);
        activity.delivered(10, 1);
        assert_eq!(activity.uncommitted_ms, Some(10));
        activity.committed(1_000, 1);
        activity.committed(2_000, 1);
        activity.committed(2_000, 1);
        assert_eq!(
            activity.commits.interval_ms,
            Some(1_000),
            "two partitions in one commit"
        );
        assert_eq!((activity.commits.seen, activity.uncommitted_ms), (2, Some(2_000)));
        activity.observe(2_500, MemberState::Drained, false);
        assert_eq!(activity.uncommitted_ms, None);
        activity.delivered(60_000, 1);
        activity.committed(61_000, 1);
        assert_eq!(
            activity.commits.interval_ms,
            Some(1_000),
            "having had nothing to commit is not being slow to commit"
        );
    }
}
