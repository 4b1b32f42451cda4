//! A node takes a group of the consumer protocol from Kafka, because a split pays.

use super::moves::{World, slot};
use super::planning::slot_of;
use crate::cursor::SliceOffset;
use crate::elastic::Mode;
use crate::group::tests::fixture::{Bench, alive};
use crate::group::{CommitPartition, Observed, OffsetCommit, TopicRef};
use crate::ids::Offset;
use crate::limits::LOAD_HORIZON_MS;

const LAST_COMMIT: Offset = 3_000;

impl World {
    fn observe(&mut self, observed: Observed<'_>) {
        let bench = &mut self.bench;
        let effects = bench.coordinator.observe(bench.now, &bench.topics, "g", observed);
        bench.take(effects);
    }

    fn commit_in_kafka(&mut self, offset: Offset) {
        let partition = CommitPartition {
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: None,
        };
        let request = OffsetCommit {
            version: 9,
            group_id: "g".to_owned(),
            member_id: "a".to_owned(),
            retention_ms: -1,
            topics: vec![(TopicRef::Name("t".to_owned()), vec![partition])],
            ..OffsetCommit::default()
        };
        self.observe(Observed::Commit(&Bench::caller_of("a"), &request));
    }

    /// The owner revokes its partition with a last commit, while planning rounds go on.
    fn drain(&mut self) {
        let epoch = self.members["a"].member_epoch;
        for has_revoked in [false, true] {
            self.observe(Observed::ConsumerHeartbeat {
                caller: &Bench::caller_of("a"),
                request: &alive("a", epoch, has_revoked.then(Vec::new)),
                epoch,
                assignment: None,
                is_withheld: true,
            });
            if !has_revoked {
                self.commit_in_kafka(LAST_COMMIT);
            }
            self.bench.pass(1_000);
            self.plan();
        }
    }

    /// Takes the group, and lets its members heartbeat. No planning round runs.
    fn adopt(&mut self) {
        let bench = &mut self.bench;
        assert!(bench.coordinator.has_revoked_all("g"));
        let effects = bench.coordinator.adopt(bench.now, &bench.topics, "g");
        bench.take(effects);
        self.calm();
    }
}

/// Returns two librdkafka members at Kafka, whose owner of a backlog has revoked it for a takeover.
fn drained() -> World {
    let mut world = World::of_librdkafka(&["a", "b"]).by_number(1_000);
    let key = world.key();
    world.bench.topics.ends.insert(key, 20_000);
    world.bench.coordinator.pass_through("g");
    world.commit_in_kafka(100);
    world.bench.pass(1_000);
    world.plan();
    assert!(world.bench.coordinator.is_wanted("g"));
    world.drain();
    world
}

#[test]
fn members_come_back_with_their_slices() {
    let mut world = drained();
    world.adopt();
    assert_eq!(world.kinds(), ["split"]);
    let owner = world.slots("a");
    let helper = world.slots("b");
    assert!(!helper.is_empty() && owner.is_disjoint(&helper) && owner.union(&helper).is_all());
    assert!(world.position("b").offset() >= LAST_COMMIT);
    assert!(
        owner.contains(slot(slot_of(LAST_COMMIT - 1))),
        "its last record may still be in work"
    );
}

#[test]
fn a_plan_is_dropped_if_the_group_has_changed_during_its_takeover() {
    type Change = fn(&mut World);
    let changes: [(&str, Change); 4] = [
        ("mode", |world| world.bench.topics.elastic.mode = Mode::Off),
        ("time", |world| world.bench.now.mono_ms += LOAD_HORIZON_MS),
        ("pause", |world| {
            let bench = &mut world.bench;
            let (_, effects) = bench.coordinator.set_paused(bench.now, &bench.topics, "g", true);
            bench.take(effects);
        }),
        ("members", |world| {
            world.observe(Observed::Left(&["b".to_owned()].into()));
            world.members.remove("b");
        }),
    ];
    for (what, change) in changes {
        let mut world = drained();
        change(&mut world);
        world.adopt();
        assert!(world.kinds().is_empty(), "{what}");
    }
}

#[test]
fn commits_below_the_log_start_show_a_speed() {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    world.bench.topics.start = 5_000;
    for second in 1..=5 {
        world.bench.pass(1_000);
        world.commit("a", SliceOffset::new(None, 100 + 40 * second).unwrap());
    }
    let estimators = &world.bench.coordinator.elastic().delivery.estimators;
    let speed = estimators.get("g", "a").unwrap().latest_speed();
    assert_eq!(speed.map(|speed| speed.records_in(1_000)), Some(40));
}
