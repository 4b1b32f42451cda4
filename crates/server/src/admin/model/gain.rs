//! What splitting would gain in a group whose `elastic.mode` is `off`.

use anabranch_core::elastic;
use serde::{Deserialize, Serialize};

/// Idle members beside a backlog that is not split because `elastic.mode` is `off`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Gain {
    /// Members without work that subscribe to a topic of the backlog.
    pub idle_members: u32,
    /// Uncommitted records of those topics.
    pub records: u64,
    /// Milliseconds that they take as they are assigned now, without new records; `None` until a rate is measured.
    pub unsplit_ms: Option<u64>,
    /// Milliseconds that they would take split, if keys spread evenly; `None` until a rate is measured.
    pub split_ms: Option<u64>,
    /// Why the group would not be split with the mode on either; `None` if it would be.
    pub obstacle: Option<String>,
    /// All of this as a sentence, whose times allow for new records once the group's lag has been measured.
    pub text: String,
}

impl From<elastic::Gain> for Gain {
    fn from(gain: elastic::Gain) -> Self {
        Self {
            idle_members: gain.idle_members,
            records: gain.records,
            unsplit_ms: gain.times.map(|times| times.unsplit_ms),
            split_ms: gain.times.map(|times| times.split_ms),
            text: gain.sentence(),
            obstacle: gain.obstacle,
        }
    }
}
