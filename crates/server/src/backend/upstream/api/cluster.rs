//! The cluster that clients see: Kafka's topics, our nodes as its brokers, and the shard's owner as every leader.
//!
//! Each response is built anew, so that no field of Kafka's can lead a client past the node.

use std::sync::Arc;

use anabranch_core::limits::METADATA_TOPICS_MAX;
use anabranch_core::security::Operation::{Create, Describe};
use anabranch_core::security::ResourceType::{Group, Topic, TransactionalId};
use anabranch_upstream::cluster::metadata_request;
use anabranch_upstream::shard::topics;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_cluster::DescribeClusterBroker;
use anabranch_wire::msg::find_coordinator::Coordinator;
use anabranch_wire::msg::metadata::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use anabranch_wire::msg::*;

use super::{Handled, Resource, Shard, add, lost};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::partitions::PARTITIONS_MAX;
use crate::api::{CLUSTER_OPERATIONS, check_partitions, operations};
use crate::net::connection::{Close, Peer};

/// Returns the nodes that run the shard, at the listener that the client has used. The owner is the first.
pub(super) fn brokers(shard: &Shard, peer: &Peer) -> Result<Vec<MetadataResponseBroker>, Close> {
    let view = shard.node.view.borrow();
    let at = |node_id, host: &str, port: u16| MetadataResponseBroker {
        node_id,
        host: host.to_owned(),
        port: port.into(),
        rack: None,
    };
    let others = view
        .placement
        .nodes
        .iter()
        .filter(|node| node.id != shard.node.id && shard.settings.index < node.shards);
    let others = others.filter_map(|node| {
        let (host, port) = node.listeners.get(peer.listener)?;
        Some(at(node.id, host, port.checked_add(shard.settings.index)?))
    });
    let mut all: Vec<_> = others
        .chain([at(shard.node.id, &peer.advertised.host, peer.advertised.port)])
        .collect();
    let owner = match shard.is_owner {
        true => Some(shard.node.id),
        false => view.placement.owner(shard.settings.index).map(|owner| owner.id),
    };
    let position = all
        .iter()
        .position(|node| Some(node.node_id) == owner)
        .ok_or(Close::Standby)?;
    all.swap(0, position);
    Ok(all)
}

pub(super) fn metadata(shard: Arc<Shard>, call: Call<'_>, mut request: MetadataRequest) -> Handled {
    request
        .topics
        .take_if(|topics| call.version() == 0 && topics.is_empty());
    if request
        .topics
        .as_ref()
        .is_some_and(|topics| topics.len() > METADATA_TOPICS_MAX)
    {
        return Err(Close::Hostile(format!(
            "Metadata for more than {METADATA_TOPICS_MAX} topics"
        )));
    }
    call.prepare(|mut call| async move {
        let described = describe_topics(&shard, &call, &request).await?;
        let brokers = brokers(&shard, &call.peer)?;
        let owner = brokers[0].node_id;
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: owner,
            replica_nodes: vec![owner],
            isr_nodes: vec![owner],
            ..Default::default()
        };
        let topic = |topic: MetadataResponseTopic| MetadataResponseTopic {
            partitions: (0..topic.partitions.len() as i32).map(partition).collect(),
            name: topic
                .name
                .or_else(|| (call.header.api_version < 12).then(String::new)),
            ..topic
        };
        let response = MetadataResponse {
            topics: described.into_iter().map(topic).collect(),
            brokers,
            cluster_id: Some(call.broker.cluster_id.clone()),
            controller_id: owner,
            cluster_authorized_operations: operations(request.include_cluster_authorized_operations, 0),
            ..Default::default()
        };
        call.now(&response)
    })
}

/// Serves DescribeTopicPartitions from Kafka's Metadata, which every Kafka has.
pub(super) fn describe_partitions(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: DescribeTopicPartitionsRequest,
) -> Handled {
    check_partitions(std::iter::once(request.topics.len()))?;
    let mut names = Vec::from_iter(request.topics.into_iter().map(|topic| topic.name));
    names.sort_unstable();
    names.dedup();
    let mut response = DescribeTopicPartitionsResponse::default();
    if let Some(cursor) = &request.cursor
        && (cursor.partition_index < 0 || !(names.is_empty() || names.contains(&cursor.topic_name)))
    {
        add(&mut response.topics, names, |name, to| {
            (to.name, to.error_code) = (Some(name), call.code(ErrorCode::InvalidRequest));
        });
        return call.now(&response);
    }
    let cursor = request.cursor.unwrap_or_default();
    let mut left = request.response_partition_limit.clamp(1, PARTITIONS_MAX as i32);
    names.retain(|name| *name >= cursor.topic_name);
    let mut asked = metadata_request(&names);
    asked.topics.take_if(|topics| topics.is_empty());
    asked.include_topic_authorized_operations = true;
    call.prepare(|mut call| async move {
        let mut described = describe_topics(&shard, &call, &asked).await?;
        described.retain(|topic| topic.name.as_ref() >= Some(&cursor.topic_name));
        described.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let owner = brokers(&shard, &call.peer)?[0].node_id;
        for topic in described {
            let (topic_name, count) = (
                topic.name.clone().unwrap_or_default(),
                topic.partitions.len() as i32,
            );
            let first = if topic_name == cursor.topic_name {
                cursor.partition_index.min(count)
            } else {
                0
            };
            let end = count.min(first + left);
            add(&mut response.topics, (left > 0).then_some(topic), |topic, to| {
                (to.error_code, to.name, to.topic_id) = (topic.error_code, topic.name, topic.topic_id);
                to.is_internal = topic.is_internal;
                to.topic_authorized_operations = topic.topic_authorized_operations;
                add(&mut to.partitions, first..end, |index, to| {
                    (to.partition_index, to.leader_id) = (index, owner);
                    (to.replica_nodes, to.isr_nodes) = (vec![owner], vec![owner]);
                    (to.eligible_leader_replicas, to.last_known_elr) = (Some(Vec::new()), Some(Vec::new()));
                });
            });
            if left == 0 || end < count {
                response.next_cursor = Some(describe_topic_partitions::Cursor {
                    topic_name,
                    partition_index: end,
                });
                break;
            }
            left -= end - first;
        }
        call.now(&response)
    })
}

/// Returns the topics that the client asks for and may see, as Kafka describes them.
async fn describe_topics(
    shard: &Shard,
    call: &OwnedCall,
    asked: &MetadataRequest,
) -> Result<Vec<MetadataResponseTopic>, Close> {
    let (broker, access) = (&call.broker, call.access.as_ref());
    if asked.topics.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Vec::new());
    }
    let names = || {
        asked
            .topics
            .iter()
            .flatten()
            .filter_map(|topic| topic.name.as_deref())
    };
    let may_create = |name| {
        access.is_none_or(|access| {
            access.allows(Describe, Topic, name)
                && (access.allows(Create, Topic, name) || access.allows_on_cluster(Create))
        })
    };
    let request = MetadataRequest {
        allow_auto_topic_creation: asked.allow_auto_topic_creation
            && topics::missing(shard, names())
                .iter()
                .all(|name| may_create(name)),
        include_cluster_authorized_operations: false,
        ..asked.clone()
    };
    let mut described = match &call.relay {
        Some(relay) => super::Relay::of(relay).call(10..=12, &request).await?.topics,
        None => shard.node.cluster.metadata(&request).await.map_err(lost)?.topics,
    };
    if let Some(access) = access {
        described.retain_mut(|topic| {
            let Some(name) = topic.name.clone() else {
                return true;
            };
            topic.topic_authorized_operations =
                access.narrow(topic.topic_authorized_operations, Topic, &name);
            if access.allows(Describe, Topic, &name) {
                return true;
            }
            let is_named = names().any(|asked| asked == name);
            *topic = MetadataResponseTopic {
                error_code: broker.code(ErrorCode::TopicAuthorizationFailed),
                topic_id: if is_named {
                    Default::default()
                } else {
                    topic.topic_id
                },
                name: is_named.then_some(name),
                ..Default::default()
            };
            asked.topics.is_some()
        });
    }
    if shard.is_owner && asked.topics.is_some() {
        // Otherwise the request that needs the topic tries again.
        let _ = topics::take(shard, &described).await;
    }
    Ok(described)
}

pub(super) fn coordinator_resources(request: &FindCoordinatorRequest) -> Vec<Resource> {
    let resource_type = if request.key_type == 1 {
        TransactionalId
    } else {
        Group
    };
    let keys = request
        .coordinator_keys
        .iter()
        .chain(request.coordinator_keys.is_empty().then_some(&request.key));
    keys.map(|key| (resource_type, key.clone())).collect()
}

#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
pub(super) fn find_coordinator(shard: &Shard, call: Call<'_>, request: FindCoordinatorRequest) -> Handled {
    let owner = brokers(shard, call.peer)?.swap_remove(0);
    let find = |key| match request.key_type {
        0 | 1 => Coordinator {
            key,
            node_id: owner.node_id,
            host: owner.host.clone(),
            port: owner.port,
            ..Default::default()
        },
        _ => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: call.code(ErrorCode::InvalidRequest),
            error_message: Some("a node coordinates only groups and transactions".to_owned()),
            ..Default::default()
        },
    };
    if call.version() >= 4 {
        let coordinators = request.coordinator_keys.into_iter().map(find).collect();
        return call.now(&FindCoordinatorResponse {
            coordinators,
            ..Default::default()
        });
    }
    let Coordinator {
        error_code,
        error_message,
        node_id,
        host,
        port,
        ..
    } = find(request.key);
    call.now(&FindCoordinatorResponse {
        error_code,
        error_message,
        node_id,
        host,
        port,
        ..Default::default()
    })
}

pub(super) fn describe(shard: &Shard, call: Call<'_>, request: DescribeClusterRequest) -> Handled {
    if request.endpoint_type != 1 {
        return crate::api::cluster::describe(call, request);
    }
    let brokers = brokers(shard, call.peer)?;
    let allowed = if call.relay.is_some() {
        0
    } else {
        CLUSTER_OPERATIONS
    };
    let broker = |node: MetadataResponseBroker| DescribeClusterBroker {
        broker_id: node.node_id,
        host: node.host,
        port: node.port,
        ..Default::default()
    };
    call.now(&DescribeClusterResponse {
        endpoint_type: request.endpoint_type,
        cluster_id: call.broker.cluster_id.clone(),
        controller_id: brokers[0].node_id,
        cluster_authorized_operations: operations(request.include_cluster_authorized_operations, allowed),
        brokers: brokers.into_iter().map(broker).collect(),
        ..Default::default()
    })
}
