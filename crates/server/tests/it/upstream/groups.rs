//! Taking a group over from Kafka, and giving it back.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::protocol::encode_assignment;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use super::passage::held_member;
use super::*;
use crate::common::group::*;
use crate::divided::{RECORDS, divided, divided_unevenly, split_backlog_of};

/// Returns the offset and metadata that group `g` has in `t-0`, for a tool.
pub(super) async fn committed(at: &impl Endpoint) -> (i64, String) {
    let request = request::offset();
    let one = Client::connect(at.endpoint())
        .await
        .call(7, &request)
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!(one.error_code, 0);
    (one.committed_offset, one.metadata.unwrap_or_default())
}

pub(super) async fn leave(mut member: Member) {
    let request = request::leave(&member.joined);
    assert_eq!(member.client.call(1, &request).await.error_code, 0);
}

pub(super) async fn join_error(at: &impl Endpoint) -> Option<ErrorCode> {
    let joined = Client::connect(at.endpoint())
        .await
        .call(3, &join("g", "", "range", subscription("t")))
        .await;
    ErrorCode::from_i16(joined.error_code)
}

pub(crate) async fn members_in(kafka: &TestServer) -> Vec<describe_groups::DescribedGroupMember> {
    let request = DescribeGroupsRequest {
        groups: vec!["g".to_owned()],
        ..Default::default()
    };
    kafka
        .client()
        .await
        .call(5, &request)
        .await
        .groups
        .remove(0)
        .members
}

#[tokio::test]
async fn a_group_moves_in_and_out_and_never_works_on_both_sides() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    kafka.client().await.produce("t", 0, numbered(0..100)).await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    direct.commit(20).await;
    leave(direct).await;

    let mut member = held_member(&node).await;
    assert_eq!(member.position().await, Some(20));
    assert_eq!(
        join_error(&kafka).await,
        Some(ErrorCode::InconsistentGroupProtocol)
    );
    member.commit(30).await;
    until(async || committed(&kafka).await.0 == 30).await;
    member.commit(40).await;
    leave(member).await;

    until_group_is_empty(&kafka).await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    assert_eq!(direct.position().await, Some(40));
    direct.commit(50).await;
    assert_eq!(committed(&node).await.0, 50);
}

#[tokio::test]
async fn a_backlog_that_the_node_has_not_heard_of_is_split_before_a_member_is_behind() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    let mut earlier = client(&node).await;
    // The node adopts the topic while it is empty, and no member reads it.
    let listed = earlier.call(7, &request::list_offsets("t", -1)).await;
    assert_eq!(listed.topics[0].partitions[0].offset, 0);
    kafka.client().await.produce("t", 0, numbered(0..RECORDS)).await;
    enable(&node).await;
    let first = Member::enter(&node, LIBRDKAFKA).await;
    // The planner sees the group before its first Fetch. The members commit no record, so they show no speed.
    tokio::time::sleep(std::time::Duration::from_millis(1_200)).await;
    let [(_, a), (_, b)] = split_backlog_of(first, &node).await;
    assert_eq!((a.offset(), b.offset()), (0, 0));
}

#[tokio::test]
async fn a_node_learns_of_a_new_partition_before_a_leader_assigns_it() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    let Member {
        mut client, joined, ..
    } = held_member(&node).await;
    let request = join("g", &joined.member_id, "range", subscription("t"));
    let joined = client.call(5, &request).await;
    let grow = CreatePartitionsRequest {
        topics: vec![create_partitions::CreatePartitionsTopic {
            name: "t".to_owned(),
            count: 2,
            assignments: None,
        }],
        ..Default::default()
    };
    assert_eq!(kafka.client().await.call(3, &grow).await.results[0].error_code, 0);
    let request = SyncGroupRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![sync_group::SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment: encode_assignment(&[("t".to_owned(), vec![0, 1])]),
        }],
        ..Default::default()
    };
    // Where the broker assigns, the new partition begins a rebalance at once.
    let synced = client.call(3, &request).await;
    assert!(matches!(synced.error_code, 0 | 27), "{synced:?}");
    assert_eq!(
        super::spread::get(&node, "overview").await["topics"][0]["partitions"],
        2
    );
}

#[tokio::test]
async fn a_split_outlives_its_members_unless_an_offset_is_committed_in_kafka() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    for (member, _) in divided_unevenly(&node).await {
        leave(member).await;
    }
    assert_eq!(committed(&node).await, (0, "anabranch:default:0:0".to_owned()));
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    let position = soon(async {
        loop {
            member.follow().await;
            if let Some(position) = member.position().await {
                return position;
            }
        }
    });
    assert_eq!(SliceOffset::from_wire(position.await).unwrap().offset(), 0);
    leave(member).await;

    until_group_is_empty(&kafka).await;
    let mut direct = Member::enter(&kafka, LIBRDKAFKA).await;
    direct.commit(3_000).await;
    leave(direct).await;
    assert_eq!(
        Member::enter(&node, LIBRDKAFKA).await.position().await,
        Some(3_000)
    );
}

#[tokio::test]
async fn members_are_removed_when_an_operator_removes_the_placeholder() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    let member = held_member(&node).await;
    let instance = members_in(&kafka).await.remove(0).group_instance_id;
    assert_eq!(instance.as_deref(), Some("anabranch-default-0"));
    let members = vec![leave_group::MemberIdentity {
        group_instance_id: instance,
        ..Default::default()
    }];
    kafka
        .client()
        .await
        .call(
            4,
            &LeaveGroupRequest {
                group_id: "g".to_owned(),
                members,
                ..Default::default()
            },
        )
        .await;
    let heartbeat = request::heartbeat(&member.joined);
    until(async || {
        client(&node).await.call(3, &heartbeat).await.error_code == ErrorCode::UnknownMemberId.code()
    })
    .await;
}

#[tokio::test]
async fn a_reset_through_the_node_goes_to_kafka_and_ends_the_split() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    for (member, _) in divided(&node, LIBRDKAFKA).await {
        leave(member).await;
    }
    let reset = request::commit("g", 0, 7);
    assert_eq!(
        client(&node).await.call(7, &reset).await.topics[0].partitions[0].error_code,
        0
    );
    assert_eq!(committed(&kafka).await.0, 7);
    let page = http_get(node.http_address().unwrap(), "/api/v1/groups/g/offsets").await;
    assert!(page.contains("\"committed\":7,\"lag\":3993}]"), "{page}");
}

#[tokio::test]
async fn the_lag_in_seconds_is_the_age_of_the_first_unread_batch() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    for hours in [3, 2, 1] {
        let mut builder = anabranch_wire::batch::BatchBuilder::new();
        builder.append(now_ms - hours * 3_600_000, None, Some(b"v"), &[]);
        let batch = builder.finish().unwrap();
        kafka.client().await.produce("t", 0, batch).await;
    }
    // The member fetches nothing, so the node must load each batch for the metric.
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    let name = "anabranch_group_lag_seconds{consumergroup=\"g\",topic=\"t\"}";
    for (offset, hours) in [(1, 2), (2, 1), (3, 0)] {
        member.commit(offset).await;
        let is_right = |seconds| seconds as i64 / 3_600 == hours;
        until(async || find_metric(&node, name).await.is_some_and(is_right)).await;
    }
}

#[tokio::test]
async fn a_split_has_the_metrics_of_the_lag_alerts() {
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let _members = divided(&node, LIBRDKAFKA).await;
    for name in ["lag_seconds", "hottest_slot_share"] {
        let name = format!("anabranch_group_{name}{{consumergroup=\"g\",topic=\"t\"}}");
        until(async || find_metric(&node, &name).await > Some(0.0)).await;
    }
    let idle = "anabranch_group_idle_members{consumergroup=\"g\"}";
    until(async || find_metric(&node, idle).await == Some(0.0)).await;
}
