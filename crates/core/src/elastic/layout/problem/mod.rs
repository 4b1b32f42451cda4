//! Who reads which slots while a group defers, or keeps some keys apart: a pure function of who has them now. No speed is estimated.
//!
//! 1. `roles` chooses the keepers, and the *helpers*: members that have committed their backlog, and read new records too.
//! 2. Each partition becomes *lots*, which are sets of slots with the members that may have them. One with a boundary
//!    has a lot for the keepers and one for the others. One without is a single lot: for the others if it lags, and
//!    otherwise for the keepers. Where keys are kept apart, `key_lots` makes the lots.
//! 3. `lots` gives each lot its receivers, and each receiver an equal part.
//!
//! A member keeps what it may keep, so the layout of a layout is the same one, and a restart moves nothing. Where the
//! sides cannot be kept apart, as after a cancel, `keys` has one member read both slots of a key.

mod key_lots;
mod keys;
mod lots;
mod roles;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use key_lots::{KeySides, Retriers};
pub(in crate::elastic) use roles::Roles;

use crate::elastic::MemberId;
use crate::group::model::TopicPartition;
use crate::ids::TopicId;
use crate::ordering::Deferral;
use crate::slots::SlotSet;
use lots::Lot;

/// The slots of one partition by member. The sets are disjoint, and none is empty.
pub(in crate::elastic) type Holders = BTreeMap<MemberId, SlotSet>;

/// How soon a member would take more slots. It gets some only if no receiver is readier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::elastic) enum Readiness {
    Ready,
    /// It is stalled, or overdue with a revocation.
    Slow,
    /// It is away, or may have paused.
    Absent,
}

/// A member that may hold slices.
#[derive(Clone, Debug)]
pub(in crate::elastic) struct Reader {
    pub(in crate::elastic) topics: BTreeSet<TopicId>,
    pub(in crate::elastic) readiness: Readiness,
    /// Whether it may be made to revoke now. Otherwise it keeps all that it has.
    pub(in crate::elastic) may_yield: bool,
}

/// A partition, which also stands for its co-partitioned siblings.
#[derive(Clone, Debug)]
pub(in crate::elastic) struct Partition<'a> {
    pub(in crate::elastic) deferral: Option<&'a Deferral>,
    /// Set in a group that keeps keys apart, which has no boundaries.
    pub(in crate::elastic) keys: Option<KeySides>,
    /// Who has its slots, or is about to.
    pub(in crate::elastic) holders: Holders,
    /// The most members that may share it; at least 1.
    pub(in crate::elastic) width: usize,
    /// Its uncommitted records.
    pub(in crate::elastic) lag: u64,
    /// The slots that have a backlog left. Without a boundary they are all or none.
    pub(in crate::elastic) backlog: SlotSet,
    /// Whether slots may leave a member. None may while slice ids are short.
    pub(in crate::elastic) is_movable: bool,
}

impl Partition<'_> {
    /// Returns the slots that are for the keepers, if it has sides.
    fn first(&self) -> Option<SlotSet> {
        let of_keys = self.keys.as_ref().map(KeySides::first);
        of_keys.or_else(|| Some(self.deferral?.freed().clone()))
    }
}

/// Everything that a layout depends on.
#[derive(Clone, Debug, Default)]
pub(in crate::elastic) struct Problem<'a> {
    pub(in crate::elastic) readers: BTreeMap<MemberId, Reader>,
    pub(in crate::elastic) partitions: BTreeMap<TopicPartition, Partition<'a>>,
    /// The topics with a boundary.
    pub(in crate::elastic) deferred_topics: BTreeSet<TopicId>,
    /// The number of keepers in each [`Pool`] with such a topic.
    pub(in crate::elastic) keepers: usize,
    /// Whether the members without a backlog are to become helpers.
    pub(in crate::elastic) needs_help: bool,
    pub(in crate::elastic) retriers: Retriers,
}

/// Members that are connected by their subscriptions. Most groups are one pool.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Pool<'a> {
    pub(in crate::elastic) members: Vec<&'a MemberId>,
    pub(in crate::elastic) topics: BTreeSet<TopicId>,
}

/// How much a layout changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Extent {
    /// Slots move if they have no owner, or one that must not have them.
    Necessary,
    /// They also move to a member that has much less than the others.
    Even,
}

impl Problem<'_> {
    /// Returns the pools that read a topic with a boundary, without their retriers.
    pub(in crate::elastic) fn deferring_pools(&self) -> Vec<Pool<'_>> {
        let mut pools: Vec<Pool<'_>> = Vec::new();
        for (id, reader) in &self.readers {
            let mut joined = Pool {
                members: Vec::new(),
                topics: reader.topics.clone(),
            };
            for mut pool in pools.extract_if(.., |pool| !pool.topics.is_disjoint(&reader.topics)) {
                joined.members.append(&mut pool.members);
                joined.topics.append(&mut pool.topics);
            }
            joined.members.push(id);
            pools.push(joined);
        }
        for pool in &mut pools {
            pool.members.retain(|id| !self.retriers.members.contains(*id));
        }
        pools.retain(|pool| !pool.members.is_empty() && !pool.topics.is_disjoint(&self.deferred_topics));
        pools
    }

    /// Returns the holders that each partition is to have. Slots that nobody may get now are in no set.
    pub(in crate::elastic) fn lay_out(
        &self,
        roles: &Roles,
        extent: Extent,
    ) -> BTreeMap<TopicPartition, Holders> {
        let all = self.partitions.iter();
        let lots = Vec::from_iter(all.flat_map(|(tp, partition)| self.lots(*tp, partition, roles)));
        let receivers = lots::choose_receivers(&lots, &self.readers, extent);
        let mut layout: BTreeMap<TopicPartition, Holders> = BTreeMap::new();
        for (lot, receivers) in lots.iter().zip(receivers) {
            let parts = match lot.keys_of {
                Some(deferral) => keys::distribute(lot, deferral, &receivers, &self.readers, extent),
                None => lot.distribute(&receivers, &self.readers, extent),
            };
            let holders = layout.entry(lot.tp).or_default();
            for (id, slots) in parts {
                holders.entry(id).or_default().insert_all(&slots);
            }
        }
        layout
    }

    fn lots<'a>(&'a self, tp: TopicPartition, partition: &'a Partition<'a>, roles: &Roles) -> Vec<Lot<'a>> {
        let subscribers = self
            .readers
            .iter()
            .filter(|(_, reader)| reader.topics.contains(&tp.0));
        let subscribers = Vec::from_iter(subscribers.map(|(id, _)| id));
        let with_role = |role: &BTreeSet<MemberId>| {
            Vec::from_iter(subscribers.iter().copied().filter(|id| role.contains(*id)))
        };
        let keepers = with_role(&roles.keepers);
        let mut helpers = with_role(&roles.helpers);
        let mut others = subscribers.clone();
        others.retain(|id| !roles.keepers.contains(*id) && !roles.helpers.contains(*id));
        let lot = |slots: SlotSet, candidates, width| Lot {
            tp,
            holders: restricted(&partition.holders, &slots),
            slots,
            candidates,
            width,
            lag: partition.lag,
            may_even: partition.is_movable,
            is_counted: true,
            keys_of: None,
        };
        // While a role is vacant its slots wait, and do not go to the other side.
        let is_vacant = roles.vacant_topics.contains(&tp.0);
        if let Some(sides) = &partition.keys {
            let retriers = with_role(&self.retriers.members);
            others.retain(|id| !retriers.contains(id));
            let members = key_lots::Members {
                retriers,
                retriers_take_partitions: self.retriers.take_partitions,
                was_with_retrier: self.retriers.former.contains(&tp),
                for_limited: self.readers_of_limited(others.len()),
                keepers,
                others,
                is_vacant,
            };
            return key_lots::lots(
                partition,
                sides,
                members,
                self.first_width(partition, roles),
                &lot,
            );
        }
        if !partition.is_movable {
            let width = partition.holders.len().max(1);
            return vec![lot(SlotSet::all(), subscribers, width)];
        }
        let Some(deferral) = partition.deferral else {
            let candidates = if !partition.backlog.is_empty() && !others.is_empty() {
                others
            } else if !keepers.is_empty() || (is_vacant && !partition.holders.is_empty()) {
                [keepers, helpers].concat()
            } else {
                subscribers
            };
            return vec![lot(SlotSet::all(), candidates, partition.width)];
        };
        let has_others = !others.is_empty();
        if !has_others {
            others.clone_from(&helpers);
        }
        let has_both_roles = is_vacant || !(keepers.is_empty() || others.is_empty());
        if deferral.keepers() == 0 || !has_both_roles || subscribers.len() < 2 || partition.width < 2 {
            // Its backlog would delay the other new records of a keeper.
            let candidates = if others.is_empty() { keepers } else { others };
            return vec![Lot {
                keys_of: Some(deferral),
                ..lot(SlotSet::all(), candidates, partition.width)
            }];
        }
        let proportional = partition.width.saturating_mul(keepers.len()) / subscribers.len();
        let for_keepers = proportional.min(keepers.len()).clamp(1, partition.width - 1);
        let mut for_others = partition.width - for_keepers;
        // A helper keeps its slots of the backlog and gets no more, so the partition needs no further sharer.
        let mut slots = deferral.backlog_slots();
        let has_part = |id: &&MemberId| {
            partition
                .holders
                .get(*id)
                .is_some_and(|own| !own.is_disjoint(&slots))
        };
        helpers.retain(has_part);
        helpers.truncate(for_others - usize::from(has_others && !partition.backlog.is_empty()));
        let mut lots = Vec::new();
        if has_others && helpers.len() < for_others {
            for id in &helpers {
                let own = partition.holders[*id].intersection(&slots);
                slots.remove_all(&own);
                lots.push(lot(own, vec![*id], 1));
            }
            for_others -= helpers.len();
        } else if has_others {
            others.clone_from(&helpers);
        }
        // Evening out a backlog that is done would help nobody.
        lots.push(Lot {
            may_even: !partition.backlog.is_empty(),
            ..lot(slots, others, for_others)
        });
        let width = for_keepers + helpers.len();
        lots.insert(
            0,
            lot(deferral.freed().clone(), [keepers, helpers].concat(), width),
        );
        lots
    }
}

/// Returns who has which of these slots.
fn restricted(holders: &Holders, slots: &SlotSet) -> Holders {
    let parts = holders.iter().map(|(id, own)| (id, own.intersection(slots)));
    parts
        .filter(|(_, part)| !part.is_empty())
        .map(|(id, part)| (id.clone(), part))
        .collect()
}

/// Returns those of these slots that nobody has.
fn unowned(holders: &Holders, slots: &SlotSet) -> SlotSet {
    holders
        .values()
        .fold(slots.clone(), |left, own| left.difference(own))
}

fn may_yield(readers: &BTreeMap<MemberId, Reader>, id: &MemberId) -> bool {
    readers.get(id).is_some_and(|reader| reader.may_yield)
}
