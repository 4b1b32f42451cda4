//! Subscriptions and topics that change in quick succession.

use anabranch_wire::ErrorCode;

use crate::group::ConsumerHeartbeat;
use crate::group::api::{Caller, ConsumerHeartbeatAnswer};
use crate::group::broker_assigned::holds::HOLD_MS;
use crate::group::model::client::ClientSoftware;
use crate::group::tests::fixture::{Bench, alive, modern};

/// Sends the heartbeat as confluent-kafka for Python does.
pub(super) fn send(bench: &mut Bench, request: &ConsumerHeartbeat) -> ConsumerHeartbeatAnswer {
    let caller = Caller {
        software: ClientSoftware::new("confluent-kafka-python", "2.16.0-rdkafka-2.16.0"),
        ..Bench::caller_of(&request.member_id)
    };
    let fresh = bench.fresh();
    let (answer, effects) =
        bench
            .coordinator
            .consumer_heartbeat(bench.now, &bench.topics, fresh, &caller, request);
    bench.take(effects);
    answer.unwrap()
}

fn subscribe(epoch: i32, topic: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        topic_names: Some(vec![topic.to_owned()]),
        ..alive("a", epoch, None)
    }
}

/// A group in which librdkafka's member `a` has topic `t`, and its epoch.
pub(super) fn reading_t() -> (Bench, i32) {
    let mut bench = Bench::new(&[("t", 2), ("u", 1), ("v", 1)]);
    let epoch = send(&mut bench, &modern("a", &["t"])).member_epoch;
    (bench, epoch)
}

#[test]
fn librdkafka_is_not_told_to_revoke_between_its_calls_of_subscribe() {
    let (mut bench, epoch) = reading_t();
    let first = send(&mut bench, &subscribe(epoch, "u"));
    assert_eq!((first.assignment, first.heartbeat_interval_ms), (None, 1_000));
    bench.pass(50);
    for request in [subscribe(epoch, "v"), alive("a", epoch, None)] {
        let held = send(&mut bench, &request);
        assert_eq!((held.assignment, held.heartbeat_interval_ms), (None, 1_000));
    }
    bench.pass(150);
    let told = send(&mut bench, &alive("a", epoch, None));
    assert_eq!(
        (told.assignment, told.heartbeat_interval_ms),
        (Some(vec![]), 1_000)
    );
    let last = send(&mut bench, &alive("a", epoch, Some(vec![])));
    assert_eq!(last.assignment, Some(vec![(bench.topics.id("v"), vec![0])]));
}

#[test]
fn a_member_that_subscribes_with_every_heartbeat_is_held_once_and_its_release_counts() {
    let (mut bench, epoch) = reading_t();
    let t = bench.topics.id("t");
    let b = bench.consumer(&modern("b", &["t"])).unwrap();
    assert_eq!(send(&mut bench, &subscribe(epoch, "t")).assignment, None);
    bench.pass(HOLD_MS);
    let kept = Some(vec![(t, vec![0])]);
    assert_eq!(send(&mut bench, &subscribe(epoch, "t")).assignment, kept);
    let released = ConsumerHeartbeat {
        owned: kept,
        ..subscribe(epoch, "t")
    };
    assert_eq!(send(&mut bench, &released).member_epoch, b.member_epoch);
    let b = bench.consumer(&alive("b", b.member_epoch, None)).unwrap();
    assert_eq!(b.assignment, Some(vec![(t, vec![1])]));
}

#[test]
fn a_join_ends_a_hold_and_a_full_request_starts_none() {
    let (mut bench, epoch) = reading_t();
    send(&mut bench, &subscribe(epoch, "u"));
    let joined = send(&mut bench, &modern("a", &["u"]));
    assert_eq!(joined.assignment, Some(vec![(bench.topics.id("u"), vec![0])]));
    let full = ConsumerHeartbeat {
        member_epoch: joined.member_epoch,
        ..modern("a", &["v"])
    };
    let told = send(&mut bench, &full);
    assert_eq!(told.assignment, Some(vec![(bench.topics.id("v"), vec![0])]));
}

#[test]
fn a_member_that_has_left_and_heartbeats_on_at_epoch_0_is_told_to_join() {
    let (mut bench, _) = reading_t();
    send(&mut bench, &alive("a", -1, None));
    for request in [subscribe(0, "u"), alive("a", 0, None)] {
        let refused = bench.consumer(&request).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::FencedMemberEpoch);
    }
    let joined = send(&mut bench, &modern("a", &["u"]));
    assert_eq!(joined.assignment, Some(vec![(bench.topics.id("u"), vec![0])]));
}

#[test]
fn topics_that_are_created_together_reach_a_pattern_in_one_assignment() {
    let mut bench = Bench::new(&[]);
    let join = ConsumerHeartbeat {
        topic_regex: Some("log.*".to_owned()),
        ..modern("a", &[])
    };
    let epoch = bench.consumer(&join).unwrap().member_epoch;
    let full = ConsumerHeartbeat {
        member_epoch: epoch,
        ..join
    };
    for (name, request) in [("log1", full), ("log2", alive("a", epoch, None))] {
        bench.topics.create(name, 1);
        bench.topics_changed();
        assert_eq!(
            bench.consumer(&request).unwrap().assignment.unwrap_or_default(),
            []
        );
        bench.pass(HOLD_MS / 2);
    }
    let told = bench.consumer(&alive("a", epoch, None)).unwrap();
    assert_eq!(told.assignment.map(|topics| topics.len()), Some(2));
}
