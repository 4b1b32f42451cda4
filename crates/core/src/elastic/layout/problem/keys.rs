//! Gives both slots of each key to one member, which then reads all that is left of the key in log order.
//!
//! No key leaves its [class](crate::ordering::Deferral::classes_of), so the classes are distributed as if they were slots.

use std::collections::BTreeMap;

use super::lots::{Lot, Receivers};
use super::{Extent, Holders, Reader, may_yield, unowned};
use crate::elastic::MemberId;
use crate::ordering::Deferral;
use crate::slots::SlotSet;

/// Returns the classes of each holder. One that is spread over several counts for the first that has new records of it.
fn classes_held(lot: &Lot<'_>, deferral: &Deferral) -> Holders {
    let mut classes = Holders::new();
    for (id, slots) in &lot.holders {
        let own = unowned(
            &classes,
            &deferral.classes_of(&slots.intersection(deferral.freed())),
        );
        if !own.is_empty() {
            classes.insert(id.clone(), own);
        }
    }
    classes
}

/// Does [`Lot::distribute`] by classes, for a lot with all slots of a partition.
pub(super) fn distribute(
    lot: &Lot<'_>,
    deferral: &Deferral,
    receivers: &Receivers<'_>,
    readers: &BTreeMap<MemberId, Reader>,
    mut extent: Extent,
) -> Holders {
    let mut before = classes_held(lot, deferral);
    let has_one_side =
        |slots: &SlotSet| slots.is_subset(deferral.freed()) || slots.is_disjoint(deferral.freed());
    for (id, _) in lot.holders.iter().filter(|(_, slots)| has_one_side(slots)) {
        if may_yield(readers, id) {
            before.remove(id);
        } else {
            extent = Extent::Necessary;
        }
    }
    let classes = Lot {
        slots: deferral.classes_of(&SlotSet::all()),
        holders: before.clone(),
        ..lot.clone()
    };
    let mut holders = lot.holders.clone();
    for (id, classes) in classes.distribute(receivers, readers, extent) {
        let mut own = deferral.slots_in(&classes);
        // A keeper that cannot revoke could not take its backlog either.
        if let Some(had) = before.get(&id).filter(|_| !may_yield(readers, &id)) {
            let taken = deferral
                .slots_in(had)
                .difference(&unowned(&lot.holders, &lot.slots));
            own.remove_all(&taken);
        }
        for (other, slots) in holders.iter_mut().filter(|(other, _)| **other != id) {
            if may_yield(readers, other) {
                slots.remove_all(&own);
            } else {
                own.remove_all(slots);
            }
        }
        holders.entry(id).or_default().insert_all(&own);
    }
    holders.retain(|_, slots| !slots.is_empty());
    holders
}
