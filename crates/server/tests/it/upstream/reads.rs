//! What reading through a node costs: racks and quotas.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::fetch::PartitionData;

use super::link::Link;
use super::*;
use crate::common::group::*;
use crate::divided::listed;

/// Reads a backlog and a new record through a node with a rack. Returns the bytes of records that the follower sent.
async fn read_with_follower(follower: fn(&mut PartitionData)) -> usize {
    let link = Link::start().await;
    let upstream = UpstreamConfig {
        rack: Some("b".to_owned()),
        ..in_front_of(link.address)
    };
    let node = Node::start(node_config(), upstream).await.unwrap();
    link.add_follower(follower).await;
    let mut direct = link.kafka.client().await;
    let mut through = client(&node).await;
    direct.create_topic("t", 1, &[]).await;
    for (offset, value) in [(0, "old"), (1, "new")] {
        direct.produce("t", 0, batch(&[value])).await;
        let fetched = through.fetch("t", 0, offset, 15_000).await;
        assert_eq!((fetched.error_code, fetched.log_start_offset), (0, 0));
        assert_eq!(values(&fetched), [value]);
    }
    assert_eq!(listed(&mut through, -2, -1).await, (0, 0, -1));
    link.follower_bytes()
}

#[tokio::test]
async fn a_node_with_a_rack_reads_the_follower_but_keeps_the_log_start_of_the_leader() {
    let bytes = read_with_follower(|data| data.log_start_offset = 1).await;
    assert!(bytes >= 2 * batch(&["old"]).len(), "{bytes}");
}

#[tokio::test]
async fn a_follower_that_lacks_records_causes_no_reset() {
    let out_of_range = read_with_follower(|data| {
        data.error_code = ErrorCode::OffsetOutOfRange.code();
        data.records = None;
    });
    let lagging = read_with_follower(|data| {
        data.high_watermark = 0;
        data.last_stable_offset = 0;
        data.records = None;
    });
    assert_eq!(tokio::join!(out_of_range, lagging), (0, 0));
}

#[tokio::test]
async fn a_quota_that_holds_a_group_up_is_named() {
    const BOTTLENECK: &str = r#"anabranch_group_bottleneck{consumergroup="g",cause="kafka-quota"}"#;
    let link = Link::start().await;
    let node = link.node().await;
    let mut direct = link.kafka.client().await;
    let topic = direct.create_topic("t", 1, &[]).await;
    direct.produce("t", 0, numbered(0..4_000)).await;
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.commit(0).await;
    assert_eq!(find_metric(&node, "anabranch_upstream_owner").await, Some(1.0));
    assert_eq!(find_metric(&node, BOTTLENECK).await, None);
    link.set(|faults| faults.throttled = Some(topic));
    direct.produce("t", 0, numbered(4_000..8_000)).await;
    member.client.send(12, &fetch("t", 0, 4_000, 15_000)).await;
    until(async || find_metric(&node, BOTTLENECK).await.is_some()).await;
    let health = http_get(node.http_address().unwrap(), "/api/v1/groups/g/health").await;
    assert!(
        health.contains(r#""bottleneck":"kafka-quota""#) && health.contains("Raise the quota"),
        "{health}"
    );
}
