//! Members that look up a time.

use super::moves::World;
use super::steering::{at_work, log_offset};
use crate::group::OffsetLookup;
use crate::ids::Offset;

impl World {
    fn seek_to_time(&mut self, member: &str, offset: Offset) {
        self.look_up(member, OffsetLookup::Time);
        assert!(!self.fetch_at(member, offset));
    }
}

#[test]
fn the_commit_of_a_seek_to_a_time_skips_nothing_and_marks_no_group() {
    let mut world = at_work();
    let (lowest, to) = (world.bench.committed("t", 0), world.position("a").offset() - 10);
    assert!(lowest < to);
    world.seek_to_time("a", to);
    world.commit("a", log_offset(to));
    assert_eq!(world.bench.committed("t", 0), lowest);
    assert!(!world.is_marked());
}

#[test]
fn a_log_offset_that_is_committed_while_a_split_ends_skips_nothing() {
    let mut world = at_work();
    world.seek_to_time("a", 40);
    world.commit("b", log_offset(90));
    assert_eq!(world.bench.committed("t", 0), 40);
}

#[test]
fn a_seek_to_an_earlier_time_counts_while_a_split_ends() {
    let mut world = at_work();
    world.seek_to_time("a", 60);
    world.seek_to_time("b", 40);
    assert_eq!(world.bench.committed("t", 0), 40);
    assert!(!world.is_marked());
}

#[test]
fn a_seek_to_a_time_that_is_deleted_meanwhile_moves_the_group_before_the_offset_reset() {
    let mut world = at_work();
    world.look_up("a", OffsetLookup::Time);
    world.delete_below(150);
    assert!(world.fetch_at("a", 120), "it gets OFFSET_OUT_OF_RANGE");
    world.restart();
    assert_eq!(
        world.bench.committed("t", 0),
        120,
        "the next owner resets its own offset"
    );
    assert!(!world.is_marked());
}

#[test]
fn the_commit_of_an_offset_reset_while_a_split_ends_marks_no_group() {
    let mut world = at_work();
    world.seek_to_time("a", 40);
    world.delete_below(150);
    world.commit("b", log_offset(150));
    assert_eq!(
        world.bench.committed("t", 0),
        40,
        "the next owner resets its own offset"
    );
    assert!(!world.is_marked());
}
