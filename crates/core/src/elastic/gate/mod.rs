//! The gate: the one place that decides whether the broker may interrupt a member.
//!
//! `ownership` starts a move only if it is [`Permitted`], and there are these ways to get that:
//!
//! | who begins the move | constructor | rules |
//! |---|---|---|
//! | the broker, by its own choice | [`Gate::admit`] | all of `planner::interruptions`, and the budgets |
//! | an operator, a drill, or a layout for a limit | `Gate::admit` with that [`Authority`], or [`Permitted::for_operator`] | none |
//! | a member that has left its slice or waits at a barrier, and gets no records until it revokes | [`Permitted::for_stuck_member`] | none |
//!
//! `Gate::admit` lets two kinds of move pass unasked: one that revokes nothing, and the end of a split that has to end.
//! Whatever else it admits is drained before the revocation (`delivery::draining`), since that follows from the
//! assignment and not from the kind of move. Whoever begins it, no move adds a member beyond a partition's limit
//! ([`within_limits`]).

mod budgets;
mod deferral;
mod limit;
#[cfg(test)]
mod tests;

use std::ops::Deref;

use super::planner::{Interruption, Purpose};
use super::{Cause, Decision, How, MemberId, Move, Snapshot};
use crate::group::model::TopicPartition;
use budgets::Budgets;
pub(crate) use deferral::{Relayout, Revocation};
pub(crate) use limit::{Occupancy, within_limits};

/// Who wants moves, which decides whom they may interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authority {
    /// Only members that the gate allows.
    Broker,
    /// All members. A layout leaves out those that are away.
    Operator,
    /// All members, in the partitions that more members share than may.
    Limit,
}

/// Moves that begin together, under one group epoch.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(crate) cause: Cause,
    pub(crate) moves: Vec<Move>,
    /// Their entries in the decision log. A layout has one for each move of slots in a split partition.
    pub(crate) decisions: Vec<Decision>,
}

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
    pub(crate) fn into_batch(self) -> Permitted<Batch> {
        Permitted(Batch {
            cause: self.0.cause,
            moves: self.0.change.moves.clone(),
            decisions: vec![self.0],
        })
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
pub(crate) trait Interrupts {
    /// Returns the revocations in it that could wait.
    fn interruptions(&self) -> Vec<Interruption<'_>>;

    /// Counts its moves, also those that revoke nothing.
    fn moves(&self) -> usize;

    /// Returns the members whose next revocation stays out of the budgets, unless the broker has chosen the moves.
    fn exempted(&self) -> Vec<&MemberId> {
        Vec::from_iter(self.interruptions().iter().map(|it| it.from))
    }
}

impl AsRef<[Move]> for Decision {
    fn as_ref(&self) -> &[Move] {
        &self.change.moves
    }
}

impl Interrupts for Decision {
    fn interruptions(&self) -> Vec<Interruption<'_>> {
        let Some(purpose) = self.purpose() else {
            return Vec::new();
        };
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

    fn exempted(&self) -> Vec<&MemberId> {
        let moves = self.change.moves.iter();
        moves.flat_map(|one| one.from.iter().chain([&one.to])).collect()
    }
}

impl Interrupts for Reassignment {
    fn interruptions(&self) -> Vec<Interruption<'_>> {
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

/// The gate of one group.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Gate {
    pub(in crate::elastic) budgets: Budgets,
}

impl Gate {
    /// Drops the proposals of a planning round that may not interrupt one of their members now. The others count as
    /// one move in the budgets. Under another authority than the broker's, all pass and none counts.
    pub(in crate::elastic) fn admit<P: Interrupts>(
        &mut self,
        snapshot: &Snapshot,
        authority: Authority,
        mut proposals: Vec<P>,
    ) -> Vec<Permitted<P>> {
        if authority != Authority::Broker {
            let exempted = proposals.iter().flat_map(Interrupts::exempted);
            self.budgets.exempt(exempted);
            return proposals.into_iter().map(Permitted).collect();
        }
        let moves = proposals.iter().map(Interrupts::moves).sum();
        proposals.retain(|proposal| {
            let mut interruptions = proposal.interruptions().into_iter();
            interruptions.all(|it| snapshot.may_interrupt(it) && self.budgets.have_room(snapshot, it, moves))
        });
        let admitted = proposals.iter().flat_map(Interrupts::interruptions);
        self.budgets.charge(snapshot, admitted);
        proposals.into_iter().map(Permitted).collect()
    }
}
