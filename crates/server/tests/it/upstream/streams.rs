//! Groups of the streams protocol (KIP-1071) through a node.

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use anabranch_wire::msg::*;

use super::brakes::post;
use super::groups::{committed, leave};
use super::link::Link;
use super::passage::{self, custody, held_member, take};
use super::spread::{coordinator, get, port, start_spreading};
use super::*;
use crate::common::group::*;
use crate::divided::divided_unevenly;

/// Returns the join of a member of group `g` that reads topic `t`, and has these changelogs.
pub(crate) fn streams_join(changelogs: &[&str]) -> StreamsGroupHeartbeatRequest {
    let changelogs = changelogs.iter().map(|name| TopicInfo {
        name: (*name).to_owned(),
        ..Default::default()
    });
    let subtopologies = vec![Subtopology {
        source_topics: vec!["t".to_owned()],
        state_changelog_topics: changelogs.collect(),
        ..Default::default()
    }];
    StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        task_offsets: Some(Vec::new()),
        task_end_offsets: Some(Vec::new()),
        topology: Some(Topology {
            epoch: 0,
            subtopologies,
        }),
        ..heartbeat(0)
    }
}

pub(crate) fn heartbeat(member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "thread-1".to_owned(),
        member_epoch,
        ..Default::default()
    }
}

pub(crate) fn describe() -> StreamsGroupDescribeRequest {
    StreamsGroupDescribeRequest {
        group_ids: vec!["g".to_owned()],
        ..Default::default()
    }
}

async fn start() -> (Link, Node) {
    let link = Link::start().await;
    link.set(|faults| faults.has_streams_groups = true);
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    link.kafka.client().await.produce("t", 0, numbered(0..100)).await;
    let node = link.node().await;
    (link, node)
}

/// Returns the connection of a new member, and its epoch.
async fn enter(node: &Node) -> (Client, i32) {
    let mut member = client(node).await;
    let joined = member.call_coordinator(1, &streams_join(&[])).await;
    assert_eq!(joined.error_code, 0, "{joined:?}");
    (member, joined.member_epoch)
}

async fn commit(member: &mut Client, epoch: i32, offset: i64) -> i16 {
    let commit = OffsetCommitRequest {
        member_id: "thread-1".to_owned(),
        generation_id_or_member_epoch: epoch,
        ..request::commit("g", 0, offset)
    };
    member.call_coordinator(9, &commit).await.topics[0].partitions[0].error_code
}

/// Checks that a response has this error, and a message with these words.
fn assert_rejected(response: &StreamsGroupHeartbeatResponse, error: ErrorCode, words: &str) {
    let message = response.error_message.as_deref().unwrap_or_default();
    assert!(
        response.error_code == error.code() && message.contains(words),
        "{response:?}"
    );
}

async fn listed(node: &Node, group_type: &str) -> Vec<String> {
    let request = ListGroupsRequest {
        types_filter: vec![group_type.to_owned()],
        ..Default::default()
    };
    let groups = client(node).await.call(5, &request).await.groups;
    groups.into_iter().map(|group| group.group_id).collect()
}

#[tokio::test]
async fn a_streams_group_commits_in_kafka_and_is_listed_and_described() {
    const LAG: &str = "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"}";
    let (link, node) = start().await;
    let (mut member, epoch) = enter(&node).await;
    assert_eq!(commit(&mut member, epoch, 30).await, 0);
    assert_eq!(committed(&link.kafka).await.0, 30);
    assert_eq!(
        commit(&mut member, epoch + 1, 40).await,
        ErrorCode::StaleMemberEpoch.code()
    );
    assert_eq!(listed(&node, "streams").await, ["g"]);
    assert_eq!(listed(&node, "classic").await, [""; 0]);
    // The poll that brings the offset has compared the members with Kafka's.
    until(async || {
        assert_eq!(member.call_coordinator(1, &heartbeat(epoch)).await.error_code, 0);
        find_metric(&node, LAG).await == Some(70.0)
    })
    .await;
    assert_eq!(custody(&node).await.direct_members, 0);
    let described = member.call(1, &describe()).await;
    assert_eq!(described.groups[0].members[0].member_id, "thread-1");

    assert_eq!(member.call_coordinator(1, &heartbeat(-1)).await.error_code, 0);
    assert_eq!(member.call(1, &describe()).await.groups[0].members, []);
    until(async || custody(&node).await.state == "free").await;
}

#[tokio::test]
async fn a_streams_group_is_neither_taken_nor_braked() {
    let (_link, node) = start().await;
    let (mut member, epoch) = enter(&node).await;
    for response in [
        take(&node).await,
        post(&node, "suspend", "{}").await,
        post(&node, "limit", r#"{"records_per_second":5}"#).await,
    ] {
        assert!(response.contains("it has group.protocol=streams"), "{response}");
    }
    let health = get(&node, "groups/g/health").await;
    assert!(
        health["summary"]
            .as_str()
            .unwrap()
            .ends_with("so it is never split."),
        "{health}"
    );
    assert_eq!(custody(&node).await.state, "passed");
    assert_eq!(commit(&mut member, epoch, 30).await, 0);
}

#[tokio::test]
async fn a_streams_member_keeps_its_epoch_at_the_next_node() {
    let (link, node) = start().await;
    let (_member, epoch) = enter(&node).await;
    node.shutdown().await;
    let next = link.node().await;
    let mut member = client(&next).await;
    assert_eq!(commit(&mut member, epoch, 30).await, 0);
    let response = member.call_coordinator(1, &heartbeat(epoch)).await;
    assert_eq!((response.error_code, response.member_epoch), (0, epoch));
}

#[tokio::test]
async fn only_one_of_two_nodes_coordinates_a_streams_group() {
    let link = Link::start().await;
    link.set(|faults| faults.has_streams_groups = true);
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    let start = async || {
        start_spreading(node_config(), in_front_of(link.address))
            .await
            .unwrap()
    };
    let first = start().await;
    let second = start().await;
    let mut joined = None;
    until(async || {
        let found = coordinator(&first).await;
        let [own, other] = if found == port(&first) {
            [&first, &second]
        } else {
            [&second, &first]
        };
        let response = client(own).await.call(1, &streams_join(&[])).await;
        joined = Some((other, response.member_epoch));
        response.error_code == 0
    })
    .await;
    let (other, epoch) = joined.unwrap();
    until(async || {
        let mut stray = client(other).await;
        let errors = [
            stray.call(1, &heartbeat(epoch)).await.error_code,
            stray.call(1, &describe()).await.groups[0].error_code,
        ];
        errors == [ErrorCode::NotCoordinator.code(); 2]
    })
    .await;
}

#[tokio::test]
async fn a_group_changes_its_protocol_before_the_node_has_seen_its_last_member_go() {
    let (link, node) = start().await;
    let mut direct = link.kafka.client().await;
    let consumer = Member::enter(&node, LIBRDKAFKA).await;
    direct
        .call_coordinator(1, &request::leave(&consumer.joined))
        .await;
    let (mut member, epoch) = enter(&node).await;
    assert_eq!(commit(&mut member, epoch, 30).await, 0);
    assert_eq!(listed(&node, "streams").await, ["g"]);

    let leave = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "thread-1".to_owned(),
        member_epoch: -1,
        ..Default::default()
    };
    assert_eq!(direct.call(1, &leave).await.error_code, 0);
    let mut consumer = Member::enter(&node, LIBRDKAFKA).await;
    assert_eq!(consumer.position().await, Some(30));
    consumer.commit(40).await;
    assert_eq!(listed(&node, "streams").await, [""; 0]);
    assert_eq!(listed(&node, "classic").await, ["g"]);
}

#[tokio::test]
async fn a_held_group_admits_no_streams_member_until_it_is_given_back() {
    let (_link, node) = start().await;
    let consumer = held_member(&node).await;
    let mut member = client(&node).await;
    let response = member.call_coordinator(1, &streams_join(&[])).await;
    assert_rejected(
        &response,
        ErrorCode::GroupIdNotFound,
        "members of another protocol",
    );

    post(&node, "suspend", "{}").await;
    leave(consumer).await;
    let response = member.call(1, &streams_join(&[])).await;
    assert_rejected(&response, ErrorCode::CoordinatorLoadInProgress, "is suspended");

    post(&node, "continue", "{}").await;
    enter(&node).await;
}

#[tokio::test]
async fn a_streams_member_does_not_repeat_the_records_of_a_split_unasked() {
    let link = Link::start().await;
    link.set(|faults| faults.has_streams_groups = true);
    let node = link.node().await;
    for (consumer, _) in divided_unevenly(&node).await {
        leave(consumer).await;
    }
    let response = client(&node).await.call_coordinator(1, &streams_join(&[])).await;
    assert_rejected(&response, ErrorCode::GroupIdNotFound, "group release --force");
    post(&node, "release", r#"{"force":true}"#).await;
    enter(&node).await;
}

#[tokio::test]
async fn a_streams_member_leaves_the_lock_of_a_share_group_alone() {
    let (_link, node) = start().await;
    let share_join = ShareGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        ..Default::default()
    };
    let mut member = client(&node).await;
    until(async || member.call(1, &share_join).await.error_code == 0).await;
    let response = member.call(1, &streams_join(&[])).await;
    assert_rejected(&response, ErrorCode::GroupIdNotFound, "is a share group");
}

#[tokio::test]
async fn a_broker_without_the_streams_protocol_names_the_remedy() {
    let (link, node) = passage::start().await;
    for (mut member, is_advertised) in [(link.kafka.client().await, false), (client(&node).await, true)] {
        let keys = member.call(0, &ApiVersionsRequest::default()).await.api_keys;
        let has_key = keys
            .iter()
            .any(|api| api.api_key == ApiKey::StreamsGroupHeartbeat.number());
        assert_eq!(has_key, is_advertised);
        let response = member.call_coordinator(1, &streams_join(&[])).await;
        assert_rejected(
            &response,
            ErrorCode::UnsupportedVersion,
            "set group.protocol=classic",
        );
        let update = StreamsGroupTopologyDescriptionUpdateRequest {
            group_id: "g".to_owned(),
            ..Default::default()
        };
        let errors = [
            member.call(1, &describe()).await.groups[0].error_code,
            member.call(0, &update).await.error_code,
        ];
        assert_eq!(errors, [ErrorCode::UnsupportedVersion.code(); 2]);
    }
}
