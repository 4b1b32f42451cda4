//! The replicas of the state topic, when some of Kafka's brokers are down.

use anabranch_server::upstream::Checked;
use anabranch_upstream::journal::{Inspection, StateTopic, TopicSpec};
use anabranch_wire::msg::{CreateTopicsRequest, create_topics};

use super::link::Link;
use super::restrictions::{STATE, cluster, faults};
use super::*;

#[tokio::test]
async fn the_state_topic_has_at_least_kafkas_default_replicas() {
    let link = Link::start().await;
    link.set(|faults| faults.default_replicas = Some(3));
    let found = TopicSpec::exact(STATE, 1).inspect(&cluster(link.address)).await;
    let Ok(Inspection::Creatable(topic, _)) = found else {
        panic!("{found:?}");
    };
    assert_eq!((topic.replicas, &*topic.configs["min.insync.replicas"]), (3, "2"));
}

#[tokio::test]
async fn a_node_exits_or_waits_while_kafka_cannot_place_its_default_replicas() {
    let kafka = TestServer::with(|config| {
        let factor = ("default.replication.factor".to_owned(), "3".to_owned());
        config.broker.extend([factor]);
    })
    .await;
    let started = Node::start(node_config(), in_front_of(kafka.address())).await;
    let why = started.err().unwrap().to_string();
    assert!(
        why.contains("default.replication.factor") && why.contains("upstream.start.wait"),
        "{why}"
    );
    let found = faults(kafka.address()).await;
    assert!(
        matches!(&found[0], Checked::Error(text, _) if why.contains(text)),
        "{found:?}"
    );
    assert!(
        StateTopic::find(&cluster(kafka.address()), STATE, 1)
            .await
            .unwrap()
            .is_none()
    );

    let upstream = UpstreamConfig {
        waits_for_kafka: true,
        ..in_front_of(kafka.address())
    };
    let waiting = Node::start(node_config(), upstream);
    let create = async { kafka.client().await.call(5, &single_replica()).await };
    let (started, created) = tokio::join!(waiting, create);
    assert_eq!(created.topics[0].error_code, 0);
    assert_eq!(started.unwrap().owned_shards(), [0]);
}

fn single_replica() -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![create_topics::CreatableTopic {
            name: STATE.to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    }
}

#[tokio::test]
async fn doctor_prints_the_reassignment_for_a_topic_with_too_few_replicas() {
    let link = Link::start().await;
    link.node().await.shutdown().await;
    link.add_follower(|_| {}).await;
    let found = faults(link.address).await;
    let Some(Checked::Commands(lines)) = found.last() else {
        panic!("{found:?}");
    };
    assert!(lines[0].contains(r#""replicas":[1,77]"#), "{lines:?}");
    assert!(lines[1].starts_with("kafka-reassign-partitions.sh"), "{lines:?}");
}
