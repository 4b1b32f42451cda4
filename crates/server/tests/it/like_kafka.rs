//! Requests that a single Kafka node accepts or rejects in a way that clients rely on. Expected codes are Kafka 4.3's.

use anabranch_core::node::OFFSETS_TOPIC;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use crate::common::*;

async fn list_offset(client: &mut Client, topic: &str, replica_id: i32, timestamp: i64) -> (i16, i64) {
    let request = ListOffsetsRequest {
        replica_id,
        ..request::list_offsets(topic, timestamp)
    };
    let found = client
        .call(11, &request)
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    (found.error_code, found.offset)
}

async fn commit_by_id(client: &mut Client, topic_id: [u8; 16]) -> i16 {
    let request = OffsetCommitRequest {
        group_id: "g".to_owned(),
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            topic_id,
            partitions: vec![offset_commit::OffsetCommitRequestPartition {
                committed_offset: 7,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let topic = client.call(10, &request).await.topics.remove(0);
    assert_eq!(topic.topic_id, topic_id);
    topic.partitions[0].error_code
}

/// Returns the ids and committed offsets of all topics of the group.
async fn committed(client: &mut Client) -> Vec<([u8; 16], i64)> {
    let request = OffsetFetchRequest {
        groups: vec![offset_fetch::OffsetFetchRequestGroup {
            group_id: "g".to_owned(),
            topics: None,
            ..Default::default()
        }],
        ..Default::default()
    };
    let topics = client.call(10, &request).await.groups.remove(0).topics;
    topics
        .iter()
        .map(|topic| (topic.topic_id, topic.partitions[0].committed_offset))
        .collect()
}

/// Looks for a group coordinator, and returns the topics that Metadata then marks as internal.
async fn internal_topics(client: &mut Client) -> Vec<metadata::MetadataResponseTopic> {
    assert_eq!(
        client
            .call(3, &FindCoordinatorRequest::default())
            .await
            .error_code,
        0
    );
    let all = request::all_metadata();
    let mut topics = client.call(12, &all).await.topics;
    topics.retain(|topic| topic.is_internal);
    topics
}

#[tokio::test]
async fn offsets_are_listed_whatever_the_replica_id() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, batch(&["a", "b"])).await;
    for replica_id in [-2, -1, 0, 1] {
        assert_eq!(list_offset(&mut client, "t", replica_id, -1).await, (0, 2));
        let request = OffsetForLeaderEpochRequest {
            replica_id,
            ..request::end_of_epoch(0, -1)
        };
        assert_eq!(
            client.call(4, &request).await.topics[0].partitions[0].end_offset,
            2
        );
    }
    assert_eq!(
        list_offset(&mut client, "t", -1, -6).await,
        (0, -1),
        "nothing waits for an upload"
    );
}

#[tokio::test]
async fn offsets_are_committed_and_fetched_by_topic_id() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let id = client.create_topic("t", 1, &[]).await;
    assert_eq!(commit_by_id(&mut client, id).await, 0);
    assert_eq!(
        commit_by_id(&mut client, [9; 16]).await,
        ErrorCode::UnknownTopicId.code()
    );
    assert_eq!(committed(&mut client).await, [(id, 7)]);
}

#[tokio::test]
async fn the_offsets_topic_is_internal_empty_and_closed_to_writes() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    let found = internal_topics(&mut client).await;
    assert_eq!((found.len(), found[0].name.as_deref()), (1, Some(OFFSETS_TOPIC)));
    assert!(
        client
            .call(0, &DescribeTopicPartitionsRequest::default())
            .await
            .topics[0]
            .is_internal
    );
    assert_eq!(list_offset(&mut client, OFFSETS_TOPIC, -1, -1).await, (0, 0));
    let data = client.fetch(OFFSETS_TOPIC, 0, 0, 0).await;
    assert_eq!((data.error_code, data.high_watermark), (0, 0));

    let invalid = ErrorCode::InvalidTopicException.code();
    assert_eq!(
        client.produce(OFFSETS_TOPIC, 0, batch(&["x"])).await.error_code,
        invalid
    );
    let truncate = request::delete_records(OFFSETS_TOPIC, 0);
    assert_eq!(
        client.call(2, &truncate).await.topics[0].partitions[0].error_code,
        invalid
    );
    let again = client.call(7, &create_topic(OFFSETS_TOPIC, 1, &[])).await;
    assert_eq!(again.topics[0].error_code, ErrorCode::TopicAlreadyExists.code());

    for path in ["/api/v1/overview", "/metrics"] {
        let page = http_get(server.http(), path).await;
        assert!(parts(&page).0 == 200 && !page.contains(OFFSETS_TOPIC), "{page}");
    }
}

#[tokio::test]
async fn deleting_the_offsets_topic_loses_no_offset() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let before = internal_topics(&mut client).await[0].topic_id;
    let id = client.create_topic("t", 1, &[]).await;
    commit_by_id(&mut client, id).await;
    let delete = request::delete_topic(OFFSETS_TOPIC);
    assert_eq!(client.call(5, &delete).await.responses[0].error_code, 0);
    assert_ne!(internal_topics(&mut client).await[0].topic_id, before);
    assert_eq!(committed(&mut client).await, [(id, 7)]);
}

#[tokio::test]
async fn a_cursor_outside_the_requested_topics_is_invalid() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    for (topic, partition_index, error_code) in [("t", 0, 0), ("a", 0, 42), ("t", -1, 42)] {
        let request = DescribeTopicPartitionsRequest {
            topics: vec![describe_topic_partitions::TopicRequest { name: "t".to_owned() }],
            cursor: Some(describe_topic_partitions::Cursor {
                topic_name: topic.to_owned(),
                partition_index,
            }),
            ..Default::default()
        };
        assert_eq!(client.call(0, &request).await.topics[0].error_code, error_code);
    }
}

#[tokio::test]
async fn a_partition_can_be_moved_only_to_where_it_is() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let here = client
        .call(5, &DescribeLogDirsRequest::default())
        .await
        .results
        .remove(0)
        .log_dir;
    for (path, expected) in [(here, [0, 9]), ("/elsewhere".to_owned(), [57, 57])] {
        let topics = vec![alter_replica_log_dirs::AlterReplicaLogDirTopic {
            name: "t".to_owned(),
            partitions: vec![0, 1],
        }];
        let dirs = vec![alter_replica_log_dirs::AlterReplicaLogDir { path, topics }];
        let result = client
            .call(2, &AlterReplicaLogDirsRequest { dirs })
            .await
            .results
            .remove(0);
        let codes: Vec<_> = result.partitions.iter().map(|one| one.error_code).collect();
        assert_eq!(codes, expected);
    }
}

#[tokio::test]
async fn the_quorum_is_this_broker() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let topic = |name: &str| describe_quorum::DescribeQuorumRequestTopic {
        topic_name: name.to_owned(),
        partitions: vec![Default::default()],
    };
    let topics = vec![topic("__cluster_metadata"), topic("t")];
    for version in 0..=2 {
        let response = client
            .call(
                version,
                &DescribeQuorumRequest {
                    topics: topics.clone(),
                },
            )
            .await;
        let quorum = &response.topics[0].partitions[0];
        assert_eq!(
            (
                quorum.error_code,
                quorum.leader_id,
                quorum.current_voters[0].replica_id
            ),
            (0, 1, 1)
        );
        assert_eq!(response.topics[1].partitions[0].error_code, 3);
    }
}

#[tokio::test]
async fn an_api_that_is_not_served_does_not_cost_the_connection() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let handshake = client.call(1, &SaslHandshakeRequest::default()).await;
    assert_eq!(handshake.error_code, ErrorCode::IllegalSaslState.code());
    let push = client.call(0, &PushTelemetryRequest::default()).await;
    assert_eq!(push.error_code, ErrorCode::UnsupportedVersion.code());
    let served = client.call(0, &ApiVersionsRequest::default()).await.api_keys;
    assert!(served.iter().all(|api| api.api_key != 72));
}

#[tokio::test]
async fn a_subscription_pattern_has_the_syntax_of_re2() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let id = client.create_topic("a.Orders", 1, &[]).await;
    client.create_topic("abOrders", 1, &[]).await;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_regex: Some(r"\Qa.\E\pL+".to_owned()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let assigned = client
        .call(1, &request)
        .await
        .assignment
        .unwrap()
        .topic_partitions;
    assert_eq!(
        assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(),
        [id]
    );
}
