//! A Kafka with the restrictions of a hosted service.

use std::time::Duration;

use anabranch_server::upstream::{Checked, check};
use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::journal::{Follower, StateTopic};
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::create_topics::CreatableTopic;

use super::link::Link;
use super::spread::{spreading, start_spreading};
use super::*;

pub(super) const STATE: &str = "_anabranch.default.state";
pub(super) const SHARDS: &str = "_anabranch.default.shards";
const WEEK: &[(&str, &str)] = &[("retention.ms", "604800000")];

pub(super) fn cluster(kafka: SocketAddr) -> std::sync::Arc<Cluster> {
    Cluster::new(&in_front_of(kafka).bootstrap, Default::default(), 4)
}

fn strict_policy(topic: &CreatableTopic) -> bool {
    let mut settings = topic.configs.iter();
    topic.num_partitions <= 10
        && settings.all(|one| one.name == "retention.ms" && one.value.as_deref() != Some("-1"))
}

/// Returns the findings of `doctor` that are not good.
pub(super) async fn faults(kafka: SocketAddr) -> Vec<Checked> {
    let upstream = UpstreamConfig {
        spreads: true,
        ..in_front_of(kafka)
    };
    let mut found = check(&node_config(), &upstream).await;
    found.retain(|one| !matches!(one, Checked::Good(_)));
    found
}

pub(super) async fn until_both_serve(nodes: [&Node; 2]) {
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
    assert_eq!(faults(link.address).await, []);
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
    assert!(matches!(&faults(kafka.address()).await[..], [Checked::Error(text, _)] if *text == why));
}

#[tokio::test]
async fn running_nodes_write_their_state_again_when_kafka_has_deleted_it() {
    let kafka = kafka().await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    until_both_serve(nodes.each_ref()).await;
    expire(&kafka, SHARDS, 0, -1).await;
    for partition in [2, 3] {
        expire(
            &kafka,
            SHARDS,
            partition,
            bound(&kafka, SHARDS, partition, -1).await - 1,
        )
        .await;
    }
    assert_ne!(faults(kafka.address()).await, []);
    until(async || faults(kafka.address()).await.is_empty()).await;
    assert_eq!(spreading(&kafka).await.owned_shards(), [2]);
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
    assert_eq!(faults(kafka.address()).await, []);
    third.shutdown().await;
    first.shutdown().await;
    expire(&kafka, SHARDS, 0, -1).await;
    assert!(
        matches!(&faults(kafka.address()).await[..], [Checked::Error(why, _)] if why.contains("without a snapshot"))
    );
}

#[tokio::test]
async fn doctor_and_a_node_say_the_same_of_a_cluster_without_topic_ids() {
    let link = Link::start().await;
    for (newest, gap) in [
        ((ApiKey::Metadata, 8), "to v8, not v10 to v12"),
        ((ApiKey::Fetch, 11), "to v11, not v13 to v15"),
    ] {
        link.set(|faults| faults.newest = Some(newest));
        let [Checked::Error(why, _)] = &faults(link.address).await[..] else {
            panic!("doctor finds one error");
        };
        assert!(
            why.starts_with("no node can run in front of this cluster: it does not fetch by topic id"),
            "{why}"
        );
        assert!(why.ends_with(gap), "{why}");
        let started = Node::start(node_config(), in_front_of(link.address)).await;
        assert!(started.err().unwrap().to_string().starts_with(why));
    }
}

#[tokio::test]
async fn doctor_gives_all_commands_at_once() {
    let link = Link::start().await;
    link.set(|faults| faults.policy = Some(|_| false));
    let short = [("retention.ms", "1000"), ("retention.bytes", "-1")];
    link.kafka.client().await.create_topic(SHARDS, 2, &short).await;
    let found = faults(link.address).await;
    let [
        Checked::Error(why, _),
        Checked::Warning(..),
        Checked::Commands(lines),
    ] = &found[..]
    else {
        panic!("{found:?}");
    };
    let started = Node::start(node_config(), in_front_of(link.address)).await;
    assert_eq!(started.err().unwrap().to_string(), *why);
    let common = format!(
        " --bootstrap-server {} --command-config admin.properties",
        link.address
    );
    assert_eq!(
        Vec::from_iter(lines.iter().map(|line| line.replace(&common, ""))),
        [
            format!(
                "kafka-topics.sh --create --topic {STATE} --partitions 1 --replication-factor 1 --config cleanup.policy=delete \
                 --config max.message.bytes=1048588 --config message.timestamp.type=LogAppendTime \
                 --config min.insync.replicas=1 --config retention.bytes=-1 \
                 --config retention.ms=-1 --config segment.bytes=67108864 --config unclean.leader.election.enable=false"
            ),
            format!("kafka-topics.sh --alter --topic {SHARDS} --partitions 4"),
            format!("kafka-configs.sh --alter --topic {SHARDS} --add-config retention.ms=-1"),
        ]
    );
}
