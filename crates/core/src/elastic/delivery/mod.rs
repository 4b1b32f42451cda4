//! The delivery of slices: all that a Fetch reads or changes, and the offset commits that let it go on.
//!
//! - `verdict`: how much a Fetch gets, and all reasons why it gets no more.
//! - `rate_limit`: which fetches a group's rate limit applies to; `pacer` has its token bucket, and `prefetch_growth` shows
//!   whether the members keep up with it.
//! - `fetch`: where a Fetch of a slice offset reads, and how much. The records that it returns are reserved in the
//!   cursor through [`Ownership`], before the response leaves.
//! - `barriers`: records whose key is unknown, at which slices wait and merge; `message_types` has the Protobuf messages.
//! - `barrier_free`: the search for one among the offsets that a slice has passed unread, as by a seek.
//! - `partition_end`: when an empty response tells a client that it is at the end of the partition.
//! - `deleted_records`: when a Fetch of a slice is out of range, and how its client goes on.
//! - `flow_control`: how many records a member may have delivered and uncommitted; `flow_window` has the rules.
//! - `long_batches`: groups in which a member that times out is waited for; `batch_cap` then shortens their batches.
//! - `queue_limit`: members that read slices beside a quiet partition; `client_queue` has the rules.
//! - `slow_start`: responses that a member gets through soon, so that it can revoke; `ramp` has their sizes.
//! - `draining`: members whose commits have to catch up before they revoke.
//! - `last_offset_commits`: applications that commit the offset of their last record, not the next one.
//! - `offset_maps`: commit metadata that must not reach another slice.
//! - `search`: the records that members had uncommitted when they left, each set a `span`.
//! - `slow_records`: such records that take a member longer than its group waits.
//!
//! It reports assignments, fetches and commits to the members' [estimators](super::estimator).
//! All its state is volatile. None of it bears on loss, and only `long_batches` and `barrier_free` on order.

mod barrier_free;
mod barriers;
mod batch_cap;
mod client_queue;
mod deleted_records;
mod draining;
mod fetch;
mod flow_control;
mod flow_window;
mod gaps;
mod last_offset_commits;
mod long_batches;
mod message_types;
mod pacer;
mod partition_end;
mod prefetch_growth;
mod queue_limit;
mod ramp;
mod rate_limit;
pub(super) mod search;
mod slow_records;
mod slow_start;
pub(super) mod span;
mod verdict;

pub use barrier_free::BarrierSearch;
pub(crate) use barriers::SuspendedKeys;
pub use deleted_records::DeletedRecords;
pub(super) use deleted_records::reset_by_commit;
pub(crate) use deleted_records::{deleted_records, note_out_of_range, pass_deleted, save_searched};
pub(super) use draining::FetchProgress;
pub use fetch::{SliceFetch, SliceRead, SliceRecall, SplitRevision};
pub(crate) use fetch::{note_searched, recall_slice, refresh_fenced};
#[cfg(test)]
pub(super) use flow_window::Flow;
pub(super) use long_batches::holders_of;
pub use message_types::TopicMessages;
pub(crate) use partition_end::shows_end;
pub(super) use queue_limit::QuietLimits;
pub(crate) use ramp::{Ramp, RampPart};
pub(crate) use rate_limit::may_be_paced;
pub(crate) use verdict::Restriction;
pub use verdict::{FetchAttempt, FetchVerdict, Limiter, PartitionRequest, Screening};

use std::collections::BTreeMap;

use super::estimator::{Estimator, Estimators, Speed, Work, stall_after_ms};
use super::measurements::Audience;
use super::offset_maps::portable_metadata;
use super::ownership::Ownership;
use super::{MemberState, Snapshot};
use crate::cursor::{Committed, Cursor, Fault, Note, Plain, Position, SliceId, Why};
use crate::group::assign::Plan;
use crate::group::hooks::Committer;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Current;
use crate::ids::Offset;
use flow_control::FlowControl;
use last_offset_commits::LastOffsetCommits;
use search::Suspects;

/// The volatile state of delivery in all groups.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(super) estimators: Estimators,
    pub(crate) barriers: barriers::Barriers,
    pub(crate) barrier_free: barrier_free::BarrierFree,
    flows: FlowControl,
    batches: long_batches::LongBatches,
    queues: queue_limit::ClientQueues,
    pub(crate) gaps: gaps::Gaps,
    last_offsets: LastOffsetCommits,
    pub(super) suspects: Suspects,
    pub(crate) slow_start: slow_start::SlowStart,
    pub(crate) draining: draining::Draining,
    /// By the id of a group with a rate limit.
    pacers: BTreeMap<String, BTreeMap<Option<crate::group::Part>, pacer::Pacer>>,
}

impl Delivery {
    /// Applies a member's commit of an offset in a slice.
    pub(super) fn commit_slice(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        Committer {
            member_id,
            epoch,
            is_transactional,
            ..
        }: Committer<'_>,
        tp: TopicPartition,
        (slice, offset): (SliceId, Offset),
        commit: &Plain,
    ) {
        if ownership.planted().is(Fault::SliceCommitDropped) {
            return;
        }
        let mut note = Note {
            metadata: portable_metadata(&commit.metadata),
            commit_ms: commit.commit_ms,
            expires_ms: commit.expires_ms,
        };
        if ownership.planted().is(Fault::MetadataDropped) {
            note.metadata.clear();
        }
        let uncommitted = |group: GroupView<'_>, ownership: &Ownership| {
            let chain = group.split_cursor(tp).and_then(|split| split.chain_of(member_id));
            chain.map_or(0, |(name, _)| ownership.positions(group).uncommitted(tp, name))
        };
        let before = uncommitted(group.view(), ownership);
        let (to, cursor) = (Position { slice, offset }, ownership.split(group.view(), tp));
        let log_start = group.topics().log_start(tp.0, tp.1);
        let reached = cursor.and_then(|cursor| self.gaps.reached_by((group.id, tp), cursor, to, log_start));
        if let Some(cursor) = cursor {
            self.last_offsets
                .committing((group.id, tp), cursor, (member_id, to));
        }
        let last = cursor.and_then(|(split, live)| split.last_slots_before(live, to));
        let result = ownership.edit_cursor(group, tp, |edit| match is_transactional {
            true => edit.commit_transaction(member_id, epoch, slice, offset, note),
            false => edit.commit(member_id, epoch, slice, offset, note),
        });
        if let (Some(Committed::Nothing(Why::NotForward)), Some((name, _))) = (result, reached) {
            self.gaps.followed(group.id, (tp, name), to);
        }
        if result != Some(Committed::Moved) {
            return;
        }
        ownership.note_commit(group.view(), tp, member_id, last);
        let (now_ms, after) = (group.now().mono_ms, uncommitted(group.view(), ownership));
        if let Some(flow) = self.flows.get(group.id, tp, member_id) {
            let waited_ms = flow.silent_ms(now_ms);
            // It has outlasted the poll interval and is still a member, so its commits are not those of single batches.
            if flow.cap().is_some_and(batch_cap::BatchCap::is_lifted) {
                self.flows.end_batch_limit(group.id);
            }
            self.note_batch(group, member_id, waited_ms);
        }
        let queue = self.queues.get_mut(group.id, member_id);
        let was_withheld = queue.is_some_and(|queue| queue.committed(now_ms, tp, before, after));
        self.estimators.report(now_ms, group.id, member_id, |estimator| {
            estimator.committed(now_ms, before.saturating_sub(after));
            if was_withheld {
                estimator.withheld(now_ms);
            }
        });
        let pace = self.estimators.pace(group.id, member_id);
        let flow = self.flows.get_or_start(now_ms, group.id, tp, member_id, pace);
        flow.committed(now_ms, before, after, pace);
        if let Some(reached) = reached {
            self.gaps.committed((group.id, tp), (member_id, to), reached);
        }
        ownership.grant_pending(group, tp);
    }

    /// Measures a member's progress by a commit that is about to be stored for an unsplit partition.
    pub(super) fn unsplit_commit(
        &mut self,
        group: &GroupEdit<'_, '_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) {
        let (view, now_ms, topics) = (group.view(), group.now().mono_ms, group.topics());
        // A member that is alone is measured too, so that the first newcomer need not wait for that.
        if view.member(member_id).is_none() {
            return;
        }
        let between = |from: Offset, to: Offset| topics.records_between(tp.0, tp.1, from, to);
        let left = between(offset.max(0), topics.log_end(tp.0, tp.1));
        let has_progress = !matches!(view.cursor(tp), Some(Cursor::Plain(before)) if offset <= before.offset);
        let estimator = self.estimators.get(view.id, member_id);
        let busy_ms = estimator.and_then(|estimator| estimator.busy_ms(now_ms));
        // A member that has caught up may only have waited for enough records to commit.
        if let Some(waited_ms) = busy_ms.filter(|_| has_progress && left > 0) {
            self.note_batch(group, member_id, waited_ms);
        }
        let log_start = topics.log_start(tp.0, tp.1);
        self.estimators.report(now_ms, view.id, member_id, |estimator| {
            estimator.commit_leaves(now_ms, left);
            match view.cursor(tp) {
                None => estimator.committed_first(now_ms, between(log_start, offset), left),
                Some(Cursor::Plain(before)) if offset > before.offset => {
                    // A member works through what it has fetched, deleted or not. But its first commit, and one that
                    // reaches the log start, may follow an offset reset.
                    let is_overtaken = offset < log_start && estimator.commits().last_ms.is_some();
                    let records = if is_overtaken {
                        offset.abs_diff(before.offset.max(0))
                    } else {
                        between(before.offset, offset)
                    };
                    estimator.committed(now_ms, records);
                    if view.sharers(tp).is_some() {
                        estimator.committed_to_revoke();
                    }
                }
                Some(_) => {}
            }
        });
    }

    /// Notes that a member has got other partitions. None of their records are processed yet.
    pub(super) fn assignment_changed(
        &mut self,
        group: &GroupEdit<'_, '_>,
        member_id: &str,
        before: &Current,
    ) {
        if let Some(state) = group.view().member(member_id) {
            let now_ms = group.now().mono_ms;
            let is_interrupted = state.current.partitions() != before.partitions();
            self.estimators.report(now_ms, group.id, member_id, |estimator| {
                estimator.assigned(now_ms);
                if is_interrupted {
                    estimator.interrupted(now_ms);
                }
            });
            if is_interrupted && let Some(queue) = self.queues.get_mut(group.id, member_id) {
                queue.interrupted();
            }
        }
    }

    /// Forgets the estimator of a static member's former process.
    pub(super) fn member_replaced(&mut self, group: &str, old: &str) {
        self.estimators.forget_member(group, old);
        self.batches.forget_member(group, old);
    }

    /// Forgets a member that was removed. Its first uncommitted records may become suspects. `due_ms` is
    /// when it left or timed out.
    pub(super) fn member_removed(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        member_id: &str,
        held: &Current,
        session_expired: bool,
        due_ms: u64,
    ) {
        let (view, now_ms) = (group.view(), group.now().mono_ms);
        // With a dead-letter topic, `watch_failures` has noted one departure from all its partitions.
        if group.topics().dead_letter_limit(view.id).is_none() {
            for tp in held.partitions() {
                if let Some(departure) =
                    self.departure(view, ownership, due_ms, tp, member_id, session_expired)
                {
                    self.suspects.member_left(now_ms, view.id, &departure);
                }
            }
        }
        self.estimators.forget_member(view.id, member_id);
        self.batches.forget_member(view.id, member_id);
        self.gaps.forget_member(view.id, member_id);
        self.last_offsets.forget_member(view.id, member_id);
    }

    /// Updates what the cursors know of processed and deleted records, widens the windows of members that do not
    /// commit, advances the searches for slow records, and wakes the fetches that may read more now. Runs before each planning round.
    pub(crate) fn review(&mut self, group: &mut GroupEdit<'_, '_>, ownership: &mut Ownership) {
        self.last_offsets.review(group, ownership);
        deleted_records::save_all_searched(group, ownership);
        let (id, now_ms) = (group.id, group.now().mono_ms);
        let mut woken = Vec::new();
        for (tp, split, live) in ownership.splits(group.view()) {
            let has_room = self.flows.review(now_ms, id, tp, (split, live), &self.estimators);
            let may_read_on = self
                .suspects
                .review(now_ms, id, tp, (split, live), &self.estimators);
            if has_room || may_read_on {
                woken.push(tp);
            }
        }
        group.effects().moved.extend(woken);
    }

    /// Notes which responses are limited until the next planning round.
    pub(crate) fn limit_fetches(&mut self, group: &GroupEdit<'_, '_>, snapshot: &Snapshot) {
        self.slow_start.observe(group, snapshot);
        self.flows.note_settings(group.id, snapshot);
        self.flows.note_backlog(group.id, snapshot);
        self.queues.observe(group.id, snapshot);
        self.gaps.review(group.view());
    }

    /// Starts and ends the waits for the commits of members that have to revoke.
    pub(crate) fn review_draining(
        &mut self,
        group: &GroupEdit<'_, '_>,
        assignment: &Plan,
        ownership: &Ownership,
        is_planned: &dyn Fn(&str) -> bool,
    ) {
        self.draining
            .review(group, assignment, &self.estimators, ownership, is_planned);
    }

    /// Returns the median of the microseconds that a record takes the members of a group.
    pub(crate) fn record_us(&self, audience: Audience, group: &str) -> Option<u64> {
        self.estimators.usual_speed(audience, group).map(Speed::record_us)
    }

    /// Returns the records that the members of a group are known to work on.
    pub(crate) fn confirmed_backlog(&self, now_ms: u64, group: &str) -> Option<u64> {
        self.estimators.confirmed_backlog(now_ms, group)
    }

    /// Returns after how many milliseconds without a commit a member is stalled, by the longest recent call in its group.
    pub(crate) fn stall_after_ms(&self, audience: Audience, now_ms: u64, group: &str) -> Option<u64> {
        let wait_ms = self.estimators.recent_wait_ms(audience, now_ms, group)?;
        Some(stall_after_ms(Some(wait_ms)))
    }

    /// Notes the state in which the planner sees a member, and returns what is known of its work.
    pub(super) fn observe_member(
        &mut self,
        now_ms: u64,
        group: &str,
        member_id: &str,
        state: MemberState,
        work: Work,
    ) -> &Estimator {
        if self.draining.includes(group, member_id) {
            self.estimators
                .report(now_ms, group, member_id, |estimator| estimator.withheld(now_ms));
        }
        self.estimators.observe(now_ms, group, member_id, state, work)
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.barrier_free.forget_split(group, tp);
        self.flows.forget_split(group, tp);
        self.gaps.forget_split(group, tp);
        self.last_offsets.forget_split(group, tp);
        self.suspects.retain(group, |search| {
            search.is_for_letter || !search.suspects.contains_key(&tp)
        });
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.estimators.forget_group(group);
        self.barriers.forget_group(group);
        self.barrier_free.forget_group(group);
        self.flows.forget_group(group);
        self.batches.forget_group(group);
        self.queues.forget_group(group);
        self.gaps.forget_group(group);
        self.last_offsets.forget_group(group);
        self.suspects.retain(group, |search| search.is_for_letter);
        self.slow_start.forget_group(group);
        self.draining.forget_group(group);
        for pacer in self
            .pacers
            .get_mut(group)
            .into_iter()
            .flat_map(BTreeMap::values_mut)
        {
            pacer.forget_readers();
        }
    }
}

#[cfg(test)]
impl Delivery {
    pub(super) fn flows_mut(&mut self) -> &mut FlowControl {
        &mut self.flows
    }
}
