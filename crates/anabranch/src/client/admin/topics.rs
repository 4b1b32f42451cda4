//! Topics, and the nodes that hold them.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_client::Route;
use anabranch_wire::msg::create_partitions::CreatePartitionsTopic;
use anabranch_wire::msg::create_topics::{CreatableTopic, CreatableTopicConfig};
use anabranch_wire::msg::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use anabranch_wire::msg::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataResponse,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;

use super::{Admin, ApiError, PerName, if_all_moved};
use crate::failure::{Failure, Outcome};

/// The most partitions that a topic is given; librdkafka's clients cannot use more.
const PARTITIONS_MAX: i32 = 100_000;

/// A topic to create.
#[derive(Debug, Clone)]
pub(crate) struct NewTopic {
    /// Its name.
    pub(crate) name: String,
    /// How many partitions; `None` leaves it to the broker.
    pub(crate) partitions: Option<i32>,
    /// How many replicas; `None` leaves it to the broker.
    pub(crate) replicas: Option<i32>,
    /// Settings of its own.
    pub(crate) config: Vec<(String, String)>,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// What the broker says about a topic.
#[derive(Debug, Clone)]
pub(crate) struct TopicDescription {
    pub(crate) name: String,
    /// The id, in the base 64 of Kafka's tools.
    pub(crate) id: String,
    pub(crate) internal: bool,
    pub(crate) partitions: Vec<PartitionDescription>,
}

/// What the broker says about a partition.
#[derive(Debug, Clone)]
pub(crate) struct PartitionDescription {
    pub(crate) partition: i32,
    /// `None` while there is no leader.
    pub(crate) leader: Option<i32>,
    pub(crate) replicas: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
}

/// Orders results as their names were given.
pub(super) fn in_order<'a, T: Clone>(
    names: impl IntoIterator<Item = &'a String>,
    results: impl Iterator<Item = (String, Result<T, ApiError>)>,
) -> PerName<T> {
    let results: BTreeMap<_, _> = results.collect();
    let result = |name: &String| {
        results
            .get(name)
            .cloned()
            .unwrap_or_else(|| Err(ApiError::missing()))
    };
    names
        .into_iter()
        .map(|name| (name.clone(), result(name)))
        .collect()
}

impl Admin {
    /// The names of all topics.
    pub(crate) fn topic_names(&self) -> Outcome<Vec<String>> {
        let names = self
            .metadata(None)?
            .topics
            .into_iter()
            .filter_map(|topic| topic.name);
        Ok(names
            .filter(|name| !self.hidden.iter().any(|pattern| pattern.is_match(name)))
            .collect())
    }

    /// The nodes at the addresses that clients are told, whether these lead anywhere or not.
    pub(crate) fn told_nodes(&self) -> Outcome<Vec<Node>> {
        Ok(self.describe_cluster()?.1)
    }

    pub(super) fn metadata(&self, topics: Option<&[String]>) -> Outcome<MetadataResponse> {
        self.whole(self.run(async |client| client.metadata(topics).await))
    }

    /// Creates topics; each succeeds or fails by itself.
    pub(crate) fn create_topics(&self, topics: &[NewTopic]) -> Outcome<PerName> {
        let request = CreateTopicsRequest {
            topics: topics.iter().map(creatable).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only: false,
        };
        // From version 6 on a quota rejects the request, where it would delay it before.
        let response = self.whole(self.call(Route::Controller, 2..=5, &request, |response| {
            if_all_moved(response.topics.iter().map(|one| one.error_code))
        }))?;
        let results = response.topics.into_iter();
        let results = results.map(|one| {
            (
                one.name,
                ApiError::check(one.error_code, one.error_message.as_deref()),
            )
        });
        Ok(in_order(topics.iter().map(|topic| &topic.name), results))
    }

    /// Deletes topics; each succeeds or fails by itself.
    pub(crate) fn delete_topics(&self, names: &[String]) -> Outcome<PerName> {
        let request = DeleteTopicsRequest {
            topic_names: names.to_vec(),
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let response = self.whole(self.call(Route::Controller, 1..=4, &request, |response| {
            if_all_moved(response.responses.iter().map(|one| one.error_code))
        }))?;
        let results = response.responses.into_iter();
        Ok(in_order(
            names,
            results.filter_map(|one| Some((one.name?, ApiError::check(one.error_code, None)))),
        ))
    }

    /// Raises a topic's number of partitions to `total`.
    pub(crate) fn create_partitions(&self, name: &str, total: usize) -> Outcome<PerName> {
        let count = i32::try_from(total).ok().filter(|count| *count <= PARTITIONS_MAX);
        let count = count
            .ok_or_else(|| Failure::failed(format!("a topic has at most {PARTITIONS_MAX} partitions")))?;
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: name.to_owned(),
                count,
                assignments: None,
            }],
            timeout_ms: self.timeout_ms(),
            validate_only: false,
        };
        let response = self.whole(self.call(Route::Controller, 0..=2, &request, |response| {
            if_all_moved(response.results.iter().map(|one| one.error_code))
        }))?;
        let results = response.results.into_iter();
        let results = results.map(|one| {
            (
                one.name,
                ApiError::check(one.error_code, one.error_message.as_deref()),
            )
        });
        Ok(in_order([&name.to_owned()], results))
    }

    /// Describes topics; an unknown one is an error of its own.
    pub(crate) fn describe_topics(&self, names: &[String]) -> Outcome<PerName<TopicDescription>> {
        let distinct = Vec::from_iter(BTreeSet::from_iter(names).into_iter().cloned());
        Ok(in_order(
            names,
            self.metadata(Some(&distinct))?.topics.into_iter().map(described),
        ))
    }

    /// The cluster's id, its nodes, and the id of the controller.
    pub(crate) fn describe_cluster(&self) -> Outcome<(String, Vec<Node>, Option<i32>)> {
        let metadata = self.metadata(Some(&[]))?;
        let nodes = metadata.brokers.into_iter().map(|broker| Node {
            id: broker.node_id,
            host: broker.host,
            port: u16::try_from(broker.port).unwrap_or(0),
        });
        let controller = Some(metadata.controller_id).filter(|id| *id >= 0);
        Ok((
            metadata.cluster_id.unwrap_or_default(),
            nodes.collect(),
            controller,
        ))
    }
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let config = |(name, value): &(String, String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
    };
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic
            .replicas
            .map_or(-1, |count| i16::try_from(count).unwrap_or(i16::MAX)),
        assignments: Vec::new(),
        configs: topic.config.iter().map(config).collect(),
    }
}

fn described(topic: MetadataResponseTopic) -> (String, Result<TopicDescription, ApiError>) {
    let partition = |one: MetadataResponsePartition| PartitionDescription {
        partition: one.partition_index,
        leader: Some(one.leader_id).filter(|id| *id >= 0),
        replicas: one.replica_nodes,
        in_sync: one.isr_nodes,
    };
    let mut partitions: Vec<_> = topic.partitions.into_iter().map(partition).collect();
    partitions.sort_by_key(|one| one.partition);
    let name = topic.name.unwrap_or_default();
    let description = TopicDescription {
        name: name.clone(),
        id: URL_SAFE_NO_PAD.encode(topic.topic_id),
        internal: topic.is_internal,
        partitions,
    };
    (
        name,
        ApiError::check(topic.error_code, None).map(|()| description),
    )
}
