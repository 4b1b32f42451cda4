//! Compaction in a running broker: its task, its settings and its metrics.

use std::time::{Duration, Instant};

use anabranch_server::Config;
use anabranch_wire::batch::{BatchBuilder, BatchIter};

use crate::common::*;

const EAGER: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.ms", "1"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
];

fn often(config: &mut Config) {
    http_too(config);
    config
        .broker
        .insert("log.cleaner.backoff.ms".to_owned(), "10".to_owned());
}

async fn write(client: &mut Client, topic: &str, records: &[(&str, Option<&str>)]) {
    let mut builder = BatchBuilder::new();
    for (key, value) in records {
        builder.append(5, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    assert_eq!(
        client
            .produce(topic, 0, builder.finish().unwrap())
            .await
            .error_code,
        0
    );
}

/// Returns the number of records in a fetch from the start.
async fn count(client: &mut Client, topic: &str) -> i32 {
    let bytes = client
        .fetch(topic, 0, 0, 0)
        .await
        .records
        .unwrap_or_default()
        .into_bytes();
    BatchIter::new(&bytes)
        .map(|batch| batch.unwrap().1.record_count)
        .sum()
}

async fn metric(server: &TestServer, name: &str) -> u64 {
    metric_as(server, name).await
}

async fn metric_as<T: std::str::FromStr<Err: std::fmt::Debug>>(server: &TestServer, name: &str) -> T {
    let text = http_get(server.http(), "/metrics").await;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
async fn old_values_and_tombstones_go_only_in_a_compacted_topic() {
    let server = TestServer::with(often).await;
    let mut client = server.client().await;
    client.create_topic("table", 1, EAGER).await;
    client
        .create_topic("events", 1, &[("segment.ms", "1"), ("retention.ms", "-1")])
        .await;
    for topic in ["table", "events"] {
        write(&mut client, topic, &[("a", Some("a1")), ("b", Some("b1"))]).await;
        write(
            &mut client,
            topic,
            &[("a", Some("a2")), ("b", None), ("c", Some("c1"))],
        )
        .await;
    }
    until(async || metric(&server, "anabranch_compaction_removed_records_total").await == 3).await;
    until(async || count(&mut server.client().await, "table").await == 2).await;
    assert_eq!(metric(&server, "anabranch_clean_files").await, 1);

    let server = server.restart().await;
    let mut client = server.client().await;
    let table = client.fetch("table", 0, 0, 0).await;
    assert_eq!(values(&table), ["a2", "c1"]);
    assert_eq!((table.log_start_offset, table.high_watermark), (0, 5));
    assert_eq!(count(&mut client, "events").await, 5);
}

#[tokio::test]
async fn the_cleaner_keeps_to_its_rate() {
    let server = TestServer::with(|config| {
        often(config);
        let rate = "log.cleaner.io.max.bytes.per.second";
        config.broker.insert(rate.to_owned(), "600000".to_owned());
    })
    .await;
    let mut client = server.client().await;
    client.create_topic("table", 1, EAGER).await;
    let began = Instant::now();
    // Read twice and written once.
    write(&mut client, "table", &[("a", Some(&"x".repeat(100_000)))]).await;
    until(async || metric(&server, "anabranch_compaction_passes_total").await == 1).await;
    assert!(
        began.elapsed() >= Duration::from_millis(500),
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test]
async fn a_cleaner_that_is_too_slow_shows_as_behind_until_it_has_caught_up() {
    const RATE: &str = "log.cleaner.io.max.bytes.per.second";
    let server = TestServer::with(|config| {
        often(config);
        config.broker.insert(RATE.to_owned(), "100".to_owned());
    })
    .await;
    let behind = async || metric_as::<f64>(&server, "anabranch_compaction_behind_seconds").await;
    let mut client = server.client().await;
    client.create_topic("table", 1, EAGER).await;
    assert!(behind().await <= 0.0);
    write(&mut client, "table", &[("a", Some(&"x".repeat(100_000)))]).await;
    until(async || behind().await > 0.1).await;
    let faster = request::set_config(4, "", RATE, "1000000000");
    assert_eq!(client.call(1, &faster).await.responses[0].error_code, 0);
    until(async || behind().await <= 0.0).await;
    assert_eq!(metric(&server, "anabranch_compaction_passes_total").await, 1);
}
