//! Groups that are not split because of their id or their topics.

use super::moves::World;
use crate::elastic::Entry;
use crate::group::elastic::{ClientSoftware, Reason};
use crate::group::tests::fixture::{Bench, alive, at, modern, simple, t};
use crate::group::{Caller, ConsumerHeartbeat, OffsetCommit};

impl World {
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
        let why = verdict.err().filter(|why| why.reason == Reason::Topic);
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
            world.has_refused(topic) && world.has_refused("another group"),
            "{topic}"
        );
        assert!(world.reason_against_t().unwrap().contains(topic));
    }
}

#[test]
fn a_compacted_topic_gives_its_own_reason_only_if_the_group_has_no_other_topic() {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    let (id, _) = world.key();
    world.bench.topics.compacted.push(id);
    assert!(
        world
            .reason_against_t()
            .unwrap()
            .contains("excluded: it is compacted")
    );
    world.subscribe_also("orders");
    assert!(world.reason_against_t().unwrap().contains("another group"));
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
fn a_split_ends_when_the_group_turns_out_to_have_state() {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    world.live(8);
    assert!(!world.is_plain());
    world.bench.topics.create("changelog__g--t--default", 1);
    world.live(8);
    assert!(world.is_plain(), "{:?}", world.kinds());
    assert_eq!(world.bench.committed("t", 0), 100);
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
            verdict.is_err_and(|why| why.reason == Reason::Connect),
            is_sink,
            "{group} {software}"
        );
    }
}
