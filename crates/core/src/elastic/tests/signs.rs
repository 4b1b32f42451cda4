//! The signs that stop the splits of an enabled group until they are accepted.

use super::moves::World;
use crate::elastic::{Entry, SignKind};
use crate::group::elastic::{ClientSoftware, Reason};
use crate::group::tests::fixture::{Bench, alive, at, modern, simple, t};
use crate::group::{Caller, ConsumerHeartbeat, OffsetCommit};

/// A bit set of three records, as Parallel Consumer encodes it.
const OFFSET_MAP: &str = "bAADBg==";

impl World {
    /// Lets a member commit its position with metadata.
    fn commit_metadata(&mut self, member: &str, metadata: &str) {
        let mut request = simple(t(), at(0, self.position(member).to_wire()));
        request.member_id = member.to_owned();
        request.generation_or_epoch = self.members[member].member_epoch;
        request.topics[0].1[0].metadata = Some(metadata.to_owned());
        self.bench.send_commit(&request);
    }

    /// Creates a topic, to which all members subscribe besides "t". Its partition count is another.
    fn subscribe_also(&mut self, topic: &str) {
        self.bench.topics.create(topic, 2);
        for (name, member) in &mut self.members {
            let request = ConsumerHeartbeat {
                topic_names: Some(vec!["t".to_owned(), topic.to_owned()]),
                ..alive(name, member.member_epoch, None)
            };
            *member = self.bench.consumer(&request).unwrap();
        }
        self.calm();
    }

    fn reason_against_t(&self) -> Option<String> {
        let verdict = self
            .bench
            .coordinator
            .eligibility(&self.bench.topics, "g", self.key().0);
        let why = verdict.err().filter(|why| why.reason == Reason::Sign);
        why.map(|why| why.text)
    }

    fn has_refused(&self, words: &str) -> bool {
        let mut entries = self.bench.coordinator.decisions_of("g");
        entries.any(|(_, entry, _)| {
            matches!(entry, Entry::Refused { refusal, .. } if refusal.sentence().contains(words))
        })
    }
}

#[test]
fn a_subscription_to_a_compacted_or_changelog_topic_keeps_the_other_topics_whole() {
    for (topic, is_compacted) in [
        ("prices", true),
        ("changelog__x--t--s", false),
        ("x-s-changelog", false),
    ] {
        let mut world = World::with_backlog(&["a", "b", "c"], 20_000);
        world.subscribe_also(topic);
        if is_compacted {
            let id = world.bench.topics.id(topic);
            world.bench.topics.compacted.push(id);
        }
        world.live(8);
        assert!(world.is_plain(), "{topic}");
        assert!(
            world.has_refused(topic) && world.has_refused("enable g --accept compacted`"),
            "{topic}"
        );
        assert!(world.reason_against_t().unwrap().contains(topic));
        world.bench.topics.accepted.push(SignKind::Compacted);
        assert_eq!(world.reason_against_t(), None, "{topic}");
    }
}

#[test]
fn signs_are_listed_in_a_group_that_is_not_enabled_and_one_command_accepts_all() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.disable();
    world.bench.topics.compacted.push(world.key().0);
    world.commit_metadata("a", OFFSET_MAP);
    let coordinator = &world.bench.coordinator;
    let signs = coordinator
        .elastic()
        .clients
        .signs(coordinator.model().view("g"), &world.bench.topics);
    let kinds = Vec::from_iter(signs.iter().map(|sign| sign.kind));
    assert_eq!(kinds, [SignKind::Client, SignKind::Compacted]);
    world.enable();
    assert!(
        world
            .reason_against_t()
            .unwrap()
            .ends_with("--accept client,compacted`")
    );
}

#[test]
fn an_offset_map_counts_until_its_member_has_left() {
    let mut world = World::revoking(&["a", "b", "c"], 20_000);
    world.commit_metadata("a", OFFSET_MAP);
    world.commit_metadata("a", "");
    world.live(8);
    assert!(world.is_plain() && world.has_refused("Parallel Consumer"));
    world.leave("a");
    world.calm();
    world.position("b");
    world.live(8);
    assert!(!world.is_plain());
}

#[test]
fn a_changelog_topic_named_after_the_group_counts_without_a_subscription() {
    for (topic, counts) in [
        ("changelog__g--t--default", true),
        ("g-counts-changelog", true),
        ("changelog__g2--t--default", false),
        ("g-changelog", false),
        ("g-counts", false),
        ("g-v2-counts-changelog", false),
    ] {
        let mut world = World::with_backlog(&["a", "b"], 20_000);
        world.bench.send_commit(&OffsetCommit {
            group_id: "g-v2".to_owned(),
            ..simple(t(), at(0, 1))
        });
        world.bench.topics.create(topic, 1);
        world.live(8);
        assert_eq!(world.is_plain(), counts, "{topic}");
        assert_eq!(world.reason_against_t().is_some(), counts, "{topic}");
    }
}

#[test]
fn a_sign_that_arises_later_merges_a_split_and_no_offset_falls() {
    let signs: [fn(&mut World); 3] = [
        |world| _ = world.bench.topics.create("changelog__g--t--default", 1),
        |world| world.bench.topics.compacted.push(world.key().0),
        |world| world.commit_metadata("b", OFFSET_MAP),
    ];
    for show in signs {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.live(8);
        show(&mut world);
        world.assert_merges_and_keeps_offsets();
    }
}

#[test]
fn the_split_of_an_untested_library_merges_when_that_is_not_accepted() {
    let mut bench = Bench::new(&[("t", 1)]);
    bench.software = ClientSoftware::new("my-client", "1.0");
    bench.topics.accepted.push(SignKind::Client);
    let mut world = World::on(bench, &["a", "b"]);
    world.bench.topics.ends.insert(world.key(), 20_000);
    world.bench.topics.elastic.handover = crate::elastic::Handover::Revoke;
    world.commit("a", super::steering::log_offset(100));
    world.live(8);
    world.bench.topics.accepted.clear();
    world.restart();
    world.assert_merges_and_keeps_offsets();
}

#[test]
fn a_group_id_that_a_shell_would_interpret_stays_out_of_the_command() {
    for group in ["a b", "$(x)", "a\nb", "--help"] {
        let hint = crate::elastic::caveats::accept_hint(
            group,
            crate::elastic::RecordOrder::None,
            &[SignKind::Client],
        );
        assert!(hint.contains("enable GROUP --order none --accept"), "{group}");
    }
}

#[test]
fn a_connect_sink_is_recognised_by_its_group_id_and_the_java_client() {
    for (group, software, is_sink) in [
        ("connect-files", "apache-kafka-java", true),
        ("connect-files", "librdkafka", false),
        ("connections", "apache-kafka-java", false),
    ] {
        let mut bench = Bench::new(&[("t", 1)]);
        let caller = Caller {
            software: ClientSoftware::new(software, "4.3.1"),
            ..Bench::caller()
        };
        let request = ConsumerHeartbeat {
            group_id: group.to_owned(),
            ..modern("a", &["t"])
        };
        let (fresh, topics) = (bench.fresh(), bench.topics.clone());
        let (joined, _) = bench
            .coordinator
            .consumer_heartbeat(bench.now, &topics, fresh, &caller, &request);
        joined.unwrap();
        let verdict = bench.coordinator.eligibility(&topics, group, topics.id("t"));
        assert_eq!(
            verdict.is_err_and(|why| why.reason == Reason::Sign),
            is_sink,
            "{group} {software}"
        );
    }
}
