//! What revocations cost, and members that do not answer them.

use super::fixture::{TOPIC, World, divided, kinds, refusals, shared_by};
use crate::elastic::planner::*;

/// `count` members with 40,960 records each, at a millisecond a record, whose handovers take a second.
fn revoking(count: usize) -> World {
    let mut world = shared_by(count, 40_960 * count as u64);
    world.settings().handover = Handover::Revoke;
    world.snapshot.handover_ms = Some(1_000);
    for number in 0..count {
        world.view(&format!("m{number}")).rate = Some(1_000);
    }
    world
}

/// The members that get slots in a plan, apart from those that keep their own.
fn receivers(plan: &Plan) -> Vec<&str> {
    let moves = plan.decisions.iter().flat_map(|decision| &decision.change.moves);
    let moves = moves.filter(|one| one.from.as_ref() != Some(&one.to));
    moves.map(|one| one.to.as_str()).collect()
}

fn source(plan: &Plan) -> Option<&str> {
    plan.decisions.first()?.change.moves.first()?.from.as_deref()
}

/// Plans while m0 has been asked for `for_ms` to revoke, so that "new" gets slots.
fn while_m0_revokes(world: &mut World, for_ms: u64) -> Plan {
    world.join("new");
    world.view("new").progress.waits_for.insert("m0".into());
    world.view("m0").progress.revoking_since_ms = Some(world.snapshot.now.mono_ms - for_ms);
    let mut snapshot = world.look();
    for partition in snapshot.topics.get_mut(&TOPIC).unwrap().partitions.values_mut() {
        partition.awaits_yield = true;
    }
    plan(&snapshot)
}

#[test]
fn a_steal_must_gain_more_than_its_revocations_cost() {
    let mut world = revoking(2);
    world.process("m1", u64::MAX);
    world.process("m0", 40_960 - 1_800);
    assert_eq!(refusals(&world.plan()), ["finishing-soon"]);
    world.snapshot.handover_ms = Some(800);
    assert_eq!(kinds(&world.plan()), [Kind::Steal]);
    world.snapshot.handover_ms = Some(5_000);
    world.settings().adaptive.steal_ms = false;
    assert_eq!(kinds(&world.plan()), [Kind::Steal], "the operator's threshold");
    world.settings().adaptive.steal_ms = true;
    world.settings().handover = Handover::Seamless;
    assert_eq!(kinds(&world.plan()), [Kind::Steal], "a release costs nothing");
}

#[test]
fn one_revocation_also_serves_members_that_are_about_to_be_done() {
    let mut world = revoking(4);
    world.process("m1", u64::MAX);
    world.process("m2", 40_960 - 500);
    world.process("m3", 20_000);
    let plan = world.plan();
    assert_eq!((source(&plan), receivers(&plan)), (Some("m0"), vec!["m1", "m2"]));
}

#[test]
fn the_slots_of_a_leaver_interrupt_one_member() {
    let mut world = revoking(4);
    world.process("m2", 100);
    world.leave("m0");
    assert_eq!(receivers(&world.plan()), ["m2"]);
}

#[test]
fn the_slots_of_a_leaver_go_to_members_without_work_alone() {
    let mut world = revoking(4);
    world.process("m2", 40_000);
    world.process("m3", u64::MAX);
    world.leave("m0");
    world.join("new");
    assert_eq!(receivers(&world.plan()), ["new", "m3"]);
}

#[test]
fn a_stalled_member_is_neither_split_nor_given_slots_while_another_responds() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let mut world = revoking(3);
        world.settings().handover = handover;
        world.view("m0").progress.is_stalled = true;
        world.process("m1", 20_000);
        world.process("m2", 30_000);
        world.join("new");
        let plan = world.plan();
        assert_eq!(source(&plan), Some("m1"));
        assert_eq!(plan.decisions[0].change.passed_over[0].owner, "m0");
        world.leave("new");
        world.process("m0", 40_000);
        world.leave("m1");
        assert_eq!(receivers(&world.plan()), ["m2"]);
    }
}

#[test]
fn a_receiver_waits_for_one_revocation_until_it_is_overdue() {
    let mut world = revoking(2);
    assert_eq!(kinds(&while_m0_revokes(&mut world, 2_999)), []);
    let plan = while_m0_revokes(&mut world, 3_000);
    assert_eq!((source(&plan), receivers(&plan)), (Some("m1"), vec!["new"]));
    world.view("m1").progress.is_stalled = true;
    assert_eq!(refusals(&while_m0_revokes(&mut world, 3_000)), ["in-transit"]);
}

#[test]
fn a_second_newcomer_does_not_wait_for_the_first_unless_little_else_is_left() {
    let mut world = revoking(2).member("second");
    let plan = while_m0_revokes(&mut world, 1_000);
    assert_eq!((source(&plan), receivers(&plan)), (Some("m1"), vec!["second"]));
    world.process("m1", 30_000);
    assert_eq!(refusals(&while_m0_revokes(&mut world, 1_000)), ["in-transit"]);
}

#[test]
fn an_overdue_revocation_does_not_hold_up_the_slots_of_a_leaver() {
    let mut world = revoking(4);
    world.leave("m3");
    assert_eq!(kinds(&while_m0_revokes(&mut world, 3_000)), [Kind::Merge]);
}

/// Returns whether stalled m0 keeps a grant of `age_ms`, for slots that had no owner for `unowned_ms` before it.
/// The members have no budgets.
fn keeps_grant(state: MemberState, unowned_ms: u64, age_ms: u64) -> bool {
    let mut world = revoking(3);
    world.settings().is_budgeted = false;
    keeps_grant_in(world, state, unowned_ms, age_ms)
}

fn keeps_grant_in(mut world: World, state: MemberState, unowned_ms: u64, age_ms: u64) -> bool {
    world.leave("m2");
    world.wait(unowned_ms + age_ms);
    world.view("m0").progress.is_stalled = true;
    let mut snapshot = world.look();
    snapshot.members.get_mut("m0").unwrap().state = state;
    let granted_ms = snapshot.now.mono_ms - age_ms;
    snapshot.granted_ms.insert((TOPIC, 0), granted_ms);
    let loose = &mut divided(&mut snapshot).loose[0];
    loose.promised = Some("m0".to_owned());
    loose.since_ms = granted_ms - unowned_ms;
    let slots = loose.slots.clone();
    let plan = plan(&snapshot);
    let mut moves = plan.decisions.iter().flat_map(|decision| &decision.change.moves);
    moves.all(|one| one.slots.is_disjoint(&slots))
}

#[test]
fn a_receiver_that_looks_stalled_has_the_time_of_a_handover_to_take_its_slots() {
    assert!(keeps_grant(MemberState::Busy, 0, 2_999));
    assert!(!keeps_grant(MemberState::Busy, 0, 3_000));
}

#[test]
fn a_receiver_keeps_its_grant_as_long_as_all_before_it_together() {
    for state in [MemberState::Busy, MemberState::Paused] {
        assert!(keeps_grant(state, 20_000, 19_999));
        assert!(!keeps_grant(state, 20_000, 20_000));
    }
}

#[test]
fn by_default_a_receiver_has_time_for_its_callbacks_and_more_while_no_other_member_has_time() {
    for (world, limit_ms) in [(revoking(3).member("idle"), 23_000), (revoking(3), 183_000)] {
        assert!(keeps_grant_in(
            world.clone(),
            MemberState::Paused,
            0,
            limit_ms - 1
        ));
        assert!(!keeps_grant_in(world, MemberState::Paused, 0, limit_ms));
    }
}
