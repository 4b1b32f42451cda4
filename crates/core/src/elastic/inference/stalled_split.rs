//! A split in which no member advances is undone.
//!
//! An application that compares its offsets with another group's pauses at its first slice offset, for good. It never
//! commits in a slice, so `gap_stalls` does not see it. The sign is that all members with records of a slice have
//! stopped fetching and are stalled, and none has ever committed there. An outage that begins with the split looks the
//! same. That costs a revocation, and a mark that ends by itself. No committed record is delivered again.

use std::collections::BTreeSet;

use super::Inference;
use super::gap_marks::NO_PROGRESS;
use crate::cursor::{Chain, ChainState};
use crate::elastic::Elastic;
use crate::elastic::clients::{Certain, Family};
use crate::elastic::estimator::stall_after_ms;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::limits::SPLIT_WORK_MS;

impl Elastic {
    /// Marks an undeclared group whose members have all stopped at their first records of a slice.
    pub(crate) fn undo_stalled_split(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        let view = group.view();
        let Some(mark_ms) = self.delivery.gaps.first_mark_ms(group.id) else {
            return Rebalance::NotNeeded;
        };
        if view.never_split().is_some()
            || self.drills.is_in_charge(group.id)
            || view.has_transactional_slices()
            || Inference::of(view, group.topics()).is_none()
        {
            return Rebalance::NotNeeded;
        }
        let now_ms = group.now().mono_ms;
        let mut stopped = BTreeSet::new();
        let mut proof = None;
        for (tp, split, live) in self.ownership.splits(view) {
            for (name, chain) in split
                .chains()
                .filter(|(_, chain)| chain.state() == ChainState::Held)
            {
                if split.outstanding(live, name) == 0 {
                    continue;
                }
                if self.ownership.is_recovered(view.id, tp, name) || self.is_fetching(view, tp, chain, now_ms)
                {
                    return Rebalance::NotNeeded;
                }
                stopped.insert(chain.member());
                if self.is_overdue(group, tp, chain.member()) == Some(true) {
                    proof = Some(Certain::by_commits_of(view.id, chain));
                }
            }
        }
        let Some(proof) = proof.filter(|_| stopped.len() > 1) else {
            return Rebalance::NotNeeded;
        };
        let reason = format!(
            "its members {NO_PROGRESS}, as if they compare offsets with those of another group; the broker tries again in {} min",
            mark_ms / 60_000
        );
        self.ownership.stop_splitting(group, &proof, &reason)
    }

    fn is_fetching(&self, group: GroupView<'_>, tp: TopicPartition, chain: &Chain, now_ms: u64) -> bool {
        group.member(chain.member()).is_none_or(|state| {
            self.steering
                .signs(group, &self.ownership, &state.member, tp, now_ms)
                .is_fetching
        })
    }

    /// Returns whether a member would have committed by now, or `None` if its commit interval is not known.
    fn is_overdue(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition, member_id: &str) -> Option<bool> {
        let estimator = self.delivery.estimators.get(group.id, member_id)?;
        // librdkafka fetches in the background until it is paused. Other clients also stop for a long poll.
        let least_ms = match group.view().member(member_id)?.member.habits().family {
            Family::Librdkafka => SPLIT_WORK_MS,
            _ => group
                .topics()
                .elastic(group.id, tp.0)
                .watchdog_commit_ms
                .saturating_mul(2),
        };
        let limit_ms = stall_after_ms(Some(estimator.commits().interval_ms?)).max(least_ms);
        let silent_ms = group
            .now()
            .mono_ms
            .saturating_sub(estimator.uncommitted_since_ms()?);
        Some(silent_ms >= limit_ms && self.clients.is_connected(group.id, member_id))
    }
}
