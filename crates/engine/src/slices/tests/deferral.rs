//! Slices of a partition with a boundary: each side reads and counts its own records, and looks at no others.

use std::sync::Arc;

use anabranch_core::ids::Offset;
use anabranch_core::ordering::{Deferral, SlotScheme};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::Compression;
use anabranch_wire::slot::Slot;

use super::fake::{Fake, ID, LOG, delivered, share, sieve};
use super::{ReadLimits, ScanCache, SliceQuery, SliceRead, Stop, Tally, read_slice, recall, survey};

const BYTES: usize = 64 << 20;
const RECORDS: Offset = 20_000;
/// In the middle of a batch.
const BOUNDARY: Offset = 15_050;

/// Returns the scheme that frees every sixteenth slot.
pub(super) fn deferred_at(boundary: Offset) -> SlotScheme {
    let deferral = Deferral::new(SlotScheme::BY_KEY, boundary, &share(1, 16), 1).unwrap();
    SlotScheme::Deferred(Arc::new(deferral))
}

fn log() -> Fake {
    let mut fake = Fake::new();
    for first in (0..RECORDS).step_by(100) {
        let keys = Vec::from_iter((first..first + 100).map(|offset| format!("key-{}", offset % 5_000)));
        fake.push(
            Compression::Lz4,
            20,
            &Vec::from_iter(keys.iter().map(String::as_str)),
        );
    }
    fake
}

fn keeper() -> Sieve {
    sieve(&share(1, 16), BOUNDARY, Offset::MAX).with_scheme(deferred_at(BOUNDARY))
}

fn drainer(slots: &SlotSet) -> Sieve {
    sieve(&slots.difference(&share(1, 16)), 0, Offset::MAX).with_scheme(deferred_at(BOUNDARY))
}

fn query(sieve: &Sieve, from: Offset) -> SliceQuery<'_> {
    SliceQuery {
        log: LOG,
        id_bits: ID,
        sieve,
        from,
        upto: RECORDS,
    }
}

fn read(fake: &Fake, cache: &ScanCache, sieve: &Sieve, from: Offset) -> SliceRead {
    let limits = ReadLimits {
        bytes_max: BYTES,
        records_max: usize::MAX,
        scan_bytes_max: BYTES,
    };
    read_slice(fake, cache, &query(sieve, from), &limits).unwrap()
}

#[test]
fn every_record_is_in_one_slice_of_its_side_and_all_readers_agree() {
    let fake = log();
    let cache = ScanCache::new(BYTES);
    let scheme = deferred_at(BOUNDARY);
    let placed = |(offset, slot, _): (Offset, Slot, Vec<u8>)| (offset, scheme.place(slot, offset));
    let all = Vec::from_iter(fake.records().into_iter().map(placed));
    let mut tally = Tally::by_scheme(LOG, scheme.clone(), 0, BYTES);
    tally.advance(&fake, RECORDS, BYTES).unwrap();
    let mut found = Vec::new();
    for sieve in [drainer(&share(0, 2)), drainer(&share(1, 2)), keeper()] {
        let read = read(&fake, &cache, &sieve, 0);
        let offsets = delivered(&read.batches).into_iter().map(|(offset, _)| offset);
        assert!(offsets.eq(read.records.iter().map(|(offset, _)| *offset)));
        assert_eq!((read.scanned_to, read.stop), (RECORDS, Stop::Exhausted));
        let recalled = recall(&fake, &cache, &query(&sieve, 0), RECORDS, BYTES).unwrap();
        assert_eq!((&recalled.records, recalled.scanned_to), (&read.records, RECORDS));
        let surveyed = survey(&fake, &cache, LOG, &sieve, 0, RECORDS, BYTES).unwrap();
        assert_eq!(surveyed.sum(&SlotSet::all()), read.records.len() as u64);
        let tallied = tally.remaining(&fake, &cache, &sieve, RECORDS, BYTES).unwrap();
        assert_eq!(tallied.to_table(), surveyed.to_table());
        found.push(read.records);
    }
    assert!(found[2].iter().map(|(offset, _)| *offset).eq(BOUNDARY..RECORDS));
    let mut found = found.concat();
    found.sort_unstable();
    assert_eq!(found, all);
}

#[test]
fn neither_side_reads_the_other() {
    let fake = log();
    let bytes_from = |first: usize| fake.batches[first..].iter().map(bytes::Bytes::len).sum::<usize>();
    let new = read(&fake, &ScanCache::new(BYTES), &keeper(), 0);
    assert_eq!(new.log_bytes, bytes_from(150));
    assert_eq!(*fake.bytes_read.lock().unwrap(), bytes_from(150) as u64);

    let all = drainer(&SlotSet::all());
    let backlog = read(&fake, &ScanCache::new(BYTES), &all, 0);
    assert_eq!(backlog.log_bytes, bytes_from(0) - bytes_from(151));
    for from in [BOUNDARY, BOUNDARY + 1_000] {
        let drained = read(&fake, &ScanCache::new(BYTES), &all, from);
        assert_eq!((drained.cost.read, drained.scanned_to), (0, RECORDS));
    }
}

#[test]
fn a_sample_of_one_side_does_not_stand_for_the_other() {
    let all = sieve(&SlotSet::all(), 0, Offset::MAX).with_scheme(deferred_at(BOUNDARY));
    let counts = survey(&log(), &ScanCache::new(BYTES), LOG, &all, 0, RECORDS, 20_000).unwrap();
    assert!(!counts.is_exact());
    let new = counts.sum(&share(1, 16));
    let backlog = counts.sum(&SlotSet::all()) - new;
    assert!(
        new.abs_diff(4_950) < 500 && backlog.abs_diff(15_050) < 1_500,
        "{new}, {backlog}"
    );
}
