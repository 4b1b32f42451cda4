//! Co-partitioned topics are split at a lull: before their owner has got into the backlog.

use super::moves::slot;
use super::sibling_fixture::{BOTH, Join};
use super::steering::{fetch_at, fetcher};
use crate::cursor::Record;
use crate::elastic::{Handover, Mode};
use crate::group::elastic::Screening;
use crate::group::{Caller, Connection, PartitionRequest};
use crate::ids::Offset;
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, SIBLING_DECIDE_MS_MAX, SIBLING_HOLD_MS_MAX, SIBLING_LINGER_MS,
    SIBLING_LULL_MS, SIBLING_SETTLE_MS, SIBLING_START_MS,
};

pub(super) const ALL: [Screening; 2] = [Screening::Serve; 2];
pub(super) const FIRST: [Screening; 2] = [Screening::FirstRecord; 2];
pub(super) const NOTHING: [Screening; 2] = [Screening::Withhold { shows_end: false }; 2];

/// The slots of the first records of "t" and "u" after a lull. An even split would deal them to different members.
const FIRST_SLOTS: [u16; 2] = [70, 130];

/// These members wait on empty topics, and "a" has both. The group has committed nothing.
pub(super) fn waiting(names: &[&'static str]) -> Join {
    let mut join = Join::empty();
    join.bench.topics.elastic.split_min_remaining = 1_000;
    join.bench.topics.elastic.adaptive.split_records = true;
    for name in names {
        join.join(name, &BOTH);
    }
    join.live(4);
    join
}

/// Members "a" and "b" have committed the ten records of each topic, so many seconds ago.
pub(super) fn caught_up(seconds: u64) -> Join {
    let mut join = waiting(&["a", "b"]);
    join.write_both(10);
    join.bench.pass(SIBLING_START_MS);
    assert_eq!(join.fetch_both("a", 0), FIRST);
    join.commit_both(10);
    join.live(seconds);
    join
}

impl Join {
    pub(super) fn write_both(&mut self, records: Offset) {
        for topic in BOTH {
            self.write(topic, records);
        }
    }

    fn commit_both(&mut self, offset: Offset) {
        for topic in BOTH {
            self.commit("a", topic, offset);
        }
    }

    /// A member fetches both topics at a log offset.
    pub(super) fn fetch_both(&mut self, member: &str, offset: Offset) -> [Screening; 2] {
        [0, 1].map(|at| {
            let tp = self.tp(BOTH[at]);
            let screening = fetch_at(&mut self.bench, member, tp, offset);
            if screening == Screening::FirstRecord {
                let slot = slot(FIRST_SLOTS[at]);
                self.bench
                    .coordinator
                    .first_record_read(tp, Record { offset, slot });
            }
            screening
        })
    }

    /// The planner runs after so many milliseconds. No member heartbeats.
    pub(super) fn plan_after(&mut self, ms: u64) {
        self.bench.pass(ms);
        self.plan();
    }

    pub(super) fn is_decided(&self) -> bool {
        self.view().sharers(self.tp("t")).is_some()
    }

    /// Checks that "a" gets one record of each topic until all members have a slice, and keeps their slots.
    fn check_split(&mut self, from: Offset) {
        assert_eq!(self.fetch_both("a", from), FIRST);
        assert_eq!(self.fetch_both("a", from + 1), NOTHING);
        self.commit_both(from + 1);
        self.plan_after(SIBLING_SETTLE_MS);
        assert!(self.is_decided());
        self.bench.pass(3_000);
        assert_eq!(self.fetch_both("a", from + 1), NOTHING, "it has not revoked yet");
        self.beat();
        assert_eq!(self.holders(), self.members.len());
        assert_eq!(BOTH.map(|topic| self.bench.committed(topic, 0)), [from + 1; 2]);
        let kept = self.slots("a", "t");
        assert!(FIRST_SLOTS.iter().all(|number| kept.contains(slot(*number))));
    }

    /// Checks that "b" gets no more slots when it has finished its own.
    fn check_no_second_move(&mut self) {
        let before = self.slots("b", "t");
        for topic in BOTH {
            let (tp, at) = (self.tp(topic), self.position("b", topic));
            assert_eq!(fetch_at(&mut self.bench, "b", tp, at), Screening::Serve);
            self.drain("b", topic);
        }
        self.live(8);
        assert!(self.slots("b", "t") == before);
        assert!(self.has_refused("in the middle of their backlog"));
    }
}

#[test]
fn a_burst_is_split_at_its_first_records_and_not_again() {
    let mut join = waiting(&["a", "b", "c"]);
    join.write_both(8_000);
    join.check_split(0);
    join.check_no_second_move();
    join.bench.check_fold();
}

#[test]
fn a_burst_that_begins_small_waits_while_it_grows_and_serves_all_members() {
    let mut join = waiting(&["a", "b", "c", "d"]);
    join.write_both(100);
    assert_eq!(join.fetch_both("a", 0), FIRST);
    join.commit_both(1);
    for _ in 0..5 {
        assert!(!join.is_decided());
        join.write_both(90);
        assert_eq!(join.fetch_both("a", 1), NOTHING);
        join.plan_after(150);
    }
    join.beat();
    assert_eq!(join.holders(), 4);
}

#[test]
fn a_trickle_is_delayed_once_and_briefly() {
    let mut join = waiting(&["a", "b"]);
    join.write_both(2);
    assert_eq!(join.fetch_both("a", 0), FIRST);
    assert_eq!(join.fetch_both("a", 1), NOTHING);
    join.plan_after(0);
    let due_ms = join.bench.now.mono_ms + SIBLING_LINGER_MS;
    assert_eq!(join.bench.coordinator.next_plan(), Some(due_ms));
    join.bench.pass(SIBLING_LINGER_MS + 4);
    assert_eq!(join.fetch_both("a", 1), ALL);
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 2), ALL);
    join.commit_both(100);
    join.live(4);
    assert_eq!(join.holders(), 1, "it is in the middle of this backlog");
}

#[test]
fn a_lull_begins_when_all_is_committed_and_nothing_has_come_for_a_while() {
    let mut early = caught_up(SIBLING_LULL_MS / 1_000 - 1);
    early.write_both(8_000);
    assert_eq!(early.fetch_both("a", 10), ALL);
    let mut join = caught_up(SIBLING_LULL_MS / 1_000 + 1);
    join.write_both(8_000);
    join.check_split(10);
}

#[test]
fn a_group_with_committed_offsets_is_not_waited_for_to_commit() {
    let mut join = caught_up(SIBLING_LULL_MS / 1_000 + 1);
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 10), FIRST);
    join.plan_after(SIBLING_SETTLE_MS);
    assert!(join.is_decided());
    join.bench.pass(SIBLING_HOLD_MS_MAX - 1);
    assert_eq!(join.fetch_both("a", 11), NOTHING);
    join.bench.pass(1);
    assert_eq!(
        join.fetch_both("a", 11),
        ALL,
        "an owner that does not revoke is let go"
    );
}

#[test]
fn a_group_that_commits_nothing_stays_unsplit() {
    let mut join = waiting(&["a", "b"]);
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 0), FIRST);
    join.plan_after(SIBLING_SETTLE_MS + COMMIT_INTERVAL_ASSUMED_MS);
    assert_eq!(join.fetch_both("a", 1), NOTHING);
    join.plan_after(SIBLING_DECIDE_MS_MAX);
    assert_eq!(join.fetch_both("a", 1), ALL);
    assert_eq!((join.holders(), join.bench.committed("t", 0)), (1, -1));
}

#[test]
fn a_burst_after_a_merge_is_split_again() {
    let mut join = waiting(&["a", "b"]);
    join.bench.topics.elastic.merge_delay_ms = 2_000;
    join.write_both(8_000);
    join.check_split(0);
    for (member, topic) in [("a", "t"), ("a", "u"), ("b", "t"), ("b", "u")] {
        join.drain(member, topic);
    }
    join.live(12);
    assert_eq!(join.holders(), 1);
    let holder = if join.slots("a", "t").is_all() { "a" } else { "b" };
    join.write_both(8_000);
    for ms in [0, SIBLING_SETTLE_MS] {
        join.plan_after(ms);
        for topic in BOTH {
            let (tp, at) = (join.tp(topic), join.position(holder, topic));
            assert_eq!(fetch_at(&mut join.bench, holder, tp, at), NOTHING[0]);
        }
    }
    join.live(2);
    assert_eq!(join.holders(), 2);
}

#[test]
fn members_that_start_beside_a_backlog_are_gathered_and_split_it() {
    let mut join = waiting(&[]);
    join.write_both(8_000);
    for name in ["a", "b", "c"] {
        join.join_at_once(name, &BOTH);
        assert_eq!(join.fetch_both("a", 0), NOTHING);
        join.plan_after(SIBLING_START_MS - 500);
    }
    join.plan_after(500);
    join.check_split(0);
    join.check_no_second_move();
}

#[test]
fn a_member_that_stays_alone_gets_its_backlog() {
    let mut join = waiting(&[]);
    join.write_both(8_000);
    join.join_at_once("a", &BOTH);
    assert_eq!(join.fetch_both("a", 0), NOTHING);
    join.bench.pass(SIBLING_START_MS);
    assert_eq!(join.fetch_both("a", 0), ALL);
}

#[test]
fn an_owner_that_starts_at_the_end_has_its_lull_there() {
    let mut join = waiting(&[]);
    join.write_both(8_000);
    for name in ["a", "b"] {
        join.join_at_once(name, &BOTH);
    }
    assert_eq!(join.fetch_both("a", 8_000), ALL);
    join.live(4);
    join.write_both(8_000);
    join.check_split(8_000);
}

#[test]
fn a_seek_ends_the_lull() {
    let mut join = caught_up(SIBLING_LULL_MS / 1_000 + 1);
    assert_eq!(join.fetch_both("a", 3), ALL);
    join.write_both(8_000);
    assert_eq!(join.fetch_both("a", 10), ALL);
}

#[test]
fn a_sibling_that_the_owner_does_not_fetch_is_not_waited_for_long() {
    let mut join = caught_up(SIBLING_LULL_MS / 1_000 + 1);
    join.write_both(8_000);
    let tp = join.tp("t");
    assert_eq!(fetch_at(&mut join.bench, "a", tp, 10), Screening::FirstRecord);
    join.plan_after(SIBLING_SETTLE_MS);
    join.plan_after(SIBLING_DECIDE_MS_MAX);
    assert!(!join.is_decided());
    assert_eq!(fetch_at(&mut join.bench, "a", tp, 11), Screening::Serve);
}

#[test]
fn nothing_is_held_back_where_no_split_needs_it() {
    let changes: [fn(&mut Join); 4] = [
        |join| join.bench.topics.declared = vec![join.tp("t").0, join.tp("u").0],
        |join| join.bench.topics.elastic.mode = Mode::Off,
        |join| join.bench.topics.elastic.handover = Handover::Seamless,
        |join| join.leave("b"),
    ];
    for change in changes {
        let mut join = waiting(&["a", "b"]);
        change(&mut join);
        join.write_both(8_000);
        assert_eq!(join.fetch_both("a", 0), ALL);
    }
}

#[test]
fn other_clients_are_served_and_do_not_end_the_lull() {
    let mut join = waiting(&["a", "b"]);
    join.write_both(8_000);
    let tool = Caller {
        client_id: "tool".to_owned(),
        connection: Connection(7),
        ..fetcher("a")
    };
    for offset in [0, 500] {
        let (key, bench) = (join.tp("t"), &mut join.bench);
        let request = PartitionRequest {
            key,
            offset,
            arrived_ms: bench.now.mono_ms,
            until_ms: bench.now.mono_ms,
        };
        let (screening, _) = bench
            .coordinator
            .screen_fetch(bench.now, &bench.topics, &tool, request);
        assert_eq!(screening, Screening::Serve);
    }
    join.check_split(0);
}
