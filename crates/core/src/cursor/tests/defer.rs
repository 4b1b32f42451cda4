//! The start and the end of a deferral leave the same records undone.

use std::collections::BTreeSet;

use anabranch_wire::slot::{SLOTS, Slot};
use proptest::prelude::*;

use super::bench::{Bench, half};
use crate::codec::{Decoder, Encoder};
use crate::cursor::*;
use crate::ids::Offset;
use crate::ordering::{FREED_SLOTS, SlotScheme};
use crate::slots::SlotSet;

/// A split cursor whose slots are loose at these offsets.
fn loose_at(resume: impl Fn(Slot) -> Offset) -> Bench {
    let mut bench = Bench::new(&[]);
    bench.divide().unwrap();
    move_to(&mut bench, resume);
    bench
}

fn move_to(bench: &mut Bench, resume: impl Fn(Slot) -> Offset) {
    let mut by_offset = std::collections::BTreeMap::<Offset, SlotSet>::new();
    for slot in SlotSet::all().iter() {
        by_offset.entry(resume(slot)).or_default().insert(slot);
    }
    let Cursor::Divided(divided) = &mut bench.cursor else {
        panic!("the cursor is plain");
    };
    for (from, slots) in by_offset {
        divided.loose.add(from, &slots);
    }
}

fn defer(bench: &mut Bench, boundary: Offset) -> Result<(), DeferRefusal> {
    let freed = choose_freed(&bench.cursor.freeable(&bench.live)?)?;
    bench.step(|step| step.defer(boundary, &freed, 1))
}

/// Returns the offsets of the undone records of a log, which is given by its ordinary slots.
fn undone(bench: &Bench, log: &[Slot]) -> BTreeSet<Offset> {
    let split = bench.divided();
    let resume = split.resume(&bench.live).sieve(None);
    let records = (0..).zip(log);
    records
        .filter(|(offset, slot)| resume.keeps(split.slot_scheme().place(**slot, *offset), *offset))
        .map(|(offset, _)| offset)
        .collect()
}

fn any_log() -> impl Strategy<Value = Vec<Slot>> {
    prop::collection::vec(
        (0..SLOTS as u16).prop_map(|number| Slot::new(number).unwrap()),
        3_000,
    )
}

/// Returns a function that gives runs of `run` slots the offsets of a list in turn.
fn in_runs(offsets: &[Offset], run: usize) -> impl Fn(Slot) -> Offset {
    move |slot| offsets[slot.index() / run % offsets.len()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn neither_change_loses_or_repeats_a_record(
        log in any_log(),
        before in prop::collection::vec(0..2_200_i64, 1..40),
        after in prop::collection::vec(0..800_i64, 1..40),
        run in 3..700_usize,
    ) {
        let mut bench = loose_at(in_runs(&before, run));
        let expected = undone(&bench, &log);
        defer(&mut bench, 2_000).unwrap();
        prop_assert_eq!(undone(&bench, &log), expected);

        let boundary = bench.divided().deferral().unwrap().boundary();
        move_to(&mut bench, |slot| boundary + in_runs(&after, run)(slot));
        let expected = undone(&bench, &log);
        bench.step(|step| step.end_deferral(0)).unwrap();
        prop_assert_eq!(undone(&bench, &log), expected);
        prop_assert_eq!(bench.divided().slot_scheme(), &SlotScheme::BY_KEY);
    }
}

#[test]
fn freeing_unequal_pairs_changes_the_undone_records() {
    let log = Vec::from_iter(SlotSet::all().iter());
    let mut bench = loose_at(in_runs(&[0, 4_000], 1));
    assert_eq!(defer(&mut bench, 4_096), Err(DeferRefusal::TooFewPairs));
    let expected = undone(&bench, &log);
    bench.live.planted = Planted::new(Some(Fault::UnequalPairsFreed));
    defer(&mut bench, 4_096).unwrap();
    assert_ne!(undone(&bench, &log), expected);
}

#[test]
fn no_slot_has_records_of_both_sides_and_each_side_is_spread_evenly() {
    let mut bench = loose_at(|_| 0);
    defer(&mut bench, 100).unwrap();
    let deferral = bench.divided().deferral().unwrap();
    for slot in SlotSet::all().iter() {
        assert!(!deferral.freed().contains(deferral.place(slot, 99)));
        assert!(deferral.freed().contains(deferral.place(slot, 100)));
    }
    assert_eq!(deferral.freed().intersection(&half(0)).len(), FREED_SLOTS / 2);
    assert_eq!(deferral.ordinary_before(&half(0)), half(0));
    assert_eq!(deferral.ordinary_after(&half(0)).len(), SLOTS / 2);
}

#[test]
fn both_changes_wait_for_the_members_and_the_end_for_the_backlog() {
    let mut bench = Bench::held(&[0, 1, 0, 1]);
    assert_eq!(defer(&mut bench, 4), Err(DeferRefusal::StillHeld));
    bench.step(|step| step.give_up("a"));
    assert_eq!(
        bench.step(|step| step.end_deferral(0)),
        Err(DeferRefusal::NotDeferred)
    );
    defer(&mut bench, 4).unwrap();
    assert!(
        matches!(bench.locate(1, 0), Found::Unknown),
        "the former slice has ended"
    );
    assert_eq!(defer(&mut bench, 4), Err(DeferRefusal::Deferred));
    assert_eq!(
        bench.step(|step| step.end_deferral(3)),
        Err(DeferRefusal::BacklogLeft)
    );
    assert!(
        bench.divided().has_reached_boundary(&bench.live, 4),
        "the backlog is deleted"
    );

    let backlog = bench.divided().deferral().unwrap().backlog_slots();
    let slice = bench.grant("a", 2, &backlog).unwrap();
    bench.fetch(slice, 0, 10).unwrap();
    bench.commit_at("a", 2, slice, 3);
    assert!(!bench.divided().has_reached_boundary(&bench.live, 0));
    bench.commit_at("a", 2, slice, 4);
    assert!(bench.divided().has_reached_boundary(&bench.live, 0));
    assert_eq!(
        bench.step(|step| step.end_deferral(0)),
        Err(DeferRefusal::StillHeld)
    );
    bench.step(|step| step.give_up("a"));
    bench.step(|step| step.end_deferral(0)).unwrap();
    assert_eq!(bench.divided().loose(), &Pieces::of(4, &SlotSet::all()));
}

#[test]
fn retention_overtakes_a_slice_of_the_backlog_only_before_the_boundary() {
    let is_overtaken = |resume: Offset, is_keeper: bool| {
        let mut bench = loose_at(|_| resume);
        defer(&mut bench, 10).unwrap();
        let deferral = bench.divided().deferral().unwrap();
        let slots = if is_keeper {
            deferral.freed().clone()
        } else {
            deferral.backlog_slots()
        };
        let slice = bench.grant("a", 1, &slots).unwrap();
        let Found::Read(plan) = bench.locate(slice, 0) else {
            panic!("the slice was just granted");
        };
        bench.divided().is_overtaken(&bench.live, &plan, 20)
    };
    assert!(is_overtaken(9, false) && is_overtaken(9, true));
    assert!(!is_overtaken(10, false));
}

#[test]
fn a_member_that_commits_its_last_record_is_held_before_the_boundary() {
    let mut bench = Bench::new(&[0, 1, 0, 1]);
    bench.divide().unwrap();
    defer(&mut bench, 4).unwrap();
    let backlog = bench.divided().deferral().unwrap().backlog_slots();
    let slice = bench.grant("a", 1, &backlog).unwrap();
    bench.fetch(slice, 0, 10).unwrap();
    bench.commit("a", slice, 3);
    assert!(!bench.divided().is_held_at_last_record(&bench.live));
    let (name, _) = bench.chain("a");
    bench.step(|step| step.note_processed(name));
    assert!(bench.divided().is_held_at_last_record(&bench.live));
    assert!(!bench.divided().has_reached_boundary(&bench.live, 0));
}

#[test]
fn a_restart_drops_the_boundary_and_another_number_of_keepers_keeps_the_chains() {
    let mut bench = loose_at(|_| 0);
    defer(&mut bench, 10).unwrap();
    bench.grant("a", 1, &half(0)).unwrap();
    let chain = bench.chain("a").1.clone();
    bench.step(|step| step.set_keepers(0)).unwrap();
    assert_eq!(bench.divided().deferral().unwrap().keepers(), 0);
    assert_eq!(bench.chain("a").1, &chain);

    let to = Plain {
        offset: 3,
        ..Plain::default()
    };
    bench.step(|step| step.restart_at(to)).unwrap();
    assert_eq!(bench.divided().slot_scheme(), &SlotScheme::BY_KEY);
    assert_eq!(bench.divided().loose(), &Pieces::of(3, &SlotSet::all()));
}

#[test]
fn a_cursor_with_a_boundary_reads_back_and_no_cut_of_it_does() {
    let mut bench = Bench::new(&[]);
    let ordered = SlotScheme::Ordered("header:id".parse().unwrap());
    bench.step(|step| step.divide_by(ordered.clone())).unwrap();
    defer(&mut bench, 1 << 30).unwrap();
    let scheme = bench.divided().slot_scheme();
    assert!(scheme.keeps_order_of(&ordered) && ordered.keeps_order_of(scheme));
    let mut e = Encoder::new();
    bench.cursor.put(&mut e);
    let bytes = e.into_bytes();
    assert_eq!(bytes[..2], [5, 4]);
    assert_eq!(Cursor::get(&mut Decoder::new(&bytes)).unwrap(), bench.cursor);
    for length in 0..bytes.len() {
        assert!(Cursor::get(&mut Decoder::new(&bytes[..length])).is_err());
    }
    assert!(Cursor::get(&mut Decoder::new(&[5; 100_000])).is_err());
}
