//! The documents that say when a group will have caught up, and what holds its members back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::model::{ListenerInfo, Overview};

/// When a group's lag will be gone, by how it has changed in the last minute. Records that arrive count, and those of
/// failing keys and of suspended keys, topics and partitions do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Drain {
    /// Milliseconds until then; `None` if the group is not catching up.
    pub empty_in_ms: Option<u64>,
}

/// The members that are kept for the quiet partitions of a group while it has a backlog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Keepers {
    /// `setting`, `rare-commits`, `retention`, `costly-polls` or `delay`.
    pub reason: String,
    /// Their ids.
    pub members: Vec<String>,
    /// All that in sentences.
    pub text: String,
}

/// Members that got no records, or fewer, at their latest fetches, for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HeldBack {
    /// `position`, `draining`, `failing-record`, `slow-start`, `window`, `slow-record`, `drill`,
    /// `rate-limit`, `prefetch-limit`, `quota`, `suspension`, `separation`, `healthy-first`, `replay` or `unknown-key`.
    pub reason: String,
    /// Whether they got no record at all.
    pub withheld: bool,
    /// Their ids.
    pub members: Vec<String>,
    /// All that as a sentence.
    pub text: String,
    /// Whether this is how the broker paces members that work, so that it needs no action.
    #[serde(default)]
    pub routine: bool,
}

/// An item of the safety checklist that the broker has checked in a group's present members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CheckedItem {
    /// Its number, from 1.
    pub item: usize,
    /// What the broker has seen, as a clause.
    pub text: String,
}

/// What an overview says of a group beside its row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupOutlook {
    /// Whether an operator has suspended the group. Its `state` remains Kafka's.
    pub suspended: bool,
    /// Whether that suspension has yet to stop a member; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// Whether a key, a topic or a partition of it is suspended or has a rate limit; absent if none is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub braked_in_part: bool,
    /// Whether it defers its backlog; absent if it does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferring: bool,
    /// When its lag will be gone; absent without a backlog, and until that is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
}

/// The broker with its topics and groups. Each row is from one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Overview"))]
pub struct OverviewWithOutlooks {
    /// All but the outlooks.
    #[serde(flatten)]
    pub overview: Overview,
    /// By group id: the groups that are suspended, have a brake on a part or defer, or whose drain time is known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub group_outlooks: BTreeMap<String, GroupOutlook>,
    /// For a user who may not describe the cluster: the Kafka listeners that take a login. Else absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub login_listeners: Vec<ListenerInfo>,
}
