//! Fetch: from a request to what is to be read, and from what was read to an answer. The work between is
//! [`crate::api::fetching`].

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::Connection;
use anabranch_core::ids::{Lsn, TopicId};
use anabranch_core::limits::{FETCH_PARTITIONS_MAX, reached};
use anabranch_engine::fetch::{Fetch, Place, Want, WantTopic};
use anabranch_engine::fetch_sessions::{
    FINAL_EPOCH, NO_SESSION, PartitionResult, SessionFetch, SessionRequest,
};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::fetch::{
    AbortedTransaction, FetchPartition, FetchTopic, FetchableTopicResponse, ForgottenTopic, PartitionData,
};
use anabranch_wire::msg::{FetchRequest, FetchResponse};
use anabranch_wire::prim::{Records, Uuid};

use crate::api::dispatch::Call;
use crate::api::fetching::{Client, Found};
use crate::broker::Broker;
use crate::net::connection::{Close, Pending, Reply};
use crate::support::clock::fresh_id;

/// First version with topic ids in the place of names.
const BY_ID: i16 = 13;

/// First version with an error for the whole answer.
const WHOLE_ERROR: i16 = 7;

/// Isolation level of consumers that want committed records only.
pub(super) const READ_COMMITTED: i8 = 1;

pub(crate) fn handle(call: Call<'_>, request: FetchRequest) -> Result<Pending, Close> {
    let version = call.version();
    if let Some(error) = refuse(&request, version) {
        return call.now(&refused(&call, request, error));
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    reached::FETCH_WAIT_MS_MAX.when(wait > call.broker.shared.limits.fetch_wait_max);
    let deadline = tokio::time::Instant::now() + wait.min(call.broker.shared.limits.fetch_wait_max);
    let bytes_min = usize::try_from(request.min_bytes).unwrap_or(0);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
    let read_committed = request.isolation_level == READ_COMMITTED;
    let broker = Arc::clone(call.broker);
    let client = Client {
        caller: super::groups::caller(&call),
        principal: call.peer.principal.clone(),
        address: call.peer.addr,
        meter: call.meter.clone(),
        relay: call.relay.clone(),
        lookups: Arc::clone(&call.peer.lookups),
    };
    let request = session_request(request, version, client.caller.connection);
    let mut to = call.reply_to();
    Ok(Pending::Later(Box::pin(async move {
        // Not on arrival: an earlier request of the session may still be waiting on this connection.
        let (topics, session) = match begin(&broker, request) {
            Ok(begun) => begun,
            Err(error) => return to.encode(&whole_error(&broker, error), Lsn(0)),
        };
        let fetch = Arc::new(Fetch {
            bytes_min,
            bytes_max: bytes_max.min(broker.at_start.fetch_bytes_max),
            topics,
        });
        let done =
            crate::api::fetching::run(&broker, client, Arc::clone(&fetch), deadline, read_committed).await?;
        let response = response(&broker, &fetch, session, done.found, read_committed);
        let response = response.unwrap_or_else(|error| whole_error(&broker, error));
        to.delay = to.delay.max(done.delay);
        Ok(Reply {
            permit: done.permit,
            ..to.encode(&response, done.after)?
        })
    })))
}

/// Returns all partitions that a request stands for, and its session if it has one.
fn begin(
    broker: &Broker,
    request: SessionRequest,
) -> Result<(Vec<WantTopic>, Option<SessionFetch>), ErrorCode> {
    if (request.id, request.epoch) == (NO_SESSION, FINAL_EPOCH) {
        return Ok((request.topics, None));
    }
    let random = || {
        let [a, b, c, d, ..] = fresh_id();
        i32::from_be_bytes([a, b, c, d])
    };
    let now_ms = broker.clock.now().mono_ms;
    broker.fetch_sessions().begin(now_ms, request, random)
}

/// The error for the whole request, if there is one.
fn refuse(request: &FetchRequest, version: i16) -> Option<ErrorCode> {
    let replica = if version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    if replica >= 0 {
        return Some(ErrorCode::ClusterAuthorizationFailed);
    }
    let named = request.topics.iter().map(|topic| topic.partitions.len());
    let forgotten = request.forgotten_topics_data.iter();
    let counts = [
        named.sum(),
        forgotten.map(|topic| topic.partitions.len().max(1)).sum(),
        request.topics.len(),
    ];
    let is_too_large = counts.iter().any(|count: &usize| *count > FETCH_PARTITIONS_MAX);
    reached::FETCH_PARTITIONS_MAX
        .when(is_too_large)
        .then_some(ErrorCode::InvalidRequest)
}

fn whole_error(broker: &Broker, error: ErrorCode) -> FetchResponse {
    FetchResponse {
        error_code: broker.code(error),
        ..Default::default()
    }
}

/// An answer with `error`, at the top where the version has a place for it, else in each partition.
fn refused(call: &Call<'_>, request: FetchRequest, error: ErrorCode) -> FetchResponse {
    if call.version() >= WHOLE_ERROR {
        return whole_error(call.broker, error);
    }
    let error_code = call.code(error);
    let topic = |topic: FetchTopic| FetchableTopicResponse {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|one| failed(one.partition, error_code))
            .collect(),
    };
    FetchResponse {
        responses: request.topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

fn session_request(request: FetchRequest, version: i16, connection: Connection) -> SessionRequest {
    let uses_topic_ids = version >= BY_ID;
    let place = |name: String, id: Uuid| match uses_topic_ids {
        true => Place::Id(TopicId(id)),
        false => Place::Name(name),
    };
    let wanted = |topic: FetchTopic| WantTopic {
        place: place(topic.topic, topic.topic_id),
        partitions: topic.partitions.iter().map(want).collect(),
    };
    let forgotten = |topic: ForgottenTopic| (place(topic.topic, topic.topic_id), topic.partitions);
    SessionRequest {
        connection,
        id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids,
        topics: request.topics.into_iter().map(wanted).collect(),
        forgotten: request.forgotten_topics_data.into_iter().map(forgotten).collect(),
    }
}

fn want(one: &FetchPartition) -> Want {
    Want {
        partition: one.partition,
        leader_epoch: one.current_leader_epoch,
        offset: one.fetch_offset,
        bytes_max: usize::try_from(one.partition_max_bytes).unwrap_or(0),
    }
}

/// Builds the response from one result per partition. In a session it has only the partitions with news.
fn response(
    broker: &Broker,
    fetch: &Fetch,
    session: Option<SessionFetch>,
    found: Vec<Found>,
    read_committed: bool,
) -> Result<FetchResponse, ErrorCode> {
    let due = match session {
        Some(session) => {
            let result = |one: &Found| PartitionResult {
                bounds: one.bounds.ok(),
                has_records: !one.batches.is_empty(),
            };
            let results: Vec<_> = found.iter().map(result).collect();
            let now_ms = broker.clock.now().mono_ms;
            broker.fetch_sessions().finish(now_ms, session, &results)?
        }
        None => vec![true; found.len()],
    };
    let mut found = found.into_iter().zip(due);
    let topic = |wanted: &WantTopic| {
        let of_topic = found.by_ref().take(wanted.partitions.len());
        let partitions: Vec<_> = of_topic
            .filter(|(_, is_due)| *is_due)
            .map(|(one, _)| partition(broker, one, read_committed))
            .collect();
        if session.is_some() && partitions.is_empty() {
            return None;
        }
        let (topic, topic_id) = match &wanted.place {
            Place::Name(name) => (name.clone(), Uuid::default()),
            Place::Id(id) => (String::new(), id.0),
        };
        Some(FetchableTopicResponse {
            topic,
            topic_id,
            partitions,
        })
    };
    Ok(FetchResponse {
        session_id: session.map_or(NO_SESSION, |session| session.id),
        responses: fetch.topics.iter().filter_map(topic).collect(),
        ..Default::default()
    })
}

fn partition(broker: &Broker, found: Found, read_committed: bool) -> PartitionData {
    let bounds = match found.bounds {
        Ok(bounds) => bounds,
        Err(error) => return failed(found.partition, broker.code(error)),
    };
    let aborted = |(producer_id, first_offset)| AbortedTransaction {
        producer_id,
        first_offset,
    };
    PartitionData {
        partition_index: found.partition,
        high_watermark: bounds.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: bounds.start,
        aborted_transactions: read_committed.then(|| found.aborted.into_iter().map(aborted).collect()),
        records: Some(Records::new(found.batches)),
        ..Default::default()
    }
}

fn failed(partition_index: i32, error_code: i16) -> PartitionData {
    PartitionData {
        partition_index,
        error_code,
        high_watermark: -1,
        aborted_transactions: None,
        records: Some(Records::default()),
        ..Default::default()
    }
}
