//! The slot that a record has under a cursor's own slots and boundary. The oracles compute that here, and not with the
//! broker's code.

use std::collections::BTreeMap;

use anabranch_core::cursor::Cursor;
use anabranch_wire::slot::Slot;

use super::boundary::Boundary;
use crate::record::{self, RecordId};

/// All that moves a record away from the slot of its hash. The default moves none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The keys that have a slot to themselves.
    pub(super) own_slots: BTreeMap<Vec<u8>, Slot>,
    pub(super) boundary: Option<Boundary>,
}

/// The records of a partition that keep their order with each other, and have one owner at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Strand {
    /// The slot of their hash.
    pub(crate) slot: Slot,
    /// Their key, in a run with brakes. Any key may leave its slot there.
    key: Option<&'static [u8]>,
}

impl Placement {
    /// Returns what a cursor has stored.
    pub fn of(cursor: &Cursor) -> Self {
        let own = match cursor {
            Cursor::Divided(split) => split.slot_scheme().own_slots(),
            Cursor::Plain(_) => None,
        };
        let own = own.into_iter().flat_map(|own| own.iter());
        Self {
            own_slots: own.map(|(key, slot)| (key.to_vec(), slot)).collect(),
            boundary: Boundary::of(cursor),
        }
    }

    /// Returns the slot of the record at `offset`, given the slot of its hash.
    pub fn slot(&self, id: RecordId, hashed: Slot, offset: i64) -> Slot {
        let key = (!self.own_slots.is_empty())
            .then(|| record::ordering_key(id))
            .flatten();
        let ordinary = match key.and_then(|key| self.own_slots.get(key)) {
            Some(own) => *own,
            None if self.own_slots.values().any(|own| *own == hashed) => {
                Slot::new(hashed.get() - 1).expect("an own slot is odd")
            }
            None => hashed,
        };
        Boundary::slot(self.boundary.as_ref(), ordinary, offset)
    }
}

impl Strand {
    /// Returns the strand of a record, given the slot of its hash.
    pub fn of(id: RecordId, slot: Slot) -> Self {
        let has_brakes = id & record::NEIGHBOUR_IDS != 0;
        Self {
            slot,
            key: has_brakes.then(|| record::ordering_key(id)).flatten(),
        }
    }
}
