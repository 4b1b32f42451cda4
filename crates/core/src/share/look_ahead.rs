//! The unfinished offsets of each queue, as far as the log is scanned. It is volatile: a restart scans again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{AddAssign, SubAssign};

use super::queue_id::QueueId;
use crate::ids::Offset;

/// The size of one look-ahead, or of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) records: usize,
    pub(super) queues: usize,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.queues += other.queues;
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, other: Self) {
        self.records -= other.records;
        self.queues -= other.queues;
    }
}

#[derive(Debug)]
pub(super) struct LookAhead {
    /// Each unfinished record below this offset is queued.
    pub(super) scanned: Offset,
    queues: BTreeMap<QueueId, Queue>,
    key_queues: usize,
    records: usize,
}

#[derive(Debug)]
struct Queue {
    first: Offset,
    /// `None` until the scan has come to a record from before a restart.
    first_tag: Option<u16>,
    last: Offset,
    /// The distance of each further record from the one before it.
    steps: VecDeque<u32>,
    /// The tag of each further record's key.
    tags: VecDeque<u16>,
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
            queues: BTreeMap::new(),
            key_queues: 0,
            records: 0,
        }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            records: self.records,
            queues: self.queues.len(),
        }
    }

    /// Counts the queues of keys that have left their slots.
    pub(super) fn key_queues(&self) -> usize {
        self.key_queues
    }

    /// Counts the records of a queue.
    pub(super) fn depth(&self, id: QueueId) -> usize {
        self.queues.get(&id).map_or(0, |queue| queue.steps.len() + 1)
    }

    pub(super) fn first(&self, id: QueueId) -> Option<Offset> {
        Some(self.queues.get(&id)?.first)
    }

    pub(super) fn last(&self, id: QueueId) -> Option<Offset> {
        Some(self.queues.get(&id)?.last)
    }

    /// Queues a record. In key order its `tag` may be unknown only if the queue is empty.
    pub(super) fn push(&mut self, offset: Offset, id: QueueId, tag: Option<u16>) -> Pushed {
        let queue = match self.queues.entry(id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(Queue {
                    first: offset,
                    first_tag: tag,
                    last: offset,
                    steps: VecDeque::new(),
                    tags: VecDeque::new(),
                });
                self.key_queues += usize::from(id.is_of_key());
                self.records += 1;
                return Pushed::First;
            }
        };
        if offset == queue.first {
            queue.first_tag = queue.first_tag.or(tag);
        } else if offset > queue.last {
            let Ok(step) = u32::try_from(offset - queue.last) else {
                return Pushed::TooFar;
            };
            queue.steps.push_back(step);
            queue.tags.extend(tag);
            queue.last = offset;
            self.records += 1;
        }
        Pushed::Later
    }

    /// Removes the first record of a queue, and those below `log_start`. Returns the record that is then first.
    pub(super) fn pop(&mut self, id: QueueId, log_start: Offset) -> Option<Offset> {
        let Entry::Occupied(mut entry) = self.queues.entry(id) else {
            return None;
        };
        let queue = entry.get_mut();
        self.records -= 1;
        while let Some(step) = queue.steps.pop_front() {
            queue.first += Offset::from(step);
            queue.first_tag = queue.tags.pop_front();
            if queue.first >= log_start {
                if queue.steps.capacity() > 3 * queue.steps.len() + 16 {
                    queue.steps.shrink_to_fit();
                    queue.tags.shrink_to_fit();
                }
                return Some(queue.first);
            }
            self.records -= 1;
        }
        entry.remove();
        self.key_queues -= usize::from(id.is_of_key());
        None
    }

    /// Moves the first record of a slot, which is at `offset`, to a queue of its own. Returns that queue.
    pub(super) fn move_first_record(&mut self, slot: QueueId, offset: Offset) -> QueueId {
        let own = QueueId::of_record(offset);
        self.pop(slot, 0);
        self.push(offset, own, None);
        own
    }

    /// Moves the records that have the key of a slot's first one to a queue of their own, and returns that queue. Returns
    /// `None` if the key is not known yet, or if the distances between the records might no longer fit.
    pub(super) fn move_first_key(&mut self, slot: QueueId) -> Option<QueueId> {
        let queue = self.queues.get(&slot)?;
        let first_tag = queue.first_tag?;
        u32::try_from(queue.last - queue.first).ok()?;
        let own = QueueId::of_key(slot.slot(), u32::from(first_tag));
        let queue = self.queues.remove(&slot)?;
        self.records -= queue.steps.len() + 1;
        let mut offset = queue.first;
        self.push(offset, own, Some(first_tag));
        for (step, tag) in queue.steps.into_iter().zip(queue.tags) {
            offset += Offset::from(step);
            self.push(offset, if tag == first_tag { own } else { slot }, Some(tag));
        }
        Some(own)
    }
}
