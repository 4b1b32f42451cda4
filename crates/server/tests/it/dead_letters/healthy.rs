//! A dead-letter topic does no harm to a group whose members do not fail.

use std::time::Duration;

use anabranch_core::group::protocol::{Subscription, encode_subscription};
use anabranch_wire::msg::{ConsumerGroupHeartbeatRequest, JoinGroupRequest, join_group};

use super::*;

async fn run_jobs(server: &impl Endpoint) {
    prepare(server.endpoint(), "dlq.t").await;
    for start in [0, 5, 10, 15] {
        let mut member = Member::enter(server, LIBRDKAFKA).await;
        member.follow().await;
        assert_eq!(
            fetched_within(&mut member.client, start, FETCH_WAIT_MS)
                .await
                .len() as i64,
            RECORDS - start
        );
        member.commit(start + 5).await;
        member.client.call(1, &request::leave(&member.joined)).await;
    }
}

#[tokio::test]
async fn a_job_that_commits_and_closes_has_not_failed() {
    run_jobs(&TestServer::start().await).await;
    let kafka = upstream::kafka().await;
    run_jobs(&upstream::node(&kafka).await).await;
}

#[tokio::test]
async fn a_member_that_has_paused_at_its_record_has_not_failed() {
    let server = TestServer::with_http().await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    admin.call(8, &request::commit("g", 0, RECORDS - 1)).await;
    for _ in 0..2 {
        let mut member = Member::enter(&server, LIBRDKAFKA).await;
        member.follow().await;
        assert_eq!(fetched(&mut member.client, RECORDS - 1).await, [RECORDS - 1]);
        server.advance_clock(Duration::from_millis(1_200));
        member.client.call(1, &request::leave(&member.joined)).await;
    }
    let health = http_get(server.http(), "/api/v1/groups/g/health").await;
    assert!(
        health.contains("summary") && !health.contains("suspects"),
        "{health}"
    );
}

async fn subscribe_to_letters(server: &impl Endpoint) {
    let mut admin = prepare(server.endpoint(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    let mut join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::JoinGroupRequestProtocol {
            name: "own".into(),
            metadata: encode_subscription(["dlq.t", "t"].into_iter()),
        }],
        ..Default::default()
    };
    join.member_id = admin.call(5, &join).await.member_id;
    let joined = admin.call(5, &join).await;
    assert_eq!(
        Subscription::parse(&joined.members[0].metadata).unwrap().topics,
        ["t"]
    );
    admin.call(1, &request::leave(&joined)).await;

    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_regex: Some(".*t".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut assigned = Vec::new();
    until(async || {
        let assignment = admin.call(1, &heartbeat).await.assignment;
        assigned = assignment.unwrap_or_default().topic_partitions;
        !assigned.is_empty()
    })
    .await;
    assert_eq!(assigned.len(), 1, "{assigned:?}");
}

#[tokio::test]
async fn a_pattern_does_not_bring_a_group_its_own_letters() {
    subscribe_to_letters(&TestServer::start().await).await;
    let kafka = upstream::kafka().await;
    subscribe_to_letters(&upstream::node(&kafka).await).await;
}
