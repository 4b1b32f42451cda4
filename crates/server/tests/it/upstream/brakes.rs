//! Brakes on a group that Kafka coordinates.

use super::groups::committed;
use super::passage::custody;
use super::*;
use crate::common::group::*;

async fn post(node: &Node, verb: &str, body: &str) -> String {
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
    member.client.call(1, &request::leave(&member.joined)).await;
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
    ] {
        let response = post(&node, verb, body).await;
        assert!(
            response.contains(r#""error""#) && response.contains(reason),
            "{body}: {response}"
        );
    }
}
