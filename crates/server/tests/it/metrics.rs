//! `/metrics` through the wire: what Prometheus reads of topics, groups and requests.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::group::{LIBRDKAFKA, Member, numbered};
use crate::common::*;
use crate::losses::on_both;
use anabranch_wire::msg::*;

/// The samples by name and labels; panics at what a scraper would refuse.
fn samples(text: &str) -> BTreeMap<String, f64> {
    let mut types = BTreeMap::new();
    let mut samples = BTreeMap::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            assert!(types.insert(name, kind).is_none(), "{name} comes twice");
        } else if !line.starts_with('#') {
            let (key, value) = line.rsplit_once(' ').unwrap();
            let name = key.split('{').next().unwrap();
            let base = ["_bucket", "_sum", "_count"].iter().find_map(|end| {
                let base = name.strip_suffix(end)?;
                (types.get(base) == Some(&"histogram")).then_some(base)
            });
            assert!(types.contains_key(base.unwrap_or(name)), "{line} has no type");
            let before = samples.insert(key.to_owned(), value.parse().unwrap());
            assert!(before.is_none(), "{key} comes twice");
        }
    }
    samples
}

async fn scrape(server: &TestServer) -> BTreeMap<String, f64> {
    let answer = http_get(server.http(), "/metrics").await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    samples(body)
}

#[tokio::test]
async fn topics_and_groups_are_shown_as_kafka_exporter_shows_them() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 2, &[]).await;
    assert_eq!(
        client.produce("t", 0, batch(&["a", "b", "c"])).await.error_code,
        0
    );
    assert_eq!(client.produce("t", 1, batch(&["d"])).await.error_code, 0);
    let committed = client.call(8, &request::commit("odd \"group\"", 0, 1)).await;
    assert_eq!(committed.topics[0].partitions[0].error_code, 0);
    let found = scrape(&server).await;
    for (key, value) in [
        ("kafka_brokers", 1.0),
        ("kafka_topic_partitions{topic=\"t\"}", 2.0),
        (
            "kafka_topic_partition_current_offset{topic=\"t\",partition=\"0\"}",
            3.0,
        ),
        (
            "kafka_topic_partition_oldest_offset{topic=\"t\",partition=\"1\"}",
            0.0,
        ),
        (
            "kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"1\"}",
            1.0,
        ),
        (
            "kafka_consumergroup_members{consumergroup=\"odd \\\"group\\\"\"}",
            0.0,
        ),
        (
            "kafka_consumergroup_current_offset{consumergroup=\"odd \\\"group\\\"\",topic=\"t\",partition=\"0\"}",
            1.0,
        ),
        (
            "kafka_consumergroup_lag{consumergroup=\"odd \\\"group\\\"\",topic=\"t\",partition=\"0\"}",
            2.0,
        ),
        (
            "kafka_consumergroup_lag_sum{consumergroup=\"odd \\\"group\\\"\",topic=\"t\"}",
            2.0,
        ),
        ("anabranch_produced_records_total", 4.0),
        ("anabranch_requests_total{api=\"Produce\"}", 2.0),
        ("anabranch_request_seconds_count{api=\"Produce\"}", 2.0),
        (
            "anabranch_request_seconds_bucket{api=\"Produce\",le=\"+Inf\"}",
            2.0,
        ),
        ("anabranch_metric_series_left_out", 0.0),
        ("anabranch_disk_almost_full", 0.0),
    ] {
        assert_eq!(found.get(key), Some(&value), "{key} in {found:#?}");
    }
    // What was never committed has no offset, and so no lag.
    assert!(
        !found
            .keys()
            .any(|key| key.starts_with("kafka_consumergroup_lag{") && key.contains("partition=\"1\""))
    );
    assert!(found["anabranch_sync_seconds_count"] >= 1.0);
    assert!(found["anabranch_connections"] >= 1.0);
}

#[tokio::test]
async fn every_metric_that_is_served_is_in_the_reference() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let page = anabranch_server::metrics_page();
    let found = scrape(&server).await;
    let names: BTreeSet<&str> = found.keys().filter_map(|key| key.split('{').next()).collect();
    for name in names {
        let base = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|end| name.strip_suffix(end));
        let is_there = |name: &str| page.contains(&format!("| `{name}` |"));
        assert!(is_there(name) || base.is_some_and(is_there), "{name}");
    }
}

#[tokio::test]
async fn errors_are_counted_by_name_and_a_deleted_topic_is_gone() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    let id = client.create_topic("t", 1, &[]).await;
    assert_eq!(client.produce("none", 0, batch(&["a"])).await.error_code, 3);
    let before = scrape(&server).await;
    assert_eq!(
        before["anabranch_errors_total{error=\"UnknownTopicOrPartition\"}"],
        1.0
    );
    assert!(before.contains_key("kafka_topic_partitions{topic=\"t\"}"));
    let delete = DeleteTopicsRequest {
        topics: vec![delete_topics::DeleteTopicState {
            name: None,
            topic_id: id,
        }],
        ..Default::default()
    };
    assert_eq!(client.call(6, &delete).await.responses[0].error_code, 0);
    assert!(!scrape(&server).await.keys().any(|key| key.contains("\"t\"")));
}

#[tokio::test]
async fn what_takes_several_portions_under_the_lock_is_shown_whole() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 2_500, &[]).await;
    client.create_topic("u", 3, &[]).await;
    assert_eq!(
        client
            .produce("t", 2_400, batch(&["a", "b", "c"]))
            .await
            .error_code,
        0
    );
    let mut large = request::commit("large", 0, 0);
    let first = large.topics[0].partitions[0].clone();
    large.topics[0].partitions = (0..2_500)
        .map(|partition_index| offset_commit::OffsetCommitRequestPartition {
            partition_index,
            ..first.clone()
        })
        .collect();
    client.call(8, &large).await;
    for group in 0..40 {
        client
            .call(8, &request::commit(&format!("small-{group}"), 0, 0))
            .await;
    }

    let found = scrape(&server).await;
    let series = |name: &str| {
        found
            .keys()
            .filter(|key| key.starts_with(&format!("{name}{{")))
            .count()
    };
    assert_eq!(series("kafka_topic_partition_current_offset"), 2_503);
    assert_eq!(series("kafka_consumergroup_current_offset"), 2_540);
    assert_eq!(series("kafka_consumergroup_members"), 41);
    assert_eq!(
        found["kafka_topic_partition_current_offset{topic=\"t\",partition=\"2400\"}"],
        3.0
    );
    assert_eq!(
        found["kafka_consumergroup_lag_sum{consumergroup=\"large\",topic=\"t\"}"],
        3.0
    );
    assert!(
        found["anabranch_lock_hold_seconds_sum"] > 0.0 && found["anabranch_lock_wait_seconds_count"] > 40.0
    );

    let all = client.call(12, &request::all_metadata()).await;
    let user_topics = all.topics.iter().filter(|topic| !topic.is_internal);
    assert_eq!(
        user_topics
            .map(|topic| topic.partitions.len())
            .collect::<Vec<_>>(),
        [2_500, 3]
    );

    let overview = http_get(server.http(), "/api/v1/overview").await;
    let overview: serde_json::Value =
        serde_json::from_str(overview.split_once("\r\n\r\n").unwrap().1).unwrap();
    let totals = ["partitions", "groups", "unread"].map(|name| overview["totals"][name].as_u64());
    assert_eq!(totals, [2_503, 41, 3].map(Some));
}

#[tokio::test]
async fn a_limit_that_is_reached_is_counted() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[("max.message.bytes", "10")]).await;
    let key = "anabranch_limit_reached_total{limit=\"message.bytes.max\"}";
    let before = scrape(&server).await[key];
    assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 10);
    assert!(scrape(&server).await[key] > before);
}

#[tokio::test]
async fn the_series_of_the_exporter_can_be_left_out() {
    let server = TestServer::with(|config| {
        http_too(config);
        config
            .broker
            .insert("metrics.kafka.series.enable".to_owned(), "false".to_owned());
    })
    .await;
    let mut client = server.client().await;
    client.create_topic("t", 2, &[]).await;
    assert_eq!(client.produce("t", 1, batch(&["a", "b"])).await.error_code, 0);
    let page = http_get(server.http(), "/metrics").await;
    assert!(
        !page.contains("\nkafka_") && !page.contains("# TYPE kafka_"),
        "{page}"
    );
    assert!(
        page.contains("\nanabranch_topic_end_offsets{topic=\"t\"} 2\n"),
        "{page}"
    );
}

#[tokio::test]
async fn groups_are_left_out_by_a_pattern_on_both_back_ends() {
    on_both(async |address, http| {
        let mut admin = Client::connect(address).await;
        admin.create_topic("t", 1, &[]).await;
        admin.produce("t", 0, numbered(0..3)).await;
        let mut member = Member::enter(&address, LIBRDKAFKA).await;
        member.commit(1).await;
        member.client.call(1, &request::leave(&member.joined)).await;
        let stay = r#"anabranch_group_longest_stay_seconds{consumergroup="g"}"#;
        until(async || http_get(http, "/metrics").await.contains(stay)).await;
        let mut exclude = async |pattern| {
            let request = request::set_config(4, "", "metrics.group.exclude", pattern);
            admin.call(1, &request).await.responses.remove(0)
        };
        for (pattern, is_shown) in [("^ci-|^g$", false), ("^t$", true)] {
            assert_eq!(exclude(pattern).await.error_code, 0);
            let page = http_get(http, "/metrics").await;
            assert_eq!(page.contains(r#"consumergroup="g""#), is_shown, "{page}");
            assert!(
                page.contains(r#"anabranch_topic_partitions{topic="t"}"#),
                "{page}"
            );
        }
        let message = exclude("(ci-").await.error_message.unwrap();
        assert!(message.contains("unclosed group"), "{message}");
    })
    .await;
}
