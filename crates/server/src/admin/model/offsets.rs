//! What a group has committed, and resetting it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a group has committed, as Kafka's tools see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Offsets {
    /// Id of the group.
    pub group: String,
    /// State under Kafka's names: `Stable`, `Empty`, ...
    pub state: String,
    /// Members; only of a group without any can offsets be reset.
    pub members: u32,
    /// Topics and partitions with a committed offset.
    pub places: Vec<Place>,
    /// How many are not in `places`.
    pub places_left_out: u64,
}

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Place {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The log start offset.
    pub log_start: i64,
    /// The end offset.
    pub log_end: i64,
    /// The committed offset.
    pub committed: i64,
    /// Records from there to the end; never negative.
    pub lag: u64,
}

/// An admin request to reset the committed offsets of a group without members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ResetOrder {
    /// Name of the topic.
    pub topic: String,
    /// Numbers of the partitions; `None`: all of the topic.
    #[serde(default)]
    pub partitions: Option<Vec<i32>>,
    /// Where the offsets go.
    pub to: ResetTo,
    /// Whether to do it; else only what would be done is returned.
    #[serde(default)]
    pub execute: bool,
}

/// An admin request to reset one suspended key of a group. No other key is skipped or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyResetOrder {
    /// A value of the group's ordering key, or else a record key: printable text, or `0x` and its bytes in hexadecimal.
    pub key: String,
    /// The numbers of the partitions by the name of their topic, where `null` means all of it. `None`: all that the group reads.
    #[serde(default)]
    pub topics: Option<BTreeMap<String, Option<Vec<i32>>>>,
    /// Where the key goes. The positions of other slices play no part.
    pub to: ResetTo,
    /// Whether to do it; else only what would be done is returned.
    #[serde(default)]
    pub execute: bool,
}

/// What a reset of a key does, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyReset {
    /// Whether it was done.
    pub executed: bool,
    /// The partitions, in the order of their topics' names.
    pub steps: Vec<KeyResetStep>,
}

/// What a reset does to a key in one partition. The offsets and the counts are that key's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyResetStep {
    /// Name of the topic.
    pub topic: String,
    /// The partition.
    #[serde(flatten)]
    pub step: ResetStep,
}

/// Where offsets go. An offset outside the partition is moved to its nearest end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ResetTo {
    /// To the log start offset.
    Earliest,
    /// To the end offset.
    Latest,
    /// To this offset. A slice offset counts as its log offset, and is rejected if that passes records of other slices.
    Offset(i64),
    /// To the first record that is not older than this, milliseconds since 1970; to the end offset if all are older.
    /// If that takes a slice back, the partition resumes no later than its slowest slice.
    TimeMs(i64),
    /// Forward by so many offsets from the committed one, or back if negative.
    ShiftBy(i64),
    /// Each partition to its own log offset, such as the `new_offset` of a dry run. All of `partitions` need one.
    Offsets(BTreeMap<i32, i64>),
}

/// What a reset does, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reset {
    /// Whether it was done.
    pub executed: bool,
    /// The partitions in the order of their numbers.
    pub steps: Vec<ResetStep>,
}

/// What a reset does to a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ResetStep {
    /// Number of the partition.
    pub partition: i32,
    /// The committed offset before; `None` if there was none.
    pub current: Option<i64>,
    /// The committed offset after the reset.
    pub new_offset: i64,
    /// The end offset.
    pub log_end: i64,
    /// Records before the new offset that the group has not committed, and will not get.
    #[serde(default)]
    pub skipped_records: u64,
    /// Committed records that it will get again.
    #[serde(default)]
    pub repeated_records: u64,
    /// Whether those two numbers are estimates, as they are for a large split partition.
    #[serde(default)]
    pub is_estimate: bool,
}
