//! Classic consumers that need nothing of the broker meet at the barrier, as on Kafka.

use anabranch_wire::ErrorCode;
use bytes::Bytes;

use crate::group::state::without_epochs;
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::tests::fixture::{Bench, alive, classic, modern, subscription};
use crate::group::{GroupSettings, JoinGroup, Kind};

fn pair(protocol: &'static str) -> Consumers {
    let mut group = Consumers::new(4);
    for _ in 0..2 {
        group.add(&[protocol]);
        group.run();
        group.run();
    }
    group
}

fn generations(group: &Consumers) -> Vec<i32> {
    group.all.iter().map(|one| one.joined.generation_id).collect()
}

/// What the model says that each consumer holds.
fn mirrored(group: &Consumers) -> Vec<Vec<i32>> {
    let view = group.bench.coordinator.model().view("g");
    let states = group
        .all
        .iter()
        .map(|one| view.member(&one.joined.member_id).unwrap());
    let held = states.map(|state| without_epochs(&state.current.assigned));
    held.map(|held| held.into_values().flatten().collect()).collect()
}

#[test]
fn the_leaders_assignment_is_used_and_a_newcomers_first_one_has_its_partitions() {
    let group = pair("range");
    assert_eq!(group.all[0].assignments, [vec![0, 1, 2, 3], vec![1, 3]]);
    assert_eq!(group.all[1].assignments, [[0, 2]]);
    assert_eq!(generations(&group), [2, 2]);
    let leader = &group.all[0].joined;
    assert_eq!((&leader.leader, leader.members.len()), (&leader.member_id, 2));
    assert_eq!(mirrored(&group), group.owned());
    let described = group.bench.coordinator.describe(&group.bench.topics, "g");
    assert_eq!(
        (described.state, described.protocol.as_str()),
        ("Stable", "range")
    );
    assert_eq!(
        described.members[0].metadata,
        subscription(&["t"], &[("t", &[])], None)
    );
    let rows = group.bench.coordinator.members(group.bench.now, "g");
    assert!(rows.iter().all(|row| row.partitions == Some(2)), "{rows:?}");
}

#[test]
fn a_cooperative_rebalance_takes_two_generations() {
    let group = pair("cooperative-sticky");
    assert_eq!(group.all[1].assignments, [vec![], vec![0, 2]]);
    assert_eq!(generations(&group), [3, 3]);
    assert_eq!(mirrored(&group), [[1, 3], [0, 2]]);
}

#[test]
fn a_leader_that_rejoins_gets_a_new_generation_and_a_follower_does_not() {
    let mut group = pair("range");
    for (at, generation) in [(1, 2), (0, 3)] {
        group.all[at].must_join = true;
        group.run();
        assert_eq!(generations(&group), [generation; 2]);
    }
}

#[test]
fn members_that_start_within_the_initial_delay_get_one_assignment() {
    let settings = GroupSettings {
        initial_rebalance_delay_ms: 3_000,
        ..GroupSettings::default()
    };
    let mut group = Consumers::with(settings, 4);
    for _ in 0..2 {
        group.add(&["range"]);
        group.run();
    }
    assert_eq!(generations(&group), [0, 0], "neither is answered yet");
    (0..5).for_each(|_| group.run());
    assert_eq!(group.all[0].assignments, [[1, 3]]);
    assert_eq!(group.all[1].assignments, [[0, 2]]);
    assert_eq!(generations(&group), [1, 1]);
}

#[test]
fn a_static_member_comes_back_without_a_rebalance() {
    let mut group = Consumers::new(4);
    for instance in ["a", "b", "b"] {
        group.all.truncate(1);
        group.add(&["range"]).instance_id = Some(instance.to_owned());
        group.run();
    }
    assert_eq!(generations(&group), [2, 2]);
    assert_eq!(mirrored(&group), [[1, 3], [0, 2]]);
    assert_eq!(group.bench.coordinator.model().view("g").members().count(), 2);
}

#[test]
fn a_restart_of_the_broker_disturbs_no_member_and_ends_no_rebalance() {
    let mut group = pair("range");
    group.restart();
    group.run();
    assert_eq!(generations(&group), [2, 2]);
    let gone = group.all.remove(1);
    group.bench.leave(&gone.joined.member_id, None);
    group.add(&["range"]);
    (0..3).for_each(|_| group.turn(1));
    group.restart();
    group.run();
    group.run();
    assert_eq!(
        group.owned(),
        [[1, 3], [0, 2]],
        "without a wait for the member that left"
    );
    assert_eq!(mirrored(&group), group.owned());
}

#[test]
fn an_assignor_that_the_broker_does_not_know_is_never_replaced() {
    let mut group = pair("mine");
    assert_eq!(group.owned(), [[1, 3], [0, 2]]);
    assert!(matches!(
        group.bench.coordinator.groups()["g"].kind,
        Kind::Classic(_)
    ));
    let refused = group.bench.consumer(&modern("m", &["t"])).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::GroupIdNotFound);
}

#[test]
fn the_mirror_goes_and_comes_with_a_member_that_prefers_its_own_assignor() {
    let mut group = pair("range");
    group.add(&["mine", "range"]);
    group.run();
    assert!(matches!(
        group.bench.coordinator.groups()["g"].kind,
        Kind::Classic(_)
    ));
    assert_eq!(generations(&group), [3, 3, 3]);
    let gone = group.all.remove(2);
    group.bench.leave(&gone.joined.member_id, None);
    group.run();
    assert_eq!(generations(&group), [4, 4]);
    assert_eq!(mirrored(&group), [[1, 3], [0, 2]]);
}

#[test]
fn metadata_that_is_no_subscription_is_passed_to_the_leader() {
    let mut bench = Bench::as_shipped(GroupSettings::default(), &[]);
    let metadata = Bytes::from_static(&[0; 8]);
    let answer = bench.join(&JoinGroup {
        protocols: vec![("range".to_owned(), metadata.clone())],
        ..classic("", "", &[])
    });
    assert_eq!(answer.error, ErrorCode::None);
    assert_eq!(answer.members[0].metadata, metadata);
    assert_ne!(
        answer.members[0].metadata.as_ptr(),
        metadata.as_ptr(),
        "the request's buffer is not kept"
    );
}

#[test]
fn members_without_a_common_protocol_are_assigned_by_the_broker_unless_the_mode_is_off() {
    let mut group = pair("range");
    group.add(&["roundrobin"]);
    (0..3).for_each(|_| group.run());
    assert!(!group.is_led() && group.owned().iter().all(|owned| !owned.is_empty()));
    let mut group = pair("range");
    group.bench.topics.elastic.mode = crate::elastic::Mode::Off;
    let answer = group.bench.join(&classic("", "cooperative-sticky", &["t"]));
    assert_eq!(answer.error, ErrorCode::InconsistentGroupProtocol);
}

#[test]
fn the_broker_assigns_while_a_member_speaks_the_consumer_protocol() {
    for protocol in ["range", "cooperative-sticky"] {
        // After so many turns of a rebalance, so in each of its phases.
        for turns in 0..24 {
            let mut group = pair(protocol);
            group.add(&[protocol]);
            (0..turns).for_each(|turn| group.turn(2 - turn % 3));
            let ids: Vec<String> = group.all[..2]
                .iter()
                .map(|one| one.joined.member_id.clone())
                .collect();
            let first = group.bench.consumer(&modern("m", &["t"])).unwrap();
            assert!(!group.is_led());
            group.run();
            group.run();
            let answer = group
                .bench
                .consumer(&alive("m", first.member_epoch, None))
                .unwrap();
            let own = answer.assignment.or(first.assignment).unwrap();
            let mut all = group.owned().concat();
            all.extend(&own[0].1);
            all.sort_unstable();
            assert_eq!(all, [0, 1, 2, 3], "{protocol} after {turns} turns");
            group.bench.consumer(&alive("m", -1, None)).unwrap();
            (0..4).for_each(|_| group.run());
            assert!(group.is_led(), "{protocol} after {turns} turns");
            assert_eq!(group.owned(), [vec![0, 3], vec![2], vec![1]]);
            assert!(
                group
                    .all
                    .iter()
                    .zip(&ids)
                    .all(|(one, id)| one.joined.member_id == *id)
            );
        }
    }
}

/// Earlier versions stored every group of known consumers as one that the broker assigns.
#[test]
fn a_group_that_was_stored_without_a_leader_gets_one() {
    let mut group = Consumers::new(4);
    group.bench.coordinator.inner_mut().always_assigns = true;
    for _ in 0..2 {
        group.add(&["cooperative-sticky"]);
        group.run();
        group.run();
    }
    assert!(!group.is_led());
    let before = generations(&group);
    group.bench.coordinator.inner_mut().always_assigns = false;
    group.restart();
    (0..3).for_each(|_| group.run());
    assert!(group.is_led() && generations(&group) > before);
    assert_eq!(group.owned(), [[1, 3], [0, 2]]);
}
