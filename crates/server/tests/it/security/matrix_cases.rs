//! The requests of [`super::matrix`]. Topics begin with t, groups with g, transactional ids with x.

use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Uuid;

use super::login::alter_user;
use super::matrix::Table;
use super::secured::{describe_all_acls, every_acl};
use crate::common::group::{join, subscription};
use crate::common::*;

/// Makes a struct of some fields and the defaults of the others.
macro_rules! new {
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion, reason = "one form for all messages")]
        let made = $($name)::+ { $($field: new!(@value $field $($value)?).into(),)* ..Default::default() };
        made
    }};
}
pub(super) use new;

fn heartbeat(group: &str) -> ConsumerGroupHeartbeatRequest {
    new!(ConsumerGroupHeartbeatRequest {
        group_id: group,
        member_id: "AAAAAAAAAAAAAAAAAAAAAQ",
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: vec!["t".to_owned()],
        topic_partitions: Vec::new()
    })
}

fn reset_share_group() -> AlterShareGroupOffsetsRequest {
    let topic = alter_share_group_offsets::AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![Default::default()],
    };
    AlterShareGroupOffsetsRequest {
        group_id: "g-share-empty".into(),
        topics: vec![topic],
    }
}

fn init_transaction() -> InitProducerIdRequest {
    new!(InitProducerIdRequest {
        transactional_id: "x".to_owned(),
        transaction_timeout_ms: 60_000
    })
}

fn commit(group: &str, name: &str, topic_id: Uuid) -> OffsetCommitRequest {
    let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
    let topic = new!(offset_commit::OffsetCommitRequestTopic {
        name,
        topic_id,
        partitions
    });
    new!(OffsetCommitRequest {
        group_id: group,
        topics: vec![topic]
    })
}

/// Makes sure that the topics t and t-doomed, a transactional id, and groups with an offset and with an assignment exist.
/// Returns the topic's id.
pub(super) async fn prepare(admin: &mut Client) -> Uuid {
    soon(async {
        loop {
            admin.call(7, &create_topic("t", 1, &[])).await;
            admin.call(7, &create_topic("t-doomed", 1, &[])).await;
            admin.call(3, &new!(FindCoordinatorRequest { key: "g" })).await;
            admin
                .call(
                    3,
                    &new!(FindCoordinatorRequest {
                        key: "x",
                        key_type: 1_i8
                    }),
                )
                .await;
            admin.call(0, &reset_share_group()).await;
            let initialized = admin.call(4, &init_transaction()).await.error_code;
            let committed = admin.call(8, &commit("g", "t", Uuid::default())).await;
            let assignment = admin.call(1, &heartbeat("g-assigned")).await.assignment;
            let assigned =
                assignment.and_then(|assignment| Some(assignment.topic_partitions.first()?.topic_id));
            if let (0, 0, Some(topic_id)) = (
                initialized,
                committed.topics[0].partitions[0].error_code,
                assigned,
            ) {
                return topic_id;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    })
    .await
}

pub(super) async fn send_all(table: &mut Table, id: Uuid) {
    // The topic as a request of `version` names it, if the API has ids from version `since` on.
    let t = move |version: i16, since: i16| {
        if version >= since {
            ("", id)
        } else {
            ("t", Uuid::default())
        }
    };
    Box::pin(records(table, t)).await;
    Box::pin(topics(table, id)).await;
    Box::pin(groups(table, t)).await;
    Box::pin(cluster(table)).await;
    Box::pin(transactions(table)).await;
    Box::pin(share_groups(table, id)).await;
}

fn shown(is_shown: bool) -> String {
    if is_shown { " listed" } else { "" }.to_owned()
}

#[rustfmt::skip] // a table
async fn records(table: &mut Table, t: impl Fn(i16, i16) -> (&'static str, Uuid)) {
    let to_t = |v, records| {
        let mut request = produce(t(v, 13).0, 0, -1, records);
        request.topic_data[0].topic_id = t(v, 13).1;
        request
    };
    table.case("", |v| to_t(v, batch(&["x"]))).await;
    let mut builder = BatchBuilder::new();
    builder.producer(1 << 40, 0, 0).transactional(true).append(0, None, None, &[]);
    let transactional = builder.finish().unwrap();
    table.case(" in a transaction", |v| ProduceRequest { transactional_id: Some("x".to_owned()), ..to_t(v, transactional.clone()) }).await;
    table.case("", |v| {
        let mut request = fetch(t(v, 13).0, 0, 0, 0);
        (request.topics[0].topic_id, request.topics[0].partitions[0].partition_max_bytes) = (t(v, 13).1, 1);
        request
    }).await;
    table.case(" of no topic", |_| produce("t-none", 0, -1, batch(&["x"]))).await;
    let partition = new!(list_offsets::ListOffsetsPartition { timestamp: -1 });
    let topic = new!(list_offsets::ListOffsetsTopic { name: "t", partitions: vec![partition] });
    table.case("", |_| new!(ListOffsetsRequest { replica_id: -1, topics: vec![topic.clone()] })).await;
    let topic = offset_for_leader_epoch::OffsetForLeaderTopic { topic: "t".into(), partitions: vec![Default::default()] };
    table.case("", |_| new!(OffsetForLeaderEpochRequest { topics: vec![topic.clone()] })).await;
    let topic = delete_records::DeleteRecordsTopic { name: "t".into(), partitions: vec![Default::default()] };
    table.case("", |_| new!(DeleteRecordsRequest { topics: vec![topic.clone()] })).await;
    let topic = new!(describe_producers::TopicRequest { name: "t", partition_indexes: vec![0] });
    table.case("", |_| new!(DescribeProducersRequest { topics: vec![topic.clone()] })).await;
}

#[rustfmt::skip] // a table
async fn topics(table: &mut Table, id: Uuid) {
    let metadata = |v: i16, topics: Option<Vec<metadata::MetadataRequestTopic>>| new!(MetadataRequest { topics: topics, allow_auto_topic_creation: v < 4, include_topic_authorized_operations: v >= 8 });
    let operations = |bits: i32| if bits > 0 { format!(" operations={bits}") } else { String::new() };
    table.case_with("", |v| Some(metadata(v, Some(vec![topic("t")]))), |r| operations(r.topics[0].topic_authorized_operations)).await;
    let by_id = metadata::MetadataRequestTopic { name: None, topic_id: id };
    table.case_with(" by id", |v| (v >= 12).then(|| metadata(v, Some(vec![by_id.clone()]))), |r| shown(r.topics[0].name.is_some())).await;
    table.case_with(" of all", |v| (v > 0).then(|| metadata(v, None)), |r| shown(!r.topics.is_empty())).await;
    let fresh = || topic(&format!("t-{}", std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos()));
    table.case_with(" creating", |v| (v == 12).then(|| new!(MetadataRequest { topics: vec![fresh()] })), |_| String::new()).await;
    let named = vec![describe_topic_partitions::TopicRequest { name: "t".into() }];
    table.case_with("", |_| Some(new!(DescribeTopicPartitionsRequest { topics: named.clone() })), |r| operations(r.topics[0].topic_authorized_operations)).await;
    table.case_with(" of all", |_| Some(DescribeTopicPartitionsRequest::default()), |r| shown(!r.topics.is_empty())).await;
    table.case("", |_| CreateTopicsRequest { validate_only: true, ..create_topic("t-new", 1, &[]) }).await;
    table.case_with("", |v| (v == 5).then(|| new!(DeleteTopicsRequest { topic_names: vec!["t-doomed".to_owned()], timeout_ms: 9_000 })), |_| String::new()).await;
    table.case(" of no topic", |v| match v {
        6.. => new!(DeleteTopicsRequest { topics: vec![new!(delete_topics::DeleteTopicState { name: "t-none".to_owned() })], timeout_ms: 9_000 }),
        _ => new!(DeleteTopicsRequest { topic_names: vec!["t-none".to_owned()], timeout_ms: 9_000 }),
    }).await;
    let grown = create_partitions::CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None };
    table.case("", |_| new!(CreatePartitionsRequest { topics: vec![grown.clone()], validate_only: true, timeout_ms: 9_000 })).await;
    for (case, kind, name) in [(" of a topic", 2_i8, "t"), (" of the broker", 4, ""), (" of a group", 32, "g")] {
        table.case(case, |_| new!(DescribeConfigsRequest { resources: vec![new!(describe_configs::DescribeConfigsResource { resource_type: kind, resource_name: name })] })).await;
        table.case(case, |_| new!(AlterConfigsRequest { validate_only: true, resources: vec![new!(alter_configs::AlterConfigsResource { resource_type: kind, resource_name: name })] })).await;
        table.case(case, |_| new!(IncrementalAlterConfigsRequest { validate_only: true, resources: vec![new!(incremental_alter_configs::AlterConfigsResource { resource_type: kind, resource_name: name })] })).await;
    }
}

#[rustfmt::skip] // a table
async fn groups(table: &mut Table, t: impl Fn(i16, i16) -> (&'static str, Uuid)) {
    let names = |name: &str| vec![name.to_owned()];
    table.case(" of a group", |v| if v >= 4 { new!(FindCoordinatorRequest { coordinator_keys: names("g") }) } else { new!(FindCoordinatorRequest { key: "g" }) }).await;
    table.case("", |_| join("g-none", "unknown", "range", subscription("t"))).await;
    table.case("", |v| new!(SyncGroupRequest { group_id: "g-none", protocol_type: (v >= 5).then(|| "consumer".to_owned()), protocol_name: (v >= 5).then(|| "range".to_owned()) })).await;
    table.case("", |_| new!(HeartbeatRequest { group_id: "g-none" })).await;
    table.case("", |_| new!(LeaveGroupRequest { group_id: "g-none" })).await;
    table.case("", |_| heartbeat("g-joined")).await;
    table.case_with("", |_| Some(ListGroupsRequest::default()), |r| shown(!r.groups.is_empty())).await;
    table.case_with("", |v| Some(new!(DescribeGroupsRequest { groups: names("g"), include_authorized_operations: v >= 3 })),
        |r| format!(" operations={}", r.groups[0].authorized_operations.max(0))).await;
    table.case("", |_| new!(ConsumerGroupDescribeRequest { group_ids: names("g-assigned") })).await;
    table.case("", |_| new!(DeleteGroupsRequest { groups_names: names("g-none") })).await;
    table.case("", |v| commit("g", t(v, 10).0, t(v, 10).1)).await;
    let fetch = |v: i16, is_named: bool| match v {
        8.. => {
            let topic = new!(offset_fetch::OffsetFetchRequestTopics { name: t(v, 10).0, topic_id: t(v, 10).1, partition_indexes: vec![0] });
            new!(OffsetFetchRequest { groups: vec![new!(offset_fetch::OffsetFetchRequestGroup { group_id: "g", topics: is_named.then(|| vec![topic]) })] })
        }
        _ => {
            let topic = new!(offset_fetch::OffsetFetchRequestTopic { name: "t", partition_indexes: vec![0] });
            new!(OffsetFetchRequest { group_id: "g", topics: is_named.then(|| vec![topic]) })
        }
    };
    table.case("", |v| fetch(v, true)).await;
    table.case_with(" of all", |v| (v >= 2).then(|| fetch(v, false)), |r| shown(!r.topics.is_empty() || r.groups.iter().any(|group| !group.topics.is_empty()))).await;
    let topic = offset_delete::OffsetDeleteRequestTopic { name: "t".into(), partitions: vec![Default::default()] };
    table.case("", |_| new!(OffsetDeleteRequest { group_id: "g-assigned", topics: vec![topic.clone()] })).await;
}

#[rustfmt::skip] // a table
async fn cluster(table: &mut Table) {
    table.case("", |_| ApiVersionsRequest::default()).await;
    table.case_with("", |_| Some(new!(DescribeClusterRequest { include_cluster_authorized_operations: true })), |r| format!(" operations={}", r.cluster_authorized_operations)).await;
    table.case("", |_| describe_all_acls()).await;
    let nameless = create_acls::AclCreation { resource_type: 2, principal: "User:a".into(), operation: 3, permission_type: 3, ..Default::default() };
    table.case("", |_| CreateAclsRequest { creations: vec![nameless.clone()] }).await;
    table.case("", |_| DeleteAclsRequest { filters: vec![delete_acls::DeleteAclsFilter { principal_filter: Some("User:none".into()), ..every_acl() }] }).await;
    // Kafka does not respond when it denies the null list.
    table.case("", |_| DescribeUserScramCredentialsRequest { users: Some(Vec::new()) }).await;
    table.case("", |_| alter_user("none", None)).await;
    table.case("", |_| DescribeLogDirsRequest::default()).await;
    let moved = alter_replica_log_dirs::AlterReplicaLogDir { path: "/none".into(), topics: vec![alter_replica_log_dirs::AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![0] }] };
    table.case("", |_| AlterReplicaLogDirsRequest { dirs: vec![moved.clone()] }).await;
    table.case("", |_| DescribeQuorumRequest::default()).await;
    let elected = elect_leaders::TopicPartitions { topic: "t".into(), partitions: vec![0] };
    table.case("", |_| new!(ElectLeadersRequest { topic_partitions: vec![elected.clone()] })).await;
    table.case("", |_| AlterPartitionReassignmentsRequest::default()).await;
    table.case("", |_| ListPartitionReassignmentsRequest::default()).await;
    table.case("", |_| ListConfigResourcesRequest::default()).await;
    table.case("", |_| DescribeClientQuotasRequest::default()).await;
    let entity = alter_client_quotas::EntityData { entity_type: "user".into(), entity_name: Some("none".into()) };
    table.case("", |_| new!(AlterClientQuotasRequest { validate_only: true, entries: vec![new!(alter_client_quotas::EntryData { entity: vec![entity.clone()] })] })).await;
}

#[rustfmt::skip] // a table
async fn transactions(table: &mut Table) {
    let names = |name: &str| vec![name.to_owned()];
    table.case("", |_| InitProducerIdRequest { transactional_id: None, ..Default::default() }).await;
    table.case("", |_| new!(DescribeTransactionsRequest { transactional_ids: names("x") })).await;
    table.case_with("", |_| Some(ListTransactionsRequest::default()), |r| shown(!r.transaction_states.is_empty())).await;
    table.case(" of a transaction", |_| init_transaction()).await;
    table.case_with(" of a transaction", |v| match v {
        0 => None,
        1..4 => Some(new!(FindCoordinatorRequest { key: "x", key_type: 1_i8 })),
        _ => Some(new!(FindCoordinatorRequest { coordinator_keys: names("x"), key_type: 1_i8 })),
    }, |_| String::new()).await;
    let topic = add_partitions_to_txn::AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0] };
    table.case("", |_| new!(AddPartitionsToTxnRequest { v3_and_below_transactional_id: "x-none", v3_and_below_topics: vec![topic.clone()] })).await;
    table.case("", |_| new!(AddOffsetsToTxnRequest { transactional_id: "x-none", group_id: "g" })).await;
    table.case("", |_| new!(EndTxnRequest { transactional_id: "x-none" })).await;
    let topic = txn_offset_commit::TxnOffsetCommitRequestTopic { name: "t".into(), partitions: vec![Default::default()] };
    table.case("", |_| new!(TxnOffsetCommitRequest { transactional_id: "x-none", group_id: "g", topics: vec![topic.clone()] })).await;
}

#[rustfmt::skip] // a table
async fn share_groups(table: &mut Table, topic_id: Uuid) {
    let (group, member) = (|| "g-share".to_owned(), || "AAAAAAAAAAAAAAAAAAAAAQ".to_owned());
    table.case("", |_| new!(ShareGroupHeartbeatRequest { group_id: group(), member_id: member(), subscribed_topic_names: vec!["t".to_owned()] })).await;
    table.case("", |_| new!(ShareGroupDescribeRequest { group_ids: vec!["g-none".to_owned()] })).await;
    let topic = share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] };
    table.case("", |_| new!(ShareFetchRequest { group_id: group(), member_id: member(), max_records: 1, batch_size: 1, topics: vec![topic.clone()] })).await;
    let range = new!(share_fetch::AcknowledgementBatch { acknowledge_types: vec![1_i8] });
    let topic = share_acknowledge::AcknowledgeTopic { topic_id, partitions: vec![new!(share_acknowledge::AcknowledgePartition { acknowledgement_batches: vec![range] })] };
    table.case("", |v| new!(ShareAcknowledgeRequest { group_id: group(), member_id: member(), share_session_epoch: v, topics: vec![topic.clone()] })).await;
    let topic = describe_share_group_offsets::DescribeShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions: vec![0] };
    let described = new!(describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup { group_id: group(), topics: vec![topic] });
    table.case("", |_| DescribeShareGroupOffsetsRequest { groups: vec![described.clone()] }).await;
    table.case("", |_| reset_share_group()).await;
    let topic = delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() };
    table.case("", |_| new!(DeleteShareGroupOffsetsRequest { group_id: "g-share-empty", topics: vec![topic.clone()] })).await;
}
