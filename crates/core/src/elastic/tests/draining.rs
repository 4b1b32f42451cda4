//! Java's cooperative consumer revokes without a commit, so the broker waits for one before it asks.

use anabranch_wire::ErrorCode;

use super::client_fixture::Room;
use super::moves::World;
use super::planning::Log;
use super::sharers::{half, moves};
use super::steering::{fetch_at, fetcher};
use crate::cursor::SliceOffset;
use crate::elastic::{Change, How};
use crate::group::Token;
use crate::group::elastic::Screening;
use crate::group::hooks::Hooks;
use crate::group::step::Step;
use crate::group::tests::fixture::{Bench, alive, classic, modern};
use crate::slots::SlotSet;

/// Returns a group whose first member has committed offset 100 and is to share its only partition.
pub(super) fn about_to_split(assignor: &str) -> (Room, String) {
    let (mut room, [a, b]) = with_two_members(assignor);
    share(&mut room, How::Divide, [&a, &b]);
    (room, a)
}

fn with_two_members(assignor: &str) -> (Room, [String; 2]) {
    let mut room = Room::with_partitions(1);
    room.bench.topics.ends.insert((room.t, 0), 5_000);
    let [a, b] = ["a", "b"].map(|name| room.enter(&Bench::caller_of(name), classic("", assignor, &["t"])));
    commit(&mut room, &a, 100);
    (room, [a, b])
}

/// Has `a` give half of its slots to `b`.
fn share(room: &mut Room, how: How, [a, b]: [&str; 2]) {
    let (topics, bench) = (room.bench.topics.clone(), &mut room.bench);
    let mut step = Step::new(bench.now, &topics);
    let change = moves((room.t, 0), how, Some(a), &[(a, half(false)), (b, half(true))]);
    super::apply(&mut bench.coordinator, &mut step, &change);
    bench.take(step.effects);
}

/// Gives a member all slots as one slice. Also returns a function that gives the offsets in that slice.
fn with_whole_slice(bench: Bench, member: &str) -> (World, impl Fn(i64) -> SliceOffset + use<>) {
    let mut world = World {
        bench,
        members: [].into(),
        read_last: None,
        paused: Vec::new(),
    };
    world.step(|coordinator, step, key| {
        let (model, elastic) = coordinator.inner_mut().parts_mut();
        let group = &mut model.edit(step, "g");
        assert!(elastic.ownership.make_whole_slice(group, key, member));
    });
    let group = world.bench.coordinator.model().view("g");
    let (name, _) = group.held_chain(world.key(), member).unwrap();
    (world, move |offset| SliceOffset::new(Some(name), offset).unwrap())
}

fn commit(room: &mut Room, member: &str, offset: i64) {
    let epoch = room.state(member).current.epoch;
    assert!(room.bench.commit(member, epoch, "t", 0, offset).is_ok());
}

fn is_told(room: &mut Room, member: &str) -> bool {
    room.heartbeat(&Bench::caller_of("a"), member) == ErrorCode::RebalanceInProgress
}

#[test]
fn it_gets_no_more_records_and_is_told_when_it_has_committed_all() {
    let (mut room, a) = about_to_split("cooperative-sticky");
    let screening = fetch_at(&mut room.bench, "a", (room.t, 0), 300);
    assert_eq!(screening, Screening::Withhold { shows_end: false });
    commit(&mut room, &a, 200);
    assert!(!is_told(&mut room, &a));
    commit(&mut room, &a, 300);
    assert!(is_told(&mut room, &a));
}

#[test]
fn the_wait_is_bounded_and_an_eager_member_has_none() {
    for (assignor, expected) in [("cooperative-sticky", 13), ("range", 0)] {
        let (mut room, a) = about_to_split(assignor);
        let told_after = (0..20).position(|_| {
            room.bench.now.mono_ms += 1_000;
            is_told(&mut room, &a)
        });
        assert_eq!(told_after, Some(expected));
    }
}

#[test]
fn a_member_is_waited_for_while_it_works_through_what_it_has_fetched() {
    // It has 800 records, and commits 50 every 5 s until it stops. Whether the broker restarts meanwhile.
    for (last_commit, restarts, expected_s) in [(900, false, 80), (900, true, 80), (400, false, 44)] {
        let (mut room, a) = about_to_split("cooperative-sticky");
        let told_after = (1..130).find(|second| {
            let bench = &mut room.bench;
            bench.now.mono_ms += 1_000;
            if restarts && *second == 2 {
                bench.restart();
                let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
                bench.take(effects);
            }
            if *second == 80 {
                fetch_at(bench, "a", (room.t, 0), 900);
            }
            if second % 5 == 0 {
                commit(&mut room, &a, last_commit.min(100 + second * 10));
            }
            is_told(&mut room, &a)
        });
        assert_eq!(told_after, Some(expected_s), "{last_commit} {restarts}");
    }
}

#[test]
fn a_member_whose_fetch_is_out_of_range_is_not_waited_for() {
    let (room, a) = about_to_split("cooperative-sticky");
    let (mut world, at) = with_whole_slice(room.bench, &a);
    world.read(at(100), &[(100, 5)], 101);
    let mut is_awaited = Vec::new();
    for log_start in [0, 1_000] {
        world.delete_below(log_start);
        world.fetch_at("a", at(101).to_wire());
        let (coordinator, now_ms) = (&world.bench.coordinator, world.bench.now.mono_ms);
        is_awaited.push(
            coordinator
                .elastic()
                .defers_rejoin(coordinator.model().view("g"), &a, now_ms),
        );
    }
    assert_eq!(is_awaited, [true, false]);
}

#[test]
fn a_member_that_is_too_slow_to_catch_up_in_time_is_told_at_once() {
    for (committed, expected) in [(110, true), (150, false)] {
        let (mut room, a) = about_to_split("cooperative-sticky");
        room.bench.now.mono_ms += 3_000;
        fetch_at(&mut room.bench, "a", (room.t, 0), 900);
        commit(&mut room, &a, committed);
        assert_eq!(is_told(&mut room, &a), expected, "{committed}");
    }
}

#[test]
fn a_member_whose_buffer_is_too_full_for_another_fetch_is_told_at_once_too() {
    for (committed, expected) in [(110, true), (150, false), (900, false)] {
        let (mut room, [a, b]) = with_two_members("cooperative-sticky");
        assert_eq!(fetch_at(&mut room.bench, "a", (room.t, 0), 900), Screening::Serve);
        share(&mut room, How::Divide, [&a, &b]);
        room.bench.now.mono_ms += 3_000;
        commit(&mut room, &a, committed);
        assert_eq!(is_told(&mut room, &a), expected, "{committed}");
    }
}

#[test]
fn a_long_response_counts_before_the_next_fetch_shows_its_end() {
    for (end, is_too_long) in [(700, false), (50_000, true)] {
        let (mut room, [a, b]) = with_two_members("cooperative-sticky");
        fetch_at(&mut room.bench, "a", (room.t, 0), 100);
        room.bench
            .coordinator
            .log_delivered(&fetcher("a"), (room.t, 0), 100..end);
        let bench = &room.bench;
        let limit = crate::group::RateLimit {
            records_per_second: 100,
            ahead_ms: 0,
        };
        let group = bench.coordinator.model().view("g");
        let exceeds_limit = bench.coordinator.elastic().may_have_prefetched(
            group,
            &bench.topics,
            None,
            limit,
            bench.now.mono_ms,
        );
        assert_eq!(exceeds_limit, is_too_long);
        share(&mut room, How::Divide, [&a, &b]);
        room.bench.now.mono_ms += 3_000;
        commit(&mut room, &a, 400);
        assert_eq!(is_told(&mut room, &a), is_too_long);
    }
}

#[test]
fn a_member_that_has_nothing_left_to_do_is_given_one_commit_interval() {
    let (mut room, a) = about_to_split("cooperative-sticky");
    let told_after = (0..20).position(|_| {
        fetch_at(&mut room.bench, "a", (room.t, 0), 300);
        room.bench.now.mono_ms += 1_000;
        is_told(&mut room, &a)
    });
    assert_eq!(told_after, Some(6));
}

#[test]
fn a_member_gets_no_records_after_a_long_poll_either_but_not_for_ever() {
    let (mut room, _) = about_to_split("cooperative-sticky");
    let served = [0, 30_000, 14_000, 1_000].map(|pause_ms| {
        room.bench.now.mono_ms += pause_ms;
        fetch_at(&mut room.bench, "a", (room.t, 0), 300) == Screening::Serve
    });
    assert_eq!(served, [false, false, false, true]);
}

#[test]
fn a_member_is_given_the_time_for_a_large_response() {
    // It commits 100 records every 200 ms.
    for (records, expected_ms) in [(1_200, 400), (3_000, 4_000), (9_000, 16_000)] {
        let (mut room, [a, b]) = with_two_members("cooperative-sticky");
        room.bench.topics.ends.insert((room.t, 0), 10_000);
        room.bench.topics.elastic.split_min_remaining = u64::MAX;
        room.bench.topics.elastic.steal_min_remaining = u64::MAX;
        let (mut world, at) = with_whole_slice(room.bench, &a);
        let read = Vec::from_iter((100..100 + records).map(|offset| (offset, 5)));
        world.fetch_at("a", at(100).to_wire());
        world.read(at(100), &read, 100 + records);
        let mut room = Room {
            bench: world.bench,
            ..room
        };
        let mut committed = 100;
        let mut work = |room: &mut Room| {
            room.bench.now.mono_ms += 200;
            committed = (committed + 100).min(100 + records);
            commit(room, &a, at(committed).to_wire());
        };
        for _ in 0..10 {
            work(&mut room);
            let bench = &mut room.bench;
            let log = Log { end: 10_000 };
            let (_, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, &log);
            bench.take(effects);
        }
        share(&mut room, How::Regrant, [&a, &b]);
        let polls = (1..100).find(|_| {
            work(&mut room);
            is_told(&mut room, &a)
        });
        assert_eq!(polls.map(|polls| polls * 200), Some(expected_ms), "{records}");
    }
}

#[test]
fn a_long_poll_between_join_and_sync_does_not_end_the_session_of_a_connected_member() {
    for (assignor, stays) in [("cooperative-sticky", true), ("range", false)] {
        let (mut room, [a, b]) = with_two_members(assignor);
        share(&mut room, How::Divide, [&a, &b]);
        let request = classic(&a, assignor, &["t"]);
        let bench = &mut room.bench;
        let effects = bench.coordinator.join(
            bench.now,
            &bench.topics,
            [9; 16],
            Token(9),
            &Bench::caller_of("a"),
            &request,
        );
        bench.take(effects);
        let mut is_member_after = |ms: i32| {
            for _ in 0..=ms / 1_000 {
                room.bench.pass(1_000);
                room.enter(&Bench::caller_of("b"), classic(&b, assignor, &["t"]));
            }
            room.bench.coordinator.is_member("g", &a)
        };
        assert_eq!(is_member_after(request.session_timeout_ms), stays);
        assert!(!is_member_after(request.rebalance_timeout_ms));
    }
}

#[test]
fn an_eager_listener_is_told_of_a_planned_move_only_after_its_last_batch() {
    let (mut room, [a, b]) = with_two_members("range");
    for offset in [140, 180, 220] {
        room.bench.now.mono_ms += 1_000;
        commit(&mut room, &a, offset);
    }
    let (model, elastic) = room.bench.coordinator.inner_mut().parts_mut();
    elastic.postponed.planned(model.view("g"));
    share(&mut room, How::Divide, [&a, &b]);
    fetch_at(&mut room.bench, "a", (room.t, 0), 260);
    for second in 0..60 {
        assert!(!is_told(&mut room, &a), "second {second}");
        room.bench.now.mono_ms += 1_000;
    }
    commit(&mut room, &a, 260);
    assert!(is_told(&mut room, &a));
}

/// Has the planner make a change.
fn plan(bench: &mut Bench, change: &Change) {
    let (model, elastic) = bench.coordinator.inner_mut().parts_mut();
    elastic.postponed.planned(model.view("g"));
    let topics = bench.topics.clone();
    let mut step = Step::new(bench.now, &topics);
    super::apply(&mut bench.coordinator, &mut step, change);
    bench.take(step.effects);
}

#[test]
fn a_whole_partition_that_moves_is_drained_and_one_that_stays_is_served() {
    let mut room = Room::with_partitions(4);
    let enter = |room: &mut Room, name: &str, id: &str| {
        room.enter(&Bench::caller_of(name), classic(id, "cooperative-sticky", &["t"]))
    };
    let a = enter(&mut room, "a", "");
    for partition in 0..4 {
        room.bench.topics.ends.insert((room.t, partition), 5_000);
    }
    commit(&mut room, &a, 100);
    let b = enter(&mut room, "b", "");
    // A join takes partitions as on Kafka.
    assert!(is_told(&mut room, &a));
    for (name, id) in [("a", &a), ("a", &a), ("b", &b)] {
        enter(&mut room, name, id);
    }
    assert_eq!(
        Vec::from_iter(room.state(&a).current.assigned[&room.t].keys()),
        [&0, &1]
    );
    let change = moves((room.t, 0), How::Assign, Some(&a), &[(&b, SlotSet::all())]);
    plan(&mut room.bench, &change);
    let screening = fetch_at(&mut room.bench, "a", (room.t, 0), 300);
    assert_eq!(screening, Screening::Withhold { shows_end: false });
    assert_eq!(fetch_at(&mut room.bench, "a", (room.t, 1), 0), Screening::Serve);
    commit(&mut room, &a, 200);
    assert!(!is_told(&mut room, &a));
    commit(&mut room, &a, 300);
    assert!(is_told(&mut room, &a));
}

#[test]
fn a_listener_of_the_consumer_protocol_is_told_of_a_planned_move_only_after_its_last_batch() {
    let mut bench = Bench::new(&[("t", 1)]);
    let tp = (bench.topics.id("t"), 0);
    bench.topics.ends.insert(tp, 5_000);
    let [mut epoch, _] = ["a", "b"].map(|name| bench.consumer(&modern(name, &["t"])).unwrap().member_epoch);
    let mut is_told = |bench: &mut Bench, committed| {
        bench.now.mono_ms += 1_000;
        assert!(bench.commit("a", epoch, "t", 0, committed).is_ok());
        epoch = bench.consumer(&alive("a", epoch, None)).unwrap().member_epoch;
        let state = bench.coordinator.model().view("g").member("a").unwrap();
        !state.current.revoking.is_empty()
    };
    for offset in [100, 140, 180] {
        assert!(!is_told(&mut bench, offset));
    }
    plan(
        &mut bench,
        &moves(
            tp,
            How::Divide,
            Some("a"),
            &[("a", half(false)), ("b", half(true))],
        ),
    );
    assert_eq!(
        fetch_at(&mut bench, "a", tp, 260),
        Screening::Withhold { shows_end: false }
    );
    assert!(!is_told(&mut bench, 220));
    assert!(is_told(&mut bench, 260));
}
