//! The model Kafka's coordinator: static members of the classic protocol, and committed offsets.

use std::collections::BTreeMap;

use anabranch_core::ids::TopicId;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_groups::{DescribedGroup, DescribedGroupMember};
use anabranch_wire::msg::join_group::JoinGroupResponseMember;
use anabranch_wire::msg::offset_commit::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use anabranch_wire::msg::offset_fetch::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use anabranch_wire::msg::*;
use bytes::Bytes;

use super::logs::Logs;
use super::{NODES_GROUP, Ticket, code, named, partition, topic};
use crate::oracle::commits::Key;
use crate::oracle::moves::GROUP;
use crate::run::Ctx;
use crate::sights::Sight;

#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Option<String>,
}

#[derive(Default)]
struct Member {
    id: String,
    metadata: Bytes,
    assignment: Bytes,
    session_ms: u64,
    heard_ms: u64,
    /// Its JoinGroup or SyncGroup that waits, by the group's phase.
    waiting: Option<Ticket>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Joining,
    Syncing,
    Stable,
}

#[derive(Default)]
struct Group {
    /// By instance id. The first is the leader.
    members: BTreeMap<String, Member>,
    generation: i32,
    phase: Phase,
}

impl Group {
    /// Finds the sender of a request, and renews its session.
    fn member(
        &mut self,
        ctx: &Ctx<'_>,
        instance: Option<&String>,
        id: &str,
        generation: i32,
    ) -> Result<&mut Member, ErrorCode> {
        match instance.and_then(|instance| self.members.get_mut(instance)) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.id != id => Err(ErrorCode::FencedInstanceId),
            Some(_) if generation != self.generation => Err(ErrorCode::IllegalGeneration),
            Some(member) => {
                member.heard_ms = ctx.world.elapsed_ms();
                Ok(member)
            }
        }
    }

    fn check_not(&self, phase: Phase) -> Result<(), ErrorCode> {
        if self.phase == phase {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    fn begin_rebalance(&mut self, ctx: &mut Ctx<'_>) {
        if std::mem::take(&mut self.phase) == Phase::Syncing {
            self.end_syncs(ctx, ErrorCode::RebalanceInProgress);
        }
    }

    fn end_syncs(&mut self, ctx: &mut Ctx<'_>, error: ErrorCode) {
        for member in self.members.values_mut() {
            if let Some(ticket) = member.waiting.take() {
                member.heard_ms = ctx.world.elapsed_ms();
                ticket.respond(
                    &SyncGroupResponse {
                        error_code: error.code(),
                        assignment: member.assignment.clone(),
                        ..Default::default()
                    },
                    ctx,
                );
            }
        }
    }

    /// Responds to the joins that wait: at once in a stable group, and otherwise when all members have joined.
    fn end_joins(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::Joining {
            if self.members.values().any(|member| member.waiting.is_none()) {
                return;
            }
            (self.generation, self.phase) = (self.generation + 1, Phase::Syncing);
        }
        let all = Vec::from_iter(self.members.values().map(|member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            metadata: member.metadata.clone(),
            ..Default::default()
        }));
        for (index, member) in self.members.values_mut().enumerate() {
            let Some(ticket) = member.waiting.take() else {
                continue;
            };
            member.heard_ms = ctx.world.elapsed_ms();
            let response = JoinGroupResponse {
                generation_id: self.generation,
                leader: all[0].member_id.clone(),
                skip_assignment: self.phase == Phase::Stable,
                member_id: member.id.clone(),
                members: if index == 0 { all.clone() } else { Vec::new() },
                ..Default::default()
            };
            ticket.respond(&response, ctx);
        }
    }

    fn remove(&mut self, ctx: &mut Ctx<'_>, is_removed: impl Fn(&str, &Member) -> bool) {
        if self
            .members
            .extract_if(.., |instance, member| is_removed(instance, member))
            .count()
            > 0
        {
            self.begin_rebalance(ctx);
            self.end_joins(ctx);
        }
    }
}

#[derive(Default)]
pub(crate) struct Groups {
    all: BTreeMap<String, Group>,
    commits: BTreeMap<Key, Commit>,
    /// The moving group has its direct consumer as a member.
    pub(crate) has_direct_member: bool,
    /// The service account may not commit for the moving group's topic.
    pub(crate) rejects_commits: bool,
}

impl Groups {
    fn group(&mut self, id: &str) -> &mut Group {
        self.all.entry(id.to_owned()).or_default()
    }

    /// Returns whether a group has no placeholder.
    pub(crate) fn is_free(&self, group: &str) -> bool {
        self.all.get(group).is_none_or(|group| group.members.is_empty())
    }

    pub(crate) fn committed(&self, key: &Key) -> Option<&Commit> {
        self.commits.get(key)
    }

    pub(crate) fn store(&mut self, key: Key, commit: Commit) {
        self.commits.insert(key, commit);
    }

    pub(super) fn delete(&mut self, key: &Key) {
        self.commits.remove(key);
    }

    pub(crate) fn remove(&mut self, ctx: &mut Ctx<'_>, group: &str, instance: &str) {
        self.group(group).remove(ctx, |other, _| other == instance);
    }

    /// Removes the members whose sessions are over.
    pub(crate) fn expire(&mut self, ctx: &mut Ctx<'_>) {
        let now_ms = ctx.world.elapsed_ms();
        for group in self.all.values_mut() {
            group.remove(ctx, |_, member| {
                member.waiting.is_none() && now_ms >= member.heard_ms + member.session_ms
            });
        }
    }

    pub(super) fn join(&mut self, ctx: &mut Ctx<'_>, request: JoinGroupRequest, ticket: Ticket) {
        let is_taken = request.group_id == GROUP && self.has_direct_member;
        let (group, instance) = (
            self.group(&request.group_id),
            request.group_instance_id.unwrap_or_default(),
        );
        let admitted = match request.member_id.as_str() {
            _ if is_taken => Err(ErrorCode::InconsistentGroupProtocol),
            "" => Ok(format!("{instance}-{}", ctx.world.step())),
            id => group
                .member(ctx, Some(&instance), id, group.generation)
                .map(|_| id.to_owned()),
        };
        ctx.world.trace(format_args!(
            "kafka: {instance} joins {}: {admitted:?}",
            request.group_id
        ));
        let Ok(id) = admitted else {
            return ticket.respond(
                &JoinGroupResponse {
                    error_code: code(&admitted),
                    ..Default::default()
                },
                ctx,
            );
        };
        // A static member that replaces its predecessor causes no rebalance.
        if !(request.member_id.is_empty()
            && group.phase == Phase::Stable
            && group.members.contains_key(&instance))
        {
            group.begin_rebalance(ctx);
        }
        let member = group.members.entry(instance).or_default();
        (member.id, member.waiting) = (id, Some(ticket));
        member.metadata = request.protocols[0].metadata.clone();
        member.session_ms = request.session_timeout_ms.unsigned_abs().into();
        group.end_joins(ctx);
    }

    pub(super) fn sync(&mut self, ctx: &mut Ctx<'_>, request: SyncGroupRequest, ticket: Ticket) {
        let group = self.group(&request.group_id);
        let (phase, instance) = (
            group.check_not(Phase::Joining),
            request.group_instance_id.as_ref(),
        );
        match group
            .member(ctx, instance, &request.member_id, request.generation_id)
            .and_then(|member| phase.map(|()| member))
        {
            Ok(member) => member.waiting = Some(ticket),
            Err(error) => {
                return ticket.respond(
                    &SyncGroupResponse {
                        error_code: error.code(),
                        ..Default::default()
                    },
                    ctx,
                );
            }
        }
        for one in request.assignments {
            if let Some(member) = group
                .members
                .values_mut()
                .find(|member| member.id == one.member_id)
            {
                (member.assignment, group.phase) = (one.assignment, Phase::Stable);
            }
        }
        if group.phase == Phase::Stable {
            group.end_syncs(ctx, ErrorCode::None);
        }
    }

    pub(super) fn heartbeat(&mut self, ctx: &Ctx<'_>, request: &HeartbeatRequest) -> HeartbeatResponse {
        let (group, instance) = (self.group(&request.group_id), request.group_instance_id.as_ref());
        let known = group
            .member(ctx, instance, &request.member_id, request.generation_id)
            .map(drop);
        HeartbeatResponse {
            error_code: code(&known.and(group.check_not(Phase::Joining))),
            ..Default::default()
        }
    }

    pub(super) fn leave(&mut self, ctx: &mut Ctx<'_>, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        let (group, id) = (&request.group_id, &request.members[0].member_id);
        ctx.world.trace(format_args!("kafka: {id} leaves {group}"));
        if group != NODES_GROUP {
            ctx.saw(Sight::GivenBack);
        }
        self.group(group).remove(ctx, |_, member| member.id == *id);
        LeaveGroupResponse::default()
    }

    pub(super) fn describe(&mut self, id: &str) -> DescribeGroupsResponse {
        let direct = (id == GROUP && self.has_direct_member).then_some(None);
        let instances = self.group(id).members.keys().cloned().map(Some).chain(direct);
        let members = Vec::from_iter(instances.map(|group_instance_id| DescribedGroupMember {
            group_instance_id,
            ..Default::default()
        }));
        let group_state = if members.is_empty() { "Empty" } else { "Stable" }.to_owned();
        DescribeGroupsResponse {
            groups: vec![DescribedGroup {
                group_state,
                members,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    pub(super) fn commit(
        &mut self,
        ctx: &mut Ctx<'_>,
        logs: &Logs,
        request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let (id, generation) = (&request.group_id, request.generation_id_or_member_epoch);
        let allowed = if id == GROUP && self.rejects_commits {
            ctx.saw(Sight::MirrorRejected);
            Err(ErrorCode::TopicAuthorizationFailed)
        } else if generation < 0 && self.is_free(id) && !(id == GROUP && self.has_direct_member) {
            Ok(())
        } else {
            let (group, instance) = (self.group(id), request.group_instance_id.as_ref());
            let known = group
                .member(ctx, instance, &request.member_id, generation)
                .map(drop);
            known.and(group.check_not(Phase::Syncing))
        };
        let topics = request.topics.into_iter().map(|sent| {
            let partitions = sent.partitions.into_iter().map(|one| {
                let tp = allowed.and(partition(
                    topic(ctx, &sent.name, TopicId(sent.topic_id)),
                    one.partition_index,
                ));
                let commit = Commit {
                    offset: one.committed_offset,
                    leader_epoch: one.committed_leader_epoch,
                    metadata: one.committed_metadata,
                };
                ctx.world
                    .trace(format_args!("kafka: {id} commits {commit:?}: {tp:?}"));
                if let Ok(tp) = tp {
                    let key = (id.clone(), tp);
                    if generation < 0 {
                        ctx.oracle.reset_in_kafka(&key);
                    } else {
                        ctx.oracle.mirrored(&key, logs.resume_at(tp, &commit));
                    }
                    self.store(key, commit);
                }
                OffsetCommitResponsePartition {
                    partition_index: one.partition_index,
                    error_code: code(&tp),
                }
            });
            OffsetCommitResponseTopic {
                partitions: partitions.collect(),
                name: sent.name,
                topic_id: sent.topic_id,
            }
        });
        OffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    pub(super) fn offsets(&self, ctx: &Ctx<'_>, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let (group, mut asked) = (request.group_id, BTreeMap::<String, Vec<i32>>::new());
        if let Some(topics) = request.topics {
            asked.extend(
                topics
                    .into_iter()
                    .map(|topic| (topic.name, topic.partition_indexes)),
            );
        } else {
            for (_, (id, index)) in self.commits.keys().filter(|key| key.0 == group) {
                if let Some(topic) = topic(ctx, "", *id) {
                    asked.entry(topic.name.to_owned()).or_default().push(*index);
                }
            }
        }
        let topics = asked.into_iter().map(|(name, indexes)| {
            let partitions = indexes.into_iter().map(|partition_index| {
                let tp = named(ctx, &name, partition_index).ok();
                let commit = tp.and_then(|tp| self.committed(&(group.clone(), tp)));
                OffsetFetchResponsePartition {
                    partition_index,
                    committed_offset: commit.map_or(-1, |commit| commit.offset),
                    committed_leader_epoch: commit.map_or(-1, |commit| commit.leader_epoch),
                    metadata: commit.and_then(|commit| commit.metadata.clone()),
                    error_code: 0,
                }
            });
            OffsetFetchResponseTopic {
                partitions: partitions.collect(),
                name,
            }
        });
        OffsetFetchResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}
