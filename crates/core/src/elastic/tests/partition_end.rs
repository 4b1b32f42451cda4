//! When an empty Fetch response shows a member the end of a split partition.

use super::moves::{World, moved};
use crate::cursor::SliceOffset;
use crate::group::elastic::SliceFetch;
use crate::ids::Offset;

impl World {
    /// Searches a slice from `at` up to `to`, and finds no record.
    pub(super) fn search(&mut self, at: SliceOffset, to: Offset) {
        let (key, bench) = (self.key(), &mut self.bench);
        let SliceFetch::Read(read) = bench.coordinator.locate_slice(key, at) else {
            panic!("{at:?} cannot be read");
        };
        bench
            .coordinator
            .note_searched(bench.now, &bench.topics, "g", key, &read.plan, to);
    }

    fn shows_end(&self, at: SliceOffset) -> bool {
        let (key, coordinator) = (self.key(), &self.bench.coordinator);
        coordinator.slice_shows_end(key, at, &coordinator.locate_slice(key, at), self.end())
    }
}

/// Returns a split in which "a" has fetched all its records and "b" one of its own, with their fetch offsets.
fn one_ahead() -> (World, SliceOffset, SliceOffset) {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let (a, b) = (world.position("a"), world.position("b"));
    world.read(a, &[(999, 5)], 1_000);
    world.read(b, &[(200, 4_000)], 201);
    (world, moved(a, 1_000), moved(b, 201))
}

#[test]
fn the_end_is_shown_when_all_slices_are_delivered_and_needs_no_commit() {
    let (mut world, a, b) = one_ahead();
    assert!(!world.shows_end(a) && !world.shows_end(b));
    world.search(b, 1_000);
    assert!(world.shows_end(a) && world.shows_end(b));
    assert!(!world.shows_end(moved(b, 100)), "it went back");
    let key = world.key();
    world.bench.topics.ends.insert(key, 1_001);
    world.search(a, 1_001);
    assert!(!world.shows_end(a), "the new record may be of the other slice");
}

#[test]
fn a_restart_does_not_make_the_records_of_another_slice_count_as_delivered() {
    let (mut world, a, b) = one_ahead();
    world.restart();
    world.recall(&[(200, 4_000), (600, 4_000), (999, 5)]);
    world.search(a, 1_000);
    assert!(!world.shows_end(a), "nobody has fetched the record at 600");
    world.read(b, &[(600, 4_000)], 1_000);
    world.search(moved(b, 1_000), 1_000);
    assert!(world.shows_end(a));
}

#[test]
fn records_of_slots_without_an_owner_hide_the_end() {
    let (mut world, a, b) = one_ahead();
    world.search(b, 1_000);
    world.leave("b");
    assert!(!world.shows_end(a), "the record at 200 is uncommitted");
    assert!(!world.shows_end(b), "a slice that is over has no end to show");
}

#[test]
fn a_member_that_leaves_at_the_end_does_not_hide_it() {
    let (mut world, a, b) = one_ahead();
    world.search(b, 1_000);
    world.commit("b", b);
    world.leave("b");
    assert!(world.shows_end(a));
}

#[test]
fn a_member_that_skips_to_the_end_has_nothing_more_to_fetch() {
    let (mut world, a, b) = one_ahead();
    world.search(moved(b, 1_000), 1_000);
    assert!(world.shows_end(a));
}
