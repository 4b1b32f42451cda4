//! Keeps the offsets that members remember from undoing the reset of a suspended group.
//!
//! Many applications keep a map of offsets, and commit all of it after each poll. On Kafka no such map outlives a reset.
//! Here an offset from before the reset is *kept*: a member's commit of exactly that offset is ignored, until the member
//! has committed another one. The beginning of its [replay](super::replay) gives it time for that.
//!
//! Kept offsets belong to the partition, because members get new ids when a node gives their group back to Kafka. They
//! are volatile, and a recovery takes them from the group's history. Ignoring a commit wrongly only repeats records.

use std::collections::{BTreeMap, BTreeSet};

use super::past_moves::PastMoves;
use super::replay::{Replay, ReplayLimit};
use crate::cursor::{Cursor, SliceOffset};
use crate::group::api::Caller;
use crate::group::history::{EventKind, History};
use crate::group::hooks::Event;
use crate::group::model::change::GroupChange;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::Member;
use crate::group::step::Step;
use crate::group::topics::Topics;
use crate::ids::{Offset, TopicId};

/// The kept offsets of all groups, and the commits that a reset would add to them.
#[derive(Debug, Default)]
pub(crate) struct KeptOffsets {
    /// By group and member: the latest commit in each partition that it has owned.
    latest: BTreeMap<String, BTreeMap<String, BTreeMap<TopicPartition, Offset>>>,
    groups: BTreeMap<String, ResetGroup>,
}

#[derive(Debug, Default)]
struct ResetGroup {
    partitions: BTreeMap<TopicPartition, ResetPartition>,
    /// Whether [`KeptOffsets::recall_latest`] has run.
    has_recalled: bool,
}

#[derive(Debug, Default)]
struct ResetPartition {
    /// The offsets that were committed before the reset.
    committed: BTreeSet<Offset>,
    /// The offsets of batches that ended after the reset: at most as many as there were members.
    late: BTreeSet<Offset>,
    replay: Replay,
    /// The members that have committed since the reset.
    moved_on: BTreeSet<String>,
}

fn unsplit_offset(group: GroupView<'_>, tp: TopicPartition) -> Option<Offset> {
    match group.cursor(tp)? {
        Cursor::Plain(plain) => Some(plain.offset),
        Cursor::Divided(_) => None,
    }
}

/// Returns the owner of an unsplit partition, if a Fetch may be its own.
fn owner_like<'a>(group: GroupView<'a>, caller: &Caller, tp: TopicPartition) -> Option<&'a Member> {
    let owner = &group.member(group.owners(tp)?.first()?)?.member;
    (owner.client_id == caller.client_id && owner.client_host == caller.host).then_some(owner)
}

impl ResetPartition {
    fn has(&self, offset: Offset) -> bool {
        self.committed.contains(&offset) || self.late.contains(&offset)
    }

    /// Iterates over the kept offsets after `offset`, ascending.
    fn after(&self, offset: Offset) -> impl Iterator<Item = Offset> {
        let kept = self.committed.union(&self.late).copied();
        kept.filter(move |kept| *kept > offset)
    }
}

impl KeptOffsets {
    fn partition(&self, group: &str, tp: TopicPartition) -> Option<&ResetPartition> {
        self.groups.get(group)?.partitions.get(&tp)
    }

    /// Returns whether a group has kept offsets.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Iterates over the topics in which a group with members has yet to reach a kept offset. A topic may come several times.
    pub(crate) fn replayed_topics(&self, group: GroupView<'_>) -> impl Iterator<Item = TopicId> {
        let has_members = group.members().next().is_some();
        let reset = self.groups.get(group.id).filter(|_| has_members);
        let partitions = reset.into_iter().flat_map(|reset| &reset.partitions);
        partitions.filter_map(move |(tp, partition)| {
            partition.after(unsplit_offset(group, *tp)?).next().map(|_| tp.0)
        })
    }

    /// Returns whether a member's offset may be one from before a reset, and would move the partition.
    pub(crate) fn is_kept(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        self.partition(group.id, tp).is_some_and(|partition| {
            partition.has(offset)
                && !partition.moved_on.contains(member_id)
                && unsplit_offset(group, tp) != Some(offset)
        })
    }

    /// Returns whether a group had committed an offset before the partition's reset.
    pub(super) fn was_committed(&self, group: &str, tp: TopicPartition, offset: Offset) -> bool {
        self.partition(group, tp)
            .is_some_and(|partition| partition.committed.contains(&offset))
    }

    /// Keeps the offset of a batch that has ended after the reset. Returns whether it is new.
    pub(super) fn note_late(&mut self, group: GroupView<'_>, tp: TopicPartition, offset: Offset) -> bool {
        let reset = self.groups.get_mut(group.id);
        let Some(partition) = reset.and_then(|reset| reset.partitions.get_mut(&tp)) else {
            return true;
        };
        if partition.late.contains(&offset) {
            return false;
        }
        if partition.late.len() >= group.members().count() {
            partition.late.pop_first();
        }
        partition.late.insert(offset)
    }

    /// Notes a member's commit that is about to take effect.
    pub(super) fn committed(
        &mut self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) {
        if group.member(member_id).is_none() {
            return;
        }
        let own = self
            .latest
            .get_mut(group.id)
            .and_then(|members| members.get_mut(member_id));
        if let Some(latest) = own.and_then(|own| own.get_mut(&tp)) {
            *latest = offset;
        } else if group.is_owner(tp, member_id) || group.brakes().is_suspended {
            let members = self.latest.entry(group.id.to_owned()).or_default();
            members
                .entry(member_id.to_owned())
                .or_default()
                .insert(tp, offset);
        }
        // A kept offset stays in the member's map, also while the group happens to be there.
        if let Some(reset) = self.groups.get_mut(group.id)
            && let Some(partition) = reset.partitions.get_mut(&tp)
            && !partition.moved_on.contains(member_id)
            && !(partition.has(offset) && unsplit_offset(group, tp) == Some(offset))
        {
            partition.moved_on.insert(member_id.to_owned());
        }
    }

    /// Notes that a tool is about to set the offset of a partition.
    pub(super) fn reset(&mut self, group: GroupView<'_>, tp: TopicPartition) {
        if !group.brakes().is_suspended {
            self.groups.remove(group.id);
            return;
        }
        if !self.groups.get(group.id).is_some_and(|reset| reset.has_recalled) {
            self.recall_latest(group);
        }
        let reset = self.groups.entry(group.id.to_owned()).or_default();
        reset.has_recalled = true;
        let partition = reset.partitions.entry(tp).or_insert_with(|| ResetPartition {
            committed: BTreeSet::from_iter(unsplit_offset(group, tp)),
            ..ResetPartition::default()
        });
        let members = self.latest.get(group.id).into_iter().flat_map(BTreeMap::values);
        let latest = members.filter_map(|own| own.get(&tp).copied());
        partition
            .committed
            .extend(latest.filter(|offset| !SliceOffset::has_slice(*offset)));
        partition.replay = Replay::default();
        partition.moved_on.clear();
    }

    /// Notes a Fetch of the log, and returns its limit if it may be that of an owner which begins a replay.
    pub(crate) fn limit(
        &mut self,
        model: &Model,
        step: &Step<'_>,
        caller: &Caller,
        tp: TopicPartition,
        offset: Offset,
    ) -> Option<ReplayLimit> {
        let limits = self.groups.iter_mut().filter_map(|(id, reset)| {
            let partition = reset.partitions.get_mut(&tp)?;
            let group = model.view(id);
            let position = unsplit_offset(group, tp)?;
            let member_id = &owner_like(group, caller, tp)?.member_id;
            if partition.moved_on.contains(member_id) {
                return None;
            }
            partition.after(position.max(offset)).next()?;
            // Such a Fetch gets an error, and its client begins again at the log start.
            if offset < step.topics.log_start(tp.0, tp.1) {
                return None;
            }
            partition
                .replay
                .of(member_id)
                .limit(caller.connection, offset, step.now.mono_ms)
        });
        limits.min()
    }

    /// Follows the members of a group.
    pub(in crate::group) fn on_event(&mut self, group: GroupView<'_>, event: Event<'_>) {
        match event {
            Event::MemberReplaced { old, new } if old != new => self.forget_member(group.id, old),
            Event::MemberRemoved { member_id, .. } => {
                self.forget_member(group.id, member_id);
                let is_last = group.members().all(|state| state.member.member_id == member_id);
                if is_last && !group.brakes().is_suspended && !group.is_returning() {
                    self.forget_group(group.id);
                }
            }
            Event::Recording(GroupChange::Gone { .. }) => self.forget_group(group.id),
            _ => {}
        }
    }

    fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(members) = self.latest.get_mut(group) {
            members.remove(member_id);
        }
        if let Some(reset) = self.groups.get_mut(group) {
            for partition in reset.partitions.values_mut() {
                partition.moved_on.remove(member_id);
            }
        }
    }

    pub(in crate::group) fn forget_group(&mut self, group: &str) {
        self.latest.remove(group);
        self.groups.remove(group);
    }

    /// Finds the kept offsets that a group may have had before a restart or a move.
    pub(in crate::group) fn recover(&mut self, group: GroupView<'_>, topics: &dyn Topics) {
        self.forget_group(group.id);
        let history = group.model.histories().get(group.id);
        let Some(history) = history.filter(|history| history.contains(EventKind::Reset)) else {
            return;
        };
        let mut moves = PastMoves::default();
        let mut reset = ResetGroup::default();
        for event in history.events() {
            moves.add(&event);
            if event.is_reset_by_tool()
                && let Some(topic) = topics.by_name(&event.topic)
            {
                for (tp, offset) in moves
                    .revoked
                    .values()
                    .flatten()
                    .filter(|(tp, _)| tp.0 == topic.id)
                {
                    reset.partitions.entry(*tp).or_default().committed.insert(*offset);
                }
            }
        }
        for (tp, partition) in &mut reset.partitions {
            let offsets = moves.assigned_at.get(tp).copied().zip(unsplit_offset(group, *tp));
            if offsets.is_some_and(|(start, position)| start != position) {
                partition
                    .moved_on
                    .extend(group.owners(*tp).into_iter().flatten().cloned());
            }
        }
        if !reset.partitions.is_empty() {
            self.groups.insert(group.id.to_owned(), reset);
        }
    }

    /// Adds the commits that members made before this process served their group.
    fn recall_latest(&mut self, group: GroupView<'_>) {
        let mut moves = PastMoves::default();
        for event in group
            .model
            .histories()
            .get(group.id)
            .into_iter()
            .flat_map(History::events)
        {
            moves.add(&event);
        }
        let members = self.latest.entry(group.id.to_owned()).or_default();
        for (id, mut offsets) in moves.revoked {
            offsets.extend(members.remove(&id).into_iter().flatten());
            members.insert(id, offsets);
        }
    }
}
