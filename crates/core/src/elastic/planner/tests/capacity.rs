//! Backlogs that are dealt by the members' speeds.

use super::fixture::{TOPIC, World, even, kinds};
use crate::elastic::planner::Unrevocable;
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
    world.snapshot.unrevocable.insert(key, Unrevocable::MayHavePaused);
    world.step();
    assert_eq!((world.shares(0), world.shares(1)), (1, 5));
}

#[test]
fn an_owner_that_has_paused_for_long_keeps_none() {
    let mut world = backlogs(&[10_000; 2], 10);
    let key = ("m000".to_owned(), TOPIC, 0);
    world.snapshot.unrevocable.insert(key, Unrevocable::MayHavePaused);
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

#[test]
fn a_cooldown_of_the_owner_or_of_all_receivers_is_the_reason_of_the_refusal() {
    for member in ["m000", "m001"] {
        let mut world = backlogs(&[6_000, 0], 2);
        world.view(member).progress.cooldown_ms = 40_000;
        let plan = world.plan();
        assert_eq!(kinds(&plan), []);
        assert_eq!(plan.refusals[0].why_not, WhyNot::Cooldown { left_ms: 40_000 });
        world.settings().is_budgeted = false;
        assert_eq!(kinds(&world.plan()), [Kind::Steal]);
    }
}

#[test]
fn a_backlog_is_dealt_around_a_member_in_a_long_cooldown() {
    let mut world = backlogs(&[6_000, 0, 0], 3);
    world.view("m001").progress.cooldown_ms = 160_000;
    world.step();
    assert_eq!(world.load("m001"), 0);
    assert!(world.load("m002").abs_diff(3_000) < 100, "{:?}", world.loads());
}

#[test]
fn another_move_must_gain_several_times_the_price_of_the_last() {
    for (price_ms, steals) in [(2_000, 1), (4_000, 0)] {
        let mut world = backlogs(&[200, 0], 2);
        world.snapshot.move_price_ms = Some(price_ms);
        assert_eq!(world.plan().decisions.len(), steals, "{price_ms}");
    }
}

#[test]
fn a_member_that_catches_up_is_left_alone_among_busy_ones_unless_its_backlog_is_long() {
    for (records, own_per_min, other_per_min, steals) in [
        (250, 420, 420, 0),
        (1_500, 420, 420, 1),
        (250, 1_200, 420, 1),
        (250, 60, 60, 1),
    ] {
        let mut world = backlogs(&[records, 0], 2);
        world.view("m000").progress.arrivals = own_per_min;
        world.view("m001").progress.arrivals = other_per_min;
        assert_eq!(world.plan().decisions.len(), steals, "{records}, {own_per_min}");
    }
}

#[test]
fn a_hot_key_leaves_a_slow_member_with_all_its_slots_and_stays_among_equal_ones() {
    for (owner_ms, stays) in [(500, false), (100, true)] {
        let mut world = backlogs(&[0; 4], 4);
        world.parts.get_mut(&(TOPIC, 0)).unwrap().records[7] = 600;
        world.takes_ms("m000", owner_ms);
        assert_eq!(world.step().decisions.is_empty(), stays);
        assert_eq!(world.slots_of(0, "m000").is_empty(), !stays);
        world.wait(60_000);
        assert_eq!(kinds(&world.step()), []);
    }
}

#[test]
fn a_doubled_group_has_even_slices_after_one_plan() {
    let mut world = backlogs(&[400_000], 8);
    world.step();
    for number in 0..8 {
        world.takes_ms(&format!("m{number:03}"), 100);
        world.join(&format!("new{number}"));
    }
    world.wait(10_000);
    assert_eq!(world.step().decisions.len(), 8);
    let loads = world.loads();
    assert!(
        loads.iter().all(|load| load.abs_diff(25_000) < 1_000),
        "{loads:?}"
    );
}
