//! The lots of a partition in a group that keeps some keys apart.

use std::collections::BTreeSet;

use super::lots::Lot;
use super::{Partition, Pool, Problem, Readiness, Roles};
use crate::elastic::MemberId;
use crate::group::model::TopicPartition;
use crate::slots::SlotSet;

/// The slots of one partition that are not for the keepers. The sets are disjoint, except as noted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySides {
    /// For the other members.
    pub(crate) later: SlotSet,
    /// Those of `later` that have yet to catch up.
    pub(crate) behind: SlotSet,
    /// Those of `later` whose keys have a rate limit. They take little of a member's time.
    pub(crate) limited: SlotSet,
    /// For a retrier.
    pub(crate) failing: SlotSet,
    /// For nobody.
    pub(crate) held: SlotSet,
    /// Whether the keepers' slots have a backlog too, which all keepers are to share.
    pub(crate) is_first_behind: bool,
}

impl KeySides {
    /// Returns the slots that are for the keepers.
    pub(crate) fn first(&self) -> SlotSet {
        self.open().difference(&self.later)
    }

    /// Returns the slots that are for members other than retriers.
    fn open(&self) -> SlotSet {
        SlotSet::all().difference(&self.failing).difference(&self.held)
    }

    fn unlimited(&self) -> SlotSet {
        self.later.difference(&self.limited)
    }
}

/// The members that read failing keys. They have no other slot of those partitions, and no other role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retriers {
    pub(crate) members: BTreeSet<MemberId>,
    /// Whether they also read partitions without a failing key, because the others have fallen behind.
    pub(crate) take_partitions: bool,
    /// The partitions that they had before, and would have on Kafka. They take those first.
    pub(crate) former: BTreeSet<TopicPartition>,
}

/// The subscribers of a topic by their role.
pub(super) struct Members<'a> {
    pub(super) keepers: Vec<&'a MemberId>,
    pub(super) others: Vec<&'a MemberId>,
    pub(super) retriers: Vec<&'a MemberId>,
    /// See [`Retriers::take_partitions`].
    pub(super) retriers_take_partitions: bool,
    /// Whether the partition is one of [`Retriers::former`].
    pub(super) was_with_retrier: bool,
    /// Whether a member has yet to change its role.
    pub(super) is_vacant: bool,
    /// How many of the others read only limited keys; 0 if they are not told apart.
    pub(super) for_limited: usize,
}

impl Problem<'_> {
    /// Takes the members for ready that are stalled at a failing key. A retrier still polls, and any other is about to lose the key.
    pub(in crate::elastic) fn overlook_failures(&mut self) {
        let at_keys = self.partitions.values().flat_map(|partition| {
            let failing = partition.keys.as_ref().map(|sides| &sides.failing);
            let holders = partition.holders.iter();
            holders.filter(move |(_, own)| failing.is_some_and(|failing| !own.is_disjoint(failing)))
        });
        for id in at_keys.map(|(id, _)| id).chain(&self.retriers.members) {
            if let Some(reader) = self.readers.get_mut(id)
                && reader.readiness == Readiness::Slow
            {
                reader.readiness = Readiness::Ready;
            }
        }
    }

    /// Returns the number of keepers in a pool that keeps keys apart, or `None` if it defers.
    ///
    /// Members for which no slot is left are keepers too. If the operator has named no number, there are just enough
    /// others that no two such slots of a partition share a slice.
    pub(super) fn keepers_beside_keys(&self, pool: &Pool<'_>) -> Option<usize> {
        let own = self
            .partitions
            .iter()
            .filter(|(tp, _)| pool.topics.contains(&tp.0));
        let sides = Vec::from_iter(own.filter_map(|(_, partition)| partition.keys.as_ref()));
        let members = pool.members.len();
        let others = match (sides.iter().map(|sides| sides.later.len()).max()?, self.keepers) {
            (0, _) => return Some(members),
            (most, 0) => most.min(members / 2),
            (_, keepers) => {
                let unlimited: usize = sides.iter().map(|sides| sides.unlimited().len()).sum();
                // One member reads a limited key in all partitions.
                let limited = sides
                    .iter()
                    .map(|sides| sides.limited.len())
                    .max()?
                    .min(members / 2);
                (unlimited + limited).min(members.saturating_sub(keepers))
            }
        };
        Some(members - others.max(1))
    }

    /// Returns how many of so many others read only limited keys, which would keep a loud key waiting or lose their limit.
    pub(super) fn readers_of_limited(&self, others: usize) -> usize {
        let sides = self
            .partitions
            .values()
            .filter_map(|partition| partition.keys.as_ref());
        let has_unlimited = sides.clone().any(|sides| !sides.unlimited().is_empty());
        let most = sides.map(|sides| sides.limited.len()).max();
        most.filter(|_| has_unlimited)
            .map_or(0, |most| most.min(others / 2))
    }

    /// Returns how many keepers are to share a partition: enough that each has work, and no fewer than do already.
    pub(super) fn first_width(&self, partition: &Partition<'_>, roles: &Roles) -> usize {
        let keepers = roles.keepers.len();
        if partition.keys.as_ref().is_some_and(|sides| sides.is_first_behind) {
            return keepers.max(1);
        }
        let present = partition.holders.keys().filter(|id| roles.keepers.contains(*id));
        keepers
            .div_ceil(self.partitions.len())
            .max(present.count())
            .max(1)
    }
}

/// Returns one lot for a retrier, one for the keepers, and one for each slot of the others. `lot` makes one of slots,
/// candidates and a width.
pub(super) fn lots<'a>(
    partition: &Partition<'_>,
    sides: &KeySides,
    mut members: Members<'a>,
    first_width: usize,
    lot: &dyn Fn(SlotSet, Vec<&'a MemberId>, usize) -> Lot<'a>,
) -> Vec<Lot<'a>> {
    let has_no_other = members.keepers.is_empty() && members.others.is_empty();
    let is_mixed = !sides.failing.is_empty() && (members.retriers.is_empty() || partition.width < 2);
    if !partition.is_movable || has_no_other || is_mixed {
        let subscribers = [members.keepers, members.others, members.retriers].concat();
        let width = if partition.is_movable {
            1
        } else {
            partition.holders.len().max(1)
        };
        return vec![lot(sides.open().union(&sides.failing), subscribers, width)];
    }
    if sides.failing.is_empty() {
        if members.retriers_take_partitions && sides.held.is_empty() {
            if members.was_with_retrier && !members.retriers.is_empty() {
                members.keepers.clear();
            }
            members.keepers.append(&mut members.retriers);
        }
        return open_lots(partition, partition.width, sides, members, first_width, lot);
    }
    let of_retrier = Lot {
        may_even: false,
        ..lot(sides.failing.clone(), std::mem::take(&mut members.retriers), 1)
    };
    let is_short_of_time = members.retriers_take_partitions;
    let mut lots = open_lots(partition, partition.width - 1, sides, members, first_width, lot);
    // These slots get only the time that is left, so no other partition has to go to a retrier for their sake.
    for lot in &mut lots {
        lot.is_counted &= !is_short_of_time;
    }
    lots.push(of_retrier);
    lots
}

/// Returns the lots for the keepers and the others, of whom at most `width` may share the partition.
fn open_lots<'a>(
    partition: &Partition<'_>,
    width: usize,
    sides: &KeySides,
    members: Members<'a>,
    first_width: usize,
    lot: &dyn Fn(SlotSet, Vec<&'a MemberId>, usize) -> Lot<'a>,
) -> Vec<Lot<'a>> {
    let Members {
        keepers,
        others,
        is_vacant,
        for_limited,
        ..
    } = members;
    let open = sides.open();
    if sides.later.is_empty() {
        let waits = is_vacant && !partition.holders.is_empty();
        let candidates = if keepers.is_empty() && !waits {
            others
        } else {
            keepers
        };
        return vec![lot(open, candidates, first_width.min(width))];
    }
    let has_both_roles = is_vacant || !(keepers.is_empty() || others.is_empty());
    if !has_both_roles || keepers.len() + others.len() < 2 || width < 2 {
        // Its backlog would delay the other partitions of a keeper.
        return vec![lot(open, if others.is_empty() { keepers } else { others }, 1)];
    }
    let first_width = first_width.min(width - 1);
    let mut lots = vec![lot(sides.first(), keepers, first_width)];
    let room = width - first_width;
    let (of_unlimited, of_limited) = others.split_at(others.len() - for_limited);
    let unlimited = sides.unlimited();
    let limited_room = match (sides.limited.is_empty(), unlimited.is_empty()) {
        (true, _) => 0,
        (false, true) => room,
        (false, false) => room / 2,
    };
    let kinds = if for_limited == 0 || (limited_room == 0 && !sides.limited.is_empty()) {
        vec![(&sides.later, others.as_slice(), room)]
    } else {
        vec![
            (&unlimited, of_unlimited, room - limited_room),
            (&sides.limited, of_limited, limited_room),
        ]
    };
    for (slots, readers, room) in kinds {
        // Slots share a lot only if more members could otherwise share the partition than may.
        let count = if readers.len() > room { room } else { usize::MAX };
        let mut parts = vec![SlotSet::empty(); slots.len().min(count)];
        for (index, slot) in (0..parts.len()).cycle().zip(slots.iter()) {
            parts[index].insert(slot);
        }
        lots.extend(parts.into_iter().map(|slots| {
            // A slot that has caught up stays where it is.
            let is_behind = !slots.is_disjoint(&sides.behind);
            Lot {
                may_even: is_behind,
                is_counted: is_behind,
                ..lot(slots, readers.to_vec(), 1)
            }
        }));
    }
    lots
}
