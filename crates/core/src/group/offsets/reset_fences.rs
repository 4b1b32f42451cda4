//! Keeps members from undoing the reset of a suspended group.
//!
//! Kafka resets only empty groups, so no member has records from before a reset. A suspended group keeps its members,
//! and one may finish an old batch at any later time. So after such a reset, no member's commit moves the partition
//! until the member has been assigned it again. From then on, [`super::kept_offsets`] protects the reset.
//!
//! The fences are volatile. A recovery may set more than there were, which can only repeat records.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::find;
use super::replay::ReplayLimit;
use crate::cursor::SliceOffset;
use crate::group::api::{Caller, OffsetCommit};
use crate::group::coordinator::GroupCoordinator;
use crate::group::history::{EventKind, History};
use crate::group::hooks::{Event, Hooks};
use crate::group::model::change::GroupChange;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::step::Step;
use crate::group::topics::Topics;
use crate::ids::Offset;

/// The fences of all groups that were reset while they were suspended.
#[derive(Debug, Default)]
pub(crate) struct ResetFences {
    groups: BTreeMap<String, Fence>,
}

#[derive(Debug, Default)]
struct Fence {
    /// The partitions that were reset.
    partitions: BTreeSet<TopicPartition>,
    /// The members from before the group continued, each with the partitions that it was assigned since their reset.
    members: BTreeMap<String, BTreeSet<TopicPartition>>,
    /// The partitions for which the log has told of a blocked commit.
    logged: BTreeSet<TopicPartition>,
}

impl ResetFences {
    /// Notes that a tool has set the offset of a partition.
    pub(in crate::group) fn reset(&mut self, group: GroupView<'_>, tp: TopicPartition) {
        if !group.brakes().is_suspended {
            return;
        }
        let fence = self.groups.entry(group.id.to_owned()).or_default();
        fence.partitions.insert(tp);
        fence.logged.remove(&tp);
        for state in group.members() {
            let assigned = fence.members.entry(state.member.member_id.clone()).or_default();
            assigned.remove(&tp);
        }
    }

    /// Follows the members of a group and their assignments.
    pub(in crate::group) fn on_event(&mut self, group: GroupView<'_>, event: Event<'_>) {
        let Some(fence) = self.groups.get_mut(group.id) else {
            return;
        };
        match event {
            // It may be a process that has lost its former member id.
            Event::Joined { member_id, .. } if group.brakes().is_suspended => {
                fence.members.entry(member_id.to_owned()).or_default();
            }
            Event::AssignmentChanged { member_id, .. } => {
                if let Some((assigned, state)) = fence.members.get_mut(member_id).zip(group.member(member_id))
                {
                    assigned.extend(state.current.partitions());
                }
            }
            Event::MemberReplaced { old, new } => {
                if let Some(assigned) = fence.members.remove(old) {
                    fence.members.insert(new.to_owned(), assigned);
                }
            }
            Event::MemberRemoved { member_id, .. } => {
                fence.members.remove(member_id);
                if fence.members.is_empty() && !group.brakes().is_suspended {
                    self.forget_group(group.id);
                }
            }
            Event::Recording(GroupChange::Gone { .. }) => self.forget_group(group.id),
            _ => {}
        }
    }

    /// Returns whether a member's commit must not move a partition. The id is empty if the request names no member.
    pub(in crate::group) fn blocks(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        // The reset has ended all slices, so their offsets move nothing anyway.
        let fence = self.groups.get(group.id).filter(|fence| {
            fence.partitions.contains(&tp) && !SliceOffset::has_slice(offset) && group.passed().is_none()
        });
        fence.is_some_and(|fence| match fence.members.get(member_id) {
            Some(assigned) => !assigned.contains(&tp) && !group.is_owner(tp, member_id),
            None => group.brakes().is_suspended && group.member(member_id).is_none(),
        })
    }

    /// Notes a blocked commit, and returns whether it is the first for that partition since its reset.
    pub(in crate::group) fn note_blocked(&mut self, group: &str, tp: TopicPartition) -> bool {
        self.groups
            .get_mut(group)
            .is_some_and(|fence| fence.logged.insert(tp))
    }

    /// Sets the fences that a group may have had before a restart or a move.
    pub(crate) fn recover(&mut self, group: GroupView<'_>, topics: &dyn Topics) {
        let mut members = BTreeMap::from_iter(group.members().map(|state| {
            let assigned = BTreeSet::from_iter(state.current.partitions());
            (state.member.member_id.clone(), assigned)
        }));
        let committed = group.state.into_iter().flat_map(|state| state.cursors.keys());
        let mut partitions = BTreeSet::from_iter(committed.copied());
        if !group.brakes().is_suspended {
            let history = group.model.histories().get(group.id);
            let history = history.filter(|history| !members.is_empty() && history.contains(EventKind::Reset));
            let mut reset = BTreeSet::new();
            let mut has_continued = false;
            let mut newcomers = BTreeSet::new();
            for event in history.into_iter().flat_map(History::events).rev() {
                match event.kind {
                    // With a topic, the entry is about an ordering key.
                    EventKind::Pause if event.topic.is_empty() => has_continued = true,
                    EventKind::Join if !has_continued => drop(newcomers.insert(event.member)),
                    EventKind::Reset if has_continued => {
                        reset.extend(topics.by_name(&event.topic).map(|topic| topic.id));
                    }
                    _ => {}
                }
            }
            partitions.retain(|tp| reset.contains(&tp.0));
            members.retain(|id, _| !newcomers.contains(id));
        }
        if !partitions.is_empty() {
            let fence = Fence {
                partitions,
                members,
                ..Fence::default()
            };
            self.groups.insert(group.id.to_owned(), fence);
        }
    }

    pub(in crate::group) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

/// Why a member's offset does not move a partition that was reset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StaleOffset {
    /// The member repeats an old offset. That is no error: it would come again with every commit.
    Repeated,
    /// A batch has ended after the reset. It gets [`blocked_error`].
    Late,
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Returns why a member's offset must not be stored, or `None` if it may be.
    pub(super) fn screen_offset(
        &mut self,
        step: &mut Step<'_>,
        request: &OffsetCommit,
        tp: TopicPartition,
        offset: Offset,
    ) -> Option<StaleOffset> {
        let group = self.model.view(&request.group_id);
        let member_id = &request.member_id;
        // A member that was rewound to deleted records has come to the log start by its reset policy.
        let passes_only_deleted = || {
            let committed = group.cursor(tp).map(|cursor| cursor.outside_view(None).offset);
            committed < Some(offset) && offset <= step.topics.log_start(tp.0, tp.1)
        };
        // A node has screened a commit that Kafka has stored.
        let is_repeated = !member_id.is_empty()
            && group.passed().is_none()
            && self.kept_offsets.is_kept(group, member_id, tp, offset);
        let stale = if self.reset_fences.blocks(group, member_id, tp, offset) {
            let was_committed = self.kept_offsets.was_committed(group.id, tp, offset);
            let is_new = !was_committed && self.kept_offsets.note_late(group, tp, offset);
            match group.member(member_id) {
                Some(_) if was_committed => StaleOffset::Repeated,
                // A classic member rejoins at each error, so it is told only once.
                Some(state) if state.member.is_classic() && !is_new => StaleOffset::Repeated,
                _ => StaleOffset::Late,
            }
        } else if is_repeated && !passes_only_deleted() {
            StaleOffset::Repeated
        } else {
            self.kept_offsets.committed(group, member_id, tp, offset);
            return None;
        };
        if self.reset_fences.note_blocked(group.id, tp) {
            let topic = step.topics.by_id(tp.0).map_or("", |topic| topic.name);
            let text = format!(
                "offset {offset} of {topic}-{} is not stored: member {member_id} may have it from before the partition's reset",
                tp.1
            );
            step.warn(group.id, text);
        }
        Some(stale)
    }

    /// Notes a Fetch of the log, and returns its limit if it may be the beginning of the replay after a reset.
    pub(crate) fn replay_limit(
        &mut self,
        step: &Step<'_>,
        caller: &Caller,
        tp: TopicPartition,
        offset: Offset,
    ) -> Option<ReplayLimit> {
        self.kept_offsets.limit(&self.model, step, caller, tp, offset)
    }
}

/// Returns the response for the offsets of a commit that a fence blocks: Kafka's error for a stale commit.
///
/// Beside a partition that the member owns they are left out without an error, as leftover slice offsets are. An
/// application that never clears its map of offsets would otherwise fail at every commit, which it does not on
/// Kafka. The broker's log tells of them.
pub(super) fn blocked_error(group: GroupView<'_>, topics: &dyn Topics, request: &OffsetCommit) -> ErrorCode {
    let Some(state) = group.member(&request.member_id) else {
        return ErrorCode::UnknownMemberId;
    };
    let names_own_partition = request.topics.iter().any(|(topic, partitions)| {
        find(topics, topic).is_some_and(|topic| {
            partitions
                .iter()
                .any(|named| group.is_owner((topic.id, named.partition), &request.member_id))
        })
    });
    if names_own_partition {
        ErrorCode::None
    } else if state.member.is_classic() {
        ErrorCode::IllegalGeneration
    } else {
        ErrorCode::StaleMemberEpoch
    }
}
