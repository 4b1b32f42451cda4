//! A seamless handover to a member whose chain has as many slices as it may have.

use super::moves::{World, slot};
use super::sharers::moves;
use crate::cursor::SliceOffset;
use crate::elastic::How;
use crate::limits::CHAIN_SLICES_MAX;
use crate::slots::SlotSet;

#[test]
fn a_receiver_whose_chain_is_full_gets_slots_by_a_revocation() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let (key, start) = (world.key(), world.position("a").offset());
    let chain = |world: &World| {
        let group = world.bench.coordinator.model().view("g");
        group.held_chain(key, "a").unwrap().1.clone()
    };
    for round in 0..u16::try_from(CHAIN_SLICES_MAX).unwrap() {
        let (tail, offset) = (chain(&world).tail().clone(), start + i64::from(round));
        let from = SliceOffset::new(Some(tail.id), offset).unwrap();
        world.read(from, &[(offset, 0)], offset + 1);
        if chain(&world).slices().len() < CHAIN_SLICES_MAX {
            world.release("a", "b", &SlotSet::from_iter([slot(round + 1)]));
        }
    }
    assert_eq!(chain(&world).slices().len(), CHAIN_SLICES_MAX);
    let left = world.slots("b");
    world.leave("b");
    world.act(&moves(key, How::Grant, None, &[("a", left.clone())]));
    world.calm();
    assert!(left.is_subset(&world.slots("a")));
}
