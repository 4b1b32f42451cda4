use anabranch_engine::isolation::ABORTED_EPOCH;
use anabranch_engine::slices::{Source, SourceError};
use anabranch_wire::batch::{BatchBuilder, HEADER_LEN, end_marker, patch};
use bytes::Bytes;

use super::*;

/// Batches as a node's cache has them.
struct Cached(Vec<Vec<u8>>);

impl Source for Cached {
    fn read(
        &self,
        _: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        let within = self
            .0
            .iter()
            .filter(|batch| (from..upto).contains(&header_of(batch).last_offset()));
        Ok(within.take(bytes_max).cloned().map(Bytes::from).collect())
    }

    fn bytes_between(&self, _: LogId, _: Offset, _: Offset) -> u64 {
        0
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        header.leader_epoch == ABORTED_EPOCH
    }
}

impl Records for Cached {
    fn size(&self, _: LogId) -> Option<u64> {
        None
    }

    fn max_timestamp(&self, _: LogId) -> Option<i64> {
        None
    }

    fn first_header(&self, log: LogId, from: Offset, upto: Offset, _: bool) -> Option<BatchHeader> {
        Some(header_of(self.read(log, from, upto, 1).ok()?.first()?))
    }
}

fn header_of(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

/// Returns a transactional batch of two records.
fn data(base: Offset, epoch: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.producer(1, 0, 0).transactional(true);
    builder.append(0, None, None, &[]).append(0, None, None, &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    patch(&mut batch, base, epoch);
    batch
}

fn committed(base: Offset) -> Vec<u8> {
    data(base, -1)
}

fn aborted(base: Offset) -> Vec<u8> {
    data(base, ABORTED_EPOCH)
}

fn marker(offset: Offset) -> Vec<u8> {
    let mut batch = end_marker(1, 0, true, 0).1.to_vec();
    patch(&mut batch, offset, -1);
    batch
}

/// Returns a batch of ten offsets, of which Kafka's compaction has left the first two records or none.
fn compacted(base: Offset, record_count: i32) -> Vec<u8> {
    let mut batch = committed(base);
    let mut header = header_of(&batch);
    header.last_offset_delta = 9;
    header.record_count = record_count;
    header.write_to(batch.first_chunk_mut::<HEADER_LEN>().unwrap());
    batch
}

/// Returns the result in words, and the offset that the search has reached.
fn search(batches: Vec<Vec<u8>>, from: Offset, may_wait: bool) -> (&'static str, Offset) {
    let end = header_of(batches.last().unwrap()).next_offset();
    let mut search = Search {
        records: &Cached(batches),
        log: LogId(1),
        at: from,
        last_stable: end,
        end,
        aborted: AbortedRanges::default(),
    };
    let found = match search.run(may_wait) {
        OldestUnread::InBatch(_) => "record",
        OldestUnread::Absent => "absent",
        OldestUnread::Unknown => "unknown",
    };
    (found, search.at)
}

#[test]
fn markers_aborted_batches_and_compacted_gaps_are_passed() {
    let cases = [
        ("within a batch", vec![committed(0), marker(2)], 1, ("record", 1)),
        ("a last marker", vec![committed(0), marker(2)], 2, ("absent", 3)),
        (
            "an abort",
            vec![marker(2), aborted(3), marker(5)],
            2,
            ("absent", 6),
        ),
        (
            "after an abort",
            vec![aborted(3), marker(5), committed(6)],
            3,
            ("record", 6),
        ),
        (
            "after a gap",
            vec![committed(0), committed(50)],
            2,
            ("record", 50),
        ),
        (
            "a gap before a marker",
            vec![committed(0), marker(50)],
            2,
            ("absent", 51),
        ),
        ("an emptied batch", vec![compacted(0, 0)], 0, ("absent", 10)),
        (
            "the rest of a compacted batch",
            vec![compacted(0, 2)],
            1,
            ("record", 1),
        ),
        (
            "the removed end of a batch",
            vec![compacted(0, 2)],
            2,
            ("absent", 10),
        ),
        (
            "after that end",
            vec![compacted(0, 2), committed(10)],
            2,
            ("record", 10),
        ),
    ];
    for (name, batches, from, expected) in cases {
        assert_eq!(search(batches, from, true), expected, "{name}");
    }
}

#[test]
fn a_search_that_must_not_wait_leaves_long_runs_and_decoding_to_one_that_may() {
    let long_abort = || {
        Vec::from_iter(
            (0..200)
                .step_by(2)
                .map(aborted)
                .chain([marker(200), committed(201)]),
        )
    };
    assert_eq!(search(long_abort(), 0, false), ("unknown", 16));
    assert_eq!(search(long_abort(), 16, true), ("record", 201));
    assert_eq!(search(vec![compacted(0, 2)], 2, false), ("unknown", 2));
}
