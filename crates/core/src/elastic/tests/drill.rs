//! What the coordinator does and counts in a drill.

use anabranch_wire::ErrorCode;

use super::moves::{World, moved};
use crate::elastic::Handover;
use crate::group::Order;
use crate::group::elastic::{DrillAction, DrillReport, SliceFetch};

impl World {
    fn drill(&mut self, action: DrillAction<'_>) -> DrillReport {
        let bench = &mut self.bench;
        let (report, effects) = bench.coordinator.drill(bench.now, &bench.topics, "g", action);
        bench.take(effects);
        self.live(3);
        report
    }

    /// Returns a declared group of `a` and `b` with a backlog, which a drill has split.
    fn drilled() -> Self {
        let mut world = Self::with_backlog(&["a", "b"], 5_000);
        world.bench.topics.elastic.handover = Handover::Revoke;
        world.drill(DrillAction::Begin {
            order: None,
            connector: None,
        });
        assert!(world.is_plain(), "the planner leaves the backlog to the drill");
        world.request(Order::Split(world.key()));
        world
    }

    fn is_held_back(&mut self, member: &str) -> bool {
        let at = self.position(member);
        matches!(
            self.bench.coordinator.locate_slice(self.key(), at),
            SliceFetch::Full(_)
        )
    }
}

#[test]
fn one_member_is_held_back_and_hands_half_of_its_slots_over() {
    let mut world = World::drilled();
    for ending in [DrillAction::Resume, DrillAction::End] {
        world.drill(DrillAction::Hold("a"));
        assert!(world.is_held_back("a") && !world.is_held_back("b"));
        world.drill(ending);
        assert!(!world.is_held_back("a"));
    }
    assert!(world.drill(DrillAction::HandOver("a")).members["a"].is_moving);
    assert_eq!(world.slots("b").len(), 3_072);
    assert!(!world.drill(DrillAction::Watch).members["a"].is_moving);
}

#[test]
fn only_the_records_of_a_rejected_commit_come_again_under_a_new_id() {
    let mut world = World::drilled();
    world.work("a", 10);
    world.drill(DrillAction::FailCommits);
    let first = world.position("a");
    let records = world.hold("a", 5);
    let epoch = world.members["a"].member_epoch;
    let next = moved(first, records[4] + 1).to_wire();
    assert_eq!(
        world.bench.commit("a", epoch, "t", 0, next),
        ErrorCode::RebalanceInProgress
    );
    world.drill(DrillAction::Reassign);
    assert!(world.position("a").slice() > first.slice());
    assert_eq!(world.work("a", 8)[..5], records);
    let report = world.drill(DrillAction::Watch);
    assert_eq!((report.redelivered, report.rejected_commits), (5, 1));
    assert_eq!(report.members["a"].failed_commits, 0);
}

#[test]
fn a_commit_that_fails_by_itself_is_reported_unless_a_rebalance_has_only_overtaken_it() {
    let mut world = World::drilled();
    let own = world.position("a").to_wire();
    assert_eq!(
        world.bench.commit("a", 1, "t", 0, own),
        ErrorCode::StaleMemberEpoch
    );
    assert_eq!(world.drill(DrillAction::Watch).overtaken_commits, 1);
    let foreign = world.position("b").to_wire();
    world
        .bench
        .commit("a", world.members["a"].member_epoch, "t", 0, foreign);
    let member = &world.drill(DrillAction::Watch).members["a"];
    assert_eq!(
        (member.failed_commits, member.commit_error),
        (1, Some(ErrorCode::InvalidRequest))
    );
}

#[test]
fn all_members_are_held_back_and_released_together() {
    let mut world = World::drilled();
    for ending in [DrillAction::Resume, DrillAction::End] {
        world.drill(DrillAction::HoldAll);
        assert!(world.is_held_back("a") && world.is_held_back("b"));
        world.drill(ending);
        assert!(!world.is_held_back("a") && !world.is_held_back("b"));
    }
}
