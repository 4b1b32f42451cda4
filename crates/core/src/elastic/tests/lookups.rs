//! Members that look up a time or an end offset.

use super::moves::World;
use super::steering::{at_work, fetcher, log_offset};
use crate::group::OffsetLookup;
use crate::ids::Offset;

impl World {
    fn seek_to_time(&mut self, member: &str, offset: Offset) {
        self.look_up(member, OffsetLookup::Time(20_000));
        assert!(!self.fetch_at(member, offset));
    }

    fn note_end_and_disconnect(&mut self, member: &str) {
        self.look_up(member, OffsetLookup::End(20_000));
        let connection = fetcher(member).connection;
        self.bench.coordinator.connection_closed(connection);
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
    world.look_up("a", OffsetLookup::Time(20_000));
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

#[test]
fn a_noted_end_offset_outlasts_its_connection_until_it_is_looked_up_again() {
    for is_closed_again in [false, true] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.note_end_and_disconnect("a");
        world.live(5);
        assert!(world.is_plain());
        if is_closed_again {
            world.note_end_and_disconnect("a");
        } else {
            world.look_up("a", OffsetLookup::End(20_000));
            world.look_up("a", OffsetLookup::End(20_000));
        }
        world.live(1);
        assert_eq!(world.kinds(), ["split"]);
    }
}

#[test]
fn an_end_offset_that_is_looked_up_once_after_each_join_is_noted() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.look_up("b", OffsetLookup::End(20_000));
    world.leave("b");
    world.join("b");
    world.look_up("b", OffsetLookup::End(20_000));
    world.live(5);
    assert!(world.is_plain());
    world.look_up("b", OffsetLookup::End(20_000));
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn an_end_offset_that_is_looked_up_once_at_each_assignment_is_noted() {
    let mut world = World::revoking(&["a", "b", "c"], 20_000);
    world.look_up("b", OffsetLookup::End(20_000));
    world.leave("a");
    world.calm();
    world.position("b");
    world.look_up("b", OffsetLookup::End(20_000));
    world.live(5);
    assert!(world.is_plain());
    world.look_up("b", OffsetLookup::End(20_000));
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn a_noted_end_offset_outlasts_its_connection_while_the_partition_has_no_owner() {
    let mut world = World::uncommitted(&["a", "b", "c"]);
    let key = world.key();
    world.bench.topics.ends.insert(key, 20_000);
    world.leave("a");
    world.note_end_and_disconnect("c");
    world.calm();
    world.commit("b", log_offset(100));
    world.position("b");
    world.live(5);
    assert!(world.is_plain());
    world.note_end_and_disconnect("c");
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}
