//! Slots that single keys have to themselves, so that a brake on one key touches no other.
//!
//! Each such key has an odd slot `f`. A record whose hash gives the slot `s` then has:
//!
//! | the record | its slot |
//! |---|---|
//! | has the value of such a key | that key's `f` |
//! | has another, and `s` is some key's `f` | `s - 1` |
//! | otherwise | `s` |
//!
//! A reader has to compare values only in the *homes*: the slots that the hash gives to those keys.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::batch::Record;
use anabranch_wire::slot::{SLOTS, Slot};

use super::{SlotScheme, even_of};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::slots::SlotSet;

/// The most own slots of one partition. At most 64 keys have a brake; the others wait to give theirs back.
pub const OWN_SLOTS_MAX: usize = 1_024;

/// The keys of one partition of a group that have an own slot. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwnSlots {
    hashed: SlotScheme,
    keys: BTreeMap<Arc<[u8]>, OwnSlot>,
    /// The own slots of all keys.
    taken: SlotSet,
    homes: SlotSet,
}

/// The two slots of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct OwnSlot {
    /// The slot that its hash gives.
    pub(crate) home: Slot,
    pub(crate) slot: Slot,
}

/// One slot changes its meaning: its records join those of `into`, and it gets some of those of `from`.
///
/// That leaves the same records in every set of slots that has both `slot` and `into`, or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refill {
    pub(crate) slot: Slot,
    pub(crate) into: Slot,
    pub(crate) from: Slot,
}

impl Refill {
    /// Returns whether a set can have exactly the same records afterwards.
    pub(crate) fn fits(self, slots: &SlotSet) -> bool {
        slots.contains(self.slot) == slots.contains(self.into)
    }

    /// Changes a set so that it has all the records that it had.
    pub(crate) fn rename(self, slots: &mut SlotSet) {
        let has_source = slots.contains(self.from);
        if slots.remove(self.slot) {
            slots.insert(self.into);
        }
        if has_source {
            slots.insert(self.slot);
        }
    }
}

/// Iterates over the slots that a key can get, the nearest to `home` first: slices are mostly runs of slots. Slot 1 is left
/// out, since slot 0 has only the records without an ordering key.
pub(crate) fn own_slots_near(home: Slot) -> impl Iterator<Item = Slot> {
    let nearest = home.get() | 1;
    let distances = (0..SLOTS as u16).step_by(2);
    distances
        .flat_map(move |distance| [Some(nearest + distance), nearest.checked_sub(distance + 2)])
        .filter_map(|number| Slot::new(number.filter(|number| *number > 1)?))
}

impl OwnSlots {
    /// Returns the scheme that gives all other keys their slots.
    pub fn hashed(&self) -> &SlotScheme {
        &self.hashed
    }

    /// Iterates over the keys with their own slots, in the order of the keys.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], Slot)> {
        self.keys.iter().map(|(key, own)| (&**key, own.slot))
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = OwnSlot> {
        self.keys.values().copied()
    }

    /// Returns the slot of those records of a hashed slot whose keys have no own one.
    #[inline]
    pub fn shared(&self, hashed: Slot) -> Slot {
        if self.taken.contains(hashed) {
            even_of(hashed)
        } else {
            hashed
        }
    }

    /// Returns the slot of a record. `value` is only called in a home.
    #[inline]
    pub(super) fn place<'a>(&self, hashed: Slot, value: impl FnOnce() -> Option<Cow<'a, [u8]>>) -> Slot {
        if self.homes.contains(hashed)
            && let Some(own) = value().and_then(|value| self.keys.get(&*value))
        {
            return own.slot;
        }
        self.shared(hashed)
    }

    /// Returns the hashed slots that may have records of these slots.
    pub fn hashed_slots(&self, slots: &SlotSet) -> SlotSet {
        let mut hashed = slots.difference(&self.taken);
        for own in self.entries() {
            if slots.contains(even_of(own.slot)) {
                hashed.insert(own.slot);
            }
            if slots.contains(own.slot) {
                hashed.insert(own.home);
            }
        }
        hashed
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        self.hashed.put(e);
        e.list(self.iter(), |e, (key, slot)| {
            e.bytes(key);
            e.uvar(u64::from(slot.get()));
        });
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<SlotScheme, CodecError> {
        let kind = d.u8()?;
        let hashed = SlotScheme::get_hashed(d, kind, "the byte before is no slot scheme without own slots")?;
        let keys = d.list(|d| Ok::<_, CodecError>((d.bytes()?, get_slot(d)?)))?;
        let is_canonical = !keys.is_empty() && keys.is_sorted_by(|one, next| one.0 < next.0);
        let scheme = hashed.with_own_slots(keys).filter(|_| is_canonical);
        scheme.ok_or_else(|| d.invalid("the keys before do not ascend, or have no distinct odd slots"))
    }
}

pub(crate) fn get_slot(d: &mut Decoder<'_>) -> Result<Slot, CodecError> {
    let slot = u16::try_from(d.uvar()?).ok().and_then(Slot::new);
    slot.ok_or_else(|| d.invalid("the number before is no slot"))
}

impl SlotScheme {
    /// Returns the keys that have an own slot, if any has. Beside a boundary those are ordinary slots.
    pub fn own_slots(&self) -> Option<&Arc<OwnSlots>> {
        match self.ordinary() {
            Self::Own(own) => Some(own),
            Self::Rule(_) | Self::Ordered(_) | Self::Deferred(_) => None,
        }
    }

    /// Returns the own slot of a key, if it has one.
    pub fn own_slot(&self, key: &[u8]) -> Option<Slot> {
        Some(self.own_slots()?.keys.get(key)?.slot)
    }

    /// Returns the scheme without its boundary and its own slots.
    pub fn hashed(&self) -> &Self {
        self.own_slots().map_or(self.ordinary(), |own| &own.hashed)
    }

    /// Returns the value of a record's ordering key, or else of its key.
    pub fn value_of<'a>(&self, record: &Record<'a>) -> Option<Cow<'a, [u8]>> {
        match self.ordering_key() {
            Some(key) => key.extract(record),
            None => record.key.map(Cow::Borrowed),
        }
    }

    /// Returns the scheme in which just these keys have own slots. Returns `None` unless the slots are odd and distinct,
    /// and each key has one slot now.
    pub fn with_own_slots<'a>(&self, keys: impl IntoIterator<Item = (&'a [u8], Slot)>) -> Option<Self> {
        let mut own = OwnSlots {
            hashed: self.deferral().is_none().then(|| self.hashed().clone())?,
            keys: BTreeMap::new(),
            taken: SlotSet::empty(),
            homes: SlotSet::empty(),
        };
        for (key, slot) in keys {
            let home = own.hashed.slot_of_value(key)?;
            let is_fit = own.keys.len() < OWN_SLOTS_MAX && even_of(slot) != slot && own.taken.insert(slot);
            if !is_fit || own.keys.insert(key.into(), OwnSlot { home, slot }).is_some() {
                return None;
            }
            own.homes.insert(home);
        }
        Some(if own.keys.is_empty() {
            own.hashed
        } else {
            Self::Own(Arc::new(own))
        })
    }

    /// Returns the scheme of a new split in which these keys have own slots; itself if its keys have no slots.
    pub(crate) fn with_nearest_slots<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut taken = SlotSet::empty();
        let chosen = keys.filter_map(|key| {
            let mut near = own_slots_near(self.slot_of_value(key)?);
            Some((key, near.find(|slot| taken.insert(*slot))?))
        });
        self.with_own_slots(chosen).unwrap_or_else(|| self.clone())
    }

    /// Returns the scheme in which one key has this own slot, or none. Fails as [`Self::with_own_slots`] does.
    pub(crate) fn with_own_slot(&self, key: &[u8], slot: Option<Slot>) -> Option<Self> {
        let all = self.own_slots().into_iter().flat_map(|own| own.iter());
        let others = all.filter(|(other, _)| *other != key);
        self.with_own_slots(others.chain(slot.map(|slot| (key, slot))))
    }

    /// Returns the steps by which the slots get the meaning that they have under [`Self::with_own_slot`]. Each later one
    /// [fits](Refill::fits) what the first has renamed. Returns `None` if that change is none, or is not possible.
    pub(crate) fn refills(&self, key: &[u8], slot: Option<Slot>) -> Option<Vec<Refill>> {
        let present = self.slot_of_value(key)?;
        let former = self.own_slot(key);
        let give_back = |into| {
            former.map(|slot| Refill {
                slot,
                into,
                from: even_of(slot),
            })
        };
        let Some(slot) = slot else {
            let home = self.hashed().slot_of_value(key)?;
            return Some(vec![give_back(self.own_slots()?.shared(home))?]);
        };
        let has_room = self.own_slots().is_none_or(|own| {
            !own.taken.contains(slot) && (former.is_some() || own.keys.len() < OWN_SLOTS_MAX)
        });
        let take = Refill {
            slot,
            into: even_of(slot),
            from: if present == slot { even_of(slot) } else { present },
        };
        (has_room && take.into != slot).then(|| [take].into_iter().chain(give_back(slot)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_odd_slot_but_the_first_is_offered_once_and_the_nearest_first() {
        for home in [0, 1, 2, 2_049, 4_095].map(|number| Slot::new(number).unwrap()) {
            let near = Vec::from_iter(own_slots_near(home));
            assert_eq!(near.len(), SLOTS / 2 - 1);
            assert_eq!(SlotSet::from_iter(near.iter().copied()).len(), near.len());
            assert!(near.is_sorted_by_key(|slot| slot.get().abs_diff(home.get() | 1)));
        }
    }

    #[test]
    fn among_50_000_keys_none_shares_an_own_slot() {
        let keys = Vec::from_iter((0..50_000).map(|number| format!("tenant-{number}").into_bytes()));
        let scheme = SlotScheme::BY_KEY.with_nearest_slots(keys[..64].iter().map(Vec::as_slice));
        let own = scheme.own_slots().unwrap();
        assert_eq!(own.taken.len(), 64);
        for (number, key) in keys.iter().enumerate() {
            let slot = scheme.slot_of_value(key).unwrap();
            assert_eq!(own.taken.contains(slot), number < 64);
            let hashed = SlotScheme::BY_KEY.slot_of_value(key).unwrap();
            assert!(own.hashed_slots(&SlotSet::from_iter([slot])).contains(hashed));
        }
    }

    #[test]
    fn keys_that_have_no_slot_get_no_own_one() {
        let keys = || [&b"acme"[..]].into_iter();
        assert_eq!(
            SlotScheme::UNORDERED.with_nearest_slots(keys()),
            SlotScheme::UNORDERED
        );
        assert_eq!(SlotScheme::UNORDERED.refills(b"acme", Slot::new(3)), None);
        assert_eq!(SlotScheme::BY_KEY.refills(b"acme", Slot::new(2)), None);
        assert_eq!(SlotScheme::BY_KEY.refills(b"acme", None), None);
    }
}
