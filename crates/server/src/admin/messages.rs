//! Records of a partition, to look at: from an offset, from a time, or those of a key.

use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::{
    ADMIN_ANSWER_BYTES_MAX, ADMIN_SEARCH_BYTES_MAX, ADMIN_SEARCH_RECORDS_MAX, DECOMPRESSED_BATCH_BYTES_MAX,
};
use anabranch_core::ordering::SlotScheme;
use anabranch_engine::slices::SourceError;
use anabranch_registry::Part;
use anabranch_wire::batch::{BatchHeader, BatchIter, DecompressLimits, Record, RecordSet, records};
use anabranch_wire::slot::murmur2;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;

use super::decoder::Decoder;
use super::model::{Header, Message, Messages, Text};
use super::routes::{Live, Rejection, bad_request, refused};
use super::state::Admin;
use super::topics::{no_partition, no_topic};
use crate::broker::Broker;

/// Records in one answer unless told otherwise, and at most.
pub(super) const LIMIT: usize = 50;
pub(super) const LIMIT_MAX: usize = 500;

/// Bytes of a key or a value that are shown unless told otherwise, and at most.
pub(super) const BYTES: usize = 4 << 10;
pub(super) const BYTES_MAX: usize = 64 << 10;

/// Bytes of batches in one read.
pub(super) const READ_BYTES: usize = 1 << 20;

/// Headers of a record that are shown.
const HEADERS_MAX: usize = 32;

/// Which records are wanted.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Wanted {
    /// The partition. If absent, the one that Kafka's Java client chooses for `key`, or 0.
    partition: Option<i32>,
    /// Start at this offset, or the nearest that exists. A slice offset counts as its log offset.
    offset: Option<i64>,
    /// Start at the first record that is not older than this, in milliseconds since 1970.
    time_ms: Option<i64>,
    /// Only records with this key.
    key: Option<String>,
    /// The most records to return: up to 500, 50 if absent. Without a start, the latest ones.
    limit: Option<usize>,
    /// The most bytes to return of each key and value: up to 65,536, 4,096 if absent.
    bytes: Option<usize>,
    /// Compute slots as a split of this group does: by its ordering key, if it has one.
    group: Option<String>,
}

/// What exists of a partition and can be read.
struct Range {
    partition: i32,
    log: LogId,
    scheme: SlotScheme,
    start: Offset,
    end: Offset,
}

pub(super) async fn messages(
    State(admin): State<Admin>,
    Live(broker): Live,
    Path(topic): Path<String>,
    Query(wanted): Query<Wanted>,
) -> Result<Json<Messages>, Rejection> {
    let range = range(&broker, &topic, &wanted)?;
    let search = move |broker: &Broker| {
        let decoder = admin.decoder(&topic);
        Search::of(&wanted, topic, &range, decoder).run(broker, &wanted, &range)
    };
    read_off_worker(broker, search).await.map(Json)
}

/// Runs `read` on a blocking thread. Reads take turns, so that a page that asks for much leaves threads to Kafka clients.
pub(super) async fn read_off_worker<T: Send + 'static>(
    broker: Arc<Broker>,
    read: impl FnOnce(&Broker) -> Result<T, SourceError> + Send + 'static,
) -> Result<T, Rejection> {
    let turn = Arc::clone(&broker.http_turns).acquire_owned().await;
    let found = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        read(&broker).map_err(|error| error.to_string())
    });
    found
        .await
        .unwrap_or_else(|error| Err(error.to_string()))
        .map_err(|error| {
            tracing::error!(%error, "cannot read records");
            let text = "cannot read the records; see the broker's log";
            refused(StatusCode::INTERNAL_SERVER_ERROR, "unreadable", text).into()
        })
}

/// Reads whole batches from the one that has the first of `offsets`: at least one that ends within them, if there is one.
/// The API reads records only here. May block on the disk.
pub(super) fn read_batches(
    broker: &Broker,
    log: LogId,
    offsets: std::ops::Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<(BatchHeader, Bytes)>, SourceError> {
    let source = broker.backend.records();
    let runs = source.read(log, offsets.start, offsets.end, bytes_max)?;
    let batches = runs.iter().flat_map(|run| {
        let whole = BatchIter::new(run)
            .flatten()
            .filter(|(at, header)| at + header.size() <= run.len());
        whole.map(|(at, header)| (header, run.slice(at..at + header.size())))
    });
    Ok(batches.collect())
}

/// Returns the first of `offsets` whose record is not older than `time_ms`, else their end. May block on the disk.
pub(super) fn first_offset_at(
    broker: &Broker,
    log: LogId,
    time_ms: i64,
    offsets: std::ops::Range<Offset>,
) -> Result<Offset, SourceError> {
    let found = broker.backend.find_by_time(log, Some(time_ms), offsets.clone())?;
    Ok(found.map_or(offsets.end, |(offset, _)| offset))
}

/// Returns the partition that Kafka's Java client chooses for a key.
pub(super) fn partition_of_key(key: &[u8], partitions: usize) -> i32 {
    (murmur2(key) & i32::MAX)
        .checked_rem(partitions as i32)
        .unwrap_or(0)
}

fn range(broker: &Arc<Broker>, topic: &str, wanted: &Wanted) -> Result<Range, Box<Response>> {
    if wanted.offset.is_some() && wanted.time_ms.is_some() {
        return Err(Box::new(bad_request(
            "offset and time_ms exclude each other; give one",
        )));
    }
    broker.with(|core| {
        let found = core.node().topic_by_name(topic);
        let found = found.ok_or_else(|| Box::new(no_topic(topic)))?;
        let by_key = |key: &String| partition_of_key(key.as_bytes(), found.logs.len());
        let partition = wanted
            .partition
            .unwrap_or_else(|| wanted.key.as_ref().map_or(0, by_key));
        let log = found.log(partition).and_then(|log| core.node().log(log));
        let log = log.ok_or_else(|| Box::new(no_partition(topic, partition)))?;
        let node = core.node();
        let scheme_of = |group| {
            node.groups()
                .slot_scheme(&node.partitions(), group, (found.id, partition))
        };
        Ok(Range {
            partition,
            scheme: wanted.group.as_deref().map_or(SlotScheme::BY_KEY, scheme_of),
            log: log.id(),
            start: log.start(),
            end: log.high_watermark(),
        })
    })
}

/// A search under way.
struct Search {
    found: Messages,
    decoder: Decoder,
    scheme: SlotScheme,
    limit: usize,
    bytes_max: usize,
    text_bytes: usize,
}

impl Search {
    fn of(wanted: &Wanted, topic: String, range: &Range, decoder: Decoder) -> Self {
        Self {
            found: Messages {
                topic,
                partition: range.partition,
                log_start: range.start,
                log_end: range.end,
                ..Messages::default()
            },
            decoder,
            scheme: range.scheme.clone(),
            limit: wanted.limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX),
            bytes_max: wanted.bytes.unwrap_or(BYTES).min(BYTES_MAX),
            text_bytes: 0,
        }
    }

    fn begin(&self, broker: &Broker, wanted: &Wanted, range: &Range) -> Result<Offset, SourceError> {
        if let Some(time_ms) = wanted.time_ms {
            return first_offset_at(broker, range.log, time_ms, range.start..range.end);
        }
        let latest = range.end.saturating_sub(self.limit as i64);
        // Records of a key may lie anywhere: without a place to begin they are looked for from the first on.
        let usual = if wanted.key.is_some() { range.start } else { latest };
        let offset = wanted.offset.unwrap_or(usual);
        Ok(SliceOffset::log_offset(offset, range.end)
            .unwrap_or(offset)
            .clamp(range.start, range.end))
    }

    fn run(mut self, broker: &Broker, wanted: &Wanted, range: &Range) -> Result<Messages, SourceError> {
        let mut at = self.begin(broker, wanted, range)?;
        let mut bytes = 0;
        while at < range.end && bytes < ADMIN_SEARCH_BYTES_MAX && !self.is_full() {
            let before = at;
            for (_, batch) in read_batches(broker, range.log, at..range.end, READ_BYTES)? {
                bytes += batch.len();
                at = self.take_batch(&batch, at, wanted);
                if self.is_full() {
                    break;
                }
            }
            if at == before {
                // Nothing more is there, whatever the bounds said.
                at = range.end;
            }
        }
        self.found.next = (at < range.end).then_some(at);
        Ok(self.found)
    }

    fn is_full(&self) -> bool {
        self.found.messages.len() >= self.limit
            || self.found.searched >= ADMIN_SEARCH_RECORDS_MAX
            || self.decoder.is_spent()
            || self.text_bytes >= ADMIN_ANSWER_BYTES_MAX
    }

    /// Takes the records of a batch from `from` on; returns where to go on.
    fn take_batch(&mut self, batch: &[u8], from: Offset, wanted: &Wanted) -> Offset {
        let Ok(header) = BatchHeader::parse(batch) else {
            return from;
        };
        let limits = DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX);
        // What cannot be opened, and what clients do not see, is passed over.
        let set = match header.is_control() {
            true => None,
            false => records(batch, &limits).ok(),
        };
        for record in set.iter().flatten().flatten() {
            let Some(set) = &set else { break };
            let offset = set.offset_of(&record);
            if offset < from {
                continue;
            }
            if self.is_full() {
                return offset;
            }
            self.found.searched += 1;
            let key = wanted.key.as_ref().map(String::as_bytes);
            if key.is_none() || key == record.key {
                let message = message(&self.decoder, &self.scheme, set, &record, self.bytes_max);
                self.text_bytes += text_bytes(&message);
                self.found.messages.push(message);
            }
        }
        header.next_offset().max(from)
    }
}

/// Converts a record for a response, with at most `bytes_max` of its key, value and each header.
pub(super) fn message(
    decoder: &Decoder,
    scheme: &SlotScheme,
    set: &RecordSet<'_>,
    record: &Record<'_>,
    bytes_max: usize,
) -> Message {
    let offset = set.offset_of(record);
    let all = || record.headers.into_iter().flatten();
    let headers = all().take(HEADERS_MAX).map(|header| Header {
        name: String::from_utf8_lossy(header.key).chars().take(256).collect(),
        value: header.value.map(|value| text(value, bytes_max)),
    });
    Message {
        offset,
        time_ms: set.timestamp_of(record),
        slot: scheme.slot(record, set.header().base_offset, offset).get(),
        key: decoder.text(record, Part::Key, bytes_max),
        value: decoder.text(record, Part::Value, bytes_max),
        headers: headers.collect(),
        headers_left_out: all().skip(HEADERS_MAX).count() as u64,
    }
}

/// Returns the bytes of text in a converted record.
pub(super) fn text_bytes(message: &Message) -> usize {
    let headers = message.headers.iter().map(|header| &header.value);
    let texts = headers.chain([&message.key, &message.value]).flatten();
    texts
        .map(|text| text.text.len() + text.decoded.as_ref().map_or(0, |decoded| decoded.json.len()))
        .sum()
}

/// Bytes as they are shown: UTF-8 as it is, cut at a character; anything else in hexadecimal.
pub(super) fn text(bytes: &[u8], bytes_max: usize) -> Text {
    let cut = bytes.len() > bytes_max;
    let shown = bytes.get(..bytes_max).unwrap_or(bytes);
    let valid = match std::str::from_utf8(shown) {
        Ok(text) => Some(text),
        // A character that the cut goes through is left out.
        Err(error) if cut && error.error_len().is_none() => {
            std::str::from_utf8(&shown[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    };
    Text {
        text: match valid {
            Some(text) => text.to_owned(),
            None => hex::encode(shown),
        },
        hex: valid.is_none(),
        bytes: bytes.len() as u64,
        cut,
        ..Text::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_text_where_they_are_utf8() {
        let shown = |bytes: &[u8], max| {
            let text = text(bytes, max);
            (text.text, text.hex, text.cut)
        };
        assert_eq!(shown("äb".as_bytes(), 10), ("äb".to_owned(), false, false));
        assert_eq!(shown("aä".as_bytes(), 2), ("a".to_owned(), false, true));
        assert_eq!(shown(&[0xff, 1], 10), ("ff01".to_owned(), true, false));
        assert_eq!(shown(&[0xff, 1], 1), ("ff".to_owned(), true, true));
        assert_eq!(shown(b"", 0), (String::new(), false, false));
    }
}
