//! What a node does with each API: it serves it, forwards it to Kafka, or does not advertise it.
//!
//! The rule of each API ([`crate::api::rules`]) applies as with the embedded log. For a relayed client it goes by what Kafka
//! has said of the resources that the table below names. A forwarded request is sent as that client, and Kafka judges it.

mod admin;
mod brokers;
mod cluster;
mod configs;
mod described_configs;
mod groups;
mod identity;
mod kafka_configs;
mod members;
mod offsets;
mod placed;
mod produce;
mod records;
mod resets;
mod share;
mod streams;
mod topics;
mod transactions;
mod unserved;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::security::{CLUSTER_NAME, Operation, ResourceType};
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::directory::Cause;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::Incoming;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Message;

pub(super) use self::configs::check_group_configs;
use self::identity::{to_any, written};
use super::relay::{Relay, Resource};
use super::{Auth, Shard};
use crate::api::check_partitions;
use crate::api::dispatch::{Call, OwnedCall, authorized, decode, route_common};
use crate::api::rules::Rule;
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
        _ if share::serves(key) || key.is_of_streams() => Some(i16::MAX),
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
        | AlterUserScramCredentials
        | DescribeTopicPartitions => Some(i16::MAX),
        _ => admin::find(shard, key).map(|_| i16::MAX),
    }
}

/// A request that is not decoded yet.
struct Routed<'a, 'b>(Arc<Shard>, Call<'a>, &'b Incoming);

type Handled = Result<Pending, Close>;
type Handler<R> = fn(Arc<Shard>, Call<'_>, R) -> Handled;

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
pub(super) fn route(shard: &Arc<Shard>, mut call: Call<'_>, incoming: &Incoming) -> Handled {
    use ApiKey as Key;
    let (key, version) = (call.header.api_key, call.version());
    if newest_version(shard, key).is_none_or(|newest| version > newest) {
        return unserved::reject(&call, incoming);
    }
    if matches!(key, Key::ApiVersions | Key::SaslHandshake | Key::SaslAuthenticate) {
        return route_common(call, incoming);
    }
    if !shard.is_owner {
        match Standby::of(shard) {
            Standby::KnowsOwner if needs_no_state(shard, key) => {}
            Standby::KnowsOwner | Standby::CutOff => {
                return placed::route(None, Routed(Arc::clone(shard), call, incoming));
            }
            Standby::TakingOver => return Ok(hold_back(&call)),
        }
    }
    if call.relay.is_some()
        && matches!(
            key,
            Key::Metadata | Key::DescribeCluster | Key::DescribeTopicPartitions
        )
    {
        call.access = None;
    }
    let routed = Routed(Arc::clone(shard), call, incoming);
    match shard.tenure() {
        Some(tenure) => placed::route(Some(Arc::clone(tenure)), routed),
        None => handle(routed),
    }
}

/// Handles a request that this shard serves.
fn handle(routed: Routed<'_, '_>) -> Handled {
    use ApiKey as Key;
    let key = routed.1.header.api_key;
    match key {
        Key::Metadata => served(routed, |_| Vec::new(), cluster::metadata),
        Key::DescribeTopicPartitions => served(routed, |_| Vec::new(), cluster::describe_partitions),
        Key::FindCoordinator => served(routed, cluster::coordinator_resources, cluster::find_coordinator),
        _ if share::serves(key) || share::is_misdirected(&routed)? => share::route(routed),
        Key::DescribeCluster => served(
            routed,
            |_| Vec::new(),
            |shard, call, r| cluster::describe(&shard, call, r),
        ),
        Key::ListOffsets => served(
            routed,
            |r: &ListOffsetsRequest| r.topics.iter().map(|one| topic(&one.name)).collect(),
            records::list_offsets,
        ),
        Key::JoinGroup => served(
            routed,
            |r: &JoinGroupRequest| vec![group(&r.group_id)],
            members::join,
        ),
        Key::SyncGroup => served(
            routed,
            |r: &SyncGroupRequest| vec![group(&r.group_id)],
            members::sync,
        ),
        Key::Heartbeat => served(
            routed,
            |r: &HeartbeatRequest| vec![group(&r.group_id)],
            members::heartbeat,
        ),
        Key::LeaveGroup => served(
            routed,
            |r: &LeaveGroupRequest| vec![group(&r.group_id)],
            members::leave,
        ),
        Key::ConsumerGroupHeartbeat => {
            served(routed, members::heartbeat_resources, members::consumer_heartbeat)
        }
        Key::ListGroups => served(
            routed,
            |_| Vec::new(),
            |shard, call, r| groups::list(&shard, call, r),
        ),
        Key::DescribeGroups => served(
            routed,
            |r: &DescribeGroupsRequest| r.groups.iter().map(|id| group(id)).collect(),
            groups::describe,
        ),
        Key::ConsumerGroupDescribe => served(
            routed,
            |r: &ConsumerGroupDescribeRequest| r.group_ids.iter().map(|id| group(id)).collect(),
            groups::describe_consumers,
        ),
        Key::StreamsGroupHeartbeat => served(routed, streams::heartbeat_resources, streams::heartbeat),
        Key::StreamsGroupDescribe => served(
            routed,
            |r: &StreamsGroupDescribeRequest| r.group_ids.iter().map(|id| group(id)).collect(),
            streams::describe,
        ),
        Key::StreamsGroupTopologyDescriptionUpdate => served(
            routed,
            |r: &StreamsGroupTopologyDescriptionUpdateRequest| vec![group(&r.group_id)],
            streams::update_description,
        ),
        Key::OffsetCommit => served(routed, offsets::commit_resources, resets::commit),
        Key::OffsetFetch => served(routed, offsets::fetch_resources, offsets::fetch),
        Key::DescribeConfigs => served(routed, configs::describe_resources, described_configs::describe),
        Key::AlterConfigs => served(routed, configs::alter_resources, configs::alter),
        Key::IncrementalAlterConfigs => {
            served(routed, configs::incremental_resources, configs::incremental_alter)
        }
        Key::Produce => written(routed, produce::forward),
        Key::DeleteRecords => forwarded(routed, records::delete),
        Key::InitProducerId => identity::init_producer(routed, transactions::init),
        Key::AddPartitionsToTxn => written(routed, transactions::add_partitions),
        Key::AddOffsetsToTxn => written(routed, transactions::add_offsets),
        Key::TxnOffsetCommit => written(routed, transactions::commit_offsets),
        Key::EndTxn => written(routed, transactions::end),
        Key::CreateTopics => to_any(routed, topics::create),
        Key::DeleteTopics => to_any(routed, topics::delete),
        Key::CreatePartitions => to_any(routed, topics::create_partitions),
        Key::DeleteGroups if share::deletes_only_share_groups(&routed)? => share::route(routed),
        Key::DeleteGroups => forwarded(routed, offsets::delete_groups),
        Key::OffsetDelete => forwarded(routed, offsets::delete),
        _ => match admin::find(&routed.0, key) {
            Some(route) => admin::forward(routed, route),
            None => route_common(routed.1, routed.2),
        },
    }
}

/// The situation of a node that does not own its shard.
enum Standby {
    KnowsOwner,
    TakingOver,
    CutOff,
}

impl Standby {
    fn of(shard: &Shard) -> Self {
        let view = shard.node.view.borrow();
        let owner = view.placement.owner(shard.settings.index);
        let is_unconfirmed = view
            .confirmed_at
            .is_some_and(|at| at.elapsed() >= 2 * anabranch_upstream::nodes::SESSION);
        if shard.node.absence.borrow().is_some() {
            owner.map_or(Self::CutOff, |_| Self::KnowsOwner)
        } else if is_unconfirmed {
            Self::CutOff
        } else if owner.is_some_and(|owner| owner.id != shard.node.id) && shard.node.directory().is_none() {
            Self::KnowsOwner
        } else {
            Self::TakingOver
        }
    }
}

/// Returns the line for `/readyz` if the node cannot serve clients, or send them to one that can.
pub(super) fn outage(shard: &Shard) -> Option<&'static str> {
    let routes = shard.node.directory().map(|directory| directory.routes());
    let cause = routes
        .as_ref()
        .and_then(|routes| Some(routes.hindrance(shard.node.id)?.cause));
    // Until then it has not judged its own fitness.
    let is_announced =
        routes.is_none_or(|routes| cause.is_some() || routes.nodes().any(|node| node == shard.node.id));
    match (Standby::of(shard), cause) {
        _ if *shard.node.stop.borrow() => Some("shutting down\n"),
        _ if shard.node.absence.borrow().is_some() => Some("the node cannot write its journal\n"),
        (Standby::CutOff, _) => Some("the node cannot reach Kafka\n"),
        (Standby::TakingOver, _) if !shard.is_owner || !is_announced => Some("the node has no shard yet\n"),
        (_, Some(Cause::Unfit)) => Some("the node's listeners cannot serve the clients of the other nodes\n"),
        (_, Some(Cause::Unreached)) => Some("no client has reached the node at its advertised address\n"),
        _ => None,
    }
}

fn needs_no_state(shard: &Shard, key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        Metadata
            | FindCoordinator
            | DescribeCluster
            | DescribeTopicPartitions
            | ListGroups
            | InitProducerId
            | AddPartitionsToTxn
    ) || admin::find(shard, key).is_some()
}

/// Closes the connection once the takeover is complete. A client that is turned away earlier backs off for seconds.
fn hold_back(call: &Call<'_>) -> Pending {
    let shutdown = Arc::clone(&call.broker.shared.shutdown);
    Pending::Undecided(Box::pin(async move {
        let _ = tokio::time::timeout(Duration::from_secs(10), shutdown.reached(Phase::Draining)).await;
        Err(Close::Standby)
    }))
}

/// Serves a request, after Kafka has said what a relayed client may do with the resources that it names.
fn served<R: Rule<Response: Response> + Send + 'static>(
    Routed(shard, call, incoming): Routed<'_, '_>,
    resources: fn(&R) -> Vec<Resource>,
    handle: Handler<R>,
) -> Handled {
    let request = decode(&call, incoming)?;
    let handle = move |call: Call<'_>, request| handle(shard, call, request);
    let Some(relay) = call.relay.clone() else {
        return authorized(call, request, handle);
    };
    let resources = resources(&request);
    check_partitions([resources.len()].into_iter())?;
    let on_settings = match R::KEY {
        _ if request.reads_limited_keys() => Some(Operation::AlterConfigs),
        ApiKey::DescribeConfigs | ApiKey::ListConfigResources => Some(Operation::DescribeConfigs),
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => Some(Operation::AlterConfigs),
        _ => None,
    };
    if on_settings.is_none() && resources.iter().all(|resource| Relay::of(&relay).knows(resource)) {
        return authorized(call, request, handle);
    }
    call.prepare(|mut call| async move {
        let relay = Relay::of(&relay);
        let resources = BTreeSet::from_iter(resources);
        relay.learn(resources.clone()).await?;
        if let Some(operation) = on_settings {
            for resource in resources.iter().filter(|(kind, _)| *kind != ResourceType::Topic) {
                relay.learn_operation(operation, resource).await?;
            }
        }
        authorized(call.call(), request, handle)
    })
}

/// Forwards a request as its client. One that has logged in by SCRAM is denied everything.
fn forwarded<R: Rule<Response: Response> + 'static>(
    Routed(shard, mut call, incoming): Routed<'_, '_>,
    handle: Handler<R>,
) -> Handled {
    let request = decode(&call, incoming)?;
    let handle = move |call: Call<'_>, request| handle(shard, call, request);
    let Some(relay) = &call.relay else {
        return authorized(call, request, handle);
    };
    if Relay::of(relay).as_client.is_some() {
        call.access = None;
        return authorized(call, request, handle);
    }
    warn(&call, &identity::scram_denial(R::KEY));
    let Peer { principal, addr, .. } = &*call.peer;
    call.access = call
        .broker
        .rights
        .of_client(principal, *addr, Some(&(Arc::<Relay>::default() as _)));
    // The rule leaves nothing of the request, and adds the errors.
    authorized(call, request, |call, _| call.now(&R::Response::default()))
}

/// Adds one result for each item of a request.
fn add<I, T: Default>(results: &mut Vec<T>, items: impl IntoIterator<Item = I>, fill: impl Fn(I, &mut T)) {
    for item in items {
        let mut result = T::default();
        fill(item, &mut result);
        results.push(result);
    }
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

/// Returns the login under which a client's changes go to Kafka, with the client's own client id.
fn sender(shard: &Shard, call: &OwnedCall) -> Result<Arc<Cluster>, Close> {
    Ok(identity::account(shard, call)?.named(call.header.client_id.as_deref().unwrap_or_default()))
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
