//! Groups with long batches, in which a split can make a member exceed `max.poll.interval.ms`: the members take turns at a lock,
//! or one slice has the costly keys.
//!
//! In such a group a member that leaves or misses a deadline is waited for, unless it has just polled, and after a timeout the
//! batches get shorter (`batch_cap`). In any other it probably hangs, and is removed when Kafka would remove it. If it then comes
//! back, its batch was long after all.
//!
//! The sign of a long batch is the time for which a member has records before it commits some. A sink that commits rarely shows it
//! too, and pays with a longer wait when a member hangs. A member that commits within its batches does not show it. So in any group
//! a member is waited for that has just committed, and has had its uncommitted records for long enough to time out.
//! librdkafka stops those commits when it hears of a rebalance, so it is enough that the member has committed until then.

use std::collections::BTreeMap;

use super::Delivery;
use super::batch_cap::BATCH_PARTS;
use crate::elastic::clients::Clients;
use crate::elastic::ownership::Ownership;
use crate::group::hooks::RemovalCause;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Member, MemberState, Sharing};
use crate::group::{Connection, Topics};
use crate::ids::Offset;
use crate::limits::HANDED_OUT_AHEAD_MS;

/// A batch is long if it takes one of so many parts of `max.poll.interval.ms`.
const LONG_PARTS: u64 = 10;

/// No shorter batch is long, in milliseconds. The broker itself gives Java members responses of half that time, and sees the
/// records of an unsplit partition only once in each planning round.
const LONG_MS_MIN: u64 = 2 * HANDED_OUT_AHEAD_MS;

/// A long batch counts for so many times that interval.
const MEMORY_INTERVALS: u64 = 10;

/// By default a member is waited for so many times that interval.
const WAIT_INTERVALS: u64 = 3;

/// A member has stopped committing after so many of its commit intervals, and after at least so many milliseconds.
const STOPPED_INTERVALS: u64 = 2;
const STOPPED_MS_MIN: u64 = 1_000;

/// What is known of each group's batches. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct LongBatches {
    groups: BTreeMap<String, Batches>,
}

#[derive(Debug, Default)]
struct Batches {
    /// Until when they count as long.
    long_until_ms: u64,
    /// The latest member whose return would show that its batch was too long.
    presumed_hung: Option<String>,
    /// The members that had a record when an operator skipped it, and when that was: the first time since their last commits.
    skipped_ms: BTreeMap<String, u64>,
    /// The members that were still committing when they were told to revoke, each with the time of its latest commit then.
    interrupted_ms: BTreeMap<String, u64>,
    /// How often a member has certainly outlasted its poll interval.
    timeouts: u64,
}

impl LongBatches {
    fn of(&mut self, group: &str) -> &mut Batches {
        self.groups.entry(group.to_owned()).or_default()
    }

    fn note_long(&mut self, now_ms: u64, group: &str, member: &Member) {
        self.of(group).long_until_ms = now_ms.saturating_add(MEMORY_INTERVALS * member.poll_interval_ms());
    }

    fn are_long(&self, now_ms: u64, group: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|batches| now_ms < batches.long_until_ms)
    }

    pub(super) fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(batches) = self.groups.get_mut(group) {
            batches.skipped_ms.remove(member_id);
            batches.interrupted_ms.remove(member_id);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl Delivery {
    /// Notes that a member has had records for `waited_ms`, and is about to commit some.
    pub(super) fn note_batch(&mut self, group: &GroupEdit<'_, '_>, member_id: &str, waited_ms: u64) {
        let Some(state) = group.view().member(member_id) else {
            return;
        };
        let now_ms = group.now().mono_ms;
        let estimator = self.estimators.get(group.id, member_id);
        // Java fetches only when its application polls, so no batch is longer than the time between its fetches.
        let gap_ms = estimator.and_then(|estimator| estimator.poll_gaps.longest_ms(now_ms));
        let long_ms = LONG_MS_MIN.max(state.member.poll_interval_ms() / LONG_PARTS);
        if waited_ms.min(gap_ms.unwrap_or(u64::MAX)) >= long_ms {
            self.batches.note_long(now_ms, group.id, &state.member);
        }
    }

    /// Returns for how many milliseconds a member of a split group may keep its assignment after a timeout.
    pub(in crate::elastic) fn removal_wait_ms(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        member_id: &str,
    ) -> u64 {
        let is_split = group
            .consumer()
            .is_some_and(|consumer| !consumer.shared.is_empty() || group.split_topics().next().is_some());
        let Some(state) = group.member(member_id).filter(|_| is_split) else {
            return 0;
        };
        if self.skipped_ms(group.id, member_id).is_some() {
            return 0;
        }
        let default_ms = WAIT_INTERVALS * state.member.poll_interval_ms();
        let held = state.current.assigned.keys().chain(state.current.revoking.keys());
        held.map(|topic| topics.removed_wait_ms(group.id, *topic).unwrap_or(default_ms))
            .min()
            .unwrap_or(0)
    }

    /// Counts the times that a member of a split group has certainly outlasted its poll interval.
    pub(in crate::elastic) fn timeouts(&self, group: &str) -> u64 {
        self.batches
            .groups
            .get(group)
            .map_or(0, |batches| batches.timeouts)
    }

    /// Returns when a member last committed a record, in monotonic milliseconds.
    pub(in crate::elastic) fn committed_ms(&self, group: &str, member_id: &str) -> Option<u64> {
        self.estimators.get(group, member_id)?.commits().last_ms
    }

    /// Notes that a response tells a member of another assignment.
    pub(in crate::elastic) fn member_told_to_revoke(&mut self, group: &GroupEdit<'_, '_>, member_id: &str) {
        let interval_ms = self.estimators.pace(group.id, member_id).commit_interval_ms();
        let stopped_ms = STOPPED_MS_MIN.max(interval_ms.saturating_mul(STOPPED_INTERVALS));
        if let Some(at_ms) = self.committed_ms(group.id, member_id)
            && group.now().mono_ms.saturating_sub(at_ms) <= stopped_ms
        {
            let interrupted = &mut self.batches.of(group.id).interrupted_ms;
            interrupted.insert(member_id.to_owned(), at_ms);
        }
    }

    /// Notes that a member of a split group has left or missed a deadline. Returns whether it is to be waited for.
    /// `fetched_ms` is the time of its latest Fetch.
    pub(in crate::elastic) fn member_absent(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        state: &MemberState,
        cause: RemovalCause,
        fetched_ms: Option<u64>,
    ) -> bool {
        let member = &state.member;
        let now_ms = group.now().mono_ms;
        let interval_ms = member.poll_interval_ms();
        let gone_ms = match cause {
            RemovalCause::SessionTimeout { silent_ms } => now_ms.saturating_sub(silent_ms),
            RemovalCause::RebalanceTimeout | RemovalCause::Leave => now_ms,
        };
        // The broker sees a poll later than it happens.
        let rules_out_timeout = |polled_ms: u64| gone_ms.saturating_sub(polled_ms) < interval_ms / 4 * 3;
        let has_missed_rebalance = cause == RemovalCause::RebalanceTimeout;
        if !has_missed_rebalance && member.fetches_in_polls() && fetched_ms.is_some_and(rules_out_timeout) {
            return false;
        }
        let committed_ms = self.committed_ms(group.id, &member.member_id);
        let has_committed = committed_ms.is_some_and(|at_ms| gone_ms.saturating_sub(at_ms) < interval_ms / 2);
        let batches = self.batches.groups.get(group.id);
        let interrupted_ms = batches.and_then(|batches| batches.interrupted_ms.get(&member.member_id));
        let was_interrupted = interrupted_ms.is_some_and(|at_ms| Some(*at_ms) == committed_ms);
        // It has committed within the batch that is too long, so it does not hang.
        if has_missed_rebalance && has_committed {
            self.batches.note_long(now_ms, group.id, member);
        }
        let is_in_poll = cause == RemovalCause::Leave && member.leaves_in_polls();
        // At its timeout a dynamic member of the classic protocol leaves, so one that falls silent has failed.
        let has_failed = matches!(cause, RemovalCause::SessionTimeout { .. })
            && member.is_classic()
            && member.instance_id.is_none();
        let may_be_in_batch = (has_committed || was_interrupted)
            && !is_in_poll
            && !has_failed
            && self
                .unpolled_since_ms(group.view(), ownership, state)
                .is_some_and(|at_ms| !rules_out_timeout(at_ms));
        let estimator = self.estimators.get(group.id, &member.member_id);
        let silent_ms = estimator.and_then(|estimator| estimator.busy_ms(now_ms));
        // A client may commit the batch that was too long, and leave only then.
        let is_after_batch = is_in_poll && self.estimators.longest_wait_ms(group.id) >= interval_ms;
        let has_timed_out =
            has_missed_rebalance || is_after_batch || silent_ms >= Some(interval_ms / BATCH_PARTS);
        if has_missed_rebalance || is_after_batch || silent_ms >= Some(interval_ms) {
            self.batches.of(group.id).timeouts += 1;
        }
        let are_long = self.batches.are_long(now_ms, group.id);
        if has_timed_out && are_long {
            self.flows.shorten_batches(now_ms, group.id, interval_ms);
        } else if has_timed_out || may_be_in_batch {
            self.batches.of(group.id).presumed_hung = Some(member.member_id.clone());
        }
        (are_long && !is_in_poll) || may_be_in_batch
    }

    /// Returns the earliest time at which a member can have polled last, by its commits in slices, in monotonic milliseconds.
    /// Returns `None` if it has no uncommitted record of a slice.
    fn unpolled_since_ms(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        state: &MemberState,
    ) -> Option<u64> {
        let member_id = &state.member.member_id;
        let partitions = state.current.partitions();
        let has_records = |tp: &TopicPartition| {
            let held = group.held_chain(*tp, member_id);
            held.is_some_and(|(name, _)| ownership.positions(group).uncommitted(*tp, name) > 0)
        };
        let polls = partitions
            .iter()
            .filter_map(|tp| self.flows.get(group.id, *tp, member_id)?.polled_ms);
        partitions
            .iter()
            .any(has_records)
            .then(|| polls.max().unwrap_or(0))
    }

    /// Notes a join, before `clients` binds its connection to the member.
    pub(in crate::elastic) fn member_joined(
        &mut self,
        group: &GroupEdit<'_, '_>,
        clients: &Clients,
        connection: Connection,
        member_id: &str,
    ) {
        let is_back = |hung: &mut String| {
            hung.as_str() == member_id || clients.bound(connection, group.id).any(|id| id == hung.as_str())
        };
        let returned = self.batches.groups.get_mut(group.id).and_then(|batches| {
            batches.interrupted_ms.remove(member_id);
            batches.presumed_hung.take_if(is_back)
        });
        if let Some(state) = returned.and_then(|_| group.view().member(member_id)) {
            let now_ms = group.now().mono_ms;
            self.batches.note_long(now_ms, group.id, &state.member);
            self.flows
                .shorten_batches(now_ms, group.id, state.member.poll_interval_ms());
        }
    }

    /// Notes that an operator has skipped a record that these members had. They are not waited for until they commit again.
    pub(in crate::elastic) fn record_skipped(&mut self, now_ms: u64, group: &str, holders: Vec<String>) {
        for member_id in holders {
            let first_ms = self.skipped_ms(group, &member_id).unwrap_or(now_ms);
            self.batches.of(group).skipped_ms.insert(member_id, first_ms);
        }
    }

    /// Returns when a record of a member was skipped; `None` if it has committed since.
    pub(in crate::elastic) fn skipped_ms(&self, group: &str, member_id: &str) -> Option<u64> {
        let at_ms = *self.batches.groups.get(group)?.skipped_ms.get(member_id)?;
        (Some(at_ms) >= self.committed_ms(group, member_id)).then_some(at_ms)
    }

    /// Returns when a record of a member was skipped; `None` if it has committed since, or has no revocation to follow.
    pub(crate) fn pending_skip_ms(&self, group: GroupView<'_>, member_id: &str) -> Option<u64> {
        let at_ms = self.skipped_ms(group.id, member_id)?;
        let is_revoking = !group.member(member_id)?.current.revoking.is_empty();
        let must_yield = group.consumer()?.shared.iter().any(|(tp, sharers)| {
            sharers.get(member_id) == Some(&Sharing::Yields) && group.is_owner(*tp, member_id)
        });
        (is_revoking || must_yield).then_some(at_ms)
    }
}

/// Returns the members that may be working on a record.
pub(in crate::elastic) fn holders_of(
    group: GroupView<'_>,
    ownership: &Ownership,
    tp: TopicPartition,
    offset: Offset,
) -> Vec<String> {
    let has_record = |member_id: &&String| {
        let Some((split, live)) = ownership.split(group, tp) else {
            return true;
        };
        // A client that commits on delivery is at the next offset already.
        group.held_chain(tp, member_id).is_some_and(|(name, chain)| {
            split.is_in_hand(live, name, offset) || chain.position().offset == offset + 1
        })
    };
    let owners = group.owners(tp).into_iter().flatten();
    owners.filter(has_record).cloned().collect()
}
