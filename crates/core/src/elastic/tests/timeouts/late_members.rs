//! A move of the broker waits for a member that sends heartbeats. A change of the members does not.

use super::*;
use crate::elastic::Mode;
use crate::group::tests::consumer_fixture::Consumers;

/// Far longer than any wait for a member that has timed out.
const LONG_WAIT_S: u64 = 10 * INTERVAL_MS / 1_000;

const PROTOCOLS: [&str; 2] = ["range", "cooperative-sticky"];

impl Consumers {
    /// Lets seconds pass in which a member only sends heartbeats. Returns the last response.
    fn in_batch(&mut self, at: usize, seconds: u64) -> ErrorCode {
        self.all[at].is_silent = true;
        let joined = self.all[at].joined.clone();
        let mut error = ErrorCode::None;
        for _ in 0..seconds {
            error = self.bench.heartbeat(&joined.member_id, joined.generation_id);
            for _ in 0..4 {
                (0..self.all.len()).for_each(|other| self.turn(other));
                self.bench.pass(250);
            }
        }
        error
    }

    fn end_batch(&mut self, at: usize) {
        self.all[at].is_silent = false;
        self.run();
        self.run();
    }

    /// Two members, and the broker has begun to split the partition of the first.
    fn splitting(protocol: &'static str, instance_id: Option<&str>) -> Self {
        let mut group = Self::with_backlog(protocol, 1, &[0]);
        group.add(&[protocol]).instance_id = instance_id.map(str::to_owned);
        group.run();
        group.run();
        group.plan();
        assert!(!group.is_led());
        group
    }
}

#[test]
fn a_split_waits_for_a_classic_owner_in_a_long_batch() {
    for protocol in PROTOCOLS {
        let mut group = Consumers::splitting(protocol, None);
        assert_eq!(group.in_batch(0, LONG_WAIT_S), ErrorCode::RebalanceInProgress);
        assert_eq!(group.owned(), [vec![0], vec![]], "{protocol}");
        let owner = group.all[0].joined.member_id.clone();
        assert_eq!(group.bench.coordinator.late_members("g"), [owner]);
        group.end_batch(0);
        assert_eq!(group.slice_readers(), 2, "{protocol}");
        assert!(group.bench.coordinator.late_members("g").is_empty());
    }
}

#[test]
fn a_merge_and_a_suspension_wait_for_a_static_member() {
    for protocol in PROTOCOLS {
        for is_suspended in [false, true] {
            let mut group = Consumers::splitting(protocol, Some("pod"));
            group.live(3);
            if is_suspended {
                group.bench.set_suspended(true);
            } else {
                group.bench.topics.elastic.mode = Mode::Off;
                group.plan();
            }
            for _ in 0..10 {
                assert_ne!(group.in_batch(1, INTERVAL_MS / 1_000), ErrorCode::UnknownMemberId);
                group.plan();
            }
        }
    }
}

#[test]
fn the_rebalance_timeout_of_a_late_member_counts_from_a_change_of_the_members() {
    for protocol in PROTOCOLS {
        for late_s in [5, LONG_WAIT_S] {
            let mut group = Consumers::splitting(protocol, None);
            group.in_batch(0, late_s);
            group.add(&[protocol]);
            let before = group.in_batch(0, INTERVAL_MS / 1_000);
            assert_eq!(before, ErrorCode::RebalanceInProgress, "{protocol}");
            assert_eq!(group.in_batch(0, 2), ErrorCode::UnknownMemberId, "{protocol}");
        }
    }
}

#[test]
fn the_end_of_queue_mode_is_no_change_of_the_topics() {
    let mut bench = Bench::new(&[("t", 4)]);
    bench.topics.read_queues = Some(2);
    bench.topics.elastic.mode = Mode::Queues;
    let (joined, _) = bench.enter("", "range", &["t"]);
    bench.topics.read_queues = None;
    bench.topics_changed();
    for _ in 0..LONG_WAIT_S {
        let error = bench.heartbeat(&joined.member_id, joined.generation_id);
        assert_eq!(error, ErrorCode::RebalanceInProgress);
        bench.pass(1_000);
    }
}

#[test]
fn a_late_member_that_stops_its_heartbeats_is_removed_after_its_session() {
    let mut group = Consumers::splitting("range", None);
    group.in_batch(0, LONG_WAIT_S);
    let owner = group.all[0].joined.member_id.clone();
    // A broken connection alone does not remove it.
    for caller in [group.all[0].caller.clone(), Bench::caller_of(&owner)] {
        group.bench.coordinator.connection_closed(caller.connection);
    }
    group.run();
    assert!(group.bench.coordinator.is_member("g", &owner));
    (0..CLASSIC_SESSION_MS / 1_000).for_each(|_| group.run());
    assert!(!group.bench.coordinator.is_member("g", &owner));
}

#[test]
fn a_kip848_member_is_waited_for_also_after_a_restart_and_a_join_that_takes_nothing_from_it() {
    let mut world = World::new(&["a", "b"]);
    let parts = [("a", half(false)), ("b", half(true))];
    world.act(&moves(world.key(), How::Divide, Some("a"), &parts));
    let epoch = world.members.remove("a").unwrap().member_epoch;
    let work = |world: &mut World| {
        for _ in 0..LONG_WAIT_S {
            world.bench.consumer(&alive("a", epoch, None)).unwrap();
            world.pass(1_000);
        }
        assert_eq!(world.bench.coordinator.late_members("g"), ["a"]);
    };
    work(&mut world);
    world.join("c");
    work(&mut world);
    world.restart();
    work(&mut world);
    let revoked = world.bench.consumer(&alive("a", epoch, Some(Vec::new())));
    world.members.insert("a", revoked.unwrap());
    world.calm();
    assert!(world.bench.coordinator.is_member("g", "a"));
    assert!(world.bench.coordinator.late_members("g").is_empty());
}

#[test]
fn a_revocation_for_a_suspension_that_has_ended_is_waited_for_after_a_restart() {
    let mut world = World::new(&["a", "b"]);
    let epoch = world.members.remove("a").unwrap().member_epoch;
    world.bench.set_suspended(true);
    world.bench.consumer(&alive("a", epoch, None)).unwrap();
    world.bench.set_suspended(false);
    world.restart();
    for _ in 0..LONG_WAIT_S {
        world.bench.consumer(&alive("a", epoch, None)).unwrap();
        world.pass(1_000);
    }
    assert_eq!(world.bench.coordinator.late_members("g"), ["a"]);
}

/// The leader has assigned otherwise than the broker's range does, so the takeover swaps partitions.
#[test]
fn the_other_partitions_of_an_eager_group_do_not_wait_for_a_late_member() {
    for late in [0, 1] {
        let mut group = Consumers::with_backlog("range", 6, &[0]);
        group.add(&["range"]);
        group.add(&["range"]);
        group.run();
        group.run();
        let own = group.all[late].owned.clone();
        group.bench.set_suspended(true);
        group.bench.set_suspended(false);
        group.in_batch(late, INTERVAL_MS / 1_000 + 3);
        assert_eq!(group.all[late].owned, own);
        let mut owned = group.owned().concat();
        owned.sort_unstable();
        assert_eq!(owned, [0, 1, 2, 3, 4, 5], "member {late} is late");
    }
}

#[test]
fn a_hand_back_that_a_member_is_too_slow_for_is_undone_until_the_members_change() {
    for protocol in PROTOCOLS {
        let mut group = Consumers::with_backlog(protocol, 2, &[]);
        group.add(&[protocol]);
        group.run();
        group.run();
        group.bench.set_suspended(true);
        group.run();
        group.bench.set_suspended(false);
        group.turn(1);
        assert!(group.is_led(), "{protocol}");
        group.in_batch(0, 9);
        assert!(!group.is_led());
        assert_eq!(group.all[1].owned.len(), 1, "the other member works again");
        assert_ne!(group.in_batch(0, LONG_WAIT_S), ErrorCode::UnknownMemberId);
        assert_eq!(group.owned(), [vec![], vec![0, 1]], "{protocol}");
        group.end_batch(0);
        assert!(!group.is_led());
        assert_eq!(group.all[0].owned.len(), 1, "{protocol}");
        group.add(&[protocol]);
        (0..3).for_each(|_| group.run());
        assert!(group.is_led(), "{protocol}");
    }
}
