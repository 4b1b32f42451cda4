//! Seeks that meet a move of slots must skip no records that the application would have got on Kafka.

use super::moves::{World, moved};
use super::sharers::{half, moves};
use super::steering::log_offset;
use crate::elastic::How;

#[test]
fn a_step_back_skips_nothing_of_the_slots_that_its_member_has_just_gained() {
    for has_committed in [false, true] {
        let mut world = World::new(&["a", "b"]);
        world.split("a", "b");
        let a = world.position("a");
        world.read(a, &[(150, 5), (700, 5)], 701);
        world.commit("a", moved(a, if has_committed { 701 } else { 151 }));
        world.leave("b");
        world.live(1);
        assert!(world.slots("a").is_all(), "its newest slice starts at 100");
        world.commit("a", log_offset(400));
        assert_eq!(world.bench.committed("t", 0), 100);
    }
}

/// Lets a member seek to the end on assignment and commit that. Returns its position afterwards.
fn seek_to_end(world: &mut World, member: &str) -> i64 {
    let end = moved(world.position(member), world.end());
    world.commit(member, end);
    world.position(member).offset()
}

#[test]
fn a_seek_to_the_end_skips_nothing_if_the_only_reader_left_before_the_receivers_got_their_slices() {
    let mut world = World::new(&["a", "b", "c"]);
    let few = half(true).iter().take(8).collect();
    let parts = [("a", half(false)), ("b", half(true).difference(&few)), ("c", few)];
    world.act(&moves(world.key(), How::Divide, Some("a"), &parts));
    let late = world.members.split_off("b");
    world.calm();
    assert!(!world.is_plain() && world.slots("b").is_empty());
    world.leave("a");
    world.members.extend(late);
    world.calm();
    assert_eq!(seek_to_end(&mut world, "b"), 100);
}

/// Returns a split partition whose members have all left, and that "c" has got whole since.
fn restarted_group() -> World {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let a = world.position("a");
    world.read(a, &[(150, 5)], 151);
    world.commit("a", moved(a, 151));
    world.leave("a");
    world.leave("b");
    world.join("c");
    world.calm();
    world
}

#[test]
fn in_a_restarted_group_the_first_owner_may_seek_to_the_end_and_the_receiver_of_a_release_may_not() {
    assert_eq!(seek_to_end(&mut restarted_group(), "c"), 1_000);

    let mut world = restarted_group();
    world.join("d");
    world.release("c", "d", &half(true));
    world.calm();
    assert_eq!(seek_to_end(&mut world, "d"), 100);
}
