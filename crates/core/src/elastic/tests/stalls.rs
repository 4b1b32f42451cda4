//! A newcomer beside a member that is stalled.

use super::moves::World;
use crate::elastic::Handover;
use crate::group::tests::fixture::Bench;

/// Two members share a backlog and commit every second. Then "a", which has more left, stalls with records in work.
fn with_a_stalled(handover: Handover) -> World {
    let mut world = World::with_backlog(&["a", "b"], 60_000).by_number(1_000);
    world.bench.topics.elastic.handover = handover;
    world.live(2);
    for _ in 0..3 {
        world.live(1);
        world.work("a", 100);
        world.work("b", 600);
    }
    world.hold("a", 5_000);
    world
}

impl World {
    fn seconds_without_a(&mut self, seconds: u64) {
        let others: Vec<&'static str> = self.members.keys().copied().filter(|name| *name != "a").collect();
        for _ in 0..seconds {
            self.second_of(&others);
            self.work("b", 200);
        }
    }
}

#[test]
fn a_newcomer_is_served_by_the_member_that_works() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let mut world = with_a_stalled(handover);
        world.seconds_without_a(3);
        let of_a = world.slots("a");
        world.join("c");
        world.seconds_without_a(3);
        assert!(!world.slots("c").is_empty(), "{handover:?}");
        assert_eq!(world.slots("a"), of_a, "{handover:?}");
    }
}

#[test]
fn a_stall_that_shows_only_after_the_decision_holds_up_only_its_own_slots() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let mut world = with_a_stalled(handover);
        let (of_a, of_b) = (world.slots("a"), world.slots("b"));
        world.join("c");
        world.plan();
        assert_eq!(world.kinds(), ["split", "split"]);
        world.seconds_without_a(5);
        assert!(!world.slots("c").is_disjoint(&of_b), "{handover:?}");
        assert!(world.slots("c").is_disjoint(&of_a), "{handover:?}");
        // The first move is still made once its source goes on.
        world.work("a", 12_000);
        world.live(2);
        assert!(!world.slots("c").is_disjoint(&of_a), "{handover:?}");
        assert_eq!(world.kinds(), ["split", "split", "split"], "{handover:?}");
    }
}

#[test]
fn an_owner_that_commits_nothing_is_not_stalled_while_a_quota_delays_its_fetches() {
    let mut world = World::with_backlog(&["a"], 60_000);
    let is_stalled = |world: &mut World| super::claims::metadata(world).members["a"].progress.is_stalled;
    for _ in 0..30 {
        world
            .bench
            .coordinator
            .fetch_delayed(world.bench.now, &Bench::caller(), 0);
        world.live(1);
        assert!(!is_stalled(&mut world));
    }
    world.live(10);
    assert!(is_stalled(&mut world));
}
