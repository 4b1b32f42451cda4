//! Rebuilds a batch without some of its records, for compaction.
//!
//! Base offset, base timestamp, leader epoch, attributes and the producer's fields stay, so each record keeps its offset,
//! timestamp and sequence number. Unlike in Kafka, the batch ends at its last record and is never empty: some clients do
//! not get past offsets that a batch claims and has no record for.

use bytes::Bytes;

use super::error::BatchError;
use super::recompress::assemble;
use super::records::{Record, RecordSet};

/// What is left of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retained {
    /// Every record: the batch stays as it is.
    All,
    /// Some records, in this batch.
    Some(Bytes),
    /// No record.
    Nothing,
}

/// Keeps the records for which `keep` returns true, in the batch's own compression and framing.
///
/// # Errors
/// A record that does not parse, or [`BatchError::Compress`].
pub fn retain_records(
    set: &RecordSet<'_>,
    mut keep: impl FnMut(&Record<'_>) -> bool,
) -> Result<Retained, BatchError> {
    let mut header = *set.header();
    (header.record_count, header.max_timestamp) = (0, i64::MIN);
    let mut body = Vec::new();
    for record in set {
        let record = record?;
        if keep(&record) {
            body.extend_from_slice(record.raw);
            header.record_count += 1;
            header.last_offset_delta = record.offset_delta;
            header.max_timestamp = header.max_timestamp.max(set.timestamp_of(&record));
        }
    }
    Ok(match header.record_count {
        0 => Retained::Nothing,
        count if count == set.header().record_count => Retained::All,
        _ => Retained::Some(assemble(header, &body, set.encoding, None)?),
    })
}

#[cfg(test)]
mod tests {
    use super::super::header::crc_of;
    use super::super::{BatchBuilder, Compression, DecompressLimits, records};
    use super::*;

    #[test]
    fn survivors_keep_their_offsets_timestamps_and_compression() {
        let limits = DecompressLimits::of_size(1 << 20);
        for codec in Compression::ALL {
            let mut builder = BatchBuilder::new();
            builder.base_offset(100).leader_epoch(3).producer(7, 1, 40);
            builder.compression(codec, None);
            for (timestamp, key) in [(50, b"a"), (20, b"b"), (30, b"c"), (90, b"d")] {
                builder.append(timestamp, Some(key), Some(b"value"), &[]);
            }
            let batch = builder.finish().unwrap();
            let set = records(&batch, &limits).unwrap();
            assert_eq!(retain_records(&set, |_| true), Ok(Retained::All));
            assert_eq!(retain_records(&set, |_| false), Ok(Retained::Nothing));

            let middle = retain_records(&set, |record| matches!(record.offset_delta, 1 | 2));
            let Ok(Retained::Some(middle)) = middle else {
                panic!("{middle:?}");
            };
            let left = records(&middle, &limits).unwrap();
            let found = left.iter().map(Result::unwrap);
            let found = found.map(|record| (left.offset_of(&record), left.timestamp_of(&record)));
            assert_eq!(found.collect::<Vec<_>>(), [(101, 20), (102, 30)]);
            let header = left.header();
            assert_eq!((header.last_offset(), header.max_timestamp), (102, 30));
            assert_eq!(
                (header.leader_epoch, header.producer_id, header.base_sequence),
                (3, 7, 40)
            );
            assert_eq!((header.compression(), header.crc), (Ok(codec), crc_of(&middle)));
        }
    }
}
