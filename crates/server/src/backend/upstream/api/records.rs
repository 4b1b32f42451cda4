//! Requests that go to the leaders of partitions: ListOffsets and DeleteRecords.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, Target};
use anabranch_upstream::directory::Item;
use anabranch_upstream::shard::Host;
use anabranch_upstream::shard::topics;
use anabranch_upstream::topics::{self as upstream_topics, Listed};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopic, DeleteRecordsTopicResult,
};
use anabranch_wire::msg::*;

use super::{Handled, Shard, patience, sender};
use crate::api::dispatch::Call;
use crate::api::{self, check_partitions};

/// The timestamp that asks for the record with the largest one.
const MAX_TIMESTAMP: i64 = -3;

pub(super) fn list_offsets(shard: Arc<Shard>, call: Call<'_>, request: ListOffsetsRequest) -> Handled {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    call.prepare(|mut call| async move {
        let broker = Arc::clone(&call.broker);
        let asked = request.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|one| ((topic.name.clone(), one.partition_index), one.timestamp))
        });
        let mut asked: BTreeMap<_, _> = asked.collect();
        let logs_of = |asked: &BTreeMap<(String, i32), i64>| {
            broker.with(|core| {
                Vec::from_iter(asked.keys().map(|at| {
                    (
                        at.clone(),
                        core.node().topic_by_name(&at.0).and_then(|topic| topic.log(at.1)),
                    )
                }))
            })
        };
        let mut unknown = Vec::from_iter(
            logs_of(&asked)
                .into_iter()
                .filter(|(_, log)| log.is_none())
                .map(|(at, _)| at.0),
        );
        unknown.dedup();
        let adopted = topics::adopt(&shard, &unknown).await;
        let logs = logs_of(&asked);
        asked.retain(|_, timestamp| *timestamp >= 0 || *timestamp == MAX_TIMESTAMP);
        // The times first, so that the bounds include what they find.
        let mut found: Listed =
            upstream_topics::list_offsets(&shard.node.cluster, &asked, request.isolation_level == 1).await;
        let known = Vec::from_iter(logs.iter().filter_map(|(_, log)| *log));
        let mut refreshed = shard.logs.refresh(&known).await;
        shard.host.with(|core| topics::publish(&shard, core, &known));
        for (at, log) in logs {
            let failure = match log {
                _ if !shard.locate(Item::Topic(&at.0)).is_served() => {
                    Some(Failure::Rejected(ErrorCode::NotLeaderOrFollower))
                }
                Some(log) => refreshed.remove(&log).and_then(Result::err),
                None => adopted.clone().err(),
            };
            found.extend(failure.map(|failure| (at, Err(failure))));
        }
        let code = |failure: anabranch_upstream::Failure| failure.code_or(ErrorCode::LeaderNotAvailable);
        let found = found.into_iter().map(|(at, one)| (at, one.map_err(code)));
        api::list_offsets::serve(call.call(), request, Some(&found.collect()))
    })
}

/// Partitions by topic, for one leader or with one failure.
pub(super) type ByTopic<P> = BTreeMap<String, Vec<P>>;

/// Sorts partitions by their leader, and returns those without one with the error for the client.
pub(super) async fn by_leader<P>(
    cluster: &Cluster,
    topics: Vec<(String, Vec<P>)>,
    index: fn(&P) -> i32,
) -> (BTreeMap<i32, ByTopic<P>>, Vec<(String, i32, ErrorCode)>) {
    let names: Vec<_> = topics
        .iter()
        .flat_map(|(name, all)| all.iter().map(|one| (name.as_str(), index(one))))
        .collect();
    let mut leaders = cluster.leaders(&names).await.into_iter();
    let (mut sorted, mut failed) = (BTreeMap::<_, ByTopic<P>>::new(), Vec::new());
    for (name, partitions) in topics {
        for (one, leader) in partitions.into_iter().zip(&mut leaders) {
            match leader {
                Ok(leader) => sorted
                    .entry(leader)
                    .or_default()
                    .entry(name.clone())
                    .or_default()
                    .push(one),
                Err(failure) => failed.push((name.clone(), index(&one), code_of(&failure))),
            }
        }
    }
    (sorted, failed)
}

/// Returns what the client is told. REQUEST_TIMED_OUT means that the outcome is unknown.
pub(super) fn code_of(failure: &Failure) -> ErrorCode {
    match failure {
        Failure::Unanswered(_) => ErrorCode::RequestTimedOut,
        Failure::Rejected(ErrorCode::LeaderNotAvailable) => ErrorCode::NotLeaderOrFollower,
        failure => failure.code_or(ErrorCode::NotLeaderOrFollower),
    }
}

pub(super) fn delete(shard: Arc<Shard>, call: Call<'_>, request: DeleteRecordsRequest) -> Handled {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let request = crate::api::slice_offsets::in_deletion(call.broker, request);
    call.prepare(|mut call| async move {
        let (cluster, timeout_ms) = (sender(&shard, &call)?, request.timeout_ms);
        let topics = request
            .topics
            .into_iter()
            .map(|topic| (topic.name, topic.partitions))
            .collect();
        let (sorted, mut failed) = by_leader(&cluster, topics, |one: &DeleteRecordsPartition| {
            one.partition_index
        })
        .await;
        let mut results = ByTopic::<DeleteRecordsPartitionResult>::new();
        for (leader, topics) in sorted {
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| DeleteRecordsTopic { name, partitions })
                .collect();
            let part = DeleteRecordsRequest { topics, timeout_ms };
            match cluster
                .call(Target::Broker(leader), 0..=2, &part, patience(timeout_ms))
                .await
            {
                Ok(response) => response
                    .topics
                    .into_iter()
                    .for_each(|topic| results.entry(topic.name).or_default().extend(topic.partitions)),
                Err(failure) => failed.extend(part.topics.iter().flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|one| (topic.name.clone(), one.partition_index, code_of(&failure)))
                })),
            }
        }
        for (name, partition_index, error) in failed {
            results
                .entry(name)
                .or_default()
                .push(DeleteRecordsPartitionResult {
                    partition_index,
                    low_watermark: -1,
                    error_code: error.code(),
                });
        }
        results.keys().for_each(|name| cluster.forget_leaders(name));
        // The next Fetch must not be served from the cache.
        let logs: Vec<_> = call.broker.with(|core| {
            results
                .keys()
                .filter_map(|name| core.node().topic_by_name(name))
                .flat_map(|topic| topic.logs.clone())
                .collect()
        });
        shard.logs.refresh(&logs).await;
        let topics = results
            .into_iter()
            .map(|(name, partitions)| DeleteRecordsTopicResult { name, partitions });
        call.now(&DeleteRecordsResponse {
            topics: topics.collect(),
            ..Default::default()
        })
    })
}
