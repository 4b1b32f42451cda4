//! Share groups. The shard keeps them; Kafka has their topics, the clients' permissions, and a placeholder under each id.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::config::Values;
use anabranch_core::meta::{Command, Resource as Configured};
use anabranch_core::node::AlterConfig;
use anabranch_core::security::Operation;
use anabranch_upstream::shard::shares;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::*;

use super::kafka_configs::concerns_letters;
use super::offsets::{commit_resources, rejected_commit};
use super::{Handled, Resource, Routed, Shard, group, learn, served, topic};
use crate::api::check_names;
use crate::api::dispatch::{Call, OwnedCall, decode, route_common};
use crate::api::groups::refused_join;
use crate::api::rules::share::check_dead_letters_of;
use crate::api::share::{error_of, members, offsets};
use crate::net::connection::Close;

pub(super) fn serves(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        ShareGroupHeartbeat
            | ShareGroupDescribe
            | ShareFetch
            | ShareAcknowledge
            | DescribeShareGroupOffsets
            | AlterShareGroupOffsets
            | DeleteShareGroupOffsets
    )
}

fn resources<'a>(id: &str, topics: impl Iterator<Item = &'a String>) -> Vec<Resource> {
    topics.map(|name| topic(name)).chain([group(id)]).collect()
}

/// Returns whether a consumer joins or commits under the id of a share group. Kafka knows only its placeholder.
pub(super) fn is_misdirected(Routed(_, call, incoming): &Routed<'_, '_>) -> Result<bool, Close> {
    let has_any = || !call.broker.lock().node().shares().groups().is_empty();
    let id = match call.header.api_key {
        ApiKey::JoinGroup if has_any() => decode::<JoinGroupRequest>(call, incoming)?.group_id,
        ApiKey::ConsumerGroupHeartbeat if has_any() => {
            decode::<ConsumerGroupHeartbeatRequest>(call, incoming)?.group_id
        }
        ApiKey::OffsetCommit if has_any() => decode::<OffsetCommitRequest>(call, incoming)?.group_id,
        _ => return Ok(false),
    };
    Ok(call.broker.lock().node().shares().groups().contains_key(&id))
}

/// Returns whether a DeleteGroups needs no request to Kafka as its client, which a SCRAM login could not send.
pub(super) fn deletes_only_share_groups(Routed(_, call, incoming): &Routed<'_, '_>) -> Result<bool, Close> {
    let ids = decode::<DeleteGroupsRequest>(call, incoming)?.groups_names;
    check_names(ids.len())?;
    Ok(call.broker.with(|core| {
        ids.iter()
            .all(|id| core.node().shares().groups().contains_key(id))
    }))
}

pub(super) fn route(routed: Routed<'_, '_>) -> Handled {
    match routed.1.header.api_key {
        ApiKey::ShareGroupHeartbeat => served(
            routed,
            |r: &ShareGroupHeartbeatRequest| {
                resources(&r.group_id, r.subscribed_topic_names.iter().flatten())
            },
            heartbeat,
        ),
        ApiKey::ShareGroupDescribe => served(
            routed,
            |r: &ShareGroupDescribeRequest| r.group_ids.iter().map(|id| group(id)).collect(),
            |_, call, r| knowing_topics(call, r.group_ids.clone(), |call| members::describe(call, r)),
        ),
        ApiKey::DescribeShareGroupOffsets => served(
            routed,
            |r: &DescribeShareGroupOffsetsRequest| {
                r.groups
                    .iter()
                    .flat_map(|one| {
                        resources(
                            &one.group_id,
                            one.topics.iter().flatten().map(|one| &one.topic_name),
                        )
                    })
                    .collect()
            },
            describe_offsets,
        ),
        ApiKey::AlterShareGroupOffsets => served(
            routed,
            |r: &AlterShareGroupOffsetsRequest| {
                resources(&r.group_id, r.topics.iter().map(|one| &one.topic_name))
            },
            alter_offsets,
        ),
        ApiKey::DeleteShareGroupOffsets => delete_offsets(routed),
        ApiKey::JoinGroup => served(
            routed,
            |r: &JoinGroupRequest| vec![group(&r.group_id)],
            |_, call, r| {
                call.now(&refused_join(
                    call.code(ErrorCode::InconsistentGroupProtocol),
                    r.member_id,
                ))
            },
        ),
        ApiKey::ConsumerGroupHeartbeat => served(
            routed,
            |r: &ConsumerGroupHeartbeatRequest| {
                resources(&r.group_id, r.subscribed_topic_names.iter().flatten())
            },
            |_, call, r| {
                let error_message = Some(format!("{:?} is a share group", r.group_id));
                call.now(&ConsumerGroupHeartbeatResponse {
                    error_code: call.code(ErrorCode::GroupIdNotFound),
                    error_message,
                    ..Default::default()
                })
            },
        ),
        ApiKey::OffsetCommit => served(routed, commit_resources, |_, call, r| {
            call.now(&rejected_commit(r, || call.code(ErrorCode::GroupIdNotFound)))
        }),
        ApiKey::DeleteGroups => delete_groups(routed),
        _ => route_common(routed.1, routed.2),
    }
}

fn topics_of(call: &OwnedCall, ids: &[String]) -> BTreeSet<Resource> {
    let of_group =
        |id: &String| Vec::from_iter(call.broker.lock().node().share_topics(id).into_iter().map(topic));
    ids.iter().flat_map(of_group).collect()
}

/// Responds once a relayed client's permissions on the topics of these groups are known.
fn knowing_topics(
    call: Call<'_>,
    ids: Vec<String>,
    handle: impl FnOnce(Call<'_>) -> Handled + Send + 'static,
) -> Handled {
    check_names(ids.len())?;
    call.prepare(|mut call| async move {
        learn(&call, topics_of(&call, &ids)).await?;
        handle(call.call())
    })
}

/// Asks Kafka for the ends of the logs first, so that the lag is current.
fn describe_offsets(shard: Arc<Shard>, call: Call<'_>, request: DescribeShareGroupOffsetsRequest) -> Handled {
    check_names(request.groups.len())?;
    let ids = Vec::from_iter(crate::api::each_once(
        request.groups.iter().map(|one| one.group_id.clone()).collect(),
    ));
    let logs = call.broker.with(|core| {
        let node = core.node();
        let positions = ids
            .iter()
            .filter_map(|id| node.shares().groups().get(id))
            .flat_map(anabranch_core::share::ShareGroup::positions);
        BTreeSet::from_iter(positions.filter_map(|(key, _)| node.topic_by_id(key.0)?.log(key.1)))
    });
    call.prepare(|mut call| async move {
        shard.logs.refresh(&Vec::from_iter(logs)).await;
        knowing_topics(call.call(), ids, |call| offsets::describe(call, request))
    })
}

fn heartbeat(shard: Arc<Shard>, call: Call<'_>, request: ShareGroupHeartbeatRequest) -> Handled {
    let Some(names) = request
        .subscribed_topic_names
        .clone()
        .filter(|names| request.member_epoch >= 0 && !request.member_id.is_empty() && !names.is_empty())
    else {
        return members::heartbeat(call, request);
    };
    check_names(names.len())?;
    call.prepare(|mut call| async move {
        match error_of(
            &call.broker,
            shares::admit(&shard, &request.group_id, &names).await.err(),
        ) {
            (0, _) => members::heartbeat(call.call(), request),
            (error_code, error_message) => call.now(&ShareGroupHeartbeatResponse {
                error_code,
                error_message,
                ..Default::default()
            }),
        }
    })
}

fn alter_offsets(shard: Arc<Shard>, call: Call<'_>, request: AlterShareGroupOffsetsRequest) -> Handled {
    check_names(request.topics.len())?;
    let names = Vec::from_iter(request.topics.iter().map(|one| one.topic_name.clone()));
    call.prepare(|mut call| async move {
        match error_of(
            &call.broker,
            shares::admit(&shard, &request.group_id, &names).await.err(),
        ) {
            (0, _) => offsets::alter(call.call(), request),
            (error_code, error_message) => call.now(&AlterShareGroupOffsetsResponse {
                error_code,
                error_message,
                ..Default::default()
            }),
        }
    })
}

async fn learn_deletion(call: &OwnedCall, id: &str) -> Result<(), Close> {
    learn(call, [group(id)].into()).await?;
    match &call.relay {
        Some(relay) => {
            super::Relay::of(relay)
                .learn_operation(Operation::Delete, &group(id))
                .await
        }
        None => Ok(()),
    }
}

fn delete_offsets(Routed(_, call, incoming): Routed<'_, '_>) -> Handled {
    let request: DeleteShareGroupOffsetsRequest = decode(&call, incoming)?;
    check_names(request.topics.len())?;
    call.prepare(|mut call| async move {
        let topics = BTreeSet::from_iter(request.topics.iter().map(|one| topic(&one.topic_name)));
        learn(&call, topics).await?;
        learn_deletion(&call, &request.group_id).await?;
        super::authorized(call.call(), request, offsets::delete)
    })
}

/// Deletes share groups. [`delete_group`] authorizes each.
fn delete_groups(Routed(shard, call, incoming): Routed<'_, '_>) -> Handled {
    let request: DeleteGroupsRequest = decode(&call, incoming)?;
    call.prepare(|mut call| async move {
        let (mut response, mut after) = (DeleteGroupsResponse::default(), anabranch_core::ids::Lsn(0));
        for group_id in crate::api::each_once(request.groups_names) {
            let deleted = delete_group(&shard, &call, &group_id).await?;
            let (error_code, lsn) =
                deleted.unwrap_or_else(|| (call.broker.code(ErrorCode::GroupIdNotFound), after));
            after = after.max(lsn);
            response
                .results
                .push(delete_groups::DeletableGroupResult { group_id, error_code });
        }
        call.call().after(&response, after)
    })
}

/// Deletes a share group, and returns the result with its journal entry; `None` if there is no such group.
pub(super) async fn delete_group(
    shard: &Shard,
    call: &OwnedCall,
    id: &str,
) -> Result<Option<(i16, anabranch_core::ids::Lsn)>, Close> {
    let broker = &call.broker;
    if broker.with(|core| core.node().shares().find(id).is_err()) {
        return Ok(None);
    }
    // Kafka, which authorizes the deletion of other groups, sees only the node's account here.
    learn_deletion(call, id).await?;
    let access = broker
        .rights
        .of_client(&call.peer.principal, call.peer.addr, call.relay.as_ref());
    if access.is_some_and(|access| !access.group(Operation::Delete, id)) {
        return Ok(Some((
            broker.code(ErrorCode::GroupAuthorizationFailed),
            Default::default(),
        )));
    }
    let deleted = shares::delete(shard, id).await;
    let after = broker.with(|core| core.node().state_lsn());
    Ok(Some((error_of(broker, deleted.err()).0, after)))
}

/// Checks that a client may make these changes to a group's dead-letter settings, beside its values `in_kafka`.
pub(super) async fn check_configs(
    shard: &Shard,
    call: &OwnedCall,
    id: &str,
    changes: &[AlterConfig],
    in_kafka: &Values,
) -> Result<(), Refused> {
    let concerns = |one: &&AlterConfig| concerns_letters(&one.name);
    let (Some(access), Some(_)) = (&call.access, changes.iter().find(concerns)) else {
        return Ok(());
    };
    let mut topics = topics_of(call, &[id.to_owned()]);
    // Another node may have the group.
    let placed = shard
        .tenure()
        .map(|tenure| tenure.directory().routes().topics_of(id))
        .unwrap_or_default();
    topics.extend(placed.iter().map(|name| topic(name)));
    let before = call
        .broker
        .with(|core| core.node().share_settings(id).dead_letter_topic);
    let named = changes
        .iter()
        .filter(|one| one.name.ends_with(".topic.name"))
        .filter_map(|one| one.value.as_ref());
    topics.extend(named.chain(&before).map(|name| topic(name.trim())));
    learn(call, topics).await.map_err(|_| {
        Refused::new(
            ErrorCode::RequestTimedOut,
            "Kafka has not reported the client's permissions",
        )
    })?;
    let core = call.broker.lock();
    let commands = core
        .node()
        .incremental_alter_configs(&Configured::Group(id.to_owned()), changes)?;
    commands.into_iter().try_for_each(|mut command| {
        if let Command::SetConfigs { configs, .. } = &mut command {
            for (name, value) in in_kafka {
                configs.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
        check_dead_letters_of(access, core.node(), &command, &placed)
    })
}
