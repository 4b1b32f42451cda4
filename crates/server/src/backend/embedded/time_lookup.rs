//! Finds records by their timestamp.

use std::ops::Range;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_wire::batch::{BatchHeader, DecompressLimits, records};

use super::{Embedded, undated};
use crate::broker::backend::TimeLookup;

/// Implements `Backend::find_by_time`. A batch that cannot be opened counts with its first offset, so that a reader starts
/// too early rather than too late.
pub(super) fn find(broker: &Embedded, log: LogId, time_ms: Option<i64>, range: Range<Offset>) -> TimeLookup {
    undated::finish_scan(broker, log);
    let (store, undated) = (&broker.store, &broker.undated);
    let timestamp = match time_ms {
        Some(timestamp) => timestamp,
        None => match (store.surviving_max_timestamp(log)?).max(undated.max_timestamp(log, range.start)) {
            Some(newest) if newest >= 0 => newest,
            _ => return Ok(None),
        },
    };
    let mut from = range.start;
    while let Some(batch) = undated.first_batch_at_or_after_time(store, log, timestamp, from..range.end)? {
        let Ok(header) = BatchHeader::parse(&batch) else {
            break;
        };
        if let Some(found) = find_record(&batch, &header, timestamp, from) {
            return Ok(Some(found));
        }
        from = header.next_offset();
    }
    Ok(None)
}

/// Offset and timestamp of the first record of a batch from `from` on that is at or after `timestamp`.
fn find_record(batch: &[u8], header: &BatchHeader, timestamp: i64, from: Offset) -> Option<(Offset, i64)> {
    let limits = DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX);
    let at_start = (header.base_offset.max(from), header.max_timestamp);
    let Ok(set) = records(batch, &limits) else {
        return Some(at_start);
    };
    for record in &set {
        let Ok(record) = record else { return Some(at_start) };
        let (offset, time) = (set.offset_of(&record), set.timestamp_of(&record));
        if offset >= from && time >= timestamp {
            return Some((offset, time));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_wire::batch::BatchBuilder;

    #[test]
    fn the_first_record_that_is_late_enough_is_found_and_not_its_batch() {
        let mut builder = BatchBuilder::new();
        builder.base_offset(100);
        for (n, time) in [10, 30, 20, 40].into_iter().enumerate() {
            builder.append(time, None, Some(&[n as u8]), &[]);
        }
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        let at = |timestamp, from| find_record(&batch, &header, timestamp, from);
        assert_eq!(at(0, 0), Some((100, 10)));
        assert_eq!(at(20, 0), Some((101, 30)));
        assert_eq!(at(20, 102), Some((102, 20)));
        assert_eq!(at(35, 0), Some((103, 40)));
        assert_eq!(at(41, 0), None);
    }

    #[test]
    fn a_batch_that_cannot_be_opened_counts_with_its_start() {
        let mut builder = BatchBuilder::new();
        builder.base_offset(100).append(10, None, Some(b"x"), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        let header = BatchHeader::parse(&batch).unwrap();
        let last = batch.len() - 1;
        batch[61] = 0x7f;
        batch[last] = 0x7f;
        assert_eq!(
            find_record(&batch, &header, 5, 0).map(|(offset, _)| offset),
            Some(100)
        );
    }
}
