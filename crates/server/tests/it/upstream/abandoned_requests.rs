//! Requests of a passed group that the client has given up on.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::groups::members_in;
use super::passage::{Consumer, start};
use super::*;
use crate::common::group::*;

#[tokio::test]
async fn a_static_member_is_not_fenced_by_its_own_earlier_join() {
    let (link, node) = start().await;
    link.kafka.client().await.create_topic("slow-topic", 1, &[]).await;
    link.set(|faults| faults.held_topic = Some("slow-topic"));
    let join_with = async |topic| {
        let request = JoinGroupRequest {
            group_instance_id: Some("pod-1".to_owned()),
            ..join("g", "", "range", subscription(topic))
        };
        LIBRDKAFKA.connect(&node).await.call(5, &request).await
    };
    let again = async {
        until(async || link.held_requests() > 0).await;
        let joined = join_with("t").await;
        link.set(|faults| faults.held_topic = None);
        joined
    };
    let (abandoned, joined) = tokio::join!(join_with("slow-topic"), again);
    assert_eq!(joined.error_code, 0);
    assert_eq!(members_in(&link.kafka).await[0].member_id, joined.member_id);
    assert_eq!(abandoned.error_code, ErrorCode::CoordinatorNotAvailable.code());
}

#[tokio::test]
async fn kafkas_assignment_is_repeated_until_the_member_reports_it() {
    let (_link, node) = start().await;
    let mut member = Consumer::default();
    until(async || member.heartbeat(&node, true).await).await;
    // librdkafka has given up on that response, and goes on with an ordinary heartbeat.
    member.assigned.clear();
    assert!(member.heartbeat(&node, false).await);
    member.heartbeat(&node, true).await;
    member.assigned.clear();
    assert!(!member.heartbeat(&node, false).await);
}
