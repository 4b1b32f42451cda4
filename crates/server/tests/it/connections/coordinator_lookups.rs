//! A parked Fetch ends when a FindCoordinator follows it on its connection, and for no other request.

use std::net::SocketAddr;

use anabranch_wire::msg::share_fetch::{FetchPartition, FetchTopic};
use anabranch_wire::msg::*;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{divided, wire};
use crate::share::consumer::heartbeat;
use crate::upstream;

/// Runs a case on the embedded log and through a node, each with an empty topic `t`.
async fn on_both(case: impl AsyncFn(SocketAddr)) {
    let server = TestServer::start().await;
    server.client().await.create_topic("t", 1, &[]).await;
    case(server.address()).await;
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    upstream::client(&node).await.create_topic("t", 1, &[]).await;
    case(node.endpoint()).await;
}

fn lookup() -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        key: "g".to_owned(),
        ..Default::default()
    }
}

async fn expect_coordinator(client: &mut Client, id: i32) {
    let found = promptly(client.receive::<FindCoordinatorRequest>(id, 3)).await;
    assert_eq!(found.error_code, 0);
}

async fn fetched(client: &mut Client, id: i32) -> Vec<String> {
    let response = promptly(client.receive::<FetchRequest>(id, 12)).await;
    let data = &response.responses[0].partitions[0];
    assert_eq!(data.error_code, 0);
    values(data)
}

#[tokio::test]
async fn all_fetches_before_a_lookup_end_with_what_they_have() {
    on_both(async |address| {
        let mut client = Client::connect(address).await;
        client.produce("t", 0, batch(&["a"])).await;
        let mut gathering = fetch("t", 0, 0, ENDLESS_MS);
        gathering.min_bytes = 100_000;
        let first = client.send(12, &gathering).await;
        let second = client.send(12, &fetch("t", 0, 1, ENDLESS_MS)).await;
        let asked = client.send(3, &lookup()).await;
        assert_eq!(fetched(&mut client, first).await, ["a"]);
        assert!(fetched(&mut client, second).await.is_empty());
        expect_coordinator(&mut client, asked).await;
    })
    .await;
}

#[tokio::test]
async fn a_fetch_after_a_lookup_waits_whatever_else_follows_it() {
    on_both(async |address| {
        let mut client = Client::connect(address).await;
        let before = client.send(12, &fetch("t", 0, 0, ENDLESS_MS)).await;
        let asked = client.send(3, &lookup()).await;
        let after = client.send(12, &fetch("t", 0, 0, ENDLESS_MS)).await;
        client.send(12, &request::metadata(&["t"])).await;
        client.send(12, &fetch("t", 0, 0, ENDLESS_MS)).await;
        assert!(fetched(&mut client, before).await.is_empty());
        expect_coordinator(&mut client, asked).await;
        let mut other = Client::connect(address).await;
        other.call(3, &lookup()).await;
        other.produce("t", 0, batch(&["a"])).await;
        assert_eq!(fetched(&mut client, after).await, ["a"]);
    })
    .await;
}

#[tokio::test]
async fn a_parked_fetch_of_a_slice_ends_for_a_lookup() {
    let server = TestServer::start().await;
    let [(_member, at), _other] = divided(&server, LIBRDKAFKA).await;
    let mut reader = LIBRDKAFKA.connect(&server).await;
    let mut next = at.to_wire();
    while let Some(last) = values(&reader.fetch("t", 0, next, 0).await).last() {
        next = wire(at.slice(), last.parse::<i64>().unwrap() + 1);
    }
    let parked_fetches = &server.running.metrics().fetches_parked;
    let before = parked_fetches.get();
    let parked = reader.send(12, &fetch("t", 0, next, ENDLESS_MS)).await;
    until(async || parked_fetches.get() > before).await;
    let asked = reader.send(3, &lookup()).await;
    assert!(fetched(&mut reader, parked).await.is_empty());
    expect_coordinator(&mut reader, asked).await;
}

/// The lookup is not even decided before the ShareFetch has its response.
#[tokio::test]
async fn a_share_fetch_ends_for_a_lookup() {
    on_both(async |address| {
        let mut client = Client::connect(address).await;
        let joined = client.call(1, &heartbeat("1", 0)).await;
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("1".into()),
            max_records: 10,
            max_wait_ms: ENDLESS_MS,
            topics: vec![FetchTopic {
                topic_id: joined.assignment.unwrap().topic_partitions[0].topic_id,
                partitions: vec![FetchPartition::default()],
            }],
            ..Default::default()
        };
        let parked = client.send(2, &request).await;
        let asked = client.send(3, &lookup()).await;
        let response = promptly(client.receive::<ShareFetchRequest>(parked, 2)).await;
        assert_eq!(response.error_code, 0);
        expect_coordinator(&mut client, asked).await;
    })
    .await;
}
