//! Gives both slots of each key to one member, which then reads all that is left of the key in log order.
//!
//! The slot of a key's new records follows from its ordinary slot modulo 256, and its backlog may be in the even slot
//! below. So the slots fall into 128 *classes* that no key leaves. They are distributed as if they were slots.

use std::collections::BTreeMap;

use anabranch_wire::slot::Slot;

use super::lots::{Lot, Receivers};
use super::{Extent, Holders, Reader, may_yield, unowned};
use crate::elastic::MemberId;
use crate::ordering::{Deferral, FREED_SLOTS};
use crate::slots::SlotSet;

/// Returns the number of a class as a slot, given an ordinary slot in it.
fn class_of(ordinary: usize) -> Option<Slot> {
    Slot::new((ordinary % FREED_SLOTS / 2) as u16)
}

/// Returns the classes whose first freed slot is among these slots.
fn classes_in(deferral: &Deferral, slots: &SlotSet) -> SlotSet {
    let firsts = deferral.freed().iter().enumerate().step_by(2);
    firsts
        .filter(|(_, slot)| slots.contains(*slot))
        .filter_map(|(index, _)| class_of(index))
        .collect()
}

/// Returns the slots of these classes on both sides of the boundary.
fn slots_in(deferral: &Deferral, classes: &SlotSet) -> SlotSet {
    let is_in = |ordinary| class_of(ordinary).is_some_and(|class| classes.contains(class));
    let backlog = deferral.backlog_slots();
    let new = deferral.freed().iter().enumerate();
    let new = new.filter_map(|(index, slot)| is_in(index).then_some(slot));
    backlog
        .iter()
        .filter(|slot| is_in(slot.index()))
        .chain(new)
        .collect()
}

/// Does [`Lot::distribute`] by classes, for a lot with all slots of a partition.
pub(super) fn distribute(
    lot: &Lot<'_>,
    deferral: &Deferral,
    receivers: &Receivers<'_>,
    readers: &BTreeMap<MemberId, Reader>,
    mut extent: Extent,
) -> Holders {
    let held = lot
        .holders
        .iter()
        .map(|(id, slots)| (id.clone(), classes_in(deferral, slots)));
    let mut before: Holders = held.filter(|(_, classes)| !classes.is_empty()).collect();
    let has_one_side =
        |slots: &SlotSet| slots.is_subset(deferral.freed()) || slots.is_disjoint(deferral.freed());
    let is_separated = lot.holders.values().any(has_one_side);
    let may_all_yield = lot.holders.keys().all(|id| may_yield(readers, id));
    if is_separated && may_all_yield {
        before.clear();
    } else if is_separated {
        extent = Extent::Necessary;
    }
    let classes = Lot {
        slots: classes_in(deferral, &SlotSet::all()),
        holders: before.clone(),
        ..lot.clone()
    };
    let after = classes.distribute(receivers, readers, extent);
    let free = unowned(&lot.holders, &lot.slots);
    let mut holders = lot.holders.clone();
    if after == before && free.is_empty() {
        return holders;
    }
    for (id, classes) in &after {
        let own = slots_in(deferral, classes);
        let had = before.get(id).cloned().unwrap_or_default();
        let gained = slots_in(deferral, &classes.difference(&had));
        let mut taken = own.intersection(&free);
        // A member may have kept the slot of its last record. That stays unless its class moves.
        for (other, slots) in holders.iter_mut().filter(|(other, _)| may_yield(readers, other)) {
            let is_leaving = !receivers.contains(other);
            let moving = slots.intersection(if is_leaving { &own } else { &gained });
            slots.remove_all(&moving);
            taken.insert_all(&moving);
        }
        holders.entry(id.clone()).or_default().insert_all(&taken);
    }
    holders.retain(|_, slots| !slots.is_empty());
    holders
}
