//! Reads that end at a record whose key is unknown.

use anabranch_core::ids::Offset;
use anabranch_core::ordering::{Barrier, BarrierCause, KeyCheck, MessageType, OrderingKey, SlotScheme};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::{BatchBuilder, Compression};
use anabranch_wire::slot::slot_of_key;

use super::fake::{Fake, ID, LOG, share, sieve};
use super::{ReadLimits, ScanCache, SliceQuery, SliceRead, Stop, first_barriers, read_slice, recall};

const BYTES: usize = 1 << 20;

fn on(approved: &[MessageType]) -> KeyCheck {
    KeyCheck::On(approved.into())
}

fn barrier(offsets: std::ops::Range<Offset>, cause: BarrierCause) -> Barrier {
    Barrier { offsets, cause }
}

fn slice(slots: &SlotSet, scheme: &SlotScheme, check: KeyCheck) -> Sieve {
    sieve(slots, 0, Offset::MAX)
        .with_scheme(scheme.clone())
        .with_check(check)
}

fn query<'a>(fake: &Fake, sieve: &'a Sieve, from: Offset) -> SliceQuery<'a> {
    SliceQuery {
        log: LOG,
        id_bits: ID,
        sieve,
        from,
        upto: fake.end(),
    }
}

fn read(fake: &Fake, sieve: &Sieve, from: Offset) -> SliceRead {
    let limits = ReadLimits {
        bytes_max: BYTES,
        records_max: usize::MAX,
        scan_bytes_max: BYTES,
    };
    read_slice(fake, &ScanCache::new(BYTES), &query(fake, sieve, from), &limits).unwrap()
}

/// Returns the offsets that two halves get together, and the barrier at which both stop.
fn halves(
    fake: &Fake,
    scheme: &SlotScheme,
    check: &KeyCheck,
    from: Offset,
) -> (Vec<Offset>, Option<Barrier>) {
    let reads = [0, 1].map(|rest| read(fake, &slice(&share(rest, 2), scheme, check.clone()), from));
    assert_eq!(reads[0].barrier, reads[1].barrier);
    for read in &reads {
        assert_eq!(read.stop == Stop::Barrier, read.barrier.is_some());
        let end = read
            .barrier
            .as_ref()
            .map_or(fake.end(), |barrier| barrier.offsets.start);
        assert_eq!(read.scanned_to, end);
        assert!(read.end <= end && read.passed.is_none());
    }
    let mut offsets = Vec::from_iter(
        reads
            .iter()
            .flat_map(|read| &read.records)
            .map(|(offset, _)| *offset),
    );
    offsets.sort_unstable();
    (offsets, reads[0].barrier.clone())
}

/// Appends a batch of records with these values, and without keys.
fn push_values(fake: &mut Fake, values: &[&[u8]]) {
    let mut builder = BatchBuilder::new();
    builder.base_offset(fake.end());
    for value in values {
        builder.append(1_000, None, Some(value), &[]);
    }
    fake.batches.push(builder.finish().unwrap());
}

#[test]
fn only_a_slice_with_all_slots_passes_a_record_without_a_key() {
    let mut fake = Fake::new();
    fake.push(Compression::None, 10, &["a", "b"]);
    fake.push(Compression::Lz4, 10, &["c", "", "d", "e", "", "f"]);
    fake.push(Compression::None, 10, &["g", "h"]);
    let by_key = SlotScheme::BY_KEY;
    let at = |offset| Some(barrier(offset..offset + 1, BarrierCause::NoKey));
    assert_eq!(halves(&fake, &by_key, &on(&[]), 0), (vec![0, 1, 2], at(3)));
    assert_eq!(halves(&fake, &by_key, &on(&[]), 3), (vec![], at(3)));
    assert_eq!(halves(&fake, &by_key, &on(&[]), 4), (vec![4, 5], at(6)));
    assert_eq!(halves(&fake, &by_key, &on(&[]), 7), (vec![7, 8, 9], None));
    assert_eq!(
        halves(&fake, &by_key, &KeyCheck::Off, 0),
        (Vec::from_iter(0..10), None)
    );

    let whole = read(&fake, &slice(&SlotSet::all(), &by_key, on(&[])), 0);
    assert_eq!(whole.records.len(), 10);
    assert_eq!(whole.passed, Some(barrier(3..7, BarrierCause::NoKey)));
    let half = slice(&share(0, 2), &by_key, on(&[]));
    let recalled = recall(
        &fake,
        &ScanCache::new(BYTES),
        &query(&fake, &half, 0),
        fake.end(),
        BYTES,
    );
    assert_eq!(recalled.unwrap().barriers, whole.passed);
}

#[test]
fn a_slice_passes_the_barriers_before_which_the_other_slots_have_nothing_left() {
    let mut fake = Fake::new();
    fake.push(Compression::Lz4, 10, &["a", "", "b", "", "c", "", "d"]);
    fake.push_unreadable();
    let mut slots = SlotSet::all();
    slots.remove(slot_of_key(b"acme"));
    for (open_below, passed, stop) in [
        (1, None, 1),
        (2, Some(1..2), 3),
        (5, Some(1..5), 5),
        (99, Some(1..6), 7),
    ] {
        let mut sieve = slice(&slots, &SlotScheme::BY_KEY, on(&[]));
        sieve.pass_barriers_below(open_below);
        let read = read(&fake, &sieve, 0);
        assert!(read.records.iter().map(|(offset, _)| *offset).eq(0..stop));
        assert_eq!(read.barrier.map(|barrier| barrier.offsets.start), Some(stop));
        assert_eq!(read.passed.map(|span| span.offsets), passed);
    }
}

#[test]
fn no_setting_lets_a_part_of_the_slots_pass_a_batch_that_cannot_be_opened() {
    let mut fake = Fake::new();
    fake.push(Compression::None, 10, &["a", "b"]);
    fake.push_unreadable();
    fake.push(Compression::None, 10, &["c", "d"]);
    for scheme in [SlotScheme::BY_KEY, SlotScheme::UNORDERED] {
        let rest = |from| Some(barrier(from..5, BarrierCause::Unopened));
        assert_eq!(halves(&fake, &scheme, &KeyCheck::Off, 0), (vec![0, 1], rest(2)));
        assert_eq!(halves(&fake, &scheme, &KeyCheck::Off, 3), (vec![], rest(3)));
        assert_eq!(halves(&fake, &scheme, &KeyCheck::Off, 5), (vec![5, 6], None));
    }
}

#[test]
fn a_merged_slice_gets_a_batch_that_cannot_be_opened_whichever_slots_have_passed_it() {
    let mut fake = Fake::new();
    fake.push(Compression::None, 10, &["a", "b"]);
    fake.push_unreadable();
    for passed in 0..2 {
        let mut merged = sieve(&share(passed, 2), 5, Offset::MAX);
        merged.add(&share(1 - passed, 2), 2);
        let read = read(&fake, &merged, 2);
        assert_eq!((read.records.len(), read.end), (1, 5));
        assert!(share(1 - passed, 2).contains(read.records[0].1));
        let cache = ScanCache::new(BYTES);
        let recalled = recall(&fake, &cache, &query(&fake, &merged, 2), fake.end(), BYTES);
        assert_eq!(recalled.unwrap().records, read.records);
    }
}

#[test]
fn a_missing_field_and_a_message_that_is_not_approved_are_barriers() {
    let placed = MessageType::new(0, &[0, 0, 0, 0, 1, 0]);
    let paid = MessageType::new(0, &[0, 0, 0, 0, 1, 2, 2]);
    let with_id = |message: &MessageType, id: u8| [message.frame(), &[8, id]].concat();
    let mut fake = Fake::new();
    push_values(&mut fake, &[&with_id(&placed, 1), &[8, 2], &with_id(&paid, 3)]);
    push_values(&mut fake, &[&with_id(&placed, 4), &[16, 5], &with_id(&placed, 6)]);
    let key: OrderingKey = "value:#1".parse().unwrap();
    let scheme = SlotScheme::Ordered(key.clone());
    let firsts = [
        barrier(0..1, BarrierCause::Message(placed.clone())),
        barrier(2..3, BarrierCause::Message(paid.clone())),
        barrier(4..5, BarrierCause::NoKey),
    ];
    let approved = [placed, paid];
    for (count, first) in firsts.iter().enumerate() {
        let before = Vec::from_iter(0..first.offsets.start);
        assert_eq!(
            halves(&fake, &scheme, &on(&approved[..count]), 0),
            (before, Some(first.clone()))
        );
    }
    let found = first_barriers(
        &fake,
        &ScanCache::new(BYTES),
        LOG,
        Some(&key),
        0..fake.end(),
        BYTES,
    );
    assert_eq!(found.unwrap(), firsts);
}

#[test]
fn a_batch_with_more_messages_than_are_told_apart_still_stops_at_the_right_one() {
    let all = Vec::from_iter((1..=100).map(|schema| MessageType::new(0, &[0, 0, 0, 0, schema, 0])));
    let values = Vec::from_iter(all.iter().map(|message| [message.frame(), &[8, 1]].concat()));
    let mut fake = Fake::new();
    push_values(&mut fake, &Vec::from_iter(values.iter().map(Vec::as_slice)));
    let scheme = SlotScheme::Ordered("value:#1".parse().unwrap());
    assert_eq!(
        halves(&fake, &scheme, &on(&all[..70]), 0).0,
        Vec::from_iter(0..70)
    );
    assert_eq!(halves(&fake, &scheme, &on(&all), 0).1, None);
}
