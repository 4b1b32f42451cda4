//! What the HTTP API of a node shows of Kafka.

use anabranch_core::group::protocol::encode_assignment;
use anabranch_wire::msg::{CreatePartitionsRequest, SyncGroupRequest, create_partitions, sync_group};
use serde_json::json;

use super::spread::{get, with_topics};
use super::*;
use crate::common::group::*;

/// Returns the status of a request, and the message of its error.
async fn rejection(node: &Node, path: &str) -> (u16, String) {
    let response = http_get(node.http_address().unwrap(), &format!("/api/v1/{path}")).await;
    let (status, body) = parts(&response);
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    (
        status,
        body["error"]["message"].as_str().unwrap_or_default().to_owned(),
    )
}

#[tokio::test]
async fn a_topic_and_a_group_that_no_client_has_used_here_are_shown_from_kafka() {
    let kafka = with_topics(&["t"]).await;
    kafka
        .client()
        .await
        .produce("t", 0, batch(&["a", "b", "c"]))
        .await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    direct.commit(1).await;
    let node = spread::spreading(&kafka).await;

    assert_eq!(get(&node, "topics/t").await["records"], 3);
    let offsets = get(&node, "groups/g/offsets").await;
    let shown = json!([offsets["state"], offsets["members"], offsets["places"][0]["lag"]]);
    assert_eq!(shown, json!(["Stable", 1, 2]));
    assert_eq!(
        get(&node, "groups/g/health").await["summary"],
        "Group g does not use this node, and has a lag of 2 records in Kafka; 1 of its members is connected to Kafka directly."
    );
    assert_eq!(get(&node, "overview").await["groups"], json!([]));
    let suspension = http_post(node.http_address().unwrap(), "/api/v1/groups/g/suspend", "{}").await;
    assert_eq!(parts(&suspension).0, 404, "{suspension}");

    let too_long = "x".repeat(40_000);
    for name in [
        "absent",
        "a%20b",
        "_anabranch.default.shards",
        "_anabranch.default.nodes",
        &too_long,
    ] {
        assert_eq!(
            rejection(&node, &format!("topics/{name}")).await.0,
            404,
            "{name:.30}"
        );
        assert_eq!(
            rejection(&node, &format!("groups/{name}/health")).await.0,
            404,
            "{name:.30}"
        );
    }
    let topics = kafka
        .client()
        .await
        .call(12, &request::all_metadata())
        .await
        .topics;
    assert!(topics.iter().all(|topic| topic.name.as_deref() != Some("absent")));
}

#[tokio::test]
async fn kafka_is_asked_before_a_record_is_denied() {
    let kafka = with_topics(&["t"]).await;
    let node = node(&kafka).await;
    let mut direct = kafka.client().await;
    for (offset, value) in ["first", "second"].into_iter().enumerate() {
        direct.produce("t", 0, batch(&[value])).await;
        let record = get(&node, &format!("topics/t/record?partition=0&offset={offset}")).await;
        assert_eq!(record["value"]["text"], value);
    }
    let denial = "t-0 has no record at offset 2: it starts at 0 and ends before 2".to_owned();
    assert_eq!(
        rejection(&node, "topics/t/record?partition=0&offset=2").await,
        (404, denial)
    );

    let growth = CreatePartitionsRequest {
        topics: vec![create_partitions::CreatePartitionsTopic {
            name: "t".to_owned(),
            count: 2,
            assignments: None,
        }],
        ..Default::default()
    };
    assert_eq!(direct.call(3, &growth).await.results[0].error_code, 0);
    direct.produce("t", 1, batch(&["third"])).await;
    assert_eq!(
        get(&node, "topics/t/record?partition=1&offset=0").await["value"]["text"],
        "third"
    );
}

#[tokio::test]
async fn a_node_that_has_lost_kafka_says_what_readyz_says() {
    let kafka = kafka().await;
    let node = spread::spreading(&kafka).await;
    kafka.running.shutdown().await.unwrap();
    let expected = (
        503,
        "this node is not ready: the node cannot reach Kafka".to_owned(),
    );
    until(async || rejection(&node, "overview").await == expected).await;
    let readiness = http_get(node.http_address().unwrap(), "/readyz").await;
    assert_eq!(parts(&readiness), (503, "the node cannot reach Kafka\n"));
}

/// Has a member take both partitions of `t`, find no offsets, and fetch from `from` on.
async fn begin_both_partitions(node: &Node, from: i64) -> (Client, anabranch_wire::msg::JoinGroupResponse) {
    let mut member = client(node).await;
    let joined = member
        .call_coordinator(3, &join("g", "", "range", subscription("t")))
        .await;
    let assignment = SyncGroupRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![sync_group::SyncGroupRequestAssignment {
            member_id: joined.member_id.clone(),
            assignment: encode_assignment(&[("t".to_owned(), vec![0, 1])]),
        }],
        ..Default::default()
    };
    assert_eq!(member.call_coordinator(3, &assignment).await.error_code, 0);
    let mut lookup = request::offset();
    lookup.topics.as_mut().unwrap()[0].partition_indexes.push(1);
    assert_eq!(member.call(5, &lookup).await.error_code, 0);
    for partition in [0, 1] {
        until(async || member.fetch("t", partition, from, 0).await.error_code == 0).await;
    }
    (member, joined)
}

/// Returns the unread records before and after a move, of a group that begins two partitions of three records at an
/// offset, and commits in the first.
async fn unread_around_a_move(from: i64, committed: i64) -> [serde_json::Value; 2] {
    let kafka = kafka().await;
    kafka.client().await.create_topic("t", 2, &[]).await;
    for partition in [0, 1] {
        kafka
            .client()
            .await
            .produce("t", partition, batch(&["a", "b", "c"]))
            .await;
    }
    let first = spread::spreading(&kafka).await;
    spread::leaders(&first, &["t"]).await;
    let (mut member, joined) = begin_both_partitions(&first, from).await;
    let mut commit = request::commit("g", 0, committed);
    commit.generation_id_or_member_epoch = joined.generation_id;
    commit.member_id = joined.member_id;
    assert_eq!(member.call_coordinator(7, &commit).await.error_code(), 0);
    let before = get(&first, "groups/g/health").await["unread"].take();

    let second = spread::spreading(&kafka).await;
    let drain = format!(
        "/api/v1/cluster/nodes/{}/drain",
        get(&first, "cluster").await["node_id"]
    );
    until(async || parts(&http_post(first.http_address().unwrap(), &drain, "").await).0 == 200).await;
    until(async || {
        find_metric(&second, r#"kafka_consumergroup_members{consumergroup="g"}"#).await == Some(1.0)
    })
    .await;
    [before, get(&second, "groups/g/health").await["unread"].take()]
}

#[tokio::test]
async fn the_backlog_of_a_partition_without_a_commit_stays_unread_when_its_group_moves() {
    assert_eq!(unread_around_a_move(0, 1).await, [5, 5]);
}

#[tokio::test]
async fn a_group_that_began_at_the_end_gets_no_backlog_from_a_move() {
    assert_eq!(unread_around_a_move(3, 3).await, [0, 0]);
}

#[tokio::test]
async fn a_topic_lists_the_groups_of_all_nodes_and_is_found_in_any_case() {
    let kafka = with_topics(&["t", "u", "V", "W"]).await;
    let nodes = [spread::spreading(&kafka).await, spread::spreading(&kafka).await];
    let names = ["t", "u", "V", "W"];
    let mut ports = Vec::new();
    until(async || {
        ports = spread::leaders(&nodes[0], &names).await;
        let led_by = |node: &Node| ports.iter().filter(|port| **port == spread::port(node)).count();
        nodes.iter().all(|node| led_by(node) == 2)
    })
    .await;
    let (elsewhere, _) = names
        .into_iter()
        .zip(&ports)
        .find(|(_, port)| **port != ports[0])
        .unwrap();
    let at = nodes.iter().find(|node| spread::port(node) == ports[0]).unwrap();
    let mut member = Member::enter(at, LIBRDKAFKA).await;
    member.commit(0).await;
    member.commit_in(elsewhere, 0).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    for node in &nodes {
        until(async || get(node, &format!("topics/{elsewhere}")).await["readers"][0]["group"] == "g").await;
        assert_eq!(get(node, "overview?contains=v").await["topics"][0]["topic"], "V");
        assert_eq!(get(node, "overview?contains=U").await["topics"][0]["topic"], "u");
    }
}
