//! Without key order: the records that have not failed. They are locked and accepted a response at a time, and so cost no
//! state of their own.
//!
//! Anything else that happens to such a *bundle* first turns its records into heads. In each slot, the head and its queue come
//! before the fresh records.

use anabranch_wire::slot::SLOTS;

use super::head::{Head, HeadState, Holder};
use super::look_ahead::{LookAhead, Pushed};
use super::outage::{Accepted, Moment};
use super::partition::Edit;
use super::queue_id::QueueId;
use crate::ids::Offset;

/// Each fetch passes over the records whose slots are taken. Beyond so many, they move to the queues of their slots.
const WAITING_MAX: usize = 4 * SLOTS;

/// Returns the slot of a record in a group without key order.
fn slot_of(offset: Offset) -> u16 {
    offset.rem_euclid(SLOTS as Offset) as u16
}

fn queue_of(offset: Offset) -> QueueId {
    QueueId::of_slot(slot_of(offset))
}

/// One bit for each slot.
#[derive(Clone, Debug, Default)]
struct SlotBits(Vec<u64>);

impl SlotBits {
    /// Returns whether the slot of this record was free.
    fn claim(&mut self, offset: Offset, ahead: &LookAhead) -> bool {
        if self.0.is_empty() {
            self.0 = vec![0; SLOTS / 64];
        }
        let slot = slot_of(offset);
        let (word, bit) = (&mut self.0[usize::from(slot / 64)], 1 << (slot % 64));
        let is_free = *word & bit == 0 && ahead.depth(queue_of(offset)) == 0;
        if is_free {
            *word |= bit;
        }
        is_free
    }

    fn free(&mut self, offset: Offset) {
        self.0[usize::from(slot_of(offset) / 64)] &= !(1 << (slot_of(offset) % 64));
    }
}

/// The records that one fetch has locked for their first delivery.
#[derive(Debug)]
pub(super) struct Bundle {
    pub(super) holder: Holder,
    pub(super) until_ms: u64,
    /// As [`Head::sent_at`].
    pub(super) sent_at: Option<Moment>,
    /// Ascending, and not empty.
    pub(super) offsets: Vec<Offset>,
}

#[derive(Debug, Default)]
pub(super) struct Fresh {
    /// The scanned records that are not locked, ascending.
    waiting: Vec<Offset>,
    bundles: Vec<Bundle>,
    /// The slots of the bundles.
    taken: SlotBits,
    locked: usize,
}

impl Fresh {
    pub(super) fn bundles(&self) -> &[Bundle] {
        &self.bundles
    }

    pub(super) fn locked(&self) -> usize {
        self.locked
    }

    pub(super) fn records(&self) -> usize {
        self.waiting.len() + self.locked
    }

    pub(super) fn first_waiting(&self) -> Option<Offset> {
        self.waiting.first().copied()
    }

    pub(super) fn lowest(&self) -> Option<Offset> {
        self.bundles
            .iter()
            .map(|bundle| bundle.offsets[0])
            .chain(self.first_waiting())
            .min()
    }

    /// Counts the records that could be locked now, up to `most`.
    pub(super) fn available(&self, ahead: &LookAhead, most: usize) -> usize {
        let mut taken = self.taken.clone();
        self.waiting
            .iter()
            .filter(|offset| taken.claim(**offset, ahead))
            .take(most)
            .count()
    }

    /// Forgets the records below an offset that are not locked.
    pub(super) fn drop_below(&mut self, end: Offset) {
        self.waiting
            .drain(..self.waiting.partition_point(|offset| *offset < end));
        if self.waiting.is_empty() {
            self.waiting = Vec::new();
        }
    }

    /// Removes up to `most` of the oldest records below `end` whose slots are free, and takes their slots.
    fn take(&mut self, ahead: &LookAhead, end: Offset, most: usize) -> impl Iterator<Item = Offset> {
        let below = ..self.waiting.partition_point(|offset| *offset < end);
        self.waiting
            .extract_if(below, |offset| self.taken.claim(*offset, ahead))
            .take(most)
    }
}

impl Edit<'_> {
    /// Queues those of these scanned records that are neither finished nor queued.
    pub(super) fn add_fresh(&mut self, offsets: impl Iterator<Item = Offset>) {
        let partition = &mut *self.partition;
        let (progress, reached) = (&partition.progress, partition.progress.reached());
        partition.fresh.waiting.extend(offsets.filter(|&offset| {
            (offset >= reached || offset >= progress.slot_resume(slot_of(offset)))
                && partition.ahead.last(queue_of(offset)) < Some(offset)
        }));
        if partition.fresh.waiting.len() <= WAITING_MAX {
            return;
        }
        self.unbundle(|_| true);
        for offset in std::mem::take(&mut self.partition.fresh.waiting) {
            match self.partition.ahead.push(offset, queue_of(offset), None) {
                Pushed::First => self.add_free(offset, queue_of(offset)),
                Pushed::Later => {}
                Pushed::TooFar => self.partition.fresh.waiting.push(offset),
            }
        }
    }

    /// Locks up to `most` of the oldest records below `end` whose slots are free, and returns them.
    pub(super) fn lock_bundle(&mut self, holder: &Holder, end: Offset, most: usize) -> &[Offset] {
        let partition = &mut *self.partition;
        let until_ms = self.now_ms + self.settings.lock_ms;
        let offsets = Vec::from_iter(partition.fresh.take(&partition.ahead, end, most));
        if offsets.is_empty() {
            return &[];
        }
        let Fresh { bundles, locked, .. } = &mut partition.fresh;
        *locked += offsets.len();
        partition.index.locks += offsets.len();
        partition.lock_deadline.lower(Some(until_ms));
        bundles.push(Bundle {
            holder: holder.clone(),
            until_ms,
            sent_at: None,
            offsets,
        });
        &bundles[bundles.len() - 1].offsets
    }

    /// Starts the lock of the bundle with exactly these records. Returns whether there is one.
    pub(super) fn send_bundle(&mut self, holder: &Holder, offsets: &[Offset]) -> bool {
        let mut bundles = self.partition.fresh.bundles.iter_mut();
        let Some(bundle) = bundles.find(|bundle| bundle.holder == *holder && bundle.offsets == offsets)
        else {
            return false;
        };
        (bundle.until_ms, bundle.sent_at) = (
            self.now_ms + self.settings.lock_ms,
            Some(self.partition.outage.now()),
        );
        self.partition.lock_deadline.lower(Some(bundle.until_ms));
        true
    }

    /// Finishes the first bundle that was sent and matches. Returns whether there is one.
    pub(super) fn accept_bundle(&mut self, matches: impl Fn(&Bundle) -> bool) -> bool {
        let mut bundles = self.partition.fresh.bundles.iter();
        let Some(at) = bundles.position(|bundle| bundle.sent_at.is_some() && matches(bundle)) else {
            return false;
        };
        let bundle = self.remove_bundle(at);
        for run in bundle.offsets.chunk_by(|a, b| *b == a + 1 && slot_of(*b) > 0) {
            self.delta
                .resume
                .set(slot_of(run[0]), run[0] + 1..run[run.len() - 1] + 2);
        }
        self.has_freed = true;
        self.note_accepted(Accepted {
            records: bundle.offsets.len() as u64,
            delivered_at: bundle.sent_at.unwrap_or_default(),
            is_retry: false,
        });
        true
    }

    /// Turns the records of the matching bundles into heads.
    pub(super) fn unbundle(&mut self, matches: impl Fn(&Bundle) -> bool) {
        for at in (0..self.partition.fresh.bundles.len()).rev() {
            if !matches(&self.partition.fresh.bundles[at]) {
                continue;
            }
            let Bundle {
                holder,
                until_ms,
                sent_at,
                offsets,
            } = self.remove_bundle(at);
            for offset in offsets {
                let queue = queue_of(offset);
                let state = HeadState::Locked {
                    holder: holder.clone(),
                    until_ms,
                };
                self.partition.ahead.push(offset, queue, None);
                self.add_head(
                    offset,
                    Head {
                        queue,
                        deliveries: 1,
                        state,
                        sent_at,
                    },
                );
            }
        }
    }

    fn remove_bundle(&mut self, at: usize) -> Bundle {
        let fresh = &mut self.partition.fresh;
        let bundle = fresh.bundles.swap_remove(at);
        bundle.offsets.iter().for_each(|offset| fresh.taken.free(*offset));
        fresh.locked -= bundle.offsets.len();
        self.partition.index.locks -= bundle.offsets.len();
        bundle
    }
}
