//! Asks the upstream cluster for the offsets and configurations of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::log::ObservedBounds;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_configs::DescribeConfigsResource;
use anabranch_wire::msg::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use anabranch_wire::msg::{DescribeConfigsRequest, ListOffsetsRequest};
use tokio::task::JoinSet;

use crate::Failure;
use crate::cluster::{Cluster, TIMEOUT, Target};

/// Kafka's number of the resource type "topic" in requests about configurations.
pub const TOPIC_RESOURCE: i8 = 2;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A topic's name and a partition's index.
pub type Partition = (String, i32);

/// An offset and its record's timestamp, by partition. Every partition that was asked for is in it.
pub type Listed = BTreeMap<Partition, Result<(i64, i64), Failure>>;

/// Sends ListOffsets to the leaders of these partitions, each with its timestamp.
///
/// It uses version 5 or later, in which a new leader never reports a lower end than its predecessor (KIP-207).
pub async fn list_offsets(
    cluster: &Arc<Cluster>,
    asked: &BTreeMap<Partition, i64>,
    read_committed: bool,
) -> Listed {
    let partitions: Vec<_> = asked
        .keys()
        .map(|(topic, index)| (topic.as_str(), *index))
        .collect();
    let mut listed = Listed::new();
    let mut by_leader: BTreeMap<i32, BTreeMap<String, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for ((at, timestamp), leader) in asked.iter().zip(cluster.leaders(&partitions).await) {
        let unanswered = Failure::Rejected(ErrorCode::LeaderNotAvailable);
        listed.insert(at.clone(), Err(leader.clone().err().unwrap_or(unanswered)));
        if let Ok(leader) = leader {
            let of_topic = by_leader
                .entry(leader)
                .or_default()
                .entry(at.0.clone())
                .or_default();
            of_topic.push(ListOffsetsPartition {
                partition_index: at.1,
                timestamp: *timestamp,
                ..Default::default()
            });
        }
    }
    let mut calls = JoinSet::new();
    for (leader, topics) in by_leader {
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: read_committed.into(),
            topics: Vec::from_iter(
                topics
                    .into_iter()
                    .map(|(name, partitions)| ListOffsetsTopic { name, partitions }),
            ),
            timeout_ms: TIMEOUT.as_millis() as i32,
        };
        let cluster = Arc::clone(cluster);
        calls.spawn(async move {
            cluster
                .call(Target::Broker(leader), 5..=11, &request, TIMEOUT)
                .await
        });
    }
    while let Some(done) = calls.join_next().await {
        for topic in done.into_iter().flatten().flat_map(|response| response.topics) {
            for one in &topic.partitions {
                if one.error_code != 0 {
                    cluster.forget_leaders(&topic.name);
                }
                if let Some(found) = listed.get_mut(&(topic.name.clone(), one.partition_index)) {
                    *found = Failure::check(one.error_code).map(|()| (one.offset, one.timestamp));
                }
            }
        }
    }
    listed
}

/// Returns the current bounds of each of these partitions.
pub async fn bounds(
    cluster: &Arc<Cluster>,
    partitions: &[Partition],
) -> BTreeMap<Partition, Result<ObservedBounds, Failure>> {
    let at = |timestamp| partitions.iter().map(|one| (one.clone(), timestamp)).collect();
    let (earliest, latest) = (at(EARLIEST), at(LATEST));
    let (starts, stable, ends) = tokio::join!(
        list_offsets(cluster, &earliest, false),
        list_offsets(cluster, &latest, true),
        list_offsets(cluster, &latest, false),
    );
    let all = starts
        .into_iter()
        .zip(stable.into_values())
        .zip(ends.into_values());
    let one = |(((partition, start), stable), end): (((Partition, _), _), _)| {
        let offset = |found: Result<(i64, i64), Failure>| found.map(|(offset, _)| offset);
        let bounds = || {
            Ok(ObservedBounds::default().merged(ObservedBounds {
                start: offset(start)?,
                last_stable: offset(stable)?,
                high_watermark: offset(end)?,
                end: 0,
            }))
        };
        (partition, bounds())
    };
    all.map(one).collect()
}

/// The values of some configuration keys of one topic.
pub type Configs = BTreeMap<String, String>;

/// Returns the values of `keys` for each of these topics, by name.
///
/// # Errors
/// [`Failure`] if no broker responded.
pub async fn configs(
    cluster: &Cluster,
    topics: &[String],
    keys: &[&str],
) -> Result<BTreeMap<String, Result<Configs, Failure>>, Failure> {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: name.clone(),
        configuration_keys: Some(keys.iter().map(|key| (*key).to_owned()).collect()),
    };
    let request = DescribeConfigsRequest {
        resources: topics.iter().map(resource).collect(),
        ..Default::default()
    };
    let response = cluster.call(Target::Any, 1..=4, &request, TIMEOUT).await?;
    let results = response.results.into_iter().map(|result| {
        let values = result
            .configs
            .into_iter()
            .filter_map(|one| Some((one.name, one.value?)));
        (
            result.resource_name,
            Failure::check(result.error_code).map(|()| values.collect()),
        )
    });
    Ok(results.collect())
}
