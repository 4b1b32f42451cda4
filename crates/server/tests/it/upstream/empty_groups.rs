//! The metrics, lists and pages of a group whose members have all left the node.

use anabranch_wire::msg::{DeleteGroupsRequest, ListGroupsRequest};
use serde_json::json;

use super::passage::custody;
use super::*;
use crate::common::group::*;

const MEMBERS: &str = r#"kafka_consumergroup_members{consumergroup="g"}"#;
const LAG: &str = r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}"#;
const STAY: &str = r#"anabranch_group_longest_stay_seconds{consumergroup="g"}"#;

async fn set_mode(node: &Node, mode: &str) {
    let request = request::set_config(32, "g", "elastic.mode", mode);
    let response = client(node).await.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0);
}

/// Has a member commit one of three records, and leave.
async fn visit(node: &Node) {
    let mut member = Member::enter(node, LIBRDKAFKA).await;
    member.commit(1).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    until(async || custody(node).await.state == "free").await;
}

async fn start() -> (TestServer, Node) {
    let kafka = with_three_records().await;
    let node = node(&kafka).await;
    (kafka, node)
}

#[tokio::test]
async fn a_group_that_must_not_be_split_keeps_its_lag_without_members() {
    let (_kafka, node) = start().await;
    set_mode(&node, "off").await;
    visit(&node).await;
    assert_eq!(find_metric(&node, MEMBERS).await, Some(0.0));
    assert_eq!(find_metric(&node, LAG).await, Some(2.0));
}

#[tokio::test]
async fn a_released_group_without_members_leaves_the_metrics_until_it_is_turned_on() {
    let (_kafka, node) = start().await;
    visit(&node).await;
    assert_eq!(find_metric(&node, MEMBERS).await, Some(0.0));
    http_post(node.http_address().unwrap(), "/api/v1/groups/g/release", "{}").await;
    assert_eq!(find_metric(&node, MEMBERS).await, None);

    set_mode(&node, "slices").await;
    set_mode(&node, "off").await;
    visit(&node).await;
    assert_eq!(find_metric(&node, LAG).await, Some(2.0));
}

/// Returns the settings of a node whose engine forgets a group as soon as it has no members.
fn forgetful(node_id: i32) -> Config {
    let mut config = Config {
        node_id,
        ..node_config()
    };
    let interval = "offsets.retention.check.interval.ms";
    config.broker.insert(interval.to_owned(), "100".to_owned());
    config
}

async fn start_forgetful(kafka: &TestServer) -> Node {
    let started = Node::start(forgetful(1), in_front_of(kafka.address()));
    started.await.unwrap()
}

async fn status(node: &Node, path: &str) -> u16 {
    parts(&http_get(node.http_address().unwrap(), &format!("/api/v1/groups/g/{path}")).await).0
}

/// Lets the group go down with a lag of 2, and waits until the engine has nothing but its history.
async fn go_down(node: &Node) {
    let mut member = Member::enter(node, LIBRDKAFKA).await;
    member.commit(1).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    until(async || status(node, "reset-plan?topic=t&partition=0&offset=0").await == 404).await;
    until_lag_is(node, Some(2.0)).await;
}

async fn until_lag_is(node: &Node, lag: Option<f64>) {
    until(async || find_metric(node, LAG).await == lag).await;
}

async fn with_three_records() -> TestServer {
    let kafka = kafka().await;
    let mut client = kafka.client().await;
    // The records' timestamps are of 1970, so the first check of the retention would delete them.
    client.create_topic("t", 1, &[("retention.ms", "-1")]).await;
    client.produce("t", 0, numbered(0..3)).await;
    kafka
}

/// Has the only member of a group join, commit and leave.
async fn pass_by(client: &mut Client, group: &str) {
    let join = join(group, "", "range", subscription("t"));
    let joined = client.call_coordinator(3, &join).await;
    assert_eq!(joined.error_code, 0);
    assert_eq!(sync(client, group, &joined).await.error_code, 0);
    let mut commit = request::commit(group, 0, 0);
    commit.generation_id_or_member_epoch = joined.generation_id;
    commit.member_id.clone_from(&joined.member_id);
    assert_eq!(client.call_coordinator(7, &commit).await.error_code(), 0);
    let mut leave = request::leave(&joined);
    group.clone_into(&mut leave.group_id);
    assert_eq!(client.call_coordinator(1, &leave).await.error_code, 0);
}

#[tokio::test]
async fn a_group_that_is_down_keeps_its_lag_and_its_stay_over_a_restart_until_kafka_deletes_it() {
    let kafka = with_three_records().await;
    let node = start_forgetful(&kafka).await;
    go_down(&node).await;
    let stay = find_metric(&node, STAY).await;
    node.shutdown().await;
    kafka.client().await.produce("t", 0, numbered(3..5)).await;

    let node = start_forgetful(&kafka).await;
    until_lag_is(&node, Some(4.0)).await;
    assert_eq!(find_metric(&node, MEMBERS).await, Some(0.0));
    assert!(stay.is_some());
    assert_eq!(find_metric(&node, STAY).await, stay);

    let deletion = DeleteGroupsRequest {
        groups_names: vec!["g".to_owned()],
    };
    assert_eq!(
        kafka.client().await.call(2, &deletion).await.results[0].error_code,
        0
    );
    until(async || find_metric(&node, MEMBERS).await.is_none()).await;
}

/// Checks that all lists and the group's own routes have it, with a lag of 2.
async fn check_is_shown(node: &Node) {
    let overview = spread::get(node, "overview").await;
    let row = &overview["groups"][0];
    let shown = json!([
        row["group"],
        row["state"],
        row["lag"],
        row["unread"],
        row["topics"]
    ]);
    assert_eq!(shown, json!(["g", "Empty", 2, 2, ["t"]]), "{overview}");
    assert_eq!(overview["totals"]["unread"], 2);
    let readers = json!([{"group": "g", "lag": 2, "partitions": 1}]);
    assert_eq!(spread::get(node, "topics/t").await["readers"], readers);
    let health = spread::get(node, "groups/g/health").await;
    assert_eq!(
        json!([health["condition"], health["unread"]]),
        json!(["no-members", 2])
    );
    assert_eq!(
        spread::get(node, "groups/g/offsets").await["places"][0]["committed"],
        1
    );
    for route in ["lag", "custody", "brakes", "ordering", "signs"] {
        assert_eq!(status(node, route).await, 200, "{route}");
    }
    for (states, count) in [(&[][..], 1), (&["empty"], 1), (&["Stable"], 0)] {
        let request = ListGroupsRequest {
            states_filter: states.iter().map(|state| (*state).to_owned()).collect(),
            types_filter: vec!["Classic".to_owned(), "Consumer".to_owned()],
        };
        assert_eq!(
            client(node).await.call(5, &request).await.groups.len(),
            count,
            "{states:?}"
        );
    }
}

#[tokio::test]
async fn a_group_that_has_just_stopped_is_shown_with_its_lag() {
    let (_kafka, node) = start().await;
    visit(&node).await;
    check_is_shown(&node).await;
}

#[tokio::test]
async fn a_group_that_the_engine_has_forgotten_is_shown_and_takes_requests_until_it_is_released() {
    let kafka = with_three_records().await;
    let node = start_forgetful(&kafka).await;
    go_down(&node).await;
    check_is_shown(&node).await;
    for (verb, body) in [
        ("limit", r#"{"records_per_second":5}"#),
        ("limit", r#"{"records_per_second":null}"#),
        ("suspend", "{}"),
        ("continue", "{}"),
        ("enable", "{}"),
        ("release", "{}"),
    ] {
        let path = format!("/api/v1/groups/g/{verb}");
        let response = http_post(node.http_address().unwrap(), &path, body).await;
        assert_eq!(parts(&response).0, 200, "{verb}: {response}");
    }
    until(async || spread::get(&node, "overview").await["groups"] == json!([])).await;
}

#[tokio::test]
async fn a_record_is_skipped_for_a_group_that_the_engine_has_forgotten() {
    let kafka = with_three_records().await;
    let node = start_forgetful(&kafka).await;
    go_down(&node).await;
    let record = r#"{"topic":"t","partition":0,"offset":1}"#;
    let response = http_post(node.http_address().unwrap(), "/api/v1/groups/g/skip", record).await;
    assert_eq!(parts(&response).0, 200, "{response}");
    let mut direct = kafka.client().await;
    until(async || direct.call(5, &request::offset()).await.topics[0].partitions[0].committed_offset == 2)
        .await;
}

#[tokio::test]
async fn a_group_that_is_down_is_reported_by_the_node_that_a_drain_moves_it_to() {
    let kafka = with_three_records().await;
    let start = |id| spread::start_spreading(forgetful(id), in_front_of(kafka.address()));
    let mut nodes = [(7, start(7).await.unwrap()), (8, start(8).await.unwrap())];
    if spread::leaders(&nodes[0].1, &["t"]).await != [spread::port(&nodes[0].1)] {
        nodes.reverse();
    }
    let [(id, first), (_, second)] = &nodes;
    go_down(first).await;
    let path = format!("/api/v1/cluster/nodes/{id}/drain");
    until(async || parts(&http_post(first.http_address().unwrap(), &path, "").await).0 == 200).await;
    until_lag_is(second, Some(2.0)).await;
    assert_eq!(find_metric(first, MEMBERS).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_enabled_group_outlasts_more_groups_than_a_node_reports_or_keeps_the_histories_of_in_depth() {
    let kafka = with_three_records().await;
    let node = start_forgetful(&kafka).await;
    let enable = request::set_config(32, "g", "elastic.order", "key");
    assert_eq!(
        client(&node).await.call(1, &enable).await.responses[0].error_code,
        0
    );
    go_down(&node).await;
    assert_eq!(find_metric(&node, STAY).await, None);
    let mut crowd = tokio::task::JoinSet::new();
    for lane in 0..21 {
        let mut client = client(&node).await;
        crowd.spawn(async move {
            for number in 0..50 {
                pass_by(&mut client, &format!("job-{lane}-{number}")).await;
            }
        });
    }
    crowd.join_all().await;
    until(async || {
        let page = http_get(node.http_address().unwrap(), "/metrics").await;
        page.matches("\nanabranch_group_members{consumergroup=\"job-")
            .count()
            == 1_000
    })
    .await;
    assert_eq!(find_metric(&node, LAG).await, Some(2.0));
    node.shutdown().await;
    until_lag_is(&start_forgetful(&kafka).await, Some(2.0)).await;
}

#[tokio::test]
async fn a_group_that_has_run_without_the_node_is_not_reported_again_after_a_restart() {
    let kafka = with_three_records().await;
    let node = start_forgetful(&kafka).await;
    go_down(&node).await;
    pass_by(&mut client(&node).await, "witness").await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    until_lag_is(&node, None).await;
    let has_noted = async || {
        spread::get(&node, "groups/g/history")
            .await
            .to_string()
            .contains("none of them uses")
    };
    until(has_noted).await;
    direct.client.call(1, &request::leave(&direct.joined)).await;
    node.shutdown().await;

    // The witness shows when the node has asked Kafka about the groups that it has found.
    let node = start_forgetful(&kafka).await;
    until(async || {
        find_metric(&node, &LAG.replace("\"g\"", "\"witness\""))
            .await
            .is_some()
    })
    .await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(find_metric(&node, MEMBERS).await, None);
}

#[tokio::test]
async fn a_released_group_is_reported_again_if_its_members_keep_committing_through_the_node() {
    let (_kafka, node) = start().await;
    visit(&node).await;
    http_post(node.http_address().unwrap(), "/api/v1/groups/g/release", "{}").await;
    node.advance_clock(Duration::from_secs(30));
    visit(&node).await;
    assert_eq!(find_metric(&node, MEMBERS).await, None, "a brief visit");

    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(1).await;
    node.advance_clock(Duration::from_secs(30));
    member.commit(2).await;
    member
        .client
        .call_coordinator(1, &request::leave(&member.joined))
        .await;
    until(async || custody(&node).await.state == "free").await;
    assert_eq!(find_metric(&node, LAG).await, Some(1.0));

    http_post(node.http_address().unwrap(), "/api/v1/groups/g/release", "{}").await;
    assert_eq!(find_metric(&node, MEMBERS).await, None);
}
