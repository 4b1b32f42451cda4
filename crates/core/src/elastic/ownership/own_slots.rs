//! Gives an own slot to each key that has a brake or fails, in its split partitions, and takes it back afterwards.
//!
//! No record changes its member or its position by that, so nobody revokes. A key gives its slot back once the slot is at the
//! same position as the one that it will share. Siblings give a key the same slot, and give it back together.
//!
//! A key without an own slot shares its brake with the keys of its slot. That is so before data format 11, and while no
//! slot can be freed.

use std::collections::BTreeSet;

use anabranch_wire::slot::Slot;

use super::{Ownership, start_at};
use crate::cursor::{Divided, Fault};
use crate::data_format::OWN_SLOTS;
use crate::elastic::slot_schemes::declared_scheme;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::ordering::{Refill, SlotScheme, own_slots_near};

/// Iterates over the keys that have own slots in a split.
fn own_slots(split: &Divided) -> impl Iterator<Item = (&[u8], Slot)> {
    split
        .slot_scheme()
        .own_slots()
        .into_iter()
        .flat_map(|own| own.iter())
}

/// Returns whether a slot has the same keys in all split ones of these siblings.
pub(super) fn have_same_own_slots(group: GroupView<'_>, siblings: &[TopicPartition]) -> bool {
    let mut splits = siblings.iter().filter_map(|tp| group.split_cursor(*tp));
    let first = splits.next();
    first.is_none_or(|first| splits.all(|split| own_slots(split).eq(own_slots(first))))
}

impl Ownership {
    /// Makes the own slots of a group's splits follow its brakes and failing keys, as far as that is possible now.
    pub(crate) fn review_own_slots(&mut self, group: &mut GroupEdit<'_, '_>) {
        let view = group.view();
        let has_keys = view.brakes().has_keys() || self.has_keys_aside(view.id);
        if group.topics().data_format() < OWN_SLOTS || view.passed().is_some() {
            return;
        }
        let concerned = view
            .split_cursors()
            .filter(|(_, split)| has_keys || split.slot_scheme().own_slots().is_some());
        for siblings in BTreeSet::from_iter(concerned.map(|(tp, _)| self.split_siblings(view, tp))) {
            let view = group.view();
            let splits = siblings.iter().filter_map(|tp| view.split_cursor(*tp));
            let mut keys = BTreeSet::from_iter(splits.flat_map(own_slots).map(|(key, _)| key));
            keys.extend(siblings.iter().flat_map(|tp| self.own_slot_keys(view, *tp)));
            for key in Vec::from_iter(keys.into_iter().map(<[u8]>::to_vec)) {
                self.review_own_slot(group, &siblings, &key);
            }
        }
    }

    /// Splits those of some partitions that are unsplit, each at its offset unless the group has one there. Returns the
    /// first in which a key has no own slot all the same.
    pub(crate) fn split_for_key(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        key: &[u8],
        mut starts: impl Iterator<Item = (TopicPartition, Offset)>,
    ) -> Option<TopicPartition> {
        let lacking = starts.find(|(tp, start)| {
            start_at(group, *tp, *start);
            self.divide(group, *tp);
            let split = group.view().split_cursor(*tp);
            split
                .and_then(|split| split.slot_scheme().own_slot(key))
                .is_none()
        });
        lacking.map(|(tp, _)| tp)
    }

    /// Has a key resume at an offset of the log. It must have an own slot that no member holds.
    pub(crate) fn move_key(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        key: &[u8],
        to: Offset,
    ) {
        self.lag_counts.forget(group.id, tp);
        let result = self.edit_cursor(group, tp, |edit| edit.resume_key(key, to));
        debug_assert_eq!(result, Some(Ok(())));
    }

    /// Returns the scheme of a new split. It has the own slots of a sibling that is split already.
    pub(super) fn scheme_of_split(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> SlotScheme {
        let view = group.view();
        let declared = declared_scheme(view, group.topics(), tp.0);
        if self.is_planted(Fault::NeighbourHeld) {
            return declared;
        }
        let siblings = self.split_siblings(view, tp);
        match siblings.first().and_then(|sibling| view.split_cursor(*sibling)) {
            Some(split) => declared.with_own_slots(own_slots(split)).unwrap_or(declared),
            None => self.slot_scheme(view, group.topics(), tp),
        }
    }

    /// Returns the split ones of a partition and its siblings. A withheld partition has no siblings.
    fn split_siblings(&self, group: GroupView<'_>, tp: TopicPartition) -> Vec<TopicPartition> {
        let mut siblings = self.siblings.of(group.id, tp);
        if !siblings.contains(&tp) {
            siblings = vec![tp];
        }
        siblings.retain(|tp| group.is_split(*tp));
        siblings
    }

    fn review_own_slot(&mut self, group: &mut GroupEdit<'_, '_>, siblings: &[TopicPartition], key: &[u8]) {
        let view = group.view();
        let scheme = |tp: &TopicPartition| view.split_cursor(*tp).map(Divided::slot_scheme);
        let present = Vec::from_iter(siblings.iter().map(|tp| scheme(tp)?.own_slot(key)));
        let fits_all = |slot: Option<Slot>| {
            let mut each = siblings.iter().zip(&present);
            each.all(|(tp, own)| *own == slot || self.may_set_own_slot(view, *tp, key, slot))
        };
        let is_wanted = siblings
            .iter()
            .flat_map(|tp| self.own_slot_keys(view, *tp))
            .any(|wanted| wanted == key);
        let slot = if !is_wanted && fits_all(None) {
            None
        } else {
            let home = siblings.iter().map(|tp| scheme(tp)?.slot_of_value(key));
            let home = home
                .collect::<Option<Vec<Slot>>>()
                .and_then(|all| all.first().copied());
            let near = home.into_iter().flat_map(own_slots_near);
            let mut offered = present.iter().flatten().copied().chain(near);
            match offered.find(|slot| fits_all(Some(*slot))) {
                Some(slot) if !self.is_planted(Fault::NeighbourHeld) => Some(slot),
                Some(_) | None => return,
            }
        };
        for (tp, _) in siblings.iter().zip(present).filter(|(_, own)| *own != slot) {
            self.set_own_slot(group, *tp, key, slot);
        }
    }

    /// Returns whether the slots that would be joined are with the same member, and will be.
    fn may_set_own_slot(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        key: &[u8],
        slot: Option<Slot>,
    ) -> bool {
        let Some((split, _)) = self.split(group, tp) else {
            return false;
        };
        let refills = split.slot_scheme().refills(key, slot);
        let Some(refill) = refills.as_deref().and_then(<[Refill]>::first) else {
            return false;
        };
        let mut pending = self.grants.of_partition(group.id, tp).map(|(_, slots)| slots);
        let is_kept_apart = self
            .later_slots(group.id, tp)
            .is_some_and(|later| !refill.fits(later));
        self.is_planted(Fault::UnequalSlotsJoined)
            || (!is_kept_apart && split.fits(*refill) && pending.all(|slots| refill.fits(slots)))
    }

    fn set_own_slot(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        key: &[u8],
        slot: Option<Slot>,
    ) {
        let split = group.view().split_cursor(tp);
        let refills = split.and_then(|split| split.slot_scheme().refills(key, slot));
        // The edit of the cursor settles the handovers, which compares these sets with its own.
        for refill in refills.into_iter().flatten() {
            self.rename_slots(group.id, tp, |slots| {
                let mut renamed = slots.clone();
                refill.rename(&mut renamed);
                renamed
            });
            self.grants.refill(group.id, tp, refill);
            self.handovers.refill(group.id, tp, refill);
        }
        self.lag_counts.forget(group.id, tp);
        let result = self.edit_cursor(group, tp, |edit| edit.set_own_slot(key, slot));
        debug_assert_eq!(result, Some(Ok(())));
    }
}
