//! The check that no policy shares a partition among more members than its limit allows.

use std::collections::{BTreeMap, BTreeSet};

use crate::elastic::{How, MemberId, Move};
use crate::group::model::TopicPartition;
use crate::slots::SlotSet;

/// Who has the slots of a partition or is about to get them, and how many members may.
#[derive(Debug)]
pub(crate) struct Occupancy {
    pub(crate) holders: BTreeMap<MemberId, SlotSet>,
    pub(crate) members_max: usize,
}

impl Occupancy {
    fn apply<'a>(&mut self, moves: impl Iterator<Item = &'a Move>) {
        for one in moves {
            for slots in self.holders.values_mut() {
                slots.remove_all(&one.slots);
            }
            self.holders
                .entry(one.to.clone())
                .or_default()
                .insert_all(&one.slots);
        }
        self.holders.retain(|_, slots| !slots.is_empty());
    }

    /// Returns whether these moves add a member beyond the limit. One holder may replace another. Slots that have no
    /// owner or return to it may go to any member, or their records would stop.
    pub(crate) fn exceeds_limit_with(mut self, moves: &[&Move]) -> bool {
        let is_stopped = |one: &&Move| one.from.is_none() || one.how == How::Return;
        let before = self.holders.len();
        self.apply(moves.iter().copied().filter(is_stopped));
        let allowed = self.members_max.max(before).max(self.holders.len());
        self.apply(moves.iter().copied().filter(|one| !is_stopped(one)));
        self.holders.len() > allowed
    }
}

fn partition_of(one: &Move) -> TopicPartition {
    (one.of.topic, one.of.partition)
}

/// Returns the partitions in which the proposals together add a member beyond the limit.
fn exceeded<P: AsRef<[Move]>>(
    proposals: &[P],
    occupancy: impl Fn(TopicPartition) -> Occupancy,
) -> BTreeSet<TopicPartition> {
    let mut by_partition = BTreeMap::<_, Vec<_>>::new();
    for one in proposals.iter().flat_map(AsRef::as_ref) {
        by_partition.entry(partition_of(one)).or_default().push(one);
    }
    by_partition.retain(|tp, moves| occupancy(*tp).exceeds_limit_with(moves));
    by_partition.into_keys().collect()
}

/// Drops the proposals that take slots from a member in a partition whose limit they exceed. Each policy reads the
/// limits itself, so such a proposal is a bug.
pub(crate) fn within_limits<P: AsRef<[Move]> + std::fmt::Debug>(
    mut proposals: Vec<P>,
    occupancy: impl Fn(TopicPartition) -> Occupancy,
) -> Vec<P> {
    let exceeded = exceeded(&proposals, &occupancy);
    debug_assert!(
        exceeded.is_empty(),
        "a policy exceeds the limit of {:?}: {proposals:?}",
        Vec::from_iter(exceeded.iter().map(|tp| (tp, occupancy(*tp))))
    );
    let is_rejected = |one: &Move| one.from.is_some() && exceeded.contains(&partition_of(one));
    proposals.retain(|proposal| !proposal.as_ref().iter().any(is_rejected));
    proposals
}

#[cfg(test)]
mod tests {
    use anabranch_wire::slot::Slot;

    use super::*;
    use crate::elastic::PartitionRef;
    use crate::ids::TopicId;

    fn slots(numbers: &[u16]) -> SlotSet {
        numbers.iter().copied().filter_map(Slot::new).collect()
    }

    fn moved(numbers: &[u16], from: Option<&str>, to: &str) -> Vec<Move> {
        vec![Move {
            of: PartitionRef {
                topic: TopicId::default(),
                name: "orders".to_owned(),
                partition: 0,
            },
            slots: slots(numbers),
            from: from.map(str::to_owned),
            to: to.to_owned(),
            how: from.map_or(How::Grant, |_| How::Regrant),
        }]
    }

    #[test]
    fn only_a_further_member_beyond_the_limit_is_rejected() {
        let a = Some("a");
        for (name, members_max, proposals, is_rejected) in [
            ("a third member of three", 3, vec![moved(&[0], a, "c")], false),
            ("a third member of two", 2, vec![moved(&[0], a, "c")], true),
            ("a move between holders", 1, vec![moved(&[0], a, "b")], false),
            ("a replacement", 1, vec![moved(&[0, 1], a, "c")], false),
            (
                "a replacement in two parts",
                2,
                vec![moved(&[0], a, "c"), moved(&[1], a, "b")],
                false,
            ),
            (
                "two for one",
                2,
                vec![moved(&[0], a, "c"), moved(&[1], a, "d")],
                true,
            ),
            ("slots without an owner", 1, vec![moved(&[3], None, "c")], false),
        ] {
            let occupancy = |_| Occupancy {
                holders: [("a".to_owned(), slots(&[0, 1])), ("b".to_owned(), slots(&[2]))].into(),
                members_max,
            };
            assert_eq!(!exceeded(&proposals, occupancy).is_empty(), is_rejected, "{name}");
        }
    }
}
