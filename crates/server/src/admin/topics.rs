//! One topic: partitions, sizes, configurations, readers.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::config::Source;
use anabranch_core::group::Topics;
use anabranch_core::ids::{LogId, Lsn, TopicId};
use anabranch_core::limits::ADMIN_ROWS_MAX;
use anabranch_core::log::Log;
use anabranch_core::node::ConfigEntry;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};
use serde::Deserialize;

use super::durably::durable;
use super::in_kafka;
use super::model::{Config, Reader, Topic, TopicPartition};
use super::nodes::Origin;
use super::records::SeesRecords;
use super::routes::{Live, Rejection, refused};
use super::view::mode_name;
use super::visibility::Visibility;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress;
use crate::broker::stopped::StoppedGroups;
use crate::broker::{Broker, Core};

/// Kafka's number of the resource type.
const TOPIC: i8 = 2;

/// Which partitions are wanted.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Part {
    /// The first partition to return; 0 if absent.
    from: Option<usize>,
    /// The most partitions to return: up to 1,000.
    limit: Option<usize>,
    /// In upstream mode: respond with what the topic's node knows, and ask neither Kafka nor the other nodes.
    #[serde(default)]
    local: bool,
}

pub(super) async fn topic(
    Live(broker): Live,
    origin: Origin,
    sees_records: SeesRecords,
    Path(name): Path<String>,
    Extension(visible): Extension<Visibility>,
    Query(part): Query<Part>,
) -> Result<Json<Topic>, Rejection> {
    let mut missing = None;
    if !part.local {
        // A topic that the engine has is worth showing while Kafka does not respond.
        missing = in_kafka::refresh_topic(&broker, sees_records, &name).await.err();
    }
    let found = look(&broker, &visible, &name, &part);
    let (mut topic, after) = found.ok_or_else(|| missing.unwrap_or_else(|| no_topic(&name).into()))?;
    if !part.local {
        add_other_nodes(&broker, origin, &mut topic).await;
    }
    durable(&broker, after).await?;
    Ok(Json(topic))
}

/// Adds the groups that read a topic at the other nodes.
async fn add_other_nodes(broker: &Broker, origin: Origin, topic: &mut Topic) {
    // The topic's node asks, also if another node has passed the request on.
    let origin = Origin {
        is_relayed: false,
        ..origin
    };
    let uri = format!("/api/v1/topics/{}?limit=0&local=true", topic.topic);
    let (others, _) = origin.ask::<Topic>(broker, uri).await;
    for other in others.into_iter().filter(|other| other.id == topic.id) {
        topic.readers.extend(other.readers);
        topic.readers_left_out += other.readers_left_out;
        topic.has_hidden_groups |= other.has_hidden_groups;
    }
    topic.readers.sort_by(|one, other| one.group.cmp(&other.group));
    topic.readers.dedup_by(|one, other| one.group == other.group);
    topic.readers_left_out += topic.readers.len().saturating_sub(ADMIN_ROWS_MAX) as u64;
    topic.readers.truncate(ADMIN_ROWS_MAX);
}

pub(super) fn no_topic(name: &str) -> Response {
    refused(
        StatusCode::NOT_FOUND,
        "not-found",
        &format!("there is no topic {name:?}"),
    )
}

pub(super) fn no_partition(topic: &str, partition: i32) -> Response {
    let text = format!("there is no partition {partition} of topic {topic:?}");
    refused(StatusCode::NOT_FOUND, "not-found", &text)
}

/// Formats a topic id as 32 hexadecimal digits.
pub(super) fn id_text(id: TopicId) -> String {
    id.0.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn look(broker: &Arc<Broker>, visible: &Visibility, name: &str, part: &Part) -> Option<(Topic, Lsn)> {
    let limit = part.limit.unwrap_or(ADMIN_ROWS_MAX).min(ADMIN_ROWS_MAX);
    let from = part.from.unwrap_or(0);
    let stopped = StoppedGroups::of(broker);
    let (mut topic, logs, after) = broker.with(|core| see(core, &stopped, visible, name, from, limit))?;
    let records = broker.backend.records();
    topic.bytes = logs.iter().filter_map(|log| records.size(*log)).sum();
    for (partition, log) in topic.partitions.iter_mut().zip(logs.into_iter().skip(from)) {
        partition.bytes = records.size(log).unwrap_or(0);
        let newest = records.max_timestamp(log);
        partition.newest_ms = newest.filter(|newest| *newest >= 0 && partition.log_start < partition.log_end);
    }
    Some((topic, after))
}

/// Returns a topic without its sizes, the logs of all its partitions, and the entry that makes it durable.
fn see(
    core: &Core,
    stopped: &StoppedGroups,
    visible: &Visibility,
    name: &str,
    from: usize,
    limit: usize,
) -> Option<(Topic, Vec<LogId>, Lsn)> {
    let node = core.node();
    let found = node.topic_by_name(name)?;
    let topics = node.partitions();
    let listed: Vec<LogId> = found.logs.iter().copied().skip(from).take(limit).collect();
    let logs = found.logs.iter().filter_map(|log| node.log(*log));
    let partition = |log: &LogId| {
        let log = node.log(*log);
        TopicPartition {
            partition: log.map_or(-1, Log::partition),
            log_start: log.map_or(0, Log::start),
            log_end: log.map_or(0, Log::high_watermark),
            ..TopicPartition::default()
        }
    };
    let entries = node
        .resource(TOPIC, name)
        .and_then(|topic| node.describe_configs(&topic, None));
    let entries = entries.ok().filter(|_| visible.topic_configs(name));
    let mut readers = readers(core, stopped, found.id);
    readers.retain(|id, _| visible.group(id));
    let shown = readers.len().min(ADMIN_ROWS_MAX);
    let topic = Topic {
        topic: found.name.clone(),
        id: id_text(found.id),
        created_ms: found.created_ms,
        mode: mode_name(topics.elastic_mode("", found.id)).to_owned(),
        partition_count: found.logs.len() as u32,
        records: logs.map(|log| log.high_watermark().abs_diff(log.start())).sum(),
        bytes: 0,
        partitions: listed.iter().map(partition).collect(),
        partitions_left_out: found.logs.len().saturating_sub(from + listed.len()) as u64,
        configs: entries.unwrap_or_default().into_iter().map(config).collect(),
        readers_left_out: (readers.len() - shown) as u64,
        has_hidden_groups: node
            .groups()
            .groups()
            .keys()
            .chain(stopped.ids())
            .any(|id| !visible.group(id)),
        readers: readers.into_values().take(shown).collect(),
    };
    Some((topic, found.logs.clone(), node.state_lsn()))
}

pub(super) fn config(entry: ConfigEntry) -> Config {
    let source = match entry.source {
        Source::Topic | Source::Group => "topic",
        Source::Broker => "broker",
        Source::ClusterDefault => "cluster",
        Source::Static => "file",
        Source::Default => "default",
    };
    Config {
        name: entry.name.to_owned(),
        value: entry.value,
        source: source.to_owned(),
        doc: entry.doc.to_owned(),
    }
}

fn readers(core: &Core, stopped: &StoppedGroups, topic: TopicId) -> BTreeMap<String, Reader> {
    let node = core.node();
    let mut readers = BTreeMap::new();
    let keys = (topic, i32::MIN)..=(topic, i32::MAX);
    for id in node.groups().groups().keys().chain(stopped.ids()) {
        let stored = stopped.offsets(id).range(keys.clone());
        let stored = stored.filter(|(key, _)| node.groups().cursor_of(id, **key).is_none());
        let stored = KafkaOffsets::from_iter(stored.map(|(key, offset)| (*key, *offset)));
        let mut reader = Reader {
            group: id.clone(),
            ..Reader::default()
        };
        for progress in progress::of(node, id, keys.clone()).chain(progress::in_kafka(node, &stored)) {
            reader.partitions += 1;
            reader.lag = reader.lag.saturating_add(progress.lag());
        }
        if reader.partitions > 0 {
            readers.insert(id.clone(), reader);
        }
    }
    readers
}
