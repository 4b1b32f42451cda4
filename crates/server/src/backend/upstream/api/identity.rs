//! As whom a request goes to Kafka. A client never gets more permissions than it has.
//!
//! | the client | requests that any broker takes | requests for a leader or a coordinator |
//! |---|---|---|
//! | relayed by PLAIN or OAUTHBEARER | as the client | as the client |
//! | relayed by SCRAM | as the client, on the connection of its login | denied, but see [`written`] |
//! | not relayed | as the service account, within the deployment's ACLs | the same |

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::security::ResourceType::TransactionalId;
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, Target};
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;

use super::{Handled, Handler, Relay, Resource, Routed, Shard, forwarded, group, served, topic};
use crate::api::dispatch::{Call, OwnedCall, decode, run};
use crate::api::rules::Rule;
use crate::net::connection::Close;
use crate::net::throttle::Response;

/// Returns whether the client has logged in by SCRAM, so that the node has just one connection in its name.
pub(super) fn is_scram(call: &Call<'_>) -> bool {
    call.relay
        .as_ref()
        .is_some_and(|relay| Relay::of(relay).as_client.is_none())
}

fn is_write(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        Produce | InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn
    )
}

/// Returns why a request of a SCRAM client is denied, and the remedies.
pub(super) fn scram_denial(key: ApiKey) -> String {
    let setting = if is_write(key) {
        "set upstream.scram.writes=service at the node, "
    } else {
        ""
    };
    format!(
        "{key} is denied: the node cannot repeat a SCRAM login at Kafka's other brokers; \
         {setting}log in by PLAIN or OAUTHBEARER, or send the request to Kafka"
    )
}

/// Returns the login under which a request goes to a broker of the node's choice.
pub(super) fn account(shard: &Shard, call: &OwnedCall) -> Result<Arc<Cluster>, Close> {
    let key = call.header.api_key;
    let is_checked = shard.node.config.writes_for_scram && is_write(key) && call.access.is_some();
    match call.relay.as_ref().map(|relay| &Relay::of(relay).as_client) {
        Some(Some(as_client)) => Ok(Arc::clone(as_client)),
        Some(None) if !is_checked => Err(Close::Upstream(scram_denial(key))),
        _ => Ok(Arc::clone(&shard.node.cluster)),
    }
}

/// Sends a request that any broker takes, or passes on to the controller.
pub(super) async fn call_any<R: Request>(
    shard: &Shard,
    call: &OwnedCall,
    target: Target<'_>,
    versions: RangeInclusive<i16>,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, Failure> {
    let cluster = match call.relay.as_ref().map(Relay::of) {
        None => &shard.node.cluster,
        Some(relay) => match &relay.as_client {
            Some(as_client) => as_client,
            None => return relay.forward(versions, request, timeout).await,
        },
    };
    let cluster = cluster.named(call.header.client_id.as_deref().unwrap_or_default());
    let response = cluster.call(target, versions, request, timeout).await;
    // These are rare, and the controller may have moved.
    cluster.forget(target);
    response
}

/// Forwards a request whose handler uses [`call_any`]. Kafka authorizes it if the client is relayed.
pub(super) fn to_any<R: Rule<Response: Response> + 'static>(
    Routed(shard, mut call, incoming): Routed<'_, '_>,
    handle: Handler<R>,
) -> Handled {
    call.access.take_if(|_| call.relay.is_some());
    run(call, incoming, move |call, request| handle(shard, call, request))
}

/// Forwards a producer's request. With `upstream.scram.writes=service`, that of a SCRAM client is checked against the
/// client's permissions in Kafka, and sent as the service account.
pub(super) fn written<R: Write>(mut routed: Routed<'_, '_>, handle: Handler<R>) -> Handled {
    if is_scram(&routed.1) {
        if routed.0.node.config.writes_for_scram {
            return served(routed, R::resources, handle);
        }
        routed.1.amend(R::explain_denial);
    }
    forwarded(routed, handle)
}

/// Forwards InitProducerId. Without a transactional id any broker takes it.
pub(super) fn init_producer(routed: Routed<'_, '_>, handle: Handler<InitProducerIdRequest>) -> Handled {
    let request: InitProducerIdRequest = decode(&routed.1, routed.2)?;
    if is_scram(&routed.1) && request.transactional_id.is_none() {
        return to_any(routed, |shard, call, request: InitProducerIdRequest| {
            super::admin::pass(shard, call, request, Target::Any, 0)
        });
    }
    written(routed, handle)
}

/// A request of a producer.
pub(super) trait Write: Rule<Response: Response> + Send + 'static {
    /// Returns the resources that its rule asks about.
    fn resources(&self) -> Vec<Resource>;

    /// Adds [`scram_denial`] to a response that has a place for it.
    fn explain_denial(_: &mut Self::Response) {}
}

fn transaction(id: &str) -> Resource {
    (TransactionalId, id.to_owned())
}

impl Write for ProduceRequest {
    fn resources(&self) -> Vec<Resource> {
        let topics = self.topic_data.iter().map(|one| topic(&one.name));
        topics
            .chain(self.transactional_id.as_deref().map(transaction))
            .collect()
    }

    fn explain_denial(response: &mut ProduceResponse) {
        for one in response
            .responses
            .iter_mut()
            .flat_map(|topic| &mut topic.partition_responses)
        {
            one.error_message = Some(scram_denial(ApiKey::Produce));
        }
    }
}

impl Write for InitProducerIdRequest {
    fn resources(&self) -> Vec<Resource> {
        Vec::from_iter(self.transactional_id.as_deref().map(transaction))
    }
}

impl Write for AddPartitionsToTxnRequest {
    fn resources(&self) -> Vec<Resource> {
        let topics = self.v3_and_below_topics.iter().map(|one| topic(&one.name));
        topics
            .chain([transaction(&self.v3_and_below_transactional_id)])
            .collect()
    }
}

impl Write for AddOffsetsToTxnRequest {
    fn resources(&self) -> Vec<Resource> {
        vec![transaction(&self.transactional_id), group(&self.group_id)]
    }
}

impl Write for TxnOffsetCommitRequest {
    fn resources(&self) -> Vec<Resource> {
        let topics = self.topics.iter().map(|one| topic(&one.name));
        topics
            .chain([transaction(&self.transactional_id), group(&self.group_id)])
            .collect()
    }
}

impl Write for EndTxnRequest {
    fn resources(&self) -> Vec<Resource> {
        vec![transaction(&self.transactional_id)]
    }
}
