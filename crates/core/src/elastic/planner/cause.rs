//! Why slots move. Each decision has one cause, and its sentence names that.

use std::fmt;

/// What a decision is made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The members' load calls for it, or slots have no owner. The change's [`Why`](super::Why) says more.
    Load,
    /// It spreads a partition for a standing split.
    Standing,
    /// It separates quiet partitions from a backlog.
    Keepers,
    /// It returns a partition from a former keeper.
    Home,
    /// The layout of a deferral needs it.
    Deferral,
    /// The layout for loud or braked keys needs it.
    Tenants,
    /// Fewer members may share the partition than do, or its split has to end.
    Limit(LimitCause),
    /// An operator has asked for it.
    Operator,
    /// A drill has asked for it.
    Drill,
    /// A later release has stored this number. It is 0 for an entry from before data format 11 that shows no cause.
    Other(u8),
}

/// What has lowered the limit of a partition, so that its slices merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitCause {
    /// An entry from before data format 11 does not say which.
    Unrecorded,
    /// The group is not enabled.
    NotEnabled,
    /// `elastic.mode` is `off`.
    Off,
    /// `elastic.mode` is `queues`.
    Queues,
    /// `elastic.slices.max`.
    SlicesMax,
    /// The group's clients or application need whole partitions.
    Clients,
    /// The topic is excluded from splits.
    Topic,
    /// The members lack a permission.
    Rights,
    /// The broker has yet to try the topic's ordering key.
    UntriedTopic,
    /// The topic has no ordering key, unlike a co-partitioned one.
    NoOrderingKey,
    /// The members of the group keep it from being split.
    Members,
    /// `elastic.order` or `elastic.order.by` has changed.
    OrderChanged,
    /// A co-partitioned topic must not be split.
    Sibling,
    /// One member has to read records whose keys are unknown.
    Barrier,
    /// The only member may read the log instead of its slice.
    UnreadSlice,
    /// The group was no faster with its splits.
    NoFaster,
}

impl Cause {
    /// Returns a word for JSON. It never changes.
    pub fn code(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Standing => "standing",
            Self::Keepers => "keepers",
            Self::Home => "home",
            Self::Deferral => "deferral",
            Self::Tenants => "tenants",
            Self::Limit(limit) => limit.code(),
            Self::Operator => "operator",
            Self::Drill => "drill",
            Self::Other(_) => "other",
        }
    }

    /// Returns whether a decision separates quiet partitions from a backlog, or undoes that.
    pub fn is_for_keepers(self) -> bool {
        matches!(self, Self::Keepers | Self::Home)
    }
}

impl LimitCause {
    fn code(self) -> &'static str {
        match self {
            Self::Unrecorded => "limit",
            Self::NotEnabled => "not-enabled",
            Self::Off => "off",
            Self::Queues => "queues",
            Self::SlicesMax => "slices-max",
            Self::Clients => "clients",
            Self::Topic => "topic",
            Self::Rights => "permissions",
            Self::UntriedTopic => "untried-ordering-key",
            Self::NoOrderingKey => "no-ordering-key",
            Self::Members => "members",
            Self::OrderChanged => "order-changed",
            Self::Sibling => "co-partitioned",
            Self::Barrier => "barrier",
            Self::UnreadSlice => "unread-slice",
            Self::NoFaster => "no-faster",
        }
    }
}

/// Writes the clause that follows "because".
impl fmt::Display for LimitCause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Unrecorded => "of a limit, which the log names only from data format 11 on",
            Self::NotEnabled => "the group is not enabled",
            Self::Off => "elastic.mode is off",
            Self::Queues => "elastic.mode is queues",
            Self::SlicesMax => "more members shared it than elastic.slices.max allows",
            Self::Clients => "the group's clients need whole partitions",
            Self::Topic => "the topic is excluded from splits",
            Self::Rights => "the members lack a permission that slices need",
            Self::UntriedTopic => "the broker has yet to try the topic's ordering key",
            Self::NoOrderingKey => "it has no ordering key, unlike a co-partitioned topic",
            Self::Members => "the group's members keep it from being split",
            Self::OrderChanged => "the group's order has changed",
            Self::Sibling => "a co-partitioned topic must not be split",
            Self::Barrier => "one member has to read records whose keys are unknown",
            Self::UnreadSlice => "its member may read the log instead of its slice",
            Self::NoFaster => "the group was no faster with its splits than with whole partitions",
        })
    }
}
