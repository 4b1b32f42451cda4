//! The cluster that clients see: Kafka's topics, our nodes as its brokers, and the owner of a topic's shard as its leader.
//!
//! Each response is built anew, so that no field of Kafka's can lead a client past the node.

use std::sync::Arc;

use anabranch_core::limits::METADATA_TOPICS_MAX;
use anabranch_core::security::Operation::{Create, Describe};
use anabranch_core::security::ResourceType::{Group, Topic, TransactionalId};
use anabranch_upstream::cluster::metadata_request;
use anabranch_upstream::directory::{Item, Routes};
use anabranch_upstream::shard::{spread, topics};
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
use crate::config::deployment::RESERVED_PREFIX;
use crate::net::connection::{Close, Peer};

/// Returns the nodes that run the shard, or any shard of its directory, at the listener that the client has used.
/// The first is the controller.
pub(super) fn brokers(shard: &Shard, peer: &Peer) -> Result<Vec<MetadataResponseBroker>, Close> {
    let routes = routes(shard);
    let serving = routes.as_ref().map(|routes| Vec::from_iter(routes.nodes()));
    let namesake = |node| {
        routes
            .as_ref()?
            .listener(node, &shard.node.profile.listeners.get(peer.listener)?.name)
    };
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
        let (host, port) = node.listeners.get(namesake(node.id).unwrap_or(peer.listener))?;
        Some(at(node.id, host, port.checked_add(shard.settings.index)?))
    });
    let mut all: Vec<_> = others
        .chain([at(shard.node.id, &peer.advertised.host, peer.advertised.port)])
        .collect();
    if let Some(serving) = serving {
        all.retain(|node| node.node_id == shard.node.id || serving.contains(&node.node_id));
        all.sort_by_key(|node| serving.first() != Some(&node.node_id));
        return Ok(all);
    }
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

fn routes(shard: &Shard) -> Option<Routes> {
    if let Some(tenure) = shard.tenure() {
        return Some(tenure.directory().routes());
    }
    // A node that cannot write goes by the directory once that shows its absence. Until then it names one other node for everything.
    shard.node.absence.borrow().as_ref()?;
    let routes = shard.node.directory()?.routes();
    (routes.is_settled() && routes.nodes().next().is_some()).then_some(routes)
}

/// The brokers of one response, and what each leads or coordinates.
pub(super) struct Leaders {
    brokers: Vec<MetadataResponseBroker>,
    routes: Option<Routes>,
}

impl Leaders {
    pub(super) fn now(shard: &Shard, peer: &Peer) -> Result<Self, Close> {
        Ok(Self {
            routes: routes(shard),
            brokers: brokers(shard, peer)?,
        })
    }

    /// Waits briefly while none of these items has a node: a client that is told so backs off for longer than a handover takes.
    async fn wait_for(shard: &Shard, items: &[Item<'_>]) {
        if let Some(tenure) = shard.tenure().filter(|_| !items.is_empty()) {
            let has_any = || {
                let routes = tenure.directory().routes();
                items.iter().any(|item| routes.node(*item).is_some())
            };
            tenure.wait_until(has_any).await;
        }
    }

    fn pick(&self, choose: impl FnOnce(&Routes) -> Option<i32>) -> Option<&MetadataResponseBroker> {
        let id = self.routes.as_ref().map_or(Some(self.controller()), choose)?;
        self.brokers.iter().find(|node| node.node_id == id)
    }

    pub(super) fn controller(&self) -> i32 {
        self.brokers[0].node_id
    }

    pub(super) fn of_topic(&self, name: &str) -> Option<i32> {
        Some(self.pick(|routes| routes.node(Item::Topic(name)))?.node_id)
    }

    /// Returns what all partitions of a topic have in common.
    fn partition(&self, topic: &MetadataResponseTopic) -> MetadataResponsePartition {
        let leader = self.of_topic(topic.name.as_deref().unwrap_or_default());
        MetadataResponsePartition {
            error_code: leader.map_or(ErrorCode::LeaderNotAvailable.code(), |_| 0),
            leader_id: leader.unwrap_or(-1),
            replica_nodes: vec![leader.unwrap_or(self.controller())],
            isr_nodes: Vec::from_iter(leader),
            ..Default::default()
        }
    }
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
        let leaders = Leaders::now(&shard, &call.peer)?;
        let partitions = |topic: &MetadataResponseTopic| {
            let common = leaders.partition(topic);
            Vec::from_iter((0..topic.partitions.len() as i32).map(|partition_index| {
                MetadataResponsePartition {
                    partition_index,
                    ..common.clone()
                }
            }))
        };
        let topic = |topic: MetadataResponseTopic| MetadataResponseTopic {
            partitions: partitions(&topic),
            name: topic
                .name
                .or_else(|| (call.header.api_version < 12).then(String::new)),
            ..topic
        };
        let response = MetadataResponse {
            topics: described.into_iter().map(topic).collect(),
            controller_id: leaders.controller(),
            brokers: leaders.brokers,
            cluster_id: Some(call.broker.cluster_id.clone()),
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
        let leaders = Leaders::now(&shard, &call.peer)?;
        for topic in described {
            let common = leaders.partition(&topic);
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
                    (to.partition_index, to.leader_id, to.error_code) =
                        (index, common.leader_id, common.error_code);
                    (to.replica_nodes, to.isr_nodes) =
                        (common.replica_nodes.clone(), common.isr_nodes.clone());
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
    if asked.topics.is_none() {
        // No node serves the topics of the state, and tools ask for the offsets of every topic that is listed.
        let is_reserved = |name: &String| name.starts_with(RESERVED_PREFIX);
        described.retain(|topic| !topic.name.as_ref().is_some_and(is_reserved));
    }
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
        let names = Vec::from_iter(
            described
                .iter()
                .filter(|topic| topic.error_code == 0)
                .filter_map(|topic| topic.name.clone()),
        );
        spread::place_topics(shard, &names).await;
        let is_own = |topic: &&MetadataResponseTopic| {
            let name = topic.name.as_deref().unwrap_or_default();
            shard.locate(Item::Topic(name)) != spread::Location::Elsewhere
        };
        // After a failure the request that needs the topic tries again.
        let _ = topics::take(shard, &Vec::from_iter(described.iter().filter(is_own).cloned())).await;
        let items = Vec::from_iter(names.iter().map(String::as_str).map(Item::Topic));
        Leaders::wait_for(shard, &items).await;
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

pub(super) fn find_coordinator(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: FindCoordinatorRequest,
) -> Handled {
    call.prepare(|mut call| async move {
        if request.key_type == 0 {
            let first = request.coordinator_keys.first().unwrap_or(&request.key);
            Leaders::wait_for(&shard, &[Item::Group(first)]).await;
        }
        name_coordinators(&Leaders::now(&shard, &call.peer)?, &call.call(), request)
    })
}

fn name_coordinators(leaders: &Leaders, call: &Call<'_>, request: FindCoordinatorRequest) -> Handled {
    let failed = |key, error, text: &str| Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code: call.code(error),
        error_message: Some(text.to_owned()),
        ..Default::default()
    };
    let find = |key: String| {
        let found = match request.key_type {
            0 => leaders.pick(|routes| routes.node(Item::Group(&key))),
            1 => leaders.pick(|routes| routes.any_node(&key)),
            _ => {
                return failed(
                    key,
                    ErrorCode::InvalidRequest,
                    "a node coordinates only groups and transactions",
                );
            }
        };
        match found {
            Some(node) => Coordinator {
                key,
                node_id: node.node_id,
                host: node.host.clone(),
                port: node.port,
                ..Default::default()
            },
            None => failed(
                key,
                ErrorCode::CoordinatorNotAvailable,
                "its node is being replaced",
            ),
        }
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
