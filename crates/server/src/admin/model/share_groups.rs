//! The members and partitions of a share group.

use serde::{Deserialize, Serialize};

/// A share group, in the topics that the user may describe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShareGroup {
    /// Whether `elastic.share.order` is `key`.
    pub keeps_key_order: bool,
    /// Its members, by id.
    pub members: Vec<ShareGroupMember>,
    /// Up to 200 partitions: those with the most lag.
    pub partitions: Vec<ShareGroupPartition>,
    /// The number of further partitions.
    pub partitions_left_out: u64,
}

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShareGroupMember {
    /// Its id.
    pub member: String,
    /// Its client id.
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
    /// The records that it holds in the listed partitions.
    pub locked: u64,
}

/// The records of a partition in a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShareGroupPartition {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// All records below this offset are finished.
    pub start_offset: i64,
    /// The unfinished records.
    pub lag: u64,
    /// Those of them that members hold.
    pub locked: u64,
    /// Those that wait for their next delivery.
    pub retrying: u64,
    /// Those that wait for their dead letter.
    pub parking: u64,
    /// The records that were rejected or reached the delivery limit since the broker started.
    pub given_up: u64,
}
