//! The handler of each API on the embedded log.

use std::sync::Arc;

use anabranch_wire::api::ApiKey as Key;
use anabranch_wire::frame::Incoming;

use super::{Embedded, log_dirs, produce};
use crate::api::dispatch::{Call, route_common, run};
use crate::api::{
    cluster, configs, consumer_groups, groups, list_offsets, metadata, offsets, partitions, producers,
    quorum, share, streams, topics, transaction_admin, transactions,
};
use crate::net::connection::{Close, Pending};

pub(super) fn route(broker: &Arc<Embedded>, call: Call<'_>, incoming: &Incoming) -> Result<Pending, Close> {
    match call.header.api_key {
        Key::Produce => run(call, incoming, |call, r| produce::handle(broker, &call, r)),
        Key::ListOffsets => run(call, incoming, list_offsets::handle),
        Key::Metadata => run(call, incoming, metadata::handle),
        Key::OffsetCommit => run(call, incoming, offsets::commit),
        Key::OffsetFetch => run(call, incoming, offsets::fetch),
        Key::OffsetDelete => run(call, incoming, offsets::delete),
        Key::FindCoordinator => run(call, incoming, cluster::find_coordinator),
        Key::JoinGroup => run(call, incoming, groups::join),
        Key::Heartbeat => run(call, incoming, groups::heartbeat),
        Key::LeaveGroup => run(call, incoming, groups::leave),
        Key::SyncGroup => run(call, incoming, groups::sync),
        Key::DescribeGroups => run(call, incoming, groups::describe),
        Key::ListGroups => run(call, incoming, groups::list),
        Key::DeleteGroups => run(call, incoming, groups::delete),
        Key::ConsumerGroupHeartbeat => run(call, incoming, consumer_groups::heartbeat),
        Key::ConsumerGroupDescribe => run(call, incoming, consumer_groups::describe),
        Key::ShareGroupHeartbeat => run(call, incoming, share::members::heartbeat),
        Key::ShareGroupDescribe => run(call, incoming, share::members::describe),
        Key::DescribeShareGroupOffsets => run(call, incoming, share::offsets::describe),
        Key::AlterShareGroupOffsets => run(call, incoming, share::offsets::alter),
        Key::DeleteShareGroupOffsets => run(call, incoming, share::offsets::delete),
        Key::StreamsGroupHeartbeat => run(call, incoming, streams::heartbeat),
        Key::StreamsGroupDescribe => run(call, incoming, streams::describe),
        Key::StreamsGroupTopologyDescriptionUpdate => run(call, incoming, streams::update_description),
        Key::CreateTopics => run(call, incoming, topics::create),
        Key::DeleteTopics => run(call, incoming, topics::delete),
        Key::CreatePartitions => run(call, incoming, topics::create_partitions),
        Key::DeleteRecords => run(call, incoming, topics::delete_records),
        Key::InitProducerId => run(call, incoming, producers::init),
        Key::DescribeProducers => run(call, incoming, producers::describe),
        Key::OffsetForLeaderEpoch => run(call, incoming, list_offsets::for_leader_epoch),
        Key::DescribeConfigs => run(call, incoming, configs::describe),
        Key::AlterConfigs => run(call, incoming, configs::alter),
        Key::IncrementalAlterConfigs => run(call, incoming, configs::incremental_alter),
        Key::ListConfigResources => run(call, incoming, configs::list_resources),
        Key::DescribeLogDirs => run(call, incoming, |call, r| log_dirs::handle(broker, &call, r)),
        Key::AlterReplicaLogDirs => run(call, incoming, log_dirs::alter),
        Key::DescribeQuorum => run(call, incoming, quorum::describe),
        Key::DescribeCluster => run(call, incoming, cluster::describe),
        Key::DescribeTopicPartitions => run(call, incoming, partitions::describe),
        Key::AlterPartitionReassignments => run(call, incoming, partitions::alter_reassignments),
        Key::ListPartitionReassignments => run(call, incoming, partitions::list_reassignments),
        Key::ElectLeaders => run(call, incoming, partitions::elect_leaders),
        Key::ListTransactions => run(call, incoming, transaction_admin::list),
        Key::DescribeTransactions => run(call, incoming, transaction_admin::describe),
        Key::AddPartitionsToTxn => run(call, incoming, transactions::add_partitions),
        Key::AddOffsetsToTxn => run(call, incoming, transactions::add_offsets),
        Key::TxnOffsetCommit => run(call, incoming, transactions::commit_offsets),
        Key::EndTxn => run(call, incoming, transactions::end),
        _ => route_common(call, incoming),
    }
}
