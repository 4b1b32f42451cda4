//! Slices of a long backlog that drift apart.

use anabranch_wire::slot::SLOTS;

use super::fixture::{TOPIC, World, kinds, shared_by};
use crate::elastic::planner::*;

/// Four members have worked on even slices for so many seconds, each with its milliseconds for a record.
fn after(seconds: u64, record_ms: [u64; 4]) -> World {
    let mut world = shared_by(4, 1_000 * SLOTS as u64);
    world.settings().handover = Handover::Revoke;
    let records = &mut world.parts.get_mut(&(TOPIC, 0)).unwrap().records;
    for (slots, record_ms) in records.chunks_mut(SLOTS / 4).zip(record_ms) {
        slots.fill(1_000 - seconds * 1_000 / record_ms / slots.len() as u64);
    }
    for (number, record_ms) in record_ms.into_iter().enumerate() {
        let id = format!("m{number}");
        world.takes_ms(&id, record_ms);
        world.view(&id).progress.sustained_ms = seconds * 1_000;
        world.view(&id).progress.sustained_records = seconds * 1_000 / record_ms;
    }
    world
}

#[test]
fn one_plan_gives_all_members_slots_in_proportion_to_their_speeds() {
    let mut world = after(20, [1, 1, 2, 10]);
    assert_eq!(kinds(&world.step()), [Kind::Steal; 2]);
    let slots = ["m0", "m1", "m2", "m3"].map(|id| world.slots_of(0, id).len());
    for (has, due) in slots.into_iter().zip([1_575, 1_575, 788, 158]) {
        assert!(has.abs_diff(due) <= due / 10, "{slots:?}");
    }
}

#[test]
fn equal_members_and_slices_that_are_still_together_are_left_alone() {
    assert_eq!(kinds(&after(600, [1; 4]).plan()), []);
    assert_eq!(kinds(&after(3, [1, 1, 2, 10]).plan()), []);
}

#[test]
fn a_much_slower_member_is_relieved_after_one_commit_interval() {
    assert!(kinds(&after(5, [1, 1, 2, 10]).plan()).contains(&Kind::Steal));
}

#[test]
fn a_threshold_that_is_set_or_a_pause_leaves_the_slices_as_they_are() {
    let mut world = after(20, [1, 1, 2, 10]);
    world.snapshot.paused = true;
    assert_eq!(kinds(&world.plan()), []);
    world.snapshot.paused = false;
    world.settings().adaptive.steal_records = false;
    assert_eq!(kinds(&world.plan()), []);
}

#[test]
fn a_member_in_its_cooldown_is_not_interrupted() {
    let mut world = after(20, [1, 1, 1, 10]);
    world.view("m0").progress.cooldown_ms = 60_000;
    assert_eq!(kinds(&world.step()), [Kind::Steal]);
    assert_eq!(world.slots_of(0, "m0").len(), SLOTS / 4);
}

#[test]
fn the_first_cut_is_corrected_before_a_slower_member_has_fallen_behind() {
    let mut world = after(12, [3, 3, 3, 5]);
    assert_eq!(kinds(&world.plan()), [Kind::Steal]);
    world.view("m3").progress.revocations_in_hour = 2;
    assert_eq!(kinds(&world.plan()), []);
}
