//! What Kafka has of a node's share group: a placeholder, and the start offsets.

use anabranch_server::upstream::{Node, UpstreamConfig};

use super::*;

async fn mirrored(kafka: &TestServer, expected: i64) {
    let topics = vec![offset_fetch::OffsetFetchRequestTopic {
        name: "t".into(),
        partition_indexes: vec![0],
    }];
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(topics),
        ..Default::default()
    };
    until(async || {
        kafka.client().await.call(7, &request).await.topics[0].partitions[0].committed_offset == expected
    })
    .await;
}

/// Starts a node whose group is empty, and has finished the offsets 0 and 2 of four.
async fn begin(kafka: &TestServer) -> (Node, Client) {
    let node = upstream::node(kafka).await;
    let admin = prepare(node.endpoint(), "abcd", &[]).await;
    let mut member = Consumer::join(node.endpoint(), "1").await;
    member.take(3).await;
    member.acknowledge(&[(0, 2, &[ACCEPT, RELEASE, ACCEPT])]).await;
    member.leave().await;
    (node, admin)
}

async fn other_deployment(kafka: &TestServer) -> Node {
    let config = UpstreamConfig {
        name: "other".into(),
        ..upstream::in_front_of(kafka.address())
    };
    Node::start(upstream::node_config(), config).await.unwrap()
}

/// Does what the end of the placeholder's session does.
async fn unlock(kafka: &TestServer) {
    let mut direct = kafka.client().await;
    let mut found = direct
        .call(
            5,
            &DescribeGroupsRequest {
                groups: vec!["g".into()],
                ..Default::default()
            },
        )
        .await;
    let group_instance_id = found.groups[0].members.remove(0).group_instance_id;
    let members = vec![leave_group::MemberIdentity {
        group_instance_id,
        ..Default::default()
    }];
    let left = direct
        .call(
            5,
            &LeaveGroupRequest {
                group_id: "g".into(),
                members,
                ..Default::default()
            },
        )
        .await;
    assert_eq!(left.members[0].error_code, 0);
}

#[tokio::test]
async fn the_id_is_locked_and_the_start_offset_mirrored_until_the_group_is_deleted() {
    let kafka = upstream::kafka().await;
    let ((node, mut admin), mut direct) = (begin(&kafka).await, kafka.client().await);
    mirrored(&kafka, 1).await;
    assert_eq!(
        direct.call(1, &heartbeat("2", 0)).await.error_code,
        GroupIdNotFound.code()
    );
    assert_ne!(
        direct.call(8, &request::commit("g", 0, 4)).await.topics[0].partitions[0].error_code,
        0
    );
    let other = other_deployment(&kafka).await;
    let refusal = upstream::client(&other)
        .await
        .call(1, &heartbeat("2", 0))
        .await
        .error_message
        .unwrap();
    assert!(refusal.contains("in use at anabranch-"), "{refusal}");
    let topics = vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
    }];
    admin
        .call(
            0,
            &DeleteShareGroupOffsetsRequest {
                group_id: "g".into(),
                topics,
            },
        )
        .await;
    mirrored(&kafka, -1).await;
    admin.call(0, &reset(3)).await;
    mirrored(&kafka, 3).await;
    let delete = DeleteGroupsRequest {
        groups_names: vec!["g".into()],
    };
    assert_eq!(admin.call(2, &delete).await.results[0].error_code, 0);
    assert!(
        direct
            .call(4, &ListGroupsRequest::default())
            .await
            .groups
            .iter()
            .all(|one| one.group_id != "g")
    );
    assert_eq!(Consumer::join(node.endpoint(), "1").await.take(1).await, [(0, 1)]);
}

#[tokio::test]
async fn a_node_without_the_state_continues_at_the_mirrored_offset() {
    let kafka = upstream::kafka().await;
    begin(&kafka).await.0.shutdown().await;
    unlock(&kafka).await;
    let node = other_deployment(&kafka).await;
    assert_eq!(
        Consumer::join(node.endpoint(), "1").await.take(9).await,
        [(1, 1), (2, 1), (3, 1)]
    );
}

#[tokio::test]
async fn after_a_lapse_of_the_lock_only_a_commit_of_others_replaces_the_position() {
    for (commit, expected) in [(None, &[(1, 2), (3, 1)][..]), (Some(3), &[(3, 1)])] {
        let kafka = upstream::kafka().await;
        begin(&kafka).await.0.shutdown().await;
        unlock(&kafka).await;
        if let Some(offset) = commit {
            kafka
                .client()
                .await
                .call(8, &request::commit("g", 0, offset))
                .await;
        }
        let node = upstream::node(&kafka).await;
        until(async || node.owned_shards() == [0]).await;
        let (mut member, mut taken) = (Consumer::join(node.endpoint(), "1").await, Vec::new());
        while taken.last() != expected.last() {
            taken.extend(member.take(9).await);
        }
        assert_eq!(taken, expected);
    }
}

#[tokio::test]
async fn a_share_group_of_kafka_is_not_continued() {
    let kafka = upstream::kafka().await;
    prepare(kafka.address(), "a", &[]).await;
    Consumer::join(kafka.address(), "1").await.leave().await;
    let node = upstream::node(&kafka).await;
    let response = upstream::client(&node).await.call(1, &heartbeat("2", 0)).await;
    assert_eq!(response.error_code, GroupIdNotFound.code());
    assert!(
        response
            .error_message
            .unwrap()
            .contains("a share group of Kafka's own")
    );
}

#[tokio::test]
async fn a_dead_letter_has_the_time_of_kafkas_clock() {
    use upstream::clocks::{HOUR_MS, timestamps, wall_ms};
    // Kafka shows its time with each write to the topic that a node creates, and else in its quorum.
    for has_state_topic in [false, true] {
        let link = upstream::link::Link::start().await;
        link.set(|faults| faults.clock_ahead_ms = Some(-2 * HOUR_MS));
        if has_state_topic {
            let mut admin = link.kafka.client().await;
            admin.create_topic("_anabranch.default.state", 1, &[]).await;
        }
        let node = link.node().await;
        let mut admin = prepare(
            node.endpoint(),
            "a",
            &[("errors.deadletterqueue.topic.name", "dlq.t")],
        )
        .await;
        let enabled = [("errors.deadletterqueue.group.enable", "true")];
        admin.create_topic("dlq.t", 1, &enabled).await;
        let mut member = Consumer::join(node.endpoint(), "1").await;
        member.take(1).await;
        member.acknowledge(&[(0, 0, &[REJECT])]).await;
        until(async || position(&mut admin).await == Some((1, 0))).await;
        let age_ms = wall_ms() - timestamps(&link.kafka, "dlq.t").await[0];
        assert_eq!((age_ms + HOUR_MS / 2) / HOUR_MS, 2, "{age_ms}");
    }
}

#[tokio::test]
async fn the_settings_of_a_group_in_kafka_apply_wherever_they_were_sent() {
    const RESET: &str = "share.auto.offset.reset";
    for (at_node, first) in [(None, 0), (Some("latest"), 2)] {
        let kafka = upstream::kafka().await;
        let mut direct = kafka.client().await;
        direct.create_topic("t", 1, &[]).await;
        direct.produce("t", 0, keyed("ab")).await;
        assert_eq!(configure(&mut direct, RESET, "earliest").await, 0);
        let node = upstream::node(&kafka).await;
        let mut admin = upstream::client(&node).await;
        if let Some(value) = at_node {
            assert_eq!(configure(&mut admin, RESET, value).await, 0);
        }
        let mut member = Consumer::join(node.endpoint(), "1").await;
        let mut records = member.poll(1, 0).await;
        while position(&mut admin).await.is_none_or(|(start, _)| start < 0) {
            records = member.poll(1, 50).await;
        }
        direct.produce("t", 0, keyed("c")).await;
        if records.is_empty() {
            records = member.take(1).await;
        }
        assert_eq!(records, [(first, 1)]);
    }
}

#[tokio::test]
async fn a_new_owner_asks_kafka_for_the_settings_before_it_delivers() {
    let kafka = upstream::kafka().await;
    let (node, _) = begin(&kafka).await;
    node.shutdown().await;
    assert_eq!(
        configure(
            &mut kafka.client().await,
            "share.record.lock.duration.ms",
            "20000"
        )
        .await,
        0
    );
    let node = upstream::node(&kafka).await;
    let mut member = Consumer::join(node.endpoint(), "2").await;
    let response = member.call(&[], |request| request.max_records = 1).await;
    assert_eq!(response.acquisition_lock_timeout_ms, 20_000);
}

#[tokio::test]
async fn a_kafka_without_group_settings_serves_and_is_asked_again_after_its_upgrade() {
    let link = upstream::link::Link::start().await;
    let mut direct = link.kafka.client().await;
    direct.create_topic("t", 1, &[]).await;
    assert_eq!(
        configure(&mut direct, "share.record.lock.duration.ms", "20000").await,
        0
    );
    link.set(|faults| faults.has_no_group_settings = true);
    let node = link.node().await;
    for (id, lock_ms) in [("1", 30_000), ("2", 20_000)] {
        let mut member = Consumer::join(node.endpoint(), id).await;
        let response = member.call(&[], |request| request.max_records = 1).await;
        assert_eq!(response.acquisition_lock_timeout_ms, lock_ms);
        link.set(|faults| faults.has_no_group_settings = false);
    }
}
