//! Puts the requests of the moving group's members into Kafka's messages, for the product's forwarder.

use anabranch_core::group::{
    ConsumerHeartbeat, ConsumerHeartbeatAnswer, JoinAnswer, JoinGroup, JoinedMember, OffsetCommit, SyncAnswer,
};
use anabranch_core::ids::TopicId;
use anabranch_upstream::error_code;
use anabranch_upstream::shard::passage::Forwarder;
use anabranch_wire::msg::*;

use super::node::Handle;
use crate::message::{Answer, Request};
use crate::oracle::moves::TOPIC;

/// Returns the version in which a request is forwarded; `None` unless only a member sends it.
pub(super) fn version(request: &Request) -> Option<i16> {
    match request {
        Request::Join(_) | Request::OffsetCommit(_) => Some(9),
        Request::Sync(_) | Request::Leave(_) => Some(5),
        Request::Heartbeat(_) => Some(4),
        Request::ConsumerHeartbeat(_) => Some(1),
        _ => None,
    }
}

/// Forwards a request that has a [`version`].
pub(super) async fn forward(forwarder: Forwarder<Handle>, request: Request) -> Answer {
    match request {
        Request::Join(request) => join(forwarder, request).await,
        Request::ConsumerHeartbeat(request) => consumer_heartbeat(forwarder, request).await,
        Request::OffsetCommit(request) => commit(forwarder, request).await,
        Request::Sync(request) => {
            let assignment = |(member_id, assignment)| sync_group::SyncGroupRequestAssignment {
                member_id,
                assignment,
            };
            let request = SyncGroupRequest {
                group_id: request.group_id,
                generation_id: request.generation_id,
                member_id: request.member_id,
                group_instance_id: request.instance_id,
                assignments: request.assignments.into_iter().map(assignment).collect(),
                ..Default::default()
            };
            let response = forwarder.sync(request).await;
            let synced = SyncAnswer {
                error: error_code(response.error_code),
                assignment: response.assignment,
                ..SyncAnswer::default()
            };
            Answer::Synced(synced, Vec::new())
        }
        Request::Heartbeat(request) => {
            let request = HeartbeatRequest {
                group_id: request.group_id,
                generation_id: request.generation_id,
                member_id: request.member_id,
                group_instance_id: request.instance_id,
            };
            Answer::Heartbeat(error_code(forwarder.heartbeat(request).await.error_code))
        }
        Request::Leave(request) => {
            let members = request
                .members
                .into_iter()
                .map(|one| leave_group::MemberIdentity {
                    member_id: one.member_id,
                    group_instance_id: one.instance_id,
                    reason: None,
                });
            let request = LeaveGroupRequest {
                group_id: request.group_id,
                members: members.collect(),
                ..Default::default()
            };
            let error = error_code(forwarder.leave(request).await.error_code);
            Answer::Left(anabranch_core::group::LeaveAnswer {
                error,
                members: Vec::new(),
            })
        }
        other => unreachable!("{other:?} is not forwarded"),
    }
}

async fn join(forwarder: Forwarder<Handle>, request: JoinGroup) -> Answer {
    let protocol = |(name, metadata)| join_group::JoinGroupRequestProtocol { name, metadata };
    let request = JoinGroupRequest {
        group_id: request.group_id,
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        member_id: request.member_id,
        group_instance_id: request.instance_id,
        protocol_type: request.protocol_type,
        protocols: request.protocols.into_iter().map(protocol).collect(),
        reason: None,
    };
    let response = forwarder.join(request).await;
    let members = response.members.into_iter().map(|one| JoinedMember {
        member_id: one.member_id,
        instance_id: one.group_instance_id,
        metadata: one.metadata,
    });
    Answer::Joined(JoinAnswer {
        error: error_code(response.error_code),
        generation_id: response.generation_id,
        protocol_type: response.protocol_type,
        protocol_name: response.protocol_name,
        leader: response.leader,
        skip_assignment: response.skip_assignment,
        member_id: response.member_id,
        members: members.collect(),
    })
}

async fn consumer_heartbeat(forwarder: Forwarder<Handle>, request: ConsumerHeartbeat) -> Answer {
    let owned = |(topic, partitions): (TopicId, _)| consumer_group_heartbeat::TopicPartitions {
        topic_id: topic.0,
        partitions,
    };
    let forwarded = ConsumerGroupHeartbeatRequest {
        group_id: request.group_id,
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topic_names: request.topic_names,
        topic_partitions: request.owned.map(|all| all.into_iter().map(owned).collect()),
        ..Default::default()
    };
    let response = forwarder.consumer_heartbeat(forwarded).await;
    if response.error_code != 0 {
        return Answer::Refused(error_code(response.error_code));
    }
    let topics = response
        .assignment
        .map(|assignment| assignment.topic_partitions.into_iter());
    Answer::ConsumerHeartbeat(ConsumerHeartbeatAnswer {
        member_id: request.member_id,
        member_epoch: response.member_epoch,
        heartbeat_interval_ms: response.heartbeat_interval_ms,
        assignment: topics.map(|all| all.map(|one| (TopicId(one.topic_id), one.partitions)).collect()),
    })
}

async fn commit(forwarder: Forwarder<Handle>, mut request: OffsetCommit) -> Answer {
    let (topic, partitions) = request.topics.remove(0);
    let partitions = partitions
        .iter()
        .map(|one| offset_commit::OffsetCommitRequestPartition {
            partition_index: one.partition,
            committed_offset: one.offset,
            ..Default::default()
        });
    let request = OffsetCommitRequest {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_or_epoch,
        member_id: request.member_id,
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            name: TOPIC.to_owned(),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    forwarder.commit(request).await.map_or(
        Answer::Refused(anabranch_wire::ErrorCode::NotCoordinator),
        |response| {
            let results = response.topics[0].partitions.iter();
            Answer::Committed(vec![(
                topic,
                results
                    .map(|one| (one.partition_index, error_code(one.error_code)))
                    .collect(),
            )])
        },
    )
}
