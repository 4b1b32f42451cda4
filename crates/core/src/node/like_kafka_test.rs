//! Topics and their settings, checked against what one node of Kafka 4.3 does.

use anabranch_wire::ErrorCode;

use crate::config::{Effect, Scope};
use crate::group::Topics;
use crate::meta::Resource;
use crate::node::tests::{apply_all, at, create, fresh, node, wish};
use crate::node::{AlterConfig, AlterOp, CreateTopic, Node, OFFSETS_TOPIC, TopicRef};

/// Every topic setting of Kafka 4.3, a value that it accepts, and one that it rejects.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("cleanup.policy", "", "Delete"),
    ("cleanup.policy", "delete,delete", "drop"),
    ("compression.gzip.level", "-1", "0"),
    ("compression.lz4.level", "17", "18"),
    ("compression.type", "gzip", "GZIP"),
    ("compression.type", "uncompressed", "none"),
    ("compression.zstd.level", "-131072", "23"),
    ("delete.retention.ms", "0", "-1"),
    ("file.delete.delay.ms", "0", "-1"),
    ("flush.messages", "1", "0"),
    ("flush.ms", "0", "-1"),
    ("follower.replication.throttled.replicas", "*", "*,0:1"),
    ("index.interval.bytes", "0", "2147483648"),
    ("internal.segment.bytes", "100", "x"),
    ("leader.replication.throttled.replicas", " 0:1 , 2:3", ":"),
    ("local.retention.bytes", "-2", "-3"),
    ("local.retention.ms", "-2", "-3"),
    ("max.compaction.lag.ms", "1", "0"),
    ("max.message.bytes", "0", "-1"),
    ("message.timestamp.after.max.ms", "0", "-1"),
    ("message.timestamp.before.max.ms", "0", "-1"),
    ("message.timestamp.type", "LogAppendTime", "createtime"),
    ("min.cleanable.dirty.ratio", "1e-1", "1.5"),
    ("min.compaction.lag.ms", "0", "-1"),
    ("min.insync.replicas", "3", "0"),
    ("preallocate", "FALSE", "1"),
    ("remote.log.copy.disable", "true", "x"),
    ("remote.log.delete.on.disable", "true", "x"),
    ("remote.storage.enable", "false", "true"),
    ("retention.bytes", "-3", "0.5"),
    ("retention.ms", "-1", "-2"),
    ("segment.bytes", "1048576", "13"),
    ("segment.index.bytes", "4", "3"),
    ("segment.jitter.ms", "0", "-1"),
    ("segment.ms", "1", "0"),
    ("unclean.leader.election.enable", "true", ""),
];

fn error(node: &Node, wish: &CreateTopic) -> Option<ErrorCode> {
    node.create_topic(at(0), wish, fresh(9))
        .err()
        .map(|refused| refused.code())
}

#[test]
fn every_topic_setting_is_validated_as_on_kafka() {
    let node = node(&[]);
    for (key, good, bad) in SETTINGS {
        assert_eq!(error(&node, &wish("t", 1, &[(key, good)])), None, "{key}");
        assert_eq!(
            error(&node, &wish("t", 1, &[(key, bad)])),
            Some(ErrorCode::InvalidConfig),
            "{key}"
        );
    }
}

#[test]
fn a_topic_setting_says_so_exactly_if_it_has_no_effect() {
    for key in Scope::Topic.keys() {
        let says_so = key.doc.contains("Accepted without effect") || key.doc.contains("There is none.");
        assert_eq!(says_so, key.effect == Effect::AcceptedOnly, "{}", key.name);
    }
}

#[test]
fn the_compaction_lags_are_checked_against_each_other() {
    let mut node = node(&[]);
    let (min, max) = (("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5"));
    assert_eq!(
        error(&node, &wish("t", 1, &[min, max])),
        Some(ErrorCode::InvalidConfig)
    );
    let commands = node.create_topic(at(0), &wish("t", 1, &[min]), fresh(1));
    apply_all(&mut node, &commands.unwrap());
    let change = AlterConfig {
        name: max.0.to_owned(),
        op: AlterOp::Set,
        value: Some(max.1.to_owned()),
    };
    let altered = node.incremental_alter_configs(&Resource::Topic("t".to_owned()), &[change]);
    assert_eq!(altered.unwrap_err().code(), ErrorCode::InvalidConfig);
}

#[test]
fn without_a_cleanup_policy_records_are_deleted_only_on_request() {
    let mut node = node(&[]);
    let commands = node.create_topic(at(0), &wish("t", 1, &[("cleanup.policy", "")]), fresh(1));
    apply_all(&mut node, &commands.unwrap());
    let log = node.topic_by_name("t").unwrap().logs[0];
    assert!(!node.log(log).unwrap().settings().delete);
    assert!(node.delete_records(log, 0).is_ok());
}

#[test]
fn a_deleted_topic_is_auto_created_again_at_once() {
    let mut node = node(&[]);
    create(&mut node, "t", 1, 1);
    let commands = node.delete_topic(at(0), TopicRef::Name("t")).unwrap();
    apply_all(&mut node, &commands);
    assert!(node.auto_create_topic(at(0), "t", fresh(2)).is_ok());
}

#[test]
fn more_replicas_than_one_are_accepted_only_if_the_broker_ignores_them() {
    let with = |replication_factor| CreateTopic {
        replication_factor,
        ..wish("t", 1, &[])
    };
    let (three, ignore) = (
        ("default.replication.factor", "3"),
        ("replication.factor.ignore", "true"),
    );
    let (strict, lenient) = (node(&[three]), node(&[three, ignore]));
    let invalid = Some(ErrorCode::InvalidReplicationFactor);
    for (factor, expected) in [
        (-1, [invalid, None]),
        (0, [invalid; 2]),
        (1, [None; 2]),
        (3, [invalid, None]),
    ] {
        assert_eq!(
            [&strict, &lenient].map(|node| error(node, &with(factor))),
            expected,
            "{factor}"
        );
    }
    assert!(!strict.create_offsets_topic(at(0), fresh(1)).is_empty());
}

#[test]
fn the_offsets_topic_is_compacted_for_clients_but_holds_no_state_of_a_group() {
    let mut node = node(&[("num.partitions", "4")]);
    let commands = node.auto_create_topic(at(0), OFFSETS_TOPIC, fresh(1)).unwrap();
    assert_eq!(commands, node.create_offsets_topic(at(0), fresh(1)));
    apply_all(&mut node, &commands);
    assert!(node.create_offsets_topic(at(0), fresh(2)).is_empty());
    let topic = node.topic_by_name(OFFSETS_TOPIC).unwrap();
    assert_eq!(
        (topic.partitions(), topic.configs["cleanup.policy"].as_str()),
        (1, "compact")
    );
    assert!(
        !node.partitions().is_compacted(topic.id),
        "or no group with the pattern .* would be split"
    );
}
