//! What a group has set apart: loud keys, and the keys and partitions that have a brake.

use serde::{Deserialize, Serialize};

use super::Text;

/// The lag of a group by who may read it, in the topics that the user may describe. Records of keys are counted, or
/// estimated from a sample where they span many megabytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Apart {
    /// The uncommitted records that are neither loud nor braked.
    pub quiet_records: u64,
    /// Those that are loud, have a rate limit, or catch up after a brake.
    pub slowed_records: u64,
    /// Those that no member may get.
    pub suspended_records: u64,
    /// The ids of the members that read the quiet keys; empty unless keys are set apart.
    pub keepers: Vec<String>,
    /// The keys that are set apart, those with the most records first.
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
    /// `suspended`, `limited`, or `loud`, which includes one that catches up after a brake.
    pub state: String,
    /// The value of the ordering key; `None` if this user may not read it, or it was not sampled.
    pub key: Option<Text>,
    /// The uncommitted records of its slot, in all partitions.
    pub records: u64,
    /// Other values that a sample shows in its slot, and that wait with it; empty unless this user may read them.
    pub neighbours: Vec<Text>,
}
