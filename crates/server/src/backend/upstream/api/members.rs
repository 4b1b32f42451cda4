//! The requests of group members: served while the shard holds their group, and forwarded to Kafka otherwise.
//!
//! The rule of each API has checked the client's permissions, and the service account sends the request.

use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_upstream::shard::group_lock::{self, Admission, Entered};
use anabranch_upstream::shard::group_settings;
use anabranch_upstream::shard::passage::{Forwarder, take_before_join};
use anabranch_upstream::shard::release::NO_CONSUMER_PROTOCOL;
use anabranch_upstream::shard::topics;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::ConsumerProtocolSubscription;
use anabranch_wire::msg::*;

use super::super::instance::ShardHost;
use super::{Handled, Resource, Shard, group, topic};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::{self, check_names};
use crate::broker::Broker;
use crate::net::throttle::Response;

/// Kafka would match the pattern with the permissions of the service account.
const OWN_PATTERNS: &str = "a member subscribes by a pattern, to which the deployment's own ACLs apply";

/// Kafka would assign that topic.
const OWN_LETTERS: &str = "a member's subscription covers the group's dead-letter topic";

pub(super) fn forwarder(shard: &Shard, call: &mut OwnedCall, entered: Entered) -> Forwarder<ShardHost> {
    let caller = api::groups::caller(&call.call());
    Forwarder::new(shard, entered, caller, call.header.api_version)
}

/// Serves or forwards a request that is no join. `rejected` makes the response for an error code.
fn route<R: Send + 'static, F: Future<Output: Response + Send> + Send + 'static>(
    shard: Arc<Shard>,
    call: Call<'_>,
    (id, request): (String, R),
    serve: fn(&Shard, Call<'_>, R) -> Handled,
    forward: fn(Forwarder<ShardHost>, R) -> F,
    rejected: fn(i16) -> F::Output,
) -> Handled {
    if let Some(_held) = shard.locks.try_enter(&id).filter(Entered::is_held) {
        return serve(&shard, call, request);
    }
    call.prepare(|mut call| async move {
        let response = match group_lock::enter(&shard, &id).await {
            Ok(entered) if entered.is_held() => return serve(&shard, call.call(), request),
            Ok(entered) => forward(forwarder(&shard, &mut call, entered), request).await,
            // Not every client expects COORDINATOR_LOAD_IN_PROGRESS after its join.
            Err(_) => rejected(call.broker.code(ErrorCode::CoordinatorNotAvailable)),
        };
        call.now(&response)
    })
}

/// Lets `serve` handle a join of a held group.
fn serve_join<R>(
    (shard, admission, entered): (&Shard, &Admission, &Entered),
    call: Call<'_>,
    request: R,
    serve: fn(Call<'_>, R) -> Handled,
) -> Handled {
    let caller = api::groups::caller(&call);
    let pending = serve(call, request);
    admission.joined(shard, entered, &caller);
    pending
}

pub(super) fn join(shard: Arc<Shard>, call: Call<'_>, request: JoinGroupRequest) -> Handled {
    let first = request
        .protocols
        .first()
        .filter(|_| request.protocol_type == "consumer");
    let subscription =
        first.and_then(|first| ConsumerProtocolSubscription::parse_lenient(&first.metadata).ok());
    let admission = Admission {
        group: request.group_id.clone(),
        topics: subscription
            .map(|(_, subscription)| subscription.topics)
            .unwrap_or_default(),
        pattern: None,
        is_new_member: request.member_id.is_empty(),
    };
    check_names(admission.topics.len())?;
    // Only a join without a member id replaces the instance's member.
    let instance = request
        .group_instance_id
        .as_ref()
        .filter(|_| admission.is_new_member);
    let arrival = instance.map(|instance| shard.locks.note_static_join(&admission.group, instance));
    if let Some(entered) = admission.try_admit(&shard) {
        return serve_join((&shard, &admission, &entered), call, request, api::groups::join);
    }
    call.prepare(|mut call| async move {
        if let Some(first) = request.protocols.first().filter(|_| admission.is_new_member) {
            take_before_join(
                &shard,
                &admission.group,
                request.group_instance_id.as_deref(),
                &first.name,
            )
            .await;
        }
        let response = match admission.enter(&shard).await {
            Ok(_) if arrival.is_some_and(|arrival| arrival.is_superseded()) => api::groups::refused_join(
                call.broker.code(ErrorCode::CoordinatorNotAvailable),
                request.member_id,
            ),
            Ok(entered) if entered.is_held() => {
                return serve_join(
                    (&shard, &admission, &entered),
                    call.call(),
                    request,
                    api::groups::join,
                );
            }
            Ok(entered) => forwarder(&shard, &mut call, entered).join(request).await,
            Err(refused) => api::groups::refused_join(call.broker.code(refused.code()), request.member_id),
        };
        call.now(&response)
    })
}

pub(super) fn sync(shard: Arc<Shard>, call: Call<'_>, request: SyncGroupRequest) -> Handled {
    let unknown = group_lock::unknown_in(&shard, request.assignments.iter().map(|one| &one.assignment));
    if unknown.is_empty() {
        return route_sync(shard, call, request);
    }
    check_names(unknown.len())?;
    call.prepare(|mut call| async move {
        if topics::adopt(&shard, &unknown).await.is_ok() {
            return route_sync(shard, call.call(), request);
        }
        let response = rejected_sync(call.broker.code(ErrorCode::CoordinatorNotAvailable));
        call.now(&response)
    })
}

fn route_sync(shard: Arc<Shard>, call: Call<'_>, request: SyncGroupRequest) -> Handled {
    let serve = |_: &Shard, call: Call<'_>, request| api::groups::sync(call, request);
    route(
        shard,
        call,
        (request.group_id.clone(), request),
        serve,
        Forwarder::sync,
        rejected_sync,
    )
}

fn rejected_sync(error_code: i16) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code,
        ..Default::default()
    }
}

pub(super) fn heartbeat(shard: Arc<Shard>, call: Call<'_>, request: HeartbeatRequest) -> Handled {
    let serve = |_: &Shard, call: Call<'_>, request| api::groups::heartbeat(call, request);
    let rejected = |error_code| HeartbeatResponse {
        error_code,
        ..Default::default()
    };
    route(
        shard,
        call,
        (request.group_id.clone(), request),
        serve,
        Forwarder::heartbeat,
        rejected,
    )
}

pub(super) fn leave(shard: Arc<Shard>, call: Call<'_>, request: LeaveGroupRequest) -> Handled {
    let serve = |shard: &Shard, call: Call<'_>, request: LeaveGroupRequest| {
        let id = request.group_id.clone();
        api::groups::leave(call, request).inspect(|_| shard.locks.wake(&id))
    };
    let rejected = |error_code| LeaveGroupResponse {
        error_code,
        ..Default::default()
    };
    route(
        shard,
        call,
        (request.group_id.clone(), request),
        serve,
        Forwarder::leave,
        rejected,
    )
}

pub(super) fn heartbeat_resources(request: &ConsumerGroupHeartbeatRequest) -> Vec<Resource> {
    let topics = request
        .subscribed_topic_names
        .iter()
        .flatten()
        .map(|name| topic(name));
    topics.chain([group(&request.group_id)]).collect()
}

fn reject_heartbeat(call: &Call<'_>, refused: &Refused) -> Handled {
    call.now(&ConsumerGroupHeartbeatResponse {
        error_code: call.code(refused.code()),
        error_message: Some(refused.message().to_owned()),
        ..Default::default()
    })
}

pub(super) fn consumer_heartbeat(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Handled {
    let pattern = request
        .subscribed_topic_regex
        .clone()
        .filter(|pattern| !pattern.is_empty());
    if pattern.is_some() && call.relay.is_some() {
        let text = "with a relayed login the node cannot match a pattern against the topics that you may describe; \
                    subscribe by names, or with a pattern that the client evaluates";
        return reject_heartbeat(&call, &Refused::new(ErrorCode::InvalidRegularExpression, text));
    }
    let subscribes = pattern.is_some() || request.subscribed_topic_names.is_some();
    if request.member_epoch == 0 || (request.member_epoch > 0 && subscribes) {
        let admission = Admission {
            group: request.group_id.clone(),
            topics: request.subscribed_topic_names.clone().unwrap_or_default(),
            pattern,
            is_new_member: request.member_epoch == 0,
        };
        return subscribe(shard, call, admission, request);
    }
    let serve = |shard: &Shard, call: Call<'_>, request: ConsumerGroupHeartbeatRequest| {
        let left = (request.member_epoch < 0).then(|| request.group_id.clone());
        api::consumer_groups::heartbeat(call, request)
            .inspect(|_| left.iter().for_each(|id| shard.locks.wake(id)))
    };
    let rejected = |error_code| ConsumerGroupHeartbeatResponse {
        error_code,
        ..Default::default()
    };
    route(
        shard,
        call,
        (request.group_id.clone(), request),
        serve,
        Forwarder::consumer_heartbeat,
        rejected,
    )
}

fn covers_own_letters(broker: &Broker, admission: &Admission) -> bool {
    let core = broker.lock();
    let Some(letters) = core.node().share_settings(&admission.group).dead_letter_topic else {
        return false;
    };
    let settings = core.node().groups().settings().clone();
    drop(core);
    let matches = |pattern: &String| !settings.matching_topics(pattern, &[&letters]).is_empty();
    admission.topics.contains(&letters) || admission.pattern.as_ref().is_some_and(matches)
}

/// Handles a ConsumerGroupHeartbeat that names a subscription. Holds the group if Kafka cannot coordinate the member.
fn subscribe(
    shard: Arc<Shard>,
    call: Call<'_>,
    admission: Admission,
    request: ConsumerGroupHeartbeatRequest,
) -> Handled {
    let serve = api::consumer_groups::heartbeat;
    check_names(admission.topics.len())?;
    if let Some(entered) = admission.try_admit(&shard) {
        if covers_own_letters(call.broker, &admission) {
            entered.pin(OWN_LETTERS);
        }
        return serve_join((&shard, &admission, &entered), call, request, serve);
    }
    call.prepare(|mut call| async move {
        group_settings::before_join(&shard, &admission.group).await;
        let why_held = if admission.pattern.is_some() && call.access.is_some() {
            OWN_PATTERNS
        } else if covers_own_letters(&call.broker, &admission) {
            OWN_LETTERS
        } else {
            let response = match admission.enter(&shard).await {
                Ok(entered) if entered.is_held() => {
                    return serve_join((&shard, &admission, &entered), call.call(), request, serve);
                }
                Ok(entered) => {
                    forwarder(&shard, &mut call, entered)
                        .consumer_heartbeat(request.clone())
                        .await
                }
                Err(refused) => return reject_heartbeat(&call.call(), &refused),
            };
            if response.error_code != ErrorCode::UnsupportedVersion.code() {
                return call.now(&response);
            }
            NO_CONSUMER_PROTOCOL
        };
        match admission.admit(&shard).await {
            Ok(entered) => {
                entered.pin(why_held);
                serve_join((&shard, &admission, &entered), call.call(), request, serve)
            }
            Err(refused) => reject_heartbeat(&call.call(), &refused),
        }
    })
}
