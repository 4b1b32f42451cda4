//! OffsetCommit: who may move a group's cursors.
//!
//! Who may commit depends on the group (behaviour of Kafka's `validateOffsetCommit` of each kind of group):
//! - no members, or suspended ones that have stopped: anybody without a generation (tools, consumers that assign themselves);
//! - broker assigns: a member at its present epoch for anything; at an older one for partitions that it already
//!   held then (KIP-1251). Between a classic member's JoinGroup and SyncGroup its clients still work in the former
//!   generation, so that one is good, too, as long as nobody else holds the partition;
//! - a client leads: a member at the group's generation, except between the join phase and the leader's plan.
//!
//! Whoever was expelled is unknown, and its late commit changes nothing. But a group without members takes that
//! commit if it has no epoch, as Java's has after its member was fenced. Its slice offsets are rejected even then: they
//! say nothing of the other slices. After the reset of a suspended group, [`super::reset_fences`] blocks further commits.

use anabranch_wire::ErrorCode;

use super::find;
use super::reset_fences::{StaleOffset, blocked_error};
use crate::cursor::{Cursor, Fault, Plain, SliceOffset};
use crate::group::api::{Caller, CommitAnswer, CommitPartition, OffsetCommit, TopicRef};
use crate::group::client_assigned::Phase;
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Committer, Hooks, Rebalance};
use crate::group::model::change::GroupChange;
use crate::group::state::{ConsumerGroup, Kind};
use crate::group::step::{Effects, Step};
use crate::group::timers::{TimerKey, TimerKind};
use crate::group::topics::{TopicView, Topics};
use crate::ids::{Now, Offset, TopicId};
use crate::limits::reached;

/// Members of the consumer protocol may commit from this version on: the field then means a member epoch.
const MEMBER_EPOCH_SINCE: i16 = 9;

/// What a commit may touch.
#[derive(Clone, Copy, Debug)]
pub(super) enum Right {
    /// Everything.
    All,
    /// What the member held at this older epoch already.
    HeldAt(i32),
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles OffsetCommit. An error that concerns the sender stands at every partition, and nothing is stored;
    /// one that concerns a partition stands there alone.
    pub(crate) fn commit(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &OffsetCommit,
    ) -> (CommitAnswer, Effects) {
        let mut step = Step::new(now, topics);
        let is_reset = request.generation_or_epoch < 0
            && request.member_id.is_empty()
            && self.has_members(&request.group_id)
            && self.has_stopped(&request.group_id);
        let right = self
            .check_offsets_group(topics, &request.group_id)
            .and_then(|()| {
                if is_reset {
                    Ok(Right::All)
                } else {
                    self.may_commit(request)
                }
            })
            .and_then(|right| self.check_held(topics, request, right));
        if let Err(error) = right {
            return (self.reject(&mut step, request, error), step.effects);
        }
        self.commit_keeps_session(&step, request);
        self.seen(&mut step, caller, &request.group_id, &request.member_id);
        let committer = Committer {
            member_id: &request.member_id,
            epoch: request.generation_or_epoch,
            group_has_members: self.has_members(&request.group_id) && !is_reset,
            is_transactional: false,
        };
        let is_former_member = !committer.group_has_members
            && self.is_from_member(caller, &request.group_id, &request.member_id);
        let is_of_member = committer.group_has_members || is_former_member;
        let mut blocked = None;
        let (mut cursors, mut rebalance) = (Vec::new(), Rebalance::NotNeeded);
        let mut answer = Vec::with_capacity(request.topics.len().min(64));
        for (topic, partitions) in &request.topics {
            let found = find(topics, topic);
            let mut answered = Vec::with_capacity(partitions.len().min(64));
            let mut reset = Vec::new();
            for partition in partitions {
                let mut error = self.check_partition(found, topic, partition);
                if error.is_ok() && is_former_member && SliceOffset::has_slice(partition.offset) {
                    error = ErrorCode::UnknownMemberId;
                }
                if let (true, Some(found)) = (error.is_ok(), found) {
                    let key = (found.id, partition.partition);
                    if is_of_member
                        && let Some(stale) = self.screen_offset(&mut step, request, key, partition.offset)
                    {
                        if stale == StaleOffset::Late {
                            let view = self.model.view(&request.group_id);
                            error = *blocked.get_or_insert_with(|| blocked_error(view, topics, request));
                        }
                        answered.push((partition.partition, error));
                        continue;
                    }
                    if !is_of_member {
                        self.kept_offsets.reset(self.model.view(&request.group_id), key);
                    }
                    let mut plain = to_plain(now, request, partition);
                    let mut group = self.model.edit(&mut step, &request.group_id);
                    if !committer.group_has_members {
                        plain.offset = self.hooks.offset_of_tool(&mut group, key, plain.offset);
                    }
                    let offset = plain.offset;
                    match self
                        .hooks
                        .commit_offset(&mut group, committer, key, &plain, &mut rebalance)
                    {
                        Some(handled) => error = handled,
                        None => cursors.push((found.id, partition.partition, Cursor::Plain(plain))),
                    }
                    if error.is_ok() && !committer.group_has_members {
                        reset.push((partition.partition, offset));
                        self.reset_fences.reset(self.model.view(&request.group_id), key);
                    }
                }
                answered.push((partition.partition, error));
            }
            if let Some(found) = found {
                self.model
                    .edit(&mut step, &request.group_id)
                    .note_reset(found.name, &reset);
            }
            answer.push((topic.clone(), answered));
        }
        if !cursors.is_empty() {
            let group = request.group_id.clone();
            let partitions: Vec<_> = cursors
                .iter()
                .map(|(topic, partition, _)| (*topic, *partition))
                .collect();
            self.record(&mut step, GroupChange::Cursors { group, cursors });
            self.supersede_pending(&mut step, &request.group_id, &partitions);
        }
        if is_of_member {
            self.renew_offsets(&mut step, &request.group_id, &succeeded(topics, &answer));
        }
        if rebalance == Rebalance::Needed {
            self.rebalance(&mut step, &request.group_id);
        }
        self.settle_new_readers(&mut step);
        (answer, step.effects)
    }

    /// Returns whether a commit is that of a present or former member. Some clients forget their member id with their epoch.
    pub(crate) fn is_from_member(&self, caller: &Caller, group: &str, member_id: &str) -> bool {
        !member_id.is_empty() || self.hooks.has_carried_member(caller, group)
    }

    /// Gives a group without members an unsplit cursor at `offset`, with the metadata of its last commit.
    pub(crate) fn reset_cursor(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        key: (TopicId, i32),
        offset: Offset,
    ) {
        let before = self.model.view(group).cursor(key);
        let plain = Plain {
            offset,
            leader_epoch: -1,
            commit_ms: step.now.wall_ms,
            ..before.map_or_else(Plain::default, |cursor| cursor.outside_view(None))
        };
        let committer = Committer {
            member_id: "",
            epoch: -1,
            group_has_members: false,
            is_transactional: false,
        };
        let (mut edit, mut rebalance) = (self.model.edit(step, group), Rebalance::NotNeeded);
        let handled = self
            .hooks
            .commit_offset(&mut edit, committer, key, &plain, &mut rebalance);
        if handled.is_none() {
            let (group, cursors) = (group.to_owned(), vec![(key.0, key.1, Cursor::Plain(plain))]);
            self.record(step, GroupChange::Cursors { group, cursors });
        }
        if rebalance == Rebalance::Needed {
            self.rebalance(step, group);
        }
    }

    /// Gives all partitions an error, except those in which the hooks take the commit of a member that has just left.
    fn reject(&mut self, step: &mut Step<'_>, request: &OffsetCommit, error: ErrorCode) -> CommitAnswer {
        let mut answer = answer_all(request, error);
        if error != ErrorCode::UnknownMemberId
            || !request.member_id.is_empty()
            || request.generation_or_epoch < 0
        {
            return answer;
        }
        let mut group = self.model.edit(step, &request.group_id);
        for ((topic, partitions), (_, answered)) in request.topics.iter().zip(&mut answer) {
            let Some(topic) = find(group.topics(), topic).map(|topic| topic.id) else {
                continue;
            };
            for (one, (_, code)) in partitions.iter().zip(answered) {
                if self
                    .hooks
                    .commit_without_member(&mut group, (topic, one.partition), one.offset)
                {
                    *code = ErrorCode::None;
                }
            }
        }
        answer
    }

    /// Whether the sender may commit at all.
    pub(super) fn may_commit(&self, request: &OffsetCommit) -> Result<Right, ErrorCode> {
        let group = request.group_id.as_str();
        let epoch = request.generation_or_epoch;
        if self.is_barrier_occupied(group) {
            return self.may_commit_at_barrier(request);
        }
        let Some(found) = self.model.groups().get(group) else {
            return match epoch {
                ..0 if self.has_room_for(group) => Ok(Right::All),
                ..0 => Err(ErrorCode::GroupMaxSizeReached),
                _ if request.version >= MEMBER_EPOCH_SINCE => Err(ErrorCode::GroupIdNotFound),
                _ => Err(ErrorCode::IllegalGeneration),
            };
        };
        if epoch < 0 && found.is_empty() {
            return Ok(Right::All);
        }
        match &found.kind {
            Kind::Consumer(consumer) => may_commit_to_consumer(consumer, request),
            Kind::Simple | Kind::Classic(_) => Err(ErrorCode::UnknownMemberId),
        }
    }

    fn may_commit_at_barrier(&self, request: &OffsetCommit) -> Result<Right, ErrorCode> {
        let Some(barrier) = self.barriers.get(&request.group_id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        if request.generation_or_epoch < 0 && barrier.phase == Phase::Empty {
            return Ok(Right::All);
        }
        if request.generation_or_epoch < 0 && request.member_id.is_empty() && request.instance_id.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        barrier.check_generation(
            &request.member_id,
            request.instance_id.as_deref(),
            request.generation_or_epoch,
        )?;
        if barrier.phase == Phase::Syncing {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(Right::All)
    }

    /// An older epoch must have held every partition it commits to, or the whole request is refused, as in Kafka.
    pub(super) fn check_held(
        &self,
        topics: &dyn Topics,
        request: &OffsetCommit,
        right: Right,
    ) -> Result<(), ErrorCode> {
        let Right::HeldAt(epoch) = right else {
            return Ok(());
        };
        let (group, id) = (request.group_id.as_str(), request.member_id.as_str());
        let Some(consumer) = self.consumer(group) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let Some(state) = consumer.members.get(id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let refusal = if state.member.is_classic() {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::StaleMemberEpoch
        };
        let joins = state.member.is_classic()
            && epoch == state.current.previous_epoch
            && self
                .timers
                .get(&TimerKey::new(group, id, TimerKind::Sync))
                .is_some();
        for (topic, partitions) in &request.topics {
            let Some(topic) = find(topics, topic) else {
                continue;
            };
            for partition in partitions.iter().map(|partition| partition.partition) {
                let held = consumer
                    .held_since(id, topic.id, partition)
                    .is_some_and(|since| since <= epoch);
                let unowned = !consumer.owners.contains_key(&(topic.id, partition));
                let accepted = held || (joins && unowned);
                if !accepted && !self.planted.is(Fault::OlderEpochUnchecked) {
                    return Err(refusal);
                }
            }
        }
        Ok(())
    }

    /// A classic member's commit counts as a sign of life, as in Kafka, whoever assigns.
    fn commit_keeps_session(&mut self, step: &Step<'_>, request: &OffsetCommit) {
        let now = step.now;
        let Some(barrier) = self.barriers.get(&request.group_id) else {
            return self.classic_member_committed(step, &request.group_id, &request.member_id);
        };
        if let Some(player) = barrier.members.get(&request.member_id) {
            let at = now
                .mono_ms
                .saturating_add(crate::group::coordinator::to_ms(player.seat.session_timeout_ms));
            self.timers.set(
                TimerKey::new(&request.group_id, &request.member_id, TimerKind::Session),
                at,
            );
        }
    }

    pub(super) fn check_partition(
        &self,
        found: Option<TopicView<'_>>,
        topic: &TopicRef,
        partition: &CommitPartition,
    ) -> ErrorCode {
        let Some(found) = found else {
            return match topic {
                TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition,
                TopicRef::Id(_) => ErrorCode::UnknownTopicId,
            };
        };
        let length = partition.metadata.as_ref().map_or(0, String::len);
        if !(0..found.partitions).contains(&partition.partition) {
            ErrorCode::UnknownTopicOrPartition
        } else if reached::COMMIT_METADATA_BYTES_MAX.when(length > self.settings.offset_metadata_bytes_max) {
            ErrorCode::OffsetMetadataTooLarge
        } else {
            ErrorCode::None
        }
    }
}

/// The rules for members of a group that the broker assigns.
fn may_commit_to_consumer(consumer: &ConsumerGroup, request: &OffsetCommit) -> Result<Right, ErrorCode> {
    if let Some(instance) = &request.instance_id {
        let holder = consumer
            .instances
            .get(instance)
            .ok_or(ErrorCode::UnknownMemberId)?;
        let is_classic = consumer
            .members
            .get(holder)
            .is_some_and(|state| state.member.is_classic());
        if *holder != request.member_id {
            // Clients of the consumer protocol do not expect to be told that they are fenced here.
            return Err(if is_classic {
                ErrorCode::FencedInstanceId
            } else {
                ErrorCode::UnknownMemberId
            });
        }
    }
    let state = consumer
        .members
        .get(&request.member_id)
        .ok_or(ErrorCode::UnknownMemberId)?;
    let is_classic = state.member.is_classic();
    if !is_classic && request.version < MEMBER_EPOCH_SINCE {
        return Err(ErrorCode::UnsupportedVersion);
    }
    match request.generation_or_epoch.cmp(&state.current.epoch) {
        std::cmp::Ordering::Equal => Ok(Right::All),
        std::cmp::Ordering::Less => Ok(Right::HeldAt(request.generation_or_epoch)),
        std::cmp::Ordering::Greater if is_classic => Err(ErrorCode::IllegalGeneration),
        std::cmp::Ordering::Greater => Err(ErrorCode::StaleMemberEpoch),
    }
}

/// Returns the partitions that have no error in a response.
fn succeeded(topics: &dyn Topics, answer: &CommitAnswer) -> Vec<(TopicId, i32)> {
    let known = answer
        .iter()
        .filter_map(|(topic, all)| Some((find(topics, topic)?.id, all)));
    let each =
        known.flat_map(|(topic, all)| all.iter().map(move |(number, error)| ((topic, *number), error)));
    each.filter(|(_, error)| error.is_ok())
        .map(|(tp, _)| tp)
        .collect()
}

pub(super) fn answer_all(request: &OffsetCommit, error: ErrorCode) -> CommitAnswer {
    let refused = |partition: &CommitPartition| (partition.partition, error);
    request
        .topics
        .iter()
        .map(|(t, partitions)| (t.clone(), partitions.iter().map(refused).collect()))
        .collect()
}

pub(super) fn to_plain(now: Now, request: &OffsetCommit, partition: &CommitPartition) -> Plain {
    Plain {
        offset: partition.offset,
        leader_epoch: partition.leader_epoch,
        metadata: partition.metadata.clone().unwrap_or_default(),
        commit_ms: now.wall_ms,
        expires_ms: (request.retention_ms >= 0).then(|| now.wall_ms.saturating_add(request.retention_ms)),
    }
}
