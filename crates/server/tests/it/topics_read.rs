//! Metrics and diagnoses go by what a group reads, which is not always where it has committed offsets.

use std::net::SocketAddr;

use anabranch_server::upstream::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::upstream;

async fn get(http: SocketAddr, route: &str) -> Value {
    serde_json::from_str(parts(&http_get(http, &format!("/api/v1/{route}")).await).1).unwrap()
}

/// Returns a series of group "g". `labels` are those after the group's.
async fn metric(http: SocketAddr, name: &str, labels: &str) -> Option<f64> {
    let prefix = format!(r#"{name}{{consumergroup="g"{labels}}} "#);
    let page = http_get(http, "/metrics").await;
    page.lines()
        .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// Has the group commit in "old" and "t", with a lag of 90 in the former. Returns its next member, which reads only "t".
async fn leave_a_topic(server: &impl Endpoint) -> Member {
    let mut client = Client::connect(server.endpoint()).await;
    for topic in ["old", "t"] {
        client.create_topic(topic, 1, &[]).await;
        client.produce(topic, 0, numbered(0..100)).await;
    }
    let mut former = Member::enter_with(server, LIBRDKAFKA, "range", &["old", "t"]).await;
    former.commit_in("old", 10).await;
    former.commit(99).await;
    former.client.call(1, &request::leave(&former.joined)).await;
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.commit(100).await;
    member
}

async fn check_former_topic(http: SocketAddr) {
    let old = r#",topic="old""#;
    until(async || metric(http, "kafka_consumergroup_lag_sum", old).await == Some(90.0)).await;
    // A node learns a topic's retention in the background.
    let used = "anabranch_group_retention_used_ratio";
    until(async || metric(http, used, old).await.is_some()).await;
    for name in [
        "unprocessed_records",
        "lag_seconds",
        "stuck_seconds",
        "retention_used_ratio",
    ] {
        let found = metric(http, &format!("anabranch_group_{name}"), old).await;
        assert_eq!(found, Some(0.0), "{name}");
    }
    assert_eq!(
        metric(http, "anabranch_group_desired_members", "").await,
        Some(0.0)
    );
}

async fn check_a_deploy(server: &impl Endpoint, http: SocketAddr) {
    let mut member = leave_a_topic(server).await;
    check_former_topic(http).await;
    assert_eq!(
        get(http, "groups/g/health").await["summary"],
        "Group g is caught up: it has no unread records. It no longer subscribes to old, so its lag of 90 records \
         there is not counted."
    );
    assert_eq!(get(http, "overview").await["groups"][0]["unread"], 0);
    member.client.call(1, &request::leave(&member.joined)).await;
    until(async || metric(http, "kafka_consumergroup_members", "").await == Some(0.0)).await;
    check_former_topic(http).await;
}

#[tokio::test]
async fn a_former_topic_has_lag_and_asks_for_nothing_also_after_a_restart() {
    let server = TestServer::with_http().await;
    check_a_deploy(&server, server.http()).await;
    let server = server.restart_with_http().await;
    check_former_topic(server.http()).await;
}

#[tokio::test]
async fn a_former_topic_has_lag_and_asks_for_nothing_at_a_node() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    check_a_deploy(&node, node.http_address().unwrap()).await;
}

async fn take(node: &Node) {
    enable(node).await;
    let http = node.http_address().unwrap();
    let response = http_post(http, "/api/v1/groups/g/split", r#"{"topic":"t","partition":0}"#).await;
    assert_eq!(
        get(http, "groups/g/health").await["custody"]["state"],
        "held",
        "{response}"
    );
}

async fn delete_offset(server: &impl Endpoint, topic: &str) -> i16 {
    let request = OffsetDeleteRequest {
        group_id: "g".to_owned(),
        topics: vec![offset_delete::OffsetDeleteRequestTopic {
            name: topic.to_owned(),
            partitions: vec![offset_delete::OffsetDeleteRequestPartition::default()],
        }],
    };
    let response = Client::connect(server.endpoint()).await.call(0, &request).await;
    response.topics[0].partitions[0].error_code
}

async fn committed_topics(server: &impl Endpoint) -> Vec<String> {
    let mut client = Client::connect(server.endpoint()).await;
    let response = client.call(5, &request::all_offsets("g")).await;
    response.topics.into_iter().map(|topic| topic.name).collect()
}

#[tokio::test]
async fn the_offsets_of_a_former_topic_can_be_deleted_while_a_node_holds_the_group() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    let _member = leave_a_topic(&node).await;
    take(&node).await;
    assert_eq!(
        delete_offset(&node, "t").await,
        ErrorCode::GroupSubscribedToTopic.code()
    );
    assert_eq!(delete_offset(&node, "old").await, 0);
    assert_eq!(committed_topics(&node).await, ["t"]);
    assert_eq!(committed_topics(&kafka).await, ["t"]);
}

#[tokio::test]
async fn a_node_drops_the_offsets_of_a_former_topic_that_kafka_has_removed() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    let mut member = leave_a_topic(&node).await;
    take(&node).await;
    // This waits for the mirror, which has then compared its offsets with Kafka's.
    delete_offset(&node, "t").await;
    assert_eq!(delete_offset(&kafka, "old").await, 0);
    until(async || {
        member.follow().await;
        committed_topics(&node).await == ["t"]
    })
    .await;
    assert_eq!(committed_topics(&kafka).await, ["t"]);
}

/// Has a member begin at the end of 200 records. It is then sent 100 more, and commits none.
async fn check_a_first_record(server: &(impl Endpoint + TestClock), http: SocketAddr) {
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, numbered(0..200)).await;
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    assert_eq!(member.position().await, Some(-1));
    member.client.call(7, &request::list_offsets("t", -1)).await;
    member.client.fetch("t", 0, 200, 0).await;
    let topic = r#",topic="t""#;
    let stuck = async || metric(http, "anabranch_group_stuck_seconds", topic).await;
    for _ in 0..80 {
        server.tick().await;
        member.follow().await;
    }
    assert_eq!(stuck().await, None, "nothing waits");

    // An application that stores its offsets elsewhere keeps fetching.
    member.client.fetch("t", 0, 200, 0).await;
    client.produce("t", 0, numbered(200..300)).await;
    for _ in 0..80 {
        server.tick().await;
        member.follow().await;
        member.client.fetch("t", 0, 300, 0).await;
    }
    assert_eq!(stuck().await, None, "the member fetches");

    until(async || {
        server.tick().await;
        member.follow().await;
        stuck().await > Some(0.0) && get(http, "overview").await["groups"][0]["stalled_ms"].is_u64()
    })
    .await;
    assert_eq!(
        metric(http, "anabranch_group_unprocessed_records", topic).await,
        Some(100.0)
    );
    assert_eq!(
        metric(http, "anabranch_group_desired_members", "").await,
        Some(1.0)
    );
    assert_eq!(metric(http, "kafka_consumergroup_lag_sum", topic).await, None);
    let health = get(http, "groups/g/health").await;
    assert!(
        health["stalls"][0]["offset"] == 200 && health["unread"] == 100,
        "{health}"
    );
}

#[tokio::test]
async fn a_member_that_stops_before_its_first_commit_is_stalled() {
    let server = TestServer::with_http().await;
    check_a_first_record(&server, server.http()).await;
}

#[tokio::test]
async fn a_member_that_stops_before_its_first_commit_is_stalled_at_a_node() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    check_a_first_record(&node, node.http_address().unwrap()).await;
}
