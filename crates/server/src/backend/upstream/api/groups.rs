//! Group membership. A join first takes the group over; a group that is not held is described by Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::group::Kind;
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::shard::group_lock::{self, Admission, Entered};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::ConsumerProtocolSubscription;
use anabranch_wire::msg::*;

use super::{Handled, Resource, Shard, configured, group, learn, topic, versions};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::{self, check_names};
use crate::net::connection::Close;

/// Lets `handle` see a join while the group is held, at once if nothing must be asked of Kafka.
fn when_held<R: Send + 'static>(
    shard: Arc<Shard>,
    call: Call<'_>,
    admission: Admission,
    request: R,
    handle: fn(Call<'_>, R) -> Handled,
    reject: fn(Call<'_>, R, Refused) -> Handled,
) -> Handled {
    check_names(admission.topics.len())?;
    let complete = move |shard: &Shard, call: Call<'_>, admission: &Admission, entered: Entered, request| {
        let caller = api::groups::caller(&call);
        let pending = handle(call, request);
        admission.joined(shard, &entered, &caller);
        pending
    };
    if let Some(entered) = admission.try_admit(&shard) {
        return complete(&shard, call, &admission, entered, request);
    }
    call.prepare(|mut call| async move {
        match admission.admit(&shard).await {
            Ok(entered) => complete(&shard, call.call(), &admission, entered, request),
            Err(refused) => reject(call.call(), request, refused),
        }
    })
}

pub(super) fn join(shard: Arc<Shard>, call: Call<'_>, request: JoinGroupRequest) -> Handled {
    let first = request
        .protocols
        .first()
        .filter(|_| request.protocol_type == "consumer");
    let subscription =
        first.and_then(|first| ConsumerProtocolSubscription::parse_lenient(&first.metadata).ok());
    let subscribed = subscription
        .map(|(_, subscription)| subscription.topics)
        .unwrap_or_default();
    when_held(
        shard,
        call,
        Admission {
            group: request.group_id.clone(),
            topics: subscribed,
            pattern: None,
            is_new_member: request.member_id.is_empty(),
        },
        request,
        api::groups::join,
        |call, request, refused| {
            call.now(&api::groups::refused_join(
                call.code(refused.code()),
                request.member_id,
            ))
        },
    )
}

pub(super) fn leave(shard: &Shard, call: Call<'_>, request: LeaveGroupRequest) -> Handled {
    let id = request.group_id.clone();
    let pending = api::groups::leave(call, request);
    shard.locks.wake(&id);
    pending
}

pub(super) fn heartbeat_resources(request: &ConsumerGroupHeartbeatRequest) -> Vec<Resource> {
    let topics = request
        .subscribed_topic_names
        .iter()
        .flatten()
        .map(|name| topic(name));
    topics.chain([group(&request.group_id)]).collect()
}

pub(super) fn heartbeat(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Handled {
    let reject = |call: Call<'_>, _, refused: Refused| {
        call.now(&ConsumerGroupHeartbeatResponse {
            error_code: call.code(refused.code()),
            error_message: Some(refused.message().to_owned()),
            ..Default::default()
        })
    };
    let has_pattern = request
        .subscribed_topic_regex
        .as_ref()
        .is_some_and(|pattern| !pattern.is_empty());
    if has_pattern && call.relay.is_some() {
        let text = "with a relayed login the node cannot match a pattern against the topics that you may describe; \
                    subscribe by names, or with a pattern that the client evaluates";
        return reject(
            call,
            request,
            Refused::new(ErrorCode::InvalidRegularExpression, text),
        );
    }
    let id = request.group_id.clone();
    if request.member_epoch == 0
        || (request.member_epoch > 0 && (has_pattern || request.subscribed_topic_names.is_some()))
    {
        let admission = Admission {
            group: id,
            topics: request.subscribed_topic_names.clone().unwrap_or_default(),
            pattern: request.subscribed_topic_regex.clone().filter(|_| has_pattern),
            is_new_member: request.member_epoch == 0,
        };
        return when_held(
            shard,
            call,
            admission,
            request,
            api::consumer_groups::heartbeat,
            reject,
        );
    }
    let leaves = request.member_epoch < 0;
    let pending = api::consumer_groups::heartbeat(call, request);
    if leaves {
        shard.locks.wake(&id);
    }
    pending
}

/// Lists the groups that the shard knows. Kafka lists them all.
pub(super) fn list(shard: &Shard, call: Call<'_>, request: ListGroupsRequest) -> Handled {
    if !shard.is_owner {
        return call.now(&ListGroupsResponse::default());
    }
    call.prepare(|mut call| async move {
        let (known, _) = call.broker.group_read(|groups, _| groups.list(&[], &[]));
        let shares = api::share::members::listed(&call.broker, &request);
        let resources = known
            .iter()
            .map(|listed| group(&listed.group_id))
            .chain(shares.iter().map(|listed| group(&listed.group_id)))
            .chain([configured(0, "")]);
        learn(&call, resources.collect()).await?;
        api::groups::list(call.call(), request)
    })
}

/// Returns those of these groups that have no members here.
fn elsewhere(call: &Call<'_>, ids: &[String]) -> Result<BTreeSet<String>, Close> {
    check_names(ids.len())?;
    Ok(call
        .broker
        .group_read(|groups, _| ids.iter().filter(|id| !groups.has_members(id)).cloned().collect())
        .0)
}

/// Returns Kafka's view of a group without the placeholder that is just leaving it.
async fn ask_kafka<R: anabranch_wire::prim::Request>(
    shard: &Shard,
    call: &OwnedCall,
    id: &str,
    request: &R,
) -> Result<R::Response, Failure> {
    let _entered = group_lock::enter(shard, id).await.map_err(Failure::Rejected)?;
    shard
        .node
        .cluster
        .call(Target::Group(id), versions::<R>(call), request, TIMEOUT)
        .await
}

pub(super) fn describe(shard: Arc<Shard>, call: Call<'_>, request: DescribeGroupsRequest) -> Handled {
    let elsewhere = elsewhere(&call, &request.groups)?;
    call.prepare(|mut call| async move {
        let mut found = BTreeMap::new();
        for id in elsewhere {
            let one = DescribeGroupsRequest {
                groups: vec![id.clone()],
                include_authorized_operations: request.include_authorized_operations,
            };
            let mut described = match ask_kafka(&shard, &call, &id, &one).await {
                Ok(mut response) => response.groups.pop().unwrap_or_default(),
                Err(failure) => describe_groups::DescribedGroup {
                    group_id: id.clone(),
                    error_code: failure.code_or(ErrorCode::CoordinatorNotAvailable).code(),
                    ..Default::default()
                },
            };
            let _ = shard.node.cluster.check(Target::Group(&id), described.error_code);
            described.group_id.clone_from(&id);
            if described.protocol_data != shard.settings.placeholder_name() {
                found.insert(id, described);
            }
        }
        let mut call = call.call();
        call.amend(move |response: &mut DescribeGroupsResponse| {
            for group in &mut response.groups {
                found
                    .get(&group.group_id)
                    .into_iter()
                    .for_each(|found| group.clone_from(found));
            }
        });
        api::groups::describe(call, request)
    })
}

pub(super) fn describe_consumers(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: ConsumerGroupDescribeRequest,
) -> Handled {
    let elsewhere = elsewhere(&call, &request.group_ids)?;
    call.prepare(|mut call| async move {
        let mut found = BTreeMap::new();
        for id in elsewhere {
            let one = ConsumerGroupDescribeRequest {
                group_ids: vec![id.clone()],
                include_authorized_operations: request.include_authorized_operations,
            };
            // After a failure the group is not found, and tools ask DescribeGroups, which reports it.
            let described = ask_kafka(&shard, &call, &id, &one)
                .await
                .ok()
                .and_then(|mut response| response.groups.pop());
            let described = described.filter(|group| {
                shard
                    .node
                    .cluster
                    .check(Target::Group(&id), group.error_code)
                    .is_ok()
            });
            found.extend(described.map(|described| (id, described)));
        }
        let (mut resources, _) = call.broker.group_read(|groups, _| {
            let kinds = request
                .group_ids
                .iter()
                .filter_map(|id| groups.groups().get(id))
                .map(|group| &group.kind);
            let members = kinds.filter_map(|kind| {
                if let Kind::Consumer(group) = kind {
                    Some(group.members.values())
                } else {
                    None
                }
            });
            BTreeSet::from_iter(
                members
                    .flatten()
                    .flat_map(|state| &state.member.topics)
                    .map(|name| topic(name)),
            )
        });
        let members = found.values().flat_map(|group| &group.members);
        let assigned = members.flat_map(|member| {
            member
                .assignment
                .topic_partitions
                .iter()
                .chain(&member.target_assignment.topic_partitions)
        });
        resources.extend(assigned.map(|one| topic(&one.topic_name)));
        learn(&call, resources).await?;
        let mut call = call.call();
        call.amend(move |response: &mut ConsumerGroupDescribeResponse| {
            for group in &mut response.groups {
                found
                    .get(&group.group_id)
                    .into_iter()
                    .for_each(|found| group.clone_from(found));
            }
        });
        api::consumer_groups::describe(call, request)
    })
}
