//! Keys that wait for a retry. Each leaves its slot for a queue of its own, so that it holds up no other key.
//!
//! The slot's position passes the key's records, and the key has a position of its own. It returns to the slot when both
//! positions say the same of its records. Without key order, each record counts as a key.

use super::partition::{Edit, Partition};
use super::progress::{Progress, RETURNED};
use super::queue_id::QueueId;
use super::{Order, ShareFault};
use crate::ids::Offset;
use crate::limits::{SHARE_WAITING_KEYS_MAX, reached};

impl Edit<'_> {
    /// Moves a head that waits for a retry out of its slot, with the later records of its key. Journal its attempt afterwards.
    pub(super) fn leave_slot(&mut self, offset: Offset) {
        let partition = &mut *self.partition;
        let Some(head) = partition.heads.get_mut(&offset) else {
            return;
        };
        let slot_queue = head.queue;
        // Without key order, only its attempt brings the record back after a restart.
        if slot_queue.is_of_key() || head.deliveries == 0 {
            return;
        }
        let keys = partition.progress.keys.len() + self.delta.keys.len();
        if reached::SHARE_WAITING_KEYS_MAX.when(keys >= SHARE_WAITING_KEYS_MAX) {
            return;
        }
        let key_queue = match self.settings.order {
            Order::Key => partition.ahead.move_first_key(slot_queue),
            Order::None => Some(partition.ahead.move_first_record(slot_queue, offset)),
        };
        let Some(key_queue) = key_queue else {
            return;
        };
        head.queue = key_queue;
        self.delta.attempts.remove(&slot_queue);
        self.delta.resume.set(slot_queue.slot(), offset + 1..offset + 2);
        self.delta.keys.insert(key_queue, offset);
        if let Some(next) = partition.ahead.first(slot_queue) {
            self.add_free(next, slot_queue);
        }
    }

    /// Returns the queue for a scanned record in key order; `None` if the record is finished.
    pub(super) fn queue_for(&self, offset: Offset, slot: u16, tag: u16) -> Option<QueueId> {
        let progress = &self.partition.progress;
        let key_queue = QueueId::of_key(slot, u32::from(tag));
        let own = progress.keys.get(&key_queue);
        match own.filter(|_| !self.planted.is(ShareFault::WaitingKeyOvertaken)) {
            Some(resume) => (offset >= *resume).then_some(key_queue),
            None => (offset >= progress.slot_resume(slot)).then_some(QueueId::of_slot(slot)),
        }
    }
}

impl Partition {
    /// Returns the keys that need no position of their own any more to their slots, and adds that to a change.
    pub(super) fn return_keys(&mut self, delta: &mut Progress) {
        self.idle_keys.retain(|key| {
            let Some(resume) = self.progress.keys.get(key) else {
                return false;
            };
            if self.ahead.depth(*key) > 0 {
                return false;
            }
            // The slot's position must have passed the key's finished records, and none that the scan has yet to find.
            // A recovered head is such a position too: its queue takes no earlier record.
            let (scanned, head) = (self.ahead.scanned, self.ahead.first(QueueId::of_slot(key.slot())));
            let has_returned = (*resume..=scanned).contains(&self.progress.slot_resume(key.slot()))
                && head.is_none_or(|head| head <= scanned);
            if has_returned {
                self.progress.keys.remove(key);
                delta.keys.insert(*key, RETURNED);
            }
            !has_returned
        });
    }
}
