//! Brakes on a group that Kafka coordinates.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::ConsumerGroupHeartbeatRequest;

use super::groups::{committed, members_in};
use super::passage::custody;
use super::spread::{leaders, spreading, with_topics};
use super::*;
use crate::common::group::*;

pub(super) async fn post(node: &Node, verb: &str, body: &str) -> String {
    http_post(
        node.http_address().unwrap(),
        &format!("/api/v1/groups/g/{verb}"),
        body,
    )
    .await
}

async fn has_stopped(node: &Node) -> bool {
    http_get(node.http_address().unwrap(), "/api/v1/groups/g/brakes")
        .await
        .contains(r#""stopped":true"#)
}

async fn kafka_with_records() -> TestServer {
    let kafka = kafka().await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    kafka
}

#[tokio::test]
async fn a_suspended_group_is_reset_and_stays_suspended_at_the_next_node() {
    let kafka = kafka_with_records().await;
    let first = node(&kafka).await;
    let mut member = Member::enter(&first, LIBRDKAFKA).await;
    member.commit(60).await;
    let response = post(&first, "suspend", "{}").await;
    assert!(
        response.contains(r#""suspended":true,"stopped":false"#),
        "{response}"
    );
    member.follow().await;
    assert!(has_stopped(&first).await);
    client(&first).await.call(7, &request::commit("g", 0, 20)).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    until(async || committed(&kafka).await.0 == 20).await;
    assert_eq!(custody(&first).await.state, "held");
    assert!(post(&first, "release", "{}").await.contains("group continue"));
    first.shutdown().await;

    let second = node(&kafka).await;
    until(async || has_stopped(&second).await).await;
    let mut member = Member::enter(&second, LIBRDKAFKA).await;
    assert!(has_stopped(&second).await);
    assert!(
        post(&second, "continue", "{}")
            .await
            .contains(r#""suspended":false"#)
    );
    member.follow().await;
    assert_eq!(member.position().await, Some(20));
}

#[tokio::test]
async fn brakes_are_rejected_beside_a_direct_member_and_with_bad_values() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    let _canary = direct.admit(&node).await;
    for (verb, body, reason) in [
        ("suspend", "{}", "directly"),
        ("limit", r#"{"records_per_second":40}"#, "directly"),
        (
            "limit",
            r#"{"records_per_second":0}"#,
            "elastic.rate.records.per.second",
        ),
        ("limit", r#"{"slices_max":5000}"#, "elastic.slices.max"),
        ("limit", r#"{"rate":40}"#, "unknown field"),
        ("limit", "{}", "or both"),
        ("suspend", r#"{"topic":"t"}"#, "directly"),
        ("limit", r#"{"topic":"t","records_per_second":40}"#, "directly"),
        ("limit", r#"{"topic":"t","slices_max":2}"#, "no `slices_max`"),
        ("suspend", r#"{"kye":"a"}"#, "unknown field"),
        ("continue", r#"{"key":"a""#, "not valid"),
        ("suspend", r#"{"key":"a","topic":"t"}"#, "`key` or `topic`"),
        ("suspend", r#"{"partition":0}"#, "needs `topic`"),
        ("suspend", r#"{"force":true}"#, "needs `key`"),
        ("suspend", r#"{"parts":[]}"#, "name 1 to"),
        ("suspend", r#"{"parts":[{}]}"#, "needs `key` or `topic`"),
        (
            "suspend",
            r#"{"parts":[{"topic":"t","partiton":0}]}"#,
            "unknown field",
        ),
        ("continue", r#"{"key":"a","parts":[{"key":"b"}]}"#, "give `parts`"),
    ] {
        let response = post(&node, verb, body).await;
        assert!(
            response.contains(r#""error""#) && response.contains(reason),
            "{body}: {response}"
        );
    }
}

#[tokio::test]
async fn a_group_is_suspended_while_its_rebalance_in_kafka_waits_for_a_silent_member() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    let mut silent = Member::enter(&node, LIBRDKAFKA).await;
    // A pod that is killed while it waits for the rebalance, and one that goes on waiting.
    let mut killed = LIBRDKAFKA.connect(&node).await;
    let mut waiting = LIBRDKAFKA.connect(&node).await;
    let mut request = join("g", "", "range", subscription("t"));
    request.member_id = killed.call(5, &request).await.member_id;
    tokio::select! {
        response = killed.call(5, &request) => panic!("{response:?}"),
        () = until(async || members_in(&kafka).await.len() == 2) => {}
    }
    drop(killed);
    let suspending = async {
        until(async || members_in(&kafka).await.len() == 3).await;
        post(&node, "suspend", "{}").await
    };
    let without_id = join("g", "", "range", subscription("t"));
    let (interrupted, response) = tokio::join!(waiting.call(3, &without_id), suspending);
    assert!(
        response.contains(r#""suspended":true,"stopped":false"#),
        "{response}"
    );
    assert_eq!(interrupted.error_code, ErrorCode::CoordinatorNotAvailable.code());
    until(async || custody(&node).await.state == "held").await;
    assert!(!has_stopped(&node).await, "the silent member may be at work");
    silent.commit(60).await;
    silent.follow().await;
    assert!(has_stopped(&node).await);
    until(async || committed(&kafka).await.0 == 60).await;
}

#[tokio::test]
async fn a_slow_member_of_the_consumer_protocol_gets_no_records_and_is_waited_for() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    let mut member = client(&node).await;
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    until(async || {
        let response = member.call(1, &request).await;
        request.member_epoch = response.member_epoch;
        request.topic_partitions = response.assignment.map(|assignment| assignment.topic_partitions);
        request
            .topic_partitions
            .as_ref()
            .is_some_and(|owned| !owned.is_empty())
    })
    .await;
    assert!(!values(&member.fetch("t", 0, 0, 15_000).await).is_empty());

    let response = post(&node, "suspend", "{}").await;
    assert!(
        response.contains(r#""stopped":false,"stopping_members":["m"]"#),
        "{response}"
    );
    assert!(values(&member.fetch("t", 0, 0, 200).await).is_empty());
    let health = http_get(node.http_address().unwrap(), "/api/v1/groups/g/health").await;
    assert!(
        health.contains(r#""reason":"suspension","withheld":true"#),
        "{health}"
    );
    let outsider = LIBRDKAFKA.connect(&node).await.fetch("t", 0, 0, 15_000).await;
    assert!(!values(&outsider).is_empty());
    let told = member.call(1, &request).await.assignment.unwrap();
    assert!(told.topic_partitions.is_empty());
    assert_eq!(custody(&node).await.state, "passed");

    request.topic_partitions = Some(Vec::new());
    assert_eq!(member.call(1, &request).await.error_code, 0);
    until(async || has_stopped(&node).await).await;
}

#[tokio::test]
async fn an_empty_suspended_group_is_stopped_only_while_it_is_locked() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    let mut operator = client(&node).await;
    assert_eq!(
        crate::share::consumer::configure(&mut operator, "elastic.suspended", "true").await,
        0
    );
    until(async || post(&node, "suspend", "{}").await.contains("directly")).await;
    assert!(!has_stopped(&node).await);
    direct.client.call(1, &request::leave(&direct.joined)).await;
    until(async || has_stopped(&node).await).await;
    assert_eq!(members_in(&kafka).await.len(), 1);
    node.shutdown().await;

    let next = super::node(&kafka).await;
    until(async || has_stopped(&next).await).await;
    assert_eq!(
        metric(&next, "anabranch_upstream_groups{state=\"held\"}").await,
        1.0
    );
}

#[tokio::test]
async fn a_member_of_a_limited_group_joins_only_when_all_its_topics_are_at_one_node() {
    let names = ["a", "b", "c", "d", "e", "t"];
    let kafka = with_topics(&names).await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    until(async || {
        let ports = leaders(&nodes[0], &names).await;
        !ports.contains(&0) && ports.iter().any(|port| *port != ports[0])
    })
    .await;
    let mut operator = client(&nodes[0]).await;
    let rate = "elastic.rate.records.per.second";
    assert_eq!(
        crate::share::consumer::configure(&mut operator, rate, "20").await,
        0
    );
    until(async || {
        let brakes = http_get(nodes[1].http_address().unwrap(), "/api/v1/groups/g/brakes").await;
        brakes.contains(r#""records_per_second":20"#)
    })
    .await;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(names.map(str::to_owned).into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut turns = nodes.iter().cycle();
    let mut asked = &nodes[0];
    until(async || {
        asked = turns.next().unwrap();
        client(asked).await.call(1, &request).await.error_code == 0
    })
    .await;
    assert_eq!(leaders(asked, &names).await, [super::spread::port(asked); 6]);
}

#[tokio::test]
async fn a_group_that_is_given_back_twice_in_a_row_is_free_only_when_its_lock_is_gone() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    let mut operator = client(&node).await;
    crate::share::consumer::configure(&mut operator, "elastic.mode", "off").await;
    for _ in 0..2 {
        crate::share::consumer::configure(&mut operator, "elastic.suspended", "true").await;
        let mut member = Member::enter(&node, LIBRDKAFKA).await;
        // The second release is to end well after the first.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        post(&node, "continue", "{}").await;
        let response = post(&node, "release", r#"{"force":true}"#).await;
        assert_eq!(parts(&response).0, 200, "{response}");
        let heartbeat = request::heartbeat(&member.joined);
        until(async || {
            member.client.call(3, &heartbeat).await.error_code == ErrorCode::UnknownMemberId.code()
        })
        .await;
    }
    until(async || custody(&node).await.state == "free").await;
    assert!(members_in(&kafka).await.is_empty());
}
