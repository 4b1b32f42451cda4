//! The offsets that Kafka has when a group is given back, and those that the node takes from it.

use std::sync::atomic::{AtomicUsize, Ordering};

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::groups::{committed, leave};
use super::link::Link;
use super::passage::held_member;
use super::*;
use crate::common::group::*;
use crate::divided::divided_unevenly;

/// Commits in `t-0` as a member, or as a tool.
async fn commit(at: &impl Endpoint, member: Option<&Member>, offset: i64, metadata: &str) {
    assert_eq!(try_commit(at, member, offset, metadata).await, 0);
}

/// Returns the error code of such a commit.
async fn try_commit(at: &impl Endpoint, member: Option<&Member>, offset: i64, metadata: &str) -> i16 {
    let partitions = vec![offset_commit::OffsetCommitRequestPartition {
        committed_offset: offset,
        committed_metadata: Some(metadata.to_owned()),
        ..Default::default()
    }];
    let request = OffsetCommitRequest {
        group_id: "g".to_owned(),
        generation_id_or_member_epoch: member.map_or(-1, |member| member.joined.generation_id),
        member_id: member
            .map(|member| member.joined.member_id.clone())
            .unwrap_or_default(),
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            name: "t".to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = Client::connect(at.endpoint()).await.call(7, &request).await;
    response.topics[0].partitions[0].error_code
}

/// Returns a node with one member of a group that is at offset 40 in Kafka.
async fn held(link: &Link) -> (Node, Member) {
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    commit(&link.kafka, None, 40, "").await;
    let node = link.node().await;
    let member = held_member(&node).await;
    (node, member)
}

/// Has a member commit and leave. Returns what Kafka has when the group is free.
async fn given_back(link: &Link, offset: i64) -> (i64, String) {
    let (node, member) = held(link).await;
    commit(&node, Some(&member), offset, "note").await;
    leave(member).await;
    until_group_is_empty(&link.kafka).await;
    committed(&link.kafka).await
}

/// A group that loses its lock goes on from Kafka's offset, and would skip records if that were missing or ahead.
#[tokio::test]
async fn a_first_commit_and_one_that_goes_back_are_acknowledged_only_when_kafka_has_them() {
    let link = Link::start().await;
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    let node = link.node().await;
    let member = held_member(&node).await;
    for offset in [70, 20] {
        link.set(|faults| faults.commit_error = Some(|_| Some(ErrorCode::CoordinatorLoadInProgress)));
        let error = try_commit(&node, Some(&member), offset, "").await;
        assert_eq!(error, ErrorCode::CoordinatorNotAvailable.code(), "{offset}");
        link.set(|faults| faults.commit_error = None);
        until(async || try_commit(&node, Some(&member), offset, "").await == 0).await;
        assert_eq!(committed(&link.kafka).await.0, offset);
    }
    link.set(|faults| faults.commit_error = Some(|_| Some(ErrorCode::CoordinatorLoadInProgress)));
    commit(&node, Some(&member), 30, "").await;
}

#[tokio::test]
async fn a_negative_offset_reaches_kafka() {
    let (none, earliest) = (Link::start().await, Link::start().await);
    let (none, earliest) = tokio::join!(given_back(&none, -1), given_back(&earliest, -2));
    assert_eq!((none.0, earliest.0), (-1, -2));
}

#[tokio::test]
async fn a_group_is_given_back_although_kafka_rejects_its_last_commit() {
    let (denied, unexpected) = (Link::start().await, Link::start().await);
    denied.set(|faults| faults.commit_error = Some(|_| Some(ErrorCode::TopicAuthorizationFailed)));
    unexpected.set(|faults| faults.commit_error = Some(|_| Some(ErrorCode::PolicyViolation)));
    let (denied, unexpected) = tokio::join!(given_back(&denied, 70), given_back(&unexpected, 70));
    assert_eq!((denied.0, unexpected.0), (40, 40));
}

#[tokio::test]
async fn an_offset_reaches_kafka_without_metadata_that_is_too_large() {
    let link = Link::start().await;
    link.set(|faults| {
        faults.commit_error = Some(|one| {
            (one.committed_metadata.as_deref() != Some("")).then_some(ErrorCode::OffsetMetadataTooLarge)
        });
    });
    assert_eq!(given_back(&link, 70).await, (70, String::new()));
}

/// Kafka's retention counts from the last commit that it has got.
#[tokio::test]
async fn a_commit_that_changes_no_offset_reaches_kafka() {
    static COMMITS: AtomicUsize = AtomicUsize::new(0);
    let link = Link::start().await;
    let (_node, mut member) = held(&link).await;
    member.commit(70).await;
    until(async || committed(&link.kafka).await.0 == 70).await;
    link.set(|faults| {
        faults.commit_error = Some(|_| {
            COMMITS.fetch_add(1, Ordering::Relaxed);
            None
        });
    });
    until(async || {
        member.commit(70).await;
        COMMITS.load(Ordering::Relaxed) >= 2
    })
    .await;
}

#[tokio::test]
async fn a_node_that_stops_commits_the_last_offsets() {
    let link = Link::start().await;
    let (node, mut member) = held(&link).await;
    member.commit(70).await;
    node.shutdown().await;
    until(async || committed(&link.kafka).await.0 == 70).await;
}

#[tokio::test]
async fn a_reset_that_keeps_the_metadata_ends_the_split() {
    let bare = Some("anabranch:default:0");
    for (offset, metadata) in [(700, None), (700, bare), (0, bare)] {
        let kafka = kafka().await;
        let node = node(&kafka).await;
        for (member, _) in divided_unevenly(&node).await {
            leave(member).await;
        }
        let (_, mark) = committed(&node).await;
        commit(&kafka, None, offset, metadata.unwrap_or(&mark)).await;
        let mut member = Member::enter(&node, LIBRDKAFKA).await;
        if offset == 0 {
            // Nothing was reset: the node still has its cursor, and commits it.
            until(async || committed(&kafka).await.1 != "anabranch:default:0").await;
        } else {
            assert_eq!(member.position().await, Some(offset));
        }
    }
}
