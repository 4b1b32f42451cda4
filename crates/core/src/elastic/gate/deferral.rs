//! What a deferral proposes: the switchover at either end, and changes of its layout.

use std::collections::{BTreeMap, BTreeSet};

use super::{Batch, Interrupts, Permitted};
use crate::elastic::planner::{Interruption, Purpose};
use crate::elastic::{Cause, Decision, MemberId, Move};
use crate::group::model::TopicPartition;
use crate::ids::TopicId;

/// These owners revoke their partitions, and no member gets one of these topics until the switchover has ended.
#[derive(Clone, Debug)]
pub(crate) struct Revocation {
    pub(in crate::elastic) owners: Vec<(TopicPartition, MemberId)>,
    pub(crate) topics: BTreeSet<TopicId>,
}

impl Revocation {
    pub(in crate::elastic) fn new(
        owners: Vec<(TopicPartition, MemberId)>,
        topics: BTreeSet<TopicId>,
    ) -> Self {
        Self { owners, topics }
    }

    /// Returns a revocation for each member and partition, so that the gate judges each by itself. `first` returns the
    /// partition that stands for its siblings. Owners for which `is_left` is false are left out.
    pub(crate) fn into_parts(
        self,
        first: impl Fn(TopicPartition) -> TopicPartition,
        is_left: impl Fn(TopicPartition, &MemberId) -> bool,
    ) -> Vec<Self> {
        if self.owners.is_empty() {
            return vec![self];
        }
        let mut parts: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (tp, id) in self.owners.into_iter().filter(|(tp, id)| is_left(*tp, id)) {
            parts.entry((first(tp), id.clone())).or_default().push((tp, id));
        }
        let each = parts.into_values();
        each.map(|owners| Self::new(owners, self.topics.clone()))
            .collect()
    }
}

impl Interrupts for Revocation {
    fn interruptions(&self) -> Vec<Interruption<'_>> {
        let each = self.owners.iter().map(|(tp, id)| Interruption {
            purpose: Purpose::Deferral,
            tp: *tp,
            from: id,
            to: id,
        });
        each.collect()
    }

    fn moves(&self) -> usize {
        self.owners.len()
    }
}

/// Moves of a layout that make sense only together.
#[derive(Clone, Debug)]
pub(crate) struct Relayout {
    purpose: Purpose,
    pub(crate) moves: Vec<Move>,
}

impl Relayout {
    pub(in crate::elastic) fn new(purpose: Purpose, moves: Vec<Move>) -> Self {
        Self { purpose, moves }
    }
}

impl Interrupts for Relayout {
    fn interruptions(&self) -> Vec<Interruption<'_>> {
        let each = self.moves.iter().filter_map(|one| {
            let from = one.from.as_ref()?;
            Some(Interruption {
                purpose: self.purpose,
                tp: (one.of.topic, one.of.partition),
                from,
                // Slots that must leave a member are like slots without an owner: their receiver revokes once it consumes.
                to: if self.purpose == Purpose::Deferral {
                    from
                } else {
                    &one.to
                },
            })
        });
        each.collect()
    }

    fn moves(&self) -> usize {
        self.moves.len()
    }
}

impl AsRef<[Move]> for Relayout {
    fn as_ref(&self) -> &[Move] {
        &self.moves
    }
}

impl Permitted<Batch> {
    /// Joins the permitted moves of a layout, so that each member revokes once for all of them. `entry` returns what the
    /// decision log gets for a move. Returns `None` if nothing moves.
    pub(crate) fn join(
        cause: Cause,
        parts: Vec<Permitted<Relayout>>,
        entry: impl Fn(&Move) -> Option<Decision>,
    ) -> Option<Self> {
        let moves = Vec::from_iter(parts.into_iter().flat_map(|part| part.0.moves));
        let decisions = moves.iter().filter_map(entry).collect();
        (!moves.is_empty()).then_some(Self(Batch {
            cause,
            moves,
            decisions,
        }))
    }
}
