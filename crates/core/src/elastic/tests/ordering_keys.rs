//! `elastic.order.by`, and changes of it while a partition is split.

use super::moves::World;
use super::sibling_fixture::{BOTH, Join};

fn scheme(world: &World) -> Option<String> {
    let group = world.bench.coordinator.model().view("g");
    group
        .split_cursor(world.key())
        .map(|split| split.slot_scheme().to_string())
}

fn holds(world: &World) -> bool {
    world
        .bench
        .coordinator
        .splits_in_former_order(&world.bench.topics, "g")
        .is_empty()
}

fn ask_for(world: &mut World, order: &'static str) {
    world.bench.topics.needs_no_order = order == "none";
    world.bench.topics.order_by = if order.contains(':') { order } else { "" };
}

fn backlog() -> World {
    World::with_backlog(&["a", "b"], 4_000).by_number(1_000)
}

#[test]
fn a_split_keeps_its_ordering_key_after_a_restart() {
    let mut world = backlog();
    ask_for(&mut world, "value:/id");
    world.live(3);
    ask_for(&mut world, "key");
    world.restart();
    assert_eq!(scheme(&world).as_deref(), Some("value:/id"));
}

#[test]
fn a_new_order_holds_once_one_member_has_caught_up() {
    for (before, after) in [
        ("none", "key"),
        ("key", "header:a"),
        ("header:a", "header:b"),
        ("header:a", "key"),
    ] {
        let mut world = backlog();
        ask_for(&mut world, before);
        world.live(3);
        world.work("a", 300);
        ask_for(&mut world, "none");
        assert!(holds(&world), "any split is right under none");
        ask_for(&mut world, after);
        world.live(3);
        assert_eq!((holds(&world), scheme(&world).as_deref()), (false, Some(before)));
        let holder = ["a", "b"].into_iter().find(|name| world.slots(name).is_all());
        world.work(holder.unwrap(), 1_000);
        world.live(5);
        assert_eq!((holds(&world), scheme(&world).as_deref()), (true, Some(after)));
    }
}

#[test]
fn a_compacted_topic_is_split_only_by_its_key() {
    for (order, is_split) in [("key:/id", true), ("value:/id,key:/id", false)] {
        let mut world = backlog();
        let topic = world.key().0;
        world.bench.topics.compacted.push(topic);
        world
            .bench
            .topics
            .accepted
            .push(crate::elastic::SignKind::Compacted);
        ask_for(&mut world, order);
        world.live(3);
        assert_eq!(scheme(&world).is_some(), is_split, "{order}");
    }
}

#[test]
fn co_partitioned_topics_are_split_only_if_all_have_an_ordering_key() {
    for (others, holders) in [("", 1), (";key", 2)] {
        let mut join = Join::with_backlog(&["b"]);
        join.bench.topics.order_by = format!("{}=value:/id{others}", BOTH[0]).leak();
        join.live(3);
        assert_eq!(join.holders(), holders);
        assert_eq!(join.has_refused("has no ordering key"), holders == 1);
    }
}
