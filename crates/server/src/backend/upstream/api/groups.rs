//! Groups as tools see them. A group that is not held is described by Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::group::{Kind, STREAMS};
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::shard::group_lock::{self, Entered};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::{Handled, Shard, configured, group, learn, topic, versions};
use crate::api::dispatch::{Call, OwnedCall};
use crate::api::{self, check_names};
use crate::broker::stopped::{StoppedGroups, UNKNOWN_TYPE};
use crate::net::connection::Close;

/// Lists the groups that the shard knows, and those that have stopped there. Kafka lists them all.
pub(super) fn list(shard: &Shard, call: Call<'_>, mut request: ListGroupsRequest) -> Handled {
    if !shard.is_owner {
        return call.now(&ListGroupsResponse::default());
    }
    let types = std::mem::take(&mut request.types_filter);
    call.prepare(|mut call| async move {
        let stopped = StoppedGroups::of(&call.broker);
        let mut known = call
            .broker
            .with(|core| stopped.list_after(core.node(), None, usize::MAX));
        let shares = api::share::members::listed(&call.broker, &request);
        let resources = known
            .iter()
            .map(|listed| group(&listed.group_id))
            .chain(shares.iter().map(|listed| group(&listed.group_id)))
            .chain([configured(0, "")]);
        learn(&call, resources.collect()).await?;
        let lists_empty = is_selected(&request.states_filter, "Empty");
        let lists_consumers = is_selected(&types, "Classic") || is_selected(&types, "Consumer");
        known.retain(|listed| listed.group_type == UNKNOWN_TYPE && lists_empty && lists_consumers);
        let forgotten = Vec::from_iter(known.into_iter().map(api::groups::listed_group));
        let mut call = call.call();
        call.amend(move |response: &mut ListGroupsResponse| {
            let ids = BTreeSet::from_iter(response.groups.iter().map(|listed| listed.group_id.clone()));
            // The copy of a streams group is stored as a classic one.
            response.groups.retain_mut(|listed| {
                if listed.protocol_type == STREAMS {
                    "Streams".clone_into(&mut listed.group_type);
                }
                is_selected(&types, &listed.group_type)
            });
            // A member may have joined meanwhile.
            let missing = forgotten.iter().filter(|listed| !ids.contains(&listed.group_id));
            response.groups.extend(missing.cloned());
        });
        api::groups::list(call, request)
    })
}

/// Returns whether a filter of ListGroups lets a state or a type pass.
fn is_selected(filter: &[String], name: &str) -> bool {
    filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
}

/// Returns those of these groups whose members the shard does not coordinate.
fn elsewhere(shard: &Shard, call: &Call<'_>, ids: &[String]) -> Result<BTreeSet<String>, Close> {
    check_names(ids.len())?;
    let is_served = |id: &str| {
        call.broker.group_read(|groups, _| groups.has_members(id)).0
            && shard.locks.try_enter(id).as_ref().is_none_or(Entered::is_held)
    };
    let is_share_group = |id: &str| call.broker.lock().node().shares().groups().contains_key(id);
    Ok(ids
        .iter()
        .filter(|id| !is_served(id) && !is_share_group(id))
        .cloned()
        .collect())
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
    let elsewhere = elsewhere(&shard, &call, &request.groups)?;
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
    let elsewhere = elsewhere(&shard, &call, &request.group_ids)?;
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
