//! Members of a declared group that pause and retry while their store is down.

use super::client_fixture::Room;
use super::moves::World;
use super::planning::Log;
use super::sharers::{half, moves};
use super::steering::{at_work, fetch_at, log_offset};
use crate::elastic::{How, Mode};
use crate::group::Order;
use crate::group::tests::fixture::{Bench, classic};

/// Returns a group whose owner "a" has fetched up to offset 2,000 and paused. A backlog has grown since.
fn paused() -> World {
    let mut world = World::revoking(&["a", "b"], 2_000).by_number(5_000);
    world.fetch_at("a", 2_000);
    world.paused.push("a");
    world.live(3);
    world.bench.topics.ends.insert(world.key(), 20_000);
    world.live(60);
    world
}

/// Returns a group whose owner "a" has paused between the decision to split and its next heartbeat.
fn paused_after_decision() -> World {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.second_of(&[]);
    assert_eq!(world.kinds(), ["split"]);
    world.paused.push("a");
    world.bench.pass(8_000);
    world.live(60);
    world
}

/// Checks that "a" keeps its partition until it fetches, commits, or an operator asks for the split.
fn assert_left_alone(outage: fn() -> World) {
    let ends: [fn(&mut World); 3] = [
        |world| world.paused.clear(),
        |world| world.commit("a", log_offset(200)),
        |world| _ = world.request(Order::Split(world.key())),
    ];
    for (nth, end) in ends.into_iter().enumerate() {
        let mut world = outage();
        assert!(world.is_plain());
        assert_eq!(world.assigned_at("a"), World::new(&["a"]).assigned_at("a"));
        end(&mut world);
        world.live(2);
        assert!(!world.is_plain(), "end {nth}");
    }
}

#[test]
fn nothing_is_decided_about_a_member_that_waits() {
    assert_left_alone(paused);
}

#[test]
fn a_member_that_waits_is_not_told_of_an_earlier_decision() {
    assert_left_alone(paused_after_decision);
}

#[test]
fn a_join_is_not_held_up_by_a_member_that_waits() {
    let mut world = paused_after_decision();
    world.join("c");
    world.calm();
    assert!(!world.is_plain());
}

#[test]
fn an_operator_merges_the_slices_of_members_that_wait() {
    let commands: [fn(&mut World); 2] = [
        |world| _ = world.request(Order::Merge(world.key())),
        |world| world.bench.topics.elastic.mode = Mode::Off,
    ];
    for command in commands {
        let mut world = at_work();
        world.paused = vec!["a", "b"];
        world.live(60);
        assert_eq!(world.kinds(), ["split"]);
        command(&mut world);
        world.live(5);
        let owner = world.sole_owner();
        assert!(world.is_plain() || world.slots(&owner).is_all());
    }
}

/// Its Fetch waits for the revocation, so the revocation must not wait for a Fetch of its slice.
#[test]
fn a_member_that_has_sought_out_of_its_new_slice_is_told_of_a_move() {
    for has_sought in [false, true] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.split("a", "b");
        let before = world.position("b");
        world.bench.pass(20_000);
        world.step(|coordinator, _, _| {
            let (model, elastic) = coordinator.inner_mut().parts_mut();
            elastic.postponed.planned(model.view("g"));
        });
        world.act(&moves(world.key(), How::Regrant, Some("b"), &[("a", half(true))]));
        if has_sought {
            assert!(!world.fetch_at("b", 20_000));
        }
        world.calm();
        let group = world.bench.coordinator.model().view("g");
        let chain = group.held_chain(world.key(), "b").map(|(name, _)| name);
        assert_eq!(chain != before.slice(), has_sought);
    }
}

#[test]
fn an_eager_member_that_has_paused_one_partition_keeps_its_quiet_ones_too() {
    for (assignor, expected) in [("sticky", [true, true]), ("cooperative-sticky", [true, false])] {
        let mut room = Room::with_partitions(2);
        let [a, _] = ["a", "b"].map(|name| {
            let topics: &[&str] = if name == "a" { &["t"] } else { &[] };
            room.enter(&Bench::caller_of(name), classic("", assignor, topics))
        });
        fetch_at(&mut room.bench, "a", (room.t, 0), 0);
        for _ in 0..5 {
            room.bench.now.mono_ms += 1_000;
            fetch_at(&mut room.bench, "a", (room.t, 1), 0);
        }
        let bench = &mut room.bench;
        let snapshot = bench
            .coordinator
            .look_at(bench.now, &bench.topics, "g", &Log { end: 0 });
        let snapshot = snapshot.unwrap();
        assert_eq!(
            [0, 1].map(|partition| snapshot.may_have_paused(&a, (room.t, partition))),
            expected
        );
    }
}
