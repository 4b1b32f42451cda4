//! Forwards the admin APIs about Kafka itself: ACLs, users, quotas, replicas, the quorum and transactions.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use anabranch_client::ErrorKind;
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::Target;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{Incoming, encode_request};
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Request, Writer};

use super::configs::GROUP;
use super::identity::{call_any, is_scram, scram_denial, to_any};
use super::{
    Auth, Handled, Routed, Shard, add, brokers, cluster, configured, forwarded, lost, patience, served,
    unserved,
};
use crate::api;
use crate::api::dispatch::{Call, OwnedCall, decode};
use crate::api::rules::Rule;
use crate::net::connection::Close;
use crate::net::throttle::Response;

/// The time for a request that has no timeout of its own. It is that of Kafka's admin client.
pub(super) const TIMEOUT_MS: i32 = 30_000;

/// The types of configuration resources that name a broker.
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;

type Route = fn(Routed<'_, '_>) -> Handled;

/// Returns how an API is forwarded; `None` if it is not one of this module's. A standby forwards them too.
pub(super) fn find(shard: &Shard, key: ApiKey) -> Option<Route> {
    use ApiKey::*;
    Some(match key {
        DescribeLogDirs => |routed| forwarded(routed, brokers::describe_log_dirs),
        AlterReplicaLogDirs => |routed| forwarded(routed, brokers::alter_log_dirs),
        DescribeProducers => |routed| forwarded(routed, brokers::describe_producers),
        DescribeTransactions => |routed| forwarded(routed, brokers::describe_transactions),
        ListTransactions => |routed| forwarded(routed, brokers::list_transactions),
        ListConfigResources => |routed| to_any(routed, list_config_resources),
        AlterPartitionReassignments => |routed| to_any(routed, reassign),
        ElectLeaders => |routed| to_any(routed, elect),
        ListPartitionReassignments => to_controller::<ListPartitionReassignmentsRequest>,
        DescribeQuorum => to_broker::<DescribeQuorumRequest>,
        // The deployment has users, ACLs and quotas of its own.
        _ if shard.node.config.auth == Auth::Service => return None,
        DescribeAcls => to_broker::<DescribeAclsRequest>,
        CreateAcls => to_broker::<CreateAclsRequest>,
        DeleteAcls => to_broker::<DeleteAclsRequest>,
        DescribeClientQuotas => to_broker::<DescribeClientQuotasRequest>,
        AlterClientQuotas => to_broker::<AlterClientQuotasRequest>,
        DescribeUserScramCredentials => to_broker::<DescribeUserScramCredentialsRequest>,
        AlterUserScramCredentials => to_controller::<AlterUserScramCredentialsRequest>,
        _ => return None,
    })
}

/// Forwards a request, unless the node cannot do so within the client's permissions.
pub(super) fn forward(routed: Routed<'_, '_>, route: Route) -> Handled {
    use ApiKey::*;
    let Routed(shard, call, incoming) = &routed;
    let key = call.header.api_key;
    if key == ListConfigResources {
        let types = decode::<ListConfigResourcesRequest>(call, incoming)?.resource_types;
        // The shard has settings of groups too, so the node responds even if Kafka is too old for the request.
        if types == [GROUP] {
            return served(routed, |_| vec![configured(BROKER, "")], list_configured_groups);
        }
    }
    let is_for_one_broker = matches!(
        key,
        DescribeLogDirs | AlterReplicaLogDirs | DescribeProducers | DescribeTransactions | ListTransactions
    );
    let why = if is_for_one_broker && is_scram(call) {
        scram_denial(key)
    } else if call.access.is_none() && shard.node.has_identity {
        format!(
            "{key} is denied: it would go to Kafka as the service account; log in at a listener with SASL"
        )
    } else {
        return route(routed);
    };
    unserved::reject_with(call, incoming, ErrorCode::ClusterAuthorizationFailed, why)
}

/// Returns the versions that can carry all fields of a request, up to the client's.
pub(super) fn fitting<R: Request>(call: &OwnedCall, request: &R) -> RangeInclusive<i16> {
    let newest = call.header.api_version;
    let fits = |version: &i16| request.encode(&mut Writer::new(), *version).is_ok();
    // Its version 0 has another meaning.
    let oldest = if R::KEY == ApiKey::ListConfigResources {
        newest
    } else {
        *R::VERSIONS.start()
    };
    (oldest..newest).find(fits).unwrap_or(newest)..=newest
}

/// Responds with Kafka's response. Without one the connection ends, unless Kafka is just too old for the request.
pub(super) fn respond<R: Request<Response: Response>>(
    mut call: OwnedCall,
    request: &R,
    response: Result<R::Response, Failure>,
) -> Handled {
    match response {
        Ok(response) => call.now(&response),
        Err(Failure::NotSent(error)) if matches!(error.kind, ErrorKind::Unsupported(_)) => {
            let (key, version) = (R::KEY, call.header.api_version);
            let frame = encode_request(0, None, request, version).map_err(|_| Close::Unanswerable)?;
            let incoming = Incoming::parse(frame.to_bytes().slice(4..)).map_err(|_| Close::Unanswerable)?;
            let why = format!("the Kafka cluster behind this node does not offer {key} version {version}");
            unserved::reject_with(&call.call(), &incoming, ErrorCode::UnsupportedVersion, why)
        }
        Err(failure) => Err(lost(failure)),
    }
}

/// Forwards a request and its response as they are.
pub(super) fn pass<R: Request<Response: Response + Send> + Send + Sync + 'static>(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: R,
    target: Target<'static>,
    timeout_ms: i32,
) -> Handled {
    call.prepare(|call| async move {
        let versions = fitting(&call, &request);
        let response = call_any(&shard, &call, target, versions, &request, patience(timeout_ms)).await;
        respond(call, &request, response)
    })
}

fn to_broker<R: Rule<Response: Response + Send> + Send + Sync + 'static>(routed: Routed<'_, '_>) -> Handled {
    to_any(routed, |shard, call, request: R| {
        pass(shard, call, request, Target::Any, TIMEOUT_MS)
    })
}

fn to_controller<R: Rule<Response: Response + Send> + Send + Sync + 'static>(
    routed: Routed<'_, '_>,
) -> Handled {
    to_any(routed, |shard, call, request: R| {
        pass(shard, call, request, Target::Controller, TIMEOUT_MS)
    })
}

fn elect(shard: Arc<Shard>, call: Call<'_>, request: ElectLeadersRequest) -> Handled {
    let timeout_ms = request.timeout_ms;
    pass(shard, call, request, Target::Controller, timeout_ms)
}

/// A plan that was made from the node's Metadata names a node as the only replica. If a broker has that id too, Kafka
/// would drop all other replicas.
fn reassign(shard: Arc<Shard>, call: Call<'_>, request: AlterPartitionReassignmentsRequest) -> Handled {
    let nodes = cluster::brokers(&shard, call.peer)?;
    let mut plans = request.topics.iter().flat_map(|topic| &topic.partitions);
    let named = plans.find_map(|one| nodes.iter().find(|node| one.replicas == Some(vec![node.node_id])));
    if let Some(id) = named.map(|node| node.node_id)
        && shard.node.cluster.brokers() != [id]
    {
        return call.now(&AlterPartitionReassignmentsResponse {
            error_code: call.code(ErrorCode::InvalidReplicaAssignment),
            error_message: Some(format!(
                "{id} is the id of an Anabranch node, which has no replicas; make the plan against Kafka and send it there"
            )),
            ..Default::default()
        });
    }
    let timeout_ms = request.timeout_ms;
    pass(shard, call, request, Target::Controller, timeout_ms)
}

/// Adds the groups that a list lacks.
fn add_groups(all: &mut Vec<list_config_resources::ConfigResource>, groups: &BTreeSet<String>) {
    let mut groups = groups.clone();
    for listed in all.iter().filter(|listed| listed.resource_type == GROUP) {
        groups.remove(&listed.resource_name);
    }
    add(all, groups, |group, to| {
        (to.resource_type, to.resource_name) = (GROUP, group);
    });
}

/// Lists the groups that have settings at the shard, and those in Kafka if it lists them to the client.
fn list_configured_groups(shard: Arc<Shard>, call: Call<'_>, request: ListConfigResourcesRequest) -> Handled {
    if !shard.is_owner {
        return Err(Close::Standby);
    }
    if call.access.is_none() && shard.node.has_identity {
        return api::configs::list_resources(call, request);
    }
    call.prepare(|mut call| async move {
        let listed = match call_any(&shard, &call, Target::Any, 1..=1, &request, patience(0)).await {
            Ok(response) => response.config_resources,
            Err(failure) if failure.is_transient() => return Err(lost(failure)),
            Err(_) => Vec::new(),
        };
        let groups = listed.into_iter().map(|group| group.resource_name).collect();
        let mut call = call.call();
        call.amend(move |response: &mut ListConfigResourcesResponse| {
            add_groups(&mut response.config_resources, &groups);
        });
        api::configs::list_resources(call, request)
    })
}

/// Lists the nodes in place of Kafka's brokers, whose configurations a client cannot reach, and adds the shard's groups.
fn list_config_resources(
    shard: Arc<Shard>,
    mut call: Call<'_>,
    request: ListConfigResourcesRequest,
) -> Handled {
    let nodes = cluster::brokers(&shard, call.peer)?;
    let types = &request.resource_types;
    let wants_groups = call.version() > 0 && (types.is_empty() || types.contains(&GROUP));
    if wants_groups && !shard.is_owner {
        return Err(Close::Standby);
    }
    let groups = call.broker.with(|core| {
        let groups = core.node().state().groups_with_configs();
        groups.filter(|_| wants_groups).map(str::to_owned).collect()
    });
    call.amend(move |response: &mut ListConfigResourcesResponse| {
        if response.error_code != 0 {
            return;
        }
        let all = &mut response.config_resources;
        let has_brokers = all.iter().any(|one| one.resource_type == BROKER);
        all.retain(|one| !matches!(one.resource_type, BROKER | BROKER_LOGGER));
        add_groups(all, &groups);
        add(all, nodes.iter().filter(|_| has_brokers), |node, to| {
            (to.resource_type, to.resource_name) = (BROKER, node.node_id.to_string());
        });
    });
    pass(shard, call, request, Target::Any, TIMEOUT_MS)
}
