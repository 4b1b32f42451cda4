//! A group that a node has taken from Kafka, and its way back.

use super::moves::World;
use crate::elastic::Handover;
use crate::group::ConsumerHeartbeat;
use crate::group::tests::fixture::{Bench, alive};

impl World {
    /// Lets a second of a release pass, in which the members that are `busy` revoke nothing.
    fn return_for_a_second(&mut self, busy: &[&str]) {
        let bench = &mut self.bench;
        let effects = bench
            .coordinator
            .set_returning(bench.now, &bench.topics, "g", true);
        bench.take(effects);
        for (name, member) in &mut self.members {
            let owned = member.assignment.take_if(|_| !busy.contains(name));
            let unreported = member.assignment.take();
            let request = ConsumerHeartbeat {
                rebalance_timeout_ms: 300_000,
                ..alive(name, member.member_epoch, owned)
            };
            *member = bench.consumer(&request).unwrap();
            member.assignment = member.assignment.take().or(unreported);
        }
        bench.pass(1_000);
    }

    /// Returns whether a member may read a partition.
    fn is_owned(&self, partition: i32) -> bool {
        let group = self.bench.coordinator.model().view("g");
        group.owners((self.key().0, partition)).is_some()
    }

    fn has_revoked_all(&self) -> bool {
        self.bench.coordinator.has_revoked_all("g")
    }
}

/// Returns the longest run of seconds in which a partition had no owner, and all such seconds, while `busy` names members.
fn pauses(world: &mut World, seconds: u64, busy: impl Fn(u64) -> Vec<&'static str>) -> (u64, u64) {
    let mut runs = vec![0];
    for second in 0..seconds {
        world.return_for_a_second(&busy(second));
        assert!(!world.has_revoked_all(), "after {second} s");
        let is_paused = !(0..3).all(|partition| world.is_owned(partition));
        runs.push(if is_paused { runs[runs.len() - 1] + 1 } else { 0 });
    }
    (
        *runs.iter().max().unwrap(),
        runs.iter().filter(|run| **run > 0).count() as u64,
    )
}

#[test]
fn one_slow_member_does_not_stop_the_others_and_the_release_ends_after_it() {
    let mut world = World::on(Bench::new(&[("t", 3)]), &["a", "b", "c"]);
    let (longest, all) = pauses(&mut world, 25, |_| vec!["b"]);
    assert!(longest <= 9 && all == longest, "{longest} s, and {all} s in all");
    for _ in 0..4 {
        world.return_for_a_second(&[]);
    }
    assert!(world.has_revoked_all());
}

#[test]
fn members_that_are_slow_by_turns_are_paused_ever_more_rarely() {
    let mut world = World::on(Bench::new(&[("t", 3)]), &["a", "b", "c"]);
    // Each polls every 26 s.
    let busy = |second: u64| match second % 26 {
        5 => vec!["b"],
        18 => vec!["a"],
        _ => vec!["a", "b"],
    };
    let (longest, all) = pauses(&mut world, 3_600, busy);
    assert!(longest <= 12 && all < 360, "{longest} s, and {all} s in all");
}

#[test]
fn a_calm_declared_group_keeps_its_slice_offsets_and_stays_at_the_node() {
    let mut world = World::new(&["a", "b"]);
    let key = world.key();
    let bench = &mut world.bench;
    bench.topics.elastic.handover = Handover::Revoke;
    bench.topics.elastic.merge_delay_ms = 1_000;
    bench.topics.ends.insert(key, 100);
    let effects = bench.coordinator.adopt(bench.now, &bench.topics, "g");
    bench.take(effects);
    world.split("a", "b");
    world.live(60);
    let owner = world.sole_owner();
    assert!(world.position(&owner).slice().is_some());
    assert!(!world.bench.coordinator.is_released(&world.bench.topics, "g"));
}

#[test]
fn removed_members_are_expected_back_until_one_has_joined_or_their_time_is_over() {
    let awaits = |world: &World| {
        let bench = &world.bench;
        bench.coordinator.awaits_removed_members(bench.now, "g")
    };
    for rejoins in [false, true] {
        let mut world = World::new(&["a"]);
        assert!(!awaits(&world));
        let bench = &mut world.bench;
        let effects = bench.coordinator.remove_members(bench.now, &bench.topics, "g");
        bench.take(effects);
        world.bench.now.mono_ms += crate::limits::EVICTED_REJOIN_MS - 1;
        assert!(awaits(&world));
        if rejoins {
            world.join("b");
        } else {
            world.bench.now.mono_ms += 1;
        }
        assert!(!awaits(&world), "{rejoins}");
    }
}
