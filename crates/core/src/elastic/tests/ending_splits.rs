//! Members that leave, join or lag behind while a split is ending.

use super::moves::World;
use super::sharers::{half, moves};
use crate::cursor::SliceOffset;
use crate::elastic::{Handover, How};
use crate::group::tests::fixture::alive;
use crate::group::{ConsumerHeartbeat, GroupChange, OffsetLookup};
use crate::slots::SlotSet;

impl World {
    /// Lets all members but one heartbeat until nothing changes any more.
    fn calm_without(&mut self, name: &'static str) {
        let absent = self.members.remove(name).unwrap();
        self.calm();
        self.members.insert(name, absent);
    }

    fn owners(&self) -> Vec<&str> {
        let owners = self.bench.coordinator.model().view("g").owners(self.key());
        owners.into_iter().flatten().map(String::as_str).collect()
    }
}

/// Returns a split between "a" and "b" that a seek of "b" to offset 40 has ended. Neither has heard of that, and "a"
/// is to get the partition.
fn after_seek(names: &[&'static str]) -> World {
    let mut world = World::new(names);
    world.bench.topics.elastic.handover = Handover::Revoke;
    world.split("a", "b");
    world.poll();
    world.look_up("b", OffsetLookup::Time);
    assert!(!world.fetch_at("b", 40));
    world
}

#[test]
fn another_owner_gets_the_partition_whole_if_the_receiver_leaves() {
    let mut world = after_seek(&["a", "b"]);
    world.leave("a");
    world.calm();
    assert!(world.slots("b").is_all());
    assert_eq!(world.position("b").offset(), 40);
}

#[test]
fn another_owner_gets_the_partition_whole_if_the_receiver_unsubscribes() {
    let mut world = after_seek(&["a", "b"]);
    let request = ConsumerHeartbeat {
        topic_names: Some(vec!["other".to_owned()]),
        ..alive("a", world.members["a"].member_epoch, None)
    };
    let response = world.bench.consumer(&request).unwrap();
    world.members.insert("a", response);
    world.calm_without("a");
    assert!(world.slots("b").is_empty(), "not before a has revoked");
    world.calm();
    assert!(world.slots("b").is_all());
}

#[test]
fn a_marked_group_goes_on_if_the_receiver_leaves() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    world.commit("b", SliceOffset::new(None, 40).unwrap());
    world.leave("a");
    world.calm();
    assert!(world.is_marked() && world.is_plain());
    assert_eq!(world.owners(), ["b"]);
}

#[test]
fn an_owner_that_a_crash_left_unlisted_gets_the_partition_whole() {
    let mut world = after_seek(&["a", "b"]);
    world.step(|coordinator, step, (topic, partition)| {
        let change = GroupChange::Shared {
            group: "g".to_owned(),
            topic,
            partition,
            sharers: [].into(),
        };
        coordinator.inner_mut().parts_mut().0.record(step, change);
    });
    world.restart();
    world.plan();
    assert!(
        world
            .bench
            .coordinator
            .model()
            .view("g")
            .sharers(world.key())
            .is_some()
    );
    world.calm();
    assert!(world.slots("a").is_all() || world.slots("b").is_all());
}

#[test]
fn no_slot_is_granted_while_an_owner_without_a_chain_has_not_revoked() {
    let mut world = after_seek(&["a", "b", "c"]);
    world.act(&moves(world.key(), How::Grant, None, &[("c", half(true))]));
    world.calm_without("b");
    assert_eq!(world.owners(), ["b"]);
    world.calm();
    assert_eq!((world.slots("a"), world.slots("c")), (half(false), half(true)));
}

#[test]
fn an_owner_without_a_chain_revokes_before_anybody_gets_slots_although_it_gets_some_too() {
    let mut world = after_seek(&["a", "b"]);
    world.act(&moves(world.key(), How::Grant, None, &[("b", half(true))]));
    world.calm_without("b");
    assert_eq!(world.slots("a"), SlotSet::empty());
    world.calm();
    assert_eq!((world.slots("a"), world.slots("b")), (half(false), half(true)));
}

#[test]
fn owners_without_a_chain_read_no_log_offsets_after_a_restart() {
    let mut world = after_seek(&["a", "b"]);
    world.restart();
    assert!(!world.fetch_at("a", 40) && !world.fetch_at("b", 40));
}

#[test]
fn offsets_do_not_fall_if_the_broker_restarts_after_a_seek() {
    let mut world = after_seek(&["a", "b"]);
    world.restart();
    world.calm();
    assert!(world.position("a").slice().is_some());
}

#[test]
fn no_offset_falls_when_a_group_without_an_order_is_disabled() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.bench.topics.needs_no_order = true;
    world.live(5);
    let before = ["a", "b"].map(|name| world.position(name).to_wire());
    world.disable();
    world.live(120);
    let [owner] = world.owners()[..] else {
        panic!("{:?}", world.owners());
    };
    let owner = owner.to_owned();
    let at = world.position(&owner).to_wire();
    assert!(before.iter().all(|offset| at >= *offset), "{before:?}, {at}");
}

#[test]
fn a_group_that_is_disabled_while_it_is_suspended_continues_at_one_member() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.live(5);
    assert_eq!(world.owners().len(), 2);
    world.bench.set_suspended(true);
    world.live(5);
    world.disable();
    world.live(5);
    world.bench.set_suspended(false);
    for _ in 0..10 {
        world.calm();
        assert_eq!(world.owners().len(), 1);
        world.live(1);
    }
}
