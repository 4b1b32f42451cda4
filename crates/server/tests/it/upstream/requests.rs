//! What single requests may rely on at a node, as they do on Kafka.

use std::time::Duration;

use anabranch_upstream::cluster::{Cluster, Target};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::link::Link;
use super::*;
use crate::common::group::*;

#[tokio::test]
async fn a_fetch_below_the_high_watermark_has_a_batch_even_if_it_must_not_wait() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    direct.create_topic("t", 3, &[]).await;
    for (partition, min_bytes, wait_ms) in [(0, 0, 15_000), (1, 1, 0), (2, 0, 0)] {
        direct.produce("t", partition, batch(&["a"])).await;
        let request = FetchRequest {
            min_bytes,
            ..fetch("t", partition, 0, wait_ms)
        };
        assert_eq!(
            values(&through.call(12, &request).await.responses[0].partitions[0]),
            ["a"]
        );
    }
}

#[tokio::test]
async fn a_high_watermark_covers_forwarded_writes_and_is_at_most_a_second_old() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    direct.create_topic("t", 1, &[]).await;
    direct.produce("t", 0, batch(&["a"])).await;
    // It never reaches the end of the log, which the node would then follow.
    let first_batch = FetchRequest {
        max_bytes: 1,
        ..fetch("t", 0, 0, 15_000)
    };
    for end in 2..10 {
        if end < 9 {
            through.produce("t", 0, batch(&["b"])).await;
        } else {
            direct.produce("t", 0, batch(&["c"])).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(
            through.call(12, &first_batch).await.responses[0].partitions[0].high_watermark,
            end
        );
    }
}

#[tokio::test]
async fn the_records_of_a_deleted_topic_are_served_for_at_most_a_second() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let (mut direct, mut through) = (kafka.client().await, client(&node).await);
    let first_batch = FetchRequest {
        max_bytes: 1,
        ..fetch("t", 0, 0, 15_000)
    };
    for value in ["old", "new"] {
        let deletion = request::delete_topic("t");
        direct.call(5, &deletion).await;
        direct.create_topic("t", 1, &[]).await;
        for _ in 0..2 {
            direct.produce("t", 0, batch(&[value])).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let read = soon(async {
            loop {
                let fetched = &through.call(12, &first_batch).await.responses[0].partitions[0];
                if fetched.error_code == 0 {
                    return values(fetched);
                }
            }
        });
        assert_eq!(read.await, [value]);
    }
}

#[tokio::test]
async fn fetches_to_kafka_leave_time_for_tiered_storage() {
    let link = Link::start().await;
    let node = link.node().await;
    let (mut direct, mut through) = (link.kafka.client().await, client(&node).await);
    let id = direct.create_topic("t", 1, &[]).await;
    link.set(|faults| faults.tiered = Some(id));
    for (offset, value) in (0..).zip(["loaded", "polled"]) {
        direct.produce("t", 0, batch(&[value])).await;
        assert_eq!(values(&through.fetch("t", 0, offset, 15_000).await), [value]);
    }
}

#[tokio::test]
async fn a_request_to_kafka_times_out_on_silence_and_not_while_its_response_arrives() {
    let link = Link::start().await;
    let mut direct = link.kafka.client().await;
    direct.create_topic("t", 1, &[]).await;
    direct.produce("t", 0, batch(&[&"v".repeat(4_000)])).await;
    let cluster = Cluster::new(&in_front_of(link.address).bootstrap, Default::default(), 1);
    let arrives = async |pause: Duration, timeout: Duration| {
        link.set(|faults| faults.fetch_pause = Some(pause));
        let request = fetch("t", 0, 0, 0);
        soon(cluster.call(Target::Any, 12..=12, &request, timeout))
            .await
            .is_ok()
    };
    // The response comes in over 40 parts, so it takes longer than the timeout.
    for timeout in anabranch_testkit::lengthening(Duration::from_secs(3)) {
        if arrives(timeout / 30, timeout).await {
            break;
        }
    }
    assert!(!arrives(Duration::from_secs(600), Duration::from_millis(100)).await);
}

#[tokio::test]
async fn a_request_that_is_not_advertised_gets_an_error_and_keeps_its_connection() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut through = client(&node).await;
    let advertised = through.call(0, &ApiVersionsRequest::default()).await.api_keys;
    for (key, versions) in anabranch_wire::api::advertised() {
        let found = advertised.iter().find(|api| api.api_key == key.number());
        for version in versions.filter(|version| found.is_none_or(|api| *version > api.max_version)) {
            macro_rules! call_one_of {
                ($($request:ident)*) => {
                    match key {
                        anabranch_wire::api::ApiKey::Produce => { through.call(version, &produce("t", 0, 1, numbered(0..1))).await; }
                        $(key if key == <$request as anabranch_wire::prim::Message>::KEY => {
                            through.call(version, &$request::default()).await;
                        })*
                        _ => panic!("{key} is missing here"),
                    }
                };
            }
            call_one_of! {
                ListOffsetsRequest OffsetCommitRequest OffsetFetchRequest OffsetForLeaderEpochRequest EndTxnRequest
                TxnOffsetCommitRequest DescribeAclsRequest CreateAclsRequest DeleteAclsRequest ElectLeadersRequest
                AlterReplicaLogDirsRequest DescribeLogDirsRequest AlterPartitionReassignmentsRequest
                ListPartitionReassignmentsRequest DescribeClientQuotasRequest AlterClientQuotasRequest
                DescribeUserScramCredentialsRequest AlterUserScramCredentialsRequest DescribeQuorumRequest
                DescribeProducersRequest DescribeTransactionsRequest ListTransactionsRequest
                ListConfigResourcesRequest DescribeTopicPartitionsRequest
            }
        }
    }
    let errors = [
        through.call(5, &EndTxnRequest::default()).await.error_code,
        through
            .call(12, &produce("t", 0, 1, numbered(0..1)))
            .await
            .responses[0]
            .partition_responses[0]
            .error_code,
    ];
    assert_eq!(errors, [ErrorCode::UnsupportedVersion.code(); 2]);
}

#[tokio::test]
async fn a_pattern_adopts_only_the_topics_that_it_matches() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let names = ["orders", "named", "old-orders"];
    for name in names {
        kafka.client().await.create_topic(name, 1, &[]).await;
    }
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "member".to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["named".to_owned()]),
        subscribed_topic_regex: Some("ord.*".to_owned()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(client(&node).await.call(1, &request).await.error_code, 0);
    for (name, status) in names.into_iter().zip([200, 200, 404]) {
        let path = format!("/api/v1/topics/{name}?local=true");
        let page = http_get(node.http_address().unwrap(), &path).await;
        assert_eq!(parts(&page).0, status, "{name}");
    }
}
