//! The metrics of a group whose members have all left the node.

use super::passage::custody;
use super::*;
use crate::common::group::*;

const MEMBERS: &str = r#"kafka_consumergroup_members{consumergroup="g"}"#;
const LAG: &str = r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}"#;

async fn set_mode(node: &Node, mode: &str) {
    let request = request::set_config(32, "g", "elastic.mode", mode);
    let response = client(node).await.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0);
}

/// Has a member commit one of three records, and leave.
async fn visit(node: &Node) {
    let mut member = Member::enter(node, LIBRDKAFKA).await;
    member.commit(1).await;
    member.client.call(1, &request::leave(&member.joined)).await;
    until(async || custody(node).await.state == "free").await;
}

async fn start() -> (TestServer, Node) {
    let kafka = spread::with_topics(&["t"]).await;
    kafka.client().await.produce("t", 0, numbered(0..3)).await;
    let node = node(&kafka).await;
    (kafka, node)
}

#[tokio::test]
async fn a_group_that_must_not_be_split_keeps_its_lag_without_members() {
    let (_kafka, node) = start().await;
    set_mode(&node, "off").await;
    visit(&node).await;
    assert_eq!(find_metric(&node, MEMBERS).await, Some(0.0));
    assert_eq!(find_metric(&node, LAG).await, Some(2.0));
}

#[tokio::test]
async fn a_released_group_without_members_leaves_the_metrics_until_it_is_turned_on() {
    let (_kafka, node) = start().await;
    visit(&node).await;
    assert_eq!(find_metric(&node, MEMBERS).await, Some(0.0));
    http_post(node.http_address().unwrap(), "/api/v1/groups/g/release", "{}").await;
    assert_eq!(find_metric(&node, MEMBERS).await, None);

    set_mode(&node, "slices").await;
    set_mode(&node, "off").await;
    visit(&node).await;
    assert_eq!(find_metric(&node, LAG).await, Some(2.0));
}
