//! The default hooks make a complete Kafka coordinator, and the elastic ones change nothing while they are off.

use super::fixture::{Bench, TestTopics, alive, at, classic, fetch, modern, simple, t};
use crate::elastic::{Elastic, Mode};
use crate::group::Connection;
use crate::group::InheritedOffsets;
use crate::group::hooks::{Event, Hooks};
use crate::group::model::GroupEdit;
use crate::group::*;
use crate::ids::Now;

/// Runs a rebalance, a commit and session timeouts. Returns every response and every change, in order.
fn run<H: Hooks + Default>() -> Vec<String> {
    let mut coordinator = GroupCoordinator::<H>::default();
    let mut topics = TestTopics::of(&[("t", 2)]);
    topics.elastic.mode = Mode::Off;
    let (id, now) = (topics.id("t"), Now::default());
    let mut log = Vec::new();
    let mut heartbeat = |request: ConsumerHeartbeat| {
        let caller = Bench::caller_of(&request.member_id);
        let (response, effects) = coordinator.consumer_heartbeat(now, &topics, [0; 16], &caller, &request);
        log.push(format!("{response:?} {:?}", effects.changes));
        response.unwrap().assignment.unwrap_or_default()
    };
    assert_eq!(heartbeat(modern("a", &["t"])), [(id, vec![0, 1])]);
    assert_eq!(heartbeat(modern("b", &["t"])), [], "a has revoked nothing yet");
    let kept = heartbeat(alive("a", 1, None));
    assert_eq!(kept, [(id, vec![0])]);
    heartbeat(alive("a", 1, Some(kept)));
    assert_eq!(heartbeat(alive("b", 2, None)), [(id, vec![1])]);

    let commit = OffsetCommit {
        member_id: "b".to_owned(),
        generation_or_epoch: 2,
        ..simple(t(), at(1, 42))
    };
    let (response, effects) = coordinator.commit(now, &topics, &Bench::caller_of("b"), &commit);
    log.push(format!("{response:?} {:?}", effects.changes));
    let (response, effects) = coordinator.fetch(
        now,
        &topics,
        &Caller::default(),
        &fetch(None, -1, None),
        &InheritedOffsets::new(),
    );
    log.push(format!("{response:?} {:?}", effects.changes));
    assert_eq!(response.unwrap()[0].1[0].offset, 42);

    let join = classic("", "range", &["t"]);
    let effects = coordinator.join(now, &topics, [1; 16], Token(1), &Bench::caller(), &join);
    log.push(format!("{:?} {:?}", effects.replies, effects.changes));
    let later = Now {
        mono_ms: 60_000,
        ..now
    };
    log.push(format!(
        "{:?}",
        coordinator.handle_timeouts(later, &topics).changes
    ));
    assert!(coordinator.model().groups()["g"].is_empty());
    log
}

#[test]
fn a_group_with_elastic_mode_off_runs_as_it_does_without_hooks() {
    assert_eq!(run::<Elastic>(), run::<()>());
}

/// For each removed member, whether its session had expired.
#[derive(Default)]
struct Removals(Vec<bool>);

impl Hooks for Removals {
    fn on_event(&mut self, _: &mut GroupEdit<'_, '_>, event: Event<'_>) {
        if let Event::MemberRemoved { session_expired, .. } = event {
            self.0.push(session_expired);
        }
    }
}

#[test]
fn a_member_that_leaves_a_client_led_group_is_not_reported_as_expired() {
    for leaves in [true, false] {
        let mut coordinator = GroupCoordinator::<Removals>::default();
        let topics = TestTopics::of(&[("t", 1)]);
        let at = |mono_ms| Now {
            mono_ms,
            ..Now::default()
        };
        let join = JoinGroup {
            version: 3,
            ..classic("", "range", &["t"])
        };
        let _ = coordinator.join(at(0), &topics, [1; 16], Token(1), &Bench::caller(), &join);
        let _ = coordinator.handle_timeouts(at(4_000), &topics);
        let view = coordinator.model().view("g");
        let member_id = view.members().next().unwrap().member.member_id.clone();
        if leaves {
            let request = LeaveGroup {
                group_id: "g".to_owned(),
                members: vec![Leaver {
                    member_id,
                    instance_id: None,
                }],
            };
            let _ = coordinator.leave(at(4_000), &topics, Connection(u64::MAX), &request);
        }
        let _ = coordinator.handle_timeouts(at(600_000), &topics);
        assert_eq!(coordinator.hooks.0, [!leaves]);
    }
}
