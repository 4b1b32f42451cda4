//! ShareFetch and ShareAcknowledge: from the wire's structs to [`super::fetching`] and back.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::ids::TopicId;
use anabranch_core::limits::reached;
use anabranch_core::share::{Acknowledgement, SessionRequest};
use anabranch_engine::share::{Limits, PartitionResult, Response, ShareFetch};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::share_acknowledge::{self, ShareAcknowledgeTopicResponse};
use anabranch_wire::msg::share_fetch::{
    self, AcknowledgementBatch, AcquiredRecords, LeaderIdAndEpoch, ShareFetchableTopicResponse,
};
use anabranch_wire::msg::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use anabranch_wire::prim::{Records, Uuid};

use super::{error_of, fetching, wire_ms};
use crate::api::check_partitions;
use crate::api::dispatch::Call;
use crate::api::fetching::Client;
use crate::broker::Broker;
use crate::net::connection::{Close, Pending, Reply};
use crate::net::throttle;

// The acquire modes.
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// A client that gets an error with it asks for metadata.
const NO_LEADER: LeaderIdAndEpoch = LeaderIdAndEpoch {
    leader_id: -1,
    leader_epoch: -1,
};

pub(crate) fn fetch(call: Call<'_>, request: ShareFetchRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    check_partitions(
        request
            .forgotten_topics_data
            .iter()
            .map(|topic| topic.partitions.len()),
    )?;
    if let Some(message) = objection(&request) {
        return call.now(&fetch_response(
            call.broker,
            Err(Refused::new(ErrorCode::InvalidRequest, message)),
        ));
    }
    let mut session = SessionRequest {
        group: request.group_id.unwrap_or_default().into(),
        member: request.member_id.unwrap_or_default().into(),
        connection: call.peer.connection,
        epoch: request.share_session_epoch,
        is_fetch: true,
        is_renewal: request.is_renew_ack,
        ..Default::default()
    };
    for topic in request.topics {
        for one in topic.partitions {
            add(
                &mut session,
                topic.topic_id,
                one.partition_index,
                one.acknowledgement_batches,
            );
        }
    }
    for topic in request.forgotten_topics_data {
        session.forgotten.extend(
            topic
                .partitions
                .iter()
                .map(|index| (TopicId(topic.topic_id), *index)),
        );
    }
    let (wait, wait_max) = (
        Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        call.broker.shared.limits.fetch_wait_max,
    );
    reached::FETCH_WAIT_MS_MAX.when(wait > wait_max);
    let limits = Limits {
        records_max: usize::try_from(request.max_records).unwrap_or(0),
        bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
        bytes_max: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(call.broker.at_start.fetch_bytes_max),
        deadline_ms: call.broker.clock.now().mono_ms + wait.min(wait_max).as_millis() as u64,
    };
    Ok(serve(&call, ShareFetch::new(session, limits), fetch_response))
}

/// Returns what is wrong with a request.
fn objection(request: &ShareFetchRequest) -> Option<String> {
    if !matches!(request.share_acquire_mode, BATCH_OPTIMIZED | RECORD_LIMIT) {
        return Some(format!("{} is not an acquire mode", request.share_acquire_mode));
    }
    let sizes = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    (request.is_renew_ack && sizes != [0; 4]).then(|| {
        "a request that renews locks must have 0 as MaxWaitMs, MinBytes, MaxBytes and MaxRecords".to_owned()
    })
}

pub(crate) fn acknowledge(call: Call<'_>, request: ShareAcknowledgeRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut session = SessionRequest {
        group: request.group_id.unwrap_or_default().into(),
        member: request.member_id.unwrap_or_default().into(),
        connection: call.peer.connection,
        epoch: request.share_session_epoch,
        is_renewal: request.is_renew_ack,
        ..Default::default()
    };
    for topic in request.topics {
        for one in topic.partitions {
            add(
                &mut session,
                topic.topic_id,
                one.partition_index,
                one.acknowledgement_batches,
            );
        }
    }
    Ok(serve(
        &call,
        ShareFetch::new(session, Limits::default()),
        acknowledge_response,
    ))
}

fn add(session: &mut SessionRequest, topic: Uuid, index: i32, batches: Vec<AcknowledgementBatch>) {
    let ranges = batches.into_iter().map(|batch| Acknowledgement {
        first: batch.first_offset,
        last: batch.last_offset,
        types: batch.acknowledge_types,
    });
    session
        .partitions
        .entry((TopicId(topic), index))
        .or_default()
        .extend(ranges);
}

fn serve<R: throttle::Response>(
    call: &Call<'_>,
    fetch: ShareFetch,
    respond: fn(&Broker, Result<Response, Refused>) -> R,
) -> Pending {
    let (broker, mut to) = (Arc::clone(call.broker), call.reply_to());
    let client = Client {
        caller: crate::api::groups::caller(call),
        principal: call.peer.principal.clone(),
        address: call.peer.addr,
        meter: call.meter.clone(),
        relay: call.relay.clone(),
        lookups: Arc::clone(&call.peer.lookups),
    };
    Pending::Later(Box::pin(async move {
        let served = fetching::run(&broker, &client, fetch).await?;
        to.delay = to.delay.max(served.delay);
        Ok(Reply {
            permit: served.permit,
            ..to.encode(&respond(&broker, served.result), served.after)?
        })
    }))
}

fn by_topic<T>(
    response: Response,
    partition: impl Fn(i32, PartitionResult) -> T,
) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics: Vec<(Uuid, Vec<T>)> = Vec::new();
    for ((topic, index), result) in response.partitions {
        match topics.last_mut() {
            Some((id, partitions)) if *id == topic.0 => partitions.push(partition(index, result)),
            _ => topics.push((topic.0, vec![partition(index, result)])),
        }
    }
    topics.into_iter()
}

fn fetch_response(broker: &Broker, result: Result<Response, Refused>) -> ShareFetchResponse {
    let (error_code, error_message) = error_of(broker, result.as_ref().err().cloned());
    let response = result.unwrap_or_default();
    let acquisition_lock_timeout_ms = wire_ms(response.lock_ms);
    let topics = by_topic(response, |partition_index, result| {
        let (acknowledge_error_code, acknowledge_error_message) = error_of(broker, result.acknowledge_error);
        let runs = result
            .acquired
            .chunk_by(|a, b| b.offset == a.offset + 1 && b.count == a.count);
        share_fetch::PartitionData {
            partition_index,
            error_code: broker.code(result.error),
            error_message: None,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: NO_LEADER,
            records: Records::new(result.batches),
            acquired_records: Vec::from_iter(runs.map(|run| AcquiredRecords {
                first_offset: run[0].offset,
                last_offset: run[run.len() - 1].offset,
                delivery_count: run[0].count,
            })),
        }
    });
    let responses = topics
        .map(|(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions })
        .collect();
    ShareFetchResponse {
        error_code,
        error_message,
        acquisition_lock_timeout_ms,
        responses,
        ..Default::default()
    }
}

fn acknowledge_response(broker: &Broker, result: Result<Response, Refused>) -> ShareAcknowledgeResponse {
    let (error_code, error_message) = error_of(broker, result.as_ref().err().cloned());
    let response = result.unwrap_or_default();
    let acquisition_lock_timeout_ms = wire_ms(response.lock_ms);
    let topics = by_topic(response, |partition_index, result| {
        let (error_code, error_message) = error_of(broker, result.acknowledge_error);
        share_acknowledge::PartitionData {
            partition_index,
            error_code,
            error_message,
            current_leader: NO_LEADER,
        }
    });
    let responses = topics
        .map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions })
        .collect();
    ShareAcknowledgeResponse {
        error_code,
        error_message,
        acquisition_lock_timeout_ms,
        responses,
        ..Default::default()
    }
}
