//! The release of a group whose members have dropped a split topic.

use super::brakes::post;
use super::passage::custody;
use super::*;
use crate::common::group::*;
use crate::divided::divided_unevenly;

#[tokio::test]
async fn a_release_that_would_repeat_records_of_a_dropped_topic_needs_force() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("u", 1, &[]).await;
    for (mut member, _) in divided_unevenly(&node).await {
        member.client.call(1, &request::leave(&member.joined)).await;
    }
    let mut member = Member::enter_with(&node, LIBRDKAFKA, "range", &["u"]).await;
    until(async || {
        member.follow().await;
        custody(&node).await.dropped_records > 0
    })
    .await;
    let before = custody(&node).await;

    let response = post(&node, "release", "{}").await;
    let count = format!("about {} committed record", before.dropped_records);
    for part in ["409", "needs-force", &count] {
        assert!(response.contains(part), "{part}: {response}");
    }
    assert_eq!(custody(&node).await.state, "held");

    let disable = request::set_config(32, "g", "elastic.order", "partition");
    client(&node).await.call(1, &disable).await;
    let health = http_get(node.http_address().unwrap(), "/api/v1/groups/g/health").await;
    assert!(health.contains(&count), "{health}");

    post(&node, "release", r#"{"force":true}"#).await;
    until(async || custody(&node).await.split_partitions == 0).await;
}
