//! A deferral: keepers read a group's new records, while its other members read the backlog.

use serde::{Deserialize, Serialize};

/// Starts a deferral, adds its missing boundaries and changes its number of keepers, or cancels it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeferRequest {
    /// The members that read new records: at least 1, and at most all but one. If absent, half of them, or as many as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keepers: Option<u16>,
    /// A partition with less lag gets no boundary, and goes whole to a keeper: 500 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_lag: Option<u64>,
    /// Cancel the deferral. The group stays enabled.
    #[serde(default)]
    pub cancel: bool,
    /// Do it. Otherwise nothing changes, and the response is the plan.
    #[serde(default)]
    pub execute: bool,
}

/// A group's deferral, or the plan of one, in the topics that the user may describe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Deferral {
    /// Id of the group.
    pub group: String,
    /// `none`, `planned`, `starting` (members revoke), `assigning` (keepers lack slices), `running`, `cancelled` or `ending`.
    pub phase: String,
    /// The number of keepers that was asked for; 0 after a cancel.
    pub keepers: u16,
    /// The uncommitted records before the boundaries.
    pub backlog: u64,
    /// The uncommitted records from the boundaries on, and in the partitions without one.
    pub new_records: u64,
    /// Whether the lag of new records has been growing.
    pub needs_keepers: bool,
    /// The members with their roles.
    pub members: Vec<DeferralMember>,
    /// The partitions that the group reads.
    pub partitions: Vec<DeferralPartition>,
    /// The phase and both lags, as a sentence.
    pub summary: String,
    /// Which members read what, in sentences; empty in the phase `none`.
    pub roles: String,
    /// What helps if new records wait all the same; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// What a deferral does to the order of records, with an example.
    pub warning: String,
    /// The members that have yet to revoke their partitions, or what else the end waits for, as a clause; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// Why the latest request for boundaries was given up; absent if it was not, or the broker has restarted since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// A member of a group that defers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeferralMember {
    /// Id of the member.
    pub member: String,
    /// What it reads: `keeper` (new records), `backlog`, `both`, or `idle` (nothing).
    pub role: String,
}

/// A partition of a group that defers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeferralPartition {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The log offset of the first new record; `None` if one member reads the whole partition. In a plan it is the present end.
    pub boundary: Option<i64>,
    /// The uncommitted records before the boundary.
    pub backlog: u64,
    /// The other uncommitted records; with an unknown position, those that are known to wait.
    pub new_records: u64,
    /// The records of the log, if the group has no commit in it and its position is unknown; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_max: Option<u64>,
}

impl Deferral {
    /// The phase of a group that does not defer.
    pub const NONE: &str = "none";

    /// Returns whether the group defers, or is starting to.
    pub fn is_active(&self) -> bool {
        !matches!(self.phase.as_str(), Self::NONE | "planned")
    }

    /// Returns whether the keepers have yet to get their slices.
    pub fn is_pending(&self) -> bool {
        matches!(self.phase.as_str(), "starting" | "assigning")
    }

    /// Returns the role of a member; `None` if it is not in the group.
    pub fn role_of(&self, member: &str) -> Option<&str> {
        let found = self.members.iter().find(|found| found.member == member)?;
        Some(&found.role)
    }
}
