//! Suspending a group, and lowering the number of members that share a partition.

mod replays;

use anabranch_wire::ErrorCode;

use super::moves::World;
use super::steering::fetcher;
use crate::elastic::Mode;
use crate::group::elastic::{FetchAttempt, Limiter};
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::tests::fixture::Bench;
use crate::group::{Brakes, CommitPartition, OffsetCommit, PartitionRequest, TopicRef};

impl Bench {
    pub(super) fn set_suspended(&mut self, is_suspended: bool) {
        self.set_brake(Brakes::SUSPENDED, &is_suspended.to_string());
    }

    fn set_brake(&mut self, name: &str, value: &str) {
        let before = self.coordinator.brakes("g");
        let settings = [(name.to_owned(), value.to_owned())].into();
        self.coordinator.set_brakes("g", Some(&settings));
        let effects = self
            .coordinator
            .brakes_changed(self.now, &self.topics, "g", &before);
        self.take(effects);
    }
}

impl World {
    fn pause(&mut self) {
        let bench = &mut self.bench;
        let (_, effects) = bench.coordinator.set_paused(bench.now, &bench.topics, "g", true);
        bench.take(effects);
    }

    fn try_commit(&mut self, member: &str, offset: i64) -> ErrorCode {
        self.bench
            .commit(member, self.members[member].member_epoch, "t", 0, offset)
    }

    /// Returns what limits a Fetch of the log by a client like the members, and delivers one record if it gets any.
    fn fetch_log(&mut self, client: &str, offset: i64) -> Option<Limiter> {
        let key = self.key();
        let bench = &mut self.bench;
        let request = PartitionRequest {
            key,
            offset,
            arrived_ms: bench.now.mono_ms,
            until_ms: bench.now.mono_ms + 500,
        };
        let attempt = FetchAttempt {
            caller: &fetcher(client),
            partitions: &[(0, request)],
            wants_large_responses: true,
            real_ms: bench.now.mono_ms,
        };
        let (verdicts, effects) = bench
            .coordinator
            .fetch_verdicts(bench.now, &bench.topics, attempt);
        bench.take(effects);
        let verdict = verdicts.first()?;
        if verdict.is_counted {
            let record = crate::cursor::Record {
                offset,
                slot: super::moves::slot(0),
            };
            bench
                .coordinator
                .records_delivered(&fetcher(client), key, None, &[record]);
        }
        verdict.limiter
    }

    fn holder_count(&self) -> usize {
        let group = self.bench.coordinator.model().view("g");
        group
            .owners(self.key())
            .map_or(0, std::collections::BTreeSet::len)
    }
}

fn split_among(names: &[&'static str]) -> World {
    let mut world = World::with_backlog(names, 60_000).by_number(1_000);
    world.live(3);
    for (index, name) in names.iter().enumerate() {
        world.work(name, 50 * (index + 1));
    }
    assert_eq!(world.holder_count(), names.len());
    world
}

#[test]
fn a_lower_maximum_merges_a_paused_split_at_once_and_repeats_nothing() {
    let mut world = split_among(&["a", "b", "c", "d", "e"]);
    let before = world.bench.coordinator.resume_points("g", world.key());
    world.pause();
    world.bench.topics.elastic.slices_max = 2;
    world.live(5);
    assert_eq!(world.holder_count(), 2);
    assert_eq!(world.bench.coordinator.resume_points("g", world.key()), before);
}

#[test]
fn a_suspended_split_keeps_its_positions_and_can_be_reset_once_all_have_revoked() {
    let mut world = split_among(&["a", "b"]);
    let before = world.bench.coordinator.resume_points("g", world.key());
    world.bench.set_suspended(true);
    assert_eq!(world.bench.commit("", -1, "t", 0, 7), ErrorCode::UnknownMemberId);
    world.join("c");
    world.live(3);
    assert_eq!(world.holder_count(), 0);
    assert_eq!(world.bench.coordinator.resume_points("g", world.key()), before);
    assert!(world.bench.commit("", -1, "t", 0, 7).is_ok());
    world.bench.set_suspended(false);
    world.calm();
    assert_eq!((world.holder_count(), world.bench.committed("t", 0)), (1, 7));
}

#[test]
fn latest_skips_nothing_and_no_offset_expires_after_a_month_without_members() {
    let mut world = super::starts::quiet();
    world.bench.set_suspended(true);
    world.calm();
    world.leave("a");
    let bench = &mut world.bench;
    bench.now.wall_ms += 30 * 86_400_000;
    assert!(
        bench
            .coordinator
            .expire_all(bench.now, &bench.topics)
            .changes
            .is_empty()
    );
    world.join("b");
    world.bench.set_suspended(false);
    world.calm();
    world.ask_offset("b");
    assert_eq!(world.list_end(&fetcher("b")), 1_000);
}

#[test]
fn a_member_that_joins_before_the_leader_has_reported_starts_at_the_first_known_end() {
    let mut bench = Bench::new(&[("t", 1)]);
    bench.topics.has_unknown_bounds = true;
    bench.set_suspended(true);
    let mut world = World::on(bench, &["a"]);
    let key = world.key();
    let bench = &mut world.bench;
    bench.topics.has_unknown_bounds = false;
    bench.topics.ends.insert(key, 2_000);
    let effects = bench.coordinator.bounds_known(bench.now, &bench.topics, key);
    bench.take(effects);
    bench.topics.ends.insert(key, 3_000);
    bench.set_suspended(false);
    world.calm();
    world.ask_offset("a");
    assert_eq!(world.list_end(&fetcher("a")), 2_000);
}

#[test]
fn a_group_that_gets_its_leader_back_continues_with_one_assignment() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = Consumers::new(2);
        group.add(&[protocol]);
        group.add(&[protocol]);
        (0..5).for_each(|_| group.run());
        group.bench.set_suspended(true);
        (0..5).for_each(|_| group.run());
        assert!(group.bench.coordinator.has_stopped("g"));
        group.all.iter_mut().for_each(|one| one.assignments.clear());
        group.bench.set_suspended(false);
        (0..5).for_each(|_| group.run());
        assert!(group.is_led());
        assert_eq!(group.owned().concat().len(), 2);
        for one in &group.all {
            assert_eq!(one.assignments.len(), 1, "{protocol}: {:?}", one.assignments);
        }
    }
}

#[test]
fn a_group_that_continues_in_kafka_is_assigned_nothing_unless_its_release_is_cancelled() {
    let set_returning = |world: &mut World, is_returning| {
        let bench = &mut world.bench;
        let effects = bench
            .coordinator
            .set_returning(bench.now, &bench.topics, "g", is_returning);
        bench.take(effects);
        world.calm();
    };
    let mut world = super::starts::quiet();
    // A cancelled release leaves the group as one that was taken from Kafka.
    set_returning(&mut world, true);
    set_returning(&mut world, false);
    world.bench.topics.elastic.mode = Mode::Off;
    for is_suspended in [true, false] {
        world.bench.set_suspended(is_suspended);
        world.calm();
        assert_eq!(world.holder_count(), 0);
    }
    set_returning(&mut world, false);
    assert_eq!(world.holder_count(), 1);
}

#[test]
fn a_paused_split_stays_until_the_mode_is_turned_off() {
    let mut world = split_among(&["a", "b", "c"]);
    world.pause();
    world.live(5);
    assert_eq!(world.holder_count(), 3);
    world.bench.topics.elastic.mode = Mode::Off;
    world.live(5);
    assert_eq!(world.holder_count(), 1);
}

#[test]
fn one_member_continues_a_split_whose_mode_was_turned_off_during_a_suspension() {
    let mut world = split_among(&["a", "b", "c"]);
    world.bench.set_suspended(true);
    world.live(3);
    world.bench.topics.elastic.mode = Mode::Off;
    world.bench.set_suspended(false);
    let counts = Vec::from_iter((0..6).map(|_| {
        world.live(1);
        world.holder_count()
    }));
    assert_eq!(counts.iter().max(), Some(&1), "{counts:?}");
}

/// Returns a suspended group that was reset from offset 100 to 7.
fn rewound() -> World {
    let mut world = World::new(&["a", "b"]);
    world.bench.set_suspended(true);
    world.calm();
    assert!(
        world.try_commit("a", 100).is_ok(),
        "a late commit counts before a reset"
    );
    assert!(world.bench.commit("", -1, "t", 0, 7).is_ok());
    world
}

#[test]
fn no_member_undoes_a_reset_before_it_is_assigned_the_partition_again() {
    for restarts in [false, true] {
        let mut world = rewound();
        world.join("c");
        world.calm();
        if restarts {
            world.restart();
            world.bench.set_suspended(true);
            world.step(|coordinator, step, _| {
                step.effects = coordinator.recover_slices(step.now, step.topics);
            });
            world.calm();
        }
        for member in ["a", "b", "c"] {
            assert_eq!(world.try_commit(member, 400), ErrorCode::StaleMemberEpoch);
        }
        world.bench.set_suspended(false);
        world.calm();
        let owner = world.sole_owner();
        let other = if owner == "a" { "b" } else { "a" };
        assert!(world.try_commit(&owner, 9).is_ok());
        if restarts {
            world.restart();
        }
        assert_eq!(world.try_commit(other, 400), ErrorCode::StaleMemberEpoch);
        assert_eq!(world.bench.committed("t", 0), 9);
    }
}

#[test]
fn an_offset_from_before_a_reset_fails_no_commit_of_the_members_own_partition() {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a", "b"]);
    world.bench.set_suspended(true);
    world.calm();
    for partition in 0..2 {
        assert!(world.bench.commit("", -1, "t", partition, 7).is_ok());
    }
    world.bench.set_suspended(false);
    world.calm();
    let owner = world.sole_owner();
    let partitions = [0, 1].map(|partition| CommitPartition {
        partition,
        offset: 400,
        leader_epoch: -1,
        metadata: None,
    });
    let response = world.bench.send_commit(&OffsetCommit {
        version: 9,
        group_id: "g".to_owned(),
        generation_or_epoch: world.members[owner.as_str()].member_epoch,
        member_id: owner,
        retention_ms: -1,
        topics: vec![(TopicRef::Name("t".to_owned()), partitions.into())],
        ..OffsetCommit::default()
    });
    assert!(response[0].1.iter().all(|(_, error)| error.is_ok()));
    assert_eq!(
        [0, 1].map(|partition| world.bench.committed("t", partition)),
        [400, 7]
    );
    let mut warnings = world.bench.notices.iter().filter(|notice| notice.is_warning);
    assert!(warnings.any(|notice| notice.text.starts_with("offset 400 of t-1 is not stored")));
}

#[test]
fn a_reader_far_beyond_a_limited_group_never_waits_for_its_commits() {
    for member_reads in [false, true] {
        let mut world = World::with_backlog(&["a"], 60_000);
        world.bench.set_brake(Brakes::RATE, "1");
        for second in 0..60 {
            world.bench.pass(1_000);
            world.beat();
            if member_reads {
                assert!(world.fetch_log("a", 100 + second).is_some());
            }
            let limiter = world.fetch_log("neighbour", 50_000 + second);
            // Alone, it may be the member after a seek.
            assert_eq!(
                limiter,
                (!member_reads).then_some(Limiter::Rate),
                "second {second}"
            );
        }
    }
}

#[test]
fn an_offset_from_before_a_reset_is_ignored_after_a_restart_too() {
    let mut world = rewound();
    world.bench.set_suspended(false);
    world.calm();
    world.restart();
    for member in ["a", "b"] {
        assert!(world.try_commit(member, 100).is_ok());
        assert_eq!(world.bench.committed("t", 0), 7);
    }
    let owner = world.sole_owner();
    assert!(world.try_commit(&owner, 9).is_ok());
    world.restart();
    assert!(world.try_commit(&owner, 100).is_ok());
    assert_eq!(world.bench.committed("t", 0), 100);
}
