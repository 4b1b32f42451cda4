//! Reading, writing and administering topics through a node.

use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, BatchIter};
use anabranch_wire::msg::*;

use super::*;
use crate::common::group::*;
use crate::divided::{listed, split_backlog};
use crate::transactions::{Producer, fetch_committed};

const LONG_MS: i32 = 15_000;

#[tokio::test]
async fn records_stay_in_kafka_and_clients_see_only_the_node() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    let id = through.create_topic("t", 2, &[]).await;
    assert_eq!(through.produce("t", 1, batch(&["a", "b"])).await.base_offset, 0);
    assert_eq!(values(&direct.fetch("t", 1, 0, 0).await), ["a", "b"]);

    let request = request::metadata(&["t"]);
    let described = through.call(12, &request).await;
    let [broker] = &described.brokers[..] else {
        panic!("{described:?}")
    };
    assert_eq!(
        (broker.port, described.topics[0].topic_id),
        (node.endpoint().port().into(), id)
    );
    assert!(
        described.topics[0]
            .partitions
            .iter()
            .all(|one| (one.leader_id, one.leader_epoch) == (broker.node_id, -1))
    );

    let fetched = through.fetch("t", 1, 0, LONG_MS).await;
    assert_eq!(values(&fetched), ["a", "b"]);
    let bytes = fetched.records.unwrap().into_bytes();
    assert!(BatchIter::new(&bytes).all(|found| found.unwrap().1.leader_epoch == -1));

    let waiting = through.send(12, &fetch("t", 1, 2, LONG_MS)).await;
    direct.produce("t", 1, batch(&["c"])).await;
    let woken = through.receive::<FetchRequest>(waiting, 12).await;
    assert_eq!(values(&woken.responses[0].partitions[0]), ["c"]);
}

#[tokio::test]
async fn an_offset_is_out_of_range_only_if_kafka_says_so() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    direct.create_topic("t", 1, &[]).await;
    assert_eq!(listed(&mut through, -1, -1).await, (0, 0, -1));
    // The node has not heard of these.
    direct.produce("t", 0, numbered(0..10)).await;
    direct.produce("t", 0, numbered(10..20)).await;
    assert_eq!(values(&through.fetch("t", 0, 10, LONG_MS).await).len(), 10);
    assert_eq!(through.fetch("t", 0, 21, 0).await.error_code, 1);
    direct.produce("t", 0, numbered(20..30)).await;
    assert_eq!(listed(&mut through, -1, -1).await, (0, 30, -1));
    assert_eq!(listed(&mut through, 25, -1).await, (0, 25, -1));

    let mut deletion = request::delete_records("t", 10);
    deletion.timeout_ms = 5_000;
    direct.call(2, &deletion).await;
    assert_eq!(through.fetch("t", 0, 0, LONG_MS).await.error_code, 1);
    assert_eq!(listed(&mut through, -2, -1).await, (0, 10, -1));
}

#[tokio::test]
async fn aborted_records_are_listed_for_plain_readers_and_left_out_of_slices() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut through = client(&node).await;
    through.create_topic("t", 1, &[]).await;
    let mut producer = Producer::start(&node, false, 60_000).await;
    for (value, count, commits) in [("aborted", 100, false), ("committed", 4_000, true)] {
        producer.send(value, count).await;
        producer.end(commits).await;
    }
    producer.send("open", 1).await;
    let fetched = through
        .call(12, &fetch_committed(0, LONG_MS))
        .await
        .responses
        .remove(0)
        .partitions
        .remove(0);
    let aborted = fetched
        .aborted_transactions
        .iter()
        .flatten()
        .map(|one| one.first_offset);
    assert_eq!(
        (aborted.collect::<Vec<_>>(), fetched.last_stable_offset),
        (vec![0], 4_102)
    );
    assert!(
        BatchIter::new(&fetched.records.unwrap().into_bytes())
            .all(|found| found.unwrap().1.leader_epoch == -1)
    );
    assert_eq!(values(&through.fetch("t", 0, 4_102, LONG_MS).await), ["open"]);
    for (mut member, at) in split_backlog(&node, LIBRDKAFKA).await {
        let read = values(&member.client.fetch("t", 0, at.to_wire(), LONG_MS).await);
        assert!(
            !read.is_empty() && read.iter().all(|value| value == "committed"),
            "{read:?}"
        );
        // A reader outside the group gets the log under the slice's id, with the aborted transactions in the same offsets.
        let start = at.to_wire() - at.offset();
        let response = through.call(12, &fetch_committed(start, LONG_MS)).await;
        let fetched = &response.responses[0].partitions[0];
        let aborted = fetched.aborted_transactions.iter().flatten();
        assert!(aborted.map(|one| one.first_offset).eq([start]));
        assert_eq!(fetched.last_stable_offset, start + 4_102);
    }
}

#[tokio::test]
async fn a_topic_that_was_created_again_is_not_served_from_the_cache() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    for value in ["old", "new"] {
        let deletion = request::delete_topic("t");
        direct.call(5, &deletion).await;
        let id = direct.create_topic("t", 1, &[]).await;
        direct.produce("t", 0, batch(&[value])).await;
        let request = request::metadata(&["t"]);
        assert_eq!(through.call(12, &request).await.topics[0].topic_id, id);
        assert_eq!(values(&through.fetch("t", 0, 0, LONG_MS).await), [value]);
    }
}

#[tokio::test]
async fn members_that_are_further_apart_than_memory_read_kafka_once() {
    const BATCHES: i64 = 64;
    let kafka = kafka().await;
    let upstream = UpstreamConfig {
        cache_bytes: 1 << 20,
        disk_bytes: 64 << 20,
        ..in_front_of(kafka.address())
    };
    let node = Node::start(node_config(), upstream).await.unwrap();
    let (mut direct, mut through, mut stored) = (kafka.client().await, client(&node).await, 0);
    direct.create_topic("t", 1, &[]).await;
    for _ in 0..BATCHES {
        let mut builder = BatchBuilder::new();
        for key in 0..64_u8 {
            builder.append(1, Some(&[key]), Some(&[b'v'; 1_000]), &[]);
        }
        stored += builder.size();
        direct.produce("t", 0, builder.finish().unwrap()).await;
    }
    let _members = split_backlog(&node, LIBRDKAFKA).await;
    let mut read_bytes = Vec::new();
    for _ in 0..2 {
        let mut offset = 0;
        while offset < BATCHES * 64 {
            offset += values(&through.fetch("t", 0, offset, LONG_MS).await).len() as i64;
        }
        read_bytes.push(metric(&node, "anabranch_upstream_read_bytes_total").await);
    }
    assert!(read_bytes[0] >= stored as f64);
    assert!(
        read_bytes[1] - read_bytes[0] < stored as f64 / 4.0,
        "{read_bytes:?} of {stored}"
    );
    assert!(metric(&node, "anabranch_upstream_cache_bytes{tier=\"memory\"}").await <= f64::from(1 << 20));
}

#[tokio::test]
async fn elastic_settings_stay_in_the_shard_and_what_cannot_work_is_rejected() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    through
        .create_topic("t", 1, &[("elastic.mode", "slices"), ("retention.ms", "7000")])
        .await;
    let keys = Some(vec!["elastic.mode".to_owned(), "retention.ms".to_owned()]);
    let resource = describe_configs::DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".to_owned(),
        configuration_keys: keys,
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    for (client, mode) in [(&mut direct, "off"), (&mut through, "slices")] {
        let configs = client.call(4, &request).await.results.remove(0).configs;
        let mut found = Vec::from_iter(configs.into_iter().filter_map(|config| config.value));
        found.sort();
        assert_eq!(found, ["7000", mode]);
    }

    let queues = through
        .call(7, &create_topic("q", 1, &[("elastic.mode", "queues")]))
        .await
        .topics
        .remove(0);
    assert_eq!(queues.error_code, ErrorCode::InvalidConfig.code());
    assert!(
        queues
            .error_message
            .unwrap()
            .contains("not available in upstream mode")
    );
    let page = http_get(node.http_address().unwrap(), "/api/v1/topics/t/messages").await;
    assert_eq!(parts(&page).0, 501, "{page}");
    assert_eq!(
        parts(&http_get(node.http_address().unwrap(), "/api/v1/topics/t").await).0,
        200
    );
}

#[tokio::test]
async fn a_reader_at_an_end_that_the_node_knows_is_not_told_that_the_partition_ends_there() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    direct.create_topic("t", 1, &[]).await;
    assert_eq!(listed(&mut through, -1, -1).await, (0, 0, -1));
    direct.produce("t", 0, numbered(0..10)).await;
    assert_eq!(through.fetch("t", 0, 0, 0).await.high_watermark, 10);
}

#[tokio::test]
async fn the_topics_of_the_state_are_not_listed() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut direct = kafka.client().await;
    let mut through = client(&node).await;
    direct.create_topic("t", 1, &[]).await;
    direct.create_topic("_anabranch.other.state", 1, &[]).await;
    let expected = ["__consumer_offsets", "t"];
    let topics = through.call(12, &request::all_metadata()).await.topics;
    assert_eq!(
        Vec::from_iter(topics.into_iter().filter_map(|topic| topic.name)),
        expected
    );
    let all = DescribeTopicPartitionsRequest {
        response_partition_limit: 100,
        ..Default::default()
    };
    let topics = through.call(0, &all).await.topics;
    assert_eq!(
        Vec::from_iter(topics.into_iter().filter_map(|topic| topic.name)),
        expected
    );
    for name in expected {
        let ends = through.call(7, &request::list_offsets(name, -1)).await;
        assert_eq!(ends.topics[0].partitions[0].error_code, 0, "{name}");
    }
}
