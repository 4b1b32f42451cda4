//! What of a log belongs to a slice, in the form in which a reader asks it: one look-up per record.

use std::sync::Arc;

use anabranch_wire::slot::{SLOTS, Slot, SlotRule};

use crate::ids::Offset;
use crate::ordering::{KeyCheck, SlotScheme};
use crate::slots::SlotSet;

/// Stands for a slot that is not in the slice at all.
const NEVER: Offset = Offset::MAX;

/// The records of a slice: for each slot the offset from which on it belongs to it, and one end for all.
///
/// 32 KiB, whatever is in it; cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Sieve {
    from: Arc<[Offset; SLOTS]>,
    /// The lowest of them: every read asks for it.
    start: Offset,
    to: Offset,
    scheme: SlotScheme,
    /// Single records that are left out, in ascending order.
    skipped: Option<Arc<[Offset]>>,
    check: KeyCheck,
    open_below: Offset,
}

impl Sieve {
    /// A slice without slots that ends at `to` (exclusive; [`Offset::MAX`]: open-ended). Its rule is
    /// [`SlotRule::ByBatch`] until [`Self::with_rule`] sets another.
    pub fn empty(to: Offset) -> Self {
        Self {
            from: Arc::new([NEVER; SLOTS]),
            start: NEVER,
            to,
            scheme: SlotScheme::Rule(SlotRule::ByBatch),
            skipped: None,
            check: KeyCheck::Off,
            open_below: Offset::MIN,
        }
    }

    /// Leaves out the records at these offsets, which must ascend.
    pub(crate) fn leave_out(&mut self, offsets: impl Iterator<Item = Offset>) {
        self.skipped = Some(offsets.collect::<Arc<[_]>>()).filter(|all| !all.is_empty());
    }

    /// Returns the slice with `rule` for the slots of records without a key.
    #[must_use]
    pub fn with_rule(self, rule: SlotRule) -> Self {
        self.with_scheme(SlotScheme::Rule(rule))
    }

    /// Returns the slice whose records get their slots by `scheme`.
    #[must_use]
    pub fn with_scheme(self, scheme: SlotScheme) -> Self {
        Self { scheme, ..self }
    }

    /// Returns the slice whose reads end at the barriers of `check`, unless it has all slots.
    #[must_use]
    pub fn with_check(self, check: KeyCheck) -> Self {
        Self { check, ..self }
    }

    /// Returns which records are barriers to it.
    pub fn check(&self) -> &KeyCheck {
        &self.check
    }

    /// Returns whether no other slice has a slot, so that it may pass barriers. This visits the slots.
    pub fn has_all_slots(&self) -> bool {
        !self.from.contains(&NEVER)
    }

    /// Returns whether it has all slots, except perhaps some of these.
    pub(crate) fn lacks_only(&self, slots: &SlotSet) -> bool {
        let others = SlotSet::all().difference(slots);
        let mut runs = others.runs().into_iter();
        runs.all(|(first, last)| !self.from[first.index()..=last.index()].contains(&NEVER))
    }

    /// Declares that the slots which it lacks have no record left below an offset.
    pub fn pass_barriers_below(&mut self, offset: Offset) {
        self.open_below = offset;
    }

    /// Returns that offset, for [`Barrier::is_open_below`](crate::ordering::Barrier::is_open_below).
    pub fn open_below(&self) -> Offset {
        self.open_below
    }

    /// Returns the slot in which a batch counts that cannot be opened, if it would be `slot` at `offset`.
    ///
    /// Such a batch may have records of any slot. So a slice with all slots gets it as long as one of them needs it.
    pub fn slot_of_unopened(&self, slot: Slot, offset: Offset) -> Slot {
        if self.from_of(slot) <= offset || !self.has_all_slots() {
            return slot;
        }
        let all = SlotSet::all();
        all.iter().min_by_key(|slot| self.from_of(*slot)).unwrap_or(slot)
    }

    /// Returns how a reader must compute the slots that it asks [`Self::keeps`] about.
    pub fn scheme(&self) -> &SlotScheme {
        &self.scheme
    }

    /// Returns the hashed slots in which a record's value decides whether it belongs to the slice. In all others a reader
    /// may ask [`Self::keeps`] about [`SlotScheme::place`].
    pub fn slots_decided_by_value(&self) -> SlotSet {
        let Some(own) = self.scheme.own_slots() else {
            return SlotSet::empty();
        };
        let is_deferred = self.scheme.deferral().is_some();
        let differing = own
            .entries()
            .filter(|entry| is_deferred || self.from_of(entry.slot) != self.from_of(own.shared(entry.home)));
        differing.map(|entry| entry.home).collect()
    }

    /// Returns the rule of [`Self::scheme`].
    pub fn rule(&self) -> SlotRule {
        self.scheme.rule()
    }

    /// Adds slots, each from the offset `from` on. A slot that is there already has the lower of both.
    pub fn add(&mut self, slots: &SlotSet, from: Offset) {
        let table = Arc::make_mut(&mut self.from);
        for (first, last) in slots.runs() {
            for at in &mut table[first.index()..=last.index()] {
                *at = from.min(*at);
            }
            self.start = self.start.min(from);
        }
    }

    /// Whether the record belongs to the slice.
    #[inline]
    pub fn keeps(&self, slot: Slot, offset: Offset) -> bool {
        (self.from[slot.index()] <= offset) & (offset < self.to) & !self.is_skipped(offset)
    }

    /// Returns whether the record at an offset is kept from the whole group.
    #[inline]
    pub fn is_skipped(&self, offset: Offset) -> bool {
        let skipped = self.skipped.as_ref();
        skipped.is_some_and(|all| all.binary_search(&offset).is_ok())
    }

    /// The offset from which on the slot belongs to the slice; [`Offset::MAX`] if it never does.
    pub fn from_of(&self, slot: Slot) -> Offset {
        self.from[slot.index()]
    }

    /// The offset behind the slice, or [`Offset::MAX`].
    pub fn to(&self) -> Offset {
        self.to
    }

    /// Returns the offset from which the slice has no record: its end, or the boundary if it has only slots of a
    /// backlog. Such a slice stays open-ended, and a search of it passes all later offsets without reading them.
    pub fn records_end(&self) -> Offset {
        match self.scheme.deferral() {
            Some(deferral) if deferral.freed().iter().all(|slot| self.from_of(slot) == NEVER) => {
                self.to.min(deferral.boundary())
            }
            Some(_) | None => self.to,
        }
    }

    /// The same slice with an end that lies no later than `to`.
    #[must_use]
    pub fn until(mut self, to: Offset) -> Self {
        self.to = self.to.min(to);
        self
    }

    /// The same slots with another end; none: open-ended.
    #[must_use]
    pub fn up_to(&self, to: Option<Offset>) -> Self {
        Self {
            to: to.unwrap_or(NEVER),
            ..self.clone()
        }
    }

    /// The lowest offset that can belong to the slice, or [`Offset::MAX`] if it has no slots.
    pub fn start(&self) -> Offset {
        self.start
    }
}

impl std::fmt::Debug for Sieve {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slots = self.from.iter().filter(|from| **from != NEVER).count();
        let mut out = f.debug_struct("Sieve");
        out.field("slots", &slots)
            .field("start", &self.start())
            .field("to", &self.to)
            .field("scheme", &self.scheme);
        out.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u16) -> Slot {
        Slot::new(number).unwrap()
    }

    #[test]
    fn a_record_belongs_by_slot_start_and_end() {
        let mut sieve = Sieve::empty(100);
        sieve.add(&[slot(3), slot(4)].into_iter().collect(), 10);
        sieve.add(&[slot(4), slot(9)].into_iter().collect(), 5);
        assert!(!sieve.keeps(slot(3), 9) && sieve.keeps(slot(3), 10) && sieve.keeps(slot(3), 99));
        assert!(!sieve.keeps(slot(3), 100), "the end is exclusive");
        assert!(sieve.keeps(slot(4), 5) && sieve.keeps(slot(9), 5) && !sieve.keeps(slot(8), 50));
        assert_eq!((sieve.start(), sieve.to()), (5, 100));
        assert_eq!((sieve.from_of(slot(4)), sieve.from_of(slot(8))), (5, Offset::MAX));
        assert!(!sieve.clone().until(50).keeps(slot(3), 50));
        assert_eq!(sieve.until(200).to(), 100);
    }

    #[test]
    fn it_starts_where_its_earliest_slot_does() {
        let mut sieve = Sieve::empty(100);
        sieve.add(&SlotSet::empty(), 3);
        assert_eq!(sieve.start(), NEVER);
        sieve.add(&SlotSet::all(), 20);
        sieve.add(&SlotSet::all(), 30);
        assert_eq!(sieve.up_to(None).start(), 20);
    }
}
