//! Groups that are passed through to Kafka, and their release.

use anabranch_server::admin::model::Custody;
use anabranch_server::upstream::unlock_group;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::groups::{committed, join_error, members_in};
use super::link::Link;
use super::*;
use crate::common::group::*;
use crate::divided::divided;

pub(super) async fn custody(node: &Node) -> Custody {
    let page = http_get(node.http_address().unwrap(), "/api/v1/groups/g/custody").await;
    serde_json::from_str(&page[page.find('{').unwrap()..]).unwrap()
}

/// Enables group `g` and has the node take it, as a request for a split does. Returns the response.
pub(super) async fn take(node: &Node) -> String {
    enable(node).await;
    http_post(
        node.http_address().unwrap(),
        "/api/v1/groups/g/split",
        r#"{"topic":"t","partition":0}"#,
    )
    .await
}

/// Returns the only member of a held group.
pub(super) async fn held_member(node: &Node) -> Member {
    let member = Member::enter(node, LIBRDKAFKA).await;
    let response = take(node).await;
    assert_eq!(custody(node).await.state, "held", "{response}");
    member
}

async fn turn_off(node: &Node) {
    let configs = vec![incremental_alter_configs::AlterableConfig {
        name: "elastic.mode".to_owned(),
        value: Some("off".to_owned()),
        ..Default::default()
    }];
    let resources = vec![incremental_alter_configs::AlterConfigsResource {
        resource_type: 32,
        resource_name: "g".to_owned(),
        configs,
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    assert_eq!(
        client(node).await.call(1, &request).await.responses[0].error_code,
        0
    );
}

pub(super) async fn heartbeat(member: &mut Member) -> ErrorCode {
    let request = request::heartbeat(&member.joined);
    ErrorCode::from_i16(member.client.call(3, &request).await.error_code).unwrap()
}

pub(super) async fn start() -> (Link, Node) {
    let link = Link::start().await;
    link.kafka.client().await.create_topic("t", 1, &[]).await;
    link.kafka.client().await.produce("t", 0, numbered(0..100)).await;
    let node = link.node().await;
    (link, node)
}

#[tokio::test]
async fn a_canary_works_beside_a_direct_member_and_is_not_taken() {
    let (link, node) = start().await;
    let mut direct = Member::enter(&link.kafka, LIBRDKAFKA).await;
    let mut canary = direct.admit(&node).await;
    assert_eq!(members_in(&link.kafka).await.len(), 2);
    canary.commit(10).await;
    assert_eq!(direct.position().await, Some(10));
    let response = take(&node).await;
    assert!(
        response.contains("1 of its members is connected to Kafka directly"),
        "{response}"
    );
    direct.commit(30).await;
    for (name, value) in [
        ("anabranch_upstream_groups{state=\"passed\"}", 1.0),
        (
            "anabranch_upstream_group_direct_members{consumergroup=\"g\"}",
            1.0,
        ),
        (
            "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"}",
            70.0,
        ),
    ] {
        until(async || {
            direct.follow().await;
            canary.follow().await;
            find_metric(&node, name).await == Some(value)
        })
        .await;
    }
}

#[tokio::test]
async fn a_crash_loop_has_its_lag_and_one_stall_until_the_group_moves_to_kafka() {
    const LAG: &str = "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"}";
    const STUCK: &str = "anabranch_group_stuck_seconds{consumergroup=\"g\",topic=\"t\"}";
    let (link, node) = start().await;
    for _ in 0..3 {
        let mut member = Member::enter(&node, LIBRDKAFKA).await;
        member.commit(10).await;
        member
            .client
            .call_coordinator(1, &request::leave(&member.joined))
            .await;
        until(async || custody(&node).await.state == "free").await;
        assert_eq!(find_metric(&node, LAG).await, Some(90.0));
    }
    assert!(metric(&node, STUCK).await > 0.0);

    let mut direct = link.kafka.client().await;
    direct.produce("t", 0, numbered(100..150)).await;
    direct.call(7, &request::commit("g", 0, 30)).await;
    until(async || find_metric(&node, LAG).await == Some(120.0)).await;
    assert_eq!(find_metric(&node, STUCK).await, Some(0.0));

    let mut member = Member::enter(&link.kafka, LIBRDKAFKA).await;
    until(async || {
        member.follow().await;
        find_metric(&node, LAG).await.is_none()
    })
    .await;
}

#[tokio::test]
async fn a_member_without_a_common_assignor_is_rejected_as_on_kafka() {
    let (_link, node) = start().await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    let other = join("g", "", "roundrobin", subscription("t"));
    assert_eq!(
        client(&node).await.call(3, &other).await.error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    assert_eq!(heartbeat(&mut member).await, ErrorCode::None);
}

#[tokio::test]
async fn a_passed_group_outlives_its_node_and_is_taken_by_the_next() {
    let (link, node) = start().await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    node.shutdown().await;
    let next = link.node().await;
    member.client = LIBRDKAFKA.connect(&next).await;
    assert_eq!(heartbeat(&mut member).await, ErrorCode::None);
    assert_eq!(custody(&next).await.state, "passed");
    take(&next).await;
    assert_eq!(
        join_error(&link.kafka).await,
        Some(ErrorCode::InconsistentGroupProtocol)
    );
    member.commit(10).await;
}

#[tokio::test]
async fn a_members_first_assignment_and_offset_fetch_are_journaled_before_their_responses() {
    let (link, node) = start().await;
    enable(&node).await;
    let lag = std::time::Duration::from_millis(300);
    link.set(|faults| faults.write_lag = Some(lag));
    let mut client = LIBRDKAFKA.connect(&node).await;
    let joined = client.call(3, &join("g", "", "range", subscription("t"))).await;

    let began = std::time::Instant::now();
    assert_eq!(sync(&mut client, "g", &joined).await.error_code, 0);
    assert!(began.elapsed() >= lag, "SyncGroup has not waited for a write");

    let began = std::time::Instant::now();
    assert_eq!(client.call(5, &request::offset()).await.error_code, 0);
    assert!(began.elapsed() >= lag, "OffsetFetch has not waited for a write");
}

#[tokio::test]
async fn a_passed_group_continues_while_the_state_topic_rejects_writes() {
    let (link, node) = start().await;
    link.set(|faults| faults.rejects_writes = true);
    until(async || metric(&node, "anabranch_upstream_owner").await == 0.0).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(10).await;
    assert_eq!(member.position().await, Some(10));
    assert_eq!(values(&member.client.fetch("t", 0, 0, 15_000).await)[0], "0");
}

#[tokio::test]
async fn a_released_group_is_given_back_with_the_commit_of_its_revocation() {
    let (link, node) = start().await;
    let mut member = held_member(&node).await;
    assert_eq!(
        heartbeat(&mut member).await,
        ErrorCode::None,
        "a takeover is no rebalance"
    );
    turn_off(&node).await;
    until(async || heartbeat(&mut member).await == ErrorCode::RebalanceInProgress).await;
    assert_eq!(
        join_error(&link.kafka).await,
        Some(ErrorCode::InconsistentGroupProtocol)
    );
    member.commit(70).await;
    let rejoin = join("g", &member.joined.member_id, "range", subscription("t"));
    let before_removal = std::time::Instant::now();
    member.client.call(5, &rejoin).await;
    until_group_is_empty(&link.kafka).await;
    assert_eq!(committed(&link.kafka).await.0, 70);
    // The member is about to join again, so the group only looks empty.
    let reset = client(&node).await.call(7, &request::commit("g", 0, 20)).await;
    assert!(
        reset.topics[0].partitions[0].error_code == ErrorCode::CoordinatorLoadInProgress.code()
            || before_removal.elapsed() >= Duration::from_secs(10),
        "{reset:?}"
    );
    assert_eq!(heartbeat(&mut member).await, ErrorCode::UnknownMemberId);
    Member::enter(&node, LIBRDKAFKA).await;
    until(async || custody(&node).await.state == "passed").await;
}

#[tokio::test]
async fn a_forced_release_waits_for_no_member_and_resumes_at_the_slowest_slice() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let post = async |verb: &str, body| {
        let path = format!("/api/v1/groups/g/{verb}");
        http_post(node.http_address().unwrap(), &path, body).await
    };
    let [(mut fast, at), _stalled] = divided(&node, LIBRDKAFKA).await;
    let read = values(&fast.client.fetch("t", 0, at.to_wire(), 15_000).await);
    let next = read.last().unwrap().parse::<i64>().unwrap() + 1;
    fast.commit(at.to_wire() - at.offset() + next).await;
    post("release", "{}").await;
    let merging = custody(&node).await;
    assert!(
        merging.state == "merging" && merging.repeated_records > 0,
        "{merging:?}"
    );
    let health = http_get(node.http_address().unwrap(), "/api/v1/groups/g/health").await;
    assert!(health.contains("until its slices have merged"), "{health}");

    assert!(
        post("enable", r#"{"order":"auto"}"#)
            .await
            .contains("use key or none")
    );
    post("enable", r#"{"order":"key","accept":["unique-keys"]}"#).await;
    assert_eq!(custody(&node).await.state, "held");

    let response = post("release", r#"{"force":true}"#).await;
    let repeats = format!(r#""repeated_records":{}"#, merging.repeated_records);
    assert!(response.contains(&repeats), "{response}");
    until_group_is_empty(&kafka).await;
    assert_eq!(heartbeat(&mut fast).await, ErrorCode::UnknownMemberId);
    let without_epoch = request::commit("g", 0, at.to_wire() - at.offset() + next);
    fast.client.call(7, &without_epoch).await;
    // Until it hears of that, a member gets neither records nor an error that would reset its position.
    let late = fast.client.fetch("t", 0, at.to_wire(), 0).await;
    let harmless = [ErrorCode::None, ErrorCode::NotLeaderOrFollower].map(ErrorCode::code);
    assert!(
        harmless.contains(&late.error_code) && values(&late).is_empty(),
        "{late:?}"
    );
    assert_eq!(Member::enter(&node, LIBRDKAFKA).await.position().await, Some(0));
    until(async || custody(&node).await.state == "passed").await;
}

#[tokio::test]
async fn a_leftover_slice_offset_neither_fails_a_commit_nor_reaches_kafka() {
    let (link, node) = start().await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(10).await;
    member.commit((3 << 46) + 5).await;
    assert_eq!(committed(&link.kafka).await.0, 10);
}

#[tokio::test]
async fn a_group_whose_slices_are_level_stays_with_kafka_once_its_members_have_left() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    for (mut member, _) in divided(&node, LIBRDKAFKA).await {
        member
            .client
            .call_coordinator(1, &request::leave(&member.joined))
            .await;
    }
    until_group_is_empty(&kafka).await;
    assert_eq!(Member::enter(&node, LIBRDKAFKA).await.position().await, Some(0));
    assert_eq!(custody(&node).await.state, "passed");
}

/// A member of the consumer protocol that sends only what has changed.
#[derive(Default)]
pub(super) struct Consumer {
    epoch: i32,
    pub(super) assigned: Vec<consumer_group_heartbeat::TopicPartitions>,
}

impl Consumer {
    /// Sends a heartbeat, perhaps with its assignment as owned. Returns whether it is assigned the partition.
    pub(super) async fn heartbeat(&mut self, node: &Node, reports: bool) -> bool {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: "m".to_owned(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: (self.epoch == 0).then(|| vec!["t".to_owned()]),
            topic_partitions: reports.then(|| self.assigned.clone()),
            ..Default::default()
        };
        let response = client(node).await.call(1, &request).await;
        assert_eq!(response.error_code, 0);
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assigned = assignment.topic_partitions;
        }
        !self.assigned.is_empty()
    }
}

#[tokio::test]
async fn a_member_of_the_consumer_protocol_revokes_before_it_is_taken_and_never_stays_without_work() {
    let (link, node) = start().await;
    let accept = request::set_config(32, "g", "elastic.accept", "client");
    assert_eq!(
        client(&node).await.call(1, &accept).await.responses[0].error_code,
        0
    );
    let mut member = Consumer::default();
    until(async || member.heartbeat(&node, true).await).await;
    tokio::select! {
        response = take(&node) => panic!("taken from an owner: {response}"),
        () = until(async || !member.heartbeat(&node, false).await) => {}
    }
    // Kafka has not changed the assignment, and does not send it again.
    node.shutdown().await;
    let next = link.node().await;
    assert!(member.heartbeat(&next, true).await);
    let follows = until(async || member.heartbeat(&next, true).await && custody(&next).await.state == "held");
    tokio::join!(take(&next), follows);
}

#[tokio::test]
async fn a_group_is_held_in_front_of_a_kafka_without_the_consumer_protocol() {
    let protocols = (
        "group.coordinator.rebalance.protocols".to_owned(),
        "classic".to_owned(),
    );
    let kafka = TestServer::with(|config| config.broker.extend([protocols])).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    let (node, mut member) = (node(&kafka).await, Consumer::default());
    turn_off(&node).await;
    until(async || member.heartbeat(&node, true).await).await;
    let custody = custody(&node).await;
    assert!(custody.state == "held" && custody.obstacle.unwrap().contains("KIP-848"));
}

/// Commits offset 30 in a transaction, or aborts that. Returns the error of the TxnOffsetCommit.
async fn transact(node: &Node, member: &Member) -> i16 {
    let (mut client, id) = (client(node).await, || "tx".to_owned());
    let init = InitProducerIdRequest {
        transactional_id: Some(id()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let InitProducerIdResponse {
        producer_id,
        producer_epoch,
        ..
    } = client.call(2, &init).await;
    let add = AddOffsetsToTxnRequest {
        transactional_id: id(),
        producer_id,
        producer_epoch,
        group_id: "g".to_owned(),
    };
    assert_eq!(client.call(3, &add).await.error_code, 0);
    let partitions = vec![txn_offset_commit::TxnOffsetCommitRequestPartition {
        committed_offset: 30,
        ..Default::default()
    }];
    let commit = TxnOffsetCommitRequest {
        transactional_id: id(),
        group_id: "g".to_owned(),
        producer_id,
        producer_epoch,
        generation_id: member.joined.generation_id,
        member_id: member.joined.member_id.clone(),
        group_instance_id: None,
        topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
            name: "t".to_owned(),
            partitions,
        }],
    };
    let code = client.call(3, &commit).await.topics[0].partitions[0].error_code;
    let end = EndTxnRequest {
        transactional_id: id(),
        producer_id,
        producer_epoch,
        committed: code == 0,
    };
    assert_eq!(client.call(3, &end).await.error_code, 0);
    code
}

#[tokio::test]
async fn a_group_that_commits_in_transactions_is_not_taken() {
    let (link, node) = start().await;
    let member = Member::enter(&node, LIBRDKAFKA).await;
    assert_eq!(transact(&node, &member).await, 0);
    assert_eq!(committed(&link.kafka).await.0, 30);
    assert!(take(&node).await.contains("it commits offsets in transactions"));
}

#[tokio::test]
async fn a_held_group_that_begins_to_commit_in_transactions_aborts_them_and_returns() {
    let (link, node) = start().await;
    let member = held_member(&node).await;
    assert_eq!(transact(&node, &member).await, ErrorCode::UnknownMemberId.code());
    assert_eq!(committed(&link.kafka).await.0, -1);
    assert_eq!(custody(&node).await.state, "returning");
}

#[tokio::test]
async fn without_nodes_a_group_is_unlocked_in_kafka_and_its_repeats_are_counted() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let [(mut fast, at), _slow] = divided(&node, LIBRDKAFKA).await;
    let read = values(&fast.client.fetch("t", 0, at.to_wire(), 15_000).await);
    let next = read.last().unwrap().parse::<i64>().unwrap() + 1;
    fast.commit(at.to_wire() - at.offset() + next).await;
    let estimate = custody(&node).await.repeated_records;
    node.shutdown().await;
    let unlocked = unlock_group(&in_front_of(kafka.address()).bootstrap, Default::default(), "g")
        .await
        .unwrap();
    assert_eq!(unlocked.placeholder.as_deref(), Some("anabranch-default-0"));
    let repeat = unlocked.repeats.unwrap().remove(0);
    assert_eq!((repeat.from, repeat.upto, repeat.records), (0, next, estimate));
    assert_eq!(Member::enter(&kafka, LIBRDKAFKA).await.position().await, Some(0));
}

#[tokio::test]
async fn pipelined_commits_take_effect_in_order_and_before_the_next_request() {
    let (_link, node) = start().await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    let (current, stale) = (member.joined.generation_id, member.joined.generation_id + 1);
    let commits = [(50, current), (90, current), (20, current), (99, stale)];
    let mut ids = Vec::new();
    for (offset, generation_id_or_member_epoch) in commits {
        let member_id = member.joined.member_id.clone();
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch,
            member_id,
            ..request::commit("g", 0, offset)
        };
        ids.push(member.client.send(7, &request).await);
    }
    let last = member.client.send(5, &request::offset()).await;
    for (id, (_, generation)) in ids.into_iter().zip(commits) {
        let response = member.client.receive::<OffsetCommitRequest>(id, 7).await;
        assert_eq!(
            response.topics[0].partitions[0].error_code == 0,
            generation == current
        );
    }
    let fetched = member.client.receive::<OffsetFetchRequest>(last, 5).await;
    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 20);
}
