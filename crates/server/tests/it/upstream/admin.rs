//! Admin requests through a node.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use anabranch_wire::msg::*;

use super::*;

async fn owner_id(client: &mut Client) -> i32 {
    client.call(12, &request::metadata(&[])).await.controller_id
}

#[tokio::test]
async fn producers_transactions_and_replicas_are_kafkas_and_a_standby_has_none() {
    let kafka = kafka().await;
    let (owner, standby) = (node(&kafka).await, node(&kafka).await);
    let (mut direct, mut through) = (kafka.client().await, client(&owner).await);
    direct.create_topic("t", 2, &[]).await;
    let init = InitProducerIdRequest {
        transactional_id: Some("id".to_owned()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    direct.call(4, &init).await;
    let list = ListTransactionsRequest::default();
    assert_eq!(
        through.call(2, &list).await.transaction_states[0].transactional_id,
        "id"
    );
    let transactional_ids = vec!["id".to_owned(), "unknown".to_owned()];
    let describe = DescribeTransactionsRequest { transactional_ids };
    assert_eq!(through.call(0, &describe).await, direct.call(0, &describe).await);
    let topics = vec![describe_producers::TopicRequest {
        name: "t".to_owned(),
        partition_indexes: vec![0, 1],
    }];
    let producers = DescribeProducersRequest { topics };
    assert_eq!(
        through.call(0, &producers).await,
        direct.call(0, &producers).await
    );
    let topics = Some(vec![describe_log_dirs::DescribableLogDirTopic {
        topic: "t".to_owned(),
        partitions: vec![0, 1],
    }]);
    let dirs = DescribeLogDirsRequest { topics };
    assert_eq!(through.call(2, &dirs).await, direct.call(2, &dirs).await);

    let mut other = client(&standby).await;
    assert_eq!(other.call(2, &list).await.transaction_states, []);
    assert_eq!(other.call(2, &dirs).await.results[0].topics, []);
}

#[tokio::test]
async fn a_reassignment_names_brokers_and_not_the_node() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut through = client(&node).await;
    through.create_topic("t", 1, &[]).await;
    for (replica, error) in [
        (1, ErrorCode::None),
        (owner_id(&mut through).await, ErrorCode::InvalidReplicaAssignment),
    ] {
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas: Some(vec![replica]),
        }];
        let topics = vec![ReassignableTopic {
            name: "t".to_owned(),
            partitions,
        }];
        let request = AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        };
        assert_eq!(through.call(0, &request).await.error_code, error.code());
    }
}

#[tokio::test]
async fn pages_of_partitions_are_kafkas_with_the_node_as_leader() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    direct.create_topic("a", 3, &[]).await;
    direct.create_topic("c", 2, &[]).await;
    let id = owner_id(&mut through).await;
    for (names, response_partition_limit) in [(&["c", "b", "a"][..], 2), (&["a", "c"], 3), (&[], 1)] {
        // A node lists all topics but those of its state.
        let listed = if names.is_empty() {
            &["__consumer_offsets", "a", "c"]
        } else {
            names
        };
        let [mut request, mut of_kafka] = [names, listed].map(|names| {
            let topics = names.iter().map(|name| describe_topic_partitions::TopicRequest {
                name: (*name).to_owned(),
            });
            DescribeTopicPartitionsRequest {
                topics: topics.collect(),
                response_partition_limit,
                cursor: None,
            }
        });
        for _ in 0..7 {
            let mut expected = direct.call(0, &of_kafka).await;
            for one in expected.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                (one.leader_id, one.leader_epoch, one.replica_nodes, one.isr_nodes) =
                    (id, -1, vec![id], vec![id]);
            }
            assert_eq!(through.call(0, &request).await, expected);
            request.cursor.clone_from(&expected.next_cursor);
            of_kafka.cursor = expected.next_cursor;
        }
    }
}

#[tokio::test]
async fn the_first_node_with_node_id_1_gets_it() {
    let kafka = kafka().await;
    let upstream = UpstreamConfig {
        has_node_id: true,
        ..in_front_of(kafka.address())
    };
    let start = || Node::start(node_config(), upstream.clone());
    let (_first, second) = (start().await.unwrap(), start().await.unwrap());
    let seen = client(&second).await.call(12, &request::metadata(&[])).await;
    assert_eq!((seen.controller_id, seen.brokers.len()), (1, 2));
}

#[tokio::test]
async fn a_slow_write_to_kafka_is_not_blamed_on_a_disk() {
    let link = link::Link::start().await;
    let node = link.node().await;
    let http = node.http_address().unwrap();
    let _member = crate::http_health::behind_a_hot_key(&node).await;
    link.set(|faults| faults.write_lag = Some(std::time::Duration::from_secs(600)));
    let pause = tokio::spawn(http_post(http, "/api/v1/groups/g/pause", "{}"));
    let mut response = String::new();
    until(async || {
        response = http_get(http, "/api/v1/groups/g/brakes").await;
        parts(&response).0 != 200
    })
    .await;
    pause.abort();
    assert!(response.contains("write to Kafka pending"), "{response}");
    assert!(!response.contains("disk"), "{response}");
}

#[tokio::test]
async fn the_groups_with_settings_are_kafkas_and_the_nodes() {
    const GROUP: i8 = 32;
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut through = client(&node).await;
    for (group, name) in [
        ("in-kafka", "consumer.session.timeout.ms"),
        ("both", "consumer.session.timeout.ms"),
        ("both", "elastic.rate.ahead.ms"),
        ("here", "elastic.rate.ahead.ms"),
    ] {
        let request = request::set_config(GROUP, group, name, "50000");
        assert_eq!(through.call(1, &request).await.responses[0].error_code, 0);
    }
    for resource_types in [vec![GROUP], vec![2, GROUP], Vec::new()] {
        let listed = through
            .call(1, &ListConfigResourcesRequest { resource_types })
            .await;
        let groups = listed
            .config_resources
            .iter()
            .filter(|resource| resource.resource_type == GROUP);
        let mut names = Vec::from_iter(groups.map(|resource| &resource.resource_name));
        names.sort();
        assert_eq!(names, ["both", "here", "in-kafka"]);
    }
    assert_eq!(through.call(5, &ListGroupsRequest::default()).await.groups, []);
}
