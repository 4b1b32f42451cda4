//! The history of a group, and the owners of a record in it.

use serde::{Deserialize, Serialize};

/// A part of a group's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupHistory {
    /// Id of the group.
    pub group: String,
    /// From when on the history is complete, in milliseconds since 1970; `None` if it has not begun.
    pub begins_ms: Option<i64>,
    /// The entries, oldest first.
    pub entries: Vec<HistoryEntry>,
    /// Whether `limit` has left out earlier entries.
    pub has_earlier: bool,
    /// The topics in which the route `owners` takes the value of an ordering key, and not a record's key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ordering_keys: Vec<super::TopicOrdering>,
}

/// Something that has happened to a group, or that the planner has decided or refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryEntry {
    /// When, in milliseconds since 1970.
    pub time_ms: i64,
    /// `join`, `leave`, `timeout`, `assign`, `revoke`, `resume`, `stall`, `skip`, `reset`, `loss`, `takeover`, `release`,
    /// `pause`, `order`, `decision` or `refusal`.
    pub kind: String,
    /// Id of the member that joins, leaves, gets or gives up something, or is stalled.
    pub member: Option<String>,
    /// Name of the topic, if it concerns one.
    pub topic: Option<String>,
    /// The entry as a sentence.
    pub text: String,
}

/// The members that have owned a record or a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Owners {
    /// Id of the group.
    pub group: String,
    /// Name of the topic.
    pub topic: String,
    /// From when on the history is complete, in milliseconds since 1970; `None` if it has not begun.
    pub begins_ms: Option<i64>,
    /// One partition, or two if none was named and the usual partitioners disagree about the key.
    pub partitions: Vec<PartitionOwners>,
}

/// The owners of a record or a key in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionOwners {
    /// Number of the partition.
    pub partition: i32,
    /// Whether the history has the answer.
    pub result: OwnerResult,
    /// The answer in sentences.
    pub text: String,
    /// The terms that match and some around them, or else the nearest; oldest first.
    pub terms: Vec<OwnerTerm>,
}

/// Whether a history names the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum OwnerResult {
    /// A term matches.
    Found,
    /// The history does not reach back so far.
    BeforeHistory,
    /// The partition was split, and the record's slot is not known.
    UnknownSlot,
    /// The history shows no such member.
    NoOwner,
}

/// A time in which one member has owned a slot, or a whole partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OwnerTerm {
    /// Id of the member.
    pub member: String,
    /// Its client id and address in words, if they are known.
    pub client: Option<String>,
    /// The slot; `None` if the partition was not split.
    pub slot: Option<u16>,
    /// When it began, in milliseconds since 1970; `None` if the history lacks that.
    pub since_ms: Option<i64>,
    /// When it ended; `None` if it has not, or the history lacks that.
    pub until_ms: Option<i64>,
    /// Whether the member is still the owner.
    pub is_current: bool,
    /// The committed log offset when it began, if that is known.
    pub from_offset: Option<i64>,
    /// The committed log offset when it ended, or now, if that is known.
    pub committed_offset: Option<i64>,
    /// Whether this is the owner at the time asked for or, without a time, of the offset.
    pub is_match: bool,
}
