//! Members that commit their old offsets again after the reset of a suspended group.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::common::group::*;
use crate::common::*;
use crate::share::consumer::configure;
use crate::upstream::spread::{leaders, spreading};
use crate::upstream::{kafka, node};

async fn write_records(server: &TestServer) {
    server.client().await.create_topic("t", 1, &[]).await;
    server.client().await.produce("t", 0, numbered(0..100)).await;
}

async fn post(http: SocketAddr, verb: &str) {
    let response = http_post(http, &format!("/api/v1/groups/g/{verb}"), "{}").await;
    assert_eq!(parts(&response).0, 200, "{response}");
}

async fn suspend(member: &mut Member, http: SocketAddr) {
    post(http, "suspend").await;
    until(async || {
        member.follow().await;
        http_get(http, "/api/v1/groups/g/brakes")
            .await
            .contains(r#""stopped":true"#)
    })
    .await;
}

/// Returns the member of a suspended group with the mode `off` that was reset from one offset to another.
async fn reset(server: &impl Endpoint, http: SocketAddr, from: i64, to: i64) -> Member {
    let mut tool = Client::connect(server.endpoint()).await;
    assert_eq!(configure(&mut tool, "elastic.mode", "off").await, 0);
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.commit(from).await;
    suspend(&mut member, http).await;
    let response = tool.call(7, &request::commit("g", 0, to)).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    member
}

async fn stored_after(member: &mut Member, offset: i64) -> i64 {
    member.commit(offset).await;
    member.position().await.unwrap()
}

async fn replay(server: &impl Endpoint, member: &mut Member) {
    assert_eq!(stored_after(member, 100).await, 20);
    let mut outsider = SARAMA.connect(server).await;
    assert!(values(&outsider.fetch("t", 0, 20, ENDLESS_MS).await).len() >= 80);
    assert_eq!(stored_after(member, 100).await, 20);
    assert_eq!(
        values(&member.client.fetch("t", 0, 20, ENDLESS_MS).await).len(),
        1
    );
    assert_eq!(stored_after(member, 100).await, 20);
    assert_eq!(stored_after(member, 21).await, 21);
    assert!(!values(&member.client.fetch("t", 0, 21, ENDLESS_MS).await).is_empty());
    assert_eq!(stored_after(member, 100).await, 100);
}

#[tokio::test]
async fn an_old_offset_counts_only_when_the_member_has_committed_a_replayed_record() {
    let server = TestServer::with_http().await;
    write_records(&server).await;
    let mut member = reset(&server, server.http(), 100, 20).await;
    post(server.http(), "continue").await;
    member.follow().await;
    replay(&server, &mut member).await;
}

#[tokio::test]
async fn an_old_offset_does_not_reach_kafka_when_the_group_continues_there() {
    let kafka = kafka().await;
    write_records(&kafka).await;
    let node = node(&kafka).await;
    let http = node.http_address().unwrap();
    reset(&node, http, 100, 20).await;
    post(http, "continue").await;
    until(async || {
        http_get(http, "/api/v1/groups/g/custody")
            .await
            .contains(r#""free""#)
    })
    .await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.position().await;
    replay(&node, &mut member).await;
}

#[tokio::test]
async fn a_reset_forward_holds_until_the_member_commits_another_offset() {
    let server = TestServer::with_http().await;
    write_records(&server).await;
    let mut member = reset(&server, server.http(), 20, 60).await;
    post(server.http(), "continue").await;
    member.follow().await;
    member.client.fetch("t", 0, 60, ENDLESS_MS).await;
    for (sent, stored) in [(20, 60), (70, 70), (20, 20)] {
        assert_eq!(stored_after(&mut member, sent).await, stored);
    }
}

#[tokio::test]
async fn a_classic_member_without_a_partition_gets_one_error_for_a_late_batch_and_none_for_an_old_offset() {
    let server = TestServer::with_http().await;
    write_records(&server).await;
    let mut member = reset(&server, server.http(), 90, 20).await;
    assert_eq!(stored_after(&mut member, 90).await, 20);
    let mut late = request::commit("g", 0, 95);
    late.generation_id_or_member_epoch = member.joined.generation_id;
    late.member_id.clone_from(&member.joined.member_id);
    let response = member.client.call(7, &late).await;
    assert_eq!(
        response.topics[0].partitions[0].error_code,
        anabranch_wire::ErrorCode::IllegalGeneration.code()
    );
    assert_eq!(stored_after(&mut member, 95).await, 20);
    post(server.http(), "continue").await;
    member.follow().await;
    assert_eq!(stored_after(&mut member, 95).await, 20);
}

#[tokio::test]
async fn a_reset_brings_the_topics_of_a_suspended_group_to_its_node() {
    const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "t"];
    let kafka = kafka().await;
    for name in NAMES {
        kafka.client().await.create_topic(name, 1, &[]).await;
        kafka.client().await.produce(name, 0, numbered(0..100)).await;
    }
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    let places = async || BTreeSet::from_iter(leaders(&nodes[0], &NAMES).await);
    assert_eq!(places().await.len(), 2);
    // With a commit in each topic, nothing else ties the group to it.
    let mut member = Member::enter_with(&nodes[0], LIBRDKAFKA, "range", &NAMES).await;
    for name in NAMES {
        member.commit_in(name, 100).await;
    }
    suspend(&mut member, nodes[0].http_address().unwrap()).await;
    assert_eq!(places().await.len(), 2);
    until(async || {
        for node in &nodes {
            let mut tool = Client::connect(node.endpoint()).await;
            let response = tool.call(7, &request::commit("g", 0, 20)).await;
            if response.topics[0].partitions[0].error_code == 0 {
                return true;
            }
        }
        false
    })
    .await;
    until(async || places().await.len() == 1).await;
}
