//! `elastic.order=none`, and changes to and from it while a partition is split.

use anabranch_wire::slot::SlotRule;

use super::moves::World;

fn rule(world: &World) -> Option<SlotRule> {
    let group = world.bench.coordinator.model().view("g");
    group
        .split_cursor(world.key())
        .map(|split| split.slot_scheme().rule())
}

fn declared(needs_no_order: bool) -> World {
    let mut world = World::with_backlog(&["a", "b"], 4_000).by_number(1_000);
    world.bench.topics.needs_no_order = needs_no_order;
    world.live(3);
    world
}

#[test]
fn a_split_ignores_keys_also_after_a_restart() {
    let mut world = declared(true);
    world.restart();
    assert_eq!(rule(&world), Some(SlotRule::IgnoringKeys));
}

#[test]
fn when_key_order_is_needed_again_one_member_gets_all_at_once() {
    let mut world = declared(true);
    world.work("a", 300);
    world.bench.topics.needs_no_order = false;
    world.live(3);
    let holder = ["a", "b"]
        .into_iter()
        .find(|name| world.slots(name).is_all())
        .unwrap();
    world.work(holder, 1_000);
    world.live(5);
    assert_eq!(rule(&world), Some(SlotRule::ByOffset), "{:?}", world.kinds());
}

#[test]
fn a_split_by_key_goes_on_under_none_until_its_backlog_is_done() {
    let mut world = declared(false);
    world.bench.topics.needs_no_order = true;
    world.live(5);
    assert_eq!(
        (rule(&world), world.kinds()),
        (Some(SlotRule::ByOffset), vec!["split"])
    );
    for name in ["a", "b"] {
        let at = world.position(name);
        world.read(at, &[], 4_000);
        world.commit(name, super::moves::moved(at, 4_000));
    }
    world.live(5);
    let key = world.key();
    world.bench.topics.ends.insert(key, 8_000);
    world.live(4);
    assert_eq!(rule(&world), Some(SlotRule::IgnoringKeys), "{:?}", world.kinds());
}
