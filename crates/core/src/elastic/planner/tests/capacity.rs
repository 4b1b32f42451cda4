//! Backlogs that are dealt by the members' speeds.

use super::fixture::{TOPIC, World, even, kinds};
use crate::elastic::planner::*;

/// The first members have a partition each, with so many records of 100 ms.
fn backlogs(records: &[u64], members: usize) -> World {
    let mut world = World::new();
    world.settings().handover = Handover::Revoke;
    for number in 0..members {
        world.join(&format!("m{number:03}"));
    }
    for (number, records) in records.iter().enumerate() {
        world = world.plain(number as i32, &format!("m{number:03}"), even(*records));
        world.takes_ms(&format!("m{number:03}"), 100);
    }
    world.snapshot.dealt_by_number = true;
    world.wait(10_000);
    world
}

#[test]
fn two_hundred_members_get_even_parts_of_twelve_partitions_in_one_plan() {
    let mut world = backlogs(&[10_000; 12], 200);
    assert_eq!(world.step().decisions.len(), 12);
    let loads = world.loads();
    assert!(loads.iter().all(|load| *load <= 650), "600 is even: {loads:?}");
}

#[test]
fn an_owner_that_cannot_revoke_yet_keeps_its_part_of_the_idle_members() {
    let mut world = backlogs(&[10_000; 2], 10);
    let key = ("m000".to_owned(), TOPIC, 0);
    world
        .snapshot
        .unrevocable
        .insert(key, "it may have paused".to_owned());
    world.step();
    assert_eq!((world.shares(0), world.shares(1)), (1, 5));
}

#[test]
fn an_owner_that_has_paused_for_long_keeps_none() {
    let mut world = backlogs(&[10_000; 2], 10);
    let key = ("m000".to_owned(), TOPIC, 0);
    world
        .snapshot
        .unrevocable
        .insert(key, "it may have paused".to_owned());
    world.wait(60_000);
    world.step();
    assert_eq!((world.shares(0), world.shares(1)), (1, 9));
}

#[test]
fn a_newcomer_costs_one_member_a_revocation() {
    let mut world = backlogs(&[40_000], 4);
    world.step();
    for number in 0..4 {
        world.takes_ms(&format!("m{number:03}"), 100);
    }
    world.join("new");
    world.wait(10_000);
    assert_eq!(kinds(&world.step()), [Kind::Split]);
    assert!(world.load("new").abs_diff(5_000) < 100, "{:?}", world.loads());
}

#[test]
fn a_slow_member_keeps_a_smaller_part() {
    let mut world = backlogs(&[6_000, 0], 2);
    world.takes_ms("m000", 500);
    world.step();
    let loads = world.loads();
    assert!(loads[0].abs_diff(1_000) <= 30, "{loads:?}");
}

#[test]
fn members_that_join_together_are_served_by_one_cut() {
    let mut world = backlogs(&[6_000], 1);
    for name in ["a", "b", "c"] {
        world.join(name);
        world.wait(700);
        assert_eq!(kinds(&world.step()), []);
    }
    world.wait(300);
    assert_eq!((kinds(&world.step()), world.shares(0)), (vec![Kind::Split], 4));
}

#[test]
fn a_stalled_member_gets_nothing() {
    let mut world = backlogs(&[6_000, 10], 2);
    world.view("m001").progress.has_spare_capacity = true;
    assert_eq!(kinds(&world.plan()), [Kind::Steal]);
    world.view("m001").progress.is_stalled = true;
    assert_eq!(kinds(&world.plan()), []);
}

#[test]
fn a_member_that_is_still_at_work_is_not_said_to_have_caught_up() {
    let mut world = backlogs(&[6_000, 10], 2);
    world.view("m001").progress.has_spare_capacity = true;
    let sentence = world.plan().decisions[0].sentence();
    assert!(sentence.contains("because m001 had time to spare:"), "{sentence}");
}

#[test]
fn a_member_that_waits_for_a_stalled_one_is_served_by_another() {
    let mut world = backlogs(&[6_000, 6_000], 3);
    world.view("m000").progress.is_stalled = true;
    world.view("m002").progress.waits_for.insert("m000".into());
    world.step();
    assert_eq!((world.shares(0), world.shares(1)), (1, 2));
}

#[test]
fn no_member_is_added_beyond_a_limit_that_is_downstream() {
    let mut world = backlogs(&[6_000], 3);
    world.snapshot.downstream_limit = Some(1);
    assert_eq!(kinds(&world.plan()), []);
}
