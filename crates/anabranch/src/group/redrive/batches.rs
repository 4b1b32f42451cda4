//! Packs the records of a redrive into batches that fit their topic.

use anabranch_wire::batch::{BatchBuilder, Compression, HeaderField};
use anabranch_wire::prim::Records;

use super::letter::Letter;
use crate::failure::{Failure, Outcome};
use crate::record::Header;

/// A batch of several records has at most so many bytes.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// What is tried for a large record, each with its level. Every client reads gzip, and zstd packs tightest.
const CODECS: [(Compression, Option<i32>); 3] = [
    (Compression::None, None),
    (Compression::Gzip, Some(9)),
    (Compression::Zstd, Some(19)),
];

/// A record that is ready to be sent.
pub(super) struct Outgoing<'a> {
    pub(super) letter: &'a Letter,
    headers: Vec<Header>,
    codec: (Compression, Option<i32>),
    /// The size of a batch that has only it.
    bytes: usize,
}

impl<'a> Outgoing<'a> {
    /// Prepares a record; `None` if it cannot be made to fit `bytes_max`. If the headers that say where it was first written
    /// would make it too large, it goes without them.
    pub(super) fn new(
        letter: &'a Letter,
        group: &str,
        letter_partition: i32,
        bytes_max: usize,
    ) -> Outcome<Option<Self>> {
        let (headers, needed) = letter.headers(group, letter_partition);
        for count in [headers.len(), needed] {
            for codec in CODECS {
                let mut outgoing = Self {
                    letter,
                    headers: headers[..count].to_vec(),
                    codec,
                    bytes: 0,
                };
                outgoing.bytes = encode(std::slice::from_ref(&outgoing), 0)?.len();
                if outgoing.bytes <= bytes_max {
                    return Ok(Some(outgoing));
                }
            }
        }
        Ok(None)
    }
}

/// Returns how many of these records make the next batch; at least one.
pub(super) fn batch_len(records: &[Outgoing<'_>], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fitting = records.iter().take_while(|record| {
        bytes += record.bytes;
        record.codec.0 == Compression::None && bytes <= bytes_max.min(BATCH_BYTES_MAX)
    });
    fitting.count().max(1)
}

/// Encodes a batch. Its records get the time `now_ms`: with an old one, retention could delete them at once.
pub(super) fn encode(records: &[Outgoing<'_>], now_ms: i64) -> Outcome<Records> {
    let mut batch = BatchBuilder::new();
    for outgoing in records {
        batch.compression(outgoing.codec.0, outgoing.codec.1);
        let headers = Vec::from_iter(outgoing.headers.iter().map(|header| HeaderField {
            key: &header.key,
            value: header.value.as_deref(),
        }));
        let value = outgoing
            .letter
            .record
            .as_ref()
            .and_then(|record| record.value.as_deref());
        batch.append(now_ms, outgoing.letter.key(), value, &headers);
    }
    let bytes = batch
        .finish()
        .map_err(|error| Failure::failed(format!("cannot encode a record batch: {error}")))?;
    Ok(Records::new(vec![bytes]))
}
