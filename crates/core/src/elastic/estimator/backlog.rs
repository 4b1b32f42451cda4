//! The part of a member's backlog that it is known to work on.
//!
//! A stall shows only after some time, and an autoscaler acts sooner. So records ask for more members only once their
//! owner has committed twice since they arrived. One commit is not enough: a timer may send it for earlier work.

use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

/// What a planning round has seen is out of date after so many milliseconds, as when the planner has left the group.
const FRESH_MS: u64 = 3 * COMMIT_INTERVAL_ASSUMED_MS;

/// The uncommitted records of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    observed_ms: Option<u64>,
    records: u64,
    /// The records that were seen before each of its latest two commits, the older first.
    before_commits: [u64; 2],
    committed_ms: Option<u64>,
}

impl Backlog {
    pub(super) fn observe(&mut self, now_ms: u64, records: u64) {
        self.observed_ms = Some(now_ms);
        self.records = records;
        self.before_commits = self.before_commits.map(|before| before.min(records));
    }

    /// Notes a commit with progress in one partition. Those of one request count as one commit.
    pub(super) fn committed(&mut self, now_ms: u64) {
        if self.committed_ms.replace(now_ms) != Some(now_ms) {
            self.before_commits = [self.before_commits[1], self.records];
        }
    }

    /// Returns the records that the member has had since before its latest two commits; `None` without a recent planning round.
    pub(super) fn confirmed(&self, now_ms: u64) -> Option<u64> {
        (now_ms.saturating_sub(self.observed_ms?) <= FRESH_MS).then_some(self.before_commits[0])
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Estimators, Work};
    use super::*;
    use crate::elastic::MemberState;

    const MEMBERS: [&str; 4] = ["a", "b", "c", "d"];

    /// Runs one second, in which these members commit in two partitions, and then all have so many records.
    fn run(estimators: &mut Estimators, second: u64, committing: &[&str], remaining: u64) -> Option<u64> {
        let now_ms = second * 1_000;
        for member in committing.iter().chain(committing) {
            estimators.get_or_start(now_ms, "g", member).committed(now_ms, 5);
        }
        let work = Work {
            remaining,
            ..Work::default()
        };
        for member in MEMBERS {
            estimators.observe(now_ms, "g", member, MemberState::Busy, work);
        }
        estimators.confirmed_backlog(now_ms, "g")
    }

    #[test]
    fn a_burst_counts_only_for_the_members_that_commit_twice_after_it() {
        let estimators = &mut Estimators::default();
        for second in 0..5 {
            run(estimators, second, &MEMBERS, 0);
        }
        assert_eq!(run(estimators, 5, &MEMBERS, 3_000), Some(0));
        assert_eq!(run(estimators, 6, &MEMBERS, 3_000), Some(0));
        assert_eq!(run(estimators, 7, &["a"], 3_000), Some(3_000));
        assert_eq!(run(estimators, 8, &MEMBERS, 2_000), Some(8_000));
    }

    #[test]
    fn a_backlog_stops_counting_when_its_owner_has_missed_three_commits() {
        let estimators = &mut Estimators::default();
        for second in 0..5 {
            run(estimators, second, &MEMBERS, 3_000);
        }
        let confirmed = [5, 6, 7].map(|second| run(estimators, second, &["a"], 3_000));
        assert_eq!(confirmed, [12_000, 12_000, 3_000].map(Some));
        assert_eq!(estimators.confirmed_backlog(7_001 + FRESH_MS, "g"), None);
    }
}
