//! The unfinished offsets of each slot, as far as the log is scanned. It is volatile: a restart scans again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{AddAssign, SubAssign};

use crate::ids::Offset;

/// The size of one look-ahead, or of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) records: usize,
    pub(super) slots: usize,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.slots += other.slots;
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, other: Self) {
        self.records -= other.records;
        self.slots -= other.slots;
    }
}

#[derive(Debug)]
pub(super) struct LookAhead {
    /// Each unfinished record below this offset is queued.
    pub(super) scanned: Offset,
    slots: BTreeMap<u16, SlotQueue>,
    records: usize,
}

#[derive(Debug)]
struct SlotQueue {
    first: Offset,
    last: Offset,
    /// The distance of each further record from the one before it.
    steps: VecDeque<u32>,
}

/// The result of [`LookAhead::push`].
pub(super) enum Pushed {
    First,
    /// It is queued after another record, or was queued already.
    Later,
    /// Its distance needs more than 32 bits, so it must wait until its slot is empty.
    TooFar,
}

impl LookAhead {
    pub(super) fn new(scanned: Offset) -> Self {
        Self {
            scanned,
            slots: BTreeMap::new(),
            records: 0,
        }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            records: self.records,
            slots: self.slots.len(),
        }
    }

    /// Counts the queued records of a slot.
    pub(super) fn depth(&self, slot: u16) -> usize {
        self.slots.get(&slot).map_or(0, |queue| queue.steps.len() + 1)
    }

    /// Returns the last queued record of a slot.
    pub(super) fn last(&self, slot: u16) -> Option<Offset> {
        Some(self.slots.get(&slot)?.last)
    }

    pub(super) fn push(&mut self, offset: Offset, slot: u16) -> Pushed {
        let queue = match self.slots.entry(slot) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(SlotQueue {
                    first: offset,
                    last: offset,
                    steps: VecDeque::new(),
                });
                self.records += 1;
                return Pushed::First;
            }
        };
        if offset > queue.last {
            let Ok(step) = u32::try_from(offset - queue.last) else {
                return Pushed::TooFar;
            };
            queue.steps.push_back(step);
            queue.last = offset;
            self.records += 1;
        }
        Pushed::Later
    }

    /// Removes the first record of a slot, and those below `log_start`. Returns the record that is then first.
    pub(super) fn pop(&mut self, slot: u16, log_start: Offset) -> Option<Offset> {
        let Entry::Occupied(mut entry) = self.slots.entry(slot) else {
            return None;
        };
        let queue = entry.get_mut();
        self.records -= 1;
        while let Some(step) = queue.steps.pop_front() {
            queue.first += Offset::from(step);
            if queue.first >= log_start {
                if queue.steps.capacity() > 3 * queue.steps.len() + 16 {
                    queue.steps.shrink_to_fit();
                }
                return Some(queue.first);
            }
            self.records -= 1;
        }
        entry.remove();
        None
    }
}
