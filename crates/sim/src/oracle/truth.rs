//! What the logs really hold, record by record, as the journal has it: which record is at which offset, and in which slot.

use std::collections::BTreeMap;

use anabranch_wire::slot::{Slot, SlotRule};
use foldhash::HashMap;

use super::by_offset::ByOffset;
use super::commits::Key;
use super::placement::{Placement, Strand};
use crate::message::Tp;
use crate::record::{self, RecordId};

/// Why the broker cannot know the key of a record, in a run with barriers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// It has no key, or no entity.
    Keyless,
    /// Its batch cannot be opened.
    Unopened,
}

/// One partition.
#[derive(Debug, Default)]
pub struct Records {
    by_offset: ByOffset<(RecordId, Slot)>,
    by_slot: HashMap<Slot, Vec<i64>>,
    barriers: BTreeMap<i64, Barrier>,
}

/// All partitions.
#[derive(Debug, Default)]
pub struct Truth {
    logs: HashMap<Tp, Records>,
    /// The partitions that have own slots or a boundary in a group, each with the slots that its records have there.
    placed: HashMap<Key, (Placement, Records)>,
    /// The run has `elastic.order=none`.
    pub ignores_keys: bool,
}

impl Records {
    /// The record at an offset.
    pub fn at(&self, offset: i64) -> Option<(RecordId, Slot)> {
        self.by_offset.get(offset)
    }

    /// Offsets and slots from `from` on, below `upto`.
    pub fn range(&self, from: i64, upto: i64) -> impl Iterator<Item = (i64, Slot)> + '_ {
        let range = self.by_offset.range(from, upto);
        range.map(|(offset, (_, slot))| (offset, slot))
    }

    /// Iterates over the offset, number and slot of each record.
    pub fn all(&self) -> impl Iterator<Item = (i64, RecordId, Slot)> + '_ {
        let all = self.by_offset.range(0, i64::MAX);
        all.map(|(offset, (id, slot))| (offset, id, slot))
    }

    /// Returns the strand of the record at an offset. The slots must be those of the hash.
    pub fn strand(&self, offset: i64) -> Option<Strand> {
        self.at(offset).map(|(id, slot)| Strand::of(id, slot))
    }

    fn add(&mut self, offset: i64, id: RecordId, slot: Slot) {
        *self.by_offset.place(offset) = Some((id, slot));
        let offsets = self.by_slot.entry(slot).or_default();
        if offsets.last().is_none_or(|last| *last < offset) {
            offsets.push(offset);
        }
    }

    /// Returns the barriers by their offsets.
    pub fn barriers(&self) -> &BTreeMap<i64, Barrier> {
        &self.barriers
    }

    /// All offsets of a slot, ascending.
    pub fn of_slot(&self, slot: Slot) -> &[i64] {
        self.by_slot.get(&slot).map_or(&[], Vec::as_slice)
    }
}

impl Truth {
    /// A batch is durable.
    pub fn add(&mut self, tp: Tp, base_offset: i64, ids: &[RecordId]) {
        let log = self.logs.entry(tp).or_default();
        for (offset, id) in (base_offset..).zip(ids) {
            let key = record::key(*id).filter(|_| !self.ignores_keys);
            // A run starts with an empty disk, so all its splits are new.
            let slot = if *id > record::ENTITY_IDS {
                crate::entity::slot(record::entity(*id))
            } else {
                SlotRule::CURRENT.slot(key, base_offset, offset)
            };
            log.add(offset, *id, slot);
            if record::is_unopened(ids) {
                log.barriers.insert(offset, Barrier::Unopened);
            } else if record::has_barriers(*id) && record::key(*id).is_none() {
                log.barriers.insert(offset, Barrier::Keyless);
            }
            for (_, (placement, records)) in self.placed.iter_mut().filter(|(key, _)| key.1 == tp) {
                records.add(offset, *id, placement.slot(*id, slot, offset));
            }
        }
    }

    /// Returns whether any log has a batch that cannot be opened.
    pub(super) fn has_unopened_batch(&self) -> bool {
        let mut barriers = self.logs.values().flat_map(|log| log.barriers.values());
        barriers.any(|barrier| *barrier == Barrier::Unopened)
    }

    /// Notes the durable own slots and boundary of a group's partition.
    pub(super) fn set_placement(&mut self, key: &Key, placement: Placement) {
        if placement == Placement::default() {
            self.placed.remove(key);
            return;
        }
        if self.placed.get(key).is_some_and(|(known, _)| *known == placement) {
            return;
        }
        let mut records = Records::default();
        for (offset, id, slot) in self.of(key.1).into_iter().flat_map(Records::all) {
            records.add(offset, id, placement.slot(id, slot, offset));
        }
        self.placed.insert(key.clone(), (placement, records));
    }

    /// Returns a partition's records with the slots that they have in a group's durable cursor.
    pub fn in_group(&self, key: &Key) -> Option<&Records> {
        let placed = self.placed.get(key);
        placed.map(|(_, records)| records).or_else(|| self.of(key.1))
    }

    /// Returns a partition's records with the slots of their hashes.
    pub fn of(&self, tp: Tp) -> Option<&Records> {
        self.logs.get(&tp)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::slot::{slot_of_key, slot_of_offset};

    use super::*;

    #[test]
    fn records_have_the_slots_of_their_keys_and_the_others_that_of_their_offset() {
        let (tp, mut truth) = (Tp::default(), Truth::default());
        truth.add(tp, 10, &[3, 4, 6]);
        truth.add(tp, 13, &[4]);
        let log = truth.of(tp).unwrap();
        let keyed = slot_of_key(record::key(4).unwrap());
        assert_eq!(log.at(10), Some((3, slot_of_offset(10))));
        assert_eq!(log.at(12), Some((6, slot_of_offset(12))));
        assert_eq!(log.of_slot(keyed), [11, 13]);
        assert_eq!(log.range(11, 13).count(), 2);
    }
}
