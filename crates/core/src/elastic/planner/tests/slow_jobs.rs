//! Backlogs that are small in records and large in time.

use super::fixture::{World, even, kinds, refusals, shared_by};
use crate::elastic::planner::*;

impl World {
    /// The member has a backlog, and has been measured at so many milliseconds a record.
    pub(super) fn takes_ms(&mut self, id: &str, record_ms: u64) {
        let member = self.view(id);
        member.rate = Some(1_000 / record_ms);
        member.progress.record_us = Some(record_ms * 1_000);
        (member.progress.is_behind, member.progress.unwatched_records) = (true, Some(0));
        member.progress.measured_records = 100;
    }
}

/// Eight members, of which the first has all jobs.
fn jobs(count: u64, record_ms: u64) -> World {
    let mut world = World::new().plain(0, "m0", even(count));
    for number in 0..8 {
        world.join(&format!("m{number}"));
    }
    world.takes_ms("m0", record_ms);
    // Members that have just joined may be followed by more.
    world.wait(1_000);
    world
}

#[test]
fn slow_jobs_reach_all_members_in_one_split() {
    for (count, record_ms) in [(200, 1_000), (16, 60_000), (800, 50)] {
        let mut world = jobs(count, record_ms);
        assert!(world.plan().useful_members >= 8);
        assert_eq!(kinds(&world.step()), [Kind::Split]);
        let loads = world.loads();
        assert!(
            loads
                .iter()
                .all(|load| load.abs_diff(count / 8) <= 1 + 2_000 / record_ms),
            "the owner works on during the handover: {loads:?}"
        );
    }
}

#[test]
fn a_few_seconds_of_work_and_two_long_jobs_stay_with_their_owner() {
    for (count, record_ms) in [(900, 10), (9, 1_000), (2, 600_000)] {
        let plan = jobs(count, record_ms).plan();
        assert_eq!(
            (kinds(&plan), refusals(&plan)),
            (vec![], vec!["nothing-to-serve"])
        );
    }
}

#[test]
fn a_pace_from_an_earlier_backlog_splits_nothing() {
    let mut world = jobs(200, 1_000);
    world.view("m0").progress.is_behind = false;
    assert_eq!(refusals(&world.plan()), ["nothing-to-serve"]);
}

#[test]
fn a_split_threshold_that_is_set_counts_records_for_idle_and_drained_members() {
    let mut world = jobs(200, 1_000).plain(1, "m1", even(0));
    world.settings().adaptive.split_records = false;
    let plan = world.plan();
    assert_eq!((kinds(&plan), plan.useful_members), (vec![], 1));
}

#[test]
fn slow_jobs_are_stolen_unless_a_threshold_that_is_set_forbids_it() {
    let mut world = shared_by(2, 40);
    world.takes_ms("m0", 2_000);
    world.wait(1_000);
    assert_eq!(kinds(&world.plan()), [Kind::Steal]);
    world.settings().steal_min_ms = 100_000;
    assert_eq!(refusals(&world.plan()), ["finishing-soon"]);
    world.settings().adaptive.steal_records = false;
    assert_eq!(refusals(&world.plan()), ["below-threshold"]);
}

#[test]
fn the_slow_jobs_of_a_leaver_are_spread() {
    let mut world = shared_by(4, 90);
    world.takes_ms("m1", 1_000);
    world.leave("m0");
    assert_eq!(kinds(&world.step()), [Kind::Merge]);
    assert_eq!(world.loads(), [30; 3]);
}
