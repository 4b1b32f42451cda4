//! A member of a group with long batches keeps its keys after a timeout, and the group's batches get shorter.

mod classic_members;
mod late_members;
mod silent_members;

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range};
use super::moves::{World, moved};
use super::planning::Uncounted;
use super::sharers::{half, moves};
use super::steering::{fetch_at, fetcher};
use crate::cursor::SliceOffset;
use crate::elastic::{Handover, How, MemberState};
use crate::group::elastic::ClientSoftware;
use crate::group::tests::fixture::{Bench, alive, at, classic, modern, simple, t};
use crate::group::{Caller, ConsumerHeartbeat, JoinGroup, LeaveGroup, Leaver, OffsetCommit};

/// The `max.poll.interval.ms` of the fixtures' members, and the session timeouts of both protocols.
const INTERVAL_MS: u64 = 20_000;
const SESSION_MS: u64 = 45_000;
const CLASSIC_SESSION_MS: u64 = 10_000;

const LONG_MS: u64 = INTERVAL_MS / 10;
const SHORT_MS: u64 = LONG_MS - 1;
const WAIT_MS: u64 = 3 * INTERVAL_MS;

const JAVA: &str = "apache-kafka-java 4.3.1";
const LIBRDKAFKA: &str = "librdkafka 2.16.0";

impl World {
    /// Two KIP-848 members share a backlog, and `a` has committed a batch that took so long.
    fn after_batch(software: &str, batch_ms: u64) -> Self {
        let mut bench = Bench::new(&[("t", 1)]);
        let (name, version) = software.split_once(' ').unwrap();
        bench.software = ClientSoftware::new(name, version);
        let mut world = Self::on(bench, &["a", "b"]);
        world.commit("a", SliceOffset::new(None, 100).unwrap());
        world.add_backlog();
        world.split("a", "b");
        let from = world.position("a");
        let (to, _) = world.take_all(from);
        world.bench.pass(batch_ms);
        world.commit("a", to);
        world
    }

    fn add_backlog(&mut self) {
        let key = self.key();
        self.bench.topics.ends.insert(key, 20_000);
        self.bench.topics.elastic.handover = Handover::Revoke;
    }

    /// Lets time pass, with heartbeats of the members that have not fallen silent.
    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 1_000 {
            self.bench.pass(1_000);
            self.beat();
        }
        self.bench.pass(ms % 1_000);
    }

    /// Gives a member records, at which it stays for the whole interval. Returns how many.
    fn begin_long_batch(&mut self, member: &str) -> usize {
        let from = self.position(member);
        let (_, records) = self.take_all(from);
        self.pass(INTERVAL_MS);
        records
    }

    /// The same after Java's `b` has then left.
    fn timed_out(batch_ms: u64) -> Self {
        let mut world = Self::after_batch(JAVA, batch_ms);
        world.begin_long_batch("b");
        world.leave("b");
        world
    }

    fn has_keys(&self, member: &str) -> bool {
        let group = self.bench.coordinator.model().view("g");
        group.held_chain(self.key(), member).is_some()
    }

    fn hang_up(&mut self, caller: &Caller) {
        self.bench.coordinator.connection_closed(caller.connection);
        self.bench.pass(0);
    }

    /// Counts the records that a member gets before its next commit.
    fn batch_of(&mut self, member: &str) -> usize {
        let from = self.position(member);
        self.take_all(from).1
    }
}

#[test]
fn a_member_that_times_out_keeps_its_keys_for_three_intervals() {
    let mut world = World::timed_out(LONG_MS);
    let until_ms = world.bench.now.mono_ms + WAIT_MS;
    let coordinator = &world.bench.coordinator;
    assert_eq!(coordinator.overdue_members("g"), [("b".to_owned(), until_ms)]);
    assert!(coordinator.is_connection_awaited(Bench::caller_of("b").connection));
    assert!(!coordinator.is_connection_awaited(Bench::caller_of("a").connection));
    assert!(coordinator.awaits_member(world.bench.now, "g"));
    world.pass(WAIT_MS - 1);
    assert!(world.has_keys("b"));
    world.pass(1);
    assert!(!world.has_keys("b"));
    assert_eq!(world.bench.coordinator.overdue_members("g"), []);
    world.bench.check_fold();
}

#[test]
fn a_member_that_hangs_in_a_group_with_short_batches_is_removed_at_once() {
    assert!(!World::timed_out(SHORT_MS).has_keys("b"));
}

#[test]
fn before_the_split_a_batch_is_time_with_records_and_leaves_a_backlog() {
    for (has_records, has_backlog) in [(false, true), (true, false), (true, true)] {
        let mut world = World::new(&["a", "b"]);
        let key = world.key();
        world
            .bench
            .topics
            .ends
            .insert(key, if has_records { 110 } else { 100 });
        world.live(5);
        if has_backlog {
            world.add_backlog();
        }
        world.commit("a", SliceOffset::new(None, 110).unwrap());
        world.add_backlog();
        world.split("a", "b");
        world.begin_long_batch("b");
        world.leave("b");
        assert_eq!(world.has_keys("b"), has_records && has_backlog);
    }
}

#[test]
fn a_batch_of_a_second_is_not_long_however_short_the_interval_is() {
    let mut world = World::after_batch(JAVA, 0);
    let short_interval = ConsumerHeartbeat {
        rebalance_timeout_ms: 8_000,
        ..alive("a", world.members["a"].member_epoch, None)
    };
    world.bench.consumer(&short_interval).unwrap();
    let from = world.position("a");
    let (to, _) = world.take_all(from);
    world.pass(1_000);
    world.commit("a", to);
    world.begin_long_batch("b");
    world.leave("b");
    assert!(!world.has_keys("b"));
}

#[test]
fn a_long_batch_is_forgotten_after_ten_intervals() {
    let mut world = World::after_batch(JAVA, LONG_MS);
    world.pass(9 * INTERVAL_MS);
    world.begin_long_batch("b");
    world.leave("b");
    assert!(!world.has_keys("b"));
}

#[test]
fn a_member_that_comes_back_from_a_timeout_has_shown_a_long_batch() {
    let mut world = World::timed_out(SHORT_MS);
    world.join("b");
    world.begin_long_batch("a");
    world.leave("a");
    assert!(world.has_keys("a"));
}

#[test]
fn the_wait_ends_when_the_member_disconnects_or_joins_again() {
    let mut world = World::timed_out(LONG_MS);
    world.hang_up(&Bench::caller_of("a"));
    assert!(world.has_keys("b"));
    world.hang_up(&Bench::caller_of("b"));
    assert!(!world.has_keys("b"));

    let mut world = World::timed_out(LONG_MS);
    let stale = world.bench.consumer(&alive("b", 2, None));
    assert_eq!(stale.unwrap_err().code(), ErrorCode::UnknownMemberId);
    assert!(world.has_keys("b"));
    world.join("b");
    assert_eq!(world.bench.coordinator.overdue_members("g"), []);
    world.pass(2 * WAIT_MS);
    assert!(world.bench.coordinator.model().view("g").member("b").is_some());
}

#[test]
fn the_setting_bounds_the_wait_also_while_it_runs() {
    for (wait_ms, stays_ms) in [(0, None), (5_000, Some(4_999))] {
        let mut world = World::after_batch(JAVA, LONG_MS);
        world.bench.topics.removed_wait_ms = Some(wait_ms);
        world.begin_long_batch("b");
        world.leave("b");
        if let Some(stays_ms) = stays_ms {
            world.pass(stays_ms);
            assert!(world.has_keys("b"));
            world.pass(1);
        }
        assert!(!world.has_keys("b"));
    }
    let mut world = World::timed_out(LONG_MS);
    world.bench.topics.removed_wait_ms = Some(0);
    world.live(2);
    assert!(!world.has_keys("b"));
}

#[test]
fn the_planner_gives_nothing_to_a_member_that_is_waited_for() {
    let mut world = World::timed_out(LONG_MS);
    let bench = &mut world.bench;
    let snapshot = bench
        .coordinator
        .look_at(bench.now, &bench.topics, "g", &Uncounted);
    assert_eq!(snapshot.unwrap().members["b"].state, MemberState::Away);
}

#[test]
fn in_a_group_with_long_batches_only_a_member_that_has_just_polled_is_not_waited_for() {
    for software in [JAVA, LIBRDKAFKA, "librdkafka 2.14.2", "kgo 1.20.0"] {
        for has_fetched in [false, true] {
            for leaves in [false, true] {
                let mut world = World::after_batch(software, LONG_MS);
                let key = world.key();
                let from = world.position("b");
                world.begin_long_batch("b");
                if has_fetched {
                    fetch_at(&mut world.bench, "b", key, from.to_wire());
                }
                if leaves {
                    world.leave("b");
                } else {
                    world.members.remove("b");
                    world.pass(SESSION_MS);
                }
                let has_polled = (has_fetched && software == JAVA) || (leaves && software == LIBRDKAFKA);
                assert_eq!(world.has_keys("b"), !has_polled, "{software}, leaves: {leaves}");
                world.pass(WAIT_MS);
                assert!(!world.has_keys("b"), "{software}");
            }
        }
    }
}

#[test]
fn the_last_heartbeat_of_a_member_that_hangs_may_come_soon_after_its_last_commit() {
    // With heartbeats every 5 s and an interval of 8 s, a member that hangs sends its last one after 3 s.
    let settings = crate::group::GroupSettings {
        heartbeat_interval_ms: 5_000,
        ..Default::default()
    };
    let mut bench = Bench::with(settings, &[("t", 1)]);
    bench.software = ClientSoftware::new("librdkafka", "2.16.0");
    let mut world = World::on(bench, &["a", "b"]);
    world.commit("a", SliceOffset::new(None, 100).unwrap());
    world.add_backlog();
    world.split("a", "b");
    let short_interval = ConsumerHeartbeat {
        rebalance_timeout_ms: 8_000,
        ..alive("b", world.members["b"].member_epoch, None)
    };
    world.bench.consumer(&short_interval).unwrap();
    let from = world.position("b");
    world.take_all(from);
    for second in 1..8 {
        world.pass(1_000);
        world.commit("b", moved(from, from.offset() + 4 * second));
    }
    world.pass(3_000);
    world.members.remove("b");
    world.pass(SESSION_MS);
    assert!(!world.has_keys("b"));
}

#[test]
fn a_client_that_closes_its_idle_connections_is_waited_for_and_one_that_ends_is_not() {
    // The seconds from the end of its fetch connection to its leave, and from that to the end of its other connection.
    for (before_s, after_s, is_awaited) in [(5, 7, true), (5, 0, false), (0, 0, false)] {
        let mut world = World::after_batch(JAVA, LONG_MS);
        let key = world.key();
        let from = world.position("b");
        fetch_at(&mut world.bench, "b", key, from.to_wire());
        world.paused.push("b");
        world.begin_long_batch("b");
        world.live(1);
        world.hang_up(&fetcher("b"));
        world.live(before_s);
        world.leave("b");
        world.live(after_s);
        world.hang_up(&Bench::caller_of("b"));
        assert_eq!(world.has_keys("b"), is_awaited, "{before_s} s, {after_s} s");
    }
    let mut killed = World::after_batch(JAVA, LONG_MS);
    let key = killed.key();
    let from = killed.position("b");
    fetch_at(&mut killed.bench, "b", key, from.to_wire());
    killed.paused.push("b");
    killed.begin_long_batch("b");
    killed.leave("b");
    killed.live(30);
    assert!(
        killed
            .bench
            .coordinator
            .is_connection_awaited(fetcher("b").connection)
    );
    killed.hang_up(&fetcher("b"));
    killed.hang_up(&Bench::caller_of("b"));
    assert!(!killed.has_keys("b"));
}

#[test]
fn a_static_kip848_member_that_times_out_keeps_what_it_was_to_revoke() {
    let mut world = World::after_batch(JAVA, LONG_MS);
    let instance_id = Some("pod".to_owned());
    let join = ConsumerHeartbeat {
        instance_id: instance_id.clone(),
        ..modern("b", &["t"])
    };
    let epoch = world.bench.consumer(&join).unwrap().member_epoch;
    world.members.remove("b");
    world.act(&moves(world.key(), How::Regrant, Some("b"), &[("a", half(true))]));
    let beat = |member_epoch| ConsumerHeartbeat {
        instance_id: instance_id.clone(),
        ..alive("b", member_epoch, None)
    };
    world.bench.consumer(&beat(epoch)).unwrap();
    let state = world.bench.coordinator.model().view("g").member("b").unwrap();
    assert!(!state.current.revoking.is_empty());
    world.bench.consumer(&beat(-2)).unwrap();
    world.pass(SESSION_MS + WAIT_MS - 1);
    assert!(world.has_keys("b"));
    world.bench.consumer(&join).unwrap();
    assert!(!world.has_keys("b"));
    world.bench.check_fold();
}

#[test]
fn a_skip_of_the_members_record_ends_the_wait_or_prevents_it() {
    let skip_first_of = |world: &mut World, member| {
        let group = world.bench.coordinator.model().view("g");
        let (split, live) = world
            .bench
            .coordinator
            .elastic()
            .ownership
            .split(group, world.key())
            .unwrap();
        let (name, _) = group.held_chain(world.key(), member).unwrap();
        let offset = split.in_hand(live, name).next().unwrap().offset;
        let key = world.key();
        let bench = &mut world.bench;
        let (result, effects) =
            bench
                .coordinator
                .skip_record(bench.now, &bench.topics, "g", key, offset, None);
        bench.take(effects);
        result.unwrap();
        bench.pass(0);
    };
    let mut world = World::timed_out(LONG_MS);
    world.batch_of("a");
    skip_first_of(&mut world, "a");
    assert!(world.has_keys("b"));
    skip_first_of(&mut world, "b");
    assert!(!world.has_keys("b"));

    let mut world = World::after_batch(JAVA, LONG_MS);
    world.begin_long_batch("b");
    skip_first_of(&mut world, "b");
    world.leave("b");
    assert!(!world.has_keys("b"));
}

#[test]
fn the_search_for_a_slow_record_takes_the_time_of_the_timeout() {
    let mut world = World::after_batch(JAVA, LONG_MS);
    world.batch_of("b");
    world.pass(2 * INTERVAL_MS);
    world.leave("b");
    world.pass(WAIT_MS);
    let searches = world.bench.coordinator.elastic().delivery.suspects.of("g");
    assert_eq!(searches[0].patience_ms(), 2 * INTERVAL_MS);
}

#[test]
fn after_a_timeout_batches_are_short_until_the_backlog_is_gone() {
    let mut world = World::timed_out(LONG_MS);
    // At the speed of its first batch, that is a thirty-second of the interval.
    assert_eq!(world.batch_of("a"), 313);
    let has_limit = |world: &mut World| {
        let delivery = &mut world.bench.coordinator.inner_mut().parts_mut().1.delivery;
        delivery.flows_mut().has_batch_limit("g")
    };
    world.live(2 * INTERVAL_MS / 1_000);
    assert!(has_limit(&mut world));
    let key = world.key();
    world.bench.topics.start = world.end();
    world.bench.topics.ends.insert(key, world.end());
    world.live(WAIT_MS / 1_000);
    assert!(!has_limit(&mut world));
}

#[test]
fn batches_stay_as_they_are_without_a_timeout_or_with_the_setting_at_0() {
    let usual = World::after_batch(JAVA, LONG_MS).batch_of("a");
    assert!(usual > 1_000);
    assert_eq!(World::timed_out(SHORT_MS).batch_of("a"), usual);

    let mut world = World::after_batch(JAVA, LONG_MS);
    world.bench.topics.removed_wait_ms = Some(0);
    world.begin_long_batch("b");
    world.leave("b");
    assert_eq!(world.batch_of("a"), usual);
}

#[test]
fn a_member_that_polls_without_committing_gets_more_after_one_interval() {
    let mut world = World::timed_out(LONG_MS);
    let from = world.position("a");
    let (full, _) = world.take_all(from);
    world.live(INTERVAL_MS / 1_000);
    assert_eq!(world.take_all(full).1, 0);
    world.live(1);
    let (to, records) = world.take_all(full);
    assert!(records > 1_000, "{records}");
    world.commit("a", to);
    let delivery = &mut world.bench.coordinator.inner_mut().parts_mut().1.delivery;
    assert!(!delivery.flows_mut().has_batch_limit("g"));
}
