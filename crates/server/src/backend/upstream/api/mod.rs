//! What a node does with each API: it serves it, forwards it to Kafka, or does not advertise it.
//!
//! The rule of each API ([`crate::api::rules`]) applies as with the embedded log. For a relayed client it goes by what Kafka
//! has said of the resources that the table below names. A forwarded request is sent as that client, and Kafka judges it.

mod cluster;
mod configs;
mod groups;
mod offsets;
mod records;
mod topics;
mod transactions;
mod unserved;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::security::{CLUSTER_NAME, ResourceType};
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::Cluster;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::Incoming;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Message;

use super::relay::{Relay, Resource};
use super::{Auth, Shard, shard};
use crate::api::dispatch::{Call, OwnedCall, authorized, decode, route_common};
use crate::api::rules::Rule;
use crate::api::{self, check_partitions};
use crate::net::connection::{Close, Peer, Pending};
use crate::net::throttle::Response;
use crate::support::shutdown::Phase;

pub(super) const NO_QUEUES: &str = "elastic.mode=queues is not available in upstream mode: it redirects writes, and producers write to Kafka";

pub(super) fn is_queue_mode(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("queues")
}

/// Returns the newest version of an API that a node serves; `None` if it does not serve it.
pub(crate) fn newest_version(shard: &Shard, key: ApiKey) -> Option<i16> {
    use ApiKey::*;
    match key {
        // Later versions belong to the transactions of KIP-890, which Kafka may lack.
        Produce => Some(11),
        EndTxn | TxnOffsetCommit => Some(4),
        // Later versions name topics by id, or ask about tiered storage.
        OffsetCommit | OffsetFetch => Some(9),
        ListOffsets => Some(7),
        Fetch
        | Metadata
        | FindCoordinator
        | JoinGroup
        | Heartbeat
        | LeaveGroup
        | SyncGroup
        | DescribeGroups
        | ListGroups
        | SaslHandshake
        | ApiVersions
        | CreateTopics
        | DeleteTopics
        | DeleteRecords
        | InitProducerId
        | AddPartitionsToTxn
        | AddOffsetsToTxn
        | DescribeConfigs
        | AlterConfigs
        | SaslAuthenticate
        | CreatePartitions
        | DeleteGroups
        | IncrementalAlterConfigs
        | OffsetDelete
        | DescribeCluster
        | ConsumerGroupHeartbeat
        | ConsumerGroupDescribe => Some(i16::MAX),
        DescribeAcls
        | CreateAcls
        | DeleteAcls
        | DescribeClientQuotas
        | AlterClientQuotas
        | DescribeUserScramCredentials
        | AlterUserScramCredentials => (shard.node.config.auth == Auth::Service).then_some(i16::MAX),
        _ => None,
    }
}

type Handler<R> = fn(Call<'_>, R) -> Result<Pending, Close>;

fn group(id: &str) -> Resource {
    (ResourceType::Group, id.to_owned())
}

fn topic(name: &str) -> Resource {
    (ResourceType::Topic, name.to_owned())
}

fn configured(resource_type: i8, name: &str) -> Resource {
    match resource_type {
        configs::TOPIC => topic(name),
        configs::GROUP => group(name),
        _ => (ResourceType::Cluster, CLUSTER_NAME.to_owned()),
    }
}

/// Handles a request.
pub(super) fn route(shard: &Arc<Shard>, mut call: Call<'_>, incoming: &Incoming) -> Result<Pending, Close> {
    use ApiKey as Key;
    let (key, version) = (call.header.api_key, call.version());
    if newest_version(shard, key).is_none_or(|newest| version > newest) {
        return unserved::reject(&call, incoming);
    }
    if matches!(key, Key::ApiVersions | Key::SaslHandshake | Key::SaslAuthenticate) {
        return route_common(call, incoming);
    }
    if !shard.is_owner
        && let Some(waiting) = turn_away(&call, key)
    {
        return waiting;
    }
    if call.relay.is_some() && matches!(key, Key::Metadata | Key::DescribeCluster) {
        call.access = None;
    }
    match key {
        Key::Metadata => served(call, incoming, |_| Vec::new(), cluster::metadata),
        Key::FindCoordinator => served(
            call,
            incoming,
            cluster::coordinator_resources,
            cluster::find_coordinator,
        ),
        Key::DescribeCluster => served(call, incoming, |_| Vec::new(), cluster::describe),
        Key::ListOffsets => served(
            call,
            incoming,
            |r: &ListOffsetsRequest| r.topics.iter().map(|one| topic(&one.name)).collect(),
            records::list_offsets,
        ),
        Key::JoinGroup => served(
            call,
            incoming,
            |r: &JoinGroupRequest| vec![group(&r.group_id)],
            groups::join,
        ),
        Key::SyncGroup => served(
            call,
            incoming,
            |r: &SyncGroupRequest| vec![group(&r.group_id)],
            api::groups::sync,
        ),
        Key::Heartbeat => served(
            call,
            incoming,
            |r: &HeartbeatRequest| vec![group(&r.group_id)],
            api::groups::heartbeat,
        ),
        Key::LeaveGroup => served(
            call,
            incoming,
            |r: &LeaveGroupRequest| vec![group(&r.group_id)],
            groups::leave,
        ),
        Key::ConsumerGroupHeartbeat => served(call, incoming, groups::heartbeat_resources, groups::heartbeat),
        Key::ListGroups => served(call, incoming, |_| Vec::new(), groups::list),
        Key::DescribeGroups => served(
            call,
            incoming,
            |r: &DescribeGroupsRequest| r.groups.iter().map(|id| group(id)).collect(),
            groups::describe,
        ),
        Key::ConsumerGroupDescribe => served(
            call,
            incoming,
            |r: &ConsumerGroupDescribeRequest| r.group_ids.iter().map(|id| group(id)).collect(),
            groups::describe_consumers,
        ),
        Key::OffsetCommit => served(call, incoming, offsets::commit_resources, offsets::commit),
        Key::OffsetFetch => served(call, incoming, offsets::fetch_resources, offsets::fetch),
        Key::DescribeConfigs => served(call, incoming, configs::describe_resources, configs::describe),
        Key::AlterConfigs => served(call, incoming, configs::alter_resources, configs::alter),
        Key::IncrementalAlterConfigs => served(
            call,
            incoming,
            configs::incremental_resources,
            configs::incremental_alter,
        ),
        Key::Produce => forwarded(call, incoming, records::produce),
        Key::DeleteRecords => forwarded(call, incoming, records::delete),
        Key::InitProducerId => forwarded(call, incoming, transactions::init),
        Key::AddPartitionsToTxn => forwarded(call, incoming, transactions::add_partitions),
        Key::AddOffsetsToTxn => forwarded(call, incoming, transactions::add_offsets),
        Key::TxnOffsetCommit => forwarded(call, incoming, transactions::commit_offsets),
        Key::EndTxn => forwarded(call, incoming, transactions::end),
        Key::CreateTopics => forwarded(call, incoming, topics::create),
        Key::DeleteTopics => forwarded(call, incoming, topics::delete),
        Key::CreatePartitions => forwarded(call, incoming, topics::create_partitions),
        Key::DeleteGroups => forwarded(call, incoming, offsets::delete_groups),
        Key::OffsetDelete => forwarded(call, incoming, offsets::delete),
        _ => route_common(call, incoming),
    }
}

/// Returns what becomes of a request at a standby; `None` if the standby serves it.
fn turn_away(call: &Call<'_>, key: ApiKey) -> Option<Result<Pending, Close>> {
    use ApiKey::{DescribeCluster, FindCoordinator, InitProducerId, ListGroups, Metadata};
    let shard = shard(call.broker);
    let (is_current, is_elsewhere) = {
        let view = shard.node.view.borrow();
        let is_current = view
            .confirmed_at
            .is_none_or(|at| at.elapsed() < 2 * anabranch_upstream::nodes::SESSION);
        (
            is_current,
            view.placement
                .owner(shard.index)
                .is_some_and(|owner| owner.id != shard.node.id),
        )
    };
    if is_current
        && is_elsewhere
        && matches!(
            key,
            Metadata | FindCoordinator | DescribeCluster | ListGroups | InitProducerId
        )
    {
        return None;
    }
    // During its own takeover the node holds the request back. A client that is turned away backs off for seconds.
    let wait = Duration::from_secs(if is_current && !is_elsewhere { 10 } else { 0 });
    let shutdown = Arc::clone(&call.broker.shared.shutdown);
    Some(Ok(Pending::Undecided(Box::pin(async move {
        let _ = tokio::time::timeout(wait, shutdown.reached(Phase::Draining)).await;
        Err(Close::Standby)
    }))))
}

/// Serves a request, after Kafka has said what a relayed client may do with the resources that it names.
fn served<R: Rule<Response: Response> + Send + 'static>(
    call: Call<'_>,
    incoming: &Incoming,
    resources: fn(&R) -> Vec<Resource>,
    handle: Handler<R>,
) -> Result<Pending, Close> {
    let request = decode(&call, incoming)?;
    let Some(relay) = call.relay.clone() else {
        return authorized(call, request, handle);
    };
    let resources = resources(&request);
    check_partitions([resources.len()].into_iter())?;
    if resources.iter().all(|resource| Relay::of(&relay).knows(resource)) {
        return authorized(call, request, handle);
    }
    call.prepare(|mut call| async move {
        Relay::of(&relay).learn(resources.into_iter().collect()).await?;
        authorized(call.call(), request, handle)
    })
}

/// Forwards a request as its client. One that has logged in by SCRAM is denied everything.
fn forwarded<R: Rule<Response: Response> + 'static>(
    mut call: Call<'_>,
    incoming: &Incoming,
    handle: Handler<R>,
) -> Result<Pending, Close> {
    let request = decode(&call, incoming)?;
    let Some(relay) = &call.relay else {
        return authorized(call, request, handle);
    };
    if Relay::of(relay).as_client.is_some() {
        call.access = None;
        return authorized(call, request, handle);
    }
    let api = R::KEY;
    warn(
        &call,
        &format!(
            "{api} is denied: a SCRAM login cannot be used again. Send it to Kafka, or log in by PLAIN or OAUTHBEARER"
        ),
    );
    let Peer { principal, addr, .. } = &*call.peer;
    call.access = call
        .broker
        .rights
        .of_client(principal, *addr, Some(&(Arc::<Relay>::default() as _)));
    // The rule leaves nothing of the request, and adds the errors.
    authorized(call, request, |call, _| call.now(&R::Response::default()))
}

/// Logs why a request is rejected, where its response has no place for that.
fn warn(call: &Call<'_>, text: &str) {
    if let Some(suppressed) = call
        .broker
        .transaction_log
        .admit(call.peer.addr.ip(), Instant::now())
    {
        tracing::warn!(peer = %call.peer.addr, principal = %call.peer.principal, suppressed, "{text}");
    }
}

/// Returns the identity under which a client's changes go to Kafka.
fn sender(call: &OwnedCall) -> Result<Arc<Cluster>, Close> {
    match &call.relay {
        Some(relay) => Relay::of(relay)
            .as_client
            .clone()
            .ok_or_else(|| Close::Upstream("a SCRAM login cannot be used again".to_owned())),
        None => Ok(Arc::clone(&shard(&call.broker).node.cluster)),
    }
}

/// Returns the versions in which a request is forwarded: none newer than the client's, whose errors it may not know.
fn versions<R: Message>(call: &OwnedCall) -> RangeInclusive<i16> {
    *R::VERSIONS.start()..=call.header.api_version
}

/// Returns the time for a forwarded request that has a timeout of its own.
fn patience(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.clamp(0, 120_000) as u64) + anabranch_upstream::cluster::TIMEOUT
}

/// Ends the client's connection, as the failure of a Kafka broker would.
#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn lost(failure: Failure) -> Close {
    Close::Upstream(failure.to_string())
}

/// Learns a relayed client's rights on resources that a response is about to name.
async fn learn(call: &OwnedCall, resources: BTreeSet<Resource>) -> Result<(), Close> {
    match &call.relay {
        Some(relay) => Relay::of(relay).learn(resources).await,
        None => Ok(()),
    }
}
