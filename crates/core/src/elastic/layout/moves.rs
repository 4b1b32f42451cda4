//! Turns a layout into moves.

use std::collections::{BTreeMap, BTreeSet};

use super::problem::{Extent, Holders};
use super::sources::{Goal, Sources, held_slots, holders, stays};
use crate::cursor::{Fault, Pieces};
use crate::elastic::control::estimate;
use crate::elastic::gate::{Authority, Relayout};
use crate::elastic::planner::Purpose;
use crate::elastic::{
    Cause, Change, CommitEvidence, Decision, How, Kind, MemberId, Move, PartitionRef, ShareChange, Why,
};
use crate::group::model::TopicPartition;
use crate::slots::SlotSet;

/// The result of a layout.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub(crate) keepers: BTreeSet<MemberId>,
    /// The unsplit partitions that stay where they are.
    pub(crate) placed: Vec<(TopicPartition, MemberId)>,
    /// How many partitions have a boundary.
    pub(crate) boundaries: usize,
    /// Each is made whole or not at all.
    pub(crate) proposals: Vec<Relayout>,
}

impl Sources<'_> {
    /// Lays the group out. The broker evens out only what needs no other move, and asks for each source by itself.
    pub(crate) fn lay_out(&self, goal: &Goal, authority: Authority) -> Layout {
        let problem = self.problem(goal, authority);
        let roles = problem.roles();
        let moves_to = |extent| {
            let all = problem.lay_out(&roles, extent).into_iter();
            let all = all.filter(|(tp, _)| authority != Authority::Limit || self.exceeds_limit(*tp));
            Vec::from_iter(all.flat_map(|(tp, wanted)| self.within_limit(tp, self.moves(tp, wanted))))
        };
        let mut necessary = moves_to(match authority {
            Authority::Operator => Extent::Even,
            Authority::Broker | Authority::Limit => Extent::Necessary,
        });
        // The member at a failing key revokes anyway, and its partition has a backlog by then.
        if authority == Authority::Broker && !problem.retriers.members.is_empty() && !necessary.is_empty() {
            let moving = BTreeSet::from_iter(necessary.iter().map(|one| (one.of.topic, one.of.partition)));
            let sources = BTreeSet::from_iter(necessary.iter().map(|one| one.from.clone()));
            let mut even = moves_to(Extent::Even);
            even.retain(|one| moving.contains(&(one.of.topic, one.of.partition)));
            if !even.is_empty() && even.iter().all(|one| sources.contains(&one.from)) {
                necessary = even;
            }
        }
        let mut proposals = Vec::new();
        if !necessary.is_empty() {
            proposals.push(Relayout::new(Purpose::Deferral, self.with_kept_slots(necessary)));
        } else if authority == Authority::Broker {
            let mut by_source: BTreeMap<_, Vec<Move>> = BTreeMap::new();
            for one in moves_to(Extent::Even) {
                by_source.entry(one.from.clone()).or_default().push(one);
            }
            let each = by_source.into_values();
            proposals.extend(each.map(|moves| Relayout::new(Purpose::Split, self.with_kept_slots(moves))));
        }
        let unsplit = problem
            .partitions
            .iter()
            .filter(|(tp, _)| !self.group.is_split(**tp) && self.group.sharers(**tp).is_none());
        Layout {
            placed: unsplit
                .filter_map(|(tp, it)| Some((*tp, it.holders.keys().next()?.clone())))
                .collect(),
            keepers: roles.keepers,
            boundaries: goal.deferred.len(),
            proposals,
        }
    }

    /// Leaves only the grants of a partition's moves if the others would exceed its limit. They do that while a holder
    /// that is to leave may not revoke yet.
    fn within_limit(&self, tp: TopicPartition, mut moves: Vec<Move>) -> Vec<Move> {
        if !moves.is_empty()
            && !self.ownership.planted().is(Fault::LayoutIgnoresLimit)
            && self.occupancy(tp).exceeds_limit_with(&Vec::from_iter(&moves))
        {
            moves.retain(|one| one.from.is_none());
        }
        moves
    }

    fn reference(&self, (topic, partition): TopicPartition) -> PartitionRef {
        let name = self.topics.by_id(topic).map_or("", |topic| topic.name);
        PartitionRef {
            topic,
            name: name.to_owned(),
            partition,
        }
    }

    /// Returns the moves that give a partition the holders that it is to have.
    fn moves(&self, tp: TopicPartition, mut wanted: Holders) -> Vec<Move> {
        let group = self.group;
        if !group.is_split(tp) && group.sharers(tp).is_some() {
            return Vec::new();
        }
        let present = holders(group, self.ownership, tp);
        if present.is_empty() {
            self.keep_last_slots(tp, &mut wanted);
        }
        let staying = match group.split_cursor(tp) {
            Some(split) => Vec::from_iter(held_slots(split)),
            None => Vec::from_iter(present.keys().map(|id| (id.as_str(), SlotSet::all()))),
        };
        let staying = Vec::from_iter(staying.into_iter().filter(|(id, _)| stays(group, tp, id)));
        let (from_member, from_nobody) = match (group.is_split(tp), wanted.len()) {
            (true, _) => (How::Regrant, How::Grant),
            (false, 0 | 1) => (How::Assign, How::Assign),
            (false, _) => (How::Divide, How::Divide),
        };
        // The owner's own part of a first split is a move too.
        let divides = from_member == How::Divide;
        let mut moves = Vec::new();
        for (to, mut gained) in wanted {
            gained.remove_all(&present.get(&to).filter(|_| !divides).cloned().unwrap_or_default());
            let mut add = |slots: SlotSet, from: Option<&str>, how| {
                if !slots.is_empty() {
                    moves.push(Move {
                        of: self.reference(tp),
                        slots,
                        from: from.map(str::to_owned),
                        to: to.clone(),
                        how,
                    });
                }
            };
            for (from, held) in staying.iter().filter(|(from, _)| *from != to || divides) {
                add(gained.intersection(held), Some(from), from_member);
                gained.remove_all(held);
            }
            add(gained, None, from_nobody);
        }
        moves
    }

    /// Leaves the slots of its last record with a member that may still be processing it, as far as its role allows.
    fn keep_last_slots(&self, tp: TopicPartition, wanted: &mut Holders) {
        if self.topics.commit_evidence(self.group.id, tp.0) == CommitEvidence::Latest {
            return;
        }
        for id in Vec::from_iter(wanted.keys().cloned()) {
            let Some(last) = self.ownership.last_slots(self.group.id, tp, &id) else {
                continue;
            };
            let kept = self.ownership.kept_slots(self.group, tp, last, &wanted[&id]);
            wanted.values_mut().for_each(|slots| slots.remove_all(&kept));
            wanted.entry(id).or_default().insert_all(&kept);
        }
    }

    /// Adds the slots that each source gets back after its revocation.
    fn with_kept_slots(&self, mut moves: Vec<Move>) -> Vec<Move> {
        let mut kept: BTreeMap<(TopicPartition, MemberId), SlotSet> = BTreeMap::new();
        for one in moves.iter().filter(|one| one.how == How::Regrant) {
            let tp = (one.of.topic, one.of.partition);
            if let Some(from) = &one.from {
                let own = || holders(self.group, self.ownership, tp).remove(from);
                kept.entry((tp, from.clone()))
                    .or_insert_with(|| own().unwrap_or_default());
            }
        }
        for ((tp, id), mut slots) in kept {
            for one in moves.iter().filter(|one| (one.of.topic, one.of.partition) == tp) {
                slots.remove_all(&one.slots);
            }
            moves.extend((!slots.is_empty()).then(|| Move {
                of: self.reference(tp),
                slots,
                from: Some(id.clone()),
                to: id,
                how: How::Regrant,
            }));
        }
        moves
    }

    /// Returns the entry of the decision log for a move of slots; `None` if they stay, or are a whole partition.
    pub(crate) fn decision(&self, cause: Cause, authority: Authority, one: &Move) -> Option<Decision> {
        let tp = (one.of.topic, one.of.partition);
        let (split, live) = self.ownership.split(self.group, tp)?;
        let end = self.topics.log_end(tp.0, tp.1);
        let remaining = |pieces: &Pieces| estimate(split.slot_scheme(), pieces, end, None);
        let gained = |records| ShareChange {
            member: one.to.clone(),
            before: 0,
            after: records,
        };
        let decision = |cause, kind, why, shares| {
            let change = Change::new(kind, why, vec![one.clone()], shares);
            Decision::new(self.snapshot.now.wall_ms, cause, change, None)
        };
        match (one.how, &one.from) {
            (How::Grant, _) => {
                let pieces = split.grantable(live).restricted(&one.slots);
                let shares = vec![gained(remaining(&pieces))];
                (pieces.slots() == one.slots).then(|| decision(cause, Kind::Merge, Why::NoHolder, shares))
            }
            (How::Regrant, Some(from)) if *from != one.to => {
                let records = remaining(&split.resume(live).restricted(&one.slots));
                let lost = ShareChange {
                    member: from.clone(),
                    before: records,
                    after: 0,
                };
                let limit = self.lowest_limit(tp).filter(|_| authority == Authority::Limit);
                let cause = limit.map_or(cause, |limit| Cause::Limit(limit.cause_of_members_max()));
                Some(decision(
                    cause,
                    Kind::Fold,
                    Why::Quiet,
                    vec![lost, gained(records)],
                ))
            }
            _ => None,
        }
    }
}
