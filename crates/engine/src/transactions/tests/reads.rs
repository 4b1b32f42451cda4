//! What readers get of interleaved transactions.

use std::collections::BTreeSet;

use anabranch_core::group::CountWanted;
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_core::txn::Protocol::{V1, V2};
use anabranch_store::sim_disk::Rng;
use anabranch_wire::batch::{BatchIter, DecompressLimits, records};

use super::*;
use crate::counting::Counting;
use crate::fetch::{Fetch, Source};
use crate::slices::{ReadLimits, ScanCache, SliceQuery};
use crate::tests::{batch, delete_upto, fetch};
use crate::{log_stats, tell_store};

/// Fetches once as a `read_committed` consumer. Returns the records that its filter lets through, and its next position.
///
/// The filter is the strictest of the clients': it takes one entry of the list per record, without sorting.
fn poll(engine: &Tested, from: Offset, bytes_max: usize) -> (Vec<Offset>, Offset) {
    let request = fetch(0, from, bytes_max);
    let mut look = request.look(engine.node());
    Fetch::read_committed(&mut look);
    let mut reads = request
        .read(engine.store(), &ScanCache::new(1), &look, Source::Disk)
        .unwrap();
    let batches = reads.remove(0).unwrap().batches;
    let listed = look[0].as_ref().unwrap().stability.aborted_among(&batches);
    assert!(listed.is_sorted_by_key(|(_, first)| *first));
    let (mut listed, bytes) = (listed.into_iter().peekable(), batches.concat());
    let (mut aborting, mut kept, mut next) = (BTreeSet::new(), Vec::new(), from);
    for (at, header) in BatchIter::new(&bytes).map(Result::unwrap) {
        let set = records(
            &bytes[at..at + header.size()],
            &DecompressLimits::of_size(1 << 20),
        )
        .unwrap();
        for record in set.into_iter().map(Result::unwrap) {
            let offset = set.offset_of(&record);
            if offset < from {
                continue;
            }
            aborting.extend(
                listed
                    .next_if(|(_, first)| *first <= offset)
                    .map(|(producer, _)| producer),
            );
            if header.is_control() && record.key.is_some_and(|key| key[3] == 0) {
                assert!(aborting.remove(&header.producer_id), "an abort marker is listed");
            } else if !header.is_control() && !aborting.contains(&header.producer_id) {
                kept.push(offset);
            }
        }
        next = header.next_offset();
    }
    (kept, next)
}

fn read_to_end(engine: &Tested, mut from: Offset, bytes_max: usize) -> Vec<Offset> {
    let mut all = Vec::new();
    loop {
        let (kept, next) = poll(engine, from, bytes_max);
        all.extend(kept);
        if next == std::mem::replace(&mut from, next) {
            return all;
        }
    }
}

/// Reads all slots as one slice.
fn read_as_slice(engine: &Tested, from: Offset) -> Vec<Offset> {
    let seen = fetch(0, from, 1).look(engine.node()).remove(0).unwrap();
    let mut sieve = Sieve::empty(Offset::MAX);
    sieve.add(&SlotSet::all(), from);
    let query = SliceQuery {
        log: seen.log,
        id_bits: 0,
        sieve: &sieve,
        from,
        upto: seen.stability.last_stable_offset,
    };
    let limits = ReadLimits {
        bytes_max: usize::MAX,
        records_max: usize::MAX,
        scan_bytes_max: usize::MAX,
    };
    let scans = ScanCache::new(1 << 24);
    let read = crate::slice_fetch::read_from(
        crate::fetch::Batches::Stored(engine.store(), Source::Disk),
        &scans,
        &seen,
        &query,
        &limits,
    )
    .unwrap();
    assert!(BatchIter::new(&read.batches.concat()).all(|found| !found.unwrap().1.is_control()));
    read.records.iter().map(|(offset, _)| *offset).collect()
}

#[test]
fn nothing_undecided_is_served_and_a_marker_counts_once_it_is_durable() {
    let (_, mut engine, logs) = start(&[("retention.bytes", "0")]);
    let mut producer = Producer::new(&mut engine, "a", V2);
    let plain = |engine: &mut Tested| {
        let (header, bytes) = batch(1, 1, None);
        engine.append(at(3), logs[0], &header, bytes).unwrap();
    };
    plain(&mut engine);
    producer.send(&mut engine, logs[0], 2, 1);
    plain(&mut engine);
    commit(&mut engine);
    let stats = log_stats(engine.store(), [logs[0]]);
    assert!(
        engine
            .retain(at(4), &stats)
            .0
            .iter()
            .all(|deleted| deleted.upto <= 1),
        "retention waits too"
    );
    producer.end(&mut engine, true).unwrap();
    assert_eq!(
        [0, 1, 2, 3].map(|from| poll(&engine, from, 1 << 20).0.len()),
        [1, 0, 0, 0]
    );
    commit(&mut engine);
    assert_eq!(poll(&engine, 1, 1 << 20), (vec![1, 2, 3], 5));
    let lag = |from| log(&engine, logs[0]).records_between(from, 5);
    assert_eq!([1, 3, 4, 5].map(lag), [3, 1, 0, 0]);
}

#[test]
fn from_every_offset_readers_get_the_committed_records_and_no_others() {
    for seed in 0..3 {
        let (mut disk, mut engine, logs) = start(&[]);
        let mut rng = Rng::new(seed);
        let mut producers = [("a", V1), ("b", V1), ("c", V2)]
            .map(|(id, protocol)| (Producer::new(&mut engine, id, protocol), Vec::new()));
        let mut expected = BTreeSet::new();
        for step in 0..160 {
            let (producer, open) = &mut producers[rng.below(3) as usize];
            match rng.below(8) {
                0..=3 => {
                    let first = producer.send(&mut engine, logs[0], 2, 100);
                    open.extend(first..first + 2);
                }
                4 => {
                    let (header, bytes) = batch(1, 10, None);
                    expected.insert(engine.append(at(3), logs[0], &header, bytes).unwrap().base_offset);
                }
                _ if open.is_empty() => {}
                choice => {
                    producer.end(&mut engine, choice == 5).unwrap();
                    expected.extend(open.drain(..).filter(|_| choice == 5));
                }
            }
            // Another log fills the segments, and is deleted, so that they are packed.
            let (header, bytes) = batch(1, 20_000, None);
            engine.append(at(3), logs[1], &header, bytes).unwrap();
            if step % 40 == 30 {
                engine = restart(&mut disk, engine, step % 80 == 30);
            }
        }
        commit(&mut engine);
        let _ = (
            delete_upto(&mut engine, logs[0], 21),
            delete_upto(&mut engine, logs[1], -1),
        );
        let effects = commit(&mut engine);
        tell_store(engine.store(), &effects);
        for _ in 0..2 {
            let lsn = engine.begin_snapshot(true);
            let snapshot = engine.continue_snapshot(usize::MAX).unwrap().finish();
            commit(&mut engine);
            engine.store().write_snapshot(lsn, &snapshot).unwrap();
        }
        assert!(engine.store().maintain().unwrap().packed > 0);
        let engine = restart(&mut disk, engine, false);

        let found = log(&engine, logs[0]);
        let open = producers.iter().filter_map(|(_, open)| open.first().copied());
        let end = open.fold(found.high_watermark(), Offset::min);
        assert_eq!(found.last_stable_offset(), end);
        assert!(found.aborted().iter().all(|range| range.marker >= 21));
        for from in 21..=end {
            let expected: Vec<Offset> = expected.range(from..end).copied().collect();
            assert_eq!(
                read_to_end(&engine, from, [700, 1 << 20][from as usize % 2]),
                expected,
                "from {from}"
            );
            assert_eq!(read_as_slice(&engine, from), expected, "from {from}");
        }
        let tasks = engine.count_tasks([CountWanted {
            topic: found.topic(),
            partition: 0,
            from: 21,
            scheme: anabranch_core::ordering::SlotScheme::BY_KEY,
        }]);
        let mut counting = Counting::default();
        counting.leave_out(engine.aborted_of(&tasks));
        let counted = counting
            .count(engine.store(), &ScanCache::new(1 << 20), &tasks)
            .unwrap();
        let counts = tasks[0].result(&counted).unwrap();
        assert_eq!(counts.total(), expected.range(21..end).count() as u64);
    }
}

#[test]
fn a_draft_of_a_snapshot_does_not_see_later_aborts() {
    let (_, mut engine, logs) = start(&[]);
    let mut producer = Producer::new(&mut engine, "a", V2);
    let mut abort_many = |engine: &mut Tested| {
        for _ in 0..300 {
            producer.send(engine, logs[0], 1, 1);
            producer.end(engine, false).unwrap();
        }
    };
    abort_many(&mut engine);
    let before = engine.node().snapshot();
    let (_, draft) = engine.snapshot();
    abort_many(&mut engine);
    commit(&mut engine);
    let _ = delete_upto(&mut engine, logs[0], 100);
    commit(&mut engine);
    assert_eq!(draft.finish(), before);
}
