//! The name of a queue of unfinished records.

use anabranch_wire::slot::SLOTS;

use crate::ids::Offset;

/// The queue of a slot, or that of one key which has left its slot while it waits for a retry.
///
/// The number of a slot's queue is the slot. That of a key's is `slot + 4096 * (1 + tag)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueId(u64);

const SLOT_COUNT: u64 = SLOTS as u64;

impl QueueId {
    pub(super) fn of_slot(slot: u16) -> Self {
        Self(u64::from(slot))
    }

    pub(super) fn of_key(slot: u16, tag: u32) -> Self {
        Self(u64::from(slot) + SLOT_COUNT * (1 + u64::from(tag)))
    }

    /// Returns the queue that a record has to itself in a group without key order.
    pub(super) fn of_record(offset: Offset) -> Self {
        let offset = offset.unsigned_abs();
        Self::of_key((offset % SLOT_COUNT) as u16, (offset / SLOT_COUNT) as u32)
    }

    pub(super) fn from_number(number: u64) -> Self {
        Self(number)
    }

    pub(super) fn number(self) -> u64 {
        self.0
    }

    pub(super) fn slot(self) -> u16 {
        (self.0 % SLOT_COUNT) as u16
    }

    pub(super) fn is_of_key(self) -> bool {
        self.0 >= SLOT_COUNT
    }
}
