//! Asks the upstream cluster for the offsets and configurations of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::log::ObservedBounds;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_configs::DescribeConfigsResource;
use anabranch_wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopic,
};
use anabranch_wire::msg::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use anabranch_wire::msg::{
    DescribeConfigsRequest, ListOffsetsRequest, MetadataResponse, OffsetForLeaderEpochRequest,
};
use anabranch_wire::prim::Uuid;

use crate::Failure;
use crate::apis;
use crate::cluster::{Cluster, TIMEOUT, Target, metadata_request};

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
    let listed = list_with_epochs(cluster, asked, read_committed).await.into_iter();
    listed
        .map(|(at, found)| (at, found.map(|one| (one.offset, one.timestamp))))
        .collect()
}

type Results<T> = BTreeMap<Partition, Result<T, Failure>>;

/// The entries of requests, by leader and topic.
type ByLeader<P> = BTreeMap<i32, BTreeMap<String, Vec<P>>>;

/// Sorts the entries of a request by leader. Also returns the failure that each partition has until its leader responds.
async fn by_leader<P, T>(cluster: &Cluster, asked: BTreeMap<Partition, P>) -> (ByLeader<P>, Results<T>) {
    let partitions = Vec::from_iter(asked.keys().map(|(topic, index)| (topic.as_str(), *index)));
    let leaders = cluster.leaders(&partitions).await;
    let (mut sorted, mut results) = (ByLeader::new(), Results::new());
    for ((at, entry), leader) in asked.into_iter().zip(leaders) {
        if let Ok(leader) = leader {
            sorted
                .entry(leader)
                .or_default()
                .entry(at.0.clone())
                .or_default()
                .push(entry);
        }
        let unanswered = Failure::Rejected(ErrorCode::LeaderNotAvailable);
        results.insert(at, Err(leader.err().unwrap_or(unanswered)));
    }
    (sorted, results)
}

async fn list_with_epochs(
    cluster: &Arc<Cluster>,
    asked: &BTreeMap<Partition, i64>,
    read_committed: bool,
) -> Results<ListOffsetsPartitionResponse> {
    let entries = BTreeMap::from_iter(asked.iter().map(|(at, timestamp)| {
        let entry = ListOffsetsPartition {
            partition_index: at.1,
            timestamp: *timestamp,
            ..Default::default()
        };
        (at.clone(), entry)
    }));
    let (by_leader, mut listed) = by_leader(cluster, entries).await;
    let mut calls = Vec::new();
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
        let (client, target) = (Arc::clone(cluster), Target::Broker(leader));
        let call = async move { client.call(target, apis::LIST_OFFSETS, &request, TIMEOUT).await };
        calls.push(cluster.runtime.spawn(call));
    }
    for call in calls {
        let done = call.await;
        for topic in done.into_iter().flatten().flat_map(|response| response.topics) {
            for one in &topic.partitions {
                if one.error_code != 0 {
                    cluster.forget_leaders(&topic.name);
                }
                if let Some(found) = listed.get_mut(&(topic.name.clone(), one.partition_index)) {
                    *found = Failure::check(one.error_code).map(|()| one.clone());
                }
            }
        }
    }
    listed
}

/// Asks the leaders where an earlier leader epoch of each partition ends in their logs (KIP-320).
pub(crate) async fn epoch_ends(
    cluster: &Cluster,
    asked: BTreeMap<Partition, OffsetForLeaderPartition>,
) -> Results<EpochEndOffset> {
    let (by_leader, mut ends) = by_leader(cluster, asked).await;
    for (leader, topics) in by_leader {
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: Vec::from_iter(
                topics
                    .into_iter()
                    .map(|(topic, partitions)| OffsetForLeaderTopic { topic, partitions }),
            ),
        };
        let response = cluster
            .call(
                Target::Broker(leader),
                apis::OFFSET_FOR_LEADER_EPOCH,
                &request,
                TIMEOUT,
            )
            .await;
        for topic in response.into_iter().flat_map(|response| response.topics) {
            for one in topic.partitions {
                ends.insert(
                    (topic.topic.clone(), one.partition),
                    Failure::check(one.error_code).map(|()| one),
                );
            }
        }
    }
    ends
}

/// The bounds of a partition under one leader.
#[derive(Clone, Copy, Debug)]
pub struct LeaderReport {
    /// The bounds.
    pub bounds: ObservedBounds,
    pub(crate) leader_epoch: i32,
}

/// Returns the current bounds of each of these partitions.
pub async fn bounds(
    cluster: &Arc<Cluster>,
    partitions: &[Partition],
) -> BTreeMap<Partition, Result<ObservedBounds, Failure>> {
    let reports = reports(cluster, partitions).await.into_iter();
    reports
        .map(|(at, report)| (at, report.map(|report| report.bounds)))
        .collect()
}

/// Returns the current bounds and leader epoch of each of these partitions.
pub async fn reports(
    cluster: &Arc<Cluster>,
    partitions: &[Partition],
) -> BTreeMap<Partition, Result<LeaderReport, Failure>> {
    let at = |timestamp| partitions.iter().map(|one| (one.clone(), timestamp)).collect();
    let (earliest, latest) = (at(EARLIEST), at(LATEST));
    let (starts, mut stable, ends) = tokio::join!(
        list_with_epochs(cluster, &earliest, false),
        list_with_epochs(cluster, &latest, true),
        list_with_epochs(cluster, &latest, false),
    );
    // Records that came between the two lookups would pass for those of an open transaction.
    let mut unstable = latest;
    unstable.retain(
        |at, _| matches!((&stable[at], &ends[at]), (Ok(stable), Ok(end)) if stable.offset < end.offset),
    );
    if !unstable.is_empty() {
        stable.extend(list_with_epochs(cluster, &unstable, true).await);
    }
    let all = starts
        .into_iter()
        .zip(stable.into_values())
        .zip(ends.into_values());
    all.map(|(((partition, start), stable), end)| {
        let report = || {
            let (start, stable, end) = (start?, stable?, end?);
            if stable.leader_epoch != end.leader_epoch {
                return Err(Failure::Rejected(ErrorCode::NotLeaderOrFollower));
            }
            let bounds = ObservedBounds::default().merged(ObservedBounds {
                start: start.offset,
                last_stable: stable.offset,
                high_watermark: end.offset,
                end: 0,
            });
            Ok(LeaderReport {
                bounds,
                leader_epoch: end.leader_epoch,
            })
        };
        (partition, report())
    })
    .collect()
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
    let response = cluster
        .call(Target::Any, apis::DESCRIBE_CONFIGS, &request, TIMEOUT)
        .await?;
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

/// Returns the ids of the topics that exist, by name.
pub(crate) fn ids(described: MetadataResponse) -> BTreeMap<String, Uuid> {
    let exist = described.topics.into_iter().filter(|topic| topic.error_code == 0);
    BTreeMap::from_iter(exist.filter_map(|topic| Some((topic.name?, topic.topic_id))))
}

/// Returns those of these topics that every broker calls unknown; none if a broker does not respond. One broker's Metadata
/// may be outdated.
pub(crate) async fn unknown_to_all(cluster: &Cluster, mut names: Vec<String>) -> Vec<String> {
    if names.is_empty() {
        return names;
    }
    names.sort();
    names.dedup();
    let request = metadata_request(&names);
    let brokers = cluster
        .metadata(&request)
        .await
        .map_or(Vec::new(), |all| all.brokers);
    // A broker that has just started may know neither brokers nor topics.
    if brokers.is_empty() {
        return Vec::new();
    }
    for broker in brokers {
        let target = Target::Broker(broker.node_id);
        let Ok(described) = cluster.call(target, apis::METADATA, &request, TIMEOUT).await else {
            return Vec::new();
        };
        names.retain(|name| {
            described.topics.iter().any(|topic| {
                topic.name.as_ref() == Some(name)
                    && topic.error_code == ErrorCode::UnknownTopicOrPartition.code()
            })
        });
    }
    names
}
