//! Suspending a group, and lowering the number of members that share a partition.

use anabranch_wire::ErrorCode;

use super::moves::World;
use super::steering::fetcher;
use crate::group::Brakes;

impl World {
    fn set_suspended(&mut self, is_suspended: bool) {
        let bench = &mut self.bench;
        let before = bench.coordinator.brakes("g");
        let settings = [(Brakes::SUSPENDED.to_owned(), is_suspended.to_string())].into();
        bench.coordinator.set_brakes("g", Some(&settings));
        let effects = bench
            .coordinator
            .brakes_changed(bench.now, &bench.topics, "g", before);
        bench.take(effects);
    }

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
    world.set_suspended(true);
    assert_eq!(world.bench.commit("", -1, "t", 0, 7), ErrorCode::UnknownMemberId);
    world.join("c");
    world.live(3);
    assert_eq!(world.holder_count(), 0);
    assert_eq!(world.bench.coordinator.resume_points("g", world.key()), before);
    assert!(world.bench.commit("", -1, "t", 0, 7).is_ok());
    world.set_suspended(false);
    world.calm();
    assert_eq!((world.holder_count(), world.bench.committed("t", 0)), (1, 7));
}

#[test]
fn latest_skips_nothing_and_no_offset_expires_after_a_month_without_members() {
    let mut world = super::starts::quiet();
    world.set_suspended(true);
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
    world.set_suspended(false);
    world.calm();
    world.ask_offset("b");
    assert_eq!(world.list_end(&fetcher("b")), 1_000);
}
