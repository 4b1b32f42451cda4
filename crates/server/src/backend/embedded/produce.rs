//! Produce: each batch is checked on its own, outside any lock; then all that passed are appended under one.
//!
//! ```text
//! resolve  (short lock): topic -> log and settings
//! check    (no lock):    lengths, CRC, attributes, counts
//! validate (no lock):    size and every record, then the topic's compression; on other threads if that takes long
//! append   (short lock): sequence rules, offsets; into the commit queue in the order of offsets
//! answer:                when the last of the batches is durable; acks = 0 gets none
//! ```
//!
//! `acks = 1` and `acks = all` mean the same on a single node: on disk. Batches stay slices of the receive buffer.

mod validation;

use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::{Lsn, Now, TopicId};
use anabranch_core::node::TopicRef;
use anabranch_core::txn::Protocol;
use anabranch_engine::produce::{Appended, Target, target};
use anabranch_engine::validation::{Produced, check_header};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchError, InvalidBatch, RecordViolation};
use anabranch_wire::msg::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, TopicProduceResponse,
};
use anabranch_wire::msg::{ProduceRequest, ProduceResponse};

use super::Embedded;
use crate::api::check_partitions;
use crate::api::dispatch::{Call, ReplyTo};
use crate::broker::Core;
use crate::net::connection::{Close, Pending, Reply};
use crate::support::shutdown::Phase;
pub(crate) use validation::ValidationTurns;
use validation::{Validation, Verdict};

/// First version with topic ids in the place of names.
const BY_ID: i16 = 13;

/// First version that adds its partitions to a transaction by itself (KIP-890).
const ADDS_TO_TRANSACTION: i16 = 12;

/// First version whose producers may send zstd (KIP-110).
const ZSTD: i16 = 7;

/// The error of a batch that would take the disk below `disk.free.min.bytes`.
const NO_SPACE: (ErrorCode, &str) = (ErrorCode::KafkaStorageError, "the broker's disk is almost full");

/// Why a batch was refused.
#[derive(Debug)]
struct Failure {
    code: ErrorCode,
    message: Option<String>,
    /// The invalid records, by position in the batch.
    records: Vec<(i32, RecordViolation)>,
}

impl Failure {
    fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(message.into()),
            records: Vec::new(),
        }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
            records: Vec::new(),
        }
    }
}

impl From<BatchError> for Failure {
    fn from(error: BatchError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<InvalidBatch> for Failure {
    fn from(error: InvalidBatch) -> Self {
        let mut failure = Self::new(error.code(), error.to_string());
        if let InvalidBatch::Records(violations) = error {
            failure.records = violations.listed;
        }
        failure
    }
}

/// A request without its batches.
struct Envelope {
    to: ReplyTo,
    acks: i16,
    transactional_id: Option<String>,
    protocol: Protocol,
    /// The response so far: topics and partition indexes.
    topics: Vec<TopicProduceResponse>,
}

pub(crate) fn handle(
    broker: &Arc<Embedded>,
    call: &Call<'_>,
    request: ProduceRequest,
) -> Result<Pending, Close> {
    check_partitions(request.topic_data.iter().map(|topic| topic.partition_data.len()))?;
    let version = call.version();
    let mut batches = Vec::new();
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let by_id = (version >= BY_ID).then_some(TopicId(topic.topic_id));
        let partition = |one: &PartitionProduceData| PartitionProduceResponse {
            index: one.index,
            ..Default::default()
        };
        let partition_responses = topic.partition_data.iter().map(partition).collect();
        batches.extend(check_topic(
            broker,
            &topic.name,
            by_id,
            version,
            topic.partition_data,
        ));
        topics.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    let envelope = Envelope {
        to: call.reply_to(),
        acks: request.acks,
        transactional_id: request.transactional_id,
        protocol: if version >= ADDS_TO_TRANSACTION {
            Protocol::V2
        } else {
            Protocol::V1
        },
        topics,
    };
    let validation = Validation::start(batches, broker.clock.now().wall_ms);
    if validation.is_done() {
        return append_all(broker, envelope, validation.into_verdicts()).map(Pending::Ready);
    }
    let broker = Arc::clone(broker);
    Ok(Pending::Undecided(Box::pin(async move {
        match validation.finish(&broker.validation).await {
            Ok((validation, permit)) => {
                let reply = append_all(&broker, envelope, validation.into_verdicts())?;
                Ok(Reply { permit, ..reply })
            }
            Err(error) => {
                tracing::error!(%error, "the validation of a Produce request was interrupted");
                Err(Close::Unanswerable)
            }
        }
    })))
}

/// Checks and appends one batch for the HTTP API, as a Produce request would. The caller waits until it is durable.
pub(crate) async fn produce_batch(
    broker: &Embedded,
    topic: &str,
    index: i32,
    batch: bytes::Bytes,
) -> Result<Appended, Refused> {
    let data = PartitionProduceData {
        index,
        records: Some(batch.into()),
    };
    let batches = check_topic(broker, topic, None, ZSTD, vec![data]);
    let validation = Validation::start(batches, broker.clock.now().wall_ms);
    let interrupted = || Refused::new(ErrorCode::UnknownServerError, "the validation was interrupted");
    let (validation, _permit) = validation
        .finish(&broker.validation)
        .await
        .map_err(|_| interrupted())?;
    let verdict = validation.into_verdicts().pop().ok_or_else(interrupted)?;
    let (now, refusal) = (broker.clock.now(), refusal(broker, -1));
    let appended = broker.with(|core| append(broker, core, now, verdict, (None, Protocol::V1), refusal));
    appended.map_err(
        |Failure {
             code,
             message,
             records,
         }| {
            let reason = records
                .first()
                .map(|(_, violation)| violation.to_string())
                .or(message);
            let reason = reason.unwrap_or_else(|| format!("{code:?}"));
            Refused::new(code, format!("{topic}-{index} rejects the record: {reason}"))
        },
    )
}

/// Appends the valid batches, topic by topic, and makes the response.
fn append_all(broker: &Embedded, envelope: Envelope, verdicts: Vec<Verdict>) -> Result<Reply, Close> {
    let Envelope {
        to,
        acks,
        transactional_id,
        protocol,
        mut topics,
    } = envelope;
    let transaction = (transactional_id.as_deref(), protocol);
    let refusal = refusal(broker, acks);
    let mut verdicts = verdicts.into_iter();
    let mut latest = Lsn(0);
    let mut failed = None;
    for topic in &mut topics {
        let now = broker.clock.now();
        let of_topic = verdicts.by_ref().take(topic.partition_responses.len());
        let answers: Vec<_> = broker.with(|core| {
            of_topic
                .map(|verdict| append(broker, core, now, verdict, transaction, refusal))
                .collect()
        });
        for (partition, answer) in topic.partition_responses.iter_mut().zip(answers) {
            match &answer {
                Ok(appended) => latest = latest.max(appended.after),
                Err(failure) => failed = Some(failure.code),
            }
            *partition = response(broker, partition.index, answer);
        }
    }
    match (acks, failed) {
        // Nobody hears of a failure but by the end of the connection, after which clients look for the leader anew.
        (0, Some(code)) => Err(Close::Refused(code)),
        // Nothing is sent, but the request's memory is held until its batches are durable.
        (0, None) => Ok(Reply {
            after: latest,
            mute: to.delay,
            ..Reply::default()
        }),
        _ => to.encode(
            &ProduceResponse {
                responses: topics,
                ..Default::default()
            },
            latest,
        ),
    }
}

/// Why nothing is appended at all, if so.
fn refusal(broker: &Embedded, acks: i16) -> Option<(ErrorCode, &'static str)> {
    if !matches!(acks, -1..=1) {
        return Some((ErrorCode::InvalidRequiredAcks, "acks must be 0, 1 or -1 (all)"));
    }
    if broker.shared.shutdown.phase() >= Phase::Draining {
        return Some((ErrorCode::NotLeaderOrFollower, "the broker is shutting down"));
    }
    None
}

fn check_topic(
    broker: &Embedded,
    name: &str,
    id: Option<TopicId>,
    version: i16,
    partitions: Vec<PartitionProduceData>,
) -> Vec<Result<Produced, Failure>> {
    let topic = id.map_or(TopicRef::Name(name), TopicRef::Id);
    let targets = broker.with(|core| {
        let target = |one: &PartitionProduceData| target(core.node(), topic, one.index);
        partitions.iter().map(target).collect::<Vec<_>>()
    });
    let check = |(target, one): (Result<Target, ErrorCode>, PartitionProduceData)| -> Result<_, Failure> {
        let records = one.records.map(anabranch_wire::prim::Records::into_bytes);
        Ok(check_header(
            target?,
            records.ok_or(BatchError::Missing)?,
            version >= ZSTD,
        )?)
    };
    targets.into_iter().zip(partitions).map(check).collect()
}

/// Appends a batch; or refuses it, unless it is here already.
fn append(
    broker: &Embedded,
    core: &mut Core,
    now: Now,
    verdict: Verdict,
    transaction: (Option<&str>, Protocol),
    refusal: Option<(ErrorCode, &'static str)>,
) -> Result<Appended, Failure> {
    let (batch, invalid) = match verdict {
        Verdict::Passed(batch) => (batch, None),
        Verdict::Invalid(batch, error) => (batch, Some(Failure::from(error))),
        Verdict::Failed(failure) => return Err(failure),
    };
    let Produced {
        target,
        header,
        bytes,
    } = batch;
    if header.is_transactional() {
        let now = core.group_clock.now(now);
        let (enlisted, outcome) = core.engine.enlist(now, transaction, target.log, &header);
        broker.pass_on(core, outcome);
        enlisted.map_err(|refused| Failure::new(refused.code(), refused.message()))?;
    }
    let size = bytes.len() as u64;
    // Under the lock, so that every batch counts those queued before it.
    let refusal = refusal.or_else(|| (!broker.store.has_room_for(bytes.len())).then_some(NO_SPACE));
    let appended = match refusal.map(|(code, why)| Failure::new(code, why)).or(invalid) {
        None => core.engine.append(now, target.log, &header, bytes),
        Some(failure) => Ok(core.engine.refuse(now, target.log, &header).ok_or(failure)?),
    };
    let appended = appended.map_err(|error| Failure::new(error.code(), error.to_string()))?;
    core.group_clock.queued(appended.after, now.mono_ms);
    let metrics = &broker.shared.metrics;
    if appended.is_duplicate {
        metrics.produced_duplicates.inc();
    } else {
        metrics
            .produced_records
            .add(u64::from(header.record_count.unsigned_abs()));
        metrics.produced_bytes.add(size);
    }
    Ok(appended)
}

fn response(broker: &Embedded, index: i32, answer: Result<Appended, Failure>) -> PartitionProduceResponse {
    match answer {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms.unwrap_or(-1),
            log_start_offset: appended.log_start_offset,
            ..Default::default()
        },
        Err(failure) => {
            let record = |(batch_index, violation): (i32, RecordViolation)| BatchIndexAndErrorMessage {
                batch_index,
                batch_index_error_message: Some(violation.to_string()),
            };
            PartitionProduceResponse {
                index,
                error_code: broker.code(failure.code),
                base_offset: -1,
                record_errors: failure.records.into_iter().map(record).collect(),
                error_message: failure.message,
                ..Default::default()
            }
        }
    }
}
