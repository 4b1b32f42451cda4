//! The moves for keepers: quiet partitions go to the keepers and later back, and the keepers' slices go to helpers.

use std::collections::BTreeSet;

use super::{Gather, Place, is_unresponsive, of, sharing};
use crate::elastic::planner::cause::Cause;
use crate::elastic::planner::decision::{Change, Decision, How, Kind, Move, ShareChange, Why};
use crate::elastic::planner::inputs::{BALANCE_ITEMS_MAX, FoldShare};
use crate::elastic::planner::interruptions::{Interruption, Purpose};
use crate::elastic::planner::keepers::{Transfer, grouped};
use crate::elastic::planner::merge::merge_at;
use crate::elastic::planner::snapshot::{DividedView, MemberId, PartitionView, Reading, TopicView};
use crate::slots::SlotSet;

impl<'a> Gather<'a> {
    pub(super) fn is_keeper(&self, member_id: &str) -> bool {
        self.snapshot.memory.roles.keepers.contains(member_id)
    }

    /// Returns whether a partition is for the keepers, so that no helper gets a part of it.
    pub(super) fn is_kept(&self, place: Place) -> bool {
        let roles = &self.snapshot.memory.roles;
        !roles.keepers.is_empty() && !roles.backlogs.contains(&place)
    }

    /// Returns whether a member should get no slots of a partition, because a member with the right role can take them.
    pub(super) fn has_other_role(&self, member_id: &str, place: Place) -> bool {
        let snapshot = self.snapshot;
        let roles = &snapshot.memory.roles;
        let mut takers = snapshot
            .members
            .iter()
            .filter(|(_, member)| member.takes() && member.may_share(place.0));
        !roles.allows(member_id, place)
            && snapshot
                .topics
                .get(&place.0)
                .is_some_and(|view| self.snapshot.limits.of(place, view).members_max() > 1)
            && takers.any(|(id, _)| roles.allows(id, place))
    }

    /// Returns a member's slice if it can give that up now.
    fn spare_slice(&self, id: &MemberId, place: Place, split: &DividedView) -> Option<FoldShare> {
        let slice = split.shares.get(id).filter(|slice| !slice.holds_suspect)?;
        let is_settled = split.transits.iter().all(|transit| transit.source != *id);
        (is_settled && self.snapshot.may_give(Purpose::Keepers, id, place)).then(|| FoldShare {
            member: id.clone(),
            slots: slice.slots.clone(),
            remaining: slice.remaining,
            takes: false,
        })
    }

    fn partition(&self, place: Place) -> Option<(&'a TopicView, &'a PartitionView)> {
        let view = self.snapshot.topics.get(&place.0)?;
        Some((view, view.partitions.get(&place.1)?))
    }

    /// Returns a split partition whose slots may move between its members.
    fn movable_split(&self, place: Place) -> Option<(&'a TopicView, &'a DividedView)> {
        let (view, partition) = self.partition(place)?;
        let Reading::Divided(split) = &partition.reading else {
            return None;
        };
        let may_move = self.snapshot.limits.of(place, view).members_max() > 1 && partition.ids_left > 1;
        may_move.then_some((view, split))
    }

    /// Returns the decisions that give the keepers' slices of a backlog to helpers, in even parts.
    pub(in crate::elastic::planner) fn relieve_keepers(&self, place: Place) -> Vec<Decision> {
        let Some((view, split)) = self.movable_split(place).filter(|_| !self.is_held(place)) else {
            return Vec::new();
        };
        let keepers = self.snapshot.memory.roles.keepers.iter();
        let mut slices = Vec::from_iter(keepers.filter_map(|id| self.spare_slice(id, place, split)));
        slices.retain(|slice| !slice.slots.is_all());
        if slices.is_empty() {
            return Vec::new();
        }
        let helpers = self.helpers(place, view, split);
        slices.retain(|slice| !helpers.contains(&&slice.member));
        // Each helper takes from as few keepers as possible, since it waits for all of them.
        let slots = slices.iter().flat_map(|slice| slice.slots.iter());
        let slots = Vec::from_iter(slots);
        let parts = slots.chunks(slots.len().div_ceil(helpers.len().max(1)).max(1));
        let decisions = parts.zip(helpers).map(|(part, helper)| {
            let part = SlotSet::from_iter(part.iter().copied());
            let given = slices
                .iter()
                .filter(|slice| !slice.slots.is_disjoint(&part))
                .map(|slice| {
                    let slots = slice.slots.intersection(&part);
                    FoldShare {
                        member: slice.member.clone(),
                        remaining: slice.remaining.saturating_mul(slots.len() as u64)
                            / slice.slots.len() as u64,
                        slots,
                        takes: false,
                    }
                });
            self.move_slices(place, view, split, given.collect(), helper)
        });
        decisions.collect()
    }

    /// Returns the members that can take the keepers' slices of a backlog: those that read it, and those without work.
    fn helpers(&self, place: Place, view: &TopicView, split: &'a DividedView) -> Vec<&'a MemberId> {
        let snapshot = self.snapshot;
        let readers = sharing(split);
        let mut able = Vec::from_iter(
            snapshot
                .members
                .iter()
                .filter(|(id, member)| !self.is_keeper(id) && member.may_share(place.0)),
        );
        if able.is_empty() {
            // One member then reads the whole partition, as on Kafka.
            let widest = split.shares.iter().max_by_key(|(_, slice)| slice.slots.len());
            return widest.map(|(id, _)| id).into_iter().collect();
        }
        able.retain(|(id, _)| snapshot.may_get(Purpose::Keepers, id, place));
        able.sort_by_key(|(id, _)| (!readers.contains(id), self.load(id)));
        let mut helpers = Vec::new();
        for (id, member) in able {
            if helpers.is_empty()
                || readers.contains(id)
                || (member.is_needy() && !is_unresponsive(snapshot, id))
            {
                helpers.push(id);
            }
        }
        let ids_left = view
            .partitions
            .get(&place.1)
            .map_or(0, |partition| partition.ids_left);
        helpers.truncate(view.settings.slices_max.min(ids_left / 2) as usize);
        helpers
    }

    /// Returns the members that share a backlog with others, or are to by the `planned` decisions.
    fn slice_readers<'p>(&self, planned: &'p [Decision]) -> BTreeSet<&'p MemberId>
    where
        'a: 'p,
    {
        let mut readers = BTreeSet::new();
        for place in &self.snapshot.memory.roles.backlogs {
            let mut sharers = match self.partition(*place).map(|(_, partition)| &partition.reading) {
                Some(Reading::Divided(split)) => sharing(split),
                _ => BTreeSet::new(),
            };
            let moves = planned.iter().flat_map(|decision| &decision.change.moves);
            let grants = moves
                .filter(|moved| moved.how != How::Assign && (moved.of.topic, moved.of.partition) == *place);
            sharers.extend(grants.map(|moved| &moved.to));
            sharers.retain(|id| !self.is_keeper(id));
            if sharers.len() > 1 {
                readers.append(&mut sharers);
            }
        }
        readers
    }

    /// Returns the decisions that move quiet partitions to keepers, or back, beside the `planned` decisions.
    pub(in crate::elastic::planner) fn move_quiet(&self, planned: &[Decision]) -> Vec<Decision> {
        let snapshot = self.snapshot;
        let roles = &snapshot.memory.roles;
        if roles.to_keepers.is_empty() && roles.returns.is_empty() {
            return Vec::new();
        }
        let readers = self.slice_readers(planned);
        let has_merge = planned.iter().any(|decision| decision.change.kind == Kind::Fold);
        let is_ready = |purpose, transfer: &Transfer| {
            let interruption = Interruption {
                purpose,
                tp: transfer.tp,
                from: &transfer.from,
                to: &transfer.to,
            };
            !self.is_held(transfer.tp) && snapshot.may_interrupt(interruption)
        };
        let to_keepers = roles.to_keepers.iter().filter(|transfer| {
            (transfer.is_due || readers.contains(&transfer.from)) && is_ready(Purpose::Keepers, transfer)
        });
        let returns = roles
            .returns
            .iter()
            .filter(|transfer| (transfer.is_due || has_merge) && is_ready(Purpose::Home, transfer));
        let ready = to_keepers.chain(returns);
        let (whole, slices): (Vec<_>, Vec<_>) = ready.partition(|transfer| {
            self.partition(transfer.tp)
                .is_some_and(|(_, partition)| matches!(partition.reading, Reading::Plain(_)))
        });
        let mut decisions = Vec::new();
        for ((from, to), transfers) in grouped(&whole, |transfer| (&transfer.from, &transfer.to)) {
            decisions.extend(
                transfers
                    .chunks(BALANCE_ITEMS_MAX)
                    .map(|chunk| self.move_partitions(from, to, chunk)),
            );
        }
        for ((place, to), transfers) in grouped(&slices, |transfer| (transfer.tp, &transfer.to)) {
            let Some((view, split)) = self.movable_split(place) else {
                continue;
            };
            let given = Vec::from_iter(
                transfers
                    .iter()
                    .filter_map(|transfer| self.spare_slice(&transfer.from, place, split)),
            );
            if !given.is_empty()
                && snapshot
                    .members
                    .get(to)
                    .is_some_and(|member| member.may_share(place.0))
            {
                decisions.push(self.move_slices(place, view, split, given, to));
            }
        }
        decisions
    }

    fn cause_of_transfers(&self) -> Cause {
        if self.snapshot.memory.roles.keepers.is_empty() {
            Cause::Home
        } else {
            Cause::Keepers
        }
    }

    /// Returns the decision that moves whole partitions from one member to another.
    fn move_partitions(&self, from: &MemberId, to: &MemberId, transfers: &[&Transfer]) -> Decision {
        let mut moves = Vec::new();
        let mut records = 0u64;
        for Transfer { tp, .. } in transfers {
            if let Some((view, partition)) = self.partition(*tp) {
                records = records.saturating_add(partition.remaining());
                moves.push(Move {
                    of: of(tp.0, view, tp.1),
                    slots: SlotSet::all(),
                    from: Some(from.clone()),
                    to: to.clone(),
                    how: How::Assign,
                });
            }
        }
        let share_change = |id: &MemberId, change: fn(u64, u64) -> u64| ShareChange {
            member: id.clone(),
            before: self.load(id).0,
            after: change(self.load(id).0, records),
        };
        let shares = vec![
            share_change(from, u64::saturating_sub),
            share_change(to, u64::saturating_add),
        ];
        let why = if self.is_keeper(to) {
            Why::Quiet
        } else {
            Why::Uneven
        };
        self.decision(
            self.cause_of_transfers(),
            Change::new(Kind::Balance, why, moves, shares),
        )
    }

    /// Returns the decision that gives slices to a member.
    fn move_slices(
        &self,
        place: Place,
        view: &TopicView,
        split: &DividedView,
        mut slices: Vec<FoldShare>,
        to: &MemberId,
    ) -> Decision {
        slices.extend(split.shares.get(to).map(|own| FoldShare {
            member: to.clone(),
            slots: own.slots.clone(),
            remaining: own.remaining,
            takes: true,
        }));
        let change = merge_at(&of(place.0, view, place.1), &slices, to, Why::Quiet);
        self.decision(self.cause_of_transfers(), change)
    }
}
