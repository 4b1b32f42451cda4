//! Splits that stand without a backlog.

use anabranch_wire::slot::SLOTS;

use super::fixture::{TOPIC, World, even, kinds};
use crate::elastic::planner::*;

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

#[test]
fn idle_members_go_where_most_records_arrive() {
    let mut world = standing(2, 8);
    for (partition, steady_per_min) in [(0, 1_000), (1, 2_900)] {
        let traffic = PartitionTraffic {
            steady_per_min,
            ..PartitionTraffic::default()
        };
        world.snapshot.traffic.insert((TOPIC, partition), traffic);
    }
    world.step();
    assert_eq!([world.shares(0), world.shares(1)], [2, 6]);
}

#[test]
fn a_group_without_spare_members_is_not_split_and_slices_max_holds() {
    assert_eq!(kinds(&standing(3, 3).plan()), []);
    let mut world = standing(1, 8);
    world.settings().slices_max = 3;
    world.step();
    world.wait(10_000);
    assert_eq!(kinds(&world.step()), []);
    assert_eq!(world.shares(0), 3);
}
