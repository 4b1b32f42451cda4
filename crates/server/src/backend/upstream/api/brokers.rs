//! Admin requests that a client sends to a leader, a coordinator or every broker.
//!
//! A node is all of these for the client, so it asks Kafka's brokers and joins their responses. Each shows the replicas of
//! the topics that it leads, and the controller all transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, TIMEOUT, Target};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_log_dirs::DescribeLogDirsResult;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;
use tokio::task::JoinSet;

use super::admin::{TIMEOUT_MS, fitting, respond};
use super::cluster::Leaders;
use super::records::{ByTopic, by_leader};
use super::{Handled, Shard, add, lost, patience, sender};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::{check_names, check_partitions};

/// Sends a request to every broker, and returns the responses by broker id.
async fn ask_all<R: Request<Response: Send> + Send + Sync + Clone + 'static>(
    cluster: &Arc<Cluster>,
    call: &OwnedCall,
    request: &R,
) -> Result<BTreeMap<i32, R::Response>, Failure> {
    let (mut calls, shared, versions) = (JoinSet::new(), Arc::new(request.clone()), fitting(call, request));
    for broker in cluster.describe(&[]).await?.brokers {
        let (cluster, request, versions) = (Arc::clone(cluster), Arc::clone(&shared), versions.clone());
        calls.spawn(async move {
            let target = Target::Broker(broker.node_id);
            Ok((
                broker.node_id,
                cluster
                    .call(target, versions, &*request, patience(TIMEOUT_MS))
                    .await?,
            ))
        });
    }
    calls.join_all().await.into_iter().collect()
}

/// Joins the directories that have one path. Of each partition it keeps the replica of the broker in `shown`.
fn join_log_dirs(
    responses: BTreeMap<i32, DescribeLogDirsResponse>,
    shown: &BTreeMap<(String, i32), i32>,
) -> DescribeLogDirsResponse {
    let mut dirs = BTreeMap::<String, (DescribeLogDirsResult, ByTopic<_>)>::new();
    // -1 is an unknown size.
    let sum = |a: i64, b: i64| if a.min(b) < 0 { -1 } else { a.saturating_add(b) };
    for (broker, response) in responses {
        if response.error_code != 0 {
            return response;
        }
        for mut dir in response.results {
            let topics = std::mem::take(&mut dir.topics);
            let entry = dirs.entry(dir.log_dir.clone()).and_modify(|(joined, _)| {
                joined.total_bytes = sum(joined.total_bytes, dir.total_bytes);
                joined.usable_bytes = sum(joined.usable_bytes, dir.usable_bytes);
                if dir.error_code != 0 {
                    joined.error_code = dir.error_code;
                }
            });
            let (_, replicas) = entry.or_insert((dir, ByTopic::new()));
            for topic in topics {
                for one in topic.partitions {
                    if shown.get(&(topic.name.clone(), one.partition_index)) == Some(&broker) {
                        replicas.entry(topic.name.clone()).or_default().push(one);
                    }
                }
            }
        }
    }
    let mut joined = DescribeLogDirsResponse::default();
    for (mut dir, replicas) in dirs.into_values() {
        add(&mut dir.topics, replicas, |topic, to| {
            (to.name, to.partitions) = topic;
        });
        joined.results.push(dir);
    }
    joined
}

pub(super) fn describe_log_dirs(
    shard: Arc<Shard>,
    call: Call<'_>,
    mut request: DescribeLogDirsRequest,
) -> Handled {
    if !shard.is_owner {
        request.topics = Some(Vec::new());
    }
    call.prepare(|mut call| async move {
        let cluster = sender(&shard, &call)?;
        let responses = ask_all(&cluster, &call, &request).await.map_err(lost)?;
        let mut replicas = BTreeMap::<(String, i32), Vec<i32>>::new();
        for (broker, response) in &responses {
            for topic in response.results.iter().flat_map(|dir| &dir.topics) {
                cluster.forget_leaders(&topic.name);
                for one in &topic.partitions {
                    replicas
                        .entry((topic.name.clone(), one.partition_index))
                        .or_default()
                        .push(*broker);
                }
            }
        }
        let nodes = Leaders::now(&shard, &call.peer)?;
        replicas.retain(|(topic, _), _| nodes.of_topic(topic) == Some(shard.node.id));
        let names = Vec::from_iter(replicas.keys().map(|(topic, index)| (topic.as_str(), *index)));
        let leaders = cluster.leaders(&names).await;
        let shown = replicas.into_iter().zip(leaders).map(|((at, brokers), leader)| {
            (
                at,
                leader
                    .ok()
                    .filter(|leader| brokers.contains(leader))
                    .unwrap_or(brokers[0]),
            )
        });
        call.now(&join_log_dirs(responses, &shown.collect()))
    })
}

/// Moves the replica of each partition's leader, which is the one that [`describe_log_dirs()`] shows.
pub(super) fn alter_log_dirs(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: AlterReplicaLogDirsRequest,
) -> Handled {
    check_names(request.dirs.len())?;
    check_partitions(
        request
            .dirs
            .iter()
            .flat_map(|dir| &dir.topics)
            .map(|topic| topic.partitions.len()),
    )?;
    call.prepare(|mut call| async move {
        let (cluster, mut results) = (sender(&shard, &call)?, ByTopic::new());
        for dir in request.dirs {
            let topics = Vec::from_iter(dir.topics.into_iter().map(|topic| (topic.name, topic.partitions)));
            topics.iter().for_each(|(name, _)| cluster.forget_leaders(name));
            let (sorted, failed) = by_leader(&cluster, topics, |index| *index).await;
            for (leader, topics) in sorted {
                let mut part = AlterReplicaLogDirsRequest::default();
                add(&mut part.dirs, [topics], |topics, to| {
                    to.path.clone_from(&dir.path);
                    add(&mut to.topics, topics, |topic, to| {
                        (to.name, to.partitions) = topic;
                    });
                });
                let response = cluster
                    .call(Target::Broker(leader), 1..=2, &part, patience(TIMEOUT_MS))
                    .await;
                for topic in response.map_err(lost)?.results {
                    results
                        .entry(topic.topic_name)
                        .or_default()
                        .extend(topic.partitions);
                }
            }
            for (name, partition_index, error) in failed {
                let error_code = error.code();
                let result = alter_replica_log_dirs::AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code,
                };
                results.entry(name).or_default().push(result);
            }
        }
        let mut response = AlterReplicaLogDirsResponse::default();
        add(&mut response.results, results, |topic, to| {
            (to.topic_name, to.partitions) = topic;
        });
        call.now(&response)
    })
}

pub(super) fn describe_producers(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: DescribeProducersRequest,
) -> Handled {
    check_partitions(request.topics.iter().map(|topic| topic.partition_indexes.len()))?;
    call.prepare(|mut call| async move {
        let (cluster, mut results) = (sender(&shard, &call)?, ByTopic::new());
        let topics = Vec::from_iter(
            request
                .topics
                .into_iter()
                .map(|topic| (topic.name, topic.partition_indexes)),
        );
        topics.iter().for_each(|(name, _)| cluster.forget_leaders(name));
        let (sorted, failed) = by_leader(&cluster, topics, |index| *index).await;
        for (leader, topics) in sorted {
            let mut part = DescribeProducersRequest::default();
            add(&mut part.topics, topics, |topic, to| {
                (to.name, to.partition_indexes) = topic;
            });
            let response = cluster.call(Target::Broker(leader), 0..=0, &part, TIMEOUT).await;
            for topic in response.map_err(lost)?.topics {
                results.entry(topic.name).or_default().extend(topic.partitions);
            }
        }
        for (name, partition_index, error) in failed {
            results
                .entry(name)
                .or_default()
                .push(describe_producers::PartitionResponse {
                    partition_index,
                    error_code: error.code(),
                    ..Default::default()
                });
        }
        let mut response = DescribeProducersResponse::default();
        add(&mut response.topics, results, |topic, to| {
            (to.name, to.partitions) = topic;
        });
        call.now(&response)
    })
}

pub(super) fn describe_transactions(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: DescribeTransactionsRequest,
) -> Handled {
    check_names(request.transactional_ids.len())?;
    call.prepare(|mut call| async move {
        let (cluster, mut response) = (sender(&shard, &call)?, DescribeTransactionsResponse::default());
        for id in BTreeSet::from_iter(request.transactional_ids) {
            let (target, transactional_ids) = (Target::Transaction(&id), vec![id.clone()]);
            let part = DescribeTransactionsRequest { transactional_ids };
            match cluster.call(target, 0..=0, &part, TIMEOUT).await {
                Ok(described) => {
                    for state in described.transaction_states {
                        let _ = cluster.check(target, state.error_code);
                        response.transaction_states.push(state);
                    }
                }
                Err(Failure::Rejected(error)) => add(&mut response.transaction_states, [id], |id, to| {
                    (to.transactional_id, to.error_code) = (id, error.code());
                }),
                Err(failure) => return Err(lost(failure)),
            }
        }
        call.now(&response)
    })
}

pub(super) fn list_transactions(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: ListTransactionsRequest,
) -> Handled {
    if Leaders::now(&shard, call.peer)?.controller() != shard.node.id {
        return call.now(&ListTransactionsResponse::default());
    }
    call.prepare(|call| async move {
        let responses = ask_all(&sender(&shard, &call)?, &call, &request).await;
        let joined = responses.and_then(|all| {
            let joined = all.into_values().reduce(|mut joined, next| {
                if next.error_code != 0 {
                    joined.error_code = next.error_code;
                }
                joined.transaction_states.extend(next.transaction_states);
                joined
            });
            joined.ok_or(Failure::Rejected(ErrorCode::BrokerNotAvailable))
        });
        respond(call, &request, joined)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_with_one_path_are_joined_and_show_each_partition_once() {
        let of_broker = |broker: i32| {
            let mut response = DescribeLogDirsResponse::default();
            add(&mut response.results, ["/data"], |path, dir| {
                (dir.log_dir, dir.total_bytes) = (path.to_owned(), 100);
                add(&mut dir.topics, ["t"], |name, topic| {
                    topic.name = name.to_owned();
                    add(&mut topic.partitions, [0, 1], |index, to| {
                        (to.partition_index, to.partition_size) = (index, broker.into());
                    });
                });
            });
            (broker, response)
        };
        let shown = [(("t".to_owned(), 0), 7), (("t".to_owned(), 1), 8)];
        let dirs = join_log_dirs([7, 8].map(of_broker).into(), &shown.into()).results;
        assert_eq!(
            (dirs.len(), dirs[0].total_bytes, dirs[0].usable_bytes),
            (1, 200, -1)
        );
        let sizes = dirs[0].topics[0]
            .partitions
            .iter()
            .map(|one| (one.partition_index, one.partition_size));
        assert_eq!(Vec::from_iter(sizes), [(0, 7), (1, 8)]);
    }
}
