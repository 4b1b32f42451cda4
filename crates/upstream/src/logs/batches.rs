//! Turns the records of a Fetch response into chunks for the cache, and chunks back into a response.
//!
//! The leader epoch of a batch is outside its checksum, and clients must not see upstream's. In the cache that field
//! says whether the batch is aborted, so the mark goes wherever the batch is copied.

use std::collections::BTreeSet;
use std::ops::Range;

use anabranch_core::ids::Offset;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchError, BatchHeader, BatchIter, patch};
use bytes::Bytes;

const NO_EPOCH: i32 = -1;
const ABORTED: i32 = anabranch_engine::isolation::ABORTED_EPOCH;

/// Where the bytes begin that a batch's checksum covers.
const CHECKED_FROM: usize = 21;

/// Bytes of batches that make a chunk; a larger batch is one alone.
const CHUNK_BYTES: usize = 128 << 10;

/// Consecutive batches in memory of their own. The log has no other batch in `offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    pub(super) offsets: Range<Offset>,
    pub(super) bytes: Bytes,
}

/// What one partition of a response had.
#[derive(Debug, Default)]
pub(super) struct Received {
    pub(super) chunks: Vec<Chunk>,
    pub(super) batches: usize,
    /// The leader epochs of the batches, each with its first offset among them.
    pub(super) epochs: Vec<(i32, Offset)>,
}

pub(crate) fn has_valid_checksum(batch: &[u8], header: &BatchHeader) -> bool {
    crc32c::crc32c(&batch[CHECKED_FROM..]) == header.crc
}

pub(super) fn is_aborted(header: &BatchHeader) -> bool {
    header.leader_epoch == ABORTED
}

/// Verifies and marks the batches that a Fetch from `offset` returned. `aborted` has the producer id and first offset
/// of its aborted transactions. A partial batch at the end is left out.
///
/// # Errors
/// The code for a first batch that cannot be used. After a good one the error waits for the fetch that starts there.
pub(super) fn receive(
    offset: Offset,
    records: &[u8],
    mut aborted: Vec<(i64, Offset)>,
) -> Result<Received, ErrorCode> {
    aborted.sort_unstable_by_key(|(_, first)| std::cmp::Reverse(*first));
    let (mut received, mut aborting) = (Received::default(), BTreeSet::new());
    // The batches of the next chunk, each with its base offset and its mark. A chunk is allocated in its exact size:
    // one that is shrunk leaves a hole that nothing fits into.
    let (mut open, mut open_bytes, mut offsets) = (Vec::new(), 0, offset..offset);
    let mut close = |open: &mut Vec<(&[u8], Offset, i32)>, offsets: &mut Range<Offset>| {
        if open.is_empty() {
            return;
        }
        let mut bytes = Vec::with_capacity(open.iter().map(|(batch, ..)| batch.len()).sum());
        for (batch, base_offset, mark) in open.drain(..) {
            let start = bytes.len();
            bytes.extend_from_slice(batch);
            patch(&mut bytes[start..], base_offset, mark);
        }
        received.chunks.push(Chunk {
            offsets: offsets.clone(),
            bytes: bytes.into(),
        });
        offsets.start = offsets.end;
    };
    let (mut batches, mut epochs, mut error) = (0, Vec::new(), None);
    for found in BatchIter::new(records) {
        let (at, header) = match found {
            Ok(found) => found,
            Err(BatchError::Truncated { .. }) => break,
            Err(BatchError::OldFormat { .. }) => {
                error = Some(ErrorCode::UnsupportedForMessageFormat);
                break;
            }
            Err(_) => {
                error = Some(ErrorCode::CorruptMessage);
                break;
            }
        };
        let batch = &records[at..at + header.size()];
        if !has_valid_checksum(batch, &header) {
            error = Some(ErrorCode::CorruptMessage);
            break;
        }
        while let Some((producer_id, _)) = aborted.pop_if(|(_, first)| *first <= header.last_offset()) {
            aborting.insert(producer_id);
        }
        if header.is_control() {
            aborting.remove(&header.producer_id);
        }
        if header.next_offset() <= offsets.end {
            continue;
        }
        if open_bytes + batch.len() > CHUNK_BYTES {
            close(&mut open, &mut offsets);
            open_bytes = 0;
        }
        if batches == 0 {
            offsets.start = offset.min(header.base_offset);
        }
        let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
        open.push((
            batch,
            header.base_offset,
            if is_aborted { ABORTED } else { NO_EPOCH },
        ));
        open_bytes += batch.len();
        offsets.end = header.next_offset();
        if epochs
            .last()
            .is_none_or(|(epoch, _)| *epoch != header.leader_epoch)
        {
            epochs.push((header.leader_epoch, header.base_offset));
        }
        batches += 1;
    }
    close(&mut open, &mut offsets);
    match error.filter(|_| batches == 0) {
        Some(error) => Err(error),
        None => Ok(Received {
            batches,
            epochs,
            ..received
        }),
    }
}

/// Removes the marks from batches that go to a reader of the whole log. Returns the producer id and the first offset
/// among them of each aborted transaction, which a `read_committed` consumer needs.
pub fn unmark(slices: &mut [Bytes]) -> Vec<(i64, Offset)> {
    let (mut listed, mut open) = (Vec::new(), BTreeSet::new());
    for slice in slices {
        let mut copy: Option<Vec<u8>> = None;
        for (at, header) in BatchIter::new(slice).map_while(Result::ok) {
            if is_aborted(&header) {
                patch(
                    &mut copy.get_or_insert_with(|| slice.to_vec())[at..],
                    header.base_offset,
                    NO_EPOCH,
                );
                if open.insert(header.producer_id) {
                    listed.push((header.producer_id, header.base_offset));
                }
            } else if header.is_control() {
                open.remove(&header.producer_id);
            }
        }
        if let Some(copy) = copy {
            *slice = copy.into();
        }
    }
    listed
}

#[cfg(test)]
pub(super) mod tests {
    use anabranch_wire::batch::{BatchBuilder, end_marker};

    use super::*;

    /// Returns a batch of two records in leader epoch 7.
    pub(in crate::logs) fn batch(base: Offset, producer: Option<i64>, value_bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.base_offset(base).leader_epoch(7);
        if let Some(id) = producer {
            builder.producer(id, 0, 0).transactional(true);
        }
        builder
            .append(0, None, Some(&vec![0; value_bytes]), &[])
            .append(0, None, None, &[]);
        builder.finish().unwrap().to_vec()
    }

    fn marker(offset: Offset, producer: i64, is_commit: bool) -> Vec<u8> {
        let mut bytes = end_marker(producer, 0, is_commit, 0).1.to_vec();
        patch(&mut bytes, offset, 7);
        bytes
    }

    fn epochs(bytes: &[u8]) -> Vec<i32> {
        BatchIter::new(bytes)
            .map(|found| found.unwrap().1.leader_epoch)
            .collect()
    }

    #[test]
    fn aborted_batches_are_marked_in_the_cache_and_listed_for_plain_readers() {
        let records = [
            // Of a transaction that began before the fetch offset.
            batch(10, Some(1), 1),
            batch(12, Some(2), 1),
            marker(14, 1, false),
            batch(15, Some(1), 1),
            marker(17, 1, true),
            batch(18, Some(1), 1),
            batch(20, None, 1),
        ];
        let received = receive(11, &records.concat(), vec![(1, 18), (1, 3)]).unwrap();
        let [chunk] = &received.chunks[..] else {
            panic!("{received:?}")
        };
        assert_eq!((chunk.offsets.clone(), received.epochs), (10..22, vec![(7, 10)]));
        assert_eq!(epochs(&chunk.bytes), [-2, -1, -1, -1, -1, -2, -1]);
        let mut slices = [chunk.bytes.clone()];
        assert_eq!(unmark(&mut slices), [(1, 10), (1, 18)]);
        assert_eq!(epochs(&slices[0]), [-1; 7]);
    }

    #[test]
    fn chunks_cover_compacted_gaps_and_leave_out_a_partial_batch() {
        let records = [
            batch(5, None, 100_000),
            batch(20, None, 100_000),
            batch(30, None, 9),
        ]
        .concat();
        let received = receive(2, &records[..records.len() - 1], Vec::new()).unwrap();
        let offsets: Vec<_> = received
            .chunks
            .iter()
            .map(|chunk| chunk.offsets.clone())
            .collect();
        assert_eq!(offsets, [2..7, 7..22]);
    }

    #[test]
    fn a_corrupt_batch_is_an_error_once_it_is_the_first() {
        let mut bad = batch(2, None, 9);
        *bad.last_mut().unwrap() ^= 1;
        let received = receive(0, &[batch(0, None, 9), bad.clone()].concat(), Vec::new()).unwrap();
        assert_eq!(received.chunks[0].offsets, 0..2);
        assert_eq!(
            receive(2, &bad, Vec::new()).unwrap_err(),
            ErrorCode::CorruptMessage
        );
    }
}
