//! Taking a classic group after Kafka's coordinator has changed.

use anabranch_wire::ErrorCode;

use super::link::Link;
use super::passage::{custody, heartbeat, start, take};
use super::*;
use crate::common::group::*;

/// Returns a member of which Kafka knows only the chosen assignor, as a new coordinator does.
async fn member_of_new_coordinator(link: &Link, node: &Node, library: Library) -> Member {
    let mut member = Member::enter(node, library).await;
    member.client = library.connect(&link.kafka).await;
    let request = join("g", &member.joined.member_id, "range", subscription("t"));
    member.joined = member.client.call(5, &request).await;
    member.client = library.connect(node).await;
    assert_eq!(sync(&mut member.client, "g", &member.joined).await.error_code, 0);
    member
}

#[tokio::test]
async fn a_takeover_begins_no_rebalance_in_kafka_that_a_batch_may_outlast() {
    let (link, node) = start().await;
    let franz_go = Library {
        software: Some(("kgo", "1.20.0")),
        ..LIBRDKAFKA
    };
    let mut member = member_of_new_coordinator(&link, &node, franz_go).await;
    let response = take(&node).await;
    assert!(response.contains("until its next rebalance"), "{response}");
    assert_eq!(heartbeat(&mut member).await, ErrorCode::None);
}

#[tokio::test]
async fn members_join_again_if_kafka_has_forgotten_the_placeholders_assignor() {
    let (link, node) = start().await;
    let mut member = member_of_new_coordinator(&link, &node, LIBRDKAFKA).await;
    let response = take(&node).await;
    assert!(response.contains("must join again"), "{response}");
    assert_eq!(heartbeat(&mut member).await, ErrorCode::RebalanceInProgress);
    until(async || {
        member.follow().await;
        take(&node).await;
        custody(&node).await.state == "held"
    })
    .await;
}
