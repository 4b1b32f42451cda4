//! How far a partition may be split, and why no further.
//!
//! Each [`Reason`] can only lower the limit. `control::limits` collects the reasons, and every policy reads them here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::cause::LimitCause;
use super::settings::Mode;
use super::snapshot::{MemberId, Snapshot, TopicView};
use crate::group::model::TopicPartition;
use crate::ids::TopicId;

/// Why a partition may not be split freely. A text is a clause for operators.
///
/// A refusal names the first reason in this order, and one of the whole topic before one of the partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// The group's clients or application need whole partitions.
    Clients(String),
    /// The topic is internal, compacted, at another node, or unfit for its ordering key.
    Topic(String),
    /// The members lack a permission.
    Rights(String),
    /// The broker has yet to try the topic's ordering key, and the topic has no split by that key.
    UntriedTopic(String),
    /// The topic has no ordering key, unlike a co-partitioned one.
    NoOrderingKey(String),
    /// A node cannot take the group from Kafka, or its members may seek.
    Members(String),
    /// An operator asks for a split where the group has no committed offset.
    NoCommit,
    /// The co-partitioned topics cannot be split together now.
    Siblings(String),
    /// One member has to read records whose keys are unknown.
    Barrier(String),
    /// The group was no faster with its splits, so this member is to have the partition whole.
    NoFaster { merge_at: MemberId },
    /// The partition has a rate limit.
    RateLimited,
    /// The broker has yet to try the ordering key by which the topic is split already.
    UntriedKey(String),
    /// The only member may read the log instead of its slice.
    UnreadSlice,
    /// The reason of the co-partitioned topic of this name.
    OfSibling { name: String, reason: Box<Reason> },
    /// `elastic.order` or `elastic.order.by` has changed since the split.
    OrderChanged,
}

/// What a reason forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Restriction {
    /// No slots leave a member for a further one.
    NoNewSplit,
    /// One member has all slots.
    OneMember,
    /// The split ends.
    Ends,
}

impl Reason {
    pub(crate) fn restriction(&self) -> Restriction {
        match self {
            Self::NoCommit
            | Self::Siblings(_)
            | Self::NoFaster { .. }
            | Self::RateLimited
            | Self::UntriedKey(_) => Restriction::NoNewSplit,
            Self::Barrier(_) | Self::UnreadSlice => Restriction::OneMember,
            Self::Clients(_)
            | Self::Topic(_)
            | Self::Rights(_)
            | Self::UntriedTopic(_)
            | Self::NoOrderingKey(_)
            | Self::Members(_)
            | Self::OrderChanged => Restriction::Ends,
            Self::OfSibling { reason, .. } => reason.restriction(),
        }
    }

    /// Returns the cause of a merge for this reason; `None` if the reason merges no slices.
    fn cause(&self) -> Option<LimitCause> {
        Some(match self {
            Self::NoCommit | Self::Siblings(_) | Self::RateLimited | Self::UntriedKey(_) => return None,
            Self::Clients(_) => LimitCause::Clients,
            Self::Topic(_) => LimitCause::Topic,
            Self::Rights(_) => LimitCause::Rights,
            Self::UntriedTopic(_) => LimitCause::UntriedTopic,
            Self::NoOrderingKey(_) => LimitCause::NoOrderingKey,
            Self::Members(_) => LimitCause::Members,
            Self::Barrier(_) => LimitCause::Barrier,
            Self::NoFaster { .. } => LimitCause::NoFaster,
            Self::UnreadSlice => LimitCause::UnreadSlice,
            Self::OfSibling { .. } => LimitCause::Sibling,
            Self::OrderChanged => LimitCause::OrderChanged,
        })
    }

    fn merge_at(&self) -> Option<&MemberId> {
        match self {
            Self::NoFaster { merge_at } => Some(merge_at),
            _ => None,
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Clients(text)
            | Self::Topic(text)
            | Self::Rights(text)
            | Self::UntriedTopic(text)
            | Self::NoOrderingKey(text)
            | Self::Members(text)
            | Self::Siblings(text)
            | Self::Barrier(text)
            | Self::UntriedKey(text) => text,
            Self::NoCommit => "the group has committed no offset in it yet",
            Self::NoFaster { .. } => {
                "the group was no faster with its splits than with whole partitions, so something that its members \
                 share is the limit; the broker splits again when whole partitions prove slower, and after a \
                 while unless they were clearly faster"
            }
            Self::RateLimited => "it has a rate limit, so more members would not be faster",
            Self::UnreadSlice => {
                "its member has not fetched its slice, and a client with that client id and address fetches the log"
            }
            Self::OfSibling { name, reason } => {
                return write!(out, "it is co-partitioned with {name}, which is not split: {reason}");
            }
            Self::OrderChanged => "the order has changed, so this split ends first",
        })
    }
}

/// The reasons of all topics and partitions of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SplitLimits {
    /// The topics whose mode is off only because the group is not enabled.
    pub(in crate::elastic) not_enabled: BTreeSet<TopicId>,
    pub(in crate::elastic) topics: BTreeMap<TopicId, BTreeSet<Reason>>,
    pub(in crate::elastic) partitions: BTreeMap<TopicPartition, BTreeSet<Reason>>,
}

impl SplitLimits {
    /// Returns the limit that all partitions of a topic have.
    pub(crate) fn of_topic(&self, topic: TopicId, view: &TopicView) -> SplitLimit<'_> {
        SplitLimit {
            mode: view.settings.mode,
            is_not_enabled: self.not_enabled.contains(&topic),
            slices_max: view.settings.slices_max,
            of_topic: self.topics.get(&topic),
            of_partition: None,
        }
    }

    /// Returns the limit of a partition of this topic.
    pub(crate) fn of(&self, tp: TopicPartition, view: &TopicView) -> SplitLimit<'_> {
        SplitLimit {
            of_partition: self.partitions.get(&tp),
            ..self.of_topic(tp.0, view)
        }
    }

    /// Iterates over the members at which a trial keeps partitions whole.
    pub(crate) fn merge_targets(&self) -> impl Iterator<Item = &MemberId> {
        self.partitions.values().flatten().filter_map(Reason::merge_at)
    }
}

impl Snapshot {
    /// Returns the limit of a partition; `None` if the snapshot lacks its topic.
    pub(crate) fn limit(&self, tp: TopicPartition) -> Option<SplitLimit<'_>> {
        Some(self.limits.of(tp, self.topics.get(&tp.0)?))
    }
}

/// The limit of one partition, or the part of it that the whole topic has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SplitLimit<'a> {
    mode: Mode,
    is_not_enabled: bool,
    slices_max: u32,
    of_topic: Option<&'a BTreeSet<Reason>>,
    of_partition: Option<&'a BTreeSet<Reason>>,
}

impl<'a> SplitLimit<'a> {
    fn reasons(self) -> impl Iterator<Item = &'a Reason> {
        self.of_topic.into_iter().chain(self.of_partition).flatten()
    }

    fn has(self, restriction: Restriction) -> bool {
        self.reasons().any(|reason| reason.restriction() == restriction)
    }

    /// Returns the reason that a refusal names. The mode and `elastic.slices.max` have refusals of their own.
    pub(crate) fn reason(self) -> Option<&'a Reason> {
        self.reasons().next()
    }

    /// Returns the mode that a split goes by. It is off if a reason ends the split.
    pub(crate) fn mode(self) -> Mode {
        if self.has(Restriction::Ends) {
            Mode::Off
        } else {
            self.mode
        }
    }

    /// Returns whether a split has to end, and none may begin.
    pub(crate) fn has_to_end(self) -> bool {
        self.mode() != Mode::Slices
    }

    /// Returns whether one member has to have all slots for now, although the split may last.
    pub(crate) fn needs_one_member(self) -> bool {
        self.has(Restriction::OneMember)
    }

    /// Returns whether slots have to stay with their members for a reason that ends no split.
    pub(crate) fn keeps_slots_in_place(self) -> bool {
        self.has(Restriction::NoNewSplit) || self.needs_one_member()
    }

    /// Returns how many members may share the partition.
    pub(crate) fn members_max(self) -> u32 {
        if self.has_to_end() || self.needs_one_member() {
            1
        } else {
            self.slices_max
        }
    }

    fn cause_of(self, restriction: Restriction) -> Option<LimitCause> {
        let mut reasons = self.reasons();
        reasons
            .find(|reason| reason.restriction() == restriction)?
            .cause()
    }

    /// Returns why a split has to end; `None` if it may last.
    pub(crate) fn cause_of_end(self) -> Option<LimitCause> {
        match self.mode {
            Mode::Off if self.is_not_enabled => Some(LimitCause::NotEnabled),
            Mode::Off => Some(LimitCause::Off),
            Mode::Queues => Some(LimitCause::Queues),
            Mode::Slices => self.cause_of(Restriction::Ends),
        }
    }

    /// Returns what sets [`Self::members_max`].
    pub(crate) fn cause_of_members_max(self) -> LimitCause {
        self.cause_of_end()
            .or_else(|| self.cause_of(Restriction::OneMember))
            .unwrap_or(LimitCause::SlicesMax)
    }

    /// Returns the member at which a trial merges the slices.
    pub(crate) fn merge_at(self) -> Option<&'a MemberId> {
        self.reasons().find_map(Reason::merge_at)
    }
}
