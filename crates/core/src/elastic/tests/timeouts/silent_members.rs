//! A member that stops its heartbeats because of a move of the broker keeps its keys. One that has failed does not.

use super::*;
use crate::group::Heartbeat;
use crate::group::tests::consumer_fixture::Consumers;

const FRANZ_GO: &str = "kgo v1.22.6";

/// How long such a member is waited for after its session.
const SILENCE_WAIT_MS: u64 = 300_000;

/// Within this time the broker takes a closed connection for the end of its client.
const NOTICE_MS: u64 = 7_000;

impl World {
    /// Two KIP-848 members of a library, of which `a` reads the whole partition.
    fn of(software: &str) -> Self {
        let mut bench = Bench::new(&[("t", 1)]);
        let (name, version) = software.split_once(' ').unwrap();
        bench.software = ClientSoftware::new(name, version);
        let mut world = Self::on(bench, &["a", "b"]);
        world.commit("a", SliceOffset::new(None, 100).unwrap());
        world.add_backlog();
        world
    }

    /// The same after `a` was told to revoke for a split, and has sent nothing since. Returns its epoch too.
    fn silenced(software: &str) -> (Self, i32) {
        let mut world = Self::of(software);
        let epoch = world.begin_split();
        let told = world.bench.consumer(&alive("a", epoch, None)).unwrap();
        assert_eq!(told.assignment, Some(Vec::new()));
        (world, epoch)
    }

    /// Begins a split of which `a` has not heard. Returns its epoch.
    fn begin_split(&mut self) -> i32 {
        let parts = [("a", half(false)), ("b", half(true))];
        self.act(&moves(self.key(), How::Divide, Some("a"), &parts));
        self.members.remove("a").unwrap().member_epoch
    }

    fn has_member(&self, member: &str) -> bool {
        self.bench.coordinator.is_member("g", member)
    }

    /// Lets seconds pass in which `a` fetches in the background.
    fn fetch_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.fetch_at("a", 20_000);
            self.pass(1_000);
        }
    }
}

#[test]
fn a_kip848_member_that_falls_silent_at_a_split_finishes_its_batch() {
    let (mut world, epoch) = World::silenced(FRANZ_GO);
    world.pass(4 * SESSION_MS);
    assert!(world.has_member("a") && !world.has_keys("b"));
    assert!(world.bench.commit("a", epoch, "t", 0, 600).is_ok());
    let revoked = world.bench.consumer(&alive("a", epoch, Some(Vec::new())));
    world.members.insert("a", revoked.unwrap());
    world.calm();
    assert_eq!(world.position("b").offset(), 600);
    assert_eq!(world.bench.coordinator.overdue_members("g"), []);

    world.members.remove("a");
    world.pass(SESSION_MS);
    assert!(!world.has_member("a"), "this silence is not the broker's doing");
}

#[test]
fn the_wait_for_a_silent_member_is_bounded() {
    for (setting, wait_ms) in [(None, SILENCE_WAIT_MS), (Some(5_000), 5_000), (Some(0), 0)] {
        let (mut world, _) = World::silenced(FRANZ_GO);
        world.bench.topics.removed_wait_ms = setting;
        world.pass(SESSION_MS + wait_ms - 1);
        assert!(world.has_member("a"), "{setting:?}");
        world.pass(1);
        assert!(!world.has_member("a"), "{setting:?}");
    }
}

#[test]
fn silence_that_the_broker_has_not_caused_ends_with_the_session() {
    let mut untold = World::of(FRANZ_GO);
    untold.begin_split();
    let (mut still_beating, epoch) = World::silenced(FRANZ_GO);
    still_beating.bench.consumer(&alive("a", epoch, None)).unwrap();
    let cases = [
        ("it has not heard of the move", untold),
        ("it has sent a heartbeat since", still_beating),
        ("Java never stops its heartbeats", World::silenced(JAVA).0),
        ("nor does librdkafka", World::silenced(LIBRDKAFKA).0),
    ];
    for (why, mut world) in cases {
        world.pass(SESSION_MS);
        assert!(!world.has_member("a"), "{why}");
    }
}

#[test]
fn a_gain_that_kafka_would_make_too_is_no_reason_to_wait() {
    let mut bench = Bench::new(&[("t", 2)]);
    bench.software = ClientSoftware::new("kgo", "v1.22.6");
    let mut world = World::on(bench, &["a", "b"]);
    let epoch = world.members.remove("a").unwrap().member_epoch;
    world.leave("b");
    let told = world.bench.consumer(&alive("a", epoch, None)).unwrap();
    assert!(told.assignment.is_some());
    world.pass(SESSION_MS);
    assert!(!world.has_member("a"));
}

#[test]
fn a_suspension_waits_for_a_member_that_it_has_silenced() {
    let mut world = World::of(FRANZ_GO);
    let epoch = world.members.remove("a").unwrap().member_epoch;
    world.bench.set_suspended(true);
    world.bench.consumer(&alive("a", epoch, None)).unwrap();
    world.bench.set_suspended(false);
    world.pass(3 * SESSION_MS);
    assert!(world.bench.commit("a", epoch, "t", 0, 600).is_ok());
}

#[test]
fn a_silent_member_is_waited_for_after_it_has_closed_its_idle_connections() {
    // It is killed; it closes the connection as idle; TCP keepalive finds that its host has died.
    for (closed_ms, stays) in [(10_000, false), (30_000, true), (60_000, true), (120_000, false)] {
        let (mut world, _) = World::silenced(FRANZ_GO);
        world.pass(closed_ms);
        assert!(world.has_member("a"));
        world.hang_up(&Bench::caller_of("a"));
        world.pass(SESSION_MS.saturating_sub(closed_ms).max(NOTICE_MS));
        assert_eq!(world.has_member("a"), stays, "closed after {closed_ms} ms");
    }
}

#[test]
fn a_silent_member_that_is_killed_while_it_fetches_is_not_waited_for() {
    let (mut world, _) = World::silenced(FRANZ_GO);
    world.fetch_for(10);
    world.hang_up(&Bench::caller_of("a"));
    world.fetch_for(50);
    assert!(world.has_member("a"));
    world.hang_up(&fetcher("a"));
    world.pass(NOTICE_MS);
    assert!(!world.has_member("a"));
}

#[test]
fn a_silent_member_is_waited_for_after_a_restart_of_the_broker_if_it_connects() {
    for (software, fetches, stays) in [
        (FRANZ_GO, true, true),
        (FRANZ_GO, false, false),
        (JAVA, true, false),
    ] {
        let (mut world, _) = World::silenced(software);
        world.restart();
        world.fetch_for(if fetches { 5 } else { 0 });
        world.pass(3 * SESSION_MS);
        assert_eq!(world.has_member("a"), stays, "{software}, {fetches}");
    }
}

#[test]
fn the_successor_of_a_static_member_ends_the_wait() {
    let mut world = World::of(FRANZ_GO);
    let as_pod = |request| ConsumerHeartbeat {
        instance_id: Some("pod".to_owned()),
        ..request
    };
    let joined = world.bench.consumer(&as_pod(modern("a", &["t"])));
    world.members.insert("a", joined.unwrap());
    world.calm();
    let epoch = world.begin_split();
    world.bench.consumer(&alive("a", epoch, None)).unwrap();
    world.pass(30_000);
    world.hang_up(&Bench::caller_of("a"));
    world.pass(SESSION_MS);
    assert!(world.has_member("a"));
    world.bench.consumer(&as_pod(modern("c", &["t"]))).unwrap_err();
    world.pass(1_000);
    world.bench.consumer(&as_pod(modern("c", &["t"]))).unwrap();
}

impl Consumers {
    /// Two members of a library that is not known to keep its heartbeats up. Partition 0 has a backlog.
    fn falling_silent(partitions: i32) -> Self {
        let mut group = Self::with_backlog("range", partitions, &[0]);
        for consumer in &mut group.all {
            consumer.must_join = true;
        }
        group.add(&["range"]);
        for consumer in &mut group.all {
            consumer.caller.software = ClientSoftware::new("sarama", "v1.60.1");
        }
        group.run();
        group.run();
        group
    }

    /// Tells a member to rejoin, after which it sends nothing. Returns its id.
    fn silence(&mut self, at: usize) -> String {
        let consumer = &mut self.all[at];
        consumer.is_silent = true;
        let request = Heartbeat {
            group_id: "g".to_owned(),
            generation_id: consumer.joined.generation_id,
            member_id: consumer.joined.member_id.clone(),
            instance_id: None,
        };
        let bench = &mut self.bench;
        let (error, effects) =
            bench
                .coordinator
                .heartbeat(bench.now, &bench.topics, &consumer.caller, &request);
        bench.take(effects);
        assert_eq!(error, ErrorCode::RebalanceInProgress);
        request.member_id
    }

    fn run_for(&mut self, ms: u64) {
        (0..ms / 1_000).for_each(|_| self.run());
    }
}

#[test]
fn a_classic_member_that_falls_silent_at_a_split_finishes_its_batch() {
    let mut group = Consumers::falling_silent(1);
    let owner = group.all.iter().position(|one| !one.owned.is_empty()).unwrap();
    group.plan();
    let id = group.silence(owner);
    group.run_for(SILENCE_WAIT_MS);
    assert!(group.bench.coordinator.is_member("g", &id));
    assert_eq!(group.owned()[1 - owner], []);

    // kafka-go opens a new connection for each generation.
    let connection = group.all[owner].caller.connection;
    group.bench.coordinator.connection_closed(connection);
    group.run();
    group.all[owner].is_silent = false;
    group.run_for(3_000);
    assert_eq!(group.slice_readers(), 2);
    assert!(group.bench.coordinator.is_member("g", &id));
}

#[test]
fn a_silent_classic_member_is_removed_once_it_disconnects_or_the_members_change() {
    for is_killed in [true, false] {
        let mut group = Consumers::falling_silent(1);
        let owner = group.all.iter().position(|one| !one.owned.is_empty()).unwrap();
        group.plan();
        let id = group.silence(owner);
        group.run_for(3 * CLASSIC_SESSION_MS);
        assert!(group.bench.coordinator.is_member("g", &id));
        if is_killed {
            for caller in [group.all[owner].caller.clone(), Bench::caller_of(&id)] {
                group.bench.coordinator.connection_closed(caller.connection);
            }
            group.run_for(NOTICE_MS);
        } else {
            group.add(&["range"]);
            group.run_for(INTERVAL_MS + 2_000);
        }
        assert!(!group.bench.coordinator.is_member("g", &id), "{is_killed}");
    }
}

#[test]
fn a_hand_back_removes_no_member_that_it_has_silenced() {
    let mut group = Consumers::falling_silent(2);
    group.bench.coordinator.inner_mut().always_assigns = true;
    for is_suspended in [true, false] {
        group.bench.set_suspended(is_suspended);
        group.run();
    }
    group.bench.coordinator.inner_mut().always_assigns = false;
    group.turn(1);
    assert!(group.is_led());
    assert_eq!(group.all[0].owned.len(), 1);
    let id = group.silence(0);
    group.run_for(6 * CLASSIC_SESSION_MS);
    assert!(group.bench.coordinator.is_member("g", &id));
}
