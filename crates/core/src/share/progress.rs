//! The durable position of a share group in one partition. `docs/format/share-groups.md` describes its bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::slot::SLOTS;

use super::queue_id::QueueId;
use super::slot_offsets::SlotOffsets;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;

/// In a change, the position of a key that returns to its slot.
pub(super) const RETURNED: Offset = -1;

/// Which records are finished, and which have been delivered. A change has the same form, with only the slots that it concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// All records below it are finished.
    pub(super) start: Offset,
    /// The records of a slot are finished below its entry. Entries are above `start`.
    pub(super) resume: SlotOffsets,
    /// The records of a key that has left its slot are finished below its entry, whatever the slot's says.
    pub(super) keys: BTreeMap<QueueId, Offset>,
    /// The first unfinished record of a queue, if it has been delivered.
    pub(super) attempts: BTreeMap<QueueId, Attempt>,
}

/// A record that was delivered and is not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) offset: Offset,
    /// In a change, 0 removes the attempt.
    pub(super) deliveries: i16,
    pub(super) stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Released,
    /// By the member of this id.
    Locked(Arc<str>),
    /// It waits for its dead letter.
    Parking(Cause),
}

/// Why a record is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Rejected,
    DeliveryLimit,
}

impl Progress {
    pub(super) fn at(start: Offset) -> Self {
        Self {
            start,
            ..Self::default()
        }
    }

    /// Returns the offset below which all records are finished.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the offset below which the records of a slot are finished.
    pub fn resume(&self, slot: u16) -> Offset {
        let keys = self.keys.iter().filter(|(key, _)| key.slot() == slot);
        keys.map(|(_, resume)| self.start.max(*resume))
            .fold(self.slot_resume(slot), Offset::min)
    }

    /// Returns the offset below which the records of one key are finished. `tag` is its
    /// [`key_tag`](anabranch_wire::slot::key_tag); without key order it is the record's offset divided by 4,096.
    pub fn key_resume(&self, slot: u16, tag: u32) -> Offset {
        match self.keys.get(&QueueId::of_key(slot, tag)) {
            Some(resume) => self.start.max(*resume),
            None => self.slot_resume(slot),
        }
    }

    /// Returns the offset below which the records of a slot are finished, except those of keys that have left it.
    pub(super) fn slot_resume(&self, slot: u16) -> Offset {
        self.resume.get(slot).unwrap_or(self.start)
    }

    /// Returns whether it names a key's queue, and so needs data format 5.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
            || self
                .attempts
                .keys()
                .next_back()
                .is_some_and(|last| last.is_of_key())
    }

    /// Returns the offset after the last record that is finished or delivered.
    pub fn reached(&self) -> Offset {
        let delivered = self
            .attempts
            .values()
            .map(|attempt| attempt.offset.saturating_add(1));
        delivered
            .chain(self.resume.highest())
            .chain(self.keys.values().copied())
            .fold(self.start, Offset::max)
    }

    pub(super) fn apply(&mut self, delta: &Self) {
        if delta.start > self.start {
            self.start = delta.start;
            self.resume.keep_above(delta.start);
            self.attempts.retain(|_, attempt| attempt.offset >= delta.start);
        }
        for (slots, offsets) in delta.resume.runs() {
            self.resume.set(slots.start, offsets);
            let queues = QueueId::of_slot(slots.start)..QueueId::of_slot(slots.end);
            while let Some((&queue, _)) = self.attempts.range(queues.clone()).next() {
                self.attempts.remove(&queue);
            }
        }
        for (key, resume) in &delta.keys {
            self.attempts.remove(key);
            if *resume == RETURNED {
                self.keys.remove(key);
            } else {
                self.keys.insert(*key, *resume);
            }
        }
        for (queue, attempt) in &delta.attempts {
            if attempt.deliveries == 0 {
                self.attempts.remove(queue);
            } else {
                self.attempts.insert(*queue, attempt.clone());
            }
        }
    }

    /// Returns the position after the log has lost its records from `end` on.
    pub(super) fn truncated(&self, end: Offset) -> Self {
        let mut kept = self.clone();
        kept.start = self.start.min(end);
        kept.resume = self
            .resume
            .iter()
            .map(|(slot, resume)| (slot, end.min(resume)))
            .collect();
        kept.resume.keep_above(kept.start);
        kept.keys
            .values_mut()
            .for_each(|resume| *resume = end.min(*resume));
        kept.attempts.retain(|_, attempt| attempt.offset < end);
        kept
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        e.ivar(self.start);
        e.list(self.resume.runs(), |e, (slots, offsets)| {
            e.uvar(u64::from(slots.start));
            e.uvar(offsets.start.abs_diff(self.start));
            e.len(slots.len());
        });
        let mut previous = None;
        e.list(&self.attempts, |e, (queue, attempt)| {
            e.uvar(queue.number());
            e.uvar(attempt.offset.abs_diff(self.start));
            e.ivar(i64::from(attempt.deliveries));
            match &attempt.stage {
                Stage::Released => e.u8(0),
                Stage::Locked(member) if previous == Some(member) => e.u8(2),
                Stage::Locked(member) => {
                    e.u8(1);
                    e.str(member);
                    previous = Some(member);
                }
                Stage::Parking(Cause::Rejected) => e.u8(3),
                Stage::Parking(Cause::DeliveryLimit) => e.u8(4),
            }
        });
        if self.has_keys() {
            e.list(&self.keys, |e, (key, resume)| {
                e.uvar(key.number());
                e.ivar(*resume);
            });
        }
    }

    /// Decodes a position. `has_keys` is what [`Self::has_keys`] returned when it was encoded.
    pub(super) fn get(d: &mut Decoder<'_>, has_keys: bool) -> Result<Self, CodecError> {
        let start = d.ivar()?;
        let place = |d: &Decoder<'_>, slot: u64, above: u64| {
            let offset = start
                .checked_add_unsigned(above)
                .filter(|offset| slot < SLOTS as u64 && *offset < Offset::MAX - 1);
            offset
                .map(|offset| (slot as u16, offset))
                .ok_or_else(|| d.invalid("a slot or offset of a share group is too large"))
        };
        let mut progress = Self::at(start);
        d.list(|d| {
            let (slot, above) = (d.uvar()?, d.uvar()?);
            if let Some(further) = d.uvar()?.checked_sub(1) {
                let (_, last) = place(d, slot.saturating_add(further), above.saturating_add(further))?;
                let (slot, first) = place(d, slot, above)?;
                progress.resume.set(slot, first..last + 1);
            }
            Ok::<_, CodecError>(())
        })?;
        let mut previous: Option<Arc<str>> = None;
        d.list(|d| {
            let queue = QueueId::from_number(d.uvar()?);
            let above = d.uvar()?;
            let deliveries = d.ivar16()?;
            let slot = if has_keys {
                u64::from(queue.slot())
            } else {
                queue.number()
            };
            let (_, offset) = place(d, slot, above)?;
            let stage = match (d.u8()?, previous.clone()) {
                (0, _) => Stage::Released,
                (1, _) => Stage::Locked(Arc::clone(previous.insert(d.str()?.into()))),
                (2, Some(member)) => Stage::Locked(member),
                (3, _) => Stage::Parking(Cause::Rejected),
                (4, _) => Stage::Parking(Cause::DeliveryLimit),
                _ => return Err(d.invalid("a record of a share group has an unknown state")),
            };
            progress.attempts.insert(
                queue,
                Attempt {
                    offset,
                    deliveries,
                    stage,
                },
            );
            Ok(())
        })?;
        if has_keys {
            d.list(|d| {
                let key = QueueId::from_number(d.uvar()?);
                let resume = d.ivar()?;
                if !key.is_of_key() || resume < RETURNED {
                    return Err(d.invalid("a key of a share group has a wrong queue or offset"));
                }
                progress.keys.insert(key, resume);
                Ok(())
            })?;
        }
        Ok(progress)
    }
}
