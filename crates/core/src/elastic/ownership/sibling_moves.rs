//! Keeping each slot of sibling partitions with one member.
//!
//! Every move is made in all siblings, always by revocation, and a member takes all siblings at once or none. So
//! siblings have the same sharers, held slots and pending grants after every step. They also agree if one member
//! has, or is about to get, each of them whole: then some may be split and others not.
//!
//! Siblings that disagree are consolidated at one member. That is checked at each group epoch and each planning
//! round, and needs only durable state. So it does not matter what caused the difference: a crash between two
//! changes, a topic that was subscribed later or grew, or a split that ended in one of them.

use std::collections::{BTreeMap, BTreeSet};

use super::Ownership;
use super::own_slots::have_same_own_slots;
use super::placements::take_out;
use super::sharers::shared;
use crate::cursor::{ChainState, Cursor, Plain};
use crate::elastic::{Handover, How, Move};
use crate::group::GroupChange;
use crate::group::assign::Plan;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Sharers, Sharing};
use crate::ids::Offset;
use crate::slots::SlotSet;

/// Who has and who is to get which slots of one partition.
#[derive(PartialEq, Eq)]
struct SlotOwners<'a> {
    sharers: Option<&'a Sharers>,
    held: BTreeMap<&'a str, SlotSet>,
    pending: Vec<(&'a String, &'a SlotSet)>,
    /// Set to the partition if slots wait at a fence of it, which no sibling shares.
    fenced: Option<TopicPartition>,
}

impl Ownership {
    /// Returns how the slots of a partition change owner. Siblings cannot open their fences at the same moment, so
    /// theirs move by revocation whatever `elastic.handover` says.
    pub(super) fn handover(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> Handover {
        match self.siblings.has_any(group.id, tp.0) {
            true => Handover::Revoke,
            false => group.topics().handover(group.id, tp.0),
        }
    }

    /// Returns the moves of a decision by partition, each move in all siblings. A sibling with an empty log and no
    /// committed offset gets a cursor.
    pub(super) fn moves_in_siblings<'a>(
        &self,
        group: &mut GroupEdit<'_, '_>,
        moves: &'a [Move],
    ) -> BTreeMap<TopicPartition, Vec<&'a Move>> {
        let mut by_partition: BTreeMap<TopicPartition, Vec<&Move>> = BTreeMap::new();
        for one in moves {
            let decided = (one.of.topic, one.of.partition);
            for tp in self.siblings.of(group.id, decided) {
                if one.how != How::Plain || group.view().is_split(tp) {
                    by_partition.entry(tp).or_default().push(one);
                }
            }
        }
        let mut names = Vec::new();
        for tp in by_partition
            .keys()
            .filter(|tp| self.siblings.has_any(group.id, tp.0))
        {
            start_if_empty(group, *tp);
            names.extend(name_of(group, *tp));
        }
        if names.len() > 1 {
            group.notice(format!(
                "{} are co-partitioned: the same slots move in each",
                names.join(", ")
            ));
        }
        by_partition
    }

    /// Returns whether a member may get a partition of its target assignment now, together with its siblings.
    pub(in crate::elastic) fn may_take_with_siblings(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        member_id: &str,
    ) -> bool {
        if !self.may_take(group, tp, member_id) {
            return false;
        }
        if shared(group).next().is_none() {
            return true;
        }
        let siblings = self.siblings.of(group.id, tp);
        !self.awaits_withheld_sibling(group, tp, member_id)
            && (siblings.iter().all(|tp| group.sharers(*tp).is_none())
                || siblings.iter().all(|tp| self.may_take(group, *tp, member_id)))
    }

    /// Returns whether another member has yet to revoke slots in a withheld sibling that this one would get in a partition.
    fn awaits_withheld_sibling(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
        let held = |tp, id: &str| group.held_chain(tp, id).map(|(_, chain)| chain.slots());
        let wanted = || {
            let pending = self.grants.of_member(group.id, tp, member_id);
            held(tp, member_id).unwrap_or_else(|| {
                if pending.is_empty() {
                    SlotSet::all()
                } else {
                    pending
                }
            })
        };
        let siblings = self.siblings.with_withheld(group.id, tp).into_iter();
        siblings.filter(|tp| self.is_withheld(group.id, *tp)).any(|tp| {
            let mut others = group
                .owners(tp)
                .into_iter()
                .flatten()
                .filter(|id| *id != member_id);
            others.any(|id| held(tp, id).is_none_or(|slots| !slots.is_disjoint(&wanted())))
        })
    }

    /// Consolidates the siblings that disagree.
    pub(super) fn align_siblings(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for siblings in self.shared_siblings(group.view()) {
            let view = group.view();
            if let Some(member_id) = whole_holder(view, self, &siblings) {
                let target = view.member(member_id).map(|state| &state.target);
                let is_astray = |tp: &TopicPartition| {
                    let partitions = target.and_then(|target| target.get(&tp.0));
                    view.sharers(*tp).is_none() && !partitions.is_some_and(|all| all.contains(&tp.1))
                };
                rebalance |= Rebalance::needed_if(siblings.iter().any(is_astray));
                continue;
            }
            let mut owners = siblings.iter().map(|tp| self.slot_owners(view, *tp));
            let first = owners.next();
            let agree = owners.all(|other| Some(other) == first);
            if !agree || !have_same_own_slots(view, &siblings) {
                self.consolidate_siblings(group, &siblings);
                rebalance = Rebalance::Needed;
            }
        }
        rebalance
    }

    /// Moves each sibling that is not shared to the member that has the shared ones whole.
    pub(super) fn assign_with_siblings(&self, group: GroupView<'_>, assignment: &mut Plan) {
        for siblings in self.shared_siblings(group) {
            let Some(member_id) = whole_holder(group, self, &siblings) else {
                continue;
            };
            for tp in siblings.into_iter().filter(|tp| group.sharers(*tp).is_none()) {
                if take_out(assignment, tp) {
                    let assigned = assignment.entry(member_id.clone()).or_default();
                    assigned.entry(tp.0).or_default().insert(tp.1);
                }
            }
        }
    }

    /// Returns each set of siblings of which at least one is shared.
    fn shared_siblings(&self, group: GroupView<'_>) -> Vec<Vec<TopicPartition>> {
        let with_siblings = shared(group).filter(|(tp, _)| self.siblings.has_any(group.id, tp.0));
        let firsts: BTreeSet<_> = with_siblings
            .map(|(tp, _)| self.siblings.first(group.id, *tp))
            .collect();
        firsts
            .into_iter()
            .map(|tp| self.siblings.of(group.id, tp))
            .collect()
    }

    fn slot_owners<'a>(&'a self, group: GroupView<'a>, tp: TopicPartition) -> SlotOwners<'a> {
        let mut owners = SlotOwners {
            sharers: group.sharers(tp),
            held: BTreeMap::new(),
            pending: self.grants.of_partition(group.id, tp).collect(),
            fenced: None,
        };
        let Some(split) = group.split_cursor(tp) else {
            let whole = group.owners(tp).into_iter().flatten();
            owners.held = whole
                .map(|member_id| (member_id.as_str(), SlotSet::all()))
                .collect();
            return owners;
        };
        for (_, chain) in split
            .chains()
            .filter(|(_, chain)| chain.state() == ChainState::Held)
        {
            owners.held.insert(chain.member(), chain.tail().pieces.slots());
            if !chain.transits().is_empty() {
                owners.fenced = Some(tp);
            }
        }
        owners
    }

    /// Arranges for one member to get all siblings whole, once the others have revoked them.
    fn consolidate_siblings(&mut self, group: &mut GroupEdit<'_, '_>, siblings: &[TopicPartition]) {
        let Some(receiver) = main_sharer(group.view(), siblings) else {
            return;
        };
        let names: Vec<String> = siblings.iter().filter_map(|tp| name_of(group, *tp)).collect();
        group.notice(format!(
            "{} are co-partitioned and their slots have different owners: one member is to have them whole",
            names.join(", ")
        ));
        for &tp in siblings {
            let view = group.view();
            let mut sharers = Sharers::new();
            self.note_revocation(group.id, tp);
            self.grants.cancel_partition(group.id, tp);
            if view.is_split(tp) {
                let has_all = holds_all_slots(view, self, tp, &receiver);
                let must_revoke = view.is_owner(tp, &receiver) && !has_all;
                if !has_all {
                    // All slots, so that those that become free meanwhile are granted to no other member.
                    self.grants.add(group.id, tp, &receiver, &SlotSet::all());
                }
                let was_told = view.sharers(tp).and_then(|all| all.get(&receiver)) == Some(&Sharing::Yields);
                let sharing = if must_revoke || was_told {
                    Sharing::Yields
                } else {
                    Sharing::Holds
                };
                sharers.insert(receiver.clone(), sharing);
            }
            if view.sharers(tp).cloned().unwrap_or_default() != sharers {
                group.set_sharers(tp, sharers);
            }
        }
    }
}

/// Returns the only sharer of all shared siblings, if it has each of them whole or will get it whole.
fn whole_holder<'a>(
    group: GroupView<'a>,
    ownership: &Ownership,
    siblings: &[TopicPartition],
) -> Option<&'a String> {
    let mut holder = None;
    for &tp in siblings {
        for (member_id, sharing) in group.sharers(tp).into_iter().flatten() {
            let keeps_slice =
                *sharing == Sharing::Holds && group.is_split(tp) && group.is_owner(tp, member_id);
            if *holder.get_or_insert(member_id) != member_id
                || (keeps_slice && !holds_all_slots(group, ownership, tp, member_id))
            {
                return None;
            }
        }
    }
    holder
}

fn holds_all_slots(group: GroupView<'_>, ownership: &Ownership, tp: TopicPartition, member_id: &str) -> bool {
    let chain = group.held_chain(tp, member_id);
    chain.is_some_and(|(_, chain)| {
        chain
            .tail()
            .pieces
            .slots()
            .union(&ownership.held_slots(group, tp))
            .is_all()
    })
}

/// Returns the sharer that has most siblings to itself, and among those the one with most slots.
fn main_sharer(group: GroupView<'_>, siblings: &[TopicPartition]) -> Option<String> {
    let mut weights: BTreeMap<&String, (usize, usize)> = BTreeMap::new();
    for &tp in siblings {
        let Some(sharers) = group.sharers(tp) else {
            continue;
        };
        for member_id in sharers.keys() {
            let (alone, slots) = weights.entry(member_id).or_default();
            *alone += usize::from(sharers.len() == 1);
            *slots += group
                .held_chain(tp, member_id)
                .map_or(0, |(_, chain)| chain.slots().len());
        }
    }
    let main = weights.into_iter().max_by_key(|(_, weight)| *weight);
    main.map(|(member_id, _)| member_id.clone())
}

/// Commits the start of an empty log for a group without an offset there. `earliest` and `latest` agree on it.
pub(in crate::elastic) fn start_if_empty(
    group: &mut GroupEdit<'_, '_>,
    tp @ (topic, partition): TopicPartition,
) {
    let start = group.topics().log_start(topic, partition);
    if start >= group.topics().log_end(topic, partition) {
        start_at(group, tp, start);
    }
}

/// Commits the offset at which a group has begun a partition, unless it has one there.
pub(in crate::elastic) fn start_at(
    group: &mut GroupEdit<'_, '_>,
    tp @ (topic, partition): TopicPartition,
    start: Offset,
) {
    let has_offset = match group.view().cursor(tp) {
        Some(Cursor::Plain(plain)) => plain.offset >= 0,
        Some(Cursor::Divided(_)) => true,
        None => false,
    };
    if has_offset {
        return;
    }
    let cursor = Cursor::Plain(Plain {
        offset: start,
        leader_epoch: -1,
        commit_ms: group.now().wall_ms,
        ..Plain::default()
    });
    group.record(GroupChange::Cursors {
        group: group.id.to_owned(),
        cursors: vec![(topic, partition, cursor)],
    });
}

fn name_of(group: &GroupEdit<'_, '_>, (topic, partition): TopicPartition) -> Option<String> {
    Some(format!("{}-{partition}", group.topics().by_id(topic)?.name))
}
