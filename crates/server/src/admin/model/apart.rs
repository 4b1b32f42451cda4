//! What a group has set apart: loud and failing keys, and the keys and partitions that have a brake.

use serde::{Deserialize, Serialize};

use super::Text;

/// The lag of a group by who may read it, in the topics that the user may describe. Records of keys are counted, or
/// estimated from a sample where they span many megabytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Apart {
    /// The uncommitted records that are neither loud, failing nor braked.
    pub quiet_records: u64,
    /// Those that are loud, have a rate limit, or catch up after a brake.
    pub slowed_records: u64,
    /// Those of failing keys that are set aside; absent if there are none.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub failing_records: u64,
    /// Those that no member may get.
    pub suspended_records: u64,
    /// The ids of the members that read the quiet keys; empty unless keys are set apart.
    pub keepers: Vec<String>,
    /// The loud and the braked keys, those with the most records first. The health lists the failing ones.
    pub keys: Vec<KeyApart>,
    /// Sentences on the keepers, the keys and the partitions. They quote keys, and have no markup.
    pub details: Vec<String>,
    /// Sentences on records that wait although no operator has asked for that, with what helps.
    pub warnings: Vec<String>,
}

/// A key that is set apart, with everything else in its slot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyApart {
    /// `suspended`, `limited`, or `loud`, which includes one that catches up after a brake or a failure.
    pub state: String,
    /// The value of the ordering key; `None` if this user may not read it, or it was not sampled.
    pub key: Option<Text>,
    /// The uncommitted records of its slot, in all partitions.
    pub records: u64,
    /// Other values that a sample shows in its slot, and that wait with it; empty unless this user may read them.
    pub neighbours: Vec<Text>,
}

/// A key whose records keep failing, in all partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailingKey {
    /// The value of the ordering key, or else the record key; absent if this user may not read the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// Name of the topic.
    pub topic: String,
    /// The partition of a record that fails: one at which other keys wait, or else the one that has failed longest.
    pub partition: i32,
    /// Log offset of that record.
    pub offset: i64,
    /// What the broker does with the key at that record.
    pub state: FailingKeyState,
    /// Id of the member that retries that record; absent unless the state is `retried`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// In how many partitions the broker has seen the key fail.
    pub partitions: u32,
    /// For how long the key has failed, in milliseconds.
    pub failing_ms: u64,
    /// The records that wait for it: its own where it is set aside, and elsewhere all of its slice or partition.
    pub records: u64,
    /// Whether this user may read the record over HTTP.
    pub may_read: bool,
    /// Whether the group lets an operator suspend the key; absent if not, and without `key`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_suspend_key: bool,
    /// All of this in sentences. They quote the key, and have no markup.
    pub text: String,
}

/// What the broker does with a failing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum FailingKeyState {
    /// It is not set aside, so the other keys of its slice or partition wait behind it.
    InPlace,
    /// It is set aside, and a member retries it.
    Retried,
    /// It is set aside, and has no member until its next turn.
    AwaitsTurn,
    /// A state that only a newer broker knows.
    #[serde(other)]
    Other,
}
