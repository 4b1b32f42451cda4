//! A member may revoke without a commit, so the broker waits for one before it asks.

use anabranch_wire::ErrorCode;

use super::client_fixture::Room;
use super::moves::World;
use super::sharers::{half, moves};
use super::steering::{fetch_at, log_offset};
use crate::elastic::How;
use crate::group::elastic::Screening;
use crate::group::step::Step;
use crate::group::tests::fixture::{Bench, classic};

/// Returns a group whose first member has committed offset 100 and is to share its only partition.
pub(super) fn about_to_split(assignor: &str) -> (Room, String) {
    let bench = Bench::new(&[("t", 1)]);
    let mut room = Room {
        t: bench.topics.id("t"),
        bench,
        tokens: 0,
    };
    let key = (room.t, 0);
    room.bench.topics.ends.insert(key, 5_000);
    let [a, b] = ["a", "b"].map(|name| room.enter(&Bench::caller_of(name), classic("", assignor, &["t"])));
    commit(&mut room, &a, 100);
    let (topics, bench) = (room.bench.topics.clone(), &mut room.bench);
    let mut step = Step::new(bench.now, &topics);
    let change = moves(key, How::Divide, Some(&a), &[(&a, half(false)), (&b, half(true))]);
    super::apply(&mut bench.coordinator, &mut step, &change);
    bench.take(step.effects);
    (room, a)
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
fn the_wait_is_bounded_and_an_eager_member_that_commits_rarely_has_none() {
    for (assignor, expected) in [("cooperative-sticky", 13), ("range", 0)] {
        let (mut room, a) = about_to_split(assignor);
        let told_after = (0..20).position(|_| {
            room.bench.now.mono_ms += 1_000;
            is_told(&mut room, &a)
        });
        assert_eq!(told_after, Some(expected));
    }
}

/// Returns a KIP-848 group in which a commits 100 records a second, is at 300, has fetched up to `fetched`, and is to share with b.
fn committing_often(fetched: i64) -> World {
    let mut world = World::uncommitted(&["a", "b"]);
    world.bench.topics.elastic.split_min_remaining = u64::MAX;
    world.bench.topics.elastic.adaptive.split_records = false;
    for offset in (50..=300).step_by(50) {
        world.bench.pass(500);
        world.commit("a", log_offset(offset));
        world.plan();
    }
    assert!(world.fetch_at("a", fetched - 1));
    world.split("a", "b");
    world
}

#[test]
fn any_member_that_commits_often_revokes_only_when_it_has_committed_what_it_has_fetched() {
    let mut world = committing_often(400);
    assert!(!world.fetch_at("a", 400));
    world.commit("a", log_offset(350));
    world.calm();
    assert!(world.is_plain());
    world.commit("a", log_offset(400));
    world.calm();
    assert_eq!(world.position("b").offset(), 400);
}

#[test]
fn it_is_not_waited_for_beyond_the_bound_or_with_more_records_than_fit_into_it() {
    let mut world = committing_often(400);
    for offset in 301..=310 {
        assert!(world.is_plain());
        world.bench.pass(500);
        world.commit("a", log_offset(offset));
        world.calm();
    }
    assert_eq!(world.position("b").offset(), 310);
    assert_eq!(committing_often(900).position("b").offset(), 300);
}

#[test]
fn it_is_not_waited_for_once_its_commits_have_stopped() {
    let mut world = committing_often(400);
    world.bench.pass(1_500);
    world.calm();
    assert_eq!(world.position("b").offset(), 300);
}
