//! A deployment stays at its data format until it is finalized.

use anabranch_upstream::journal::{Follower, Kind, StateTopic};
use anabranch_wire::msg::sync_group::SyncGroupRequestAssignment;
use anabranch_wire::msg::{JoinGroupRequest, SyncGroupRequest};
use bytes::Bytes;
use serde_json::{Value, json};

use super::restrictions::{STATE, cluster, until_both_serve};
use super::spread::{get, spreading, with_delay};
use super::*;

pub(super) async fn journal(kafka: &TestServer, shard: u16) -> Follower {
    let cluster = cluster(kafka.address());
    let topic = StateTopic::find_or_create(&cluster, STATE, 2).await.unwrap();
    Follower::open(cluster, topic, shard).await.unwrap()
}

/// Returns a Kafka with a state topic as release 0.5.0 leaves it.
pub(super) async fn upgraded() -> TestServer {
    let kafka = kafka().await;
    let mut writer = journal(&kafka, 0).await.claim(1).await.unwrap();
    writer.append(Kind::Release, Bytes::new()).await.unwrap();
    kafka
}

pub(super) async fn format(node: &Node) -> u64 {
    get(node, "cluster").await["data_format"]["current"]
        .as_u64()
        .unwrap()
}

async fn finalize(node: &Node) {
    let response = http_post(node.http_address().unwrap(), "/api/v1/cluster/finalize", "").await;
    assert_eq!(parts(&response).0, 200, "{response}");
}

#[tokio::test]
async fn a_new_deployment_starts_at_the_newest_format_and_keeps_it_when_it_grows() {
    let kafka = kafka().await;
    let first = spreading(&kafka).await;
    assert_eq!(format(&first).await, 11);
    let second = spreading(&kafka).await;
    until_both_serve([&first, &second]).await;
    assert_eq!(format(&second).await, 11);
}

#[tokio::test]
async fn finalizing_at_one_node_reaches_those_that_share_the_work() {
    let kafka = upgraded().await;
    let start = || Node::start(node_config(), with_delay(in_front_of(kafka.address()), 0));
    let nodes = [start().await.unwrap(), start().await.unwrap()];
    until_both_serve(nodes.each_ref()).await;
    assert_eq!(format(&nodes[1]).await, 7);
    finalize(&nodes[0]).await;
    until(async || format(&nodes[1]).await == 11).await;
}

#[tokio::test]
async fn finalizing_reaches_standbys_and_other_fixed_shards_and_outlasts_a_trim() {
    let kafka = upgraded().await;
    let mut other = journal(&kafka, 1).await.claim(11).await.unwrap();
    let owner = node(&kafka).await;
    let standby = node(&kafka).await;
    assert_eq!(format(&owner).await, 7);
    finalize(&owner).await;
    until(async || format(&standby).await == 11).await;
    for _ in 0..2 {
        other.append(Kind::Snapshot, Bytes::new()).await.unwrap();
    }
    until(async || kafka.client().await.fetch(STATE, 1, 1, 0).await.error_code != 0).await;
    assert_eq!(journal(&kafka, 1).await.contents().data_format(), 11);
}

#[tokio::test]
async fn only_what_an_older_release_would_not_honour_waits_for_the_finalization() {
    let kafka = upgraded().await;
    let node = node(&kafka).await;
    for is_finalized in [false, true] {
        for (name, value, is_gated) in [
            ("elastic.order.by", "header:account", true),
            ("elastic.order.by", "", false),
            ("elastic.suspended", "true", true),
            ("elastic.suspended", "false", false),
            ("elastic.rate.records.per.second", "5", true),
            ("elastic.brakes.topics", "t=5", true),
            ("elastic.keepers", "1", false),
        ] {
            let request = request::set_config(32, "g", name, value);
            let result = client(&node).await.call(1, &request).await.responses.remove(0);
            let message = result.error_message.unwrap_or_default();
            let is_rejected = is_gated && !is_finalized;
            assert_eq!(result.error_code != 0, is_rejected, "{name}={value}: {message}");
            assert_eq!(message.contains("`anabranch cluster finalize`"), is_rejected);
        }
        finalize(&node).await;
    }
}

/// Joins the nodes' group as its leader, and keeps the shard at node 77. Returns the number of nodes.
async fn lead_nodes(client: &mut Client, request: &mut JoinGroupRequest) -> usize {
    let joined = client.call(3, &*request).await;
    request.member_id.clone_from(&joined.member_id);
    let members = joined.members.iter();
    let announced: Vec<Value> = members
        .map(|member| serde_json::from_slice(&member.metadata).unwrap())
        .collect();
    let placement = json!({
        "nodes": Vec::from_iter(announced.iter().map(|member| &member["node"])),
        "owners": [77],
        "formats": Vec::from_iter(announced.iter().map(|member| [&member["node"]["id"], &member["format"]])),
    });
    let assignments = joined.members.iter().map(|member| SyncGroupRequestAssignment {
        member_id: member.member_id.clone(),
        assignment: placement.to_string().into(),
    });
    let sync = SyncGroupRequest {
        group_id: request.group_id.clone(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    };
    client.call(2, &sync).await;
    announced.len()
}

#[tokio::test]
async fn a_node_does_not_start_beside_one_of_release_0_5_0_and_names_it() {
    let kafka = upgraded().await;
    let upstream = in_front_of(kafka.address());
    let older = json!({"id": 77, "listeners": [["127.0.0.1", 1]], "http": null, "shards": 1});
    let metadata = json!({"node": older, "owned": [0], "generation": 1, "format": 7}).to_string();
    let mut request = JoinGroupRequest {
        protocol_type: "anabranch".to_owned(),
        ..crate::common::group::join(&upstream.nodes_group(), "", "shards-1", metadata.into())
    };
    let mut client = kafka.client().await;
    assert_eq!(lead_nodes(&mut client, &mut request).await, 1);
    let (started, ()) = tokio::join!(
        Node::start(node_config(), upstream),
        until(async || lead_nodes(&mut client, &mut request).await == 2)
    );
    let error = started.err().unwrap().to_string();
    assert!(
        error.contains("node 77 at 127.0.0.1:1") && error.contains("stop all older nodes"),
        "{error}"
    );
}
