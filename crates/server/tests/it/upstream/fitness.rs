//! Which nodes get work, and how one gives it away.

use anabranch_wire::ErrorCode;

use super::spread::{coordinator, get, leaders, port, spreading, start_spreading, with_delay, with_topics};
use super::*;
use crate::common::group::{LIBRDKAFKA, Member};

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "t"];

async fn id(node: &Node) -> i64 {
    get(node, "cluster").await["node_id"].as_i64().unwrap()
}

/// Sends `drain` or `undrain` for a node, and returns the response.
async fn order(at: &Node, verb: &str, node: i64) -> String {
    let path = format!("/api/v1/cluster/nodes/{node}/{verb}");
    http_post(at.http_address().unwrap(), &path, "").await
}

async fn is_ready(node: &Node) -> bool {
    parts(&http_get(node.http_address().unwrap(), "/readyz").await).0 == 200
}

async fn is_hindered(node: &Node, cause: &str) -> bool {
    find_metric(
        node,
        &format!(r#"anabranch_upstream_hindered{{cause="{cause}"}}"#),
    )
    .await
        == Some(1.0)
}

async fn broker_ports(at: &mut Client) -> Vec<i32> {
    let brokers = at.call(12, &request::metadata(&[])).await.brokers;
    brokers.iter().map(|one| one.port).collect()
}

#[tokio::test]
async fn a_drained_node_has_no_work_until_it_is_undrained_even_after_a_restart() {
    let kafka = with_topics(&NAMES).await;
    let start = || {
        let config = Config {
            node_id: 7,
            ..node_config()
        };
        start_spreading(config, in_front_of(kafka.address()))
    };
    let (first, second) = (spreading(&kafka).await, start().await.unwrap());
    assert!(leaders(&first, &NAMES).await.contains(&port(&second)));
    assert!(order(&first, "drain", 8).await.contains("no running node"));
    assert_eq!(parts(&order(&first, "drain", 7).await).0, 200);
    until(async || broker_ports(&mut client(&first).await).await == [port(&first)]).await;
    assert_eq!(leaders(&second, &NAMES).await, [port(&first); 6]);
    assert!(
        order(&second, "drain", id(&first).await)
            .await
            .contains("no other node")
    );

    second.shutdown().await;
    let second = start().await.unwrap();
    assert!(is_hindered(&second, "drained").await && is_ready(&second).await);
    assert_eq!(parts(&order(&second, "undrain", 7).await).0, 200);
    until(async || leaders(&first, &NAMES).await.contains(&port(&second))).await;
}

#[tokio::test]
async fn a_drained_node_serves_when_no_other_is_left() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    assert_eq!(leaders(&first, &["t"]).await, [port(&first)]);
    assert_eq!(parts(&order(&first, "drain", id(&second).await).await).0, 200);
    until(async || broker_ports(&mut client(&first).await).await == [port(&first)]).await;
    first.shutdown().await;
    until(async || leaders(&second, &["t"]).await == [port(&second)]).await;
}

#[tokio::test]
async fn a_node_that_stops_sends_its_clients_to_the_others_on_their_open_connections() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    let mut member = Member::enter(&first, LIBRDKAFKA).await;
    let follows = async {
        let beat = request::heartbeat(&member.joined);
        until(async || member.client.call(3, &beat).await.error_code == ErrorCode::NotCoordinator.code())
            .await;
        // The node stops serving the group before the directory says where it goes.
        until(async || {
            let told = member.client.call(12, &request::metadata(&["t"])).await;
            let leader = told.topics[0].partitions[0].leader_id;
            let mut brokers = told.brokers.iter();
            brokers.any(|one| one.node_id == leader && one.port == port(&second))
        })
        .await;
        member.client = LIBRDKAFKA.connect(&second).await;
        // The group may still be arriving.
        until(async || member.client.call(3, &beat).await.error_code == 0).await;
    };
    tokio::join!(first.shutdown(), follows);
}

async fn with_listeners(kafka: &TestServer, names: &[&str]) -> Node {
    let mut config = node_config();
    let mut upstream = with_delay(in_front_of(kafka.address()), 0);
    for _ in 1..names.len() {
        config = config.listen_secured("127.0.0.1:0", Default::default());
    }
    upstream.listener_names = names.iter().map(|name| Some((*name).to_owned())).collect();
    Node::start(config, upstream).await.unwrap()
}

#[tokio::test]
async fn listeners_go_by_name_and_a_node_without_the_one_in_use_gets_no_work() {
    let kafka = with_topics(&["t"]).await;
    let first = with_listeners(&kafka, &["IN", "OUT"]).await;
    let second = with_listeners(&kafka, &["OUT", "IN"]).await;
    let _member = Member::enter(&first, LIBRDKAFKA).await;
    let fit = [port(&first), second.addresses()[1].port().into()];
    assert_eq!(broker_ports(&mut client(&first).await).await, fit);

    let stray = with_listeners(&kafka, &["OUT"]).await;
    assert!(is_hindered(&stray, "unfit").await && !is_ready(&stray).await);
    until(async || {
        get(&first, "cluster")
            .await
            .to_string()
            .contains("has clients at its listener IN")
    })
    .await;
    assert_eq!(broker_ports(&mut client(&first).await).await, fit);
    assert_eq!(parts(&order(&first, "undrain", id(&stray).await).await).0, 200);
    until(async || is_ready(&stray).await && broker_ports(&mut client(&first).await).await.len() == 3).await;
    assert_eq!(coordinator(&first).await, port(&first));
}

#[tokio::test]
async fn one_undrain_also_overrules_the_hindrance_that_a_drain_has_hidden() {
    let kafka = with_topics(&["t"]).await;
    let first = with_listeners(&kafka, &["IN"]).await;
    let _second = with_listeners(&kafka, &["IN"]).await;
    let _member = Member::enter(&first, LIBRDKAFKA).await;
    // A node is fit if it starts before the first has announced its client.
    let stray = crate::common::soon(async {
        loop {
            let node = with_listeners(&kafka, &["OUT"]).await;
            if is_hindered(&node, "unfit").await {
                break node;
            }
            node.shutdown().await;
        }
    })
    .await;
    assert_eq!(parts(&order(&stray, "drain", id(&stray).await).await).0, 200);
    until(async || is_hindered(&stray, "drained").await).await;
    assert_eq!(parts(&order(&stray, "undrain", id(&stray).await).await).0, 200);
    until(async || !is_hindered(&stray, "drained").await).await;
    assert!(!is_hindered(&stray, "unfit").await);
}

async fn with_mode(kafka: &TestServer, node_id: i32, mode: &str) -> Node {
    let mut config = Config {
        node_id,
        ..node_config()
    };
    config
        .broker
        .extend([("elastic.mode".to_owned(), mode.to_owned())]);
    start_spreading(config, in_front_of(kafka.address()))
        .await
        .unwrap()
}

async fn has_mode(node: &Node, mode: &str) -> bool {
    get(node, "overview").await["topics"][0]["mode"] == mode
}

#[tokio::test]
async fn the_mode_stays_off_while_the_node_with_that_setting_restarts_or_is_drained() {
    let kafka = with_topics(&["t"]).await;
    let lacking = with_mode(&kafka, 6, "slices").await;
    leaders(&lacking, &["t"]).await;
    let cautious = with_mode(&kafka, 7, "off").await;
    until(async || has_mode(&lacking, "off").await).await;
    cautious.shutdown().await;
    until(async || get(&lacking, "cluster").await["shards"].as_array().unwrap().len() == 1).await;
    assert!(has_mode(&lacking, "off").await);

    lacking.shutdown().await;
    let lacking = with_mode(&kafka, 6, "slices").await;
    leaders(&lacking, &["t"]).await;
    assert!(has_mode(&lacking, "off").await);

    let cautious = with_mode(&kafka, 7, "off").await;
    assert_eq!(parts(&order(&cautious, "drain", 7).await).0, 200);
    until(async || broker_ports(&mut client(&lacking).await).await == [port(&lacking)]).await;
    assert!(has_mode(&lacking, "off").await);

    cautious.shutdown().await;
    let _changed = with_mode(&kafka, 7, "slices").await;
    until(async || has_mode(&lacking, "slices").await).await;
}

#[tokio::test]
async fn a_node_that_replaces_the_only_one_has_its_own_mode() {
    let kafka = with_topics(&["t"]).await;
    let former = with_mode(&kafka, 6, "off").await;
    leaders(&former, &["t"]).await;
    former.shutdown().await;
    let later = with_mode(&kafka, 7, "slices").await;
    until(async || has_mode(&later, "slices").await).await;
}

#[tokio::test]
async fn an_operator_can_store_the_mode_that_another_node_imposes() {
    let kafka = with_topics(&["t"]).await;
    let lacking = spreading(&kafka).await;
    leaders(&lacking, &["t"]).await;
    let cautious = with_mode(&kafka, 7, "off").await;
    until(async || has_mode(&lacking, "off").await).await;
    let stored = client(&lacking)
        .await
        .call(1, &request::set_config(4, "", "elastic.mode", "off"))
        .await;
    assert_eq!(stored.responses[0].error_code, 0);
    cautious.shutdown().await;
    lacking.shutdown().await;
    let later = with_mode(&kafka, 7, "slices").await;
    until(async || has_mode(&later, "off").await).await;
}

#[tokio::test]
async fn a_node_that_is_cut_off_from_kafka_is_not_ready_and_a_standby_is() {
    let kafka = kafka().await;
    let (owner, standby) = (node(&kafka).await, node(&kafka).await);
    assert!(is_ready(&owner).await && is_ready(&standby).await);
    kafka.running.shutdown().await.unwrap();
    until(async || !is_ready(&owner).await && !is_ready(&standby).await).await;
    assert_eq!(
        parts(&http_get(owner.http_address().unwrap(), "/healthz").await).0,
        200
    );
}
