//! Batches that were stored without a max timestamp: retention and lookups go by their records.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_core::ids::LogId;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::batch::{BatchBuilder, BatchHeader, Compression, set_max_timestamp};

use crate::log_stats;
use crate::tests::{Tested, at, commit, create, open};
use crate::undated::UndatedBatches;

/// Appends one record that was made `ms` after the start, without validation.
pub(super) fn append_at(engine: &mut Tested, log: LogId, ms: u64, is_dated: bool) {
    let mut builder = BatchBuilder::new();
    builder.compression(Compression::Gzip, None);
    builder.append(at(ms).wall_ms, None, Some(b"v"), &[]);
    let mut bytes = builder.finish().unwrap().to_vec();
    if !is_dated {
        set_max_timestamp(&mut bytes, -1);
    }
    let header = BatchHeader::parse(&bytes).unwrap();
    engine.append(at(ms), log, &header, bytes.into()).unwrap();
}

/// Returns a restarted engine whose log has these batches in one frame.
fn stored(batches: &[(u64, bool)]) -> (Tested, LogId) {
    let disk = Arc::new(SimDisk::new(1));
    let mut engine = open(&disk);
    let log = create(&mut engine, &[("retention.ms", "8000")]);
    for (ms, is_dated) in batches {
        append_at(&mut engine, log, *ms, *is_dated);
    }
    commit(&mut engine);
    drop(engine);
    (open(&Arc::new(disk.power_cycle(2))), log)
}

fn scan(engine: &Tested, undated: &UndatedBatches, log: LogId) -> i64 {
    let range = engine.node().log(log).unwrap().maybe_undated();
    (0..10)
        .find_map(|_| undated.scan(engine.store(), log, range.clone()).unwrap())
        .unwrap()
}

#[test]
fn an_undated_batch_does_not_expire_with_its_older_neighbour() {
    let (mut engine, log) = stored(&[(0, true), (7_000, false)]);
    let undated = UndatedBatches::default();
    let deletes = |engine: &mut Tested, ms| {
        let ranges = HashMap::from([(log, engine.node().log(log).unwrap().maybe_undated())]);
        let mut stats = log_stats(engine.store(), [log]);
        undated.correct(&ranges, &mut stats);
        !engine.retain(at(ms), &stats).0.is_empty()
    };
    assert!(!deletes(&mut engine, 9_000), "before the scan");
    assert_eq!(scan(&engine, &undated, log), 2);
    assert!(!deletes(&mut engine, 15_000));
    assert!(deletes(&mut engine, 15_001));
}

#[test]
fn undated_batches_are_found_by_time() {
    let (engine, log) = stored(&[
        (10, true),
        (30, false),
        (20, true),
        (50, true),
        (70, false),
        (60, true),
    ]);
    let undated = UndatedBatches::default();
    assert_eq!(scan(&engine, &undated, log), 5);
    let find = |ms, from| {
        let found = undated.first_batch_at_or_after_time(engine.store(), log, at(ms).wall_ms, from..6);
        Some(BatchHeader::parse(&found.unwrap()?).unwrap().base_offset)
    };
    assert_eq!(
        [0, 15, 31, 51, 70, 71].map(|ms| find(ms, 0)),
        [Some(0), Some(1), Some(3), Some(4), Some(4), None]
    );
    assert_eq!(find(15, 2), Some(2));
    assert_eq!(undated.max_timestamp(log, 0), Some(at(70).wall_ms));
    assert_eq!(undated.max_timestamp(log, 5), None);
}

#[test]
fn dated_batches_need_no_scan() {
    let (engine, log) = stored(&[(0, true), (1, true)]);
    assert!(engine.node().log(log).unwrap().maybe_undated().is_empty());
}
