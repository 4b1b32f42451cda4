//! Suspending a group, and lowering the number of members that share a partition.

use anabranch_wire::ErrorCode;

use super::moves::World;
use super::steering::fetcher;
use crate::elastic::Mode;
use crate::group::Brakes;
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::tests::fixture::Bench;

impl Bench {
    fn set_suspended(&mut self, is_suspended: bool) {
        let before = self.coordinator.brakes("g");
        let settings = [(Brakes::SUSPENDED.to_owned(), is_suspended.to_string())].into();
        self.coordinator.set_brakes("g", Some(&settings));
        let effects = self
            .coordinator
            .brakes_changed(self.now, &self.topics, "g", before);
        self.take(effects);
    }
}

impl World {
    fn holder_count(&self) -> usize {
        let group = self.bench.coordinator.model().view("g");
        group
            .owners(self.key())
            .map_or(0, std::collections::BTreeSet::len)
    }
}

fn split_among(names: &[&'static str]) -> World {
    let mut world = World::with_backlog(names, 60_000).by_number(1_000);
    world.live(3);
    for (index, name) in names.iter().enumerate() {
        world.work(name, 50 * (index + 1));
    }
    assert_eq!(world.holder_count(), names.len());
    world
}

#[test]
fn a_lower_maximum_merges_a_paused_split_at_once_and_repeats_nothing() {
    let mut world = split_among(&["a", "b", "c", "d", "e"]);
    let before = world.bench.coordinator.resume_points("g", world.key());
    let bench = &mut world.bench;
    let (_, effects) = bench.coordinator.set_paused(bench.now, &bench.topics, "g", true);
    bench.take(effects);
    bench.topics.elastic.slices_max = 2;
    world.live(5);
    assert_eq!(world.holder_count(), 2);
    assert_eq!(world.bench.coordinator.resume_points("g", world.key()), before);
}

#[test]
fn a_suspended_split_keeps_its_positions_and_can_be_reset_once_all_have_revoked() {
    let mut world = split_among(&["a", "b"]);
    let before = world.bench.coordinator.resume_points("g", world.key());
    world.bench.set_suspended(true);
    assert_eq!(world.bench.commit("", -1, "t", 0, 7), ErrorCode::UnknownMemberId);
    world.join("c");
    world.live(3);
    assert_eq!(world.holder_count(), 0);
    assert_eq!(world.bench.coordinator.resume_points("g", world.key()), before);
    assert!(world.bench.commit("", -1, "t", 0, 7).is_ok());
    world.bench.set_suspended(false);
    world.calm();
    assert_eq!((world.holder_count(), world.bench.committed("t", 0)), (1, 7));
}

#[test]
fn latest_skips_nothing_and_no_offset_expires_after_a_month_without_members() {
    let mut world = super::starts::quiet();
    world.bench.set_suspended(true);
    world.calm();
    world.leave("a");
    let bench = &mut world.bench;
    bench.now.wall_ms += 30 * 86_400_000;
    assert!(
        bench
            .coordinator
            .expire(bench.now, &bench.topics)
            .changes
            .is_empty()
    );
    world.join("b");
    world.bench.set_suspended(false);
    world.calm();
    world.ask_offset("b");
    assert_eq!(world.list_end(&fetcher("b")), 1_000);
}

#[test]
fn a_member_that_joins_before_the_leader_has_reported_starts_at_the_first_known_end() {
    let mut bench = Bench::new(&[("t", 1)]);
    bench.topics.has_unknown_bounds = true;
    bench.set_suspended(true);
    let mut world = World::on(bench, &["a"]);
    let key = world.key();
    let bench = &mut world.bench;
    bench.topics.has_unknown_bounds = false;
    bench.topics.ends.insert(key, 2_000);
    let effects = bench.coordinator.bounds_known(bench.now, &bench.topics, key);
    bench.take(effects);
    bench.topics.ends.insert(key, 3_000);
    bench.set_suspended(false);
    world.calm();
    world.ask_offset("a");
    assert_eq!(world.list_end(&fetcher("a")), 2_000);
}

#[test]
fn a_group_that_gets_its_leader_back_continues_with_one_assignment() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = Consumers::new(2);
        group.add(&[protocol]);
        group.add(&[protocol]);
        (0..5).for_each(|_| group.run());
        group.bench.set_suspended(true);
        (0..5).for_each(|_| group.run());
        assert!(group.bench.coordinator.has_stopped("g"));
        group.all.iter_mut().for_each(|one| one.assignments.clear());
        group.bench.set_suspended(false);
        (0..5).for_each(|_| group.run());
        assert!(group.is_led());
        assert_eq!(group.owned().concat().len(), 2);
        for one in &group.all {
            assert_eq!(one.assignments.len(), 1, "{protocol}: {:?}", one.assignments);
        }
    }
}

#[test]
fn a_group_that_continues_in_kafka_is_assigned_nothing_unless_its_release_is_cancelled() {
    let set_returning = |world: &mut World, is_returning| {
        let bench = &mut world.bench;
        let effects = bench
            .coordinator
            .set_returning(bench.now, &bench.topics, "g", is_returning);
        bench.take(effects);
        world.calm();
    };
    let mut world = super::starts::quiet();
    // A cancelled release leaves the group as one that was taken from Kafka.
    set_returning(&mut world, true);
    set_returning(&mut world, false);
    world.bench.topics.elastic.mode = Mode::Off;
    for is_suspended in [true, false] {
        world.bench.set_suspended(is_suspended);
        world.calm();
        assert_eq!(world.holder_count(), 0);
    }
    set_returning(&mut world, false);
    assert_eq!(world.holder_count(), 1);
}
