//! Requests that turn splitting on for a group, and that give it back to Kafka.

use serde::{Deserialize, Serialize};

/// Turns splitting on for a group whose application passes the safety checklist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Enable {
    /// What the application needs of a partition: `key` for the order of each key, or `none`. If absent, a group with `none`
    /// keeps that unless it gets an ordering key, and any other gets `key`.
    #[serde(default)]
    pub order: String,
    /// The ordering keys, as in `elastic.order.by`; empty to remove them. If absent, they stay under `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by: Option<String>,
    /// The most members that share a partition: 1 to 4,096. If absent, that limit stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slices_max: Option<u64>,
    /// The members that stay with the other keys while a few keys have most of the backlog, as in `elastic.keepers`; 0
    /// for none. If absent, that setting stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keepers: Option<u64>,
    /// The kinds of signs in spite of which the group is enabled, beside those in its `elastic.accept`. Any other sign
    /// gets status 409 with the code `signs`, and nothing is changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
    /// Whether to go on although no sampled record of a topic has its ordering key in `order_by`. Otherwise that gets
    /// status 409 with the code `ordering-key-absent`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Only in the response: why records were not searched for signs. Absent if all were.
    #[serde(default, skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub records_unchecked: Vec<String>,
}

/// Turns splitting off for a group, so that a node gives it back to Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Do not wait for slices to merge or for members to revoke. The members are removed, and resume in Kafka at the
    /// slowest slice.
    #[serde(default)]
    pub force: bool,
}
