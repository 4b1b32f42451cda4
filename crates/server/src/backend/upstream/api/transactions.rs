//! Producer ids and transactions, which Kafka coordinates. Offsets cannot be part of a transaction.

use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use anabranch_wire::msg::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;

use super::{sender, versions, warn};
use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};
use crate::net::throttle::Response;

/// Sends a request to the coordinator of a transactional id; to any broker without one. `code` picks the error of a
/// response, and `failed` makes the response for an error.
fn forward<R: Request<Response: Response + Send> + Send + Sync + 'static>(
    call: Call<'_>,
    (id, request): (Option<String>, R),
    code: fn(&R::Response) -> i16,
    failed: fn(&R, i16) -> R::Response,
) -> Result<Pending, Close> {
    call.prepare(|mut call| async move {
        let (cluster, target) = (
            sender(&call)?,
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

pub(super) fn init(call: Call<'_>, request: InitProducerIdRequest) -> Result<Pending, Close> {
    let failed = |_: &_, error_code| InitProducerIdResponse {
        error_code,
        producer_epoch: -1,
        ..Default::default()
    };
    forward(
        call,
        (request.transactional_id.clone(), request),
        |response| response.error_code,
        failed,
    )
}

pub(super) fn end(call: Call<'_>, request: EndTxnRequest) -> Result<Pending, Close> {
    let failed = |_: &_, error_code| EndTxnResponse {
        error_code,
        ..Default::default()
    };
    forward(
        call,
        (Some(request.transactional_id.clone()), request),
        |response| response.error_code,
        failed,
    )
}

pub(super) fn add_partitions(call: Call<'_>, request: AddPartitionsToTxnRequest) -> Result<Pending, Close> {
    let code = |response: &AddPartitionsToTxnResponse| {
        let mut results = response
            .results_by_topic_v3_and_below
            .iter()
            .flat_map(|topic| &topic.results_by_partition);
        results.next().map_or(0, |one| one.partition_error_code)
    };
    let failed = |request: &AddPartitionsToTxnRequest, partition_error_code| {
        let topics = request
            .v3_and_below_topics
            .iter()
            .map(|topic| AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: Vec::from_iter(topic.partitions.iter().map(|index| {
                    AddPartitionsToTxnPartitionResult {
                        partition_index: *index,
                        partition_error_code,
                    }
                })),
            });
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: topics.collect(),
            ..Default::default()
        }
    };
    forward(
        call,
        (Some(request.v3_and_below_transactional_id.clone()), request),
        code,
        failed,
    )
}

/// Logs the reason, and returns an error that Java and librdkafka take as fatal, before anything is committed.
fn reject_offsets(call: &Call<'_>, group: &str) -> i16 {
    warn(
        call,
        &format!(
            "group {group:?} commits offsets in transactions, which upstream mode does not support; connect it to Kafka directly"
        ),
    );
    call.code(ErrorCode::InvalidTxnState)
}

#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
pub(super) fn add_offsets(call: Call<'_>, request: AddOffsetsToTxnRequest) -> Result<Pending, Close> {
    call.now(&AddOffsetsToTxnResponse {
        error_code: reject_offsets(&call, &request.group_id),
        ..Default::default()
    })
}

#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
pub(super) fn commit_offsets(call: Call<'_>, request: TxnOffsetCommitRequest) -> Result<Pending, Close> {
    let error_code = reject_offsets(&call, &request.group_id);
    let topics = request.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        partitions: Vec::from_iter(
            topic
                .partitions
                .iter()
                .map(|one| TxnOffsetCommitResponsePartition {
                    partition_index: one.partition_index,
                    error_code,
                }),
        ),
    });
    call.now(&TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}
