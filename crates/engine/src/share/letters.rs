//! Builds dead letters with Kafka's headers, and those that a redrive needs. It reads the log, and so runs outside the owner's lock.

use std::fmt::Display;

use anabranch_core::ids::Offset;
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::ordering::SlotScheme;
use anabranch_core::share::{Letter, Letters, LogView, REDRIVE_GROUP_HEADER};
use anabranch_wire::batch::{BatchBuilder, DecompressLimits, HeaderField, Record, records};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use crate::slices::{ScanCache, ShareReader, Source, SourceError};

/// A batch gets no further letter once it has this size.
const BATCH_BYTES: usize = 256 << 10;

/// A record with its timestamp in milliseconds.
struct Original<'a> {
    record: Record<'a>,
    timestamp_ms: i64,
}

/// Decodes the first record of some batches. `read` gets `None` if there is none, or if it cannot be decoded.
fn with_first<T>(batches: &[Bytes], read: impl FnOnce(Option<Original<'_>>) -> T) -> T {
    let batch = batches.concat();
    let set = records(&batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)).ok();
    read(set.as_ref().and_then(|set| {
        let record = set.iter().next()?.ok()?;
        let timestamp_ms = set.timestamp_of(&record);
        Some(Original { record, timestamp_ms })
    }))
}

/// Reads one record as a batch; none if the record is deleted.
fn read_one(reader: &ShareReader<'_>, offset: Offset) -> Result<Vec<Bytes>, SourceError> {
    Ok(reader.pick(&[offset], usize::MAX, true)?.batches)
}

/// Returns the group for which a redrive has sent the first record of some batches.
pub(crate) fn redriven_for(batches: &[Bytes]) -> Option<String> {
    with_first(batches, |first| {
        let mut headers = first?.record.headers.flatten();
        let mark = headers.find(|header| header.key == REDRIVE_GROUP_HEADER.as_bytes())?;
        String::from_utf8(mark.value?.to_vec()).ok()
    })
}

/// Returns the value that a scheme takes for the key of the first record in some batches.
pub(crate) fn first_key(batches: &[Bytes], scheme: &SlotScheme) -> Option<Vec<u8>> {
    with_first(batches, |first| {
        Some(scheme.value_of(&first?.record)?.into_owned())
    })
}

/// Returns the key, or the view's ordering key, of the record at an offset; `None` if it has none or no longer exists.
pub fn key_at(
    source: &dyn Source,
    cache: &ScanCache,
    view: &LogView,
    offset: Offset,
) -> Result<Option<Vec<u8>>, SourceError> {
    let batches = read_one(&ShareReader::new(source, cache, view), offset)?;
    Ok(with_first(&batches, |first| match &view.ordering_key {
        Some(key) => Some(key.extract(&first?.record)?.into_owned()),
        None => Some(first?.record.key?.to_vec()),
    }))
}

/// Builds a batch with the first letters, at least one, and returns it with their count.
pub fn letter_batch(
    source: &dyn Source,
    cache: &ScanCache,
    letters: &Letters,
    wall_ms: i64,
) -> Result<(Bytes, usize), String> {
    let reader = ShareReader::new(source, cache, &letters.view);
    let committed = ShareReader::new(source, cache, &letters.committed);
    let mut batch = BatchBuilder::new();
    for letter in &letters.records {
        let found = match read_original(&reader, letter.offset) {
            Ok(found) => found,
            Err(why) if letters.copies_records => return Err(why),
            // A redrive reads such a record itself.
            Err(_) => Vec::new(),
        };
        let is_committed = found.is_empty()
            || letters.view.aborted.is_some()
            || (letter.offset < letters.committed.end
                && read_one(&committed, letter.offset).is_ok_and(|found| !found.is_empty()));
        with_first(&found, |original| {
            let headers = describe(letters, letter, original.as_ref(), is_committed);
            let copy = original.filter(|_| letters.copies_records);
            append(&mut batch, copy.map(|copy| copy.record), &headers, wall_ms);
        });
        if batch.size() >= BATCH_BYTES {
            break;
        }
    }
    let count = batch.len();
    Ok((batch.finish().map_err(|error| error.to_string())?, count))
}

fn read_original(reader: &ShareReader<'_>, offset: Offset) -> Result<Vec<Bytes>, String> {
    let unreadable = |why: &dyn Display| format!("the record at offset {offset} cannot be read: {why}");
    if !reader.reaches(offset).map_err(|error| unreadable(&error))? {
        return Err(unreadable(
            &"its partition has no leader, or its transaction is open",
        ));
    }
    read_one(reader, offset).map_err(|error| unreadable(&error))
}

/// Returns the headers that a letter adds.
fn describe(
    letters: &Letters,
    letter: &Letter,
    original: Option<&Original<'_>>,
    is_committed: bool,
) -> Vec<(&'static str, String)> {
    let (topic, partition) = letters.view.key;
    let mut headers = vec![
        ("__dlq.errors.topic", letters.source.clone()),
        ("__dlq.errors.partition", partition.to_string()),
        ("__dlq.errors.offset", letter.offset.to_string()),
        ("__dlq.errors.group", letters.group.clone()),
        ("__dlq.errors.delivery.count", letter.deliveries.to_string()),
        ("__dlq.errors.message", letter.cause.to_owned()),
        ("__dlq.errors.topic.id", URL_SAFE_NO_PAD.encode(topic.0)),
    ];
    headers.extend(original.map(|original| ("__dlq.errors.timestamp", original.timestamp_ms.to_string())));
    if !is_committed {
        headers.push(("__dlq.errors.uncommitted", "true".to_owned()));
    }
    headers
}

fn append(batch: &mut BatchBuilder, copy: Option<Record<'_>>, added: &[(&str, String)], wall_ms: i64) {
    let own = copy.into_iter().flat_map(|record| record.headers).flatten();
    let own = Vec::from_iter(own.map(|header| (String::from_utf8_lossy(header.key), header.value)));
    let mut headers = Vec::from_iter(own.iter().map(|(key, value)| HeaderField { key, value: *value }));
    headers.extend(added.iter().map(|(key, value)| HeaderField {
        key,
        value: Some(value.as_bytes()),
    }));
    batch.append(
        wall_ms,
        copy.and_then(|record| record.key),
        copy.and_then(|record| record.value),
        &headers,
    );
}
