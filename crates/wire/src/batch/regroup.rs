//! Takes a batch apart into the bytes of its records, and puts some of them together again.
//!
//! The result is what [`super::sift()`] writes for the same records, but with the log's own offsets and leader epoch: it
//! can stand in for the stored batch.

use super::header::{BatchHeader, HEADER_LEN, LENGTH_END, seal};
use super::index::IndexedBatch;
use super::varint::Cursor;
use crate::slot::{Slot, SlotRule};

impl IndexedBatch {
    /// Iterates over the slot of each record under `rule` and its bytes, decompressed and with their length in front.
    pub fn raw_records(&self, rule: SlotRule) -> impl ExactSizeIterator<Item = (Slot, &[u8])> {
        let mut start = 0;
        self.entries().iter().map(move |entry| {
            let at = std::mem::replace(&mut start, entry.end as usize);
            (
                entry.slot(rule, self.offset_of(entry)),
                self.body().get(at..start).unwrap_or_default(),
            )
        })
    }
}

/// Appends an uncompressed batch of `records`, which [`IndexedBatch::raw_records`] gave for the batch with the header
/// `stored`, in their order. Appends nothing if there are none.
pub fn join_records<'a>(stored: &BatchHeader, records: impl Iterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_LEN]);
    let (mut count, mut latest) = (0_i32, i64::MIN);
    for raw in records {
        let mut record = Cursor { rest: raw };
        let attributes = record.take_i32().and_then(|_| record.take_u8());
        latest = latest.max(attributes.and_then(|_| record.take_i64()).unwrap_or(0));
        count = count.saturating_add(1);
        out.extend_from_slice(raw);
    }
    if count == 0 {
        return out.truncate(start);
    }
    let mut header = *stored;
    header.batch_length = i32::try_from(out.len() - start - LENGTH_END).unwrap_or(i32::MAX);
    header.record_count = count;
    header.attributes = stored.uncompressed_attributes();
    if !stored.is_log_append_time() {
        header.max_timestamp = stored.base_timestamp.saturating_add(latest);
    }
    let batch = out.get_mut(start..).unwrap_or_default();
    if let Some(raw) = batch.first_chunk_mut() {
        header.write_to(raw);
    }
    seal(batch);
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Compression, DecompressLimits, Gather, index_records, sift};
    use super::*;

    #[test]
    fn joined_records_are_the_sifted_batch() {
        let limits = DecompressLimits::of_size(1 << 20);
        for compression in Compression::ALL {
            let mut builder = BatchBuilder::new();
            builder
                .base_offset(500)
                .leader_epoch(-1)
                .compression(compression, None);
            for (timestamp, key) in [(7, b"a"), (90, b"b"), (1 << 40, b"a"), (3, b"a"), (4, b"c")] {
                builder.append(timestamp, Some(key), Some(b"value"), &[]);
            }
            let stored = builder.finish().unwrap();
            let index = index_records(&stored, &limits).unwrap();
            for key in [b"a", b"b", b"z"] {
                let wanted = crate::slot::slot_of_key(key);
                let mut sifted = Gather::default();
                sift(&stored, 0, &limits, |slot, _| slot == wanted, &mut sifted).unwrap();
                let records = index.raw_records(SlotRule::CURRENT);
                let records = records.filter_map(|(slot, raw)| (slot == wanted).then_some(raw));
                let mut joined = Vec::new();
                join_records(index.header(), records, &mut joined);
                assert_eq!(joined, sifted.into_pieces().concat(), "{compression}");
            }
        }
    }
}
