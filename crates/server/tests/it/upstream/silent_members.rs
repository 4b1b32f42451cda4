//! Members that stop their heartbeats when the node tells them to revoke, while Kafka coordinates their group.

use anabranch_wire::msg::*;

use super::brakes::post;
use super::groups::committed;
use super::link::Link;
use super::passage::{custody, start};
use super::*;
use crate::common::group::*;

const FRANZ_GO: Library = Library {
    client_id: "kgo",
    software: Some(("kgo", "v1.22.6")),
    join_version: 5,
};

/// Two thirds of Kafka's session timeout.
const MOST_OF_A_SESSION: Duration = Duration::from_secs(30);

/// A member of the consumer protocol with one connection.
struct Consumer {
    client: Client,
    id: &'static str,
    epoch: i32,
    assigned: Vec<consumer_group_heartbeat::TopicPartitions>,
}

impl Consumer {
    async fn new(node: &Node, id: &'static str) -> Self {
        Self {
            client: FRANZ_GO.connect(node).await,
            id,
            epoch: 0,
            assigned: Vec::new(),
        }
    }

    /// Sends a heartbeat that reports the latest assignment as owned. Returns whether it is assigned the partition.
    async fn heartbeat(&mut self) -> bool {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: self.id.to_owned(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            topic_partitions: Some(self.assigned.clone()),
            ..Default::default()
        };
        let response = self.client.call(1, &request).await;
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assigned = assignment.topic_partitions;
        }
        !self.assigned.is_empty()
    }
}

/// Waits until Kafka has responded to a heartbeat that the node has sent from now on, and the node has sent the next.
async fn until_heartbeats(link: &Link) {
    let before = link.consumer_heartbeats();
    until(async || link.consumer_heartbeats() >= before + 3).await;
}

#[tokio::test]
async fn a_member_that_falls_silent_is_kept_in_kafka_and_taken_after_its_batch() {
    let (link, node) = start().await;
    let mut owner = Consumer::new(&node, "owner").await;
    until(async || owner.heartbeat().await).await;
    post(&node, "suspend", "{}").await;
    until(async || !owner.heartbeat().await).await;

    // A member that comes and goes raises the owner's epoch in Kafka twice.
    let mut visitor = Consumer::new(&node, "visitor").await;
    visitor.heartbeat().await;
    until_heartbeats(&link).await;
    visitor.epoch = -1;
    visitor.heartbeat().await;
    for _ in 0..2 {
        until_heartbeats(&link).await;
        link.kafka.advance_clock(MOST_OF_A_SESSION);
    }
    until_heartbeats(&link).await;
    assert_eq!(custody(&node).await.state, "passed");

    let commit = OffsetCommitRequest {
        member_id: owner.id.to_owned(),
        generation_id_or_member_epoch: owner.epoch,
        ..request::commit("g", 0, 60)
    };
    let response = owner.client.call(9, &commit).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    until(async || !owner.heartbeat().await && custody(&node).await.state == "held").await;
    assert_eq!(committed(&link.kafka).await.0, 60);
}
