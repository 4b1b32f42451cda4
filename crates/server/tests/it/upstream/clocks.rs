//! A node whose wall clock is not Kafka's.

use std::time::{SystemTime, UNIX_EPOCH};

use anabranch_server::upstream::Checked;
use anabranch_upstream::journal::{Follower, Kind, StateTopic};
use anabranch_wire::batch::{BatchBuilder, BatchIter};
use bytes::Bytes;

use super::link::Link;
use super::restrictions::{STATE, cluster, faults};
use super::*;

pub(crate) const HOUR_MS: i64 = 3_600_000;

pub(crate) fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

/// Returns the timestamps of the batches in a topic's first partition.
pub(crate) async fn timestamps(kafka: &TestServer, topic: &str) -> Vec<i64> {
    let data = kafka.client().await.fetch(topic, 0, 0, 15_000).await;
    let bytes = data.records.unwrap().into_bytes();
    BatchIter::new(&bytes)
        .map(|found| found.unwrap().1.max_timestamp)
        .collect()
}

/// Creates the state topic as an operator does, perhaps with a dated record as older nodes write them.
async fn create_state(kafka: &TestServer, dated_ms: Option<i64>) {
    let mut admin = kafka.client().await;
    admin.create_topic(STATE, 1, &[("retention.ms", "600000")]).await;
    if let Some(dated_ms) = dated_ms {
        let mut batch = BatchBuilder::new();
        batch.append(dated_ms, None, Some(b"void"), &[]);
        assert_eq!(
            admin.produce(STATE, 0, batch.finish().unwrap()).await.error_code,
            0
        );
    }
}

/// Claims the journal and writes to it. Returns the timestamps of those two records.
async fn write_twice(link: &Link) -> [i64; 2] {
    let cluster = cluster(link.address);
    let topic = StateTopic::find_or_create(&cluster, STATE, 1).await.unwrap();
    let mut follower = Follower::open(cluster, topic, 0).await.unwrap();
    let mut writer = follower.claim(1).await.unwrap();
    writer.append(Kind::Entries, Bytes::new()).await.unwrap();
    *timestamps(&link.kafka, STATE).await.last_chunk().unwrap()
}

#[tokio::test]
async fn a_journal_is_dated_only_where_retention_needs_it_and_the_clock_is_not_behind() {
    let began_ms = wall_ms();
    for (dated_ms, is_dated) in [
        (None, false),
        (Some(began_ms - 1_000), true),
        (Some(began_ms + HOUR_MS / 2), false),
    ] {
        let link = Link::start().await;
        create_state(&link.kafka, dated_ms).await;
        let found = write_twice(&link).await;
        let is_right = |time_ms: &i64| {
            if is_dated {
                *time_ms >= began_ms
            } else {
                *time_ms == -1
            }
        };
        assert!(found.iter().all(is_right), "{dated_ms:?}: {found:?}");
    }
}

#[tokio::test]
async fn a_journal_is_dated_if_its_segment_has_a_dated_record_that_was_trimmed() {
    let began_ms = wall_ms();
    let link = Link::start().await;
    create_state(&link.kafka, None).await;
    link.set(|faults| faults.trimmed_timestamp_ms = Some(began_ms - 1_000));
    let _node = link.node().await;
    until(async || timestamps(&link.kafka, STATE).await.last() >= Some(&began_ms)).await;
}

#[tokio::test]
async fn a_journal_is_written_although_kafka_rejects_the_time_of_the_node() {
    let link = Link::start().await;
    create_state(&link.kafka, Some(wall_ms())).await;
    // Every timestamp is too old when it arrives.
    let strict = request::set_config(2, STATE, "message.timestamp.before.max.ms", "0");
    assert_eq!(
        link.kafka.client().await.call(1, &strict).await.responses[0].error_code,
        0
    );
    link.set(|faults| faults.write_lag = Some(Duration::from_millis(10)));
    assert_eq!(write_twice(&link).await, [-1, -1]);
}

#[tokio::test]
async fn kafka_dates_the_topics_that_a_node_creates() {
    let link = Link::start().await;
    let began_ms = wall_ms();
    write_twice(&link).await;
    let data = link.kafka.client().await.fetch(STATE, 0, 0, 0).await;
    let bytes = data.records.unwrap().into_bytes();
    let (_, first) = BatchIter::new(&bytes).next().unwrap().unwrap();
    assert!(first.is_log_append_time() && first.max_timestamp > began_ms - HOUR_MS);
}

#[tokio::test]
async fn doctor_warns_of_a_clock_that_is_not_kafkas() {
    let link = Link::start().await;
    for (kafka_ahead_ms, words) in [
        (-2 * HOUR_MS, "2 h 0 min ahead of"),
        (HOUR_MS / 6, "10 min behind"),
    ] {
        link.set(|faults| faults.clock_ahead_ms = Some(kafka_ahead_ms));
        let found = faults(link.address).await;
        assert!(
            matches!(&found[..], [Checked::Warning(text, _)] if text.contains(words)),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn without_the_quorum_the_clocks_are_compared_by_the_journal_of_a_running_node() {
    let link = Link::start().await;
    link.set(|faults| faults.newest = Some((anabranch_wire::api::ApiKey::DescribeQuorum, 0)));
    let node = link.node().await;
    let cluster = cluster(link.address);
    let topics = [StateTopic::find(&cluster, STATE, 1).await.unwrap().unwrap()];
    let compare = || anabranch_upstream::clock::compare(&cluster, &topics);
    until(async || {
        compare()
            .await
            .is_some_and(anabranch_upstream::clock::Skew::is_slight)
    })
    .await;
    node.shutdown().await;
    assert_eq!(compare().await, None);
}
