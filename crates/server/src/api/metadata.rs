//! Metadata: brokers, topics, partitions; topics are created on the way if that is allowed.
//!
//! A topic that is created here is answered with its leader at once, so that a first write needs no second try. One that
//! was deleted not long ago is created too, but reported as unknown, as Kafka reports every topic that it is
//! creating: clients look a topic up to see that their deletion worked.
//! Asking for *all* topics never creates one.

use std::collections::HashSet;

use anabranch_core::ids::TopicId;
use anabranch_core::limits::{METADATA_TOPICS_MAX, reached};
use anabranch_core::meta::Topic;
use anabranch_core::node::is_internal;
use anabranch_core::security::Operation::Describe;
use anabranch_core::security::{CLUSTER_NAME, ResourceType};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use anabranch_wire::msg::{MetadataRequest, MetadataResponse};
use anabranch_wire::prim::Uuid;

use super::{CLUSTER_OPERATIONS, TOPIC_OPERATIONS, operations};
use crate::api::dispatch::Call;
use crate::broker::Update;
use crate::net::connection::{Close, Pending};
use crate::security::Access;
use crate::support::clock::fresh_id;

pub(crate) fn handle(call: Call<'_>, request: MetadataRequest) -> Result<Pending, Close> {
    let version = call.version();
    let asked = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    if asked
        .as_ref()
        .is_some_and(|topics| reached::METADATA_TOPICS_MAX.when(topics.len() > METADATA_TOPICS_MAX))
    {
        return Err(Close::Hostile(format!(
            "Metadata for more than {METADATA_TOPICS_MAX} topics"
        )));
    }
    let operations_of_topic = operations(request.include_topic_authorized_operations, TOPIC_OPERATIONS);
    let shape = Shape {
        node_id: call.broker.node_id,
        leader_epoch: call.broker.with(|core| core.node().leader_epoch()),
        operations: operations_of_topic,
        access: call.access.as_ref(),
    };
    let may_create = request.allow_auto_topic_creation && !call.is_draining();
    let (topics, after) = match asked {
        None => {
            let mut topics = Vec::new();
            let after = call.broker.each_topic(|_, topic| {
                topics.extend(shape.shows(topic).then(|| shape.topic(topic)));
                1
            });
            (topics, after)
        }
        Some(asked) => call
            .broker
            .update(|update| some(&call, update, asked, may_create, shape)),
    };
    let topics = topics.into_iter().map(|outline| shape.filled(outline)).collect();
    let response = MetadataResponse {
        brokers: vec![MetadataResponseBroker {
            node_id: call.broker.node_id,
            host: call.peer.advertised.host.clone(),
            port: i32::from(call.peer.advertised.port),
            rack: None,
        }],
        cluster_id: Some(call.broker.cluster_id.clone()),
        controller_id: call.broker.node_id,
        topics,
        cluster_authorized_operations: operations(
            request.include_cluster_authorized_operations,
            match &call.access {
                None => CLUSTER_OPERATIONS,
                Some(access) if access.allows_on_cluster(Describe) => {
                    access.narrow(CLUSTER_OPERATIONS, ResourceType::Cluster, CLUSTER_NAME)
                }
                Some(_) => 0,
            },
        ),
        ..Default::default()
    };
    call.after(&response, after)
}

/// A topic of the response without its partitions, and their number: they are made outside the lock.
type Outline = (MetadataResponseTopic, i32);

/// What is the same for all topics of an answer.
#[derive(Clone, Copy)]
struct Shape<'a> {
    node_id: i32,
    leader_epoch: i32,
    operations: i32,
    access: Option<&'a Access>,
}

impl Shape<'_> {
    fn shows(self, topic: &Topic) -> bool {
        self.access
            .is_none_or(|access| access.allows(Describe, ResourceType::Topic, &topic.name))
    }

    fn topic(self, topic: &Topic) -> Outline {
        let outline = MetadataResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: topic.id.0,
            is_internal: is_internal(&topic.name),
            topic_authorized_operations: self.access.map_or(self.operations, |access| {
                access.narrow(self.operations, ResourceType::Topic, &topic.name)
            }),
            ..Default::default()
        };
        (outline, topic.partitions())
    }

    fn filled(self, (topic, partitions): Outline) -> MetadataResponseTopic {
        MetadataResponseTopic {
            partitions: (0..partitions).map(|index| self.partition(index)).collect(),
            ..topic
        }
    }

    fn partition(self, partition_index: i32) -> MetadataResponsePartition {
        MetadataResponsePartition {
            partition_index,
            leader_id: self.node_id,
            leader_epoch: self.leader_epoch,
            replica_nodes: vec![self.node_id],
            isr_nodes: vec![self.node_id],
            ..Default::default()
        }
    }
}

/// Answers for the topics that were asked for, each once.
fn some(
    call: &Call<'_>,
    update: &mut Update<'_>,
    asked: Vec<MetadataRequestTopic>,
    may_create: bool,
    shape: Shape<'_>,
) -> Vec<Outline> {
    let mut seen = HashSet::with_capacity(asked.len());
    let mut topics = Vec::with_capacity(asked.len());
    for one in asked {
        // An id alone counts from version 10 on; before, it is all zero.
        let by_id = one.topic_id != Uuid::default() && one.name.is_none();
        if !seen.insert((one.topic_id, one.name.clone())) {
            continue;
        }
        let found = match one.name {
            Some(name) => named(call, update, &name, may_create, shape).map_err(|error| (error, Some(name))),
            None if by_id => match update.node().topic_by_id(TopicId(one.topic_id)) {
                Some(topic) if shape.shows(topic) => Ok(shape.topic(topic)),
                Some(_) => Err((ErrorCode::TopicAuthorizationFailed, None)),
                None => Err((ErrorCode::UnknownTopicId, None)),
            },
            None => Err((ErrorCode::InvalidRequest, None)),
        };
        let refused = |(error, name): (ErrorCode, Option<String>)| MetadataResponseTopic {
            error_code: call.code(error),
            // Null only from version 12 on, which is the first to ask by id.
            name: name.or_else(|| (call.version() < 12).then(String::new)),
            topic_id: if by_id { one.topic_id } else { Uuid::default() },
            ..Default::default()
        };
        topics.push(found.unwrap_or_else(|why| (refused(why), 0)));
    }
    topics
}

fn named(
    call: &Call<'_>,
    update: &mut Update<'_>,
    name: &str,
    may_create: bool,
    shape: Shape<'_>,
) -> Result<Outline, ErrorCode> {
    if shape.access.is_some_and(|access| !access.topic(Describe, name)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    if update.node().topic_by_name(name).is_none() {
        let now = update.now;
        if may_create {
            if update.node().settings().auto_create_topics
                && shape.access.is_some_and(|access| !access.creates_topic(name))
            {
                return Err(ErrorCode::TopicAuthorizationFailed);
            }
            let was_deleted = update.node().state().deleted_ms(name).is_some();
            let commands = update.node_mut().auto_create_topic(now, name, fresh_id());
            let commands = commands.map_err(|refused| refused.code())?;
            // Clients ask again after this error.
            super::quotas::run_mutation(call, update, commands)
                .map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
            call.broker.auto_created(name);
            if !is_internal(name) {
                super::topics::warn_of_replicas(update.node(), name, -1);
            }
            if was_deleted {
                return Err(ErrorCode::UnknownTopicOrPartition);
            }
        } else {
            anabranch_core::node::check_name(name).map_err(|refused| refused.code())?;
        }
    }
    let topic = update
        .node()
        .topic_by_name(name)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(shape.topic(topic))
}
