//! The gate: the one place that decides whether the broker may interrupt a member.
//!
//! `ownership` starts a move only if it is [`Permitted`], and there are three ways to get that:
//!
//! | who begins the move | constructor | rules |
//! |---|---|---|
//! | the broker, by its own choice | [`Gate::admit`] | all of `planner::interruptions`, and the budgets |
//! | an operator or a drill | [`Permitted::for_operator`] | none |
//! | a member that has left its slice or waits at a barrier, and gets no records until it revokes | [`Permitted::for_stuck_member`] | none |
//!
//! `Gate::admit` lets two kinds of move pass unasked: one that revokes nothing, and the end of a split that has to end.
//! Whatever else it admits is drained before the revocation (`delivery::draining`), since that follows from the
//! assignment and not from the kind of move.

mod budgets;
mod deferral;
#[cfg(test)]
mod tests;

use std::ops::Deref;

use super::planner::{Interruption, Purpose};
use super::{Change, Decision, How, MemberId, Move, Snapshot, Why};
use crate::group::model::TopicPartition;
use budgets::Budgets;
pub(crate) use deferral::{Relayout, Revocation};

/// A move that may begin.
#[derive(Debug)]
pub(crate) struct Permitted<T>(T);

impl<T> Permitted<T> {
    /// Permits what an operator has asked for.
    pub(crate) fn for_operator(proposal: T) -> Self {
        Self(proposal)
    }

    /// Permits the revocation without which a member would get no records.
    pub(in crate::elastic) fn for_stuck_member(proposal: T) -> Self {
        Self(proposal)
    }
}

impl Permitted<Decision> {
    /// Returns the decision for the decision log, and its moves for `ownership`.
    pub(crate) fn into_parts(self) -> (Decision, Permitted<Change>) {
        let change = Permitted(self.0.change.clone());
        (self.0, change)
    }

    /// Dates a decision that has waited, in milliseconds since the epoch.
    pub(crate) fn set_time(&mut self, at_ms: i64) {
        self.0.at_ms = at_ms;
    }
}

impl<T> Deref for Permitted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// A member revokes its slice of a partition, and gets the same slots again; in a merge, all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reassignment {
    pub(in crate::elastic) tp: TopicPartition,
    pub(in crate::elastic) member_id: MemberId,
}

/// Something that the broker would like to move.
pub(crate) trait Proposal {
    /// Returns the revocations in it that could wait.
    fn interruptions<'a>(&'a self, snapshot: &Snapshot) -> Vec<Interruption<'a>>;

    /// Counts its moves, also those that revoke nothing.
    fn moves(&self) -> usize;
}

impl Proposal for Decision {
    fn interruptions<'a>(&'a self, snapshot: &Snapshot) -> Vec<Interruption<'a>> {
        if has_to_end(snapshot, &self.change) {
            return Vec::new();
        }
        let purpose = self.purpose(snapshot);
        let revoking = self.change.moves.iter().filter(|one| match one.how {
            How::Divide | How::Regrant | How::Assign | How::Plain => true,
            How::Release | How::Grant | How::Return => false,
        });
        let interruptions = revoking.filter_map(|one| {
            Some(Interruption {
                purpose,
                tp: (one.of.topic, one.of.partition),
                from: one.from.as_ref()?,
                to: &one.to,
            })
        });
        interruptions.collect()
    }

    fn moves(&self) -> usize {
        self.change.moves.len()
    }
}

impl Proposal for Reassignment {
    fn interruptions<'a>(&'a self, _: &Snapshot) -> Vec<Interruption<'a>> {
        vec![Interruption {
            purpose: Purpose::EmptyQueue,
            tp: self.tp,
            from: &self.member_id,
            to: &self.member_id,
        }]
    }

    fn moves(&self) -> usize {
        1
    }
}

fn has_to_end(snapshot: &Snapshot, change: &Change) -> bool {
    let is_trial = |one: &Move| {
        let limit = snapshot.limit((one.of.topic, one.of.partition));
        limit.is_some_and(|limit| limit.merge_at().is_some())
    };
    change.why == Why::SwitchedOff && !change.moves.iter().any(is_trial)
}

/// The gate of one group.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Gate {
    pub(in crate::elastic) budgets: Budgets,
}

impl Gate {
    /// Drops the proposals of a planning round that may not interrupt one of their members now. The others count as
    /// one move in the budgets.
    pub(in crate::elastic) fn admit<P: Proposal>(
        &mut self,
        snapshot: &Snapshot,
        mut proposals: Vec<P>,
    ) -> Vec<Permitted<P>> {
        let moves = proposals.iter().map(Proposal::moves).sum();
        proposals.retain(|proposal| {
            let mut interruptions = proposal.interruptions(snapshot).into_iter();
            interruptions.all(|it| snapshot.may_interrupt(it) && self.budgets.have_room(snapshot, it, moves))
        });
        let admitted = proposals
            .iter()
            .flat_map(|proposal| proposal.interruptions(snapshot));
        self.budgets.charge(snapshot, admitted);
        proposals.into_iter().map(Permitted).collect()
    }
}
