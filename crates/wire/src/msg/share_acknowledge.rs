//! ShareAcknowledge: acknowledging records in a share session.
//!
//! A range has one type for all its offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, and from version 2 on 4 renew.

use super::share_fetch::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint};
use crate::prim::{Message, Uuid};

/// The acknowledged ranges of each partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 79, versions(1..=2), flexible(0..))]
pub struct ShareAcknowledgeRequest {
    #[kafka(nullable, default = null)]
    pub group_id: Option<String>,
    #[kafka(nullable)]
    pub member_id: Option<String>,
    pub share_session_epoch: i32,
    #[kafka(versions(2..))]
    pub is_renew_ack: bool,
    pub topics: Vec<AcknowledgeTopic>,
}

/// Element of [`ShareAcknowledgeRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AcknowledgeTopic {
    pub topic_id: Uuid,
    pub partitions: Vec<AcknowledgePartition>,
}

/// Element of [`AcknowledgeTopic::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AcknowledgePartition {
    pub partition_index: i32,
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The result for each partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 79, versions(1..=2), flexible(0..))]
pub struct ShareAcknowledgeResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
    #[kafka(versions(2..), ignorable)]
    pub acquisition_lock_timeout_ms: i32,
    pub responses: Vec<ShareAcknowledgeTopicResponse>,
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// Element of [`ShareAcknowledgeResponse::responses`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ShareAcknowledgeTopicResponse {
    pub topic_id: Uuid,
    pub partitions: Vec<PartitionData>,
}

/// Element of [`ShareAcknowledgeTopicResponse::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    pub partition_index: i32,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
    pub current_leader: LeaderIdAndEpoch,
}
