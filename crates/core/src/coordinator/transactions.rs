//! Offsets that are committed in transactions. All of these go straight to [`crate::group`].

use super::Coordinator;
use crate::group::{CommitAnswer, Effects, FetchAnswer, OffsetCommit, Topics};
use crate::ids::Now;
use crate::limits::TRANSACTION_OFFSETS_MAX;
use crate::txn::Claim;

impl Coordinator {
    /// Handles a TxnOffsetCommit of a producer whose open transaction has the `groups`, this one included. The request's
    /// `version` must be one that members of both group protocols may use for OffsetCommit.
    pub fn stage_offsets<'a>(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        claim: Claim<'_>,
        groups: impl Iterator<Item = &'a String>,
        request: &OffsetCommit,
    ) -> (CommitAnswer, Effects) {
        let staged: usize = groups
            .map(|group| self.inner.count_pending(group, claim.producer.id))
            .sum();
        let room = TRANSACTION_OFFSETS_MAX.saturating_sub(staged);
        self.inner.stage(now, topics, (claim, room), request)
    }

    /// Returns whether all offsets that a producer has staged in a group can still be committed: no slot of theirs has moved.
    pub fn can_commit_pending(&self, topics: &dyn Topics, group: &str, producer_id: i64) -> bool {
        self.inner.can_commit_pending(topics, group, producer_id)
    }

    /// Commits or drops the offsets that a producer has staged in a group. The changes belong into the bundle that ends its
    /// transaction.
    pub fn resolve_pending(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        producer_id: i64,
        is_commit: bool,
    ) -> Effects {
        self.inner
            .resolve_pending(now, topics, group, producer_id, is_commit)
    }

    /// Applies `require_stable` to the response to an OffsetFetch: a partition with a pending offset gets
    /// UNSTABLE_OFFSET_COMMIT.
    pub fn require_stable(&self, topics: &dyn Topics, group: &str, response: &mut FetchAnswer) {
        self.inner.require_stable(topics, group, response);
    }
}
