//! Whether the broker may make a member revoke, for a move that could wait.
//!
//! These rules use no estimate of speed. The gate applies them to every such move. The planner and the keepers ask them
//! beforehand, so that they spend their moves elsewhere.
//!
//! | rule | a member keeps what it has |
//! |---|---|
//! | co-partitioned topics | while they cannot be split together |
//! | pauses | while it may have paused, since a revocation would cancel that |
//! | no commit | a partition with records and without a commit, unless keepers or a deferral need it. Its next owner would repeat them all |
//! | static members | while it is away. Its whole partitions never go to a keeper |
//! | draining | while it has yet to commit and revoke for an earlier move |
//! | the budget | once it has revoked too often; the gate has the exact count |

use super::cause::{Cause, LimitCause};
use super::decision::{Decision, Kind};
use super::gather::sharing;
use super::limit::SplitLimit;
use super::snapshot::{MemberId, MemberState, Reading, Snapshot};
use crate::group::model::TopicPartition;

/// What a move is for. The rules match on this without a default, so a new purpose has to be held against each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Purpose {
    /// Slots go to members with time: a split, a steal, evening out, or keeping slices together.
    Split,
    /// A whole partition goes to a member with less work.
    Balance,
    /// Slices merge, or a partition returns to log offsets.
    Merge,
    /// A quiet partition goes to a keeper, or a keeper's slice of a backlog to a helper.
    Keepers,
    /// A partition returns from a former keeper.
    Home,
    /// A member revokes a slice and gets it again, which empties its queue.
    EmptyQueue,
    /// A deferral cannot go on or end without it: a member changes its side, or revokes for the end.
    Deferral,
}

/// One member gives up a partition or a slice for another, or for itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interruption<'a> {
    pub(in crate::elastic) purpose: Purpose,
    pub(in crate::elastic) tp: TopicPartition,
    pub(in crate::elastic) from: &'a MemberId,
    pub(in crate::elastic) to: &'a MemberId,
}

impl Decision {
    /// Returns what the gate judges a decision as; `None` if its revocations cannot wait.
    pub(in crate::elastic) fn purpose(&self) -> Option<Purpose> {
        Some(match self.cause {
            Cause::Load | Cause::Operator | Cause::Drill | Cause::Other(_) => match self.change.kind {
                Kind::Split | Kind::Steal | Kind::Isolate | Kind::Merge | Kind::Return => Purpose::Split,
                Kind::Balance => Purpose::Balance,
                Kind::Fold | Kind::Plain => Purpose::Merge,
            },
            Cause::Standing => Purpose::Split,
            Cause::Keepers => Purpose::Keepers,
            Cause::Home => Purpose::Home,
            Cause::Deferral | Cause::Tenants => Purpose::Deferral,
            // The broker chooses a trial, so the trial keeps the bound on revocations.
            Cause::Limit(LimitCause::NoFaster) => Purpose::Merge,
            Cause::Limit(_) => return None,
        })
    }
}

impl Snapshot {
    /// Returns whether both members of a move may be interrupted now.
    pub(in crate::elastic) fn may_interrupt(&self, it: Interruption<'_>) -> bool {
        self.may_give(it.purpose, it.from, it.tp) && self.may_get(it.purpose, it.to, it.tp)
    }

    /// Returns whether a member may be made to revoke a partition now.
    pub(in crate::elastic) fn may_give(&self, purpose: Purpose, id: &MemberId, tp: TopicPartition) -> bool {
        self.is_available(purpose, id)
            && !self.could_tear_joins(purpose, tp)
            && !self.could_cancel_pause(purpose, id, tp)
            && !self.is_draining(purpose, id, tp)
            && (purpose != Purpose::Balance || !self.lacks_position(tp))
            && (purpose != Purpose::Keepers || !self.stays_beside_keepers(id, tp))
    }

    /// Returns whether a member may be given slots of a partition now. An eager one revokes all that it has for that.
    pub(in crate::elastic) fn may_get(&self, purpose: Purpose, id: &MemberId, tp: TopicPartition) -> bool {
        let keeps_pauses = match purpose {
            // A member that reads the partition revokes only once it consumes again, and a member that has paused
            // gets no other.
            Purpose::Split | Purpose::Merge | Purpose::EmptyQueue | Purpose::Deferral => true,
            Purpose::Keepers if self.reads_backlog(id, tp) => true,
            Purpose::Balance | Purpose::Keepers | Purpose::Home => !self.may_have_paused_any(id),
        };
        self.is_available(purpose, id) && keeps_pauses
    }

    /// Returns whether a member keeps a quiet partition for as long as its group has keepers, so that it has to be one.
    pub(in crate::elastic) fn stays_with(&self, id: &MemberId, tp: TopicPartition) -> bool {
        // The application of a static member keeps state for its partitions.
        let is_static = self.members.get(id).is_some_and(|member| member.is_static);
        is_static && !self.has_slices(tp)
    }

    fn stays_beside_keepers(&self, id: &MemberId, tp: TopicPartition) -> bool {
        !self.memory.roles.backlogs.contains(&tp) && self.stays_with(id, tp)
    }

    /// Returns whether an operator's pause, a member's absence and its budget allow a move.
    fn is_available(&self, purpose: Purpose, id: &MemberId) -> bool {
        let Some(member) = self.members.get(id) else {
            return false;
        };
        let is_present = !matches!(member.state, MemberState::Away | MemberState::Leaving);
        let has_budget = !self.memory.out_of_budget.contains(id);
        match purpose {
            Purpose::Split | Purpose::Balance | Purpose::Merge => !self.paused && is_present,
            Purpose::EmptyQueue => !self.paused && is_present && has_budget,
            // An operator has asked for the deferral, so `group pause` does not hold it up.
            Purpose::Deferral => member.takes() && has_budget,
            // A group that never mixes needs these moves to keep its records flowing.
            Purpose::Keepers | Purpose::Home => {
                (!self.paused || self.memory.roles.never_mixes) && member.takes() && has_budget
            }
        }
    }

    /// Returns whether a move now could separate the records of co-partitioned topics.
    fn could_tear_joins(&self, purpose: Purpose, tp: TopicPartition) -> bool {
        let is_excluded =
            self.partition(tp).is_none() || self.limit(tp).is_some_and(SplitLimit::keeps_slots_in_place);
        match purpose {
            Purpose::Split | Purpose::Keepers | Purpose::EmptyQueue | Purpose::Home => is_excluded,
            // These move the topics together, whatever keeps them from being split.
            Purpose::Balance | Purpose::Merge | Purpose::Deferral => false,
        }
    }

    fn could_cancel_pause(&self, purpose: Purpose, id: &MemberId, tp: TopicPartition) -> bool {
        match purpose {
            Purpose::Split | Purpose::Balance | Purpose::Merge | Purpose::EmptyQueue | Purpose::Deferral => {
                self.may_have_paused(id, tp)
            }
            // The pause of a quiet partition shows late, so that of any other counts.
            Purpose::Keepers | Purpose::Home => self.may_have_paused_any(id),
        }
    }

    /// Returns whether a move has to wait until a member has revoked for an earlier one.
    fn is_draining(&self, purpose: Purpose, id: &MemberId, tp: TopicPartition) -> bool {
        let member = self.members.get(id);
        let is_revoking = member.is_some_and(|member| member.progress.revoking_since_ms.is_some());
        match purpose {
            // These join the earlier move: the member is drained once, and revokes once.
            Purpose::Split | Purpose::Balance | Purpose::Merge | Purpose::Home | Purpose::Deferral => false,
            Purpose::Keepers => is_revoking && self.has_slices(tp),
            Purpose::EmptyQueue => is_revoking,
        }
    }

    /// Returns whether a partition has no commit, and has records that its holder may have to read.
    pub(in crate::elastic) fn lacks_position(&self, tp: TopicPartition) -> bool {
        let reading = self.partition(tp).map(|view| &view.reading);
        matches!(reading, Some(Reading::Plain(unsplit)) if unsplit.without_position)
    }

    fn has_slices(&self, tp: TopicPartition) -> bool {
        matches!(self.partition(tp), Some(view) if matches!(view.reading, Reading::Divided(_)))
    }

    fn reads_backlog(&self, id: &MemberId, tp: TopicPartition) -> bool {
        let reading = self.partition(tp).map(|view| &view.reading);
        self.memory.roles.backlogs.contains(&tp)
            && matches!(reading, Some(Reading::Divided(split)) if sharing(split).contains(id))
    }
}
