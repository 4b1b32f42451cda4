//! Slots that depend on the offset, so that some members can read new records while the others drain a backlog.
//!
//! A boundary divides the log. 256 odd slots are *freed* for the records from the boundary on. A record with the
//! ordinary slot `s` then has:
//!
//! | the record is | its slot |
//! |---|---|
//! | at or after the boundary | `freed[s mod 256]` |
//! | before it, and `s` is freed | `s - 1` |
//! | otherwise | `s` |
//!
//! So each key has one slot before the boundary and one from it on, and no slot has records of both sides. Both slots of a
//! key are in the same one of 128 *classes*, whose number is `s mod 256 / 2`.

use std::ops::Range;

use anabranch_wire::slot::{SLOTS, Slot};

use super::SlotScheme;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::cursor::{get_slots, put_slots};
use crate::ids::Offset;
use crate::slots::SlotSet;

/// How many slots are freed for new records. Fixed for all time: they are stored in cursors.
pub const FREED_SLOTS: usize = 256;

/// The words of a [`SlotSet`] after which the classes repeat.
const FREED_WORDS: usize = FREED_SLOTS / 64;

/// The boundary of one partition of a group, and the slots of the records from it on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Deferral {
    ordinary: SlotScheme,
    boundary: Offset,
    freed: SlotSet,
    /// The slots of `freed`, ascending.
    table: Vec<Slot>,
    /// The slots that have the backlog of the freed slot above them beside their own.
    doubled: SlotSet,
    keepers: u32,
}

/// The records that a group has yet to commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordsLeft {
    /// Those before the boundary; all of them in a partition without one.
    pub backlog: u64,
    /// Those from the boundary on.
    pub new: u64,
}

impl RecordsLeft {
    /// Returns the records of both sides.
    pub fn total(self) -> u64 {
        self.backlog.saturating_add(self.new)
    }
}

/// Returns the even slot of the pair that a slot is in.
pub(crate) fn even_of(slot: Slot) -> Slot {
    Slot::new(slot.get() & !1).unwrap_or(slot)
}

impl Deferral {
    /// Returns `None` unless `freed` is [`FREED_SLOTS`] odd slots, and `ordinary` has no boundary itself.
    pub fn new(ordinary: SlotScheme, boundary: Offset, freed: &SlotSet, keepers: u32) -> Option<Self> {
        let table: Vec<Slot> = freed.iter().collect();
        let are_odd = table.iter().all(|slot| even_of(*slot) != *slot);
        let is_valid = table.len() == FREED_SLOTS && are_odd && boundary >= 0;
        (is_valid && ordinary.deferral().is_none()).then(|| Self {
            ordinary,
            boundary,
            freed: freed.clone(),
            doubled: freed.iter().map(even_of).collect(),
            table,
            keepers,
        })
    }

    /// Returns the scheme from before the deferral, which returns at its end.
    pub fn ordinary(&self) -> &SlotScheme {
        &self.ordinary
    }

    /// Returns the offset of the first new record.
    pub fn boundary(&self) -> Offset {
        self.boundary
    }

    /// Returns the slots of the new records.
    pub fn freed(&self) -> &SlotSet {
        &self.freed
    }

    /// Returns the slots of the records before the boundary.
    pub fn backlog_slots(&self) -> SlotSet {
        SlotSet::all().difference(&self.freed)
    }

    /// Returns how many members are to read the new records. 0 means that the operator has cancelled the deferral:
    /// its slots stay until the backlog has reached the boundary, but each key's two slots are with one member.
    pub fn keepers(&self) -> u32 {
        self.keepers
    }

    pub(crate) fn with_keepers(&self, keepers: u32) -> Self {
        Self {
            keepers,
            ..self.clone()
        }
    }

    /// Returns the slot of the record at `offset` whose ordinary slot is given.
    #[inline]
    pub fn place(&self, ordinary: Slot, offset: Offset) -> Slot {
        if offset >= self.boundary {
            self.table[ordinary.index() % FREED_SLOTS]
        } else if self.freed.contains(ordinary) {
            even_of(ordinary)
        } else {
            ordinary
        }
    }

    /// Returns the ordinary slots whose records before the boundary are in `slots`.
    pub fn ordinary_before(&self, slots: &SlotSet) -> SlotSet {
        let mut ordinary = slots.difference(&self.freed);
        for odd in self.freed.iter().filter(|odd| slots.contains(even_of(*odd))) {
            ordinary.insert(odd);
        }
        ordinary
    }

    /// Returns the ordinary slots whose records from the boundary on are in `slots`.
    pub fn ordinary_after(&self, slots: &SlotSet) -> SlotSet {
        SlotSet::all()
            .iter()
            .filter(|slot| slots.contains(self.place(*slot, self.boundary)))
            .collect()
    }

    /// Returns the numbers of the classes that have one of these slots.
    pub(crate) fn classes_of(&self, slots: &SlotSet) -> SlotSet {
        let mut folded = [0; FREED_WORDS];
        for (index, word) in slots.difference(&self.freed).words().iter().enumerate() {
            folded[index % FREED_WORDS] |= word;
        }
        let has_slot =
            |rest: &usize| folded[rest / 64] >> (rest % 64) & 1 == 1 || slots.contains(self.table[*rest]);
        let rests = (0..FREED_SLOTS).filter(has_slot);
        rests.filter_map(|rest| Slot::new((rest / 2) as u16)).collect()
    }

    /// Returns the slots of these classes on both sides of the boundary.
    pub(crate) fn slots_in(&self, classes: &SlotSet) -> SlotSet {
        let mut folded = [0; FREED_WORDS];
        let mut new = SlotSet::empty();
        for rest in classes
            .iter()
            .flat_map(|class| [2 * class.index(), 2 * class.index() + 1])
        {
            folded[rest / 64] |= 1 << (rest % 64);
            new.insert(self.table[rest]);
        }
        let ordinary = SlotSet::from_words(std::array::from_fn(|index| folded[index % FREED_WORDS]));
        ordinary.difference(&self.freed).union(&new)
    }

    /// Returns these slots with all others of their classes. Whoever has those reads each of their keys in log order.
    pub(crate) fn with_same_keys(&self, slots: &SlotSet) -> SlotSet {
        self.slots_in(&self.classes_of(slots))
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        self.ordinary.put(e);
        e.ivar(self.boundary);
        put_slots(e, &self.freed);
        e.uvar(u64::from(self.keepers));
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let kind = d.u8()?;
        let ordinary = SlotScheme::get_ordinary(d, kind, "the byte before is no ordinary slot scheme")?;
        let boundary = d.ivar()?;
        let freed = get_slots(d)?;
        let keepers = d.uvar32()?;
        Self::new(ordinary, boundary, &freed, keepers)
            .ok_or_else(|| d.invalid("the boundary before is negative, or has not 256 odd slots"))
    }
}

impl SlotScheme {
    /// Returns how many of the 4,096 ordinary slots have their records around `offset` in `slots`.
    pub fn width_at(&self, slots: &SlotSet, offset: Offset) -> usize {
        if self
            .deferral()
            .is_some_and(|deferral| offset >= deferral.boundary)
        {
            self.width_after(slots)
        } else {
            self.width_before(slots)
        }
    }

    /// Estimates the records that `slots` have in a range, in 4,096ths of a record, where they cannot be counted.
    /// `between` counts all records of a range that is not empty. Each ordinary slot is taken to have equally many.
    pub fn weigh(
        &self,
        slots: &SlotSet,
        range: Range<Offset>,
        between: impl Fn(Offset, Offset) -> u64,
    ) -> u64 {
        let weighted = |from: Offset, to: Offset, width: usize| {
            if from >= to || width == 0 {
                return 0;
            }
            between(from, to).saturating_mul(width as u64)
        };
        let boundary = self.deferral().map_or(Offset::MAX, Deferral::boundary);
        let before = weighted(range.start, range.end.min(boundary), self.width_before(slots));
        before.saturating_add(weighted(
            range.start.max(boundary),
            range.end,
            self.width_after(slots),
        ))
    }

    fn width_before(&self, slots: &SlotSet) -> usize {
        self.deferral().map_or(slots.len(), |deferral| {
            slots.difference(&deferral.freed).len() + slots.intersection(&deferral.doubled).len()
        })
    }

    fn width_after(&self, slots: &SlotSet) -> usize {
        self.deferral().map_or(slots.len(), |deferral| {
            slots.intersection(&deferral.freed).len() * (SLOTS / FREED_SLOTS)
        })
    }
}
