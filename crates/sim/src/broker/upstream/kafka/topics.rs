//! The topics of the model Kafka. Those of the clients are the ones in the oracles' state.

use anabranch_core::Refused;
use anabranch_core::ids::TopicId;
use anabranch_core::node::TopicRef;
use anabranch_upstream::directory::PARTITIONS;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{MetadataRequest, MetadataResponse, metadata};

use super::journals::show_commands;
use crate::broker::upstream::SHARDS;
use crate::message::{Request, Tp};
use crate::oracle::moves;
use crate::run::Ctx;

pub(crate) const STATE_TOPIC: &str = "_anabranch.simulated.state";
pub(super) const STATE_ID: TopicId = TopicId([1; 16]);
pub(super) const SHARDS_TOPIC: &str = "_anabranch.simulated.shards";
pub(super) const SHARDS_ID: TopicId = TopicId([3; 16]);
/// The partition of the directory.
pub(super) const DIRECTORY: Tp = (SHARDS_ID, 0);

/// Returns whether a topic is one of the deployment's own.
pub(super) fn is_internal(id: TopicId) -> bool {
    id == STATE_ID || id == SHARDS_ID
}

/// A topic of the cluster.
pub(crate) struct Topic<'a> {
    pub(crate) name: &'a str,
    pub(crate) id: TopicId,
    pub(crate) partitions: i32,
}

/// Finds a topic by its name or its id.
pub(crate) fn topic<'a>(ctx: &'a Ctx<'_>, name: &str, id: TopicId) -> Option<Topic<'a>> {
    let fixed = [
        (STATE_TOPIC, STATE_ID, SHARDS.into()),
        (SHARDS_TOPIC, SHARDS_ID, PARTITIONS.into()),
        (moves::TOPIC, moves::PARTITION.0, 1),
    ];
    let created = ctx
        .oracle
        .replay
        .node()
        .topics()
        .map(|topic| (topic.name.as_str(), topic.id, topic.partitions()));
    let (name, id, partitions) = fixed
        .into_iter()
        .chain(created)
        .find(|one| one.0 == name || one.1 == id)?;
    Some(Topic { name, id, partitions })
}

pub(super) fn partition(topic: Option<Topic<'_>>, index: i32) -> Result<Tp, ErrorCode> {
    let topic = topic.filter(|topic| index < topic.partitions);
    Ok((topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id, index))
}

pub(super) fn named(ctx: &Ctx<'_>, name: &str, index: i32) -> Result<Tp, ErrorCode> {
    partition(topic(ctx, name, TopicId::default()), index)
}

/// Creates, grows or deletes a topic, and informs no node. Returns `None` for any other request.
pub(crate) fn administer(ctx: &mut Ctx<'_>, request: &Request) -> Option<Result<(), Refused>> {
    let (node, now) = (ctx.oracle.replay.node(), ctx.world.now());
    let commands = match request {
        Request::CreateTopic(wanted) => node.create_topic(now, wanted, ctx.world.rng.id()),
        Request::DeleteTopic { name } => {
            let deleted = node.topic_by_name(name).map(|topic| (topic.id, name.clone()));
            ctx.oracle.deleted_in_kafka.extend(deleted);
            node.delete_topic(now, TopicRef::Name(name))
        }
        Request::CreatePartitions { name, count } => node.create_partitions(name, *count, None),
        _ => return None,
    };
    Some(commands.map(|commands| {
        ctx.world.trace(format_args!("kafka: {commands:?}"));
        show_commands(ctx, &commands);
    }))
}

/// Handles a Metadata request. The `absent` topics are those of the deployment that no node has created yet.
pub(super) fn describe(ctx: &Ctx<'_>, request: MetadataRequest, absent: &[&str]) -> MetadataResponse {
    let topics = request.topics.into_iter().flatten().map(|asked| {
        let found = topic(
            ctx,
            asked.name.as_deref().unwrap_or_default(),
            TopicId(asked.topic_id),
        );
        let mut described = metadata::MetadataResponseTopic::default();
        if let Some(topic) = found.filter(|topic| !absent.contains(&topic.name)) {
            (described.name, described.topic_id) = (Some(topic.name.to_owned()), topic.id.0);
            described
                .partitions
                .extend(
                    (0..topic.partitions).map(|partition_index| metadata::MetadataResponsePartition {
                        partition_index,
                        ..Default::default()
                    }),
                );
        } else {
            (described.name, described.error_code) = (asked.name, ErrorCode::UnknownTopicOrPartition.code());
        }
        described
    });
    MetadataResponse {
        brokers: vec![metadata::MetadataResponseBroker::default()],
        topics: topics.collect(),
        ..Default::default()
    }
}
