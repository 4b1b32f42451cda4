//! The requests of `anabranch group drill`, and what the broker has seen during one.

use serde::{Deserialize, Serialize};

/// One action of a drill. Each renews the drill's lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DrillRequest {
    /// Any number, the same in all requests of one drill. A group has one drill at a time.
    pub id: u64,
    /// `begin`, `watch`, `hold`, `hold-all`, `resume`, `hand-over`, `fail-commits`, `reassign`, `return` or `end`.
    pub action: String,
    /// For `hold` and `hand-over`: the id of the member whose slices they concern.
    #[serde(default)]
    pub member: Option<String>,
    /// For `begin`: `key` or `none`. The default is the group's order, or else `key`.
    #[serde(default)]
    pub order: Option<String>,
    /// For `begin`: the class of a Kafka Connect sink.
    #[serde(default)]
    pub connector: Option<String>,
}

/// What the broker has seen since a drill began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DrillStatus {
    /// The present members.
    pub members: Vec<DrillMember>,
    /// Records that were delivered again under another slice id.
    pub redelivered: u64,
    /// Commits that `fail-commits` has rejected, one for each partition.
    pub rejected_commits: u64,
    /// Commits that failed only because a rebalance overtook them, as happens to any application on Kafka.
    pub overtaken_commits: u64,
}

/// One member of a drilled group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DrillMember {
    /// Id of the member.
    pub member: String,
    /// Records of slices that it was sent.
    pub delivered: u64,
    /// Whether it and another member were sent records of one partition.
    pub has_shared: bool,
    /// Whether it has yet to revoke a partition, or to take slots.
    pub is_moving: bool,
    /// Its commits that failed, other than rejected and overtaken ones.
    pub failed_commits: u64,
    /// The error of the latest of them.
    pub commit_error: Option<String>,
    /// In how many milliseconds its next heartbeat is expected; `None` if that is not known.
    pub next_heartbeat_ms: Option<u64>,
}
