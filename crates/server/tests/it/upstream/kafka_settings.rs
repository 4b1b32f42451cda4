//! The settings that a group has in Kafka, and the bounds of Kafka's brokers, at a node.

use anabranch_wire::ErrorCode::{self, InvalidConfig, InvalidSessionTimeout, OffsetMetadataTooLarge};
use anabranch_wire::msg::*;

use super::link::Link;
use super::passage::{custody, held_member, start, take};
use super::spread::{coordinator, port, spreading, with_topics};
use super::*;
use crate::common::group::*;
use crate::share::consumer::{self, REJECT, configure, keyed, position};

const TOPIC: i8 = 2;
const GROUP: i8 = 32;

const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
const LOCK: &str = "share.record.lock.duration.ms";
const LETTERS: &str = "errors.deadletterqueue.topic.name";
const ACCEPTS: &str = "errors.deadletterqueue.group.enable";

/// Returns the value that is set on a topic or a group.
async fn own(server: &impl Endpoint, (resource_type, resource): (i8, &str), name: &str) -> Option<String> {
    let request = DescribeConfigsRequest {
        resources: vec![describe_configs::DescribeConfigsResource {
            resource_type,
            resource_name: resource.to_owned(),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    let mut client = Client::connect(server.endpoint()).await;
    let result = client.call(4, &request).await.results.remove(0);
    assert_eq!(result.error_code, 0);
    let mut entries = result.configs.into_iter().filter(|entry| entry.name == name);
    let entry = entries.next().unwrap();
    assert_eq!(entries.next(), None);
    entry.value.filter(|_| matches!(entry.config_source, 1 | 8))
}

async fn of_group(server: &impl Endpoint, name: &str) -> Option<String> {
    own(server, (GROUP, "g"), name).await
}

/// A member of the consumer protocol that does at once what it is told.
struct Consumer {
    client: Client,
    request: ConsumerGroupHeartbeatRequest,
}

impl Consumer {
    async fn enter(node: &Node) -> Self {
        let mut consumer = Self {
            client: client(node).await,
            request: ConsumerGroupHeartbeatRequest {
                group_id: "g".to_owned(),
                member_id: "m".to_owned(),
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec!["t".to_owned()]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            },
        };
        until(async || consumer.heartbeat().await.assignment.is_some()).await;
        consumer
    }

    async fn heartbeat(&mut self) -> ConsumerGroupHeartbeatResponse {
        let response = self.client.call(1, &self.request).await;
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.request.member_epoch = response.member_epoch;
        if let Some(assignment) = &response.assignment {
            self.request.topic_partitions = Some(assignment.topic_partitions.clone());
        }
        response
    }

    /// Asks the node to take the group, as a skip does, and returns its response.
    async fn take(&mut self, node: &Node) -> String {
        let is_done = std::cell::Cell::new(false);
        let asked = async {
            enable(node).await;
            let record = r#"{"topic":"t","partition":0,"offset":0}"#;
            let response = http_post(node.http_address().unwrap(), "/api/v1/groups/g/skip", record).await;
            is_done.set(true);
            response
        };
        let following = until(async || {
            self.heartbeat().await;
            is_done.get()
        });
        tokio::join!(asked, following).0
    }
}

#[tokio::test]
async fn kafka_stores_its_own_names_and_the_node_shows_them() {
    let (link, node) = start().await;
    let mut admin = client(&node).await;
    assert_eq!(configure(&mut admin, SESSION, "60000").await, 0);
    assert_eq!(configure(&mut admin, "elastic.keepers", "1").await, 0);
    assert_eq!(of_group(&link.kafka, SESSION).await.unwrap(), "60000");
    assert_eq!(of_group(&link.kafka, "elastic.keepers").await, None);
    assert_eq!(
        configure(&mut link.kafka.client().await, SESSION, "70000").await,
        0
    );
    assert_eq!(of_group(&node, SESSION).await.unwrap(), "70000");

    let replacement = AlterConfigsRequest {
        resources: vec![alter_configs::AlterConfigsResource {
            resource_type: GROUP,
            resource_name: "g".to_owned(),
            configs: vec![alter_configs::AlterableConfig {
                name: LOCK.to_owned(),
                value: Some("20000".to_owned()),
            }],
        }],
        validate_only: false,
    };
    assert_eq!(admin.call(2, &replacement).await.responses[0].error_code, 0);
    assert_eq!(of_group(&link.kafka, LOCK).await.unwrap(), "20000");
    assert_eq!(of_group(&node, SESSION).await, None);
    assert_eq!(of_group(&node, "elastic.keepers").await, None);
}

#[tokio::test]
async fn a_change_that_either_side_rejects_or_only_validates_changes_neither() {
    let (link, node) = start().await;
    for (session, keepers, validate_only, code) in [
        ("1", "1", false, InvalidConfig),
        ("60000", "many", false, InvalidConfig),
        ("60000", "1", true, ErrorCode::None),
    ] {
        let mut request = request::set_config(GROUP, "g", SESSION, session);
        let mut other = request::set_config(GROUP, "g", "elastic.keepers", keepers);
        request.resources[0]
            .configs
            .append(&mut other.resources[0].configs);
        request.validate_only = validate_only;
        let response = client(&node).await.call(1, &request).await;
        assert_eq!(response.responses[0].error_code, code.code());
        assert_eq!(of_group(&link.kafka, SESSION).await, None);
        assert_eq!(of_group(&node, "elastic.keepers").await, None);
    }
}

#[tokio::test]
async fn a_value_that_the_node_has_stored_holds_until_a_change_moves_it_to_kafka() {
    let (link, node) = start().await;
    let mut admin = client(&node).await;
    link.set(|faults| faults.has_no_group_settings = true);
    assert_eq!(configure(&mut admin, LOCK, "20000").await, 0);
    assert_eq!(of_group(&link.kafka, LOCK).await, None);
    link.set(|faults| faults.has_no_group_settings = false);
    let mut direct = link.kafka.client().await;
    assert_eq!(configure(&mut direct, LOCK, "25000").await, 0);
    let mut member = consumer::Consumer::join(node.endpoint(), "1").await;
    let mut lock_ms = async || {
        member
            .call(&[], |request| request.max_records = 1)
            .await
            .acquisition_lock_timeout_ms
    };
    assert_eq!(lock_ms().await, 20_000);
    assert_eq!(of_group(&node, LOCK).await.unwrap(), "20000");
    assert_eq!(configure(&mut admin, LOCK, "35000").await, 0);
    assert_eq!(lock_ms().await, 35_000);
    assert_eq!(configure(&mut direct, LOCK, "40000").await, 0);
    until(async || lock_ms().await == 40_000).await;
}

#[tokio::test]
async fn dead_letters_are_written_wherever_their_settings_are_stored() {
    for (is_direct, is_old, is_denied) in [
        (true, false, false),
        (false, false, false),
        (false, true, false),
        (false, false, true),
    ] {
        let link = Link::start().await;
        link.set(|faults| faults.has_no_letter_settings = is_old);
        let node = link.node().await;
        let address = if is_direct {
            link.kafka.address()
        } else {
            node.endpoint()
        };
        let mut admin = Client::connect(address).await;
        admin.create_topic("t", 1, &[]).await;
        admin.produce("t", 0, keyed("a")).await;
        assert_eq!(
            configure(&mut admin, "share.auto.offset.reset", "earliest").await,
            0
        );
        let mut member = consumer::Consumer::join(node.endpoint(), "1").await;
        link.set(|faults| faults.denies_settings = is_denied);
        admin.create_topic("dlq.t", 1, &[(ACCEPTS, "true")]).await;
        assert_eq!(configure(&mut admin, LETTERS, "dlq.t").await, 0);
        assert_eq!(
            of_group(&link.kafka, LETTERS).await.is_some(),
            !is_old && !is_denied
        );
        assert_eq!(
            own(&link.kafka, (TOPIC, "dlq.t"), ACCEPTS).await.is_some(),
            !is_old
        );
        assert_eq!(of_group(&node, LETTERS).await.unwrap(), "dlq.t");
        // A join has the node read what was set in Kafka.
        consumer::Consumer::join(node.endpoint(), "2").await.leave().await;
        member.take(1).await;
        member.acknowledge(&[(0, 0, &[REJECT])]).await;
        until(async || position(&mut client(&node).await).await == Some((1, 0))).await;
        let letters = link.kafka.client().await.fetch("dlq.t", 0, 0, 0).await;
        assert_eq!(letters.high_watermark, 1);
    }
}

#[tokio::test]
async fn a_held_member_has_the_session_of_its_group_in_kafka_also_at_a_new_owner() {
    let (link, node) = start().await;
    assert_eq!(
        configure(&mut link.kafka.client().await, SESSION, "900000").await,
        0
    );
    let mut member = Consumer::enter(&node).await;
    let response = member.take(&node).await;
    assert_eq!(custody(&node).await.state, "held", "{response}");
    // A member that has not acknowledged its assignment has a shorter deadline.
    until(async || {
        member.heartbeat().await;
        member.request.topic_partitions != Some(Vec::new())
    })
    .await;
    member.heartbeat().await;
    node.advance_clock(Duration::from_secs(300));
    member.heartbeat().await;
    node.shutdown().await;
    let node = link.node().await;
    until(async || node.owned_shards() == [0] && custody(&node).await.state == "held").await;
    node.advance_clock(Duration::from_secs(300));
    member.client = client(&node).await;
    member.heartbeat().await;
    assert_eq!(custody(&node).await.state, "held");
}

#[tokio::test]
async fn a_change_at_any_node_is_in_force_at_the_groups_node_when_it_succeeds() {
    let kafka = with_topics(&["t"]).await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    super::spread::draw_away(&kafka, [&nodes[0], &nodes[1]]).await;
    let leader = super::spread::leaders(&nodes[0], &["t"]).await[0];
    let (owner, other) = if port(&nodes[0]) == leader {
        (&nodes[0], &nodes[1])
    } else {
        (&nodes[1], &nodes[0])
    };
    let mut member = consumer::Consumer::join(owner.endpoint(), "1").await;
    assert_eq!(coordinator(other).await, leader);
    for lock_ms in [20_000, 25_000] {
        assert_eq!(
            configure(&mut client(other).await, LOCK, &lock_ms.to_string()).await,
            0
        );
        let response = member.call(&[], |request| request.max_records = 1).await;
        assert_eq!(response.acquisition_lock_timeout_ms, lock_ms);
    }
}

#[tokio::test]
async fn a_group_with_a_setting_that_the_node_lacks_is_not_taken_and_a_held_one_does_not_get_it() {
    const LATER: &str = "consumer.later";
    let (link, node) = start().await;
    link.set(|faults| faults.later_setting = Some(LATER));
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    let response = take(&node).await;
    assert!(
        response.contains("does not implement consumer.later=1"),
        "{response}"
    );
    until(async || {
        custody(&node)
            .await
            .obstacle
            .is_some_and(|why| why.contains(LATER))
    })
    .await;
    assert_eq!(custody(&node).await.state, "passed");
    assert_eq!(of_group(&node, LATER).await.unwrap(), "1");

    link.set(|faults| faults.later_setting = Some("streams.later"));
    until(async || {
        member.follow().await;
        take(&node).await;
        custody(&node).await.state == "held"
    })
    .await;

    link.set(|faults| faults.later_setting = Some(LATER));
    let request = request::set_config(GROUP, "g", LATER, "2");
    let result = client(&node).await.call(1, &request).await.responses.remove(0);
    assert!(
        result
            .error_message
            .unwrap()
            .contains("does not implement consumer.later=2")
    );
    member.commit(10).await;
    assert_eq!(custody(&node).await.state, "held");
}

#[tokio::test]
async fn a_new_share_group_with_a_setting_that_the_node_lacks_is_rejected() {
    let (link, node) = start().await;
    link.set(|faults| faults.later_setting = Some("errors.later"));
    let response = client(&node).await.call(1, &consumer::heartbeat("1", 0)).await;
    assert_eq!(response.error_code, InvalidConfig.code());
    assert!(response.error_message.unwrap().contains("errors.later"));
}

#[tokio::test]
async fn without_the_right_to_read_its_settings_only_a_classic_group_is_taken() {
    let (link, node) = start().await;
    link.set(|faults| faults.denies_settings = true);
    held_member(&node).await;
    let result = configure(&mut client(&node).await, HEARTBEAT, "2000").await;
    assert_eq!(result, ErrorCode::GroupAuthorizationFailed.code());

    let (link, node) = start().await;
    link.set(|faults| faults.denies_settings = true);
    let response = Consumer::enter(&node).await.take(&node).await;
    assert!(response.contains("needs DescribeConfigs"), "{response}");
    assert_eq!(custody(&node).await.state, "passed");
}

#[tokio::test]
async fn a_held_group_has_the_bounds_of_kafkas_brokers() {
    let kafka = TestServer::with(|config| {
        let bounds = [
            ("elastic.mode", "off"),
            ("group.max.session.timeout.ms", "7200000"),
            ("offset.metadata.max.bytes", "9000"),
        ];
        config
            .broker
            .extend(bounds.map(|(name, value)| (name.to_owned(), value.to_owned())));
    })
    .await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    let node = node(&kafka).await;
    let mut member = held_member(&node).await;
    let mut commit = async |bytes| {
        let mut request = OffsetCommitRequest {
            member_id: member.joined.member_id.clone(),
            generation_id_or_member_epoch: member.joined.generation_id,
            ..request::commit("g", 0, 1)
        };
        request.topics[0].partitions[0].committed_metadata = Some("m".repeat(bytes));
        member.client.call_coordinator(7, &request).await.topics[0].partitions[0].error_code
    };
    until(async || commit(9001).await == OffsetMetadataTooLarge.code()).await;
    assert_eq!(commit(9000).await, 0);
    for (session_timeout_ms, code) in [
        (7_200_001, InvalidSessionTimeout),
        (7_200_000, ErrorCode::MemberIdRequired),
    ] {
        let request = JoinGroupRequest {
            session_timeout_ms,
            ..join("g", "", "range", subscription("t"))
        };
        assert_eq!(
            client(&node).await.call(5, &request).await.error_code,
            code.code()
        );
    }
}
