//! Reads single records, on either back end, and decides which requests may see them.

use std::net::SocketAddr;
use std::ops::ControlFlow;

use anabranch_advice::Fetched;
use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::log::AbortedRanges;
use anabranch_core::node::Node;
use anabranch_core::ordering::SlotScheme;
use anabranch_engine::slices::SourceError;
use anabranch_wire::batch::{BatchHeader, DecompressLimits, Record, RecordSet, records};
use anabranch_wire::msg::fetch::AbortedTransaction;
use axum::Json;
use axum::extract::{ConnectInfo, FromRequestParts, Path, Query, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use serde::Deserialize;

use super::durably::unavailable;
use super::guard::is_local;
use super::in_kafka;
use super::messages::{BYTES_MAX, message, read_batches, read_off_worker};
use super::model::FoundRecord;
use super::routes::{Live, Rejection, broker, refused};
use super::state::Admin;
use super::topics::no_partition;
use crate::broker::Broker;

/// Whether a request may see records, and Kafka's unused topics and groups, as far as permissions do not decide that.
///
/// Where Kafka has the permissions, a client that is no user of Kafka sees records only if it could fetch them from this
/// node anyway: it is local, and a listener needs no login.
#[derive(Clone, Copy)]
pub(super) struct SeesRecords(pub(super) bool);

impl FromRequestParts<Admin> for SeesRecords {
    type Rejection = Rejection;

    async fn from_request_parts(parts: &mut Parts, admin: &Admin) -> Result<Self, Rejection> {
        let identity = parts.extensions.get::<super::identity::Identity>();
        if identity.is_some_and(|identity| identity.granted().is_some()) {
            return Ok(Self(true));
        }
        if let Some(relayed) = parts.extensions.get::<crate::broker::cluster::Requester>() {
            return Ok(Self(relayed.sees_records));
        }
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let could_fetch = identity.is_none() && peer.is_some_and(|peer| is_local(peer.ip(), &parts.headers));
        Ok(Self(
            could_fetch || broker(admin.door())?.backend.relay_login().is_none(),
        ))
    }
}

/// What is needed to read a log without the lock.
pub(super) struct LogReader {
    pub(super) log: LogId,
    pub(super) start: Offset,
    pub(super) last_stable: Offset,
    pub(super) end: Offset,
    aborted: AbortedRanges,
}

/// A record within its batch.
pub(super) struct Visited<'a> {
    set: &'a RecordSet<'a>,
    pub(super) record: Record<'a>,
    pub(super) offset: Offset,
    pub(super) is_aborted: bool,
}

impl Visited<'_> {
    pub(super) fn slot(&self, scheme: &SlotScheme) -> anabranch_wire::slot::Slot {
        scheme.slot(&self.record, self.set.header().base_offset, self.offset)
    }
}

impl LogReader {
    pub(super) fn of(node: &Node, (topic, partition): (TopicId, i32)) -> Option<Self> {
        let log = node.log(node.topic_by_id(topic)?.log(partition)?)?;
        Some(Self {
            log: log.id(),
            start: log.start(),
            last_stable: log.last_stable_offset(),
            end: log.high_watermark(),
            aborted: log.aborted(),
        })
    }

    /// Reads about `bytes` of stable batches from an offset on, as a Fetch with `read_committed` does. May block.
    pub(super) fn fetch(&self, broker: &Broker, from: Offset, bytes: usize) -> Result<Fetched, SourceError> {
        let mut fetched = Fetched::default();
        for (header, mut batch) in read_batches(broker, self.log, from..self.last_stable, bytes)? {
            if self.take_abort(broker, &header, &mut batch) {
                fetched.aborted.push(AbortedTransaction {
                    producer_id: header.producer_id,
                    first_offset: header.base_offset,
                });
            }
            fetched.batches.extend_from_slice(&batch);
        }
        Ok(fetched)
    }

    /// Returns whether a batch was aborted, and removes the back end's mark of that.
    fn take_abort(&self, broker: &Broker, header: &BatchHeader, batch: &mut Bytes) -> bool {
        match broker.backend.take_aborted(std::slice::from_mut(batch)) {
            Some(aborted) => !aborted.is_empty(),
            None => {
                header.is_transactional() && self.aborted.is_aborted(header.producer_id, header.base_offset)
            }
        }
    }

    /// Visits the records of one read of about `bytes` until `visit` breaks. Otherwise returns the offset at which
    /// to continue, which is `from` if nothing can be decoded there. May block.
    pub(super) fn visit<T>(
        &self,
        broker: &Broker,
        from: Offset,
        bytes: usize,
        mut visit: impl FnMut(&Visited<'_>) -> ControlFlow<T>,
    ) -> Result<ControlFlow<T, Offset>, SourceError> {
        let end = if from < self.last_stable {
            self.last_stable
        } else {
            self.end
        };
        let batches = read_batches(broker, self.log, from..end, bytes)?;
        let (mut next, mut decoded) = (if batches.is_empty() { end } else { from }, 0);
        for (header, mut batch) in batches {
            let is_aborted = self.take_abort(broker, &header, &mut batch);
            let Ok(set) = &records(&batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)) else {
                break;
            };
            for record in set
                .into_iter()
                .map_while(Result::ok)
                .filter(|_| !header.is_control())
            {
                let offset = set.offset_of(&record);
                decoded += record.raw.len();
                if offset >= from
                    && let ControlFlow::Break(found) = visit(&Visited {
                        set,
                        record,
                        offset,
                        is_aborted,
                    })
                {
                    return Ok(ControlFlow::Break(found));
                }
            }
            next = header.next_offset();
            if decoded >= bytes {
                break;
            }
        }
        Ok(ControlFlow::Continue(next))
    }
}

/// Where a record is.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Address {
    /// The partition.
    partition: i32,
    /// The log offset, or a slice offset.
    offset: i64,
}

/// Returns the reader of a partition, for a user who sees records. Unless the offset is known to be stable, a node first
/// asks Kafka for the topic and its ends.
async fn reader_for(
    broker: &Broker,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<LogReader, Rejection> {
    let current =
        || broker.with(|core| LogReader::of(core.node(), (core.node().topic_by_name(topic)?.id, partition)));
    let log_offset = |reader: &LogReader| SliceOffset::log_offset(offset, reader.end).unwrap_or(offset);
    if let Some(reader) = current().filter(|reader| log_offset(reader) < reader.last_stable) {
        return Ok(reader);
    }
    let outdated = in_kafka::refresh_topic(broker, SeesRecords(true), topic).await?;
    let reader = current().ok_or_else(|| no_partition(topic, partition))?;
    if outdated.contains(&partition) && log_offset(&reader) >= reader.end {
        let text = format!("Kafka has not reported where {topic}-{partition} ends; retry");
        return Err(unavailable("unavailable", &text).into());
    }
    Ok(reader)
}

pub(super) async fn record(
    State(admin): State<Admin>,
    Live(broker): Live,
    SeesRecords(sees_records): SeesRecords,
    Path(topic): Path<String>,
    Query(Address { partition, offset }): Query<Address>,
) -> Result<Json<FoundRecord>, Rejection> {
    if !sees_records {
        let text = "Kafka decides who may read this record; read it with `anabranch consume`";
        return Err(refused(StatusCode::FORBIDDEN, "forbidden", text).into());
    }
    let reader = reader_for(&broker, &topic, partition, offset).await?;
    let (start, end) = (reader.start, reader.end);
    let offset = SliceOffset::log_offset(offset, end).unwrap_or(offset);
    let missing = |why: &str| {
        let text = format!("{topic}-{partition} has no record at offset {offset}: {why}");
        Rejection::from(refused(StatusCode::NOT_FOUND, "not-found", &text))
    };
    if !(start..end).contains(&offset) {
        return Err(missing(&format!("it starts at {start} and ends before {end}")));
    }
    let decoder = admin.decoder(&topic);
    let first = read_off_worker(broker, move |broker| {
        reader.visit(broker, offset, 1, |one| {
            let is_unstable = one.set.header().is_transactional() && offset >= reader.last_stable;
            let transaction = one
                .is_aborted
                .then_some("aborted")
                .or(is_unstable.then_some("unstable"));
            ControlFlow::Break(FoundRecord {
                partition,
                message: message(&decoder, &SlotScheme::BY_KEY, one.set, &one.record, BYTES_MAX),
                transaction: transaction.map(str::to_owned),
            })
        })
    });
    match first.await? {
        ControlFlow::Break(found) if found.message.offset == offset => Ok(Json(found)),
        ControlFlow::Continue(next) if next == offset => Err(missing("its batch cannot be decoded")),
        _ => Err(missing("it was compacted away, or is a transaction marker")),
    }
}
