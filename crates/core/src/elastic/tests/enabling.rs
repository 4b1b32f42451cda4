//! `elastic.order`: what becomes of a group that is not enabled, and what enabling leaves in place.

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range};
use super::moves::{World, moved};
use super::steering::{at_work, log_offset};
use crate::elastic::{Mode, SignKind};
use crate::group::api::JoinGroup;
use crate::group::{GroupChange, Order};
use crate::ordering::TrialState;

impl World {
    pub(super) fn enable(&mut self) {
        self.bench.topics.not_enabled.clear();
    }

    pub(super) fn disable(&mut self) {
        self.bench.topics.not_enabled = vec![self.key().0];
    }

    /// Checks that the split of "a" and "b" merges at one, whose offsets rise, and ends once both have left.
    pub(super) fn assert_merges_and_keeps_offsets(&mut self) {
        let before = ["a", "b"].map(|name| self.position(name).to_wire());
        self.live(120);
        let holders = Vec::from_iter(["a", "b"].into_iter().filter(|name| !self.slots(name).is_empty()));
        let [holder] = holders[..] else {
            panic!("{holders:?} after {:?}", self.kinds());
        };
        assert!(self.slots(holder).is_all());
        let at = self.position(holder);
        assert!(before.iter().all(|offset| at.to_wire() >= *offset), "{at:?}");
        self.read(at, &[(100, 1), (101, 4_000)], 102);
        self.commit(holder, moved(at, 102));
        assert_eq!(self.bench.committed("t", 0), 102);
        self.leave("a");
        self.leave("b");
        self.join("c");
        self.live(5);
        assert_eq!(self.position("c"), log_offset(102));
    }
}

fn use_queues(world: &mut World) {
    world.bench.topics.elastic.mode = Mode::Queues;
    world.bench.topics.read_queues = Some(1);
}

#[test]
fn a_group_is_left_alone_until_it_is_enabled_while_its_members_run() {
    let modes: [fn(&mut World); 2] = [|_| {}, use_queues];
    for set_mode in modes {
        let mut world = World::revoking(&["a", "b"], 20_000);
        set_mode(&mut world);
        world.disable();
        world.calm();
        let journaled = world.bench.journal.len();
        world.live(30);
        assert_eq!(
            world.bench.journal.len(),
            journaled,
            "no decision and no rebalance"
        );
        let verdict = world
            .bench
            .coordinator
            .eligibility(&world.bench.topics, "g", world.key().0);
        let sentence = verdict.unwrap_err().text;
        assert!(sentence.ends_with("`anabranch group enable g`"), "{sentence}");
        world.enable();
        world.live(5);
        assert_eq!(world.kinds(), ["split"], "{sentence}");
        assert!(!world.slots("b").is_empty(), "{sentence}");
    }
}

#[test]
fn an_operator_cannot_split_a_group_that_is_not_enabled() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.disable();
    let ordered = world.request(Order::Split(world.key()));
    assert!(ordered.decisions.is_empty() && world.is_plain());
    let sentence = ordered.refusals[0].sentence();
    assert!(
        sentence.contains("not enabled") && sentence.contains("group enable"),
        "{sentence}"
    );
}

#[test]
fn the_split_of_a_group_that_is_not_enabled_merges_and_no_offset_falls() {
    for restarts in [false, true] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.live(5);
        world.disable();
        if restarts {
            world.restart();
        }
        world.assert_merges_and_keeps_offsets();
    }
}

#[test]
fn a_split_waits_for_the_trial_of_its_ordering_key() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.bench.topics.order_by = "value:/id";
    for state in [TrialState::Awaited, TrialState::Rejected] {
        world.bench.topics.trial_state = Some(state);
        world.live(5);
        assert!(world.is_plain(), "{state:?}");
    }
    world.bench.topics.trial_state = Some(TrialState::Holds);
    world.live(5);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn a_split_by_an_untried_ordering_key_ends_only_at_a_sign_and_no_offset_falls() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.bench.topics.order_by = "value:/id";
    world.live(5);
    world.bench.topics.trial_state = Some(TrialState::Awaited);
    world.live(2);
    assert_eq!(world.kinds(), ["split"]);
    world.bench.topics.trial_state = Some(TrialState::Rejected);
    world.assert_merges_and_keeps_offsets();
}

#[test]
fn the_split_of_a_queue_ends_when_its_group_is_not_enabled_any_more() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    use_queues(&mut world);
    world.live(5);
    assert!(!world.is_plain());
    world.disable();
    world.live(8);
    assert!(world.is_plain(), "{:?}", world.kinds());
    assert_eq!(world.bench.committed("t", 0), 100);
}

#[test]
fn enabling_clears_a_stored_mark_for_a_gap_and_no_other() {
    for (reason, stays) in [
        (
            "member a has been stalled for 10 s at the gap in its slice at offset 101 of t-0",
            false,
        ),
        (
            "its members have stopped at the first records of their slices",
            false,
        ),
        ("member a removes the committed offset of t-0", true),
    ] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.disable();
        world.step(|coordinator, step, _| {
            let group = "g".to_owned();
            let reason = Some(reason.to_owned());
            coordinator
                .model_mut()
                .record(step, GroupChange::NeverSplit { group, reason });
        });
        world.live(5);
        assert!(world.is_marked());
        world.enable();
        world.live(5);
        assert_eq!((world.is_marked(), world.is_plain()), (stays, stays), "{reason}");
    }
}

#[test]
fn enabling_does_not_override_the_mode_or_an_internal_topic() {
    let obstacles: [fn(&mut World); 2] = [
        |world| world.bench.topics.elastic.mode = Mode::Off,
        |world| world.bench.topics.excluded = Some("it is an internal topic".to_owned()),
    ];
    for obstruct in obstacles {
        let mut world = World::revoking(&["a", "b"], 20_000);
        obstruct(&mut world);
        world.live(5);
        assert!(world.is_plain());
    }
}

#[test]
fn the_commit_of_a_log_offset_ends_the_split_of_an_enabled_group() {
    let mut world = at_work();
    world.commit("b", log_offset(40));
    world.live(5);
    assert!(world.is_marked() && world.is_plain());
}

#[test]
fn an_operator_may_accept_every_client_that_is_not_known_to_break() {
    for (software, client_id, is_admitted) in [
        ("", "orders", true),
        ("my-client 1.0", "rdkafka", true),
        ("apache-kafka-java 2.6.0", "c", true),
        ("apache-kafka-java 4.3.1", "otel-collector", true),
        ("apache-kafka-java 4.3.1", "logstash-0", true),
        ("apache-kafka-java 4.3.1", "ClickHouse-db1-default-events", true),
        ("sarama v1.45.2", "otel-collector", false),
        ("", "sarama", false),
        ("", "watermill", false),
        ("", "faust-0.15.3", false),
        ("sarama v1.45.2", "c", false),
        ("librdkafka 1.5.0", "c", false),
        ("platformatic-kafka 2.12.1", "c", false),
        ("apache-kafka-java 4.3.1", "connector-consumer-sink-0", false),
    ] {
        let mut room = Room::new();
        let caller = Client::new(software, client_id, 10).on(0);
        room.enter(&caller, range());
        room.fetch(&caller, None, &[0, 1]);
        let text = room.verdict().unwrap_err().text;
        assert_eq!(
            text.ends_with("`anabranch group enable g --accept client`"),
            is_admitted,
            "{text}"
        );
        room.bench.topics.accepted = vec![SignKind::Client];
        assert_eq!(room.verdict().is_ok(), is_admitted, "{text}");
    }
}

#[test]
fn a_client_without_a_name_is_served_so_that_aiokafka_and_kafka_go_cope() {
    for (software, version, error, may_be_kafka_go) in [
        ("", 2, ErrorCode::CoordinatorLoadInProgress, true),
        ("", 5, ErrorCode::CoordinatorLoadInProgress, false),
        ("", 9, ErrorCode::UnstableOffsetCommit, false),
        ("my-client 1.0", 5, ErrorCode::UnstableOffsetCommit, false),
    ] {
        let mut room = Room::new();
        let caller = Client::new(software, "orders", 10).on(0);
        let id = room.enter(&caller, JoinGroup { version, ..range() });
        let habits = room.member(&id).habits();
        assert_eq!((habits.not_yet, habits.checks_start), (error, may_be_kafka_go));
    }
}

#[test]
fn a_connect_task_needs_an_enabled_group_and_a_connector_that_can_be_safe() {
    const TASK: &str = "connector-consumer-sink-0";
    for (client_id, connector, is_enabled, refusal) in [
        (TASK, Some("org.example.Sink"), true, None),
        (TASK, Some("org.example.Sink"), false, Some("not enabled")),
        (TASK, None, true, Some("enable g --connector CLASS")),
        (TASK, Some("S3Sink"), true, Some("offsets name its files")),
        ("renamed", Some("S3Sink"), true, Some("offsets name its files")),
    ] {
        let mut room = Room::new();
        let caller = Client::new("apache-kafka-java 4.3.1", client_id, 10).on(0);
        room.enter(&caller, range());
        room.fetch(&caller, None, &[0, 1]);
        room.bench.topics.connector = connector;
        room.bench
            .topics
            .not_enabled
            .extend((!is_enabled).then_some(room.t));
        match refusal {
            Some(words) => assert!(room.verdict().unwrap_err().text.contains(words), "{words}"),
            None => assert_eq!(room.verdict(), Ok(())),
        }
    }
}
