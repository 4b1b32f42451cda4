//! The routes of `group defer` in a deployment. The CLI's tests follow a deferral to its end.

use super::data_format::{format, upgraded};
use super::passage::custody;
use super::restrictions::until_both_serve;
use super::spread::{get, leaders, with_delay};
use super::*;
use crate::common::group::*;

async fn post(node: &Node, route: &str, body: &str) -> String {
    http_post(node.http_address().unwrap(), &format!("/api/v1/{route}"), body).await
}

#[tokio::test]
async fn any_node_plans_a_deferral_once_the_format_allows_it_and_a_plan_takes_no_group() {
    let kafka = upgraded().await;
    let start = || Node::start(node_config(), with_delay(in_front_of(kafka.address()), 0));
    let nodes = [start().await.unwrap(), start().await.unwrap()];
    until_both_serve(nodes.each_ref()).await;
    kafka
        .client()
        .await
        .create_topic("t", 1, &[("retention.ms", "-1")])
        .await;
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    until(async || leaders(&nodes[0], &["t"]).await != [0]).await;
    let port = leaders(&nodes[0], &["t"]).await[0];
    let home = nodes
        .iter()
        .find(|node| super::spread::port(node) == port)
        .unwrap();
    let mut member = Member::enter(home, LIBRDKAFKA).await;
    member.commit(40).await;
    post(home, "groups/g/enable", r#"{"accept":["unique-keys"]}"#).await;

    let request = r#"{"keepers":1,"min_lag":10}"#;
    for node in &nodes {
        let response = post(node, "groups/g/defer", request).await;
        assert!(response.contains("`anabranch cluster finalize`"), "{response}");
    }
    post(&nodes[0], "cluster/finalize", "").await;
    until(async || format(&nodes[0]).await >= 9 && format(&nodes[1]).await >= 9).await;
    for node in &nodes {
        let response = post(node, "groups/g/defer", request).await;
        assert!(response.contains(r#""boundary":100,"backlog":60"#), "{response}");
        assert_eq!(get(node, "groups/g/deferral").await["phase"], "none");
    }
    assert_eq!(custody(home).await.state, "passed");
}

#[tokio::test]
async fn a_backlog_whose_offset_only_kafka_has_is_not_reported_as_no_lag() {
    let kafka = kafka().await;
    kafka
        .client()
        .await
        .create_topic("t", 1, &[("retention.ms", "-1")])
        .await;
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    let node = node(&kafka).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(40).await;
    post(&node, "groups/g/enable", r#"{"accept":["unique-keys"]}"#).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    until(async || custody(&node).await.state == "free").await;
    let response = post(&node, "groups/g/defer", r#"{"min_lag":10}"#).await;
    assert!(response.contains("only Kafka has its offset"), "{response}");
}

#[tokio::test]
async fn a_backlog_without_a_commit_is_named() {
    let kafka = kafka().await;
    let mut client = kafka.client().await;
    client.create_topic("t", 2, &[("retention.ms", "-1")]).await;
    client.produce("t", 0, numbered(0..100)).await;
    client.produce("t", 1, numbered(0..30)).await;
    let node = node(&kafka).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(40).await;
    post(&node, "groups/g/enable", r#"{"accept":["unique-keys"]}"#).await;
    let response = post(&node, "groups/g/defer", r#"{"min_lag":10}"#).await;
    assert!(response.contains("t-1 has no committed offset"), "{response}");
    let response = post(&node, "groups/g/defer", r#"{"min_lag":50}"#).await;
    assert!(response.contains(r#""lag_max":30"#), "{response}");
    assert!(response.contains("Its position in t-1 is unknown"), "{response}");
}
