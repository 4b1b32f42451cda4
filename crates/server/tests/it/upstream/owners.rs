//! Several nodes: the standby, the hand-over, and shards.

use anabranch_wire::ErrorCode::{NotCoordinator, NotLeaderOrFollower, RebalanceInProgress};

use super::groups::committed;
use super::link::Link;
use super::spread::{coordinator, leaders, port};
use super::*;
use crate::common::group::*;
use crate::divided::divided;

/// Returns the ports of all nodes, the owner's first.
async fn ports_at(node: &Node) -> Vec<i32> {
    let described = client(node).await.call(12, &request::metadata(&[])).await;
    assert_eq!(described.brokers[0].node_id, described.controller_id);
    described.brokers.iter().map(|broker| broker.port).collect()
}

#[tokio::test]
async fn the_standby_names_the_owner_and_goes_on_with_its_split() {
    let kafka = kafka().await;
    let first = node(&kafka).await;
    let mut members = divided(&first, LIBRDKAFKA).await;
    let second = node(&kafka).await;
    let ports = [&first, &second].map(|node| i32::from(node.endpoint().port()));
    assert_eq!(
        (second.owned_shards(), ports_at(&second).await),
        (vec![], ports.to_vec())
    );
    let mut misled = client(&second).await;
    let errors = [
        misled.fetch("t", 0, 0, 0).await.error_code,
        misled.call(5, &request::list_offsets("t", -1)).await.topics[0].partitions[0].error_code,
        misled
            .call(3, &request::heartbeat(&members[0].0.joined))
            .await
            .error_code,
    ];
    assert_eq!(
        errors,
        [
            NotLeaderOrFollower.code(),
            NotLeaderOrFollower.code(),
            NotCoordinator.code()
        ]
    );
    assert_eq!(
        parts(&http_get(second.http_address().unwrap(), "/api/v1/overview").await).0,
        503
    );

    let mut before = Vec::new();
    for (member, at) in &mut members {
        member.follow().await;
        let read = crate::divided::values_at(&mut member.client, at.to_wire(), 15_000).await;
        // Each record's value is its offset.
        let position = at.to_wire() - at.offset() + read[0].parse::<i64>().unwrap() + 1;
        member.commit(position).await;
        before.push((position, read[1].clone()));
    }
    first.shutdown().await;
    until(async || second.owned_shards() == [0]).await;
    for ((member, _), (position, next)) in members.iter_mut().zip(before) {
        member.client = LIBRDKAFKA.connect(&second).await;
        member.follow().await;
        assert_eq!(
            values(&member.client.fetch("t", 0, position, 15_000).await)[0],
            next
        );
    }
    until(async || committed(&kafka).await.0 > 0).await;
}

#[tokio::test]
async fn a_shard_moves_to_a_new_node_and_a_held_group_belongs_to_one_shard() {
    let kafka = kafka().await;
    let upstream = UpstreamConfig {
        shards: 2,
        ..in_front_of(kafka.address())
    };
    let start = async || {
        // The port after a free one may be taken.
        for _ in 0..20 {
            if let Ok(node) = Node::start(
                Config {
                    http: None,
                    ..node_config()
                },
                upstream.clone(),
            )
            .await
            {
                return node;
            }
        }
        panic!("no two free ports");
    };
    let first = start().await;
    assert_eq!(first.owned_shards(), [0, 1]);
    let _members = divided(&first, LIBRDKAFKA).await;
    let mut other_shard = Client::connect((first.endpoint().ip(), first.endpoint().port() + 1).into()).await;
    let joined = other_shard
        .call(3, &join("g", "", "range", subscription("t")))
        .await;
    assert_eq!(
        joined.error_code,
        anabranch_wire::ErrorCode::CoordinatorLoadInProgress.code()
    );

    let second = start().await;
    until(async || first.owned_shards().len() == 1 && second.owned_shards().len() == 1).await;
    assert_ne!(first.owned_shards(), second.owned_shards());
}

#[tokio::test]
async fn a_state_topic_that_could_lose_state_is_rejected() {
    let kafka = kafka().await;
    kafka
        .client()
        .await
        .create_topic("_anabranch.default.state", 1, &[("retention.ms", "100000")])
        .await;
    let error = Node::start(node_config(), in_front_of(kafka.address()))
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("set retention.ms=-1"), "{error}");
}

#[tokio::test]
async fn a_split_of_a_deleted_topic_neither_holds_up_a_takeover_nor_removes_members() {
    let kafka = kafka().await;
    let first = node(&kafka).await;
    let [(member, _), _] = divided(&first, LIBRDKAFKA).await;
    first.shutdown().await;
    let deletion = request::delete_topic("t");
    kafka.client().await.call(5, &deletion).await;
    let second = node(&kafka).await;
    let heartbeat = request::heartbeat(&member.joined);
    let error_code = client(&second).await.call(3, &heartbeat).await.error_code;
    assert!(
        [0, RebalanceInProgress.code()].contains(&error_code),
        "{error_code}"
    );
}

/// Has Kafka reject the writes of a node that owns the only topic, and checks that its clients find the other node.
async fn hand_over_unwritable(spreads: bool) {
    let link = Link::start().await;
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    let start = |kafka| {
        Node::start(
            node_config(),
            UpstreamConfig {
                spreads,
                ..in_front_of(kafka)
            },
        )
    };
    let first = start(link.address).await.unwrap();
    assert_eq!(leaders(&first, &["t"]).await, [port(&first)]);
    let second = start(link.bypass()).await.unwrap();
    until(async || second.owned_shards().len() == usize::from(spreads)).await;
    link.set(|faults| faults.rejects_writes = true);
    let http = first.http_address().unwrap();
    let unready = (503, "the node cannot write its journal\n");
    until(async || parts(&http_get(http, "/readyz").await) == unready).await;
    until(async || first.owned_shards().is_empty() && second.owned_shards().len() == 1).await;
    let hindered = metric(&first, "anabranch_upstream_hindered{cause=\"unwritable\"}").await;
    assert_eq!(hindered, 1.0);
    // The node closes connections until it has read the new placement.
    until(async || {
        let mut asking = client(&first).await;
        asking.send(12, &request::metadata(&[])).await;
        asking.frame().await.is_some()
    })
    .await;
    assert_eq!(leaders(&first, &["t"]).await, [port(&second)]);
    assert_eq!(coordinator(&first).await, port(&second));
}

#[tokio::test]
async fn a_node_that_cannot_write_its_journal_sends_its_clients_to_one_that_can() {
    tokio::join!(hand_over_unwritable(false), hand_over_unwritable(true));
}
