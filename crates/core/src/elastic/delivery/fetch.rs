//! A Fetch of a slice offset: where it reads, how much it may return, and the reservation of what it returns.

use super::slow_records::Portion;
use super::{BarrierSearch, Delivery, Limiter, SuspendedKeys};
use crate::cursor::{
    Divided, Found, IdUse, Live, Position, ReadPlan, Recall, Record, Refusal, Reserved, SliceId, SliceOffset,
};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::ids::Offset;

/// What a Fetch of a slice offset is to do.
#[derive(Clone, Debug)]
pub enum SliceFetch {
    /// The offset is out of range: its slice id never named a slice here, or did so too long ago.
    Unknown,
    /// No data and no error: wait as for a log without new records.
    Silent,
    /// Read these records.
    Read(Box<SliceRead>),
    /// The member's window is full until it commits: wait as for a log without new records.
    Full(Box<SliceRead>),
}

/// The records to read for a Fetch of a slice offset.
#[derive(Clone, Debug)]
pub struct SliceRead {
    /// The group that the slice belongs to.
    pub group: String,
    /// Where to read, and which records.
    pub plan: ReadPlan,
    /// Most records in the response. Delivered records cannot move to another member, so their number is bounded.
    pub records_max: usize,
    /// The response ends below this offset although the slice goes on, during a search for a slow record.
    pub until: Option<Offset>,
    /// The earlier offsets that must have no barrier, unless the slice has all slots.
    pub search: Option<BarrierSearch>,
    /// The state of the split from which all this follows.
    pub revision: SplitRevision,
}

/// Tells the states of one split partition apart. It changes with the cursor and with the group's assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitRevision {
    cursor_version: u64,
    group_epoch: Option<i32>,
}

impl SplitRevision {
    pub(crate) fn of(group: GroupView<'_>, split: &Divided) -> Self {
        Self {
            cursor_version: split.version(),
            group_epoch: group.consumer().map(|consumer| consumer.epoch),
        }
    }
}

/// A range that must be read again after a restart.
#[derive(Clone, Debug)]
pub struct SliceRecall {
    /// The group.
    pub group: String,
    /// The topic and partition.
    pub key: TopicPartition,
    /// What to read.
    pub recall: Recall,
}

impl Delivery {
    /// Finds where a Fetch of a slice offset reads, and what bounds that read. Changes nothing.
    pub(crate) fn locate(
        &self,
        model: &Model,
        ownership: &Ownership,
        tp: TopicPartition,
        at: SliceOffset,
    ) -> (SliceFetch, Limiter) {
        let (Some(id), Some(pool)) = (at.slice(), model.slice_ids(tp)) else {
            return (SliceFetch::Unknown, Limiter::Position);
        };
        let group = match pool.get(id) {
            None => return (SliceFetch::Unknown, Limiter::Position),
            Some(IdUse::Retired { .. }) => return (SliceFetch::Silent, Limiter::Position),
            Some(IdUse::Taken { group }) => model.view(group),
        };
        let Some(split) = group.split_cursor(tp) else {
            return (SliceFetch::Silent, Limiter::Position);
        };
        ownership.positions(group).with_live(tp, |live| {
            let Found::Read(mut plan) = split.locate(live, id, at.offset()) else {
                return (SliceFetch::Silent, Limiter::Position);
            };
            if let Some(skipped) = group.skipped(tp) {
                // The search for barriers begins at the group's lowest position, which may be far before the read.
                plan.sieve.leave_out(skipped.iter().copied());
            }
            if let Some(keys) = SuspendedKeys::of(group, ownership, tp) {
                keys.open(&mut plan.sieve);
            }
            self.bounded(group, tp, (split, live), plan)
        })
    }

    /// Reserves the records that were read for a Fetch, up to `end`; see [`crate::cursor::Step::reserve`].
    pub(crate) fn reserve(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        tp: TopicPartition,
        plan: &ReadPlan,
        (records, end): (&[Record], Offset),
    ) -> Result<Reserved, Refusal> {
        let before = ownership.positions(group.view()).uncommitted(tp, plan.chain);
        let from = Position {
            slice: plan.slice,
            offset: plan.from,
        };
        let cursor = ownership.split(group.view(), tp);
        if cursor.is_some_and(|(split, live)| split.is_beyond_delivered(live, from)) {
            self.gaps.sought(group.id, (tp, plan.chain), from);
        }
        let is_at_commit =
            cursor.is_some_and(|cursor| self.last_offsets.reading((group.id, tp), cursor, plan));
        let reserved = ownership.edit_cursor(group, tp, |edit| {
            if is_at_commit {
                edit.note_unprocessed(plan.chain);
            }
            edit.reserve(plan, records, end)
        });
        // A reservation changes no member's slice, so it wakes no fetch.
        group.effects().moved.remove(&tp);
        let reserved = reserved.unwrap_or(Err(Refusal::Stale))?;
        let now_ms = group.now().mono_ms;
        if let Some(chain) = group
            .view()
            .split_cursor(tp)
            .and_then(|split| split.chain(plan.chain))
        {
            let delivered = records.partition_point(|record| record.offset < reserved.end);
            if delivered > 0 {
                self.estimators
                    .report(now_ms, group.id, chain.member(), |estimator| {
                        estimator.delivered(now_ms);
                    });
            }
            let pace = self.estimators.pace(group.id, chain.member());
            let limit = self.flows.batch_limit(group.id);
            let flow = self
                .flows
                .get_or_start(now_ms, group.id, tp, chain.member(), pace);
            flow.limit_batches(limit, plan.chain, pace);
            flow.delivered(now_ms, before, pace);
            flow.response_records = delivered as u64;
        }
        self.suspects.delivered(now_ms, group.id, tp, records);
        Ok(reserved)
    }

    /// Returns a read with its bounds, and the limiter that has set them.
    ///
    /// Records that the member was sent before do not count against it: the response was lost, or the client went
    /// back.
    fn bounded(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        (split, live): (&Divided, &Live),
        plan: ReadPlan,
    ) -> (SliceFetch, Limiter) {
        let revision = SplitRevision::of(group, split);
        let group = group.id;
        let member_id = split.chain(plan.chain).map_or("", |chain| chain.member());
        let pace = self.estimators.pace(group, member_id);
        let mut flow = self.flows.get_or_initial(group, tp, member_id, pace);
        flow.limit_batches(self.flows.batch_limit(group), plan.chain, pace);
        let is_repeated = split.is_repeated(live, &plan);
        let outstanding = match is_repeated {
            true => 0,
            false => split.outstanding(live, plan.chain),
        };
        let room = flow.capped_room(outstanding, self.flows.least_window(group, tp.0));
        // A member that commits its last offset can commit no more of the record at its position.
        let chain = split.chain(plan.chain);
        let chain = chain.filter(|_| self.last_offsets.commits_last(group, member_id));
        let last = chain.map(|chain| chain.position().offset);
        let is_uncommitted =
            |offset| !is_repeated && Some(offset) != last && split.is_in_hand(live, plan.chain, offset);
        let portion = self
            .suspects
            .portion((group, tp), &plan, pace.steady_interval_ms(), is_uncommitted);
        let (records_max, until, limiter) = match portion {
            Portion::Nothing => (0, None, Limiter::SlowRecord),
            Portion::Until(until) => (room, Some(until), Limiter::SlowRecord),
            Portion::All => (room, None, Limiter::Window),
        };
        let read = Box::new(SliceRead {
            group: group.to_owned(),
            search: self.barrier_free.search_before(group, tp, split, live, &plan),
            plan,
            records_max: usize::try_from(records_max).unwrap_or(usize::MAX),
            until,
            revision,
        });
        match records_max {
            0 => (SliceFetch::Full(read), limiter),
            _ => (SliceFetch::Read(read), limiter),
        }
    }
}

/// Gives a chain a fresh slice if its member went back while slots wait at its fence.
pub(crate) fn refresh_fenced(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    chain: SliceId,
) {
    let found = group.view().split_cursor(tp).and_then(|split| split.chain(chain));
    if found.is_some_and(|found| !found.transits().is_empty()) {
        ownership.edit_cursor(group, tp, |edit| edit.refresh(chain).ok());
    }
}

/// Remembers that a slice has no records up to `to`, so that the next Fetch need not scan that range.
pub(crate) fn note_searched(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    plan: &ReadPlan,
    to: Offset,
) {
    // An idle member asks again for each of its slices, several times a second.
    let split = ownership.split(group.view(), tp);
    if !split.is_some_and(|(split, live)| split.has_searched(live, plan, to)) {
        ownership.edit_cursor(group, tp, |edit| edit.memo(plan, to));
    }
}

/// Gives the cursor the records of a range that was read again after a restart.
pub(crate) fn recall_slice(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    wanted: &SliceRecall,
    records: &[Record],
) {
    let log_start = group.topics().log_start(wanted.key.0, wanted.key.1);
    // A cursor that has changed meanwhile has no use for them.
    ownership.edit_cursor(group, wanted.key, |edit| {
        edit.recall_deleted(&wanted.recall, log_start);
        edit.recall(&wanted.recall, records).ok()
    });
    ownership.grant_pending(group, wanted.key);
}
