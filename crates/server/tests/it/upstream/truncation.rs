//! Leader elections in Kafka, with and without a loss of records.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::groups::{committed, leave};
use super::link::{Election, Link};
use super::passage::held_member;
use super::*;
use crate::common::group::*;
use crate::divided::{listed, split_backlog};

/// The value of the first record that a new leader writes.
const NEW: i64 = 100_000;

/// Writes 4,000 records to `t`. Returns the election of a replica that has `kept` of them, and then 4,000 others.
async fn prepare(kept: i64) -> (Link, Node, Election) {
    let link = Link::start().await;
    let mut direct = link.kafka.client().await;
    let election = Election {
        topic_id: direct.create_topic("t", 1, &[]).await,
        replica_id: direct.create_topic("replica", 1, &[]).await,
        epoch_end: kept,
    };
    for (topic, numbers) in [
        ("t", 0..4_000),
        ("replica", 0..kept),
        ("replica", NEW..NEW + 4_000),
    ] {
        for first in numbers.step_by(500) {
            direct.produce(topic, 0, numbered(first..first + 500)).await;
        }
    }
    let node = link.node().await;
    (link, node, election)
}

/// Returns when the node has seen the election.
async fn elect(link: &Link, node: &Node, election: Election) {
    link.set(|faults| faults.election = Some(election));
    until(async || listed(&mut client(node).await, -1, -1).await.1 == election.epoch_end + 4_000).await;
}

async fn first_value(client: &mut Client, offset: i64) -> i64 {
    values(&client.fetch("t", 0, offset, 15_000).await)[0]
        .parse()
        .unwrap()
}

async fn is_removed(member: &mut Member) -> bool {
    let request = request::heartbeat(&member.joined);
    member.client.call(3, &request).await.error_code == ErrorCode::UnknownMemberId.code()
}

#[tokio::test]
async fn a_group_that_was_away_gets_the_records_that_replace_lost_ones() {
    let (link, node, election) = prepare(1_000).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    assert_eq!(first_value(&mut member.client, 1_000).await, 1_000);
    member.commit(4_000).await;
    leave(member).await;
    until_group_is_empty(&link.kafka).await;
    elect(&link, &node, election).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    assert_eq!(first_value(&mut member.client, 1_000).await, NEW);
    assert_eq!(member.position().await, Some(1_000));
}

#[tokio::test]
async fn an_unsplit_group_goes_back_only_if_records_are_lost() {
    for (kept, commit) in [(4_000, 3_000), (1_000, 3_000), (1_000, 500)] {
        let (link, node, election) = prepare(kept).await;
        let mut member = held_member(&node).await;
        first_value(&mut member.client, 0).await;
        member.commit(commit).await;
        elect(&link, &node, election).await;
        assert_eq!(is_removed(&mut member).await, kept < 4_000);
        until(async || committed(&link.kafka).await.0 == commit.min(kept)).await;
    }
}

#[tokio::test]
async fn a_loss_ends_a_split_and_no_later_slice_has_a_lost_record() {
    let (link, node, election) = prepare(0).await;
    let mut members = split_backlog(&node, LIBRDKAFKA).await;
    for (member, at) in &mut members {
        assert!(first_value(&mut member.client, at.to_wire()).await < NEW);
    }
    elect(&link, &node, election).await;
    for (mut member, _) in members {
        assert!(is_removed(&mut member).await);
    }
    assert_eq!(committed(&node).await, (0, String::new()));
    let deletion = DeleteGroupsRequest {
        groups_names: vec!["g".to_owned()],
    };
    // A tool must retry while the removed members may join again.
    until(async || client(&node).await.call(2, &deletion).await.results[0].error_code == 0).await;
    for (mut member, at) in split_backlog(&node, LIBRDKAFKA).await {
        assert!(first_value(&mut member.client, at.to_wire()).await >= NEW);
    }
}

#[tokio::test]
async fn a_new_owner_finds_a_loss_from_before_its_takeover() {
    let (link, node, election) = prepare(1_000).await;
    held_member(&node).await.commit(3_000).await;
    until(async || committed(&link.kafka).await.0 == 3_000).await;
    node.shutdown().await;
    link.set(|faults| faults.election = Some(election));
    let _successor = link.node().await;
    until(async || committed(&link.kafka).await.0 == 1_000).await;
}

#[tokio::test]
async fn a_share_group_goes_back_only_if_records_are_lost_with_or_without_an_owner() {
    use crate::share::consumer::{ACCEPT, Consumer, configure};
    for (kept, has_owner) in [(500, true), (500, false), (4_000, false)] {
        let (link, mut node, election) = prepare(kept).await;
        configure(&mut client(&node).await, "share.auto.offset.reset", "earliest").await;
        let mut member = Consumer::join(node.endpoint(), "1").await;
        let mut taken = 0;
        while taken < 800 {
            taken += member.take(800 - taken).await.len() as i32;
        }
        assert_eq!(member.acknowledge(&[(0, 799, &[ACCEPT])]).await, 0);
        if has_owner {
            elect(&link, &node, election).await;
        } else {
            node.shutdown().await;
            link.set(|faults| faults.election = Some(election));
            node = link.node().await;
        }
        assert_eq!(
            Consumer::join(node.endpoint(), "2").await.take(1).await,
            [(kept.min(800), 1)]
        );
    }
}

#[tokio::test]
async fn a_passed_member_joins_again_and_resumes_at_the_first_lost_offset() {
    for is_unseen in [false, true] {
        let (link, mut node, election) = prepare(1_000).await;
        let mut member = Member::enter(&node, LIBRDKAFKA).await;
        first_value(&mut member.client, 0).await;
        member.commit(3_000).await;
        if is_unseen {
            node.shutdown().await;
            link.set(|faults| faults.election = Some(election));
            node = link.node().await;
            member.client = LIBRDKAFKA.connect(&node).await;
        }
        elect(&link, &node, election).await;
        let heartbeat = request::heartbeat(&member.joined);
        assert_eq!(
            member.client.call(3, &heartbeat).await.error_code,
            ErrorCode::IllegalGeneration.code()
        );
        member.join().await;
        assert_eq!(member.position().await, Some(1_000));
    }
}
