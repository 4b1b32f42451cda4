//! Own slots come and go without a change of the undone records. `explore::own_slots` has the members at work.

use anabranch_wire::slot::{Slot, slot_of_key};
use proptest::prelude::*;

use super::bench::{Bench, id};
use crate::codec::{Decoder, Encoder};
use crate::cursor::*;
use crate::ids::Offset;
use crate::ordering::{SlotScheme, own_slots_near};
use crate::slots::SlotSet;

/// Returns 64 keys whose hashes are in the first 8 slots.
fn crowded_keys() -> Vec<Vec<u8>> {
    let all = (0..1_000_000).map(|number: u32| number.to_string().into_bytes());
    all.filter(|key| slot_of_key(key).get() < 8).take(64).collect()
}

fn resume_of(bench: &Bench, keys: &[Vec<u8>]) -> Vec<Option<Offset>> {
    let split = bench.divided();
    let resume = split.resume(&bench.live);
    let slots = keys.iter().map(|key| split.slot_scheme().slot_of_value(key));
    slots.map(|slot| resume.from_of(slot?)).collect()
}

fn with_own_slot(key: &[u8]) -> (Bench, Slot) {
    let mut bench = Bench::held(&[]);
    let slot = own_slots_near(slot_of_key(key)).next().unwrap();
    bench.step(|step| step.set_own_slot(key, Some(slot))).unwrap();
    (bench, slot)
}

#[test]
fn no_key_changes_its_position_whichever_slots_are_given_and_taken_back() {
    let keys = crowded_keys();
    let change = (0..4usize, prop::option::of(0..16u16), 0..40u16);
    proptest!(|(changes in prop::collection::vec(change, 40))| {
        let mut bench = Bench::new(&[]);
        bench.divide().unwrap();
        for (index, number, moved) in changes {
            let before = resume_of(&bench, &keys);
            let _ = bench.step(|step| step.set_own_slot(&keys[index], number.and_then(Slot::new)));
            prop_assert_eq!(resume_of(&bench, &keys), before);
            if let Cursor::Divided(split) = &mut bench.cursor {
                split.loose.add(Offset::from(moved % 3), &Slot::new(moved).into_iter().collect());
            }
        }
    });
}

#[test]
fn a_read_from_before_the_change_is_stale_and_a_recall_keeps_all_slots_busy() {
    let mut bench = Bench::held(&[0, 0]);
    bench.fetch(1, 0, 1).unwrap();
    let Found::Read(plan) = bench.locate(1, 1) else {
        panic!("the slice is held");
    };
    let records = Vec::from_iter(bench.records(0, 2));
    let split = bench.divided().clone();
    bench.live.recover(&split, 2, 0);
    let wanted = split.recall_wanted(&bench.live).remove(0);
    bench
        .step(|step| step.set_own_slot(b"acme", Slot::new(9)))
        .unwrap();

    assert_eq!(
        bench.step(|step| step.reserve(&plan, &records[1..], 2)),
        Err(Refusal::Stale)
    );
    bench.step(|step| step.recall(&wanted, &records)).unwrap();
    let live = &bench.live.chains[&id(1)];
    assert!(live.busy(live.sure, None).is_all());
}

#[test]
fn a_restart_of_the_split_keeps_the_own_slots_and_the_journal_leads_to_the_same_cursor() {
    let (mut bench, slot) = with_own_slot(b"acme");
    let to = Plain {
        offset: 3,
        ..Plain::default()
    };
    bench.step(|step| step.restart_at(to)).unwrap();
    assert_eq!(bench.divided().slot_scheme().own_slot(b"acme"), Some(slot));
    assert_eq!(bench.divided().loose(), &Pieces::of(3, &SlotSet::all()));
    let mut replayed = Cursor::Plain(Plain::default());
    for change in bench.journal.iter().chain(&bench.journal) {
        change.apply(&mut replayed);
    }
    assert_eq!(replayed, bench.cursor);
    bench.step(|step| step.set_own_slot(b"acme", None)).unwrap();
    assert_eq!(bench.divided().slot_scheme(), &SlotScheme::BY_KEY);
}

#[test]
fn a_cursor_with_an_own_slot_reads_back_and_no_cut_of_it_does() {
    let (bench, _) = with_own_slot(b"acme");
    let mut e = Encoder::new();
    bench.cursor.put(&mut e);
    let bytes = e.into_bytes();
    assert_eq!(bytes[..8], *b"\x06\x02\x01\x04acme");
    assert_eq!(Cursor::get(&mut Decoder::new(&bytes)).unwrap(), bench.cursor);
    for length in 0..bytes.len() {
        assert!(Cursor::get(&mut Decoder::new(&bytes[..length])).is_err());
    }
    for scheme in [
        &b"\x02\x00"[..],
        b"\x02\x01\x01a\x02",
        b"\x02\x02\x01a\x03\x01b\x03",
        b"\x02\x02\x01b\x03\x01a\x05",
        b"\x03\x01\x01a\x03",
        &[6; 100_000],
    ] {
        assert!(SlotScheme::get(&mut Decoder::new(scheme), 6, "").is_err());
    }
}
