//! Brakes on a key, a topic or a partition of a group that Kafka coordinates.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::ConsumerGroupHeartbeatRequest;

use super::brakes::post;
use super::groups::members_in;
use super::passage::custody;
use super::spread::{get, leaders, port, spreading, with_topics};
use super::*;
use crate::common::group::*;

async fn has_stopped(node: &Node) -> bool {
    get(node, "groups/g/brakes").await["parts"][0]["stopped"] == true
}

/// A member of the consumer protocol.
struct Consumer {
    client: Client,
    request: ConsumerGroupHeartbeatRequest,
}

impl Consumer {
    async fn new(node: &Node, id: &str, topics: &[&str]) -> Self {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: id.to_owned(),
            rebalance_timeout_ms: 300_000,
            subscribed_topic_names: Some(topics.iter().map(ToString::to_string).collect()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        Self {
            client: LIBRDKAFKA.connect(node).await,
            request,
        }
    }

    /// Sends a heartbeat, and follows its assignment if it `polls`. Returns the partitions that it owns then.
    async fn beat(&mut self, polls: bool) -> Vec<i32> {
        let response = self.client.call(1, &self.request).await;
        if response.error_code == 0 {
            self.request.member_epoch = response.member_epoch;
        } else {
            let error = ErrorCode::from_i16(response.error_code).unwrap();
            assert!(error.is_retriable(), "{response:?}");
        }
        if let Some(assignment) = response.assignment.filter(|_| polls) {
            self.request.topic_partitions = Some(assignment.topic_partitions);
        }
        let topics = self.request.topic_partitions.iter().flatten();
        topics.flat_map(|topic| topic.partitions.clone()).collect()
    }
}

/// Returns a Kafka with two partitions of `t`, a node, and the owners of partition 0 and 1 in an enabled group.
async fn two_consumers() -> (TestServer, Node, [Consumer; 2]) {
    let kafka = kafka().await;
    let mut direct = kafka.client().await;
    direct.create_topic("t", 2, &[]).await;
    for partition in [0, 1] {
        direct.call(7, &request::commit("g", partition, 0)).await;
    }
    let node = node(&kafka).await;
    enable(&node).await;
    let mut members = [
        Consumer::new(&node, "a", &["t"]).await,
        Consumer::new(&node, "b", &["t"]).await,
    ];
    until(async || {
        let owned = [members[0].beat(true).await, members[1].beat(true).await];
        owned.iter().all(|partitions| partitions.len() == 1)
    })
    .await;
    members[1].beat(true).await;
    if members[0].beat(true).await == [1] {
        members.reverse();
    }
    (kafka, node, members)
}

#[tokio::test]
async fn the_other_members_work_while_the_owner_of_a_suspended_partition_is_slow_to_revoke() {
    let (_kafka, node, [mut slow, mut other]) = two_consumers().await;
    let response = post(&node, "suspend", r#"{"topic":"t","partition":0}"#).await;
    assert!(response.contains("has yet to revoke"), "{response}");
    for _ in 0..5 {
        slow.beat(false).await;
        assert_eq!(other.beat(true).await, [1]);
    }
    assert_eq!(custody(&node).await.state, "passed");
    until(async || {
        let owned = [slow.beat(true).await, other.beat(true).await].concat();
        has_stopped(&node).await && owned == [1]
    })
    .await;
}

#[tokio::test]
async fn a_member_that_does_not_revoke_for_a_suspended_key_leaves_the_others_without_work_only_for_a_while() {
    let (_kafka, node, [mut slow, mut other]) = two_consumers().await;
    post(&node, "suspend", r#"{"key":"acme","force":true}"#).await;
    for owned in [&[][..], &[1]] {
        until(async || {
            slow.beat(false).await;
            other.beat(true).await == owned
        })
        .await;
    }
    assert!(!has_stopped(&node).await);
    until(async || {
        slow.beat(true).await;
        other.beat(true).await;
        has_stopped(&node).await
    })
    .await;
}

#[tokio::test]
async fn a_group_with_a_suspended_topic_stays_locked_without_members_and_at_the_next_node() {
    let kafka = with_topics(&["t"]).await;
    let first = node(&kafka).await;
    let mut member = Member::enter(&first, LIBRDKAFKA).await;
    member.commit(0).await;
    post(&first, "suspend", r#"{"topic":"t"}"#).await;
    assert!(!has_stopped(&first).await);
    member.follow().await;
    assert!(has_stopped(&first).await);
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    let released = post(&first, "release", r#"{"force":true}"#).await;
    assert_eq!(parts(&released).0, 409, "{released}");
    first.shutdown().await;

    let second = node(&kafka).await;
    until(async || has_stopped(&second).await).await;
    assert_eq!(members_in(&kafka).await.len(), 1);
    post(&second, "continue", "{}").await;
    assert!(has_stopped(&second).await);
    post(&second, "continue", r#"{"topic":"t"}"#).await;
    until(async || members_in(&kafka).await.is_empty()).await;
}

#[tokio::test]
async fn a_brake_on_a_key_brings_all_topics_to_the_node_of_the_group_and_moves_with_it() {
    let names = ["a", "b", "c", "d", "e", "t"];
    let kafka = with_topics(&names).await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    until(async || {
        let ports = leaders(&nodes[0], &names).await;
        !ports.contains(&0) && ports.iter().any(|port| *port != ports[0])
    })
    .await;
    enable(&nodes[0]).await;
    let mut members = [
        Consumer::new(&nodes[0], "m", &names).await,
        Consumer::new(&nodes[1], "m", &names).await,
    ];
    let mut beat = async || {
        // The group may move, and its member with it.
        for (here, there) in [(0, 1), (1, 0)] {
            members[here].beat(true).await;
            members[there].request = members[here].request.clone();
        }
        members[0].request.member_epoch
    };
    until(async || beat().await > 0).await;
    let response = post(&nodes[0], "suspend", r#"{"key":"acme","force":true}"#).await;
    assert_eq!(parts(&response).0, 200, "{response}");
    let mut ports = Vec::new();
    until(async || {
        beat().await;
        ports = leaders(&nodes[0], &names).await;
        has_stopped(&nodes[1]).await && ports[0] != 0 && ports.iter().all(|port| *port == ports[0])
    })
    .await;

    let [first, second] = nodes;
    let (owner, other) = if port(&first) == ports[0] {
        (first, second)
    } else {
        (second, first)
    };
    owner.shutdown().await;
    until(async || leaders(&other, &names).await == [port(&other); 6] && has_stopped(&other).await).await;
    assert_eq!(custody(&other).await.state, "held");
}
