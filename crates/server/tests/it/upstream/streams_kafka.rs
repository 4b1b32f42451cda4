//! Gives the broker that stands in for Kafka the streams protocol: its groups of KIP-848 appear as streams groups.
//! That broker thus checks the epochs of commits, and the permissions of the login that a request arrives with.

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{Incoming, encode_response};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Message;
use bytes::Bytes;

use crate::common::*;

/// Returns the response to a request that the streams protocol concerns.
pub(super) async fn respond(kafka: &mut Client, incoming: &Incoming) -> Option<Bytes> {
    let version = incoming.header.api_version;
    Some(match incoming.header.api_key {
        ApiKey::ApiVersions => {
            let request: ApiVersionsRequest = incoming.decode().unwrap();
            let mut response = kafka.call(version, &request).await;
            // As Kafka 4.2, it lacks version 1 and the descriptions of topologies.
            let keys = [ApiKey::StreamsGroupHeartbeat, ApiKey::StreamsGroupDescribe];
            response.api_keys.extend(keys.map(|key| api_versions::ApiVersion {
                api_key: key.number(),
                min_version: 0,
                max_version: 0,
            }));
            frame(incoming, &response)
        }
        ApiKey::StreamsGroupHeartbeat => frame(incoming, &heartbeat(kafka, incoming.decode().unwrap()).await),
        ApiKey::StreamsGroupDescribe => frame(incoming, &describe(kafka, incoming.decode().unwrap()).await),
        ApiKey::ConsumerGroupDescribe => {
            let groups = vec![consumer_group_describe::DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                ..Default::default()
            }];
            let response = ConsumerGroupDescribeResponse {
                groups,
                ..Default::default()
            };
            frame(incoming, &response)
        }
        _ => return None,
    })
}

fn frame(Incoming { header, .. }: &Incoming, response: &impl Message) -> Bytes {
    let frame = encode_response(header.correlation_id, response, header.api_version);
    frame.unwrap().to_bytes()
}

/// Acts as Kafka 4.3: creates the internal topics as the sender, and rejects the offsets of tasks.
async fn heartbeat(
    kafka: &mut Client,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    if request.task_offsets.is_some() || request.task_end_offsets.is_some() {
        return StreamsGroupHeartbeatResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            ..Default::default()
        };
    }
    let joins = request.member_epoch == 0;
    let sources = request
        .subtopologies()
        .flat_map(|part| part.source_topics.clone());
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: request.group_id.clone(),
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topic_names: joins.then_some(sources.collect()),
        topic_partitions: joins.then(Vec::new),
        ..Default::default()
    };
    let response = kafka.call(1, &heartbeat).await;
    for part in request.subtopologies().filter(|_| response.error_code == 0) {
        for name in part.internal_topics() {
            kafka.call(7, &create_topic(name, 1, &[])).await;
        }
    }
    StreamsGroupHeartbeatResponse {
        error_code: response.error_code,
        member_id: request.member_id.clone(),
        member_epoch: response.member_epoch,
        acceptable_recovery_lag_legacy: 10_000,
        ..Default::default()
    }
}

async fn describe(kafka: &mut Client, request: StreamsGroupDescribeRequest) -> StreamsGroupDescribeResponse {
    use streams_group_describe::{DescribedGroup, Member, Subtopology, Topology};
    let request = ConsumerGroupDescribeRequest {
        group_ids: request.group_ids,
        ..Default::default()
    };
    let groups = kafka.call(1, &request).await.groups.into_iter().map(|group| {
        let parts = group.members.iter().map(|member| Subtopology {
            source_topics: member.subscribed_topic_names.clone(),
            ..Default::default()
        });
        let members = group.members.iter().map(|member| Member {
            member_id: member.member_id.clone(),
            ..Default::default()
        });
        DescribedGroup {
            error_code: group.error_code,
            topology: Some(Topology {
                epoch: 0,
                subtopologies: Some(parts.collect()),
            }),
            members: members.collect(),
            group_id: group.group_id,
            group_state: group.group_state,
            ..Default::default()
        }
    });
    StreamsGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    }
}
