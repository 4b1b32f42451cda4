//! The streams protocol (KIP-1071), which Kafka always coordinates.
//!
//! Kafka creates an application's internal topics for whoever sends a heartbeat. So these requests go as the client if
//! its login can be repeated. Otherwise the service account sends them, and the node checks what Kafka would check.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_upstream::cluster::{Cluster, TIMEOUT, Target};
use anabranch_upstream::shard::group_lock::{self, Admission, Entered};
use anabranch_upstream::shard::passage::streams_refusal;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::streams_group_heartbeat::Subtopology;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;

use super::admin::fitting;
use super::members::forwarder;
use super::{Handled, Relay, Resource, Shard, group, learn, topic, warn};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::streams::{rejected_group, rejected_heartbeat, rejected_update};
use crate::api::{check_names, each_once};

/// Returns the client's own login at Kafka, if the node can repeat it.
fn own_login(call: &OwnedCall) -> Option<Arc<Cluster>> {
    Relay::of(call.relay.as_ref()?).as_client.clone()
}

pub(super) fn heartbeat_resources(request: &StreamsGroupHeartbeatRequest) -> Vec<Resource> {
    let topics = request.subtopologies().flat_map(Subtopology::topics);
    topics
        .map(|name| topic(name))
        .chain([group(&request.group_id)])
        .collect()
}

pub(super) fn heartbeat(shard: Arc<Shard>, call: Call<'_>, request: StreamsGroupHeartbeatRequest) -> Handled {
    check_names(request.subtopologies().flat_map(Subtopology::topics).count())?;
    call.prepare(|mut call| async move {
        let login = own_login(&call);
        let forwarded = match enter(&shard, &call, &request).await {
            Ok(entered) => {
                let forwarder = forwarder(&shard, &mut call, entered);
                forwarder.streams_heartbeat(login.as_deref(), &request).await
            }
            Err(refused) => Err(refused),
        };
        let response = forwarded.unwrap_or_else(|refused| {
            // A client that waits shows no message.
            if request.member_epoch == 0 && refused.code() != ErrorCode::NotCoordinator {
                let text = format!(
                    "a member cannot join streams group {:?}: {}",
                    request.group_id,
                    refused.message()
                );
                warn(&call.call(), &text);
            }
            rejected_heartbeat(&call.broker, &refused)
        });
        call.now(&response)
    })
}

/// Enters the group of a heartbeat, and passes it through for one that joins.
async fn enter(
    shard: &Shard,
    call: &OwnedCall,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<Entered, Refused> {
    let id = &request.group_id;
    if call
        .broker
        .with(|core| core.node().shares().groups().contains_key(id))
    {
        return Err(Refused::new(
            ErrorCode::GroupIdNotFound,
            format!("{id:?} is a share group"),
        ));
    }
    check_topology(shard, call, request).await?;
    if request.member_epoch != 0 {
        let moving = |_| {
            Refused::new(
                ErrorCode::CoordinatorNotAvailable,
                "the group is moving to or from Kafka",
            )
        };
        return group_lock::enter(shard, id).await.map_err(moving);
    }
    let sources = request.subtopologies().flat_map(|part| &part.source_topics);
    let admission = Admission {
        group: id.clone(),
        topics: sources.cloned().collect(),
        pattern: None,
        is_new_member: true,
    };
    admission.enter(shard).await
}

/// Checks that Kafka would do no more for the service account than for the client.
async fn check_topology(
    shard: &Shard,
    call: &OwnedCall,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), Refused> {
    let Some(access) = call.access.as_ref().filter(|_| own_login(call).is_none()) else {
        return Ok(());
    };
    if request
        .subtopologies()
        .any(|part| !part.source_topic_regex.is_empty())
    {
        let text = "Kafka would match the topology's pattern with the permissions of the node's service account; \
                    name the source topics, or set group.protocol=classic";
        return Err(Refused::new(ErrorCode::InvalidRequest, text));
    }
    let internal = request.subtopologies().flat_map(Subtopology::internal_topics);
    let names = Vec::from_iter(internal.cloned());
    if names.is_empty() {
        return Ok(());
    }
    let unchecked = |failure| {
        let text = format!("the internal topics cannot be checked: {failure}");
        Refused::new(ErrorCode::CoordinatorNotAvailable, text)
    };
    let described = shard.node.cluster.describe(&names).await.map_err(unchecked)?;
    let missing = described
        .topics
        .into_iter()
        .filter(|found| found.error_code == ErrorCode::UnknownTopicOrPartition.code());
    for name in missing.filter_map(|found| found.name) {
        let is_allowed = match &call.relay {
            Some(relay) => Relay::of(relay).creates_topic(&name).await.map_err(unchecked)?,
            None => access.creates_topic(&name),
        };
        if !is_allowed {
            let text = format!(
                "internal topic {name:?} is missing; create it, or give the application Create on it"
            );
            return Err(Refused::new(ErrorCode::TopicAuthorizationFailed, text));
        }
    }
    Ok(())
}

/// Sends a request to a group's coordinator in Kafka. `code` picks the error of a response.
async fn ask_kafka<R: Request>(
    shard: &Shard,
    call: &OwnedCall,
    id: &str,
    request: &R,
    code: fn(&R::Response) -> i16,
) -> Result<R::Response, Refused> {
    let login = own_login(call);
    let cluster = login.as_ref().unwrap_or(&shard.node.cluster);
    let cluster = cluster.named(call.header.client_id.as_deref().unwrap_or_default());
    let response = cluster
        .call(Target::Group(id), fitting(call, request), request, TIMEOUT)
        .await
        .map_err(|failure| streams_refusal(&failure))?;
    let _ = cluster.check(Target::Group(id), code(&response));
    Ok(response)
}

pub(super) fn describe(shard: Arc<Shard>, call: Call<'_>, request: StreamsGroupDescribeRequest) -> Handled {
    check_names(request.group_ids.len())?;
    call.prepare(|mut call| async move {
        let mut response = StreamsGroupDescribeResponse::default();
        for id in each_once(request.group_ids) {
            let single = StreamsGroupDescribeRequest {
                group_ids: vec![id.clone()],
                ..request
            };
            let code = |response: &StreamsGroupDescribeResponse| {
                response.groups.first().map_or(0, |group| group.error_code)
            };
            match ask_kafka(&shard, &call, &id, &single, code).await {
                Ok(described) => response.groups.extend(described.groups),
                Err(refused) => response.groups.push(rejected_group(&call.broker, id, &refused)),
            }
        }
        let topics = response
            .groups
            .iter()
            .flat_map(streams_group_describe::DescribedGroup::topics);
        let topics = BTreeSet::from_iter(topics.map(|name| topic(name)));
        learn(&call, topics).await?;
        call.now(&response)
    })
}

pub(super) fn update_description(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Handled {
    call.prepare(|mut call| async move {
        let response = ask_kafka(&shard, &call, &request.group_id, &request, |response| {
            response.error_code
        })
        .await;
        let response = response.unwrap_or_else(|refused| rejected_update(&call.broker, &refused));
        call.now(&response)
    })
}
