//! The change by which a key gets an [own slot](crate::ordering::OwnSlots), or gives it back.
//!
//! It is made of [`Refill`]s, and needs two *twins*: slots that are in the same piece wherever one of them is. One twin
//! takes the records of both. The other is then put beside the slot whose records it gets.
//!
//! So every slice keeps exactly its records, and the change is good at any moment. No member revokes anything for it. Only
//! the list of delivered records is imprecise for a while, since it has no keys: see [`Doubts`].

use std::collections::BTreeMap;

use anabranch_wire::slot::Slot;

use super::Cursor;
use super::change::Edit;
use super::divided::Divided;
use super::fault::Fault;
use super::live::{HandedOut, Record};
use super::offset::SliceOffset;
use super::pieces::Pieces;
use super::step::{Refusal, Step};
use crate::ids::Offset;
use crate::ordering::Refill;
use crate::slots::SlotSet;

/// For delivered records that are listed under one slot, the other slots that they may be in, up to an offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Doubts(pub(super) BTreeMap<Slot, BTreeMap<Slot, Offset>>);

impl Doubts {
    /// Iterates over the slots that a listed record may be in.
    pub(super) fn slots_of(&self, record: Record) -> impl Iterator<Item = Slot> {
        let others = self.0.get(&record.slot).into_iter().flatten();
        let others = others.filter(move |(_, until)| record.offset < **until);
        [record.slot].into_iter().chain(others.map(|(slot, _)| *slot))
    }

    /// Returns whether a listed record may be in one of these slots.
    pub(super) fn may_be_in(&self, record: Record, slots: &SlotSet) -> bool {
        self.slots_of(record).any(|slot| slots.contains(slot))
    }

    pub(super) fn forget_below(&mut self, offset: Offset) {
        self.0.retain(|_, others| {
            others.retain(|_, until| *until > offset);
            !others.is_empty()
        });
    }

    fn add(&mut self, listed: Slot, other: Slot, until: Offset) {
        if listed != other {
            let known = self.0.entry(listed).or_default().entry(other).or_insert(until);
            *known = until.max(*known);
        }
    }
}

impl HandedOut {
    /// Renames the slots of the listed records. `has_source` is false if those of [`Refill::from`] have left the slice.
    fn refill(&mut self, refill: Refill, has_source: bool) {
        let renamed = |slot| if slot == refill.slot { refill.into } else { slot };
        self.drop_sieve();
        for (listed, others) in std::mem::take(&mut self.doubts).0 {
            for (other, until) in others {
                self.doubts.add(renamed(listed), renamed(other), until);
                if has_source && renamed(other) == refill.from {
                    self.doubts.add(renamed(listed), refill.slot, until);
                }
            }
        }
        for record in &mut self.records {
            record.slot = renamed(record.slot);
        }
        let last = self.records.iter().rfind(|record| record.slot == refill.from);
        if let Some(last) = last.filter(|_| has_source) {
            self.doubts.add(refill.from, refill.slot, last.offset + 1);
        }
    }
}

impl Pieces {
    fn refill(&mut self, refill: Refill) {
        let only = SlotSet::from_iter([refill.slot]);
        match self.from_of(refill.from) {
            Some(from) => self.add(from, &only),
            None => self.remove(&only),
        }
    }
}

impl Divided {
    /// Returns whether the two slots that a refill joins are twins.
    pub(crate) fn fits(&self, refill: Refill) -> bool {
        let of_chains = self.chains.values().flat_map(|chain| {
            let slices = chain.slices.iter().map(|slice| &slice.pieces);
            slices.chain(chain.transits.iter().map(|transit| &transit.pieces))
        });
        let mut all = of_chains.chain([&self.loose]).flat_map(Pieces::iter);
        all.all(|(_, slots)| refill.fits(slots))
    }

    /// Makes an [`Edit::OwnSlot`].
    pub(super) fn set_own_slot(&mut self, key: &[u8], slot: Option<Slot>) {
        let refills = self.scheme.refills(key, slot);
        let Some((refills, scheme)) = refills.zip(self.scheme.with_own_slot(key, slot)) else {
            return;
        };
        self.scheme = scheme;
        for refill in refills {
            self.loose.refill(refill);
            for chain in self.chains.values_mut() {
                let slices = chain.slices.iter_mut().map(|slice| &mut slice.pieces);
                let transits = chain.transits.iter_mut().map(|transit| &mut transit.pieces);
                slices.chain(transits).for_each(|pieces| pieces.refill(refill));
            }
        }
    }
}

impl Step<'_> {
    /// Has a key resume at an offset. Its records before that are skipped, and those from it on come again.
    ///
    /// # Errors
    /// [`Refusal::NotDivided`]; [`Refusal::NotThere`] unless the key has an own slot that nobody holds;
    /// [`Refusal::NoPosition`] if the offset does not fit a slice offset.
    pub(crate) fn resume_key(&mut self, key: &[u8], from: Offset) -> Result<(), Refusal> {
        let divided = self.divided()?;
        let is_free = |slot: &Slot| divided.grantable(self.live).from_of(*slot).is_some();
        let slot = divided
            .scheme
            .own_slot(key)
            .filter(is_free)
            .ok_or(Refusal::NotThere)?;
        SliceOffset::new(None, from).ok_or(Refusal::NoPosition)?;
        self.make(Edit::Resume { slot, from });
        Ok(())
    }

    /// Gives a key this own slot, in place of any that it has. With `None` it shares the slot of its hash again.
    ///
    /// # Errors
    /// [`Refusal::NotDivided`]; [`Refusal::NotThere`] if the key cannot have the slot; [`Refusal::NotExact`] without twins.
    pub(crate) fn set_own_slot(&mut self, key: &[u8], slot: Option<Slot>) -> Result<(), Refusal> {
        let Cursor::Divided(divided) = &*self.cursor else {
            return Err(Refusal::NotDivided);
        };
        let refills = divided.scheme.refills(key, slot).ok_or(Refusal::NotThere)?;
        if !divided.fits(refills[0]) && !self.live.is_broken(Fault::UnequalSlotsJoined) {
            return Err(Refusal::NotExact);
        }
        for (name, live) in &mut self.live.chains {
            let slices = divided.chain(*name).map_or(&[][..], |chain| &chain.slices);
            for (id, found) in &mut live.slices {
                let open = slices.iter().find(|slice| slice.id == *id);
                for refill in &refills {
                    let has_source = open.is_none_or(|slice| slice.pieces.from_of(refill.from).is_some());
                    found.refill(*refill, has_source);
                }
            }
        }
        let key = key.to_vec();
        self.make(Edit::OwnSlot { key, slot });
        Ok(())
    }
}
