//! What a group does at a [`Barrier`]: its slices wait there, merge, and may be split again after it.
//!
//! ```text
//! slice 1  ---------|
//! slice 2  ---------| merge |-- barrier --| split |------
//! slice 3  ---------|                             |------
//! ```
//!
//! Order does not depend on this module: the engine ends each read at a barrier, and the cursor keeps slots from passing
//! one that is uncommitted. This module lets the records flow again, and prevents splits that would soon have to end. It
//! hears of barriers from fetches and from the planner's counts, so a restart loses nothing.

mod merge;
mod suspended;

use std::collections::BTreeMap;

use super::message_types::MessageTypes;
use crate::cursor::{ChainState, SliceId};
use crate::elastic::caveats::keyless_hint;
use crate::elastic::ownership::Ownership;
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::slot_schemes::{key_check, slot_scheme};
use crate::elastic::{Mode, Reading, Snapshot};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::TopicId;
use crate::limits::BARRIER_WORK_MS;
use crate::ordering::{Barrier, BarrierCause, KeyCheck, SlotScheme};
pub(crate) use suspended::SuspendedKeys;

/// The barriers of all groups. Moments are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    partitions: PartitionMap<PartitionBarriers>,
    pub(crate) messages: MessageTypes,
}

#[derive(Debug, Default)]
struct PartitionBarriers {
    /// The first one that the group is not known to have passed.
    next: Option<Barrier>,
    /// The slice chains that have been delivered all their records before one.
    waiting: BTreeMap<SliceId, Wait>,
    /// The sum of the chains' positions while all of them wait, and since when it is that.
    progress: Option<(i128, u64)>,
    hold: Option<Hold>,
    /// Whether the slices have merged for `next`. Their positions may be far before it.
    has_merged: bool,
    /// The clause for operators, if the latest review has kept it with one member.
    kept_whole: Option<String>,
}

#[derive(Debug)]
struct Wait {
    barrier: Barrier,
    fetched_ms: u64,
}

/// The latest time for which a partition is kept with one member.
#[derive(Debug)]
struct Hold {
    cause: BarrierCause,
    /// Whether it began soon after the one before. It then outlasts its barrier, since more are likely to come.
    is_repeated: bool,
    /// `None` while its barrier is ahead.
    until_ms: Option<u64>,
}

impl Barriers {
    /// Notes that a read for a chain has ended at a barrier.
    pub(crate) fn reached(
        &mut self,
        group: GroupView<'_>,
        tp: TopicPartition,
        chain: SliceId,
        barrier: &Barrier,
        now_ms: u64,
    ) {
        self.found(group, tp, barrier);
        let wait = Wait {
            barrier: barrier.clone(),
            fetched_ms: now_ms,
        };
        let state = self.partitions.get_or_default(group.id, tp);
        state.waiting.insert(chain, wait);
    }

    /// Notes barriers that a member may have been delivered, and gives them to its cursor.
    pub(crate) fn delivered(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        tp: TopicPartition,
        slice: SliceId,
        span: &Barrier,
    ) {
        ownership.edit_cursor(group, tp, |edit| edit.note_barriers(slice, span));
        let view = group.view();
        let is_recall = ownership.split(view, tp).is_some_and(|(split, live)| {
            split
                .chain_with(slice)
                .is_some_and(|(chain, _)| live.is_blind(chain))
        });
        let mut span = span.clone();
        if is_recall {
            // A recall reaches far beyond what was delivered.
            span.offsets.end = span.offsets.start.saturating_add(1);
        }
        self.found(view, tp, &span);
        Barrier::extend(&mut self.partitions.get_or_default(group.id, tp).next, span);
    }

    fn found(&mut self, group: GroupView<'_>, tp: TopicPartition, barrier: &Barrier) {
        if let Some(split) = group.split_cursor(tp) {
            self.note_message(group.id, tp, split.slot_scheme(), barrier);
        }
        self.partitions.get_or_default(group.id, tp).learn(barrier);
    }

    fn note_message(&mut self, group: &str, tp: TopicPartition, scheme: &SlotScheme, barrier: &Barrier) {
        if let (BarrierCause::Message(message), Some(key)) = (&barrier.cause, scheme.ordering_key()) {
            self.messages.note(group, tp.0, key, message);
        }
    }

    /// Returns the barrier at which the slices of a partition have to stop, if one is known.
    pub(crate) fn ahead_of_slices(&self, group: GroupView<'_>, tp: TopicPartition) -> Option<&Barrier> {
        let state = self.partitions.get(group.id, tp)?;
        let waits = state
            .waiting
            .iter()
            .filter(|(chain, _)| is_read(group, tp, **chain));
        let reached = waits.map(|(_, wait)| &wait.barrier);
        let first = reached.min_by_key(|barrier| barrier.offsets.start);
        first.or(state.next.as_ref().filter(|_| is_shared(group, tp)))
    }

    /// Iterates over the partitions of a topic that one member has to read for now.
    pub(crate) fn kept_whole(&self, group: &str, topic: TopicId) -> impl Iterator<Item = TopicPartition> {
        let partitions = self.partitions.of_topic(group, topic);
        partitions
            .filter(|(_, state)| state.kept_whole.is_some())
            .map(|(tp, _)| tp)
    }

    /// Returns whether a member has been delivered all its records of a partition before a barrier.
    pub(crate) fn is_waiting(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
        let found = self
            .partitions
            .get(group.id, tp)
            .zip(group.held_chain(tp, member_id));
        found.is_some_and(|(state, (chain, _))| state.waiting.contains_key(&chain))
    }

    /// Returns the partitions of a group that one member has to read for now, each with the clause for operators.
    pub(crate) fn holds(&self, group: &str) -> Vec<(TopicPartition, String)> {
        let partitions = self.partitions.of_group(group);
        Vec::from_iter(partitions.filter_map(|(tp, state)| Some((tp, state.kept_whole.clone()?))))
    }

    /// Learns from the planner's counts, forgets what is passed, and finds the partitions that a split would not
    /// help. `counted` gives the first barrier of each cause in a partition.
    pub(in crate::elastic) fn review(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        counted: &dyn Fn(TopicPartition, &SlotScheme) -> Vec<Barrier>,
        record_us: Option<u64>,
        snapshot: &Snapshot,
    ) {
        let view = group.view();
        let topics = group.topics();
        let may_split = |topic| {
            let found = snapshot.topics.get(&topic);
            found.is_some_and(|found| found.settings.mode == Mode::Slices)
        };
        self.messages.retain(view.id, may_split);
        let mut found = Vec::new();
        for tp in counted_partitions(snapshot).filter(|tp| may_split(tp.0)) {
            let scheme = slot_scheme(view, topics, tp);
            let lowest = ownership.positions(view).lowest(tp);
            for barrier in counted(tp, &scheme) {
                if Some(barrier.offsets.end) >= lowest
                    && !is_skipped(view, tp, &barrier)
                    && check_of(group, ownership, tp).stops_at(&barrier.cause)
                {
                    self.note_message(view.id, tp, &scheme, &barrier);
                    found.push((tp, barrier));
                }
            }
        }
        let known = self.partitions.of_group(view.id).map(|(tp, _)| tp);
        let all = known.chain(found.iter().map(|(tp, _)| *tp));
        let checks = BTreeMap::from_iter(all.map(|tp| (tp, check_of(group, ownership, tp))));
        let now_ms = snapshot.now.mono_ms;
        for (&tp, check) in &checks {
            let state = self.partitions.get_or_default(view.id, tp);
            let start = topics.log_start(tp.0, tp.1);
            let lowest = ownership.positions(view).lowest(tp).unwrap_or(start).max(start);
            let holds = |barrier: &Barrier| {
                check.stops_at(&barrier.cause)
                    && !is_skipped(view, tp, barrier)
                    && barrier.offsets.start < topics.log_end(tp.0, tp.1)
            };
            let suspended = SuspendedKeys::of(view, ownership, tp);
            // A client may commit a record when it begins it, so only a later commit shows that a barrier is done.
            let is_done = |barrier: &Barrier| {
                barrier.offsets.end < lowest
                    || (suspended.as_ref().is_some_and(|keys| keys.are_past(barrier))
                        && Some(barrier.offsets.end) < SuspendedKeys::lowest_of_others(view, ownership, tp))
            };
            let passes = |chain: SliceId, barrier: &Barrier| {
                let chain = view.split_cursor(tp).and_then(|split| split.chain(chain));
                let found = suspended.as_ref().zip(chain);
                found.is_some_and(|(keys, chain)| keys.let_pass(&chain.tail().pieces.slots(), barrier))
            };
            state.next.take_if(|next| !holds(next) || is_done(next));
            state.has_merged &= state.next.is_some();
            state.hold.take_if(|hold| !check.stops_at(&hold.cause));
            state.waiting.retain(|chain, wait| {
                let barrier = &wait.barrier;
                is_read(view, tp, *chain)
                    && holds(barrier)
                    && start < barrier.offsets.end
                    && !passes(*chain, barrier)
            });
            for (_, barrier) in found.iter().filter(|(of, _)| *of == tp) {
                state.learn(barrier);
            }
            let Some(topic) = snapshot.topics.get(&tp.0) else {
                continue;
            };
            let is_near = state.next.as_ref().is_some_and(|next| {
                let before = topics.records_between(tp.0, tp.1, lowest, next.offsets.start.max(lowest));
                match record_us.filter(|_| topic.settings.adaptive.split_records) {
                    Some(record_us) => before.saturating_mul(record_us) / 1_000 < BARRIER_WORK_MS,
                    None => before < topic.settings.split_min_remaining,
                }
            });
            // A merged partition has two sharers while it changes its owner, and must not be spread again then.
            let cause = state.review_hold(state.has_merged || (is_near && !is_shared(view, tp)), now_ms);
            let cause = cause.filter(|_| topic.partitions.contains_key(&tp.1));
            state.kept_whole = cause.map(|cause| refusal(view.id, cause, &slot_scheme(view, topics, tp)));
        }
        self.partitions.retain(view.id, |tp, state| {
            snapshot.topics.contains_key(&tp.0) && !state.is_empty()
        });
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        self.partitions.remove_group(group);
        self.messages.retain(group, |_| false);
    }
}

impl PartitionBarriers {
    fn is_empty(&self) -> bool {
        self.next.is_none() && self.waiting.is_empty() && self.hold.is_none()
    }

    fn learn(&mut self, barrier: &Barrier) {
        let is_first = |next: &Barrier| barrier.offsets.start < next.offsets.start;
        if self.next.as_ref().is_none_or(is_first) {
            self.next = Some(barrier.clone());
        }
    }

    /// Begins or ends the hold. Returns its cause while it lasts.
    fn review_hold(&mut self, is_near: bool, now_ms: u64) -> Option<&BarrierCause> {
        let is_forgotten = |until_ms: u64| until_ms.saturating_add(BARRIER_WORK_MS) < now_ms;
        self.hold.take_if(|hold| hold.until_ms.is_some_and(is_forgotten));
        if let Some(next) = self.next.as_ref().filter(|_| is_near) {
            let before = self.hold.as_ref();
            self.hold = Some(Hold {
                cause: next.cause.clone(),
                is_repeated: before.is_some_and(|hold| hold.is_repeated || hold.until_ms.is_some()),
                until_ms: None,
            });
        } else if let Some(hold) = &mut self.hold {
            let longer_ms = if hold.is_repeated { BARRIER_WORK_MS } else { 0 };
            hold.until_ms.get_or_insert(now_ms.saturating_add(longer_ms));
        }
        let hold = self.hold.as_ref()?;
        hold.until_ms
            .is_none_or(|until_ms| now_ms < until_ms)
            .then_some(&hold.cause)
    }
}

fn check_of(group: &GroupEdit<'_, '_>, ownership: &Ownership, tp: TopicPartition) -> KeyCheck {
    let scheme = slot_scheme(group.view(), group.topics(), tp);
    key_check(group.id, group.topics(), ownership, tp.0, &scheme)
}

fn is_skipped(group: GroupView<'_>, tp: TopicPartition, barrier: &Barrier) -> bool {
    group.first_unskipped(tp, barrier.offsets.start) >= barrier.offsets.end
}

fn is_shared(group: GroupView<'_>, tp: TopicPartition) -> bool {
    group.sharers(tp).is_some_and(|sharers| sharers.len() > 1)
}

/// Returns whether a member holds a chain, and has not been asked to revoke it.
fn is_read(group: GroupView<'_>, tp: TopicPartition, chain: SliceId) -> bool {
    let found = group.split_cursor(tp).and_then(|split| split.chain(chain));
    found.is_some_and(|chain| {
        let sharing = group.sharers(tp).and_then(|sharers| sharers.get(chain.member()));
        chain.state() == ChainState::Held && sharing == Some(&Sharing::Holds)
    })
}

/// Iterates over the partitions of a snapshot whose records were counted.
fn counted_partitions(snapshot: &Snapshot) -> impl Iterator<Item = TopicPartition> {
    snapshot.topics.iter().flat_map(|(topic, view)| {
        let counted = view
            .partitions
            .iter()
            .filter(|(_, partition)| match &partition.reading {
                Reading::Plain(unsplit) => unsplit.counts.is_some(),
                Reading::Divided(split) => split.is_counted(),
            });
        counted.map(|(partition, _)| (*topic, *partition))
    })
}

/// Returns why a partition is with one member. It names no offset, so that the decision log has it once.
fn refusal(group: &str, cause: &BarrierCause, scheme: &SlotScheme) -> String {
    let order = "keep their order only while one member has the whole partition";
    match (cause, scheme.ordering_key()) {
        (BarrierCause::NoKey, None) => format!(
            "it has records without a key, which {order}; {}",
            keyless_hint(group)
        ),
        (BarrierCause::NoKey, Some(key)) => format!(
            "it has records without the ordering key {key}, which {order}; {}",
            keyless_hint(group)
        ),
        (BarrierCause::Message(_), _) => format!(
            "it has records of another Protobuf message, in which the ordering key {scheme} may mean something else. \
             They {order}; {}",
            keyless_hint(group)
        ),
        (BarrierCause::Unopened, _) => {
            "it has a batch that the broker cannot open, which one member has to read with \
             the whole partition; the batch is corrupt, or too large when it is decompressed"
                .to_owned()
        }
    }
}
