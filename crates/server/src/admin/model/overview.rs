//! The broker at one look.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Gain;

/// The broker with its topics and groups. Each row is from one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Overview {
    /// When, milliseconds since 1970.
    pub time_ms: i64,
    /// Version of the broker.
    pub version: String,
    /// Id of the cluster, as clients see it.
    pub cluster_id: String,
    /// Id of the node.
    pub node_id: i32,
    /// What all topics and groups have together, those left out included.
    pub totals: Totals,
    /// The topics that match, in the order of their names.
    pub topics: Vec<TopicRow>,
    /// How many topics match and are not in `topics`.
    pub topics_left_out: u64,
    /// The groups that match, in the order of their ids.
    pub groups: Vec<GroupRow>,
    /// How many groups match and are not in `groups`.
    pub groups_left_out: u64,
    /// By group id: what enabling would gain, for the lagging groups that it would split, also those that are left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub gains: BTreeMap<String, Gain>,
    /// The file system of the data directory.
    #[serde(default)]
    pub disk: DiskSpace,
    /// How many transactions are open.
    #[serde(default)]
    pub open_transactions: u64,
    /// The one that has been open longest.
    #[serde(default)]
    pub oldest_transaction: Option<OpenTransaction>,
    /// The nodes in upstream mode that have not responded, so that their topics and groups are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_nodes: Vec<i32>,
}

/// An open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OpenTransaction {
    /// The transactional id of its producer.
    pub transactional_id: String,
    /// How long it has been open, in milliseconds.
    pub open_ms: u64,
}

/// The space for the data directory, measured once a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DiskSpace {
    /// Bytes that are free on the file system; `None` if it does not report that.
    pub free_bytes: Option<u64>,
    /// Bytes that the broker holds for deletions, offset commits and snapshots on a full disk.
    pub reserve_bytes: u64,
    /// Whether producers get `KafkaStorageError`, because less than `disk.free.min.bytes` is free.
    pub rejecting_records: bool,
    /// Whether nothing at all can be written, because the reserve is used up too.
    pub stalled: bool,
}

/// Sums over the broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Totals {
    /// Topics.
    pub topics: u64,
    /// Partitions.
    pub partitions: u64,
    /// Groups.
    pub groups: u64,
    /// Members of all groups.
    pub members: u64,
    /// Bytes of batches on the disk, of the topics that are shown.
    pub bytes: u64,
    /// Records that groups have not yet processed.
    pub unread: u64,
    /// Records per second that come in; `None` until measured.
    pub in_rate: Option<f64>,
    /// Records per second that groups process; `None` until measured.
    pub out_rate: Option<f64>,
}

/// A topic in the overview.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TopicRow {
    /// Name of the topic.
    pub topic: String,
    /// How many partitions it has.
    pub partitions: u32,
    /// The value of `elastic.mode` in force: `off`, `slices` or `queues`.
    pub mode: String,
    /// Offsets that are still there, over all partitions: the records, where none were compacted away.
    pub records: u64,
    /// Bytes of batches on the disk.
    pub bytes: u64,
    /// Records per second that come in; `None` until measured.
    pub in_rate: Option<f64>,
}

/// A group in the overview.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupRow {
    /// Id of the group.
    pub group: String,
    /// State under Kafka's names: `Stable`, `Empty`, ...
    pub state: String,
    /// `Consumer`, `Classic` or `Share`; at a node `Unknown` for a group that has had no members for some minutes.
    pub kind: String,
    /// Whether the broker assigns its partitions, so that `GET /api/v1/groups/{group}` knows it.
    pub assigned_here: bool,
    /// Members.
    pub members: u32,
    /// Members that own nothing; `None` where a client assigns and the broker does not know.
    pub idle: Option<u32>,
    /// Names of the topics that it has committed offsets in, the first ten of them.
    pub topics: Vec<String>,
    /// Partitions that it has committed offsets in.
    pub partitions: u32,
    /// Of them, those that are split.
    pub divided: u32,
    /// Slots in transit from one member to another.
    pub moving_slots: u32,
    /// Records after the committed offsets.
    pub lag: u64,
    /// Records that are not yet processed: less than `lag` where members of a split partition are ahead of the slowest.
    pub unread: u64,
    /// Those of them in suspended keys, topics and partitions; absent if there are none.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub suspended_records: u64,
    /// Those of them that belong to failing keys which are set aside; absent if there are none.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub failing_records: u64,
    /// Records per second that it processes; `None` until measured.
    pub out_rate: Option<f64>,
    /// Whether an operator has paused the planner for the group.
    pub paused: bool,
    /// The `elastic.order` in force: `key` or `none`, or `partition` if it is not enabled. Absent for a share group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// For how long it has been stalled at a record, in milliseconds; absent if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled_ms: Option<u64>,
}
