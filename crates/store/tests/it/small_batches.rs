//! Many logs of tiny batches, interleaved in the segments: what reading them costs in disk reads and in memory.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::path::Path;
use std::sync::Arc;

use crate::common::workload::split;
use crate::common::{batch, open_manual, small, stored};
use anabranch_ids::LogId;
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Batch, Options, Step, Store};
use bytes::Bytes;

const LOGS: u32 = 100;
const BATCHES: i64 = 800;

/// A batch of 88 bytes.
fn tiny(log: u32, offset: i64) -> Batch {
    batch(log, offset, 1, offset, &[log as u8; 27])
}

/// Appends to all logs, `per_group` batches of each in a commit group.
fn append(store: &Store, offsets: std::ops::Range<i64>, per_group: i64) {
    for offset in offsets {
        for log in 0..LOGS {
            store.append_batch(tiny(log, offset));
        }
        while (offset + 1) % per_group == 0 && store.commit_once() == Step::Committed {}
    }
}

/// Returns a store with 7 MB of batches, whose read cache holds a seventh of them.
fn filled(per_group: i64) -> (Arc<SimDisk>, Store) {
    let options = Options {
        segment_bytes: 2 << 20,
        read_cache_bytes: 1 << 20,
        index_cache_bytes: 640 << 10,
        ..small()
    };
    let disk = Arc::new(SimDisk::new(1));
    let (store, _) = open_manual(Path::new("/d"), Arc::<SimDisk>::clone(&disk), options).unwrap();
    append(&store, 0..BATCHES, per_group);
    (disk, store)
}

/// Fetches these logs to `end` as one consumer does, checks every batch, and returns all responses.
fn consume(store: &Store, logs: std::ops::Range<u32>, end: i64) -> Vec<Bytes> {
    let mut positions: Vec<(u32, i64)> = logs.map(|log| (log, 0)).collect();
    let mut responses = Vec::new();
    for _ in 0..end {
        for (log, next) in positions.iter_mut().filter(|(_, next)| *next < end) {
            let slices = store
                .try_read(LogId(*log), *next, end, 1 << 20, false)
                .unwrap_or_else(|| store.read(LogId(*log), *next, end, 1 << 20, false).unwrap());
            for found in slices.iter().flat_map(|slice| split(slice)) {
                assert_eq!(found, stored(&tiny(*log, *next)));
                *next += 1;
            }
            responses.extend(slices);
        }
    }
    assert!(positions.iter().all(|(_, next)| *next == end));
    responses
}

/// Returns the bytes read from the disk per byte consumed.
fn amplification(per_group: i64, logs: std::ops::Range<u32>) -> f64 {
    let (disk, store) = filled(per_group);
    let before = disk.bytes_read();
    let consumed: usize = consume(&store, logs, BATCHES).iter().map(Bytes::len).sum();
    (disk.bytes_read() - before) as f64 / consumed as f64
}

#[test]
fn a_consumer_of_all_logs_reads_at_most_two_bytes_per_byte() {
    for per_group in [4, 8, 16] {
        let factor = amplification(per_group, 0..LOGS);
        assert!(factor <= 2.0, "{factor} with {per_group} batches in a run");
    }
}

#[test]
fn a_consumer_of_one_log_does_not_read_the_others() {
    let factor = amplification(8, 0..1);
    assert!(factor < 10.0, "{factor}");
}

#[test]
fn responses_in_flight_do_not_keep_what_was_read_around_their_batches() {
    let (_disk, store) = filled(8);
    let responses = consume(&store, 0..LOGS, BATCHES);
    assert!(store.usage().read_cache_bytes <= 1 << 20);
    assert!(
        responses.iter().all(Bytes::is_unique),
        "a response shares a buffer"
    );
}

#[test]
fn a_window_of_the_active_segment_does_not_hide_later_batches() {
    let (_disk, store) = filled(8);
    for end in (BATCHES + 4..BATCHES + 24).step_by(4) {
        append(&store, end - 4..end, 4);
        consume(&store, 0..LOGS, end);
    }
}

#[test]
fn packing_does_not_read_a_segment_once_for_each_log() {
    let (disk, store) = filled(1);
    store.write_snapshot(store.committed(), b"").unwrap();
    let (before, sealed_bytes) = (disk.bytes_read(), store.usage().sealed_bytes);
    let packed: usize = (0..20).map(|_| store.maintain().unwrap().packed).sum();
    assert!(packed >= 4, "{packed}");
    let read = disk.bytes_read() - before;
    assert!(read <= 4 * sealed_bytes, "{read} of {sealed_bytes}");
    consume(&store, 0..LOGS, BATCHES);
}
