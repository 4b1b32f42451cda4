//! An operator's requests to split and to merge.

use super::moves::World;
use super::planning::Log;
use crate::elastic::{Mode, Outcome};
use crate::group::{Order, Ordered};

impl World {
    /// Makes a request, and lets the members follow.
    pub(super) fn request(&mut self, order: Order) -> Ordered {
        let log = Log { end: self.end() };
        let bench = &mut self.bench;
        let (ordered, effects) = bench
            .coordinator
            .order(bench.now, &bench.topics, "g", &log, (order, false));
        bench.take(effects);
        self.calm();
        ordered.unwrap()
    }
}

#[test]
fn a_partition_without_a_backlog_is_split_evenly_and_stays_so() {
    let mut world = World::with_backlog(&["a", "b", "c", "d"], 100);
    let decisions = world.request(Order::Split(world.key())).decisions;
    assert_eq!(decisions.len(), 1);
    let sentence = decisions[0].sentence();
    assert!(
        sentence.starts_with("split t-0 into 4 even parts at an operator's request"),
        "{sentence}"
    );
    assert_eq!(
        decisions[0].replay(),
        Some(Outcome::Change(decisions[0].change.clone()))
    );
    world.live(10);
    for member in ["a", "b", "c", "d"] {
        assert_eq!(world.slots(member).len(), 1_024);
        assert_eq!(world.position(member).offset(), 100);
    }
    assert_eq!(world.request(Order::Split(world.key())).decisions, []);
    world.join("e");
    world.request(Order::Split(world.key()));
    assert_eq!(world.slots("e").len(), 512);
}

#[test]
fn a_split_without_a_backlog_needs_the_mode_and_a_commit() {
    let mut off = World::with_backlog(&["a", "b"], 100);
    off.bench.topics.elastic.mode = Mode::Off;
    let uncommitted = World::uncommitted(&["a", "b"]);
    for (mut world, words) in [(off, "elastic.mode is off"), (uncommitted, "committed no offset")] {
        let ordered = world.request(Order::Split(world.key()));
        assert_eq!(ordered.decisions, []);
        let sentence = ordered.refusals[0].sentence();
        assert!(sentence.contains(words), "{sentence}");
    }
}

#[test]
fn a_merge_is_made_although_a_member_that_has_caught_up_could_steal() {
    let mut world = World::with_backlog(&["a", "b"], 600);
    world.bench.topics.elastic.handover = crate::elastic::Handover::Revoke;
    world.split("a", "b");
    world.work("b", 600);
    assert_eq!(world.request(Order::Merge(world.key())).refusals, []);
    assert_eq!(world.kinds(), ["fold"]);
}
