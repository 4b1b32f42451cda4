//! Builds dead letters with Kafka's headers. It reads the log, and so runs outside the owner's lock.

use std::fmt::Display;

use anabranch_core::ids::Offset;
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::share::{Letter, Letters, LogView};
use anabranch_wire::batch::{BatchBuilder, DecompressLimits, HeaderField, Record, records};
use bytes::Bytes;

use crate::slices::{ScanCache, ShareReader, Source, SourceError};

/// A batch gets no further letter once it has this size.
const BATCH_BYTES: usize = 256 << 10;

/// Reads one record. `read` gets `None` if the record is deleted or cannot be decoded.
fn with_record<T>(
    reader: &ShareReader<'_>,
    offset: Offset,
    read: impl FnOnce(Option<Record<'_>>) -> T,
) -> Result<T, SourceError> {
    let batch = reader.pick(&[offset], usize::MAX, true)?.batches.concat();
    let set = records(&batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)).ok();
    Ok(read(set.as_ref().and_then(|set| set.iter().next()?.ok())))
}

/// Returns the key of the record at an offset; `None` if it has none or no longer exists.
pub fn key_at(
    source: &dyn Source,
    cache: &ScanCache,
    view: &LogView,
    offset: Offset,
) -> Result<Option<Vec<u8>>, SourceError> {
    with_record(&ShareReader::new(source, cache, view), offset, |record| {
        Some(record?.key?.to_vec())
    })
}

/// Builds a batch with the first letters, at least one, and returns it with their count.
pub fn letter_batch(
    source: &dyn Source,
    cache: &ScanCache,
    letters: &Letters,
    wall_ms: i64,
) -> Result<(Bytes, usize), String> {
    let (reader, mut batch) = (
        ShareReader::new(source, cache, &letters.view),
        BatchBuilder::new(),
    );
    for letter in &letters.records {
        if letters.copies_records {
            let unreadable =
                |why: &dyn Display| format!("the record at offset {} cannot be read: {why}", letter.offset);
            if !reader
                .reaches(letter.offset)
                .map_err(|error| unreadable(&error))?
            {
                return Err(unreadable(
                    &"its partition has no leader, or its transaction is open",
                ));
            }
            with_record(&reader, letter.offset, |record| {
                append(&mut batch, letters, letter, record, wall_ms);
            })
            .map_err(|error| unreadable(&error))?;
        } else {
            append(&mut batch, letters, letter, None, wall_ms);
        }
        if batch.size() >= BATCH_BYTES {
            break;
        }
    }
    let count = batch.len();
    Ok((batch.finish().map_err(|error| error.to_string())?, count))
}

fn append(
    batch: &mut BatchBuilder,
    letters: &Letters,
    letter: &Letter,
    record: Option<Record<'_>>,
    wall_ms: i64,
) {
    let own = record.into_iter().flat_map(|record| record.headers).flatten();
    let own = Vec::from_iter(own.map(|header| (String::from_utf8_lossy(header.key), header.value)));
    let added = [
        ("__dlq.errors.topic", letters.source.clone()),
        ("__dlq.errors.partition", letters.view.key.1.to_string()),
        ("__dlq.errors.offset", letter.offset.to_string()),
        ("__dlq.errors.group", letters.group.clone()),
        ("__dlq.errors.delivery.count", letter.deliveries.to_string()),
        ("__dlq.errors.message", letter.cause.to_owned()),
    ];
    let mut headers = Vec::from_iter(own.iter().map(|(key, value)| HeaderField { key, value: *value }));
    headers.extend(added.iter().map(|(key, value)| HeaderField {
        key,
        value: Some(value.as_bytes()),
    }));
    batch.append(
        wall_ms,
        record.and_then(|record| record.key),
        record.and_then(|record| record.value),
        &headers,
    );
}
