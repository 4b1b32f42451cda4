//! Producer ids and transactions, which Kafka coordinates. A group that commits in them stays Kafka's.

use std::sync::Arc;

use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::shard::passage;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;

use super::{Handled, Shard, add, sender, versions};
use crate::api::dispatch::Call;
use crate::net::throttle::Response;

/// Sends a request to the coordinator of a transactional id; to any broker without one. `code` picks the error of a
/// response, and `failed` makes the response for an error.
fn forward<R: Request<Response: Response + Send> + Send + Sync + 'static>(
    shard: Arc<Shard>,
    call: Call<'_>,
    id: Option<String>,
    request: R,
    code: fn(&R::Response) -> i16,
    failed: fn(&R, i16) -> R::Response,
) -> Handled {
    call.prepare(|mut call| async move {
        let (cluster, target) = (
            sender(&shard, &call)?,
            id.as_deref().map_or(Target::Any, Target::Transaction),
        );
        // All of these may be repeated, and clients do so after this error.
        let unavailable = |failure: Failure| {
            failed(
                &request,
                failure.code_or(ErrorCode::CoordinatorNotAvailable).code(),
            )
        };
        let response = cluster
            .call(target, versions::<R>(&call), &request, 2 * TIMEOUT)
            .await
            .unwrap_or_else(unavailable);
        let _ = cluster.check(target, code(&response));
        call.now(&response)
    })
}

pub(super) fn init(shard: Arc<Shard>, call: Call<'_>, request: InitProducerIdRequest) -> Handled {
    let failed = |_: &_, error_code| InitProducerIdResponse {
        error_code,
        producer_epoch: -1,
        ..Default::default()
    };
    let id = request.transactional_id.clone();
    forward(shard, call, id, request, |response| response.error_code, failed)
}

pub(super) fn end(shard: Arc<Shard>, call: Call<'_>, request: EndTxnRequest) -> Handled {
    let failed = |_: &_, error_code| EndTxnResponse {
        error_code,
        ..Default::default()
    };
    let id = Some(request.transactional_id.clone());
    forward(shard, call, id, request, |response| response.error_code, failed)
}

pub(super) fn add_partitions(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: AddPartitionsToTxnRequest,
) -> Handled {
    let code = |response: &AddPartitionsToTxnResponse| {
        let mut results = response
            .results_by_topic_v3_and_below
            .iter()
            .flat_map(|topic| &topic.results_by_partition);
        results.next().map_or(0, |one| one.partition_error_code)
    };
    let failed = |request: &AddPartitionsToTxnRequest, partition_error_code| {
        let mut response = AddPartitionsToTxnResponse::default();
        let results = &mut response.results_by_topic_v3_and_below;
        add(results, &request.v3_and_below_topics, |topic, to| {
            to.name.clone_from(&topic.name);
            add(&mut to.results_by_partition, &topic.partitions, |index, to| {
                (to.partition_index, to.partition_error_code) = (*index, partition_error_code);
            });
        });
        response
    };
    let id = Some(request.v3_and_below_transactional_id.clone());
    forward(shard, call, id, request, code, failed)
}

pub(super) fn add_offsets(shard: Arc<Shard>, call: Call<'_>, request: AddOffsetsToTxnRequest) -> Handled {
    let failed = |_: &_, error_code| AddOffsetsToTxnResponse {
        error_code,
        ..Default::default()
    };
    let id = Some(request.transactional_id.clone());
    forward(shard, call, id, request, |response| response.error_code, failed)
}

pub(super) fn commit_offsets(
    shard: Arc<Shard>,
    call: Call<'_>,
    mut request: TxnOffsetCommitRequest,
) -> Handled {
    crate::api::check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    call.prepare(|mut call| async move {
        let (cluster, versions) = (sender(&shard, &call)?, versions::<TxnOffsetCommitRequest>(&call));
        let response = match passage::commit_in_transaction(&shard, &cluster, versions, &mut request).await {
            Ok(response) => response,
            Err(error) => rejected_offsets(request, call.broker.code(error)),
        };
        call.now(&response)
    })
}

pub(super) fn rejected_offsets(request: TxnOffsetCommitRequest, code: i16) -> TxnOffsetCommitResponse {
    let mut response = TxnOffsetCommitResponse::default();
    add(&mut response.topics, request.topics, |topic, to| {
        to.name = topic.name;
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code) = (one.partition_index, code);
        });
    });
    response
}
