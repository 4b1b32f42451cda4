//! Keeps loud and braked keys apart, so that the other keys do not wait for them.
//!
//! With a tenant as the ordering key, a tenant is one slot of each partition. This part says which slots are *later*: those
//! of loud keys, of limited ones, and of those that catch up after a brake. The [layout](super::layout) gives them to some
//! members, and all others to keepers. No record changes its slot, so there is no switchover at either end.
//!
//! ```text
//!             a slot is loud, or a key has a brake
//! planner  ---------------------------------------->  layout
//!          <----------------------------------------
//!             no key has a brake, and all have caught up
//! ```
//!
//! The keys that [fail](super::failing) have a member of their own in the same layout, and are later ones when they have recovered.
//!
//! Everything here is volatile. `partition` has the slots of each side, `loud` finds loud slots, `priority` puts healthy partitions
//! before those with a failing key, and `log_ends` tells the age of an offset. The steps of a round are in `coordinator::tenants`.

mod catch_up;
mod log_ends;
mod loud;
mod partition;
mod priority;

use std::collections::{BTreeMap, BTreeSet};

use super::gate::Reassignment;
use super::layout::{Goal, KeySides, MIN_LAG_DEFAULT, Retriers, WINDOW_MS};
use super::ownership::{KeysAside, Ownership, slots_of};
use super::slot_schemes::slot_scheme;
use super::{Reading, Snapshot};
use crate::cursor::{Fault, Pieces};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::{Brakes, CountWanted, Counts, Topics};
use crate::slots::SlotSet;
use catch_up::CatchUp;
use loud::{Search, Unread};
use partition::PartitionKeys;

/// How a group keeps loud and braked keys apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyLayout {
    /// The ids of the members that read all other keys.
    pub keepers: BTreeSet<String>,
    /// The partitions that the group reads, except those that are withheld.
    pub partitions: Vec<KeySlots>,
}

/// The slots of one partition in a [`KeyLayout`]. Those in neither set are the quiet keys'.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySlots {
    /// The partition.
    pub key: TopicPartition,
    /// The slots that are loud, limited or catching up. Members that are no keepers read them.
    pub later: SlotSet,
    /// The slots of suspended keys.
    pub held: SlotSet,
    /// Where each slot resumes; empty without a committed offset.
    pub resume: Pieces,
}

/// Everything that is read of a group in one step.
#[derive(Clone, Copy)]
pub(crate) struct KeySources<'a> {
    pub(crate) group: GroupView<'a>,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) ownership: &'a Ownership,
    /// The moment, in monotonic milliseconds.
    pub(crate) now_ms: u64,
}

/// The groups that have keepers for loud keys, or keys with a brake.
#[derive(Debug, Default)]
pub(crate) struct Tenants {
    groups: BTreeMap<String, GroupKeys>,
}

#[derive(Debug, Default)]
struct GroupKeys {
    partitions: BTreeMap<TopicPartition, PartitionKeys>,
    search: Search,
    is_active: bool,
    /// The keepers that were added because the others fell behind.
    added_keepers: u16,
    /// Since when they fall behind, in monotonic milliseconds.
    falling_behind_ms: Option<u64>,
    catch_up: CatchUp,
}

/// Returns the sole holders that have to revoke to get the slot of a continued key.
///
/// Members that may not share a partition, such as kafkajs consumers of one process, may each hold one alone beside a
/// suspended key. Neither the layout nor the planner grants them a slot, but their next assignment has all free ones.
pub(crate) fn sole_holders_of_freed_slots(snapshot: &Snapshot) -> Vec<Reassignment> {
    let mut holders = Vec::new();
    for (id, topic) in &snapshot.topics {
        if snapshot.members.values().any(|member| member.may_share(*id)) {
            continue;
        }
        for (number, partition) in topic.partitions.iter().filter(|(_, it)| !it.awaits_yield) {
            if let Reading::Divided(split) = &partition.reading
                && split.shares.len() == 1
                && split.has_loose()
            {
                holders.extend(split.shares.keys().map(|member_id| Reassignment {
                    tp: (*id, *number),
                    member_id: member_id.clone(),
                }));
            }
        }
    }
    holders
}

impl GroupKeys {
    fn is_late(&self, sources: KeySources<'_>) -> bool {
        self.partitions.iter().any(|(tp, own)| own.is_late(sources, *tp))
    }

    /// Notes whether the quiet keys have a backlog, and returns the number of keepers that the group is to have.
    fn keepers_with_lent(&mut self, sources: KeySources<'_>, snapshot: &Snapshot) -> u16 {
        let keepers = snapshot.settings.keepers;
        if keepers == 0 {
            return self.added_keepers;
        }
        let present = sources.ownership.keepers(sources.group.id);
        let views = present.iter().filter_map(|id| snapshot.members.get(id));
        // A keeper that has just got slots has yet to show its speed.
        let is_busy = self.catch_up.is_lending() || views.clone().any(|view| view.progress.is_behind);
        let is_late = is_busy && self.is_late(sources);
        let commit_ms = views.filter_map(|view| view.commits.interval_ms).max();
        if self
            .catch_up
            .observe(sources.now_ms, is_late, commit_ms.unwrap_or(0))
        {
            self.added_keepers = self.added_keepers.saturating_add(1);
        }
        let keepers = keepers.saturating_add(self.added_keepers);
        if !self.catch_up.is_lending() {
            return keepers;
        }
        // A limit holds only while its key has a member of its own.
        let others = self.partitions.values().map(|own| {
            let sides = &own.sides;
            sides.limited.len() + usize::from(sides.later.len() > sides.limited.len() + sides.held.len())
        });
        let lent = snapshot.members.len().saturating_sub(others.max().unwrap_or(0));
        keepers.max(u16::try_from(lent).unwrap_or(u16::MAX))
    }
}

impl Tenants {
    /// Returns whether the layout stood in for the planner in a group's latest round.
    pub(crate) fn is_active(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|state| state.is_active)
    }

    /// Returns whether a record that is for the keepers of a group has waited too long.
    pub(crate) fn is_late(&self, sources: KeySources<'_>) -> bool {
        self.groups
            .get(sources.group.id)
            .is_some_and(|state| state.is_late(sources))
    }

    /// Notes a planning round, whose snapshot has no withheld partitions. Returns whether the group needs the layout.
    pub(crate) fn review(&mut self, sources: KeySources<'_>, snapshot: &Snapshot) -> bool {
        let group = sources.group;
        let has_failing = sources.ownership.has_keys_aside(group.id);
        let has_brake = group.brakes().has_keys() || has_failing;
        if snapshot.settings.keepers == 0 && !has_brake && !self.groups.contains_key(group.id) {
            return false;
        }
        let state = self.groups.entry(group.id.to_owned()).or_default();
        let letters = sources.topics.dead_letter_topic(group.id);
        let mut before = std::mem::take(&mut state.partitions);
        let mut has_to_end = false;
        for (id, topic) in &snapshot.topics {
            let is_read = snapshot.members.values().any(|member| member.topics.contains(id));
            if !is_read || Some(topic.name.as_str()) == letters {
                continue;
            }
            for tp in topic.partitions.keys().map(|partition| (*id, *partition)) {
                let mut own = before.remove(&tp).unwrap_or_default();
                let has_slots = || {
                    slot_scheme(group, sources.topics, tp)
                        .slot_of_value(&[])
                        .is_some()
                        || has_failing
                };
                own.may_split = !snapshot.limits.of(tp, topic).has_to_end() && has_slots();
                has_to_end |=
                    !own.may_split && (group.is_split(tp) || sources.topics.read_queues(*id).is_some());
                own.review(sources, tp);
                if !own.may_split {
                    own.sides = KeySides::default();
                }
                own.has_failed = sources.ownership.keys_aside(group.id, tp).is_some()
                    || (own.has_failed && own.is_late(sources, tp));
                state.partitions.insert(tp, own);
            }
        }
        let is_behind = state.partitions.values().any(|own| !own.sides.behind.is_empty());
        let planted = sources.ownership.planted();
        // At the end the assignor may move partitions, which would cancel a pause.
        let has_pause = || snapshot.members.keys().any(|id| snapshot.may_have_paused_any(id));
        let is_behind = is_behind
            || has_failing
            || (state.is_active && has_pause())
            || (planted.is(Fault::KeyLayoutStays) && state.is_active)
            || planted.is(Fault::KeepersWithoutLoudKey);
        // Only the planner ends splits, and places queues.
        state.is_active =
            group.brakes().suspends_keys() || (is_behind && !has_to_end && group.never_split().is_none());
        let may_search = !snapshot.paused && !has_to_end && group.never_split().is_none();
        let members = if may_search { snapshot.members.len() } else { 0 };
        state.search.set_roles(members, snapshot.settings.keepers.into());
        if !state.is_active {
            state.added_keepers = 0;
            state.falling_behind_ms = None;
            state.catch_up = CatchUp::default();
            state
                .partitions
                .values_mut()
                .for_each(|own| own.sides = KeySides::default());
        }
        let is_active = state.is_active;
        if !is_active && snapshot.settings.keepers == 0 {
            self.forget_group(group.id);
        }
        is_active
    }

    /// Notes the keys of brakes that were just changed. Those that have lost theirs have a backlog.
    pub(crate) fn note_brakes(&mut self, sources: KeySources<'_>, before: &Brakes) {
        let Some(state) = sources.group.state else { return };
        let keys = self.groups.entry(sources.group.id.to_owned()).or_default();
        for tp in state.cursors.keys() {
            let slots = sources.slots_of(*tp, before.parts.keys());
            keys.partitions.entry(*tp).or_default().add(&slots);
        }
    }

    /// Notes the failing keys that were aside before this round. Those that are not any more have a backlog.
    pub(crate) fn note_recovered(
        &mut self,
        sources: KeySources<'_>,
        before: &BTreeMap<TopicPartition, KeysAside>,
    ) {
        for (tp, keys) in before.iter().filter(|(tp, _)| sources.group.is_split(**tp)) {
            let present = sources.ownership.keys_aside(sources.group.id, *tp);
            let scheme = sources.scheme(*tp);
            let present = slots_of(&scheme, present.into_iter().flat_map(KeysAside::all));
            let slots = slots_of(&scheme, keys.all()).difference(&present);
            if !slots.is_empty() {
                let state = self.groups.entry(sources.group.id.to_owned()).or_default();
                state.partitions.entry(*tp).or_default().add(&slots);
            }
        }
    }

    /// Returns what the layout of a group is for. `needs_keepers` says whether the keepers fall behind.
    pub(crate) fn goal(
        &mut self,
        sources: KeySources<'_>,
        snapshot: &Snapshot,
        retriers: Retriers,
        needs_keepers: bool,
    ) -> Goal {
        let state = self.groups.entry(sources.group.id.to_owned()).or_default();
        let now_ms = sources.now_ms;
        let since_ms = state.falling_behind_ms.unwrap_or(now_ms);
        state.falling_behind_ms = needs_keepers.then_some(since_ms);
        let keepers = snapshot.settings.keepers;
        if needs_keepers && keepers > 0 && now_ms > since_ms + WINDOW_MS {
            let present = sources.ownership.keepers(sources.group.id).len();
            let wanted = (present + 1).min(snapshot.members.len().saturating_sub(1));
            let added = u16::try_from(wanted).unwrap_or(u16::MAX).saturating_sub(keepers);
            state.added_keepers = state.added_keepers.max(added);
            state.falling_behind_ms = None;
        }
        let keepers = state.keepers_with_lent(sources, snapshot);
        let mut total = 0;
        let each = state.partitions.iter().map(|(tp, own)| {
            let first = own.first_pieces(sources, *tp);
            let lag = sources.lag(*tp, &first);
            total += lag;
            if sources.ownership.planted().is(Fault::LoudSlotsMixed) {
                return (*tp, KeySides::default());
            }
            let sides = KeySides {
                later: own.sides.later.difference(&own.sides.held),
                is_first_behind: lag >= MIN_LAG_DEFAULT && first.lowest() < Some(own.old_below(sources, *tp)),
                ..own.sides.clone()
            };
            (*tp, sides)
        });
        let sides = each.collect();
        Goal::of_keys(sides, retriers, keepers, total)
    }

    /// Begins a search for loud slots if one is due, and returns what it needs counted. The group's next planning round is
    /// due at `next_round_ms`.
    pub(crate) fn begin_search(
        &mut self,
        sources: KeySources<'_>,
        next_round_ms: u64,
    ) -> BTreeSet<CountWanted> {
        let state = self.groups.get_mut(sources.group.id);
        let Some(state) = state.filter(|state| state.search.is_due(sources.now_ms)) else {
            return BTreeSet::new();
        };
        let splittable = state.partitions.iter().filter(|(_, own)| own.may_split);
        let unread = splittable.map(|(tp, own)| {
            let pieces = own.first_pieces(sources, *tp);
            Unread {
                tp: *tp,
                scheme: slot_scheme(sources.group, sources.topics, *tp),
                records_max: sources.lag(*tp, &pieces),
                old_below: own.old_below(sources, *tp),
                pieces,
            }
        });
        state.search.begin(unread.collect(), next_round_ms)
    }

    /// Ends a search with its counts. Returns when the next planning round is due, which is at once if slots are loud; `None`
    /// if no search has begun.
    pub(crate) fn end_search(&mut self, group: &str, counts: &dyn Counts, now_ms: u64) -> Option<u64> {
        let state = self.groups.get_mut(group)?;
        let each = state.partitions.values();
        let known = each.fold(SlotSet::empty(), |all, own| all.union(&own.sides.behind));
        let (loud, next_round_ms) = state.search.end(counts, &known, now_ms)?;
        for (tp, slots) in &loud {
            state.partitions.entry(*tp).or_default().add(slots);
        }
        Some(if loud.is_empty() { next_round_ms } else { now_ms })
    }

    /// Returns the slots of a partition that the layout keeps from the keepers; `None` without a layout.
    pub(crate) fn later_slots(&self, group: &str, tp: TopicPartition) -> Option<&SlotSet> {
        let state = self.groups.get(group).filter(|state| state.is_active)?;
        Some(&state.partitions.get(&tp)?.sides.later)
    }

    /// Returns the layout of a group for operators, if it has one.
    pub(crate) fn report(&self, sources: KeySources<'_>) -> Option<KeyLayout> {
        let state = self
            .groups
            .get(sources.group.id)
            .filter(|state| state.is_active)?;
        let each = state.partitions.iter().map(|(tp, own)| KeySlots {
            key: *tp,
            later: own.sides.later.difference(&own.sides.held),
            held: own.sides.held.clone(),
            resume: sources.resume(*tp),
        });
        Some(KeyLayout {
            keepers: sources.ownership.keepers(sources.group.id),
            partitions: each.collect(),
        })
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}
