//! Groups that a split or a move would not help.

use super::moves::World;
use super::planning::Log;
use super::steering::poll;
use crate::cursor::SliceOffset;
use crate::group::InheritedOffsets;
use crate::group::tests::fixture::{Bench, fetch, t};
use crate::ids::Offset;

impl World {
    fn produce(&mut self, records: Offset) {
        let (key, end) = (self.key(), self.end());
        self.bench.topics.ends.insert(key, end + records);
    }

    fn commit_at(&mut self, member: &str, offset: Offset) {
        self.commit(member, SliceOffset::new(None, offset).unwrap());
    }
}

#[test]
fn a_sink_is_not_split_before_its_commit_interval_is_known() {
    let mut world = World::uncommitted(&["a", "b"]);
    world.commit_at("a", 1_000);
    world.live(5);
    for second in 1..=90 {
        world.produce(70);
        world.live(1);
        if second % 30 == 0 && world.is_plain() {
            world.commit_at("a", world.end());
        }
    }
    assert_eq!(world.kinds(), [""; 0]);
}

/// A group that waits gets a burst, of which its owner does 1,000 records a second and commits every 5 s.
fn is_burst_split(records: Offset) -> bool {
    let mut world = World::revoking(&["a", "b"], 100);
    world.live(5);
    world.produce(records);
    for second in 1..=10 {
        world.live(1);
        if second % 5 == 0 && world.is_plain() {
            world.commit_at("a", 100 + records.min(second * 1_000));
        }
    }
    !world.kinds().is_empty()
}

#[test]
fn a_burst_is_split_only_if_its_owner_needs_long() {
    assert_eq!([9_000, 60_000].map(is_burst_split), [false, true]);
}

#[test]
fn members_that_commit_at_different_moments_keep_their_partitions() {
    let mut world = World::on(Bench::new(&[("t", 6)]), &["a", "b"]);
    let topic = world.key().0;
    let owned = |world: &World, member| {
        let view = world.bench.coordinator.model().view("g");
        Vec::from_iter((0..6).filter(|partition| view.is_owner((topic, *partition), member)))
    };
    let before = owned(&world, "a");
    let asked = fetch(
        Some("b"),
        world.members["b"].member_epoch,
        Some(vec![(t(), owned(&world, "b"))]),
    );
    let bench = &mut world.bench;
    let (_, effects) = bench.coordinator.fetch(
        bench.now,
        &bench.topics,
        &Bench::caller_of("b"),
        &asked,
        &InheritedOffsets::new(),
    );
    bench.take(effects);
    for second in 1..=60 {
        let end = 1_000 + second * 700;
        world.beat();
        world.bench.pass(1_000);
        world
            .bench
            .topics
            .ends
            .extend((0..6).map(|partition| ((topic, partition), end)));
        for (member, moment) in [("a", 1), ("b", 2)] {
            let epoch = world.members[member].member_epoch;
            for partition in owned(&world, member).into_iter().filter(|_| second % 5 == moment) {
                assert!(world.bench.commit(member, epoch, "t", partition, end - 5).is_ok());
            }
        }
        let bench = &mut world.bench;
        poll(bench, &[]);
        let (_, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, &Log { end });
        bench.take(effects);
    }
    assert_eq!((world.kinds(), owned(&world, "a")), (vec![], before));
}

#[test]
fn a_standby_whose_connection_has_closed_gets_no_keys() {
    let mut world = World::with_backlog(&["a", "b"], 10_000);
    world
        .bench
        .coordinator
        .connection_closed(Bench::caller_of("b").connection);
    for _ in 0..3 {
        world.bench.pass(1_000);
        world.plan();
    }
    assert_eq!(world.kinds(), [""; 0]);
    world.live(2);
    assert_eq!(world.kinds(), ["split"], "it is back");
}

/// Two members that do 10 records a second each work off a backlog, and then get `rate` records a second.
fn merges_under_a_stream(rate: Offset) -> bool {
    let mut world = World::with_backlog(&["a", "b"], 300);
    world.bench.topics.elastic.merge_delay_ms = 15_000;
    // These members reserve their records without a Fetch.
    world.bench.topics.elastic.watchdog_fetch_ms = 600_000;
    world.split("a", "b");
    for second in 0..60 {
        for member in ["a", "b"] {
            world.work(member, 10);
        }
        world.produce(if second < 12 { 0 } else { rate });
        world.live(1);
        if world.kinds().contains(&"fold") {
            return true;
        }
    }
    false
}

#[test]
fn slices_merge_under_a_stream_that_one_member_has_time_for() {
    assert!(merges_under_a_stream(3));
    assert!(!merges_under_a_stream(12));
}

/// As [`merges_under_a_stream`], but the broker restarts between the backlog and the stream.
fn merges_after_a_restart(rate: Offset) -> bool {
    let mut world = World::revoking(&["a", "b"], 700);
    world.bench.topics.elastic.watchdog_fetch_ms = 600_000;
    for second in 1..=30 {
        if world.kinds().is_empty() {
            world.commit_at("a", 100 + 10 * second);
            world.live(1);
        }
    }
    world.live(3);
    assert_eq!(world.kinds(), ["split"]);
    for second in 0..100 {
        if second == 45 {
            world.restart();
            world.recall(&[]);
            world.beat();
            world.bench.topics.elastic.merge_delay_ms = 15_000;
        }
        for member in ["a", "b"] {
            world.work(member, 10);
        }
        world.produce(if second < 45 { 0 } else { rate });
        world.live(1);
        if world.kinds().contains(&"fold") {
            return true;
        }
    }
    false
}

#[test]
fn slices_merge_by_the_speed_that_was_measured_before_a_restart() {
    assert_eq!([3, 12].map(merges_after_a_restart), [true, false]);
}
