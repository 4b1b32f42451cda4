//! Requests about committed offsets, which are served or forwarded as [`offsets`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::group::{FetchAnswer, InheritedOffsets, OffsetFetch, TopicRef};
use anabranch_core::ids::Lsn;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::placeholder::Partitions;
use anabranch_upstream::shard::{acknowledgement, group_lock, offsets, passage, topics};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::members::forwarder;
use super::{Handled, Resource, Shard, add, group, learn, sender, topic, versions};
use crate::api::dispatch::Call;
use crate::api::{self, check_names, check_partitions};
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

pub(super) fn commit(shard: Arc<Shard>, call: Call<'_>, request: OffsetCommitRequest) -> Handled {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let missing = topics::missing(&shard, request.topics.iter().map(|topic| topic.name.as_str()));
    let has_epoch = request.generation_id_or_member_epoch >= 0;
    if has_epoch
        && missing.is_empty()
        && let Some(entered) = shard.locks.try_enter(&request.group_id)
        && entered.is_held()
    {
        return commit_held(&shard, &call, request);
    }
    call.prepare(|mut call| async move {
        let broker = Arc::clone(&call.broker);
        let entered = group_lock::enter(&shard, &request.group_id).await;
        let error = match entered {
            Ok(entered) if entered.is_held() => match topics::adopt(&shard, &missing).await {
                Ok(()) => return commit_held(&shard, &call.call(), request),
                Err(_) => UNAVAILABLE,
            },
            Ok(entered) if has_epoch => {
                let (response, to) = (
                    forwarder(&shard, &mut call, entered).commit(request),
                    call.call().reply_to(),
                );
                let reply = async move { to.encode(&response.await.or(Err(Close::Standby))?, Lsn(0)) };
                return Ok(Pending::Later(Box::pin(reply)));
            }
            Ok(_entered) => {
                let caller = api::groups::caller(&call.call());
                let versions = versions::<OffsetCommitRequest>(&call);
                match offsets::commit_without_epoch(&shard, &caller, versions, request.clone()).await {
                    Ok((response, after)) => return call.call().after(&response, after),
                    Err(failure) => failure.code_or(UNAVAILABLE),
                }
            }
            Err(error) => error,
        };
        call.now(&rejected_commit(request, || broker.code(error)))
    })
}

/// Handles the commit of a held group. Like Kafka's own, one that is in doubt gets [`UNAVAILABLE`].
fn commit_held(shard: &Shard, call: &Call<'_>, request: OffsetCommitRequest) -> Handled {
    let group = request.group_id.clone();
    let (answer, after) = api::offsets::store_commit(call, request);
    let Some(mirrored) = acknowledgement::awaited(shard, &group, &answer) else {
        return call.after(
            &api::offsets::commit_response(answer, |error| call.code(error)),
            after,
        );
    };
    let broker = Arc::clone(call.broker);
    let to = call.reply_to();
    Ok(Pending::Later(Box::pin(async move {
        let is_mirrored = mirrored.await;
        let code = |error: ErrorCode| {
            broker.code(if error.is_ok() && !is_mirrored {
                UNAVAILABLE
            } else {
                error
            })
        };
        to.encode(&api::offsets::commit_response(answer, code), after)
    })))
}

pub(super) fn rejected_commit(request: OffsetCommitRequest, code: impl Fn() -> i16) -> OffsetCommitResponse {
    let mut response = OffsetCommitResponse::default();
    add(&mut response.topics, request.topics, |topic, to| {
        (to.name, to.topic_id) = (topic.name, topic.topic_id);
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code) = (one.partition_index, code());
        });
    });
    response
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

pub(super) fn fetch(shard: Arc<Shard>, call: Call<'_>, request: OffsetFetchRequest) -> Handled {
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
            passage::await_commits(&shard, id, call.peer.connection).await;
            let looked_up = offsets::look_up(&shard, id, partitions.as_ref(), request.require_stable).await;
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
        let state_lsn = || broker.lock().node().state_lsn();
        let before = state_lsn();
        let response =
            api::offsets::fetch_with(&call.call(), request, &|call, asked, require_stable| match found
                .get(asked.group_id.as_str())
            {
                Some(Ok((entered, offsets))) if entered.is_held() => {
                    api::offsets::fetch_one(call, asked, require_stable, offsets)
                }
                Some(Ok((_, offsets))) => {
                    passage::note_offset_fetch(&shard, &api::groups::caller(call), asked, offsets);
                    (Ok(of_kafka(asked, offsets)), Lsn(0))
                }
                Some(Err(error)) => (Err(*error), Lsn(0)),
                None => (Err(ErrorCode::InvalidGroupId), Lsn(0)),
            });
        let has_passed_group = found
            .into_values()
            .flatten()
            .any(|(entered, _)| !entered.is_held());
        if has_passed_group && state_lsn() != before {
            passage::await_copies(&shard).await;
        }
        response
    })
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

/// Enters a group whose offsets a tool is about to delete.
async fn enter_as_tool(shard: &Shard, group: &str) -> Result<group_lock::Entered, Failure> {
    let entered = group_lock::enter(shard, group).await.map_err(Failure::Rejected)?;
    offsets::check_not_rejoining(shard, group)?;
    Ok(entered)
}

pub(super) fn delete(shard: Arc<Shard>, call: Call<'_>, request: OffsetDeleteRequest) -> Handled {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    call.prepare(|mut call| async move {
        let (broker, cluster, id) = (
            Arc::clone(&call.broker),
            sender(&shard, &call)?,
            request.group_id.as_str(),
        );
        let entered = enter_as_tool(&shard, id).await;
        let response = match &entered {
            Ok(entered) => {
                entered.await_mirror(&shard).await;
                cluster.call(Target::Group(id), 0..=0, &request, TIMEOUT).await
            }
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

pub(super) fn delete_groups(shard: Arc<Shard>, call: Call<'_>, request: DeleteGroupsRequest) -> Handled {
    check_names(request.groups_names.len())?;
    call.prepare(|mut call| async move {
        let (broker, cluster) = (Arc::clone(&call.broker), sender(&shard, &call)?);
        let (mut response, mut after) = (DeleteGroupsResponse::default(), Lsn(0));
        for id in api::each_once(request.groups_names) {
            if let Some((error_code, lsn)) = super::share::delete_group(&shard, &call, &id).await? {
                after = after.max(lsn);
                response.results.push(delete_groups::DeletableGroupResult {
                    group_id: id,
                    error_code,
                });
                continue;
            }
            let deleted = async {
                // While the group is held, its placeholder makes Kafka reject this.
                let entered = enter_as_tool(&shard, &id).await?;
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
