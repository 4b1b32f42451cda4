//! Committed offsets: the shard's while it holds the group, and Kafka's otherwise.
//!
//! Offsets are not copied at a takeover. A partition has Kafka's until its first commit here, so a group that commits
//! past the node is never split.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::{FetchAnswer, InheritedOffsets, OffsetFetch, TopicRef};
use anabranch_core::ids::Lsn;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::placeholder::{self, Partitions};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_commit::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use anabranch_wire::msg::*;

use super::{Resource, group, learn, sender, shard, topic, versions};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::{self, check_names, check_partitions};
use crate::backend::upstream::locks::Entered;
use crate::backend::upstream::{mirror, topics, truncation};
use crate::broker::Broker;
use crate::net::connection::{Close, Pending};

/// What clients retry after they have looked the coordinator up again.
const UNAVAILABLE: ErrorCode = ErrorCode::CoordinatorNotAvailable;

pub(super) fn commit_resources(request: &OffsetCommitRequest) -> Vec<Resource> {
    request
        .topics
        .iter()
        .map(|one| topic(&one.name))
        .chain([group(&request.group_id)])
        .collect()
}

pub(super) fn commit(call: Call<'_>, request: OffsetCommitRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let missing = topics::missing(
        call.broker,
        request.topics.iter().map(|topic| topic.name.as_str()),
    );
    let is_member = request.generation_id_or_member_epoch >= 0;
    if is_member && missing.is_empty() {
        return api::offsets::commit(call, request);
    }
    call.prepare(|mut call| async move {
        let broker = Arc::clone(&call.broker);
        let entered = shard(&broker).locks.enter(&broker, &request.group_id).await;
        let error = match &entered {
            Ok(entered) if is_member || entered.is_held() => match topics::adopt(&broker, &missing).await {
                Ok(()) => return api::offsets::commit(call.call(), request),
                Err(_) => UNAVAILABLE,
            },
            Ok(_) => match commit_in_kafka(&call, &request).await {
                Ok(response) => {
                    let after = mirror::drop_cursors(&broker, &request.group_id, |name, index, _| {
                        let of_topic = response.topics.iter().filter(|topic| topic.name == name);
                        let mut results = of_topic.flat_map(|topic| &topic.partitions);
                        results.any(|one| one.partition_index == index && one.error_code == 0)
                    });
                    return call.call().after(&response, after);
                }
                Err(failure) => failure.code_or(UNAVAILABLE),
            },
            Err(error) => *error,
        };
        let topics = request.topics.into_iter().map(|topic| OffsetCommitResponseTopic {
            partitions: Vec::from_iter(topic.partitions.iter().map(|one| OffsetCommitResponsePartition {
                partition_index: one.partition_index,
                error_code: broker.code(error),
            })),
            name: topic.name,
            ..Default::default()
        });
        call.now(&OffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        })
    })
}

async fn commit_in_kafka(
    call: &OwnedCall,
    request: &OffsetCommitRequest,
) -> Result<OffsetCommitResponse, Failure> {
    let request = &api::slice_offsets::in_commit(&call.broker, request.clone());
    let mut offsets = request
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|one| one.committed_offset);
    // Kafka would store the offset of a slice, and a consumer would then reset its position.
    if offsets.any(|offset| {
        SliceOffset::from_wire(offset)
            .and_then(SliceOffset::slice)
            .is_some()
    }) {
        return Err(Failure::Rejected(ErrorCode::InvalidRequest));
    }
    let (cluster, target) = (
        &shard(&call.broker).node.cluster,
        Target::Group(&request.group_id),
    );
    let response = cluster
        .call(
            target,
            versions::<OffsetCommitRequest>(call),
            request,
            2 * TIMEOUT,
        )
        .await?;
    for one in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let _ = cluster.check(target, one.error_code);
    }
    Ok(response)
}

/// Returns the partitions that a request asks for, by group; `None` is all.
fn asked(request: &OffsetFetchRequest) -> BTreeMap<String, Option<Partitions>> {
    let mut asked = BTreeMap::new();
    let mut add = |id: &String, topics: Option<Vec<(&String, &Vec<i32>)>>| match (
        asked.entry(id.clone()).or_insert(Some(Partitions::new())),
        topics,
    ) {
        (Some(all), Some(topics)) => topics
            .into_iter()
            .for_each(|(name, indexes)| all.entry(name.clone()).or_default().extend(indexes)),
        (all, _) => *all = None,
    };
    for group in &request.groups {
        add(
            &group.group_id,
            group.topics.as_ref().map(|all| {
                all.iter()
                    .map(|one| (&one.name, &one.partition_indexes))
                    .collect()
            }),
        );
    }
    if request.groups.is_empty() {
        add(
            &request.group_id,
            request.topics.as_ref().map(|all| {
                all.iter()
                    .map(|one| (&one.name, &one.partition_indexes))
                    .collect()
            }),
        );
    }
    asked
}

pub(super) fn fetch_resources(request: &OffsetFetchRequest) -> Vec<Resource> {
    let asked = asked(request);
    let topics = asked
        .values()
        .flatten()
        .flat_map(Partitions::keys)
        .map(|name| topic(name));
    topics.chain(asked.keys().map(|id| group(id))).collect()
}

/// Returns whether the group has committed here in all these partitions.
fn has_cursors(broker: &Broker, id: &str, partitions: Option<&Partitions>) -> bool {
    let has_all = |partitions: &Partitions| {
        let found = broker.group_read(|groups, topics| {
            partitions.iter().all(|(name, indexes)| {
                topics.by_name(name).is_some_and(|topic| {
                    indexes
                        .iter()
                        .all(|index| groups.cursor_of(id, (topic.id, *index)).is_some())
                })
            })
        });
        found.0
    };
    partitions.is_some_and(has_all)
}

pub(super) fn fetch(call: Call<'_>, request: OffsetFetchRequest) -> Result<Pending, Close> {
    check_names(request.groups.len())?;
    let asked = asked(&request);
    check_partitions(
        asked
            .values()
            .flatten()
            .flat_map(Partitions::values)
            .map(BTreeSet::len),
    )?;
    call.prepare(|mut call| async move {
        let (broker, mut found, mut resources) = (Arc::clone(&call.broker), BTreeMap::new(), BTreeSet::new());
        for (id, partitions) in &asked {
            let looked_up = look_up(&broker, id, partitions.as_ref(), request.require_stable).await;
            if let (Ok((_, offsets)), None) = (&looked_up, partitions) {
                resources.extend(offsets.keys().map(|name| topic(name)));
                broker.group_read(|groups, topics| {
                    let own = groups
                        .committed_in(id, ..)
                        .filter_map(|((id, _), ..)| topics.by_id(id));
                    resources.extend(own.map(|own| topic(own.name)));
                });
            }
            found.insert(id.as_str(), looked_up);
        }
        learn(&call, resources).await?;
        api::offsets::fetch_with(&call.call(), request, &|call, asked, require_stable| match found
            .get(asked.group_id.as_str())
        {
            Some(Ok((entered, offsets))) if entered.is_held() => {
                api::offsets::fetch_one(call, asked, require_stable, offsets)
            }
            Some(Ok((_, offsets))) => (Ok(of_kafka(asked, offsets)), Lsn(0)),
            Some(Err(error)) => (Err(*error), Lsn(0)),
            None => (Err(ErrorCode::InvalidGroupId), Lsn(0)),
        })
    })
}

/// Returns Kafka's offsets, as far as they are needed.
async fn look_up(
    broker: &Broker,
    id: &str,
    partitions: Option<&Partitions>,
    require_stable: bool,
) -> Result<(Entered, InheritedOffsets), ErrorCode> {
    let entered = shard(broker).locks.enter(broker, id).await?;
    if entered.is_held() && has_cursors(broker, id, partitions) {
        return Ok((entered, InheritedOffsets::new()));
    }
    let cluster = &shard(broker).node.cluster;
    let offsets = placeholder::committed_with_epochs(cluster, id, partitions, require_stable).await;
    let mut offsets = offsets.map_err(|failure| failure.code_or(UNAVAILABLE))?;
    truncation::apply_leader_epochs(broker, &mut offsets);
    Ok((entered, offsets))
}

fn of_kafka(asked: &OffsetFetch, offsets: &InheritedOffsets) -> FetchAnswer {
    let Some(topics) = &asked.topics else {
        return offsets
            .iter()
            .map(|(name, all)| (TopicRef::Name(name.clone()), all.values().cloned().collect()))
            .collect();
    };
    let of_topic = |(topic, indexes): &(TopicRef, Vec<i32>)| {
        let all = if let TopicRef::Name(name) = topic {
            offsets.get(name)
        } else {
            None
        };
        (
            topic.clone(),
            indexes
                .iter()
                .filter_map(|index| all?.get(index).cloned())
                .collect(),
        )
    };
    topics.iter().map(of_topic).collect()
}

pub(super) fn delete(call: Call<'_>, request: OffsetDeleteRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    call.prepare(|mut call| async move {
        let (broker, cluster, id) = (
            Arc::clone(&call.broker),
            sender(&call)?,
            request.group_id.as_str(),
        );
        let entered = shard(&broker)
            .locks
            .enter(&broker, id)
            .await
            .map_err(Failure::Rejected);
        let response = match &entered {
            Ok(_) => cluster.call(Target::Group(id), 0..=0, &request, TIMEOUT).await,
            Err(failure) => Err(failure.clone()),
        };
        let mut response = response.unwrap_or_else(|failure| OffsetDeleteResponse {
            error_code: failure.code_or(UNAVAILABLE).code(),
            ..Default::default()
        });
        let _ = cluster.check(Target::Group(id), response.error_code);
        // Kafka has judged the client's rights. The shard knows what the members subscribe to.
        let mut after = Lsn(0);
        for topic in &mut response.topics {
            for one in topic.partitions.iter_mut().filter(|one| one.error_code == 0) {
                let wanted = [(topic.name.clone(), vec![one.partition_index])];
                let deleted;
                (deleted, after) =
                    broker.group(|groups, topics, now| groups.delete_offsets(now, topics, id, &wanted));
                let mut errors = deleted
                    .into_iter()
                    .flatten()
                    .flat_map(|(_, partitions)| partitions);
                if errors.any(|(_, error)| error == ErrorCode::GroupSubscribedToTopic) {
                    one.error_code = broker.code(ErrorCode::GroupSubscribedToTopic);
                }
            }
        }
        call.call().after(&response, after)
    })
}

pub(super) fn delete_groups(call: Call<'_>, request: DeleteGroupsRequest) -> Result<Pending, Close> {
    check_names(request.groups_names.len())?;
    call.prepare(|mut call| async move {
        let (broker, cluster) = (Arc::clone(&call.broker), sender(&call)?);
        let (mut response, mut after) = (DeleteGroupsResponse::default(), Lsn(0));
        for id in api::each_once(request.groups_names) {
            let deleted = async {
                // While the group is held, its placeholder makes Kafka reject this.
                let entered = shard(&broker)
                    .locks
                    .enter(&broker, &id)
                    .await
                    .map_err(Failure::Rejected)?;
                let one = DeleteGroupsRequest {
                    groups_names: vec![id.clone()],
                };
                let result = cluster
                    .call(Target::Group(&id), 0..=2, &one, TIMEOUT)
                    .await?
                    .results
                    .pop();
                let code = result.map_or(UNAVAILABLE.code(), |result| result.error_code);
                if matches!(error_code(code), ErrorCode::None | ErrorCode::GroupIdNotFound)
                    && !entered.is_held()
                {
                    after = broker
                        .group(|groups, topics, now| groups.delete_group(now, topics, &id))
                        .1;
                }
                cluster.check(Target::Group(&id), code)
            };
            let error_code = deleted
                .await
                .err()
                .map_or(0, |failure| broker.code(failure.code_or(UNAVAILABLE)));
            response.results.push(delete_groups::DeletableGroupResult {
                group_id: id,
                error_code,
            });
        }
        call.call().after(&response, after)
    })
}
