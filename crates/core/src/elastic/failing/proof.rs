//! Whether setting a key aside can help: other keys must not fail too. Moments are monotonic milliseconds.

use crate::elastic::Commits;
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

/// A commit shows that its member has worked since a moment if it comes so many milliseconds later.
const COMMIT_DELAY_MS: u64 = COMMIT_INTERVAL_ASSUMED_MS + 500;

/// A key that begins to fail within so many milliseconds after a move may have waited behind the key that has moved.
const UNCOVERED_MS: u64 = 15_000;

/// What has shown that the members of a group process records.
#[derive(Debug, Default)]
pub(super) struct Proof {
    /// A record was processed then, or later.
    worked_ms: Option<u64>,
    /// When the latest commit of a processed record came.
    committed_ms: Option<u64>,
    /// When a key was last set aside.
    moved_ms: Option<u64>,
}

impl Proof {
    /// Notes the latest commit of a member that is stalled in so many partitions. In each of those it may have given a
    /// record up once in `failing_ms`, which proves nothing.
    pub(super) fn committed(&mut self, commits: Commits, stalls: u64, failing_ms: u64) {
        let interval_ms = commits.interval_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS);
        let given_up_max = stalls * (1 + interval_ms / failing_ms.max(1));
        if let Some(at_ms) = commits.last_ms.filter(|_| commits.last_records > given_up_max) {
            self.committed_ms = self.committed_ms.max(Some(at_ms));
            self.worked(at_ms.saturating_sub(COMMIT_DELAY_MS));
        }
    }

    /// Notes that a record was processed at a moment, or later.
    pub(super) fn worked(&mut self, at_ms: u64) {
        self.worked_ms = self.worked_ms.max(Some(at_ms));
    }

    pub(super) fn moved(&mut self, now_ms: u64) {
        self.moved_ms = Some(now_ms);
    }

    /// Returns whether a key that has failed since a moment is to be set aside. `is_only_key` says that all stalled members
    /// are at that key. A move after which nobody commits was an outage's, so none follows it.
    pub(super) fn helps(&self, since_ms: u64, is_only_key: bool) -> bool {
        let is_uncovered = self.moved_ms.is_some_and(|ms| since_ms <= ms + UNCOVERED_MS);
        self.committed_ms.max(self.worked_ms) >= self.moved_ms
            && (is_only_key || is_uncovered || self.worked_ms >= Some(since_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(at_ms: u64, records: u64) -> Commits {
        Commits {
            seen: 9,
            last_ms: Some(at_ms),
            last_records: records,
            interval_ms: Some(9_000),
        }
    }

    #[test]
    fn records_that_may_have_been_given_up_allow_no_further_move() {
        let mut proof = Proof::default();
        assert!(proof.helps(10_000, true));
        proof.moved(20_000);
        proof.committed(commit(30_000, 4), 2, 8_000);
        assert!(!proof.helps(22_000, true));
        proof.committed(commit(39_000, 5), 2, 8_000);
        assert!(proof.helps(22_000, false));
    }

    #[test]
    fn a_key_that_a_move_has_uncovered_needs_only_a_commit_since_that_move() {
        let mut proof = Proof::default();
        proof.moved(20_000);
        assert!(!proof.helps(23_000, false));
        proof.committed(commit(23_000, 5), 1, 8_000);
        assert!(proof.helps(23_000, false));
    }

    #[test]
    fn an_outage_long_after_a_move_moves_nothing() {
        let mut proof = Proof::default();
        proof.moved(20_000);
        proof.committed(commit(104_000, 50), 0, 8_000);
        assert!(!proof.helps(100_000, false));
        proof.worked(101_000);
        assert!(proof.helps(100_000, false));
    }
}
