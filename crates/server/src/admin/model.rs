//! The documents of the administration API: what the server writes is what its clients read, by construction.
//!
//! A group is shown as [`Group`] `->` [`Partition`] `->` [`Share`], one share for each slice that a member holds.
//! Slots in transit from one member to another are a [`Transit`]; slots that wait for somebody to hold them are
//! [`Loose`]. Every change of that picture has a [`Decision`], and so has every change that was considered and refused.
//!
//! Fields that are unknown to a reader are ignored, so that a newer server can say more.

mod apart;
mod brakes;
mod broker;
mod custody;
mod deferral;
mod drill;
mod gain;
mod health;
mod history;
mod messages;
mod offsets;
mod ordering;
mod overview;
mod queues;
mod search;
mod share_groups;
mod topic;
mod topic_changes;

use serde::{Deserialize, Serialize};

pub use crate::broker::cluster::{Cluster, ClusterKnot, ClusterNode, ClusterShard, Custody, DataFormat};
pub use apart::{Apart, FailingKey, FailingKeyState, KeyApart};
pub use brakes::{
    BrakeTarget, BrakedPart, GroupBrakes, GroupLimits, ListedPart, NewLimit, PartName, PlannerSwitch,
    WaitingPartition,
};
pub use broker::{BrokerConfigs, BrokerInfo, ListenerInfo};
pub use custody::{Enable, Release};
pub use deferral::{DeferRequest, Deferral, DeferralMember, DeferralPartition};
pub use drill::{DrillMember, DrillRequest, DrillStatus};
pub use gain::Gain;
pub use health::{GroupSign, Health, HotKey, LagHistory, LagSample, Stall};
pub use history::{GroupHistory, HistoryEntry, OwnerResult, OwnerTerm, Owners, PartitionOwners};
pub use messages::{DecodedText, Header, Message, Messages, Text};
pub use offsets::{
    KeyReset, KeyResetOrder, KeyResetStep, Offsets, Place, Reset, ResetOrder, ResetStep, ResetTo,
};
pub use ordering::{FormerSplit, Ordering, RecordOrdering, TopicOrdering};
pub use overview::{DiskSpace, GroupRow, OpenTransaction, Overview, TopicRow, Totals};
pub use queues::{QueueGroup, QueueSettings, QueueUnread, QueueWish, Queues, Unread};
pub use search::{
    FoundRecord, NewHeader, NewRecord, ProducedRecord, SearchRange, SearchRequest, SearchResponse,
};
pub use share_groups::{ShareGroup, ShareGroupMember, ShareGroupPartition};
pub use topic::{Config, Reader, Topic, TopicPartition};
pub use topic_changes::{ChangedTopic, ConfigChanges, NewTopic, PartitionCount, TopicDeletion};

/// A group, from one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Group {
    /// Id of the group.
    pub group: String,
    /// State under Kafka's names: `Stable`, `Empty`, ...
    pub state: String,
    /// `classic` or `consumer`.
    pub protocol: String,
    /// Whether partitions of this group may be split.
    pub elastic: Elastic,
    /// All members, including those without a partition.
    pub members: Vec<Member>,
    /// All partitions that the group has a position in or has assigned.
    pub partitions: Vec<Partition>,
}

/// Whether partitions of a group may be split, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Elastic {
    /// The value of `elastic.mode` that holds for the group.
    pub mode: String,
    /// Whether the group is enabled, by its own `elastic.order` or by that of its topics or the broker.
    #[serde(default)]
    pub enabled: bool,
    /// The `elastic.order` in force: `key` or `none`, or `partition` if the group is not enabled.
    #[serde(default)]
    pub order: String,
    /// Whether the group may be split.
    pub eligible: bool,
    /// Why it is not split, as a sentence; `None` if it may be split.
    pub reason: Option<String>,
    /// Whether several members read one partition, or are about to; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub splitting: bool,
    /// Whether an operator has paused the planner for the group.
    pub paused: bool,
    /// Why the broker has marked the group as one that is not split; absent without a mark. Resuming the group clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never_split: Option<String>,
    /// What splitting would gain now where the mode is `off`; absent unless a member is idle beside a backlog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gain: Option<Gain>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Member {
    /// Id of the member, as in Kafka's tools.
    pub member: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Address of the client.
    pub host: String,
    /// Client library and version, as it reported them; empty if it did not.
    pub software: String,
    /// What it is doing.
    pub state: MemberState,
    /// For how long it has been in this state, milliseconds.
    pub since_ms: u64,
    /// Records per second that it processes, measured by its commits; `None` until measured.
    pub rate: Option<f64>,
    /// Why this member is given no slice, as a sentence; `None` if it may be.
    pub ineligible: Option<String>,
}

/// What a member is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// It owns nothing.
    Idle,
    /// It owns partitions or slots, and has no unread records.
    Drained,
    /// It has unread records.
    Busy,
    /// It does not fetch.
    Paused,
    /// It has unread records, and has committed none for much longer than usual.
    Stuck,
    /// It retries the failing keys that are set aside.
    Retrying,
    /// Its partitions are being revoked.
    Leaving,
    /// It is a static member that restarts, or has no work and no connection. Its session has not expired.
    Away,
    /// A state that only a newer broker knows.
    #[serde(other)]
    Other,
}

impl MemberState {
    /// The state as it stands in the documents; `other` for one that this version does not know.
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Drained => "drained",
            Self::Busy => "busy",
            Self::Paused => "paused",
            Self::Stuck => "stuck",
            Self::Retrying => "retrying",
            Self::Leaving => "leaving",
            Self::Away => "away",
            Self::Other => "other",
        }
    }
}

/// A group's position in a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Partition {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// One offset or several slices.
    pub form: Form,
    /// The log start offset.
    pub log_start: i64,
    /// The end offset.
    pub log_end: i64,
    /// The committed offset that others see: the lowest resume point; -1 if there is none.
    pub committed: i64,
    /// Records from the committed offset on, as Kafka's tools count them; without one, all records. Members of a split partition may have processed some of them.
    pub lag: u64,
    /// Records that no member has processed; 0 if the group no longer reads the topic, or its position is not known. A
    /// node of release 0.9.0 leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread: Option<u64>,
    /// Those of them that are suspended, or wait with a suspended key; absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub suspended_records: u64,
    /// Those of them that belong to failing keys which are set aside; absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failing_records: u64,
    /// The slices that members own, by slice id.
    pub shares: Vec<Share>,
    /// Slots in transit.
    pub transits: Vec<Transit>,
    /// Slots without an owner.
    pub loose: Vec<Loose>,
    /// Records that are not yet processed, by bands of equally many neighbouring slots; only if it was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bands: Option<Bands>,
}

impl Partition {
    /// Returns the records that no member has processed, or the lag if the broker does not say.
    pub fn unread_records(&self) -> u64 {
        self.unread.unwrap_or(self.lag)
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Records that are not yet processed, by bands of slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Bands {
    /// Records of each band, from slot 0 on.
    pub unread: Vec<u64>,
    /// Whether all records were counted; else it is an estimate from a sample.
    pub exact: bool,
    /// By member id: pairs of a band and the member's records in it. The rest are in transit or have no owner.
    #[serde(default)]
    pub by_member: std::collections::BTreeMap<String, Vec<(u16, u64)>>,
}

/// The form of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Form {
    /// One offset, as in Kafka.
    Plain,
    /// Slices that partition the slots.
    Divided,
}

/// A slice: what a member owns of a partition. An unsplit partition has one, of all slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Share {
    /// Id of the member.
    pub member: String,
    /// Id of the slice; 0 for an unsplit partition.
    pub slice: u32,
    /// Offset below which all records of the slice are processed.
    pub position: i64,
    /// Where the slice ends; `None` for the last of a member, which is open.
    pub end: Option<i64>,
    /// How many slots it has.
    pub slots: u32,
    /// The slots, as runs from the first to the last of each, both included.
    pub slot_runs: Vec<[u16; 2]>,
    /// Records that are not yet processed.
    pub remaining: u64,
    /// Whether `remaining` was counted; else it is an estimate.
    pub remaining_exact: bool,
    /// Of the remaining records, those that are delivered and uncommitted.
    pub handed_out: u64,
}

/// Slots in transit from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Transit {
    /// The former owner, which must commit the delivered records of these slots.
    pub from: String,
    /// The member that gets them; `None` if that is not decided.
    pub to: Option<String>,
    /// How many slots.
    pub slots: u32,
    /// Records of these slots that are not yet processed.
    pub remaining: u64,
    /// For how long, milliseconds.
    pub since_ms: u64,
    /// The slots, as runs from the first to the last of each, both included.
    #[serde(default)]
    pub slot_runs: Vec<[u16; 2]>,
}

/// Slots without an owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Loose {
    /// How many slots.
    pub slots: u32,
    /// Records of these slots that are not yet processed.
    pub remaining: u64,
    /// The member that will get them; `None` if that is not decided.
    pub to: Option<String>,
    /// The slots, as runs from the first to the last of each, both included.
    #[serde(default)]
    pub slot_runs: Vec<[u16; 2]>,
}

/// Decisions in the order in which they were taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Decisions {
    /// The decisions.
    pub decisions: Vec<Decision>,
    /// The `after` that continues after these; absent where there is no continuation, as in a plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// What the planner decided, or decided not to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Decision {
    /// Id among all decisions of the broker; no two have the same, and each is larger than those before it. 0 in a
    /// plan, which is not kept.
    pub seq: u64,
    /// When, milliseconds since 1970.
    pub time_ms: i64,
    /// Id of the group; for a decision about the queues of a topic the one that it follows or waits for, empty if it is none.
    pub group: String,
    /// Name of the topic; empty for a decision about the whole group.
    pub topic: String,
    /// Number of the partition; -1 for a decision about the whole group, or about the queues of a topic.
    pub partition: i32,
    /// `split`, `merge`, `steal`, ...; of queues `read-up`, `write-up`, `write-down`, `read-down`, `postpone`, ...
    pub kind: String,
    /// Whether something was done.
    pub outcome: Verdict,
    /// Name of the reason, for programs.
    pub reason: String,
    /// What the slots move for, such as `load`, `keepers` or `slices-max`; absent for refusals and for decisions about queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The decision as a sentence, for people.
    pub text: String,
    /// The member that gives.
    pub from: Option<String>,
    /// The members that get.
    pub to: Vec<String>,
    /// How many slots move.
    pub slots: u32,
    /// Which slots go from whom to whom; empty for refusals and for decisions about queues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// Members with their remaining records before the decision; for queues `write` and `read` with their counts.
    pub before: Vec<(String, u64)>,
    /// The same after it, as planned.
    pub after: Vec<(String, u64)>,
    /// What became of it; `None` while it is in progress, and for refusals.
    pub result: Option<String>,
    /// How long the handover took, milliseconds; `None` until it has ended.
    pub handover_ms: Option<u64>,
    /// In how many planning rounds this was decided; the log keeps one entry for equal refusals.
    pub count: u64,
}

/// Slots of a partition that go from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Move {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The former owner; `None` if there was none.
    pub from: Option<String>,
    /// The new owner; the same as `from` for what a member keeps.
    pub to: String,
    /// The slots, as runs from the first to the last of each, both included.
    pub slot_runs: Vec<[u16; 2]>,
}

/// Whether a decision was to do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Something was done.
    Decided,
    /// Nothing was done, for the reason given.
    Refused,
}

/// What was counted since the process began. Numbers only grow, and say nothing about each other at one instant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Counters {
    /// Bytes of changes of the broker's own state that were appended: topics, groups, cursors, decisions.
    pub state_bytes_total: u64,
    /// Bytes of batches that the store gave for reading slices, and for counting what is left of them.
    pub slice_read_bytes_total: u64,
    /// Bytes of records that were walked for the first time for that, decompressed.
    pub slice_opened_bytes_total: u64,
    /// Bytes of batches found for members that read slices.
    pub slice_delivered_bytes_total: u64,
}

/// An admin request to split or merge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Order {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// Must be null: the planner chooses the members.
    #[serde(default)]
    pub member: Option<String>,
    /// Only return what would be decided.
    #[serde(default)]
    pub dry_run: bool,
}

/// A record that a group is to skip.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Skip {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// Log offset or slice offset of the record. The response has its log offset.
    pub offset: i64,
}

/// Why a request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Refusal {
    /// The error.
    pub error: RefusalDetail,
}

/// Code and message of an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RefusalDetail {
    /// Name of the error, for programs.
    pub code: String,
    /// What is wrong, for people: in lower case and without a full stop.
    pub message: String,
    /// With the code `signs`: all that refuse a group until the request accepts their kinds. Else absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signs: Vec<GroupSign>,
}
