//! Nodes that share the work at one address.

use anabranch_server::upstream::NodeError;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::link::Link;
use super::*;
use crate::common::group::*;
use crate::divided::divided;
use crate::share::consumer::{self, ACCEPT, Consumer};

pub(crate) async fn start_spreading(config: Config, upstream: UpstreamConfig) -> Result<Node, NodeError> {
    Node::start(config, with_delay(upstream, 3_600)).await
}

pub(super) fn with_delay(upstream: UpstreamConfig, seconds: u64) -> UpstreamConfig {
    UpstreamConfig {
        spreads: true,
        spread_delay: std::time::Duration::from_secs(seconds),
        ..upstream
    }
}

pub(crate) async fn spreading(kafka: &TestServer) -> Node {
    start_spreading(node_config(), in_front_of(kafka.address()))
        .await
        .unwrap()
}

pub(super) async fn with_topics(names: &[&str]) -> TestServer {
    let kafka = kafka().await;
    for name in names {
        kafka.client().await.create_topic(name, 1, &[]).await;
    }
    kafka
}

pub(super) fn port(node: &Node) -> i32 {
    node.endpoint().port().into()
}

/// Returns the port of each topic's leader; 0 if it has none.
pub(crate) async fn leaders(at: &Node, names: &[&str]) -> Vec<i32> {
    let all = client(at).await.call(12, &request::metadata(names)).await;
    let port_of = |id| {
        all.brokers
            .iter()
            .find(|one| one.node_id == id)
            .map_or(0, |one| one.port)
    };
    all.topics
        .iter()
        .map(|topic| port_of(topic.partitions[0].leader_id))
        .collect()
}

pub(super) async fn coordinator(at: &Node) -> i32 {
    let request = FindCoordinatorRequest {
        key: "g".to_owned(),
        ..Default::default()
    };
    client(at).await.call(3, &request).await.port
}

pub(super) async fn get(at: &Node, path: &str) -> serde_json::Value {
    let response = http_get(at.http_address().unwrap(), &format!("/api/v1/{path}")).await;
    assert_eq!(parts(&response).0, 200, "{response}");
    serde_json::from_str(parts(&response).1).unwrap()
}

/// Has a new group join that reads `t` and two topics of another node, which draws `t` there. Returns that node.
pub(crate) async fn draw_away<'a>(kafka: &TestServer, nodes: [&'a Node; 2]) -> &'a Node {
    let names = ["t", "u", "v", "w", "x"];
    for name in &names[1..] {
        kafka.client().await.create_topic(name, 1, &[]).await;
    }
    let ports = leaders(nodes[0], &names).await;
    let other = nodes.into_iter().find(|node| port(node) != ports[0]).unwrap();
    let there = names
        .into_iter()
        .zip(&ports)
        .filter(|(_, at)| **at != ports[0])
        .map(|(name, _)| name.to_owned());
    let request = ShareGroupHeartbeatRequest {
        group_id: "drawing".to_owned(),
        subscribed_topic_names: Some(there.chain(["t".to_owned()]).collect()),
        ..consumer::heartbeat("m", 0)
    };
    until(async || client(other).await.call(1, &request).await.error_code == 0).await;
    until(async || leaders(other, &["t"]).await == [port(other)]).await;
    other
}

#[tokio::test]
async fn an_added_node_gets_its_part_of_the_topics_and_a_group_follows_its_topic() {
    let names = ["a", "b", "c", "d", "e", "t"];
    let kafka = with_topics(&names).await;
    let mut nodes = vec![spreading(&kafka).await];
    assert_eq!(leaders(&nodes[0], &names).await, [port(&nodes[0]); 6]);
    nodes.extend([spreading(&kafka).await, spreading(&kafka).await]);
    for at in &nodes {
        until(async || {
            let ports = leaders(at, &names).await;
            nodes
                .iter()
                .all(|node| ports.iter().filter(|one| **one == port(node)).count() == 2)
        })
        .await;
    }
    let leader = leaders(&nodes[0], &["t"]).await[0];
    nodes.sort_by_key(|node| port(node) != leader);
    let (mut misled, moved) = (client(&nodes[1]).await, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(misled.fetch("t", 0, 0, 0).await.error_code, moved);
    assert_eq!(misled.produce("t", 0, numbered(0..1)).await.error_code, moved);
    assert_eq!(
        misled.call(5, &request::list_offsets("t", -1)).await.topics[0].partitions[0].error_code,
        moved
    );
    assert_eq!(
        groups::join_error(&nodes[1]).await,
        Some(ErrorCode::NotCoordinator)
    );
    assert_eq!(coordinator(&nodes[1]).await, leader);
    Member::enter(&nodes[0], LIBRDKAFKA).await.commit(0).await;
    // librdkafka repeats an OffsetFetch only for the error of the partition.
    let [elsewhere, unstable] =
        [ErrorCode::NotCoordinator, ErrorCode::UnstableOffsetCommit].map(ErrorCode::code);
    for (require_stable, expected) in [(false, elsewhere), (true, unstable)] {
        let response = misled
            .call(
                7,
                &OffsetFetchRequest {
                    require_stable,
                    ..request::offset()
                },
            )
            .await;
        assert_eq!(
            (response.error_code, response.topics[0].partitions[0].error_code),
            (elsewhere, expected)
        );
    }
    let groups = vec![offset_fetch::OffsetFetchRequestGroup {
        group_id: "g".to_owned(),
        topics: Some(vec![offset_fetch::OffsetFetchRequestTopics {
            name: "t".to_owned(),
            partition_indexes: vec![0],
            ..Default::default()
        }]),
        ..Default::default()
    }];
    let group = misled
        .call(
            9,
            &OffsetFetchRequest {
                groups,
                ..Default::default()
            },
        )
        .await
        .groups
        .remove(0);
    assert_eq!(
        (group.error_code, group.topics[0].partitions[0].error_code),
        (elsewhere, unstable)
    );
    for node in &nodes {
        let info = r#"anabranch_upstream_info{name="default",shard="0"}"#;
        assert_eq!(find_metric(node, info).await, Some(1.0));
        assert_eq!(
            find_metric(node, "anabranch_upstream_own_shard").await,
            Some(node.owned_shards()[0].into())
        );
    }
    let cluster = get(&nodes[2], "cluster").await;
    for shard in cluster["shards"].as_array().unwrap() {
        assert!(
            shard["topics"] == 2 && shard["standby"].is_i64() && shard["standby"] != shard["owner"],
            "{cluster}"
        );
    }
}

/// Has each member process one record of its slice at a node, and checks that it is the one after its last.
async fn work_at(node: &Node, members: &mut [(Member, i64, Option<String>)]) {
    until(async || coordinator(node).await == port(node)).await;
    for (member, position, next) in members {
        member.client = LIBRDKAFKA.connect(node).await;
        member.follow().await;
        let read = crate::divided::values_at(&mut member.client, *position, 15_000).await;
        assert_eq!(
            next.replace(read[1].clone()).as_ref().unwrap_or(&read[0]),
            &read[0]
        );
        // Each record's value is its offset.
        let at = anabranch_core::cursor::SliceOffset::from_wire(*position).unwrap();
        *position += read[0].parse::<i64>().unwrap() + 1 - at.offset();
        member.commit(*position).await;
    }
}

#[tokio::test]
async fn a_split_continues_when_spreading_begins_when_its_topic_moves_and_when_its_node_stops() {
    let kafka = kafka().await;
    let first = spreading(&kafka).await;
    let mut members = divided(&first, LIBRDKAFKA)
        .await
        .map(|(member, at)| (member, at.to_wire(), None));
    work_at(&first, &mut members).await;
    let second = spreading(&kafka).await;
    work_at(&first, &mut members).await;

    draw_away(&kafka, [&first, &second]).await;
    let (member, position, _) = &mut members[0];
    assert_eq!(
        member.client.fetch("t", 0, *position, 0).await.error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );
    assert_eq!(
        member
            .client
            .call(3, &request::heartbeat(&member.joined))
            .await
            .error_code,
        ErrorCode::NotCoordinator.code()
    );
    work_at(&second, &mut members).await;

    // The node that no longer has the group shows it, and takes orders for it.
    assert_eq!(get(&first, "groups/g/custody").await["split_partitions"], 1);
    assert_eq!(get(&first, "decisions").await["decisions"][0]["group"], "g");
    assert_eq!(
        parts(&http_post(first.http_address().unwrap(), "/api/v1/groups/g/pause", "").await).0,
        200
    );
    let overview = get(&first, "overview?contains=g").await;
    assert!(
        overview["groups"][1]["paused"] == true && overview["totals"]["groups"] == 2,
        "{overview}"
    );

    second.shutdown().await;
    work_at(&first, &mut members).await;
    assert_eq!(groups::members_in(&kafka).await.len(), 1);
}

#[tokio::test]
async fn members_stay_when_their_group_moves_just_after_its_split_topic_was_deleted() {
    let kafka = kafka().await;
    let first = spreading(&kafka).await;
    let [(member, _), _] = divided(&first, LIBRDKAFKA).await;
    let second = spreading(&kafka).await;
    kafka.client().await.call(5, &request::delete_topic("t")).await;
    first.shutdown().await;
    let (heartbeat, mut error_code) = (request::heartbeat(&member.joined), 0);
    let retried = [ErrorCode::NotCoordinator, ErrorCode::CoordinatorLoadInProgress].map(ErrorCode::code);
    until(async || {
        error_code = client(&second).await.call(3, &heartbeat).await.error_code;
        !retried.contains(&error_code)
    })
    .await;
    assert!(
        [0, ErrorCode::RebalanceInProgress.code()].contains(&error_code),
        "{error_code}"
    );
}

#[tokio::test]
async fn a_passed_member_stays_in_its_generation_when_its_group_moves() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    let mut member = Member::enter(&first, LIBRDKAFKA).await;
    member.client = LIBRDKAFKA
        .connect(draw_away(&kafka, [&first, &second]).await)
        .await;
    assert_eq!(
        member
            .client
            .call(3, &request::heartbeat(&member.joined))
            .await
            .error_code,
        0
    );
    member.commit(7).await;
    assert_eq!(groups::committed(&kafka).await.0, 7);
}

#[tokio::test]
async fn a_share_group_keeps_its_position_and_its_settings_are_checked_at_any_node() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    kafka
        .client()
        .await
        .produce("t", 0, consumer::keyed("abcd"))
        .await;
    assert_eq!(
        consumer::configure(&mut client(&first).await, "share.auto.offset.reset", "earliest").await,
        0
    );
    let mut reader = Consumer::join(first.endpoint(), "a").await;
    assert_eq!(reader.take(2).await, [(0, 1), (1, 1)]);
    assert_eq!(reader.acknowledge(&[(0, 1, &[ACCEPT])]).await, 0);
    let former = groups::members_in(&kafka).await.remove(0).member_id;
    let other = draw_away(&kafka, [&first, &second]).await;
    // The new node locks the id before any member asks it.
    until(async || matches!(&groups::members_in(&kafka).await[..], [one] if one.member_id != former)).await;
    until(async || groups::committed(&kafka).await.0 == 2).await;
    assert_eq!(
        Consumer::join(other.endpoint(), "b").await.take(2).await,
        [(2, 1), (3, 1)]
    );
    assert_eq!(
        consumer::configure(&mut client(&first).await, "elastic.share.order", "key").await,
        ErrorCode::InvalidConfig.code()
    );
}

#[tokio::test]
async fn a_setting_from_any_node_applies_at_all_and_outlives_them() {
    let kafka = with_topics(&["s", "t"]).await;
    let first = spreading(&kafka).await;
    let turn_off = async |at: &Node, name| {
        let changed = client(at)
            .await
            .call(1, &request::set_config(2, name, "elastic.mode", "off"))
            .await;
        assert_eq!(changed.responses[0].error_code, 0);
    };
    turn_off(&first, "s").await;
    let second = spreading(&kafka).await;
    leaders(&second, &["t"]).await;
    turn_off(&first, "t").await;
    let has_both = async |at: &Node| {
        let topics = get(at, "overview").await["topics"].take();
        topics[0]["mode"] == "off" && topics[1]["mode"] == "off"
    };
    until(async || has_both(&second).await).await;
    first.shutdown().await;
    second.shutdown().await;
    let third = spreading(&kafka).await;
    until(async || has_both(&third).await).await;
}

#[tokio::test]
async fn a_setting_that_is_changed_back_at_a_node_that_lags_holds() {
    let link = Link::start().await;
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    let start = async || {
        let started = start_spreading(node_config(), in_front_of(link.address)).await;
        let node = started.unwrap();
        leaders(&node, &["t"]).await;
        node
    };
    let set = async |at: &Node, mode| {
        let request = request::set_config(2, "t", "elastic.mode", mode);
        assert_eq!(
            client(at).await.call(1, &request).await.responses[0].error_code,
            0
        );
    };
    let (prompt, _other) = (start().await, start().await);
    set(&prompt, "off").await;
    link.set(|faults| faults.fetch_lag = Some(std::time::Duration::from_millis(200)));
    let lagging = start().await;
    set(&lagging, "off").await;

    set(&prompt, "slices").await;
    set(&lagging, "off").await;
    until(async || get(&prompt, "overview").await["topics"][0]["mode"] == "off").await;
}

#[tokio::test]
async fn a_change_through_the_http_api_does_not_overwrite_a_later_one_at_another_node() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    let _member = Member::enter(&first, LIBRDKAFKA).await;
    let describe = DescribeConfigsRequest {
        resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: 32,
            resource_name: "g".to_owned(),
            configuration_keys: Some(vec!["elastic.order".to_owned()]),
        }],
        ..Default::default()
    };
    for _ in 0..3 {
        let address = first.http_address().unwrap();
        let response = http_post(address, "/api/v1/groups/g/enable", r#"{"order":"key"}"#).await;
        assert_eq!(parts(&response).0, 200, "{response}");
        let later = request::set_config(32, "g", "elastic.order", "none");
        assert_eq!(
            client(&second).await.call(1, &later).await.responses[0].error_code,
            0
        );
        until(async || {
            let described = client(&first).await.call(4, &describe).await;
            described.results[0].configs[0].value.as_deref() == Some("none")
        })
        .await;
    }
}

#[tokio::test]
async fn a_batch_is_served_for_the_groups_that_are_here() {
    let kafka = with_topics(&["t"]).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    let _member = Member::enter(&first, LIBRDKAFKA).await;
    until(async || get(&second, "cluster").await["shards"][0]["groups"] == 1).await;
    let request = DescribeGroupsRequest {
        groups: vec!["g".to_owned(), "unplaced".to_owned()],
        ..Default::default()
    };
    let described = client(&second).await.call(5, &request).await.groups;
    assert_eq!(
        Vec::from_iter(
            described
                .iter()
                .map(|one| (one.group_id.as_str(), one.error_code))
        ),
        [("unplaced", 0), ("g", ErrorCode::NotCoordinator.code())]
    );
}

#[tokio::test]
async fn a_wide_group_with_a_dead_letter_topic_goes_to_the_topic_at_which_its_members_leave() {
    let names = ["a", "b", "c", "d", "e", "t"];
    let kafka = with_topics(&names).await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    let before = leaders(&first, &names).await;
    let (failing, _) = names
        .iter()
        .zip(&before)
        .find(|(_, at)| **at == port(&second))
        .unwrap();
    kafka.client().await.produce(failing, 0, numbered(0..3)).await;
    let mut at = client(&first).await;
    assert_eq!(
        consumer::configure(&mut at, "errors.deadletterqueue.topic.name", "dlq.t").await,
        0
    );
    for member_id in ["m1", "m2"] {
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: member_id.to_owned(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(names.map(str::to_owned).into()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        until(async || {
            at.call(1, &request)
                .await
                .assignment
                .is_some_and(|all| all.topic_partitions.len() == 6)
        })
        .await;
        assert_eq!(coordinator(&first).await, port(&first));
        request.member_epoch = -1;
        assert_eq!(at.call(1, &request).await.error_code, 0);
    }
    until(async || coordinator(&first).await == port(&second)).await;
    assert_eq!(leaders(&first, &names).await, before);
}

#[tokio::test]
async fn a_node_with_fixed_shards_can_return_during_the_delay_although_no_running_node_has_seen_it() {
    let kafka = kafka().await;
    node(&kafka).await.shutdown().await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    assert_eq!((first.owned_shards(), second.owned_shards()), (vec![0], vec![]));
    let fixed = node(&kafka).await;
    second.shutdown().await;
    first.shutdown().await;
    until(async || fixed.owned_shards() == [0]).await;
}

#[tokio::test]
async fn spreading_begins_a_while_after_the_last_node_with_fixed_shards_and_then_excludes_those() {
    let kafka = kafka().await;
    let fixed = node(&kafka).await;
    let start = || Node::start(node_config(), with_delay(in_front_of(kafka.address()), 1));
    let (first, second) = (Box::pin(start()).await.unwrap(), Box::pin(start()).await.unwrap());
    assert_eq!((fixed.owned_shards(), first.owned_shards()), (vec![0], vec![]));
    fixed.shutdown().await;
    until(async || {
        [first.owned_shards(), second.owned_shards()]
            .concat()
            .contains(&1)
    })
    .await;
    let error = match Node::start(node_config(), in_front_of(kafka.address())).await {
        Ok(node) => soon(node.failed()).await,
        Err(error) => error,
    };
    assert!(
        error.to_string().contains("remove the setting upstream.shards"),
        "{error}"
    );
}
