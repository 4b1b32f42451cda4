//! Where `auto.offset.reset=latest` begins a partition without a commit.

use anabranch_wire::ErrorCode;

use super::moves::World;
use super::steering::fetcher;
use crate::group::InheritedOffsets;
use crate::group::tests::fixture::{Bench, modern};
use crate::group::{Caller, OffsetLookup};
use crate::ids::Offset;
use crate::limits::START_LOOKUP_MS;

impl World {
    pub(super) fn list_end(&mut self, caller: &Caller) -> Offset {
        let key = self.key();
        let bench = &mut self.bench;
        bench
            .coordinator
            .list_end(bench.now, &bench.topics, caller, key, bench.topics.ends[&key])
    }

    /// Sends the OffsetFetch of a new owner of partition 0, and returns the partition's error.
    pub(super) fn ask_offset(&mut self, member: &str) -> ErrorCode {
        use crate::group::tests::fixture::{fetch, t};
        let asked = fetch(
            Some(member),
            self.members[member].member_epoch,
            Some(vec![(t(), vec![0])]),
        );
        let bench = &mut self.bench;
        let (response, effects) = bench.coordinator.fetch(
            bench.now,
            &bench.topics,
            &Bench::caller_of(member),
            &asked,
            &InheritedOffsets::new(),
        );
        bench.take(effects);
        bench.check_fold();
        response.unwrap()[0].1[0].error
    }

    /// Has the broker revoke all partitions of "a", and assign them again.
    fn revoke_all(&mut self) {
        self.revoke_all_without_lookup();
        self.ask_offset("a");
    }

    fn revoke_all_without_lookup(&mut self) {
        for is_returning in [true, false] {
            let bench = &mut self.bench;
            let effects = bench
                .coordinator
                .set_returning(bench.now, &bench.topics, "g", is_returning);
            bench.take(effects);
            self.calm();
        }
    }
}

/// Returns a member that began partition 0 at offset 1,000, and has committed only partition 1. The log ends at 1,005.
fn quiet_on(bench: Bench) -> World {
    let mut world = World::on(bench, &["a"]);
    assert!(
        world
            .bench
            .commit("a", world.members["a"].member_epoch, "t", 1, 0)
            .is_ok()
    );
    world.bench.topics.ends.insert(world.key(), 1_005);
    world
}

pub(super) fn quiet() -> World {
    quiet_on(Bench::new(&[("t", 2)]))
}

#[test]
fn only_the_new_owner_gets_the_start_and_only_until_it_fetches() {
    let mut world = quiet();
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
    world.revoke_all();
    let monitor = Caller {
        client_id: "monitor".to_owned(),
        ..fetcher("monitor")
    };
    assert_eq!(world.list_end(&monitor), 1_005);
    world.fetch_at("a lookalike in another group", 1_005);
    for _ in 0..2 {
        assert_eq!(world.list_end(&fetcher("a")), 1_000);
    }
    world.fetch_at("a", 1_000);
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
    assert_eq!(world.bench.committed("t", 0), -1);
}

#[test]
fn the_new_owner_waits_while_another_shard_would_answer_its_lookup() {
    let mut world = quiet();
    world.revoke_all_without_lookup();
    world.bench.coordinator.set_led_topics([].into());
    for _ in 0..2 {
        assert_eq!(world.ask_offset("a"), ErrorCode::UnstableOffsetCommit);
    }
    world.bench.coordinator.set_led_topics(["t".to_owned()].into());
    assert_eq!(world.ask_offset("a"), ErrorCode::None);
    assert_eq!(world.list_end(&fetcher("a")), 1_000);
}

#[test]
fn an_owner_that_begins_at_the_log_start_or_has_paused_gets_the_true_end_afterwards() {
    let mut world = quiet();
    world.revoke_all();
    world.look_up("a", OffsetLookup::Start(0));
    world.fetch_at("a", 0);
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
    world.revoke_all();
    assert_eq!(world.list_end(&fetcher("a")), 1_000);
    world.bench.now.mono_ms += START_LOOKUP_MS;
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
}

#[test]
fn the_start_outlasts_a_restart_before_and_during_the_rebalance() {
    let mut world = quiet();
    world.restart();
    world.revoke_all();
    world.restart();
    assert_eq!(world.list_end(&fetcher("a")), 1_000);
}

#[test]
fn the_start_outlasts_a_step_of_the_clock_and_a_long_outage_during_the_rebalance() {
    const DAY_MS: i64 = 86_400_000;
    for restarts in [false, true] {
        let mut world = quiet();
        world.revoke_all_without_lookup();
        world.bench.now.wall_ms += DAY_MS;
        if restarts {
            world.restart();
        }
        world.ask_offset("a");
        assert_eq!(world.list_end(&fetcher("a")), 1_000, "{restarts}");
    }
}

#[test]
fn a_restart_does_not_keep_starts_whose_time_had_passed() {
    let mut world = quiet();
    // The planner does not watch a lone member.
    let joined = world.bench.consumer(&modern("b", &["other"])).unwrap();
    world.members.insert("b", joined);
    world.revoke_all();
    world.live(800);
    world.restart();
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
}

#[test]
fn an_owner_that_first_asks_after_a_restart_gets_a_start_too() {
    let mut world = quiet();
    world.leave("a");
    world.join("a");
    world.calm();
    world.restart();
    world.calm();
    world.ask_offset("a");
    world.bench.topics.ends.insert(world.key(), 1_009);
    world.revoke_all();
    assert_eq!(world.list_end(&fetcher("a")), 1_005);
}

#[test]
fn an_owner_that_asks_before_the_leader_has_reported_starts_at_the_first_known_end() {
    for first_end in [0, 2_000] {
        let mut bench = Bench::new(&[("t", 2)]);
        bench.topics.has_unknown_bounds = true;
        let mut world = quiet_on(bench);
        let key = world.key();
        let bench = &mut world.bench;
        bench.topics.has_unknown_bounds = false;
        bench.topics.ends.insert(key, first_end);
        let effects = bench.coordinator.bounds_known(bench.now, &bench.topics, key);
        bench.take(effects);
        bench.topics.ends.insert(key, first_end + 1);
        world.revoke_all();
        assert_eq!(world.list_end(&fetcher("a")), first_end);
    }
}

#[test]
fn a_rebalance_that_kafka_has_too_begins_at_the_end() {
    let mut rolled = quiet();
    rolled.join("b");
    rolled.leave("a");
    let mut restarted = quiet();
    restarted.revoke_all();
    restarted.leave("a");
    restarted.join("b");
    for mut world in [rolled, restarted] {
        world.calm();
        world.ask_offset("b");
        assert_eq!(world.list_end(&fetcher("b")), 1_005);
    }
}

#[test]
fn a_committed_offset_that_is_deleted_is_no_start() {
    let mut world = World::new(&["a"]);
    world.revoke_all();
    world.bench.topics.start = 500;
    world.revoke_all();
    assert_eq!(world.list_end(&fetcher("a")), 1_000);
}

#[test]
fn a_start_follows_an_owner_that_has_long_fetched_past_it_and_has_no_older_work() {
    for (seconds, fetches, backlog, start) in [
        (70, true, 0, 1_005),
        (50, true, 0, 1_000),
        (70, false, 0, 1_000),
        (70, true, 5, 1_000),
    ] {
        let mut world = quiet();
        world.bench.topics.ends.insert((world.key().0, 1), backlog);
        // The planner does not watch a lone member.
        let joined = world.bench.consumer(&modern("b", &["other"])).unwrap();
        world.members.insert("b", joined);
        for second in 0..seconds {
            if fetches || second == 0 {
                world.fetch_at("a", 1_005);
            }
            world.live(1);
        }
        world.bench.topics.ends.insert(world.key(), 1_009);
        world.revoke_all();
        assert_eq!(
            world.list_end(&fetcher("a")),
            start,
            "{seconds} {fetches} {backlog}"
        );
    }
}

#[test]
fn a_start_does_not_follow_a_client_that_only_looks_like_the_owner() {
    for has_second_group in [false, true] {
        let mut world = quiet();
        // The planner does not watch a lone member.
        let joined = world.bench.consumer(&modern("b", &["other"])).unwrap();
        world.members.insert("b", joined);
        if has_second_group {
            world.add_second_group();
        } else {
            world.fetch_at("a", 1_000);
        }
        for _ in 0..70 {
            world.live(1);
            world.fetch_at("other", 1_005);
            world.second_group_heartbeat();
        }
        world.revoke_all();
        assert_eq!(world.list_end(&fetcher("a")), 1_000, "{has_second_group}");
    }
}

#[test]
fn a_split_that_ends_at_a_deleted_offset_resumes_at_the_log_start_unless_all_slices_were_overtaken() {
    for (log_start, begins_at) in [(3_000, 3_000), (15_000, 20_000)] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        // This reaches the start of its first assignment.
        world.commit("a", super::steering::log_offset(1_000));
        world.request(crate::group::Order::Split(world.key()));
        world.work("a", 2_000);
        world.bench.topics.start = log_start;
        let bench = &mut world.bench;
        let effects = bench
            .coordinator
            .mark_transactional(bench.now, &bench.topics, "g");
        bench.take(effects);
        world.live(2);
        assert!(world.is_plain());
        let owner = world.sole_owner();
        world.ask_offset(&owner);
        assert_eq!(world.list_end(&fetcher(&owner)), begins_at);
    }
}
