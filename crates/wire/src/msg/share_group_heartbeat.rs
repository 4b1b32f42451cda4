//! ShareGroupHeartbeat: membership in a share group (KIP-932).
//!
//! Epoch 0 joins, and -1 leaves. The client makes the member id.

use crate::prim::{Message, Uuid};

/// A member and its subscription; null means unchanged.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 76, versions(1..=1), flexible(0..))]
pub struct ShareGroupHeartbeatRequest {
    pub group_id: String,
    pub member_id: String,
    pub member_epoch: i32,
    #[kafka(nullable, default = null)]
    pub rack_id: Option<String>,
    #[kafka(nullable, default = null)]
    pub subscribed_topic_names: Option<Vec<String>>,
}

/// The member's epoch, and its assignment if that has changed.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 76, versions(1..=1), flexible(0..))]
pub struct ShareGroupHeartbeatResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
    #[kafka(nullable, default = null)]
    pub member_id: Option<String>,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    #[kafka(nullable, default = null)]
    pub assignment: Option<Assignment>,
}

/// Value of [`ShareGroupHeartbeatResponse::assignment`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Assignment {
    pub topic_partitions: Vec<TopicPartitions>,
}

/// Element of [`Assignment::topic_partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicPartitions {
    pub topic_id: Uuid,
    pub partitions: Vec<i32>,
}
