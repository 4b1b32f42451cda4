//! The planner sees a group that a client leads, and the broker takes over when it has to.

use super::planning::Log;
use crate::cursor::SliceOffset;
use crate::elastic::Mode;
use crate::group::elastic::ClientSoftware;
use crate::group::step::Step;
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::{Caller, Connection, Order, PartitionRequest};

const BACKLOG: i64 = 50_000;

impl Consumers {
    /// One member, which has committed the start of all partitions. Those of `full` have a backlog.
    pub(super) fn with_backlog(protocol: &'static str, partitions: i32, full: &[i32]) -> Self {
        let mut group = Self::new(partitions);
        let topic = group.bench.topics.id("t");
        group
            .bench
            .topics
            .ends
            .extend(full.iter().map(|partition| ((topic, *partition), BACKLOG)));
        group.add(&[protocol]);
        group.run();
        let joined = group.all[0].joined.clone();
        for partition in 0..partitions {
            assert!(
                group
                    .bench
                    .commit(&joined.member_id, joined.generation_id, "t", partition, 0)
                    .is_ok()
            );
        }
        group
    }

    /// Runs the planner, after a Fetch of each owner.
    pub(super) fn plan(&mut self) {
        let bench = &mut self.bench;
        let (now, topic) = (bench.now, bench.topics.id("t"));
        for consumer in &self.all {
            for &partition in &consumer.owned {
                let request = PartitionRequest {
                    key: (topic, partition),
                    offset: if partition == 0 {
                        consumer.position.max(0)
                    } else {
                        0
                    },
                    arrived_ms: now.mono_ms,
                    until_ms: now.mono_ms,
                };
                let (_, effects) =
                    bench
                        .coordinator
                        .screen_fetch(now, &bench.topics, &consumer.caller, request);
                bench.take(effects);
            }
        }
        let (_, effects) = bench
            .coordinator
            .plan_all(bench.now, &bench.topics, &Log { end: BACKLOG });
        bench.take(effects);
    }

    pub(super) fn live(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.plan();
            self.run();
        }
    }

    pub(super) fn slice_readers(&self) -> usize {
        let has_slice = |at| SliceOffset::from_wire(at).is_some_and(|at| at.slice().is_some());
        self.all
            .iter()
            .filter(|one| one.owned.contains(&0) && has_slice(one.position))
            .count()
    }
}

#[test]
fn a_split_is_decided_while_the_newcomer_waits_at_the_barrier() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = Consumers::with_backlog(protocol, 1, &[0]);
        let owner = group.all[0].joined.member_id.clone();
        group.add(&[protocol]);
        (0..3).for_each(|_| group.turn(1));
        assert!(group.is_led());
        group.plan();
        assert!(!group.is_led(), "{protocol}");
        group.run();
        group.run();
        assert_eq!(group.slice_readers(), 2, "{protocol}");
        assert_eq!(group.all[0].joined.member_id, owner);
        assert_eq!(
            group.all[1].assignments,
            [[0]],
            "its first assignment has the partition"
        );
    }
}

#[test]
fn the_planner_knows_a_co_partitioned_topic_that_was_created_after_the_members_joined() {
    let mut group = Consumers::new(1);
    group.topics.push("u");
    group.add(&["range"]);
    group.add(&["range"]);
    group.run();
    let all = [group.bench.topics.id("t"), group.bench.topics.create("u", 1)];
    group.bench.topics_changed();
    group.plan();
    assert!(group.is_led());
    assert_eq!(
        group.bench.coordinator.elastic().ownership.siblings().sets("g"),
        [all]
    );
}

/// It would otherwise read on in the whole log, beside the members that have slices.
#[test]
fn a_former_owner_that_keeps_positions_gets_a_slice_only_after_an_assignment_without_the_partition() {
    let mut group = Consumers::with_backlog("range", 2, &[0]);
    let former = &mut group.all[0];
    former.caller.software = ClientSoftware::new("kafka-python", "3.0.12");
    (former.keeps_position, former.misses_assignment) = (true, true);
    group.add(&["range"]);
    group.run();
    assert_eq!(group.owned(), [vec![], vec![0]]);
    let owner = group.all[1].joined.clone();
    let committed = group
        .bench
        .commit(&owner.member_id, owner.generation_id, "t", 0, 0);
    assert!(committed.is_ok());
    group.live(3);
    assert!(!group.is_led());
    group.all[0].is_silent = false;
    group.live(3);
    assert_eq!(group.slice_readers(), 2, "{:?}", group.all[0].assignments);
}

/// A suspension leaves a split partition without sharers, so the assignor gives it away.
#[test]
fn a_member_that_keeps_positions_and_misses_a_suspension_starts_in_its_new_slice() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.add(&["range"]);
    group.run();
    group.run();
    group.live(3);
    assert_eq!(group.slice_readers(), 2);
    let old = Vec::from_iter(group.all.iter().map(|one| one.position));
    for consumer in &mut group.all {
        consumer.caller.software = ClientSoftware::new("kafka-python", "3.0.12");
        (consumer.keeps_position, consumer.misses_assignment) = (true, true);
    }
    group.bench.set_suspended(true);
    group.run();
    // Any further epoch drops the last sharer.
    let bench = &mut group.bench;
    let mut step = Step::new(bench.now, &bench.topics);
    bench.coordinator.inner_mut().rebalance(&mut step, "g");
    bench.take(step.effects);
    group.bench.set_suspended(false);
    for consumer in &mut group.all {
        consumer.is_silent = false;
    }
    group.run();
    group.run();
    let owners = Vec::from_iter(group.all.iter().filter(|one| one.owned.contains(&0)));
    assert_eq!(owners.len(), 1);
    assert!(!old.contains(&owners[0].position), "{:?}", owners[0].assignments);
}

#[test]
fn a_stable_group_is_split_and_gets_its_leader_back_when_splitting_is_switched_off() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = Consumers::with_backlog(protocol, 1, &[0]);
        group.add(&[protocol]);
        group.run();
        group.run();
        assert!(group.is_led());
        group.live(3);
        assert_eq!(group.slice_readers(), 2, "{protocol}");
        group.restart();
        group.bench.topics.elastic.mode = Mode::Off;
        group.live(15);
        assert!(group.is_led(), "{protocol}");
        assert_eq!((group.slice_readers(), group.owned()), (0, vec![vec![0], vec![]]));
        assert_eq!(
            group.all[0].joined.generation_id,
            group.all[1].joined.generation_id
        );
    }
}

#[test]
fn a_marked_group_is_spared_the_rebalances_of_a_hand_back() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.add(&["range"]);
    group.run();
    group.run();
    group.live(3);
    assert_eq!(group.slice_readers(), 2);
    let bench = &mut group.bench;
    let mut step = Step::new(bench.now, &bench.topics);
    bench.coordinator.change(&mut step, "g", |elastic, group| {
        elastic.ownership.stop_splitting(
            group,
            &crate::elastic::clients::Certain::for_test(),
            "a member stalls at a gap",
        )
    });
    let effects = step.effects;
    bench.take(effects);
    group.live(15);
    assert_eq!((group.slice_readers(), group.owned().concat()), (0, vec![0]));
    assert!(!group.is_led());
}

#[test]
fn a_group_whose_mode_is_off_keeps_its_leader_and_shows_what_splitting_would_gain() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.bench.topics.elastic.mode = Mode::Off;
    group.add(&["range"]);
    group.live(5);
    let bench = &mut group.bench;
    let (order, log) = (
        (Order::Split((bench.topics.id("t"), 0)), false),
        Log { end: BACKLOG },
    );
    let (ordered, effects) = bench
        .coordinator
        .order(bench.now, &bench.topics, "g", &log, order);
    bench.take(effects);
    assert!(ordered.unwrap().decisions.is_empty());
    assert_eq!(bench.coordinator.gains().count(), 1);
    assert!(group.is_led());
    assert_eq!(group.all[1].joined.generation_id, 2);
}

#[test]
fn whole_partitions_still_move_by_load() {
    let mut group = Consumers::with_backlog("sticky", 4, &[1, 3]);
    group.add(&["sticky"]);
    group.run();
    assert_eq!(group.owned(), [[1, 3], [0, 2]]);
    group.live(5);
    assert!(!group.is_led());
    assert!(
        group
            .all
            .iter()
            .all(|one| one.owned.contains(&1) != one.owned.contains(&3)),
        "{:?}",
        group.owned()
    );
}

#[test]
fn queues_follow_a_group_unless_its_mode_is_off() {
    for (mode, is_led) in [(Mode::Queues, false), (Mode::Off, true)] {
        let mut group = Consumers::with_backlog("range", 4, &[]);
        group.bench.topics.read_queues = Some(2);
        group.bench.topics.elastic.mode = mode;
        group.bench.topics_changed();
        group.run();
        assert_eq!(
            (group.is_led(), group.all[0].owned.len()),
            (is_led, if is_led { 4 } else { 2 })
        );
    }
}

#[test]
fn a_newcomer_to_a_split_group_waits_for_its_partitions_but_not_beyond_its_timeout() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.add(&["range"]);
    (0..3).for_each(|_| group.turn(1));
    group.plan();
    group.all[0].is_silent = true;
    for _ in 0..9 {
        let joined = group.all[0].joined.clone();
        group.bench.heartbeat(&joined.member_id, joined.generation_id);
        group.run();
    }
    assert!(group.all[1].assignments.is_empty());
    let joined = group.all[0].joined.clone();
    group.bench.heartbeat(&joined.member_id, joined.generation_id);
    group.run();
    group.run();
    assert_eq!(group.all[1].assignments, [[0; 0]]);
}

#[test]
fn a_member_that_rejoins_for_nothing_yet_gets_its_partitions_without_a_heartbeat_between() {
    for (silent_seconds, next) in [(3, vec![0]), (6, vec![])] {
        let mut group = Consumers::with_backlog("range", 1, &[0]);
        group.add(&["range"]);
        (0..3).for_each(|_| group.turn(1));
        group.plan();
        group.all[0].is_silent = true;
        let owner = group.all[0].joined.clone();
        let wait = |group: &mut Consumers| {
            group.bench.heartbeat(&owner.member_id, owner.generation_id);
            group.run();
        };
        (0..11).for_each(|_| wait(&mut group));
        assert_eq!(group.all[1].assignments, [[0; 0]]);
        group.all[1].must_join = true;
        (0..silent_seconds).for_each(|_| wait(&mut group));
        group.all[0].is_silent = false;
        group.live(2);
        assert_eq!(group.all[1].assignments[1], next);
        assert_eq!(group.slice_readers(), 2);
    }
}

/// It rejoins after a change of its subscription only if it is the leader.
#[test]
fn a_cooperative_librdkafka_member_of_a_split_group_is_named_the_leader() {
    let mut group = Consumers::with_backlog("cooperative-sticky", 1, &[0]);
    group.add(&["cooperative-sticky"]);
    group.add(&["cooperative-sticky"]).caller.software = ClientSoftware::new("apache-kafka-java", "4.3.1");
    group.run();
    group.live(5);
    assert_eq!(group.slice_readers(), 3);
    let leads = group.all.iter().map(|one| {
        (
            one.joined.leader == one.joined.member_id,
            one.joined.members.len(),
        )
    });
    assert_eq!(leads.collect::<Vec<_>>(), [(true, 1), (true, 1), (false, 0)]);
}

#[test]
fn a_member_with_an_assignor_of_its_own_ends_the_split_and_brings_the_leader_back() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.add(&["range"]);
    group.run();
    group.live(3);
    assert_eq!(group.slice_readers(), 2);
    group.add(&["mine", "range"]);
    group.live(15);
    assert!(group.is_led());
    assert_eq!(
        (group.slice_readers(), group.owned()),
        (0, vec![vec![0], vec![], vec![]])
    );
}

#[test]
fn a_member_that_checks_its_position_finds_it_below_the_end_although_its_chain_has_just_ended() {
    let mut group = Consumers::with_backlog("range", 1, &[0]);
    group.bench.topics.elastic.adaptive.split_records = false;
    let joined = group.all[0].joined.clone();
    assert!(
        group
            .bench
            .commit(&joined.member_id, joined.generation_id, "t", 0, 100)
            .is_ok()
    );
    group.add(&["range"]).caller.software = ClientSoftware::new("sarama", "v1.60.1");
    group.live(6);
    assert_eq!(group.slice_readers(), 2);
    let (first, sarama) = (&group.all[0], &group.all[1]);
    let (member, before_the_split) = (&first.joined, first.position - 50);
    let rewound = group
        .bench
        .commit(&member.member_id, member.generation_id, "t", 0, before_the_split);
    assert!(rewound.is_ok());
    let fetcher = Caller {
        connection: Connection(7),
        ..sarama.caller.clone()
    };
    let numbering = group
        .bench
        .coordinator
        .numbering(&fetcher, (group.bench.topics.id("t"), 0));
    assert!(numbering.unwrap().last(BACKLOG) >= sarama.position);
}

#[test]
fn an_owner_that_stops_after_a_decision_rejoins_only_when_it_fetches_again() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = Consumers::with_backlog(protocol, 1, &[0]);
        group.add(&[protocol]);
        group.run();
        group.plan();
        assert!(!group.is_led());
        let generation = group.all[0].joined.generation_id;
        group.bench.pass(8_000);
        (0..40).for_each(|_| group.run());
        assert_eq!(group.all[0].joined.generation_id, generation, "{protocol}");
        group.live(3);
        assert_eq!(group.slice_readers(), 2, "{protocol}");
    }
}
