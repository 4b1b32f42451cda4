//! Commands on a group that Kafka coordinates, and whose members fail.

use std::cell::Cell;
use std::time::Duration;

use anabranch_wire::msg::ConsumerGroupHeartbeatRequest;

use super::groups::{committed, members_in};
use super::passage::custody;
use super::*;
use crate::common::group::*;

const FIRST_RECORD: &str = r#"{"topic":"t","partition":0,"offset":0}"#;

async fn post(node: &Node, verb: &str, body: &str) -> String {
    http_post(
        node.http_address().unwrap(),
        &format!("/api/v1/groups/g/{verb}"),
        body,
    )
    .await
}

async fn kafka_with_records() -> TestServer {
    let kafka = kafka().await;
    for topic in ["t", "u"] {
        kafka.client().await.create_topic(topic, 1, &[]).await;
    }
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    kafka
}

/// A member of the consumer protocol that does at once what it is told.
struct Consumer {
    client: Client,
    request: ConsumerGroupHeartbeatRequest,
}

impl Consumer {
    /// Joins under the name of its topic, and waits for its partition.
    async fn enter(node: &Node, topic: &str) -> Self {
        let mut consumer = Self {
            client: client(node).await,
            request: ConsumerGroupHeartbeatRequest {
                group_id: "g".to_owned(),
                member_id: topic.to_owned(),
                instance_id: Some(format!("pod-{topic}")),
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec![topic.to_owned()]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            },
        };
        until(async || consumer.heartbeat().await).await;
        consumer
    }

    /// Returns whether it has a partition afterwards.
    async fn heartbeat(&mut self) -> bool {
        let response = self.client.call(1, &self.request).await;
        assert_eq!(response.error_code, 0);
        self.request.member_epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.request.topic_partitions = Some(assignment.topic_partitions);
        }
        self.request.topic_partitions != Some(Vec::new())
    }
}

#[tokio::test]
async fn a_skip_and_a_split_take_a_group_whose_rebalance_waits_for_a_silent_member() {
    for (verb, body, offset) in [
        ("skip", FIRST_RECORD, 1),
        ("split", r#"{"topic":"t","partition":0}"#, 0),
    ] {
        let kafka = kafka_with_records().await;
        let node = node(&kafka).await;
        enable(&node).await;
        let mut silent = Member::enter(&node, LIBRDKAFKA).await;
        silent.position().await;
        silent.commit(0).await;
        let mut next = LIBRDKAFKA.connect(&node).await;
        let mut request = join("g", "", "range", subscription("t"));
        request.member_id = next.call(5, &request).await.member_id;
        let command = async {
            until(async || members_in(&kafka).await.len() == 2).await;
            post(&node, verb, body).await
        };
        let (_, response) = tokio::join!(next.call(5, &request), command);
        assert_eq!(parts(&response).0, 200, "{response}");
        assert_eq!(custody(&node).await.state, "held");
        until(async || committed(&kafka).await.0 == offset).await;
    }
}

#[tokio::test]
async fn a_skip_names_the_crashed_owner_and_stops_no_other_member_until_that_is_gone() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    enable(&node).await;
    let mut crashed = Consumer::enter(&node, "t").await.request;
    let mut healthy = Consumer::enter(&node, "u").await;
    let has_response = Cell::new(false);
    let skipping = async {
        let response = post(&node, "skip", FIRST_RECORD).await;
        has_response.set(true);
        response
    };
    // The loop ends between heartbeats. A cancelled one would leave its response on the connection.
    let working = async {
        while !has_response.get() {
            assert!(
                healthy.heartbeat().await,
                "the healthy member has lost its partition"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let (pending, ()) = tokio::join!(skipping, working);
    assert!(
        pending.contains("retry-after") && pending.contains("pod-t") && !pending.contains("pod-u"),
        "{pending}"
    );

    // As at the end of its session, the node sees no request.
    crashed.member_epoch = -1;
    assert_eq!(kafka.client().await.call(1, &crashed).await.error_code, 0);
    let revoking = until(async || {
        healthy.heartbeat().await;
        custody(&node).await.state == "held"
    });
    let (response, ()) = tokio::join!(post(&node, "skip", FIRST_RECORD), revoking);
    assert_eq!(parts(&response).0, 200, "{response}");
    until(async || committed(&kafka).await.0 == 1).await;
}

#[tokio::test]
async fn a_suspension_names_a_dead_static_member_and_one_of_the_other_protocol() {
    let kafka = kafka_with_records().await;
    let node = node(&kafka).await;
    drop(Consumer::enter(&node, "u").await);
    let classic = Member::enter(&node, LIBRDKAFKA).await;
    post(&node, "suspend", "{}").await;
    let other_protocol = format!("member {} uses the classic one", classic.joined.member_id);
    until(async || {
        let brakes = http_get(node.http_address().unwrap(), "/api/v1/groups/g/brakes").await;
        brakes.contains(&other_protocol) && brakes.contains(r#"pod-u\") has no connection"#)
    })
    .await;
}
