//! A key at which the members keep failing steps aside.

use super::retrying::{KEYS, Retrying};
use crate::cursor::Fault;
use crate::group::elastic::FailingKeyState;
use crate::group::{Part, Topics};

const MEMBERS: [&str; 4] = ["a", "b", "c", "d"];

impl Retrying {
    /// Lets a minute pass. Returns the longest wait of the keys that do not fail, from its 25th second on.
    fn wait_of_others_ms(&mut self) -> u64 {
        let since_ms = self.now_ms() + 25_000;
        self.run(60);
        self.longest_wait_ms(since_ms, |key| !self.failing.contains(key))
    }

    fn retrier(&self) -> String {
        let mut states = self.listed().into_iter().map(|key| key.state);
        let retrier = states.find_map(|state| match state {
            FailingKeyState::Retried { member_id } => Some(member_id),
            FailingKeyState::InPlace | FailingKeyState::AwaitsTurn => None,
        });
        retrier.unwrap_or_else(|| panic!("{:?}", self.listed()))
    }
}

#[test]
fn the_others_flow_beside_a_failing_key_which_catches_up_in_order() {
    for (partitions, members, has_tenants) in [
        (1, 3, false),
        (4, 4, false),
        (4, 4, true),
        (6, 2, true),
        (1, 2, false),
    ] {
        for has_batches in [false, true] {
            let case = format!("{partitions} partitions, {members} members, {has_tenants}, {has_batches}");
            let mut group = Retrying::new(partitions, &MEMBERS[..members], has_tenants);
            group.has_batches = has_batches;
            let tp = group.incident.tp(0);
            let offset = group.incident.bench.topics.log_end(tp.0, tp.1) + 3;
            let key = group.fail(0, 3);
            assert!(group.wait_of_others_ms() <= 5_000, "{case}");
            let listed = group.listed();
            assert!(
                listed
                    .iter()
                    .all(|it| it.key == key.as_bytes() && it.offset == offset),
                "{case}: {listed:?}"
            );
            assert_eq!(listed.len(), if has_tenants { partitions } else { 1 }, "{case}");
            group.retrier();
            assert_eq!(group.most_revocations(), 1, "{case}");
            group.failing.clear();
            group.run(20);
            assert!(group.has_caught_up(&key), "{case}");
            assert_eq!(group.listed(), [], "{case}");
            assert!(!group.incident.bench.coordinator.has_key_layout("g"), "{case}");
        }
    }
}

#[test]
fn without_the_setting_all_keys_of_the_partition_wait() {
    let mut group = Retrying::new(2, &MEMBERS[..2], false);
    group.incident.bench.topics.keeps_failing_keys = true;
    group.fail(0, 3);
    assert!(group.wait_of_others_ms() > 30_000);
    assert_eq!(group.listed(), []);
}

#[test]
fn a_failure_that_ends_in_time_moves_nothing() {
    for seconds in 1..8 {
        let mut group = Retrying::new(4, &MEMBERS, false);
        let since_ms = group.now_ms();
        group.fail(0, 3);
        group.run(seconds);
        group.failing.clear();
        group.run(20);
        assert_eq!(group.most_revocations(), 0, "{seconds} s");
        assert!(
            group.longest_wait_ms(since_ms, |_| true) <= seconds * 1_000 + 2_000,
            "{seconds} s"
        );
    }
}

#[test]
fn an_idle_member_retries_and_is_never_interrupted() {
    let mut group = Retrying::new(2, &MEMBERS[..3], false);
    let view = group.incident.view();
    let idle = view.members().find(|state| state.target.is_empty()).unwrap();
    let idle = idle.member.member_id.clone();
    group.fail(0, 3);
    group.run(400);
    assert_eq!(group.retrier(), idle);
    assert_eq!(group.revoked_ms.get(idle.as_str()), None);
}

#[test]
fn an_outage_of_all_keys_moves_nothing_unless_that_rule_is_broken() {
    for fault in [None, Some(Fault::OutageMovesKeys)] {
        let mut group = Retrying::new(4, &MEMBERS, false);
        group.incident.bench.coordinator.plant(fault);
        for (partition, ahead) in (0..4).flat_map(|partition| (0..KEYS).map(move |ahead| (partition, ahead)))
        {
            group.fail(partition, ahead);
        }
        group.run(120);
        assert_eq!(group.most_revocations() == 0, fault.is_none());
        if fault.is_none() {
            assert!(
                group
                    .listed()
                    .iter()
                    .all(|key| key.state == FailingKeyState::InPlace)
            );
            group.failing.clear();
            group.run(3);
            assert!(group.longest_wait_ms(group.now_ms() - 1_000, |_| true) <= 500);
            assert_eq!(group.listed(), []);
        }
    }
}

#[test]
fn an_outage_in_one_partition_costs_one_move() {
    let mut group = Retrying::new(1, &MEMBERS, false);
    for ahead in 0..KEYS {
        group.fail(0, ahead);
    }
    group.run(300);
    assert_eq!(group.most_revocations(), 1);
}

#[test]
fn the_newest_key_goes_first_and_one_that_has_recovered_gets_its_turn_beside_it() {
    let mut group = Retrying::new(2, &MEMBERS, false);
    let older = group.fail(0, 3);
    group.run(35);
    let newer = group.fail(0, 10);
    assert!(group.wait_of_others_ms() <= 5_000);
    let states = Vec::from_iter(group.listed().into_iter().map(|it| (it.key, it.state)));
    let retried = FailingKeyState::Retried {
        member_id: group.retrier(),
    };
    assert_eq!(
        states,
        [
            (older.clone().into(), FailingKeyState::AwaitsTurn),
            (newer.clone().into(), retried)
        ]
    );
    let since_ms = group.now_ms();
    group.failing.remove(&older);
    group.run(90);
    assert!(group.has_caught_up(&older));
    assert!(group.longest_wait_ms(since_ms, |key| key != newer && key != older) <= 5_000);
    assert_eq!(group.listed().len(), 1);
    group.retrier();
}

#[test]
fn turns_keep_the_bound_on_revocations() {
    let mut group = Retrying::new(1, &MEMBERS, false);
    group.arriving = 2;
    for ahead in 0..8 {
        group.fail(0, ahead);
        group.run(20);
    }
    group.run(600);
    for moments in group.revoked_ms.values() {
        assert!(
            moments.windows(7).all(|it| it[6] - it[0] >= 300_000),
            "{moments:?}"
        );
    }
}

#[test]
fn two_busy_members_get_more_done_than_without_the_setting() {
    let done = |keeps_failing_keys| {
        let mut group = Retrying::new(4, &MEMBERS[..2], false);
        group.incident.bench.topics.keeps_failing_keys = keeps_failing_keys;
        group.capacity = 12;
        group.fail(0, 3);
        group.run(240);
        group.done()
    };
    assert!(done(false) >= done(true));
}

#[test]
fn a_healthy_partition_of_a_busy_member_does_not_wait_for_the_other_keys() {
    let mut group = Retrying::new(2, &MEMBERS[..2], false);
    group.capacity = 7;
    let since_ms = group.now_ms();
    group.fail(0, 3);
    let before = group.done();
    group.run(240);
    assert!(group.longest_wait_ms(since_ms, |key| key.starts_with("key-1-")) <= 6_000);
    // The healthy partition has got 2,400 records, and the member had time for more.
    assert!(group.done() - before > 2_800);
}

#[test]
fn a_batch_listener_passes_a_key_that_has_recovered_beside_one_of_another_partition() {
    let mut group = Retrying::new(2, &MEMBERS[..3], false);
    group.has_batches = true;
    group.fail(0, 3);
    let passing = group.fail(1, 3);
    group.run(60);
    assert_eq!(group.listed().len(), 2);
    group.failing.remove(&passing);
    group.run(120);
    assert!(group.has_caught_up(&passing));
}

#[test]
fn keys_that_begin_to_fail_together_step_aside_one_after_the_other() {
    let mut group = Retrying::new(1, &MEMBERS[..2], false);
    for ahead in [3, 20, 40] {
        group.fail(0, ahead);
    }
    group.run(30);
    assert!(group.wait_of_others_ms() <= 5_000);
}

#[test]
fn a_neighbour_in_the_slot_does_not_wait() {
    let mut group = Retrying::new(1, &MEMBERS[..3], false);
    let key = group.fail(0, 3);
    group.run(30);
    let split = group.incident.view().split_cursor(group.incident.tp(0)).unwrap();
    let own = split.slot_scheme().own_slot(key.as_bytes()).unwrap();
    let slots = group
        .incident
        .bench
        .coordinator
        .failing_slots("g", group.incident.tp(0));
    assert_eq!(slots, [own].into_iter().collect());
}

#[test]
fn a_key_that_an_operator_suspends_does_not_count_as_failing_and_frees_its_member() {
    let mut group = Retrying::new(1, &MEMBERS[..3], false);
    let key = group.fail(0, 3);
    group.run(30);
    group
        .incident
        .brake(&Part::Key(key.into()), super::keys::SUSPENDED);
    assert!(group.wait_of_others_ms() <= 5_000);
    assert_eq!(group.listed(), []);
}

#[test]
fn the_key_is_found_again_after_a_restart_and_after_its_retrier_has_left() {
    let mut group = Retrying::new(2, &MEMBERS, false);
    group.fail(0, 3);
    group.run(30);
    group.incident.bench.restart();
    let bench = &mut group.incident.bench;
    let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
    bench.take(effects);
    assert!(group.wait_of_others_ms() <= 5_000);
    let retrier = group.retrier();
    group.incident.leave(&retrier);
    let since_ms = group.now_ms();
    group.run(60);
    assert!(group.longest_wait_ms(since_ms, |key| !group.failing.contains(key)) <= 5_000);
    assert_ne!(group.retrier(), retrier);
}

#[test]
fn a_member_that_closes_its_connection_to_go_back_is_followed() {
    let mut group = Retrying::new(2, &MEMBERS[..3], false);
    group.reconnects = true;
    group.fail(0, 3);
    assert!(group.wait_of_others_ms() <= 5_000);
    group.retrier();
}

#[test]
fn a_key_is_not_listed_once_its_member_is_alone() {
    let mut group = Retrying::new(2, &MEMBERS[..2], false);
    for (partition, ahead) in [(0, 3), (1, 3)] {
        group.fail(partition, ahead);
    }
    group.run(20);
    assert_eq!(group.listed().len(), 2);
    group.incident.leave("b");
    group.failing.clear();
    group.run(5);
    assert_eq!(group.listed(), []);
}
