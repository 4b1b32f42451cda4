//! A group that is not enabled is served as by Kafka, however far it lags beside an idle member.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, until_split};
use crate::upstream::groups::members_in;
use crate::upstream::{kafka, node};

/// A minute on the broker's clock, in which its planner has many rounds.
const TICKS: i64 = 120;

/// Has one of two members work slowly on a backlog. Neither may notice that the broker can split.
async fn lag_undisturbed(server: &(impl Endpoint + TestClock), http: SocketAddr) -> [Member; 2] {
    let mut producer = Client::connect(server.endpoint()).await;
    producer.create_topic("t", 1, &[("retention.ms", "-1")]).await;
    assert_eq!(producer.produce("t", 0, numbered(0..RECORDS)).await.error_code, 0);
    let mut owner = Member::enter(server, LIBRDKAFKA).await;
    owner.position().await;
    owner.commit(0).await;
    let mut idle = owner.admit(server).await;
    let delivered = values(&owner.client.fetch("t", 0, 0, 15_000).await);
    assert_eq!(delivered.len(), RECORDS as usize, "the first response is not cut");

    let mut has_shown_gain = false;
    for offset in 1..=TICKS {
        owner.client.fetch("t", 0, RECORDS, 0).await;
        owner.commit(offset).await;
        for member in [&mut owner, &mut idle] {
            let heartbeat = member.client.call(3, &request::heartbeat(&member.joined)).await;
            assert_eq!(heartbeat.error_code, 0, "a revocation at offset {offset}");
            assert_eq!(member.position().await, Some(offset));
        }
        has_shown_gain |= http_get(http, "/api/v1/groups/g").await.contains("\"gain\"");
        server.tick().await;
    }
    assert!(has_shown_gain, "the broker has seen nothing to split");
    [owner, idle]
}

#[tokio::test]
async fn a_lagging_group_gets_no_slice_offset_and_no_revocation_until_it_is_enabled() {
    let server = TestServer::with_http().await;
    let members = lag_undisturbed(&server, server.http()).await;
    enable(&server).await;
    until_split(members, TICKS).await;
}

#[tokio::test]
async fn a_node_leaves_a_lagging_group_with_kafka_until_it_is_enabled() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let members = lag_undisturbed(&node, node.http_address().unwrap()).await;
    let listed = BTreeSet::from_iter(
        members_in(&kafka)
            .await
            .into_iter()
            .map(|member| member.member_id),
    );
    let real = members.each_ref().map(|member| member.joined.member_id.clone());
    assert_eq!(listed, real.into());
    enable(&node).await;
    until_split(members, TICKS).await;
}
