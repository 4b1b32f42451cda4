//! From commits to a split by remaining time.

use super::moves::World;
use crate::cursor::SliceOffset;
use crate::ids::Offset;

impl World {
    fn commit_unsplit(&mut self, offset: Offset) {
        self.commit("a", SliceOffset::new(None, offset).unwrap());
    }
}

#[test]
fn jobs_of_two_seconds_are_split_after_two_commits() {
    let mut world = World::revoking(&["a", "b", "c"], 300);
    for done in 1..=2 {
        world.live(2);
        world.commit_unsplit(100 + done);
    }
    world.live(2);
    assert_eq!(world.kinds(), ["split"]);
    assert!(["a", "b", "c"].iter().all(|name| !world.slots(name).is_empty()));
}

#[test]
fn a_member_is_measured_before_the_first_newcomer_joins() {
    let mut world = World::revoking(&["a"], 120);
    for done in 1..=2 {
        world.bench.pass(5_000);
        world.commit_unsplit(100 + done);
    }
    world.join("b");
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn a_trickle_with_rare_commits_is_not_split_and_neither_is_a_burst_in_it() {
    let mut world = World::revoking(&["a", "b"], 100);
    for second in 1..=100 {
        let (key, end) = (world.key(), world.end() + if second == 65 { 500 } else { 1 });
        world.bench.topics.ends.insert(key, end);
        if second % 20 == 0 {
            world.commit_unsplit(end - 1);
        }
        world.live(1);
    }
    assert_eq!(world.kinds(), Vec::<&str>::new());
}
