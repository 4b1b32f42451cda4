//! Every listed setting is read, or says that it has no effect.

use anabranch_core::config::{
    BrokerSettings, Check, ConfigKey, ConsumerGroupSettings, Effect, Layers, Scope, TopicSettings, Values,
};
use anabranch_core::elastic::{ElasticKeys, GroupElasticSettings};
use anabranch_core::group::GroupSettings;
use anabranch_core::queues::QueueSettings;
use anabranch_server::settings;
use anabranch_wire::msg::*;

use crate::common::*;

/// Settings that change no typed value, and what reads each of them.
const READ_ELSEWHERE: &[(&str, &str)] = &[
    (
        "elastic.accept",
        "the coordinator, when it sees a sign against a split",
    ),
    ("elastic.brakes.file", "AlterConfigs of a group"),
    ("elastic.brakes.keys", "the coordinator, when it assigns slots"),
    (
        "elastic.brakes.topics",
        "the coordinator, when it assigns partitions",
    ),
    (
        "elastic.failing.key.ms",
        "the coordinator, when a member goes back to a record",
    ),
    (
        "elastic.quiet.wait.ms",
        "the coordinator, when it chooses keepers",
    ),
    (
        "elastic.removed.wait.ms",
        "the coordinator, when a member times out",
    ),
    (
        "elastic.connector",
        "the coordinator, when it admits members to slices",
    ),
    ("elastic.order", "the coordinator, before it splits a group"),
    ("elastic.order.messages", "the coordinator, at a Fetch of a slice"),
    (
        "elastic.order.trials",
        "the coordinator, before it splits a topic",
    ),
    (
        "elastic.rate.ahead.ms",
        "the coordinator, at a Fetch of a limited group",
    ),
    (
        "elastic.rate.records.per.second",
        "the coordinator, at a Fetch of a limited group",
    ),
    (
        "elastic.released",
        "a node, when it reports groups without members",
    ),
    ("metrics.group.exclude", "the server, at a scrape of its metrics"),
    (
        "metrics.kafka.series.enable",
        "the server, at a scrape of its metrics",
    ),
    ("elastic.suspended", "the coordinator, when it assigns partitions"),
    (
        "elastic.suspended.until.ms",
        "the server, which ends the suspension",
    ),
    (
        "elastic.split.transactional",
        "the coordinator, at TxnOffsetCommit",
    ),
    (
        "group.consumer.max.heartbeat.interval.ms",
        "AlterConfigs of a group",
    ),
    ("group.consumer.max.session.timeout.ms", "AlterConfigs of a group"),
    (
        "group.consumer.min.heartbeat.interval.ms",
        "AlterConfigs of a group",
    ),
    ("group.consumer.min.session.timeout.ms", "AlterConfigs of a group"),
    (
        "errors.deadletterqueue.group.enable",
        "the writer of dead letters",
    ),
    ("errors.deadletterqueue.topic.name.prefix", "AlterConfigs"),
    ("group.share.max.size", "ShareGroupHeartbeat"),
    ("group.share.max.share.sessions", "ShareFetch"),
    ("group.share.max.delivery.count.limit", "AlterConfigs"),
    ("group.share.max.heartbeat.interval.ms", "AlterConfigs"),
    ("group.share.max.partition.max.record.locks", "AlterConfigs"),
    ("group.share.max.record.lock.duration.ms", "AlterConfigs"),
    ("group.share.max.session.timeout.ms", "AlterConfigs"),
    ("group.share.min.delivery.count.limit", "AlterConfigs"),
    ("group.share.min.heartbeat.interval.ms", "AlterConfigs"),
    ("group.share.min.partition.max.record.locks", "AlterConfigs"),
    ("group.share.min.record.lock.duration.ms", "AlterConfigs"),
    ("group.share.min.session.timeout.ms", "AlterConfigs"),
    ("inter.broker.protocol.version", "tools, through DescribeConfigs"),
];

/// Prints all typed settings that follow from these values in one scope.
fn typed(scope: Scope, values: &Values) -> String {
    let none = Values::new();
    let of = |wanted| if scope == wanted { values } else { &none };
    let (topic, group) = (of(Scope::Topic), of(Scope::Group));
    let layers = Layers {
        broker: &none,
        cluster: &none,
        fixed: of(Scope::Broker),
    };
    let all = (
        BrokerSettings::new(layers),
        GroupSettings::of_broker(layers),
        TopicSettings::new(topic, layers),
        QueueSettings::new(topic, layers),
        ConsumerGroupSettings::new(group, layers),
        ElasticKeys::new(topic, group, layers).all(),
        GroupElasticSettings::new(group, layers),
        anabranch_core::share::ShareSettings::new(Some(group), layers),
    );
    format!("{all:?}")
}

fn changes_something(scope: Scope, key: &ConfigKey) -> bool {
    let candidates: &[&str] = match key.check {
        Check::OneOf(words) | Check::SomeOf(words) | Check::AnyOf(words) => words,
        Check::OrderBy => &["header:id"],
        Check::OffsetReset => &["earliest"],
        _ => &["true", "false", "0.25", "3", "5", "1234", "123456"],
    };
    // The level of a codec matters only with that codec.
    let codec = key
        .name
        .strip_prefix("compression.")
        .and_then(|rest| rest.strip_suffix(".level"));
    let base: Values = codec
        .map(|codec| ("compression.type".to_owned(), codec.to_owned()))
        .into_iter()
        .collect();
    candidates
        .iter()
        .filter(|value| key.check(value).is_ok())
        .any(|value| {
            let mut values = base.clone();
            values.insert(key.name.to_owned(), (*value).to_owned());
            typed(scope, &values) != typed(scope, &base)
        })
}

#[test]
fn every_kafka_setting_is_read_or_declared_to_have_no_effect() {
    let mut unread = Vec::new();
    for scope in [Scope::Broker, Scope::Topic, Scope::Group] {
        for key in scope.keys() {
            let is_read = changes_something(scope, key);
            if key.effect == Effect::AcceptedOnly {
                assert!(!is_read, "{} has an effect", key.name);
            } else if !is_read
                && !matches!(key.check, Check::Only(..))
                && (scope != Scope::Broker || settings::find(key.name).is_none())
                && READ_ELSEWHERE.iter().all(|(name, _)| *name != key.name)
            {
                unread.push((scope, key.name));
            }
        }
    }
    assert!(unread.is_empty(), "nothing reads {unread:?}");
}

async fn with_setting(name: &str, value: &str) -> TestServer {
    TestServer::with(|config| config.broker.extend([(name.to_owned(), value.to_owned())])).await
}

#[tokio::test]
async fn offsets_expire_at_their_own_interval() {
    let server = with_setting("offsets.retention.check.interval.ms", "20").await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let request = OffsetCommitRequest {
        retention_time_ms: 1,
        ..request::commit("g", 0, 0)
    };
    assert_eq!(
        client.call(4, &request).await.topics[0].partitions[0].error_code,
        0
    );
    soon(async {
        while !client
            .call(0, &ListGroupsRequest::default())
            .await
            .groups
            .is_empty()
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn fetch_max_bytes_bounds_a_response() {
    let server = with_setting("fetch.max.bytes", "1024").await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    for _ in 0..3 {
        client.produce("t", 0, batch(&[&"x".repeat(600)])).await;
    }
    assert_eq!(values(&client.fetch("t", 0, 0, 0).await).len(), 1);
}

#[tokio::test]
async fn protocols_and_assignors_that_are_not_offered_are_rejected() {
    for (name, value, assignor, code) in [
        ("group.coordinator.rebalance.protocols", "classic", "range", 35),
        ("group.consumer.assignors", "range", "uniform", 112),
        ("group.consumer.assignors", "range", "range", 0),
    ] {
        let server = with_setting(name, value).await;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            server_assignor: Some(assignor.to_owned()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let response = server.client().await.call(0, &request).await;
        assert_eq!(response.error_code, code, "{name}={value}");
    }
}
