//! DescribeQuorum: the voters of the metadata log (KIP-595).
//!
//! Version 1 adds the times of their last fetches (KIP-836), 2 their directories and addresses (KIP-853).

use crate::prim::{Message, Uuid};

/// The logs to describe. Only partition 0 of `__cluster_metadata` has a quorum.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 55, versions(0..=2), flexible(0..))]
pub struct DescribeQuorumRequest {
    pub topics: Vec<DescribeQuorumRequestTopic>,
}

/// Element of [`DescribeQuorumRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeQuorumRequestTopic {
    pub topic_name: String,
    pub partitions: Vec<DescribeQuorumRequestPartition>,
}

/// Element of [`DescribeQuorumRequestTopic::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeQuorumRequestPartition {
    pub partition_index: i32,
}

/// The leader and the voters of each log.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 55, versions(0..=2), flexible(0..))]
pub struct DescribeQuorumResponse {
    pub error_code: i16,
    #[kafka(versions(2..), nullable, default = null, ignorable)]
    pub error_message: Option<String>,
    pub topics: Vec<TopicData>,
    #[kafka(versions(2..))]
    pub nodes: Vec<Node>,
}

/// Element of [`DescribeQuorumResponse::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicData {
    pub topic_name: String,
    pub partitions: Vec<PartitionData>,
}

/// Element of [`TopicData::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    pub partition_index: i32,
    pub error_code: i16,
    #[kafka(versions(2..), nullable, default = null, ignorable)]
    pub error_message: Option<String>,
    pub leader_id: i32,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub current_voters: Vec<ReplicaState>,
    pub observers: Vec<ReplicaState>,
}

/// Element of [`PartitionData::current_voters`] and [`PartitionData::observers`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReplicaState {
    pub replica_id: i32,
    #[kafka(versions(2..))]
    pub replica_directory_id: Uuid,
    pub log_end_offset: i64,
    #[kafka(versions(1..), default = -1, ignorable)]
    pub last_fetch_timestamp: i64,
    #[kafka(versions(1..), default = -1, ignorable)]
    pub last_caught_up_timestamp: i64,
}

/// Element of [`DescribeQuorumResponse::nodes`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Node {
    pub node_id: i32,
    pub listeners: Vec<Listener>,
}

/// Element of [`Node::listeners`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Listener {
    pub name: String,
    pub host: String,
    pub port: u16,
}
