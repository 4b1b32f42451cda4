//! One lull of a set of siblings: which records are held back after it, and for how long.
//!
//! | records since the lull | another member | they are held back |
//! |---|---|---|
//! | fewer than `elastic.split.min.remaining` | has no partition | while they grow fast enough to become as many |
//! | as many or more | lacks this partition | until the planner has decided, and the owner has revoked |
//! | as many or more, in several topics | may still join the starting group | until the members are gathered |
//! | as many or more | would get a slice, but Kafka coordinates the group | until the node has taken it, and then as above |
//!
//! The first record of each unsplit sibling is delivered all the same, and its slot stays with the owner. So the
//! application shows before the split what it always does: whether it commits, and whether it stores an offset that it
//! seeks to at the next assignment.

use std::collections::BTreeMap;

use anabranch_wire::slot::Slot;

use crate::cursor::{Record, SliceOffset};
use crate::elastic::Handover;
use crate::elastic::clients::{Clients, Reason};
use crate::elastic::inference::Inference;
use crate::elastic::ownership::{Ownership, whole_owner};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::{Offset, TopicId};
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, SIBLING_BURST_MS, SIBLING_DECIDE_MS_MAX, SIBLING_HOLD_MS_MAX,
    SIBLING_LINGER_MS, SIBLING_SETTLE_MS,
};
use crate::slots::SlotSet;

/// A time at which the members had processed all that they were sent of some siblings.
#[derive(Debug, Default)]
pub(super) struct Lull {
    siblings: BTreeMap<TopicPartition, Sibling>,
    /// The topic whose thresholds hold for all.
    first: TopicId,
    /// It is the start of the group.
    is_start: bool,
    phase: Phase,
    /// Since when a node has wanted to take the group from Kafka for these records, in monotonic milliseconds.
    wanted_since_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Sibling {
    /// The group has no use for the records before this offset. `None` until the owner of a partition without a
    /// committed offset has shown where it starts.
    from: Option<Offset>,
    /// The group had yet to [show that it commits](has_committed) when the records were first asked for.
    lacked_commit: bool,
    /// The member that has asked for the records after the lull.
    reader: Option<String>,
    /// Whether a Fetch was allowed the record at `from`, and that record's slot once it has been read.
    is_first_offered: bool,
    first_slot: Option<Slot>,
}

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// No Fetch has found records.
    #[default]
    Quiet,
    /// Records are held back.
    Holding { since_ms: u64, stage: Stage },
    /// A split is decided. The members that lose slots get nothing until they have revoked.
    Moving { since_ms: u64 },
}

/// The state of records that are held back, as of the latest planning round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// They wait for more records, for members to join, or for their owner to fetch and commit its first ones.
    Collecting,
    /// The planner may split them.
    Ready,
}

/// How much a Fetch gets, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ration {
    #[default]
    All,
    FirstRecord,
    Nothing,
}

/// Everything that a lull is judged by.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) clients: &'a Clients,
    pub(crate) ownership: &'a Ownership,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) now_ms: u64,
}

impl Lull {
    /// Creates the lull at the start of a group, or else one at the ends of the logs. `siblings` are in the order of
    /// topic names.
    pub(super) fn new(
        group: GroupView<'_>,
        (ownership, topics): (&Ownership, &dyn Topics),
        siblings: &[TopicPartition],
        is_start: bool,
    ) -> Self {
        let sibling = |tp: TopicPartition| {
            let committed = ownership.positions(group).committed(tp);
            Sibling {
                from: if is_start {
                    committed
                } else {
                    Some(topics.log_end(tp.0, tp.1))
                },
                lacked_commit: !has_committed(group, ownership, tp),
                ..Sibling::default()
            }
        };
        Self {
            siblings: siblings.iter().map(|tp| (*tp, sibling(*tp))).collect(),
            first: siblings.first().map(|tp| tp.0).unwrap_or_default(),
            is_start,
            phase: Phase::Quiet,
            wanted_since_ms: None,
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.siblings.keys().copied()
    }

    /// Returns the state of the records, or `None` unless they are held back for a decision.
    pub(super) fn stage(&self) -> Option<Stage> {
        match self.phase {
            Phase::Holding { stage, .. } => Some(stage),
            Phase::Quiet | Phase::Moving { .. } => None,
        }
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.phase == Phase::Quiet
    }

    /// Returns whether a split has been decided since.
    pub(super) fn is_used(&self) -> bool {
        matches!(self.phase, Phase::Moving { .. })
    }

    /// Returns the slots of which the owner was sent a record.
    pub(super) fn begun_slots(&self) -> SlotSet {
        self.siblings.values().filter_map(|one| one.first_slot).collect()
    }

    /// Returns whether an offset is the one after the first record of a sibling, which was delivered by itself.
    pub(super) fn follows_first(&self, tp: TopicPartition, offset: Offset) -> bool {
        let sibling = self.siblings.get(&tp).filter(|one| one.is_first_offered);
        sibling.is_some_and(|one| one.from.map(|from| from + 1) == Some(offset))
    }

    /// Returns how much a member's Fetch gets, or `None` if the lull is over.
    pub(super) fn screen(
        &mut self,
        group: GroupView<'_>,
        around: Surroundings<'_>,
        member_id: &str,
        (tp, at): (TopicPartition, SliceOffset),
    ) -> Option<Ration> {
        let has_first = at.slice().is_none() && self.follows_first(tp, at.offset());
        let is_used = self.is_used();
        let sibling = self.siblings.get_mut(&tp)?;
        let has_offset = around.ownership.positions(group).committed(tp).is_some();
        // The owner may have read the partition on a connection that the broker did not recognise.
        if sibling.from.is_none() && has_offset {
            return is_used.then_some(Ration::All);
        }
        let from = *sibling.from.get_or_insert(at.offset());
        if at.slice().is_none() && at.offset() != from && !has_first {
            return is_used.then_some(Ration::All);
        }
        if around.topics.log_end(tp.0, tp.1) <= from + Offset::from(has_first) {
            return Some(Ration::All);
        }
        if sibling.reader.replace(member_id.to_owned()).is_none() {
            sibling.lacked_commit = !has_committed(group, around.ownership, tp);
        }
        let was_quiet = self.is_quiet();
        if was_quiet {
            self.phase = Phase::Holding {
                since_ms: around.now_ms,
                stage: Stage::Collecting,
            };
        }
        if self.is_over(group, around) || (was_quiet && !self.may_be_split(group, around)) {
            return None;
        }
        if is_used {
            let sharing = group.sharers(tp).and_then(|sharers| sharers.get(member_id));
            return Some(if sharing == Some(&Sharing::Yields) {
                Ration::Nothing
            } else {
                Ration::All
            });
        }
        if has_first || !self.may_offer_first(group, around) {
            return Some(Ration::Nothing);
        }
        self.siblings.get_mut(&tp)?.is_first_offered = true;
        Some(Ration::FirstRecord)
    }

    /// Notes the record that a Fetch with [`Ration::FirstRecord`] gets.
    pub(super) fn first_read(&mut self, tp: TopicPartition, record: Record) {
        let is_first = self.follows_first(tp, record.offset + 1);
        if let Some(sibling) = self.siblings.get_mut(&tp).filter(|_| is_first) {
            sibling.first_slot = Some(record.slot);
        }
    }

    /// Returns the siblings whose first record has had to wait, and need not any more.
    pub(super) fn firsts_due(&self, group: GroupView<'_>, around: Surroundings<'_>) -> Vec<TopicPartition> {
        let waiting = self
            .siblings
            .iter()
            .filter(|(_, one)| one.reader.is_some() && !one.is_first_offered);
        let due = waiting.filter(|_| self.may_offer_first(group, around));
        due.map(|(tp, _)| *tp).collect()
    }

    /// Returns whether there are records after the lull that the planner may not split yet.
    pub(super) fn is_early(&self, group: GroupView<'_>, around: Surroundings<'_>) -> bool {
        !self.is_used() && self.records(around.topics) > 0 && !self.is_ready(group, around)
    }

    /// Finds whether the planner may split the records now. It deals the idle members among the partitions that it
    /// may split, so these wait a while for each other: `any_early` says that one of the group is not ready.
    pub(super) fn update_stage(&mut self, group: GroupView<'_>, around: Surroundings<'_>, any_early: bool) {
        let Phase::Holding { since_ms, .. } = self.phase else {
            return;
        };
        let left_ms = self
            .held_until_ms(group, around, since_ms)
            .saturating_sub(around.now_ms);
        let is_ready = self.is_ready(group, around) && (!any_early || left_ms <= SIBLING_DECIDE_MS_MAX / 2);
        let stage = if is_ready { Stage::Ready } else { Stage::Collecting };
        self.phase = Phase::Holding { since_ms, stage };
    }

    /// Notes that the planner splits the siblings.
    pub(super) fn split(&mut self, now_ms: u64) {
        if !self.is_used() {
            self.phase = Phase::Moving { since_ms: now_ms };
        }
    }

    /// Notes that the planner would split the records, once the group is taken from Kafka.
    pub(super) fn await_takeover(&mut self, now_ms: u64) {
        if self.stage() == Some(Stage::Ready) {
            self.wanted_since_ms.get_or_insert(now_ms);
        }
    }

    /// Notes a new target assignment. A member that has revoked for the takeover must ask for the records again.
    pub(super) fn assigned(&mut self, group: GroupView<'_>) {
        if self.wanted_since_ms.is_some() && self.stage().is_some() {
            for (tp, one) in &mut self.siblings {
                one.reader.take_if(|id| !group.is_owner(*tp, id));
            }
        }
    }

    pub(super) fn is_over(&self, group: GroupView<'_>, around: Surroundings<'_>) -> bool {
        if Inference::of(group, around.topics).is_none() {
            return true;
        }
        let has_moved = |(tp, one): (&TopicPartition, &Sibling)| {
            let committed = around.ownership.positions(group).committed(*tp);
            let committed = committed.filter(|_| !group.is_split(*tp));
            committed.is_some_and(|at| Some(at) != one.from && !self.follows_first(*tp, at))
        };
        match self.phase {
            Phase::Quiet => self.siblings.iter().any(has_moved),
            Phase::Holding { since_ms, .. } => {
                self.siblings.iter().any(has_moved)
                    || around.now_ms >= self.held_until_ms(group, around, since_ms)
            }
            Phase::Moving { since_ms } => {
                let mut sharers = self.partitions().filter_map(|tp| group.sharers(tp)).flatten();
                !sharers.any(|(_, sharing)| *sharing == Sharing::Yields)
                    || around.now_ms >= since_ms.saturating_add(SIBLING_HOLD_MS_MAX)
            }
        }
    }

    /// Counts the records since the lull, in all siblings.
    fn records(&self, topics: &dyn Topics) -> u64 {
        let each = self.siblings.iter().map(|(tp, one)| one.records(topics, *tp));
        each.fold(0, u64::saturating_add)
    }

    fn with_records<'a>(
        &'a self,
        topics: &'a dyn Topics,
    ) -> impl Iterator<Item = (TopicPartition, &'a Sibling)> {
        let all = self.siblings.iter().map(|(tp, one)| (*tp, one));
        all.filter(move |(tp, one)| one.records(topics, *tp) > 0)
    }

    /// Returns whether the group could be split at all, and only at a lull.
    fn may_be_split(&self, group: GroupView<'_>, around: Surroundings<'_>) -> bool {
        let is_eligible = |tp: TopicPartition| {
            let why_not = around.clients.eligibility(around.topics, group, tp.0).err();
            // Members that start together ask for their offsets one after the other.
            why_not.is_none_or(|why| self.is_start && why.reason == Reason::NeverAsks)
        };
        let revokes = |tp: TopicPartition| around.topics.handover(group.id, tp.0) == Handover::Revoke;
        !group.state.is_some_and(|state| state.paused)
            && self.partitions().any(revokes)
            && self.partitions().all(is_eligible)
    }

    /// Returns whether no sibling is split. The application of one that is has shown its habits before.
    fn is_unsplit(&self, group: GroupView<'_>) -> bool {
        self.partitions().all(|tp| !group.is_split(tp))
    }

    /// Returns whether the unsplit siblings are with the member that the assignor has chosen.
    fn has_settled_owner(&self, group: GroupView<'_>) -> bool {
        self.partitions()
            .all(|tp| group.is_split(tp) || !whole_owner(group, tp).1)
    }

    fn may_offer_first(&self, group: GroupView<'_>, around: Surroundings<'_>) -> bool {
        matches!(self.phase, Phase::Holding { since_ms, .. } if around.now_ms >= self.gathered_ms(group, around, since_ms))
            && self.is_unsplit(group)
            && self.has_settled_owner(group)
    }

    /// Returns whether the records are a backlog that has settled, and their owner waits for them in every sibling.
    fn is_ready(&self, group: GroupView<'_>, around: Surroundings<'_>) -> bool {
        let Phase::Holding { since_ms, .. } = self.phase else {
            return false;
        };
        let is_unsplit = self.is_unsplit(group);
        let is_awaited = |(tp, one): (TopicPartition, &Sibling)| {
            one.reader.as_ref().is_some_and(|id| group.is_owner(tp, id))
                && (one.first_slot.is_some() || !is_unsplit)
                && has_committed(group, around.ownership, tp)
        };
        around.now_ms >= self.settled_ms(group, around, since_ms)
            && self.records(around.topics) >= around.topics.elastic(group.id, self.first).split_min_remaining
            && self.has_settled_owner(group)
            && self.with_records(around.topics).all(is_awaited)
    }

    /// Returns until when the records are held back without a decision, if no more come and no member joins.
    fn held_until_ms(&self, group: GroupView<'_>, around: Surroundings<'_>, since_ms: u64) -> u64 {
        if let Some(wanted_ms) = self.wanted_since_ms {
            return wanted_ms.saturating_add(SIBLING_HOLD_MS_MAX);
        }
        let threshold = around.topics.elastic(group.id, self.first).split_min_remaining;
        let records = self.records(around.topics);
        let has_idle_member = group.members().any(|state| state.target.is_empty());
        if records < threshold {
            let earned_ms = records.saturating_mul(SIBLING_BURST_MS) / threshold;
            return match has_idle_member {
                true => since_ms.saturating_add(SIBLING_LINGER_MS + earned_ms),
                false => 0,
            };
        }
        let is_with_all = self.partitions().any(|(topic, partition)| {
            let mut targets = group.members().map(|state| state.target.get(&topic));
            targets.all(|target| target.is_some_and(|target| target.contains(&partition)))
        });
        let needs_commit = self.with_records(around.topics).any(|(_, one)| one.lacked_commit);
        // Only a member without any partition is worth the wait for a commit by a timer.
        if is_with_all || (needs_commit && !has_idle_member) {
            return self.gathered_ms(group, around, since_ms);
        }
        let commit_ms = if needs_commit {
            COMMIT_INTERVAL_ASSUMED_MS
        } else {
            0
        };
        self.settled_ms(group, around, since_ms)
            .saturating_add(commit_ms + SIBLING_DECIDE_MS_MAX)
    }

    /// Returns from when on the planner may decide.
    fn settled_ms(&self, group: GroupView<'_>, around: Surroundings<'_>, since_ms: u64) -> u64 {
        let gathered_ms = self.gathered_ms(group, around, since_ms);
        gathered_ms.max(since_ms).saturating_add(SIBLING_SETTLE_MS)
    }

    /// Returns until when further members of a starting group are waited for. Records in only one topic need not
    /// wait, since they can be split at any time.
    fn gathered_ms(&self, group: GroupView<'_>, around: Surroundings<'_>, since_ms: u64) -> u64 {
        if !self.is_start || self.with_records(around.topics).count() < 2 {
            return 0;
        }
        let until_ms = around.ownership.siblings().starting_until_ms(group.id);
        until_ms.min(since_ms.saturating_add(SIBLING_HOLD_MS_MAX))
    }
}

/// Returns whether a group has committed in a partition. While Kafka coordinates it, that must have been through the node.
fn has_committed(group: GroupView<'_>, ownership: &Ownership, tp: TopicPartition) -> bool {
    ownership.positions(group).committed(tp).is_some()
        && group.passed().is_none_or(|passed| passed.has_committed)
}

impl Sibling {
    /// Counts the records since the lull; all if it is not known where the owner starts.
    fn records(&self, topics: &dyn Topics, (topic, partition): TopicPartition) -> u64 {
        let from = self.from.unwrap_or_else(|| topics.log_start(topic, partition));
        topics.records_from(topic, partition, from)
    }
}
