//! The durable position of a share group in one partition. `docs/format/share-groups.md` describes its bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::slot::SLOTS;

use super::slot_offsets::SlotOffsets;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;

/// Which records are finished, and which have been delivered. A change has the same form, with only the slots that it concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// All records below it are finished.
    pub(super) start: Offset,
    /// The records of a slot are finished below its entry. Entries are above `start`.
    pub(super) resume: SlotOffsets,
    /// The first unfinished record of a slot, if it has been delivered.
    pub(super) attempts: BTreeMap<u16, Attempt>,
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
        self.resume.get(slot).unwrap_or(self.start)
    }

    /// Returns the offset after the last record that is finished or delivered.
    pub fn reached(&self) -> Offset {
        let delivered = self
            .attempts
            .values()
            .map(|attempt| attempt.offset.saturating_add(1));
        delivered
            .chain(self.resume.highest())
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
            while let Some((&slot, _)) = self.attempts.range(slots.clone()).next() {
                self.attempts.remove(&slot);
            }
        }
        for (slot, attempt) in &delta.attempts {
            if attempt.deliveries == 0 {
                self.attempts.remove(slot);
            } else {
                self.attempts.insert(*slot, attempt.clone());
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
        e.list(&self.attempts, |e, (slot, attempt)| {
            e.uvar(u64::from(*slot));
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
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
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
            let (slot, above, deliveries) = (d.uvar()?, d.uvar()?, d.ivar16()?);
            let (slot, offset) = place(d, slot, above)?;
            let stage = match (d.u8()?, previous.clone()) {
                (0, _) => Stage::Released,
                (1, _) => Stage::Locked(Arc::clone(previous.insert(d.str()?.into()))),
                (2, Some(member)) => Stage::Locked(member),
                (3, _) => Stage::Parking(Cause::Rejected),
                (4, _) => Stage::Parking(Cause::DeliveryLimit),
                _ => return Err(d.invalid("a record of a share group has an unknown state")),
            };
            progress.attempts.insert(
                slot,
                Attempt {
                    offset,
                    deliveries,
                    stage,
                },
            );
            Ok(())
        })?;
        Ok(progress)
    }
}
