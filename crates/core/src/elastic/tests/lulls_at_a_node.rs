//! A burst after a lull stays held back while a node takes its group from Kafka.

use super::lulls::{ALL, FIRST, NOTHING, caught_up, waiting};
use super::sibling_fixture::{BOTH, Join};
use crate::group::tests::fixture::{Bench, alive};
use crate::group::{CommitPartition, Observed, OffsetCommit, TopicRef};
use crate::ids::Offset;
use crate::limits::{SIBLING_HOLD_MS_MAX, SIBLING_LINGER_MS, SIBLING_LULL_MS, SIBLING_SETTLE_MS};

/// Kafka's default for the consumer protocol.
const HEARTBEAT_MS: u64 = 5_000;

impl Join {
    fn observe(&mut self, observed: Observed<'_>) {
        let bench = &mut self.bench;
        let effects = bench.coordinator.observe(bench.now, &bench.topics, "g", observed);
        bench.take(effects);
    }

    /// Kafka has accepted a commit of "a" in both topics.
    fn commit_in_kafka(&mut self, offset: Offset) {
        let partition = || CommitPartition {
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
            topics: Vec::from(BOTH.map(|topic| (TopicRef::Name(topic.to_owned()), vec![partition()]))),
            ..OffsetCommit::default()
        };
        self.observe(Observed::Commit(&Bench::caller_of("a"), &request));
    }

    /// "a" is told to revoke everything, or reports that it has.
    fn withhold(&mut self, has_revoked: bool) {
        let epoch = self.members["a"].member_epoch;
        self.observe(Observed::ConsumerHeartbeat {
            caller: &Bench::caller_of("a"),
            request: &alive("a", epoch, has_revoked.then(Vec::new)),
            epoch,
            assignment: None,
            is_withheld: true,
        });
    }

    /// Only the planner runs.
    fn wait_for_heartbeat(&mut self) {
        for _ in 0..HEARTBEAT_MS / 500 {
            self.bench.pass(500);
            self.plan_without_fetches();
        }
    }

    /// Takes the group as a node does, with a heartbeat interval before each step. Checks that it is split at `from`.
    fn check_taken_and_split(&mut self, from: Offset) {
        assert!(self.bench.coordinator.is_wanted("g"));
        for _ in 0..HEARTBEAT_MS / 500 {
            self.plan_after(500);
            assert_eq!(self.fetch_both("a", from), NOTHING, "it has not revoked yet");
        }
        self.withhold(false);
        self.plan_after(100);
        self.withhold(true);
        let bench = &mut self.bench;
        assert!(bench.coordinator.has_revoked_all("g"));
        let effects = bench.coordinator.adopt(bench.now, &bench.topics, "g");
        bench.take(effects);
        self.wait_for_heartbeat();
        // The member has its partitions again, and has yet to fetch them.
        self.is_checked = false;
        self.beat();
        self.plan_without_fetches();
        assert_eq!(self.fetch_both("a", from), NOTHING);
        self.plan_after(SIBLING_SETTLE_MS);
        assert!(self.is_decided());
        self.is_checked = true;
        self.beat();
        assert_eq!(self.holders(), self.members.len());
        assert_eq!(BOTH.map(|topic| self.bench.committed(topic, 0)), [from; 2]);
    }
}

/// Kafka coordinates three members, and "a" has committed the first records of a burst.
fn wanted() -> Join {
    let mut join = waiting(&["a", "b", "c"]);
    join.bench.coordinator.pass_through("g");
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 0), FIRST);
    join.commit_in_kafka(1);
    join.plan_after(SIBLING_SETTLE_MS);
    join
}

#[test]
fn a_burst_waits_while_members_of_the_consumer_protocol_are_taken() {
    wanted().check_taken_and_split(1);
}

#[test]
fn a_burst_waits_for_the_first_commit_through_the_node() {
    let mut join = caught_up(SIBLING_LULL_MS / 1_000 + 1);
    join.bench.coordinator.pass_through("g");
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 10), FIRST);
    for _ in 0..HEARTBEAT_MS / 500 {
        join.bench.pass(500);
        join.plan_without_fetches();
        assert_eq!(join.fetch_both("a", 11), NOTHING);
    }
    for member in ["a", "b"] {
        join.observe(Observed::Heartbeat(&Bench::caller_of(member), member));
    }
    join.commit_in_kafka(11);
    join.plan_after(SIBLING_LINGER_MS);
    join.check_taken_and_split(11);
}

#[test]
fn a_burst_is_let_go_when_the_group_cannot_be_taken() {
    let mut join = wanted();
    let obstacle = Some("it has a direct member".to_owned());
    join.bench.coordinator.set_obstacle("g", obstacle);
    join.plan_after(100);
    assert_eq!(join.fetch_both("a", 1), ALL);
}

#[test]
fn a_burst_is_let_go_when_the_takeover_lasts_too_long() {
    let mut join = wanted();
    for _ in 1..SIBLING_HOLD_MS_MAX / 500 {
        join.plan_after(500);
        assert_eq!(join.fetch_both("a", 1), NOTHING);
    }
    join.plan_after(500);
    assert_eq!(join.fetch_both("a", 1), ALL);
}

/// The range assignor of segmentio/kafka-go gives a single partition to the last member, and the broker's to the first.
#[test]
fn a_takeover_leaves_the_partitions_where_they_were_assigned_in_kafka() {
    let mut join = waiting(&["a", "b", "c"]);
    join.bench.coordinator.pass_through("g");
    let both = BOTH.map(|topic| (join.tp(topic).0, vec![0]));
    for (member, assignment) in [("a", &both[..0]), ("c", &both[..])] {
        let epoch = join.members[member].member_epoch;
        join.observe(Observed::ConsumerHeartbeat {
            caller: &Bench::caller_of(member),
            request: &alive(member, epoch, Some(Vec::new())),
            epoch,
            assignment: Some(assignment),
            is_withheld: false,
        });
    }
    let bench = &mut join.bench;
    let effects = bench.coordinator.adopt(bench.now, &bench.topics, "g");
    bench.take(effects);
    let topics_of = |member| join.view().member(member).unwrap().target.len();
    assert_eq!(["a", "b", "c"].map(topics_of), [0, 0, 2]);
}
