//! The model Kafka's coordinator: groups of both protocols, and committed offsets.

use std::collections::BTreeMap;

use anabranch_core::ids::TopicId;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_groups::{DescribedGroup, DescribedGroupMember};
use anabranch_wire::msg::offset_commit::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use anabranch_wire::msg::offset_fetch::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use anabranch_wire::msg::*;

use super::classic::{DIRECT, Group, Phase};
use super::consumers::Consumers;
use super::logs::Logs;
use super::{Ticket, code, named, partition, topic};
use crate::oracle::commits::Key;
use crate::oracle::moves::{GROUP, Protocol};
use crate::run::Ctx;
use crate::sights::Sight;

#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Option<String>,
}

#[derive(Default)]
pub(crate) struct Groups {
    all: BTreeMap<String, Group>,
    commits: BTreeMap<Key, Commit>,
    /// The moving group, while it has members of the consumer protocol.
    pub(super) consumers: Consumers,
    /// The service account may not commit for the moving group's topic.
    pub(crate) rejects_commits: bool,
}

impl Groups {
    fn group(&mut self, id: &str) -> &mut Group {
        self.all.entry(id.to_owned()).or_default()
    }

    /// Returns whether a group has no classic member.
    pub(crate) fn is_free(&self, group: &str) -> bool {
        self.all.get(group).is_none_or(|group| group.members.is_empty())
    }

    #[cfg(test)]
    pub(crate) fn generation(&self, group: &str) -> i32 {
        self.all[group].generation
    }

    /// Lets the moving group's direct consumer join, stay or leave. Returns whether it owns the partition.
    pub(crate) fn direct(&mut self, ctx: &mut Ctx<'_>, is_wanted: bool) -> bool {
        match ctx.oracle.moves.protocol {
            Protocol::Consumer => self.is_free(GROUP) && self.consumers.direct(ctx, is_wanted),
            other => self
                .group(GROUP)
                .direct(ctx, other.assignor().unwrap_or("range"), is_wanted),
        }
    }

    pub(super) fn consumer_heartbeat(
        &mut self,
        ctx: &mut Ctx<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let response = if self.is_free(GROUP) {
            self.consumers.heartbeat(ctx, request)
        } else {
            Err(ErrorCode::GroupIdNotFound)
        };
        ctx.world.trace(format_args!(
            "kafka: {} at {}: {response:?}",
            request.member_id, request.member_epoch
        ));
        response.unwrap_or_else(|error| ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        })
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
        self.consumers.expire(ctx);
        for group in self.all.values_mut() {
            group.remove(ctx, |_, member| {
                member.waiting.is_none() && now_ms >= member.heard_ms + member.session_ms
            });
        }
    }

    pub(super) fn join(&mut self, ctx: &mut Ctx<'_>, request: &JoinGroupRequest, ticket: Ticket) {
        let is_taken = request.group_id == GROUP && !self.consumers.is_empty();
        let protocols = Vec::from_iter(request.protocols.iter().map(|one| one.name.clone()));
        let name = request.group_instance_id.as_deref().unwrap_or("member");
        let fresh = format!("{name}-{}", ctx.world.step());
        let own_id = if request.member_id.is_empty() {
            &fresh
        } else {
            &request.member_id
        };
        let instance = request.group_instance_id.as_ref().unwrap_or(own_id).clone();
        let group = self.group(&request.group_id);
        let admitted = match request.member_id.as_str() {
            _ if is_taken || group.common(&protocols).is_none() => Err(ErrorCode::InconsistentGroupProtocol),
            "" => Ok(fresh),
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
        if request.group_id == GROUP && group.members.contains_key(DIRECT) {
            ctx.saw(Sight::JoinedBesideDirect);
        }
        // A static member that replaces its predecessor causes no rebalance.
        if !(request.member_id.is_empty()
            && group.phase == Phase::Stable
            && group.members.contains_key(&instance))
        {
            group.begin_rebalance(ctx);
        }
        let member = group.members.entry(instance).or_default();
        (member.id, member.waiting, member.protocols) = (id, Some(ticket), protocols);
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
        let (group, mut response) = (&request.group_id, LeaveGroupResponse::default());
        for id in request.members.iter().map(|member| &member.member_id) {
            ctx.world.trace(format_args!("kafka: {id} leaves {group}"));
            if id.starts_with("anabranch-") {
                ctx.saw(Sight::GivenBack);
            }
            self.group(group).remove(ctx, |_, member| member.id == *id);
            response.members.push(leave_group::MemberResponse {
                member_id: id.clone(),
                ..Default::default()
            });
        }
        response
    }

    pub(super) fn describe(&mut self, id: &str) -> DescribeGroupsResponse {
        let has_consumers = id == GROUP && !self.consumers.is_empty();
        let group = self.group(id);
        let members = Vec::from_iter(group.members.iter().map(|(key, member)| DescribedGroupMember {
            member_id: member.id.clone(),
            group_instance_id: (*key != member.id).then(|| key.clone()),
            ..Default::default()
        }));
        let (state, protocol) = match (group.members.values().next(), group.phase) {
            _ if has_consumers => ("Dead", None),
            (None, _) => ("Empty", None),
            (Some(leader), Phase::Stable) => ("Stable", group.common(&leader.protocols)),
            _ => ("PreparingRebalance", None),
        };
        DescribeGroupsResponse {
            groups: vec![DescribedGroup {
                group_state: state.to_owned(),
                protocol_data: protocol.unwrap_or_default(),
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
        } else if id == GROUP && !self.consumers.is_empty() {
            self.consumers.check_commit(&request.member_id, generation)
        } else if generation < 0 && self.is_free(id) {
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
                    if generation < 0 && request.member_id.is_empty() {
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
