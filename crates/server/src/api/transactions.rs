//! The requests of transactional producers: AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn, and InitProducerId
//! with a transactional id.

use std::time::Instant;

use anabranch_core::Refused;
use anabranch_core::group::{CommitAnswer, CommitPartition, OffsetCommit, TopicRef};
use anabranch_core::ids::{Lsn, Now};
use anabranch_core::node::{ProducerId, is_internal};
use anabranch_core::txn::{Claim, GuardedApi, Protocol};
use anabranch_engine::{Engine, Outcome};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use anabranch_wire::msg::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use anabranch_wire::msg::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};

use super::check_partitions;
use super::groups::caller;
use crate::api::dispatch::Call;
use crate::broker::BrokerJournal;
use crate::net::connection::{Close, Pending};

/// First version of EndTxn and TxnOffsetCommit in the second protocol (KIP-890).
const SECOND_PROTOCOL: i16 = 5;

/// First version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn that knows PRODUCER_FENCED (KIP-588).
const KNOWS_FENCED: i16 = 2;

/// First version of InitProducerId that knows it.
const INIT_KNOWS_FENCED: i16 = 4;

/// The version of OffsetCommit whose rules for members a TxnOffsetCommit follows.
const LIKE_OFFSET_COMMIT: i16 = 9;

const NO_PRODUCER: ProducerId = ProducerId { id: -1, epoch: -1 };

pub(crate) fn init(call: &Call<'_>, id: &str, request: &InitProducerIdRequest) -> Result<Pending, Close> {
    let named = ProducerId {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let (result, after) = match (named.id < 0, named.epoch < 0) {
        (true, false) | (false, true) => (Err(ErrorCode::InvalidRequest), Lsn(0)),
        (is_new, _) => run(call, INIT_KNOWS_FENCED, |engine, now| {
            engine.init_transactions(
                now,
                id,
                request.transaction_timeout_ms,
                (!is_new).then_some(named),
            )
        }),
    };
    let producer = result.unwrap_or(NO_PRODUCER);
    let response = InitProducerIdResponse {
        error_code: code(call, &result),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        ..Default::default()
    };
    call.after(&response, after)
}

pub(crate) fn add_partitions(call: Call<'_>, request: AddPartitionsToTxnRequest) -> Result<Pending, Close> {
    let topics = request.v3_and_below_topics;
    check_partitions(topics.iter().map(|topic| topic.partitions.len()))?;
    let claim = claim(
        &request.v3_and_below_transactional_id,
        request.v3_and_below_producer_id,
        request.v3_and_below_producer_epoch,
    );
    let found: Vec<_> = call.broker.with(|core| {
        let log = |name: &str, partition| match core
            .node()
            .topic_by_name(name)
            .and_then(|one| one.log(partition))
        {
            Some(_) if is_internal(name) => Err(ErrorCode::InvalidTopicException),
            log => log.ok_or(ErrorCode::UnknownTopicOrPartition),
        };
        let named = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (&topic.name, *index)));
        named.map(|(name, partition)| log(name, partition)).collect()
    });
    let (result, after) = match found.iter().copied().collect::<Result<Vec<_>, _>>() {
        Ok(logs) => run(&call, KNOWS_FENCED, |engine, now| {
            engine.add_to_transaction(now, claim, &logs, None)
        }),
        Err(_) => (Err(ErrorCode::OperationNotAttempted), Lsn(0)),
    };
    let mut errors = found.into_iter().map(|log| code(&call, &log.and(result)));
    let results = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().zip(&mut errors);
        AddPartitionsToTxnTopicResult {
            name: topic.name,
            results_by_partition: partitions
                .map(
                    |(partition_index, partition_error_code)| AddPartitionsToTxnPartitionResult {
                        partition_index,
                        partition_error_code,
                    },
                )
                .collect(),
        }
    });
    let response = AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: results.collect(),
        ..Default::default()
    };
    call.after(&response, after)
}

pub(crate) fn add_offsets(call: Call<'_>, request: AddOffsetsToTxnRequest) -> Result<Pending, Close> {
    let claim = claim(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let (result, after) = run(&call, KNOWS_FENCED, |engine, now| {
        engine.add_to_transaction(now, claim, &[], Some(&request.group_id))
    });
    let response = AddOffsetsToTxnResponse {
        error_code: code(&call, &result),
        ..Default::default()
    };
    call.after(&response, after)
}

pub(crate) fn commit_offsets(call: Call<'_>, request: TxnOffsetCommitRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let claim = claim(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| CommitPartition {
            partition: one.partition_index,
            offset: one.committed_offset,
            leader_epoch: one.committed_leader_epoch,
            metadata: one.committed_metadata,
        });
        (TopicRef::Name(topic.name), partitions.collect())
    });
    let commit = OffsetCommit {
        version: LIKE_OFFSET_COMMIT,
        group_id: request.group_id,
        generation_or_epoch: request.generation_id,
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        retention_ms: -1,
        topics: topics.collect(),
    };
    let (result, after) = run_guarded(
        &call,
        claim,
        GuardedApi::TxnOffsetCommit,
        |engine, now, protocol| engine.stage_offsets(now, claim, protocol, &commit),
    )?;
    let answer: CommitAnswer = result.unwrap_or_else(|error| {
        let all =
            |partitions: Vec<CommitPartition>| partitions.iter().map(|one| (one.partition, error)).collect();
        commit
            .topics
            .into_iter()
            .map(|(topic, partitions)| (topic, all(partitions)))
            .collect()
    });
    let topics = answer.into_iter().map(|(topic, partitions)| {
        let partition = |(partition_index, error)| TxnOffsetCommitResponsePartition {
            partition_index,
            error_code: call.code(error),
        };
        TxnOffsetCommitResponseTopic {
            name: super::offsets::name_and_id(topic).0,
            partitions: partitions.into_iter().map(partition).collect(),
        }
    });
    let response = TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    call.after(&response, after)
}

pub(crate) fn end(call: Call<'_>, request: EndTxnRequest) -> Result<Pending, Close> {
    let claim = claim(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let (result, after) = run_guarded(&call, claim, GuardedApi::EndTxn, |engine, now, protocol| {
        engine.end_transaction(now, claim, request.committed, protocol)
    })?;
    let producer = result.unwrap_or(NO_PRODUCER);
    let response = EndTxnResponse {
        error_code: code(&call, &result),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        ..Default::default()
    };
    call.after(&response, after)
}

fn claim(id: &str, producer_id: i64, epoch: i16) -> Claim<'_> {
    let producer = ProducerId {
        id: producer_id,
        epoch,
    };
    Claim { id, producer }
}

fn code<T>(call: &Call<'_>, result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| call.code(*error))
}

/// A result for the client, and the entry that its response waits for.
type Handled<T> = (Result<T, ErrorCode>, Lsn);

/// Runs a request under the lock. Versions below `knows_fenced` get INVALID_PRODUCER_EPOCH for PRODUCER_FENCED.
fn run<T>(
    call: &Call<'_>,
    knows_fenced: i16,
    work: impl FnOnce(&mut Engine<BrokerJournal>, Now) -> (Result<T, Refused>, Outcome),
) -> Handled<T> {
    let handled = call.broker.with(|core| {
        let now = core.group_clock.now(call.broker.clock.now());
        (!call.is_draining()).then(|| {
            let (result, outcome) = work(&mut core.engine, now);
            (result, call.broker.pass_on(core, outcome))
        })
    });
    for_client(call, knows_fenced, handled)
}

/// Runs a request as [`run`] does, but closes the connection if it is a late one of the first protocol.
fn run_guarded<T>(
    call: &Call<'_>,
    claim: Claim<'_>,
    api: GuardedApi,
    work: impl FnOnce(&mut Engine<BrokerJournal>, Now, Protocol) -> (Result<T, Refused>, Outcome),
) -> Result<Handled<T>, Close> {
    let protocol = match call.version() {
        SECOND_PROTOCOL.. => Protocol::V2,
        _ => Protocol::V1,
    };
    let connection = caller(call).connection;
    let handled = call.broker.with(|core| {
        if protocol == Protocol::V1 && core.engine.is_late_request(claim, api, connection) {
            let id = claim.id;
            return Err(Close::Hostile(format!(
                "{api:?} of {id:?} was overtaken on a newer connection"
            )));
        }
        let now = core.group_clock.now(call.broker.clock.now());
        Ok((!call.is_draining()).then(|| {
            let (result, outcome) = work(&mut core.engine, now, protocol);
            (result, call.broker.pass_on(core, outcome))
        }))
    })?;
    Ok(for_client(call, KNOWS_FENCED, handled))
}

/// Turns a rejection into its error code. These responses have no message, so the log gets it. `None`: the broker drains.
fn for_client<T>(
    call: &Call<'_>,
    knows_fenced: i16,
    handled: Option<(Result<T, Refused>, Lsn)>,
) -> Handled<T> {
    let Some((result, after)) = handled else {
        return (Err(ErrorCode::NotCoordinator), Lsn(0));
    };
    let error = |refused: Refused| {
        if let Some(left_out) = call
            .broker
            .transaction_log
            .admit(call.peer.addr.ip(), Instant::now())
        {
            tracing::warn!(peer = %call.peer.addr, left_out, "{} is rejected: {}", call.header.api_key, refused.message());
        }
        match refused.code() {
            ErrorCode::ProducerFenced if call.version() < knows_fenced => ErrorCode::InvalidProducerEpoch,
            code => code,
        }
    };
    (result.map_err(error), after)
}
