//! Members that hold a share and do not read it, as the group sees them.

use super::moves::World;
use super::planning::Uncounted;
use crate::cursor::SliceId;
use crate::elastic::MemberState;
use crate::group::api::Connection;

impl World {
    /// So many seconds go by, in which these members fetch their shares.
    fn seconds(&mut self, seconds: u64, readers: &[&str]) {
        for _ in 0..seconds {
            for name in readers {
                let slice = self.id(name);
                let until_ms = self.bench.now.mono_ms + 500;
                let key = self.key();
                let coordinator = &mut self.bench.coordinator;
                coordinator.slice_fetched(Connection(1), key, slice, until_ms);
            }
            self.live(1);
        }
    }

    fn id(&mut self, member: &str) -> SliceId {
        self.position(member).slice().unwrap()
    }

    fn state(&mut self, member: &str) -> MemberState {
        let (now, topics) = (self.bench.now, self.bench.topics.clone());
        let look = self.bench.coordinator.look_at(now, &topics, "g", &Uncounted);
        look.unwrap().members[member].state
    }
}

/// A backlog that a and b share.
fn shared() -> World {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    world.live(2);
    assert_eq!(world.kinds(), ["split"]);
    world
}

#[test]
fn a_member_that_does_not_fetch_is_paused_and_keeps_its_assignment() {
    let mut world = shared();
    let (b, assigned_at) = (world.id("b"), world.assigned_at("b"));
    world.paused.push("b");
    world.seconds(5, &["a"]);
    assert_eq!(world.state("b"), MemberState::Busy, "it is given time");
    world.seconds(35, &["a"]);
    assert_eq!((world.id("b"), world.state("b")), (b, MemberState::Paused));
    // The other has done its part, and takes what is not read: the handover is seamless.
    while !world.work("a", 2_000).is_empty() {}
    world.seconds(20, &[]);
    let kinds = world.kinds();
    assert!(
        kinds[1..].iter().all(|kind| *kind == "steal") && kinds.len() > 1,
        "{kinds:?}"
    );
    assert!(!world.work("a", 1_000).is_empty());
    assert_eq!(world.assigned_at("b"), assigned_at);
    world.seconds(1, &["a", "b"]);
    assert_eq!(world.state("b"), MemberState::Busy);
}

#[test]
fn whoever_has_records_in_its_hands_is_left_alone() {
    let mut world = shared();
    let b = world.id("b");
    assert!(!world.hold("b", 100).is_empty());
    world.seconds(60, &["a"]);
    assert_eq!((world.id("b"), world.state("b")), (b, MemberState::Busy));
}
