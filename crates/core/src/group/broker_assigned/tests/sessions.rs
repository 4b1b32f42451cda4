//! Commits as signs of life. The fixture's classic members have a session of 10 s and a rebalance timeout of 20 s.

use anabranch_wire::ErrorCode;

use crate::config::ConsumerGroupSettings;
use crate::group::JoinAnswer;
use crate::group::tests::fixture::{Bench, modern};

fn commit(bench: &mut Bench, member: &JoinAnswer) -> ErrorCode {
    bench.commit(&member.member_id, member.generation_id, "t", 0, 1)
}

fn is_member(bench: &Bench, id: &str) -> bool {
    let consumer = bench.coordinator.groups()["g"].consumer().unwrap();
    consumer.members.contains_key(id)
}

/// Returns a member that has to give up a partition, and the newcomer that waits for it.
fn owner_and_newcomer() -> (Bench, JoinAnswer, JoinAnswer) {
    let mut bench = Bench::new(&[("t", 2)]);
    let (owner, _) = bench.enter("", "sticky", &["t"]);
    let (newcomer, _) = bench.enter("", "sticky", &["t"]);
    (bench, owner, newcomer)
}

/// Lets time pass in steps of 5 s. Before each, the owner commits and the newcomer sends a heartbeat.
fn commit_for(bench: &mut Bench, (owner, newcomer): (&JoinAnswer, &JoinAnswer), ms: u64) {
    let until_ms = bench.now.mono_ms + ms;
    while bench.now.mono_ms < until_ms {
        assert_eq!(commit(bench, owner), ErrorCode::None);
        bench.heartbeat(&newcomer.member_id, newcomer.generation_id);
        bench.pass((until_ms - bench.now.mono_ms).min(5_000));
    }
}

#[test]
fn a_commit_restarts_the_session_of_a_classic_member() {
    let mut bench = Bench::new(&[("t", 2)]);
    let (a, _) = bench.enter("", "range", &["t"]);
    for _ in 0..6 {
        bench.pass(9_999);
        assert_eq!(commit(&mut bench, &a), ErrorCode::None);
    }
    bench.pass(10_000);
    assert_eq!(commit(&mut bench, &a), ErrorCode::UnknownMemberId);
}

#[test]
fn a_refused_commit_is_no_sign_of_life() {
    let mut bench = Bench::new(&[("t", 2)]);
    let (a, _) = bench.enter("", "range", &["t"]);
    bench.pass(9_999);
    let refused = bench.commit(&a.member_id, a.generation_id + 1, "t", 0, 1);
    assert_eq!(refused, ErrorCode::IllegalGeneration);
    bench.pass(1);
    assert!(!is_member(&bench, &a.member_id));
}

#[test]
fn a_commit_does_not_restart_a_session_of_the_consumer_protocol() {
    let mut bench = Bench::new(&[("t", 2)]);
    let epoch = bench.consumer(&modern("a", &["t"])).unwrap().member_epoch;
    bench.pass(44_999);
    assert_eq!(bench.commit("a", epoch, "t", 0, 1), ErrorCode::None);
    bench.pass(1);
    assert!(!is_member(&bench, "a"));
}

#[test]
fn a_commit_starts_no_session_in_a_group_that_kafka_coordinates() {
    let mut bench = Bench::new(&[("t", 2)]);
    let (a, _) = bench.enter("", "range", &["t"]);
    bench.coordinator.pass_through("g");
    assert_eq!(commit(&mut bench, &a), ErrorCode::None);
    bench.pass(60_000);
    assert!(is_member(&bench, &a.member_id));
}

#[test]
fn a_member_that_only_commits_cannot_put_off_a_rejoin_for_ever() {
    let (mut bench, owner, newcomer) = owner_and_newcomer();
    commit_for(&mut bench, (&owner, &newcomer), 29_999);
    assert!(is_member(&bench, &owner.member_id));
    bench.pass(1);
    assert!(!is_member(&bench, &owner.member_id));
}

#[test]
fn the_rebalance_timeout_runs_from_the_heartbeat_whatever_is_committed() {
    let (mut bench, owner, newcomer) = owner_and_newcomer();
    commit_for(&mut bench, (&owner, &newcomer), 3_000);
    let told = bench.heartbeat(&owner.member_id, owner.generation_id);
    assert_eq!(told, ErrorCode::RebalanceInProgress);
    commit_for(&mut bench, (&owner, &newcomer), 19_999);
    assert!(is_member(&bench, &owner.member_id));
    bench.pass(1);
    assert!(!is_member(&bench, &owner.member_id));
}

#[test]
fn a_member_that_only_commits_stays_once_it_need_not_rejoin() {
    let (mut bench, owner, newcomer) = owner_and_newcomer();
    commit_for(&mut bench, (&owner, &newcomer), 5_000);
    bench.leave(&newcomer.member_id, None);
    commit_for(&mut bench, (&owner, &newcomer), 60_000);
    assert!(is_member(&bench, &owner.member_id));
}

#[test]
fn a_longer_timeout_that_is_learned_after_a_recovery_applies_to_the_first_session() {
    let mut bench = Bench::new(&[("t", 1)]);
    bench.consumer(&modern("a", &["t"])).unwrap();
    bench.restart();
    let times = ConsumerGroupSettings {
        session_timeout_ms: 180_000,
        heartbeat_interval_ms: 1_000,
    };
    bench.coordinator.set_own_settings("g", Some(times));
    bench.coordinator.lengthen_first_sessions("g", 45_000);
    bench.pass(179_999);
    assert!(is_member(&bench, "a"));
    bench.pass(1);
    assert!(!bench.coordinator.is_member("g", "a"));
}
