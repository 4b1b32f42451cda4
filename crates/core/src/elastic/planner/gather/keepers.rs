//! The moves for keepers: quiet partitions go to the keepers and later back, and the keepers' slices go to helpers.

use std::collections::BTreeSet;

use super::{Gather, Place, is_unresponsive, of, sharing};
use crate::elastic::planner::decision::{Decision, How, Kind};
use crate::elastic::planner::inputs::{
    Aim, BALANCE_ITEMS_MAX, BalanceInputs, FoldInputs, FoldShare, Inputs, Item, ItemTopic, Load,
};
use crate::elastic::planner::interruptions::{Interruption, Purpose};
use crate::elastic::planner::keepers::{Transfer, grouped};
use crate::elastic::planner::settings::Mode;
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

    /// Returns the questions that give the keepers' slices of a backlog to helpers, in even parts.
    pub(in crate::elastic::planner) fn relieve_keepers(&self, place: Place) -> Vec<Inputs> {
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
        let questions = parts.zip(helpers).map(|(part, helper)| {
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
            give_slices(place, view, split, given.collect(), helper)
        });
        questions.collect()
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

    /// Returns the questions that move quiet partitions to keepers, or back, beside the `planned` decisions.
    pub(in crate::elastic::planner) fn move_quiet(&self, planned: &[Decision]) -> Vec<Inputs> {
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
        let mut questions = Vec::new();
        for ((from, to), transfers) in grouped(&whole, |transfer| (&transfer.from, &transfer.to)) {
            questions.extend(
                transfers
                    .chunks(BALANCE_ITEMS_MAX)
                    .map(|chunk| self.give_partitions(from, to, chunk)),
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
                questions.push(give_slices(place, view, split, given, to));
            }
        }
        questions
    }

    /// Returns the question that moves whole partitions from one member to another.
    fn give_partitions(&self, from: &MemberId, to: &MemberId, transfers: &[&Transfer]) -> Inputs {
        let load = |id: &MemberId| Load {
            id: id.clone(),
            records: self.load(id).0,
            items: self.load(id).1,
            needy: id == to && self.is_keeper(to),
            takes: id == to,
        };
        let mut topics = Vec::<ItemTopic>::new();
        let mut items = Vec::new();
        for Transfer { tp, .. } in transfers {
            let Some((view, partition)) = self.partition(*tp) else {
                continue;
            };
            if topics.last().is_none_or(|topic| topic.topic != tp.0) {
                topics.push(ItemTopic {
                    topic: tp.0,
                    name: view.name.clone(),
                    takers: vec![1],
                });
            }
            items.push(Item {
                topic: (topics.len() - 1) as u16,
                partition: tp.1,
                owner: Some(0),
                remaining: partition.remaining(),
            });
        }
        Inputs::Balance(Box::new(BalanceInputs {
            aim: Aim::Keepers,
            paused: false,
            members: vec![load(from), load(to)],
            topics,
            items,
            balanced_ago_ms: None,
            cooldown_ms: 0,
            cut_gives: 0,
            min_remaining: 0,
        }))
    }
}

/// Returns the question that gives slices to a member.
fn give_slices(
    place: Place,
    view: &TopicView,
    split: &DividedView,
    mut slices: Vec<FoldShare>,
    to: &MemberId,
) -> Inputs {
    let own = split.shares.get(to);
    slices.push(FoldShare {
        member: to.clone(),
        slots: own.map(|slice| slice.slots.clone()).unwrap_or_default(),
        remaining: own.map_or(0, |slice| slice.remaining),
        takes: true,
    });
    Inputs::Fold(Box::new(FoldInputs {
        aim: Aim::Keepers,
        of: of(place.0, view, place.1),
        shares: slices,
        quiet_for_ms: Some(0),
        merge_delay_ms: 0,
        mode: Mode::Slices,
    }))
}
