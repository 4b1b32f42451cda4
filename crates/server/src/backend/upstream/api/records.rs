//! Requests that go to the leaders of partitions: ListOffsets, Produce and DeleteRecords.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_upstream::cluster::{Cluster, Target};
use anabranch_upstream::shard::Host;
use anabranch_upstream::shard::topics;
use anabranch_upstream::topics::{self as upstream_topics, Listed};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopic, DeleteRecordsTopicResult,
};
use anabranch_wire::msg::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use anabranch_wire::msg::*;
use tokio::task::JoinSet;

use super::{Handled, Shard, patience, sender, versions};
use crate::api::dispatch::Call;
use crate::api::{self, check_partitions};
use crate::net::connection::{Close, Pending, Reply};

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
type ByTopic<P> = BTreeMap<String, Vec<P>>;

/// Sorts partitions by their leader, and returns those without one with the error for the client.
async fn by_leader<P>(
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
fn code_of(failure: &Failure) -> ErrorCode {
    match failure {
        Failure::Unanswered(_) => ErrorCode::RequestTimedOut,
        Failure::Rejected(ErrorCode::LeaderNotAvailable) => ErrorCode::NotLeaderOrFollower,
        failure => failure.code_or(ErrorCode::NotLeaderOrFollower),
    }
}

/// Forwards the batches untouched: producer ids, sequence numbers and offsets are Kafka's. Like Kafka, the node works on
/// one request of a connection at a time, which keeps their order.
pub(super) fn produce(shard: Arc<Shard>, call: Call<'_>, request: ProduceRequest) -> Handled {
    check_partitions(request.topic_data.iter().map(|topic| topic.partition_data.len()))?;
    call.prepare(|mut call| async move {
        let cluster = sender(&shard, &call)?;
        let topics = request
            .topic_data
            .into_iter()
            .map(|topic| (topic.name, topic.partition_data))
            .collect();
        let (sorted, mut failed) = by_leader(&cluster, topics, |one: &PartitionProduceData| one.index).await;
        let mut calls = JoinSet::new();
        for (leader, topics) in sorted {
            let part = ProduceRequest {
                transactional_id: request.transactional_id.clone(),
                // Without a response the next request could overtake this one on another connection.
                acks: if request.acks == 0 { 1 } else { request.acks },
                timeout_ms: request.timeout_ms,
                topic_data: Vec::from_iter(topics.into_iter().map(|(name, partition_data)| {
                    TopicProduceData {
                        name,
                        partition_data,
                        ..Default::default()
                    }
                })),
            };
            let (cluster, versions) = (Arc::clone(&cluster), versions::<ProduceRequest>(&call));
            calls.spawn(async move {
                (
                    cluster
                        .call(Target::Broker(leader), versions, &part, patience(part.timeout_ms))
                        .await,
                    part,
                )
            });
        }
        let (mut results, mut throttle_time_ms) = (ByTopic::<PartitionProduceResponse>::new(), 0);
        while let Some(done) = calls.join_next().await {
            match done.map_err(|_| Close::Unanswerable)? {
                (Ok(response), _) => {
                    throttle_time_ms = response.throttle_time_ms.max(throttle_time_ms);
                    response.responses.into_iter().for_each(|topic| {
                        results
                            .entry(topic.name)
                            .or_default()
                            .extend(topic.partition_responses);
                    });
                }
                (Err(failure), part) => failed.extend(part.topic_data.iter().flat_map(|topic| {
                    topic
                        .partition_data
                        .iter()
                        .map(|one| (topic.name.clone(), one.index, code_of(&failure)))
                })),
            }
        }
        for (name, index, error) in failed {
            results.entry(name).or_default().push(PartitionProduceResponse {
                index,
                error_code: error.code(),
                base_offset: -1,
                ..Default::default()
            });
        }
        note_written(&shard, &results);
        let mut first_error = None;
        for (name, all) in &mut results {
            for one in all.iter_mut().filter(|one| one.error_code != 0) {
                // It would name one of Kafka's brokers.
                one.current_leader = Default::default();
                cluster.forget_leaders(name);
                call.broker
                    .code(*first_error.get_or_insert(error_code(one.error_code)));
            }
        }
        if request.acks == 0 {
            return first_error.map_or(Ok(Pending::Ready(Reply::default())), |error| {
                Err(Close::Refused(error))
            });
        }
        let responses = results
            .into_iter()
            .map(|(name, partition_responses)| TopicProduceResponse {
                name,
                partition_responses,
                ..Default::default()
            });
        call.now(&ProduceResponse {
            responses: responses.collect(),
            throttle_time_ms,
            ..Default::default()
        })
    })
}

/// Makes the high watermark of the next Fetch cover the batches that Kafka has acknowledged.
fn note_written(shard: &Shard, results: &ByTopic<PartitionProduceResponse>) {
    shard.host.0.with(|core| {
        for (name, all) in results {
            let topic = core.node().topic_by_name(name);
            for one in all.iter().filter(|one| one.error_code == 0) {
                if let Some(log) = topic.and_then(|topic| topic.log(one.index)) {
                    shard.logs.written(log, one.base_offset);
                }
            }
        }
    });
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
