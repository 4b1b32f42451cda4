//! What operators ask of a deferral, and what they are told.

use std::collections::BTreeMap;

use crate::ids::{Offset, TopicId};

/// An operator's request to defer. [`Node::deferral_request`](crate::node::Node::deferral_request) makes one if the data
/// format allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeferralRequest {
    /// `None` is half of the members, or the present number in a group that defers.
    pub(crate) keepers: Option<u16>,
    pub(crate) min_lag: u64,
}

/// A deferral that is planned or running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeferralReport {
    /// How far it has come.
    pub phase: DeferralPhase,
    /// The number of keepers that was asked for; 0 after a cancel.
    pub keepers: u16,
    /// The members, in the order of their ids.
    pub members: Vec<DeferralMember>,
    /// All partitions that the group reads.
    pub partitions: Vec<DeferralPartition>,
    /// The lowest `elastic.slices.max` of the partitions with a boundary, if the group has more members.
    pub slices_max: Option<u32>,
    /// Whether the keepers are behind, and the lag of the new records has been growing.
    pub needs_keepers: bool,
    /// A clause that names the members which have yet to revoke, or says what else the end waits for.
    pub waits_for: Option<String>,
}

impl DeferralReport {
    /// Sums the uncommitted records before the boundaries.
    pub fn backlog(&self) -> u64 {
        let each = self.partitions.iter().map(|partition| partition.backlog);
        each.fold(0, u64::saturating_add)
    }

    /// Sums all other uncommitted records.
    pub fn new_records(&self) -> u64 {
        let each = self.partitions.iter().map(|partition| partition.new_records);
        each.fold(0, u64::saturating_add)
    }
}

/// How far a deferral has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeferralPhase {
    /// It is a dry run.
    Planned,
    /// The members revoke their partitions. The boundaries are not final.
    Starting,
    /// The boundaries are stored, and some slots of the new records have yet to reach a keeper.
    Assigning,
    /// The keepers read the new records, or the group has no members.
    Running,
    /// The group has no keepers. Its boundaries go when the backlog has reached them.
    Cancelled,
    /// The backlog has reached the boundaries, and the members revoke their partitions.
    Ending,
}

impl DeferralPhase {
    /// Returns its name in JSON, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Planned => "planned",
            Self::Starting => "starting",
            Self::Assigning => "assigning",
            Self::Running => "running",
            Self::Cancelled => "cancelled",
            Self::Ending => "ending",
        }
    }
}

/// A member of a group that defers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeferralMember {
    /// Its id.
    pub member_id: String,
    /// What it reads, or is about to.
    pub role: DeferralRole,
}

/// What a member reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeferralRole {
    /// New records only.
    Keeper,
    /// The backlog only.
    Backlog,
    /// Both, in log order: it is alone, it has finished its backlog and helps, or the deferral was cancelled.
    Both,
    /// Nothing.
    Idle,
}

impl DeferralRole {
    /// Returns its name in JSON, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Keeper => "keeper",
            Self::Backlog => "backlog",
            Self::Both => "both",
            Self::Idle => "idle",
        }
    }
}

/// A partition of a group that defers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeferralPartition {
    /// The topic and the partition's number.
    pub key: (TopicId, i32),
    /// The offset of the first new record; `None` if one member reads the whole partition.
    pub boundary: Option<Offset>,
    /// The uncommitted records before the boundary.
    pub backlog: u64,
    /// The other uncommitted records; with an unknown position, those that are known to wait.
    pub new_records: u64,
    /// The records of the log, if it has some and the group's position in it is unknown.
    pub lag_max: Option<u64>,
}

/// Why a group does not defer, or a deferral is not changed. It displays as a clause without a full stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotDeferred {
    /// The group does not exist.
    #[error("there is no such group")]
    NoGroup,
    /// The operator has not declared the order of its records.
    #[error("it is not enabled; run `anabranch group enable` first")]
    NotEnabled,
    /// A topic, a member or the group's state stands in the way. The text may name topics.
    #[error("{0}")]
    Unfit(String),
    /// An operator has suspended it.
    #[error("it is suspended; run `anabranch group continue` first")]
    Suspended,
    /// No partition would get a boundary.
    #[error(
        "no partition with a committed offset has a lag of {min_lag} records; the largest is {}, and --min-lag \
         sets the limit",
        largest.values().max().unwrap_or(&0)
    )]
    NoLag {
        /// The lag that a partition needs, in records.
        min_lag: u64,
        /// The largest that one has, by topic.
        largest: BTreeMap<TopicId, u64>,
    },
    /// No member would be left for the backlog.
    #[error("{asked} keepers would leave none of its {members} members for the backlog; lower --keepers")]
    TooManyKeepers {
        /// The number in the request.
        asked: u16,
        /// The members that read the lagging topics.
        members: usize,
    },
    /// There is nothing to cancel.
    #[error("it has no deferred backlog")]
    NotDeferring,
    /// The group, or one of its topics, is not at this node yet. The text may name topics.
    #[error("{0}; retry")]
    NotHeld(String),
    /// The members that the text names have not revoked in time.
    #[error("its members have not revoked their partitions within 15 s, so the group goes on as before: {0}")]
    NotRevoked(String),
}

impl NotDeferred {
    /// Returns it without the figures of the topics that a user may not see.
    #[must_use]
    pub fn restricted(mut self, is_visible: impl Fn(TopicId) -> bool) -> Self {
        if let Self::NoLag { largest, .. } = &mut self {
            largest.retain(|topic, _| is_visible(*topic));
        }
        self
    }

    /// Returns its code in JSON, which never changes.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoGroup => "not-found",
            Self::NotEnabled => "not-enabled",
            Self::Unfit(_) => "not-possible",
            Self::Suspended => "suspended",
            Self::NoLag { .. } => "no-lag",
            Self::TooManyKeepers { .. } => "too-many-keepers",
            Self::NotDeferring => "not-deferring",
            Self::NotHeld(_) => "not-held",
            Self::NotRevoked(_) => "not-revoked",
        }
    }
}
