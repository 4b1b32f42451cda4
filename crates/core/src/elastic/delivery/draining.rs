//! Members whose commits have to catch up before they revoke a partition.
//!
//! What a member has processed and not committed when it revokes is delivered again. So it gets no more records of a
//! partition that it has to yield, and is asked to revoke when it has committed those that it has, or after a bounded time.
//!
//! The wait costs a commit interval, so it is for members that commit more often than every [`SLOW_STILL_MS_MIN`].
//! Java's cooperative consumer gets it at any interval: it commits when it rejoins, goes on polling, and then revokes
//! without another commit.

use std::collections::BTreeMap;

use super::activity::{Activities, Activity};
use crate::cursor::SliceOffset;
use crate::elastic::clients::Family;
use crate::elastic::{Elastic, Snapshot};
use crate::group::Caller;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{Member, Sharing};
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, LOOKALIKE_WAIT_MS_MAX, MEASURED_OVER_MS_MIN,
    SLOW_STILL_MS_MIN,
};

/// The members that are waited for, by group and member id.
#[derive(Debug, Default)]
pub(crate) struct Draining {
    groups: BTreeMap<String, BTreeMap<String, Wait>>,
}

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
struct Wait {
    /// The member epoch. The next wait has another.
    epoch: i32,
    since_ms: u64,
    until_ms: u64,
}

/// Iterates over the partitions that their owners have to yield, each with that member's id.
fn yields(group: GroupView<'_>) -> impl Iterator<Item = (TopicPartition, &str)> {
    let shared = group.consumer().into_iter().flat_map(|consumer| &consumer.shared);
    shared.flat_map(move |(tp, sharers)| {
        let yielding = sharers
            .iter()
            .filter(move |(id, sharing)| **sharing == Sharing::Yields && group.is_owner(*tp, id));
        yielding.map(|(id, _)| (*tp, id.as_str()))
    })
}

fn polls_after_last_commit(member: &Member) -> bool {
    member.is_cooperative() && member.habits().family == Family::JavaClassic
}

/// Returns whether a member's next commit is still due. One that commits its last offset never commits the last record.
fn is_committing(activity: &Activity, now_ms: u64) -> bool {
    let since_ms = activity.commits.last_ms.max(activity.uncommitted_ms).unwrap_or(0);
    let interval_ms = activity.commits.interval_ms.unwrap_or(0);
    now_ms.saturating_sub(since_ms) < interval_ms.saturating_mul(3).max(MEASURED_OVER_MS_MIN)
}

impl Draining {
    pub(super) fn review(&mut self, group: GroupView<'_>, now_ms: u64, activities: &Activities) {
        let before = self.groups.remove(group.id).unwrap_or_default();
        // A split that has to end does not wait, and a transaction commits the offsets with the work.
        if group.must_end_splits().is_some() || group.has_transactional_slices() {
            return;
        }
        for state in yields(group).filter_map(|(_, id)| group.member(id)) {
            let (member, epoch) = (&state.member, state.current.epoch);
            let activity = activities.get(group.id, &member.member_id);
            let measured_ms = activity.and_then(|activity| activity.commits.interval_ms);
            let interval_ms = measured_ms.unwrap_or(u64::MAX).min(COMMIT_INTERVAL_ASSUMED_MS);
            if interval_ms >= SLOW_STILL_MS_MIN && !polls_after_last_commit(member) {
                continue;
            }
            // The work of a full flow control window, and one more commit.
            let wait_ms = (interval_ms * 5 / 2 + HANDED_OUT_AHEAD_MS).max(COMMIT_INTERVAL_ASSUMED_MS);
            let running = before.get(&member.member_id).filter(|wait| wait.epoch == epoch);
            let wait = running.copied().unwrap_or(Wait {
                epoch,
                since_ms: now_ms,
                until_ms: now_ms.saturating_add(wait_ms),
            });
            self.groups
                .entry(group.id.to_owned())
                .or_default()
                .insert(member.member_id.clone(), wait);
        }
    }

    /// Keeps the planner from taking a member for overdue that may not have been asked to revoke yet.
    pub(in crate::elastic) fn describe(&self, group: &str, snapshot: &mut Snapshot) {
        for (id, wait) in self.groups.get(group).into_iter().flatten() {
            let member = snapshot.members.get_mut(id);
            if let Some(since_ms) = member.and_then(|member| member.progress.revoking_since_ms.as_mut()) {
                *since_ms = wait.until_ms.min(snapshot.now.mono_ms);
            }
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl Elastic {
    /// Returns whether a Fetch gets no records, so that its member's commits can catch up.
    pub(crate) fn is_draining(
        &self,
        model: &Model,
        caller: &Caller,
        (tp, at): (TopicPartition, SliceOffset),
        now_ms: u64,
    ) -> bool {
        self.delivery.draining.groups.iter().any(|(id, waits)| {
            let group = model.view(id);
            self.clients
                .likely_fetcher(group, caller, (tp, at))
                .is_some_and(|member_id| {
                    let is_recent =
                        |wait: &Wait| now_ms.saturating_sub(wait.since_ms) < LOOKALIKE_WAIT_MS_MAX;
                    let sharing = group.sharers(tp).and_then(|sharers| sharers.get(member_id));
                    sharing == Some(&Sharing::Yields) && waits.get(member_id).is_some_and(is_recent)
                })
        })
    }

    /// Returns whether a member is still expected to commit records of a partition that it has to yield.
    pub(in crate::elastic) fn awaits_commits(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        now_ms: u64,
    ) -> bool {
        let waits = self.delivery.draining.groups.get(group.id);
        let wait = waits
            .and_then(|waits| waits.get(member_id))
            .filter(|wait| now_ms < wait.until_ms);
        let Some((wait, state)) = wait
            .zip(group.member(member_id))
            .filter(|(_, state)| state.current.revoking.is_empty())
        else {
            return false;
        };
        // librdkafka may have fetched a whole backlog, which no wait would cover.
        let activity = self.delivery.activities.get(group.id, member_id);
        let committing = activity.filter(|activity| is_committing(activity, now_ms));
        let rate = committing.and_then(|activity| activity.rate).unwrap_or(0);
        let records_max = match polls_after_last_commit(&state.member) {
            true => u64::MAX,
            false => rate.saturating_mul(wait.until_ms - wait.since_ms) / 1_000,
        };
        let mut own = yields(group).filter(|(_, id)| *id == member_id);
        own.any(|(tp, _)| (1..=records_max).contains(&self.uncommitted(group, &state.member, tp, now_ms)))
    }

    /// Returns how many uncommitted records of a partition a member has at least, or `u64::MAX` if nothing is known.
    fn uncommitted(&self, group: GroupView<'_>, member: &Member, tp: TopicPartition, now_ms: u64) -> u64 {
        let positions = self.ownership.positions(group);
        if group.is_split(tp) {
            let chain = group.held_chain(tp, &member.member_id);
            return chain.map_or(0, |(name, _)| positions.uncommitted(tp, name));
        }
        let signs = self.steering.signs(group, &self.ownership, member, tp, now_ms);
        let Some((at, committed)) = signs.fetches_at.zip(positions.lowest(tp)) else {
            return u64::MAX;
        };
        u64::try_from(at.saturating_sub(committed)).unwrap_or(0) + u64::from(signs.waits_at.is_none())
    }
}
