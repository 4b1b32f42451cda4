//! A Kafka with the restrictions of a hosted service.

use std::time::Duration;

use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::journal::{Follower, StateTopic};
use anabranch_wire::msg::create_topics::CreatableTopic;

use super::link::Link;
use super::spread::{spreading, start_spreading};
use super::*;

const STATE: &str = "_anabranch.default.state";
const SHARDS: &str = "_anabranch.default.shards";
const WEEK: &[(&str, &str)] = &[("retention.ms", "604800000")];

fn cluster(kafka: SocketAddr) -> std::sync::Arc<Cluster> {
    Cluster::new(&in_front_of(kafka).bootstrap, Default::default(), 4)
}

fn strict_policy(topic: &CreatableTopic) -> bool {
    let mut settings = topic.configs.iter();
    topic.num_partitions <= 10
        && settings.all(|one| one.name == "retention.ms" && one.value.as_deref() != Some("-1"))
}

async fn until_both_serve(nodes: [&Node; 2]) {
    until(async || {
        let shards = nodes.map(Node::owned_shards);
        shards == [[0], [1]] || shards == [[1], [0]]
    })
    .await;
}

/// Returns the log start offset for -2, and the end for -1.
async fn bound(kafka: &TestServer, topic: &str, partition: i32, which: i64) -> i64 {
    let mut request = request::list_offsets(topic, which);
    request.topics[0].partitions[0].partition_index = partition;
    kafka.client().await.call(5, &request).await.topics[0].partitions[0].offset
}

/// Deletes a partition's records below an offset, as retention does.
async fn expire(kafka: &TestServer, topic: &str, partition: i32, offset: i64) {
    let mut request = request::delete_records(topic, offset);
    request.topics[0].partitions[0].partition_index = partition;
    let response = kafka.client().await.call(1, &request).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[tokio::test]
async fn nodes_create_their_topics_within_a_policy() {
    let link = Link::start().await;
    link.set(|faults| faults.policy = Some(strict_policy));
    let start = async || {
        start_spreading(node_config(), in_front_of(link.address))
            .await
            .unwrap()
    };
    let nodes = [start().await, start().await];
    until_both_serve(nodes.each_ref()).await;
    let topic = StateTopic::find(&cluster(link.address), SHARDS, 1)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(topic.partitions, 10);
    assert_eq!(topic.retention.time, Some(Duration::from_secs(30 * 86_400)));
}

#[tokio::test]
async fn state_outlasts_the_retention_of_older_records_and_its_loss_is_explained() {
    let kafka = kafka().await;
    kafka.client().await.create_topic(STATE, 1, WEEK).await;
    node(&kafka).await.shutdown().await;
    let end = bound(&kafka, STATE, 0, -1).await;
    node(&kafka).await.shutdown().await;
    // The partition now begins with the last record of the first node.
    expire(&kafka, STATE, 0, end - 1).await;
    let cluster = cluster(kafka.address());
    let topic = StateTopic::find(&cluster, STATE, 1).await.unwrap().unwrap();
    assert!(
        Follower::open(cluster, topic, 0)
            .await
            .unwrap()
            .contents()
            .snapshot
            .is_some()
    );
    node(&kafka).await.shutdown().await;
    expire(&kafka, STATE, 0, -1).await;
    let started = Node::start(node_config(), in_front_of(kafka.address())).await;
    let why = started.err().unwrap().to_string();
    assert!(
        why.contains("if no node runs for longer than the topic's retention.ms"),
        "{why}"
    );
}

#[tokio::test]
async fn a_new_node_takes_a_shard_whose_journal_has_expired() {
    let kafka = kafka().await;
    kafka.client().await.create_topic(SHARDS, 4, WEEK).await;
    kafka
        .client()
        .await
        .produce(SHARDS, 3, batch(&["of a former node"]))
        .await;
    expire(&kafka, SHARDS, 3, -1).await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    until_both_serve(nodes.each_ref()).await;
    // The directory's snapshots are trimmed to the one before the last, and each start writes one.
    let [first, second] = nodes;
    second.shutdown().await;
    expire(&kafka, STATE, 0, -1).await;
    let third = spreading(&kafka).await;
    until_both_serve([&first, &third]).await;
    until(async || bound(&kafka, SHARDS, 0, -2).await > 0).await;
}
