//! Splits that stand without a backlog.

use anabranch_wire::slot::SLOTS;

use super::fixture::{TOPIC, World, even, kinds};
use crate::elastic::planner::*;
use crate::limits::STANDING_SLICES_MAX;

/// The first members have an empty partition each.
fn standing(partitions: i32, members: i32) -> World {
    let mut world = World::new();
    world.settings().handover = Handover::Revoke;
    world.snapshot.settings.is_standing = true;
    for number in 0..members {
        world.join(&format!("m{number}"));
    }
    for number in 0..partitions {
        world = world.plain(number, &format!("m{number}"), even(0));
    }
    world.wait(10_000);
    world
}

#[test]
fn members_that_join_one_by_one_get_even_slices_and_then_nothing_moves() {
    let mut world = standing(1, 1);
    for members in 2..=12 {
        world.join(&format!("new{members}"));
        world.wait(10_000);
        world.step();
        let widths = Vec::from_iter(
            world
                .snapshot
                .members
                .keys()
                .map(|id| world.slots_of(0, id).len()),
        );
        let due = SLOTS / members;
        assert!(
            widths.iter().all(|width| width.abs_diff(due) <= due / 6),
            "{widths:?}"
        );
    }
    world.parts.get_mut(&(TOPIC, 0)).unwrap().quiet_since_ms = Some(0);
    world.wait(86_400_000);
    assert_eq!(kinds(&world.plan()), []);
    world.settings().mode = Mode::Off;
    assert_eq!(kinds(&world.plan()), [Kind::Fold]);
}

/// Returns the most slots of a member, as a multiple of an even part.
fn largest_share(world: &World) -> f64 {
    let mut slots = std::collections::BTreeMap::<&str, usize>::new();
    for part in world.parts.values() {
        for at in 0..SLOTS {
            *slots.entry(part.owner(at).unwrap()).or_default() += 1;
        }
    }
    (slots.values().max().unwrap() * world.snapshot.members.len()) as f64 / (world.parts.len() * SLOTS) as f64
}

#[test]
fn one_plan_spreads_every_partition_over_all_members() {
    for (partitions, members) in [(4, 5), (3, 3), (4, 7), (1, 60)] {
        let mut world = standing(partitions, members);
        world.step();
        assert!((0..partitions).all(|number| world.shares(number) == members as usize));
        assert!(largest_share(&world) <= 1.1, "{members} on {partitions}");
        world.wait(10_000);
        assert_eq!(kinds(&world.plan()), []);
    }
}

#[test]
fn a_large_group_is_even_within_the_bound_on_slices() {
    let mut world = standing(30, 50);
    for newcomer in ["first", "second"] {
        world.join(newcomer);
        world.wait(10_000);
        world.step();
        assert!((0..30).map(|number| world.shares(number)).sum::<usize>() <= STANDING_SLICES_MAX);
        assert!(largest_share(&world) <= 1.1, "{}", largest_share(&world));
        assert_eq!(world.look().newly_even().len(), 30);
    }
}

#[test]
fn newcomers_wait_and_each_inherits_as_much_as_one_leaver_had() {
    let mut world = standing(2, 4);
    world.step();
    world.snapshot.memory.spread_in_ms = 20_000;
    world.join("new1");
    world.join("new2");
    world.wait(10_000);
    assert_eq!(kinds(&world.plan()), []);
    assert!(world.look().standing_wait().unwrap().contains("another 20 s"));
    world.leave("m0");
    world.leave("m3");
    for decision in plan(&world.look()).decisions {
        assert!(decision.change.moves.iter().all(|one| one.to.starts_with("new")));
        world.carry_out(&decision.change);
    }
    assert_eq!(largest_share(&world), 1.0);
    assert_eq!(world.look().standing_wait(), None);
}

#[test]
fn a_partition_waits_for_its_first_commit_and_for_a_member_that_is_behind() {
    let mut world = standing(2, 4);
    world.snapshot.uncommitted.insert((TOPIC, 1));
    world.step();
    assert_eq!([world.shares(0), world.shares(1)], [4, 1]);
    let wait = world.look().standing_wait().unwrap();
    assert!(wait.contains("orders-1") && wait.contains("no offset"), "{wait}");
    world.snapshot.uncommitted.clear();
    world.wait(10_000);
    world.view("m2").progress.is_behind = true;
    assert_eq!(kinds(&world.plan()), []);
    world.view("m2").progress.is_behind = false;
    assert_eq!(kinds(&world.plan()), [Kind::Split]);
    world.snapshot.memory.evened.insert((TOPIC, 1));
    assert_eq!(kinds(&world.plan()), [], "it was evened out once");
}

#[test]
fn slices_max_holds() {
    let mut world = standing(1, 8);
    world.settings().slices_max = 3;
    world.step();
    world.wait(10_000);
    assert_eq!(kinds(&world.step()), []);
    assert_eq!(world.shares(0), 3);
}
