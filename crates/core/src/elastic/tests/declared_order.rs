//! `elastic.order=key`: which refusals it lifts, and which it leaves.

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range};
use super::moves::World;
use super::steering::{at_work, log_offset};
use crate::elastic::{Entry, Mode};
use crate::group::OffsetLookup;
use crate::group::api::JoinGroup;

impl World {
    pub(super) fn declare(&mut self) {
        self.bench.topics.declared = vec![self.key().0];
    }
}

fn compact(world: &mut World) {
    world.bench.topics.compacted = vec![world.key().0];
}

fn use_queues(world: &mut World) {
    world.bench.topics.elastic.mode = Mode::Queues;
    world.bench.topics.read_queues = Some(1);
}

#[test]
fn a_refusal_by_a_guess_ends_with_the_command_that_lifts_it_while_members_run() {
    let signs: [fn(&mut World); 4] = [
        compact,
        use_queues,
        |world| _ = world.bench.topics.create("g-counts-changelog", 1),
        |world| world.look_up("a", OffsetLookup::End(20_000)),
    ];
    for (nth, show) in signs.into_iter().enumerate() {
        let mut world = World::revoking(&["a", "b"], 20_000);
        show(&mut world);
        world.live(5);
        assert!(world.is_plain(), "sign {nth}");
        let (coordinator, topics) = (&world.bench.coordinator, &world.bench.topics);
        let sentence = match coordinator.decisions_of("g").next_back() {
            Some((_, Entry::Refused { refusal, .. }, _)) => refusal.sentence(),
            _ => {
                coordinator
                    .eligibility(topics, "g", world.key().0)
                    .unwrap_err()
                    .text
            }
        };
        assert!(sentence.ends_with("`anabranch group enable g`"), "{sentence}");
        world.declare();
        world.live(5);
        assert_eq!(world.kinds(), ["split"], "{sentence}");
        assert!(!world.slots("b").is_empty(), "{sentence}");
    }
}

#[test]
fn a_split_that_needed_the_declaration_ends_with_it() {
    for show in [compact, use_queues] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        show(&mut world);
        world.declare();
        world.live(5);
        assert!(!world.is_plain());
        world.bench.topics.declared.clear();
        world.live(8);
        assert!(world.is_plain(), "{:?}", world.kinds());
        assert_eq!(world.bench.committed("t", 0), 100);
    }
}

#[test]
fn a_declaration_does_not_override_the_mode_or_an_internal_topic() {
    let obstacles: [fn(&mut World); 2] = [
        |world| world.bench.topics.elastic.mode = Mode::Off,
        |world| world.bench.topics.excluded = Some("it is an internal topic".to_owned()),
    ];
    for obstruct in obstacles {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.declare();
        obstruct(&mut world);
        world.live(5);
        assert!(world.is_plain());
    }
}

#[test]
fn the_commit_of_a_log_offset_ends_the_split_of_a_declared_group() {
    let mut world = at_work();
    world.declare();
    world.commit("b", log_offset(40));
    world.live(5);
    assert!(world.is_marked() && world.is_plain());
}

#[test]
fn a_declaration_admits_every_client_that_is_not_known_to_break() {
    for (software, client_id, is_admitted) in [
        ("", "orders", true),
        ("my-client 1.0", "rdkafka", true),
        ("apache-kafka-java 2.6.0", "c", true),
        ("apache-kafka-java 4.3.1", "otel-collector", true),
        ("sarama v1.45.2", "otel-collector", false),
        ("", "sarama", false),
        ("", "watermill", false),
        ("", "faust-0.15.3", false),
        ("sarama v1.45.2", "c", false),
        ("librdkafka 1.5.0", "c", false),
        ("platformatic-kafka 2.12.1", "c", false),
        ("apache-kafka-java 4.3.1", "connector-consumer-sink-0", false),
    ] {
        let (mut room, caller) = (Room::new(), Client::new(software, client_id, 10).on(0));
        room.enter(&caller, range());
        room.fetch(&caller, None, &[0, 1]);
        let text = room.verdict().unwrap_err().text;
        assert_eq!(
            text.ends_with("`anabranch group enable g`"),
            is_admitted,
            "{text}"
        );
        room.bench.topics.declared = vec![room.t];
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
        let (mut room, caller) = (Room::new(), Client::new(software, "orders", 10).on(0));
        let id = room.enter(&caller, JoinGroup { version, ..range() });
        let habits = room.member(&id).habits();
        assert_eq!((habits.not_yet, habits.checks_start), (error, may_be_kafka_go));
    }
}

#[test]
fn a_connect_task_needs_a_declaration_and_a_connector_that_can_be_safe() {
    const TASK: &str = "connector-consumer-sink-0";
    for (client_id, connector, is_declared, refusal) in [
        (TASK, Some("org.example.Sink"), true, None),
        (
            TASK,
            Some("org.example.Sink"),
            false,
            Some("enable g --connector CLASS"),
        ),
        (TASK, None, true, Some("enable g --connector CLASS")),
        (TASK, Some("S3Sink"), true, Some("offsets name its files")),
        ("renamed", Some("S3Sink"), true, Some("offsets name its files")),
    ] {
        let mut room = Room::new();
        let caller = Client::new("apache-kafka-java 4.3.1", client_id, 10).on(0);
        room.enter(&caller, range());
        room.fetch(&caller, None, &[0, 1]);
        room.bench.topics.connector = connector;
        room.bench.topics.declared.extend(is_declared.then_some(room.t));
        match refusal {
            Some(words) => assert!(room.verdict().unwrap_err().text.contains(words), "{words}"),
            None => assert_eq!(room.verdict(), Ok(())),
        }
    }
}
