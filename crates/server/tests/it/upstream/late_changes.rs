//! Changes of settings whose write to the directory is late.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::link::Link;
use super::spread::{leaders, start_spreading};
use super::*;

const GROUP: i8 = 32;
const KEEPERS: &str = "elastic.keepers";
const TOPICS: &str = "elastic.brakes.topics";

/// Returns a link and two nodes that share the work.
async fn two_nodes() -> (Link, [Node; 2]) {
    let link = Link::start().await;
    link.kafka.client().await.create_topic("t", 2, &[]).await;
    let start = async || {
        let started = start_spreading(node_config(), in_front_of(link.address)).await;
        started.unwrap()
    };
    let nodes = [start().await, start().await];
    for node in &nodes {
        leaders(node, &["t"]).await;
        until(async || spread::get(node, "cluster").await["shards"][1]["owner"].is_i64()).await;
    }
    (link, nodes)
}

async fn alter(at: &Node, request: IncrementalAlterConfigsRequest) -> Vec<i16> {
    let response = client(at).await.call(1, &request).await;
    response
        .responses
        .iter()
        .map(|result| result.error_code)
        .collect()
}

async fn set(at: &Node, name: &str, value: &str) -> i16 {
    alter(at, request::set_config(GROUP, "g", name, value)).await[0]
}

async fn append(at: &Node, brake: &str) -> i16 {
    let mut request = request::set_config(GROUP, "g", TOPICS, brake);
    request.resources[0].configs[0].config_operation = 2;
    alter(at, request).await[0]
}

/// Returns a setting of group `g`, once the node has read all changes so far.
async fn value(at: &Node, name: &str) -> String {
    assert_eq!(
        alter(at, request::set_config(GROUP, "other", KEEPERS, "1")).await,
        [0]
    );
    let request = DescribeConfigsRequest {
        resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: GROUP,
            resource_name: "g".to_owned(),
            configuration_keys: Some(vec![name.to_owned()]),
        }],
        ..Default::default()
    };
    let mut response = client(at).await.call(4, &request).await;
    response.results[0].configs[0].value.take().unwrap_or_default()
}

/// Runs `later` while the link loses the writes of `late` that contain `text`. Returns the error code of `late`.
async fn overtake(
    link: &Link,
    text: &'static str,
    late: impl Future<Output = i16>,
    later: impl Future<Output = i16>,
) -> i16 {
    link.set(|faults| faults.lost_write = Some(text));
    let meanwhile = async {
        until(async || link.lost_writes() > 0).await;
        // Requests within a second of each other count as concurrent.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        assert_eq!(later.await, 0);
        link.set(|faults| faults.lost_write = None);
    };
    tokio::join!(late, meanwhile).0
}

#[tokio::test]
async fn a_late_request_fails_as_a_whole_after_a_later_one_that_repeats_the_stored_value() {
    let (link, nodes) = two_nodes().await;
    assert_eq!(set(&nodes[0], KEEPERS, "2").await, 0);
    let mut request = request::set_config(GROUP, "g", KEEPERS, "3");
    let limit = request::set_config(GROUP, "g", TOPICS, "t=777");
    request.resources.extend(limit.resources);
    let late = async {
        let codes = alter(&nodes[0], request).await;
        assert_eq!(codes[0], codes[1]);
        codes[0]
    };
    let code = overtake(&link, "t=777", late, set(&nodes[1], KEEPERS, "2")).await;
    assert_eq!(code, ErrorCode::RequestTimedOut.code());
    for node in &nodes {
        assert_eq!(value(node, KEEPERS).await, "2");
        assert_eq!(value(node, TOPICS).await, "");
    }
}

#[tokio::test]
async fn a_late_limit_holds_beside_a_later_one_on_another_partition() {
    let (link, nodes) = two_nodes().await;
    let code = overtake(
        &link,
        "t:0=777",
        append(&nodes[0], "t:0=777"),
        append(&nodes[1], "t:1=5"),
    )
    .await;
    assert_eq!(code, 0);
    for node in &nodes {
        assert_eq!(value(node, TOPICS).await, "t:0=777,t:1=5");
    }
}

#[tokio::test]
async fn a_change_that_has_timed_out_is_not_in_force_and_is_not_written_later() {
    let (link, nodes) = two_nodes().await;
    assert_eq!(set(&nodes[0], TOPICS, "t=5").await, 0);
    link.set(|faults| faults.lost_write = Some("t=777"));
    assert_eq!(
        set(&nodes[0], TOPICS, "t=777").await,
        ErrorCode::RequestTimedOut.code()
    );
    assert_eq!(value(&nodes[0], TOPICS).await, "t=5");
    link.set(|faults| faults.lost_write = None);
    for node in &nodes {
        assert_eq!(value(node, TOPICS).await, "t=5");
    }
}
