//! Decides which records of a batch survive a pass.
//!
//! | record | goes |
//! |---|---|
//! | below the log's start | always |
//! | a transaction marker, or in an aborted transaction | unless its batch is the last stable one; it replaces nothing |
//! | with a key | if the map has a later record of the key |
//! | a tombstone | also once it has expired |
//! | without a key, or in a batch that cannot be read | never |

use anabranch_core::compaction::Candidate;
use anabranch_core::ids::Offset;
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_wire::batch::{
    BatchError, BatchHeader, DecompressLimits, RecordSet, Retained, records, retain_records,
};

use super::key_map::KeyMap;

/// Opens a batch whose records all parse and have ascending offsets within its range; `None` for any other.
fn open(batch: &[u8]) -> Option<RecordSet<'_>> {
    let set = records(batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)).ok()?;
    let mut last = -1;
    for record in &set {
        let delta = record.ok()?.offset_delta;
        if delta <= last {
            return None;
        }
        last = delta;
    }
    (last <= set.header().last_offset_delta).then_some(set)
}

fn count(header: &BatchHeader) -> u64 {
    u64::try_from(header.record_count).unwrap_or(0)
}

/// The keys of a pass, and what it has left so far.
#[derive(Debug)]
pub(super) struct Filter {
    candidate: Candidate,
    map: Option<KeyMap>,
    /// The clean point after the pass.
    pub(super) end: Offset,
    /// The first tombstone that has survived.
    pub(super) first_tombstone: Option<Offset>,
}

impl Filter {
    pub(super) fn new(candidate: Candidate, clean_point: Offset) -> Self {
        Self {
            candidate,
            map: None,
            end: clean_point,
            first_tombstone: None,
        }
    }

    pub(super) fn has_map(&self) -> bool {
        self.map.is_some()
    }

    pub(super) fn set_map(&mut self, map: KeyMap) {
        self.map = Some(map);
    }

    /// Returns whether no application is meant to see the records of a batch.
    fn is_hidden(&self, header: &BatchHeader) -> bool {
        let aborted = &self.candidate.aborted;
        header.is_control()
            || (header.is_transactional() && aborted.is_aborted(header.producer_id, header.base_offset))
    }

    /// Maps the keys of the next dirty batch, and extends the pass over it. Returns how many of its records cannot be
    /// compacted; `None` if the map is full. The keys that did fit stay in it, since their records stay in the log.
    pub(super) fn map(&mut self, header: &BatchHeader, batch: &[u8]) -> Option<u64> {
        let mut uncompactable = 0;
        if !self.is_hidden(header) {
            let map = self.map.as_mut()?;
            match open(batch) {
                None => uncompactable = count(header),
                Some(set) => {
                    map.prefetch(set.iter().flatten().filter_map(|record| record.key));
                    for record in set.iter().flatten() {
                        let offset = set.offset_of(&record);
                        match record.key {
                            _ if offset < self.candidate.start => {}
                            Some(key) => map.insert(key, offset).then_some(())?,
                            None => uncompactable += 1,
                        }
                    }
                }
            }
        }
        self.end = header.next_offset();
        Some(uncompactable)
    }

    /// Filters a batch below [`Self::end`]. Returns what is left of it, and the number of records that are not.
    pub(super) fn apply(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<(Retained, u64), BatchError> {
        if self.is_hidden(header) {
            return Ok(match header.next_offset() >= self.candidate.stable_end {
                true => (Retained::All, 0),
                false => (Retained::Nothing, count(header)),
            });
        }
        let Some(set) = open(batch) else {
            return Ok((Retained::All, 0));
        };
        if let Some(map) = &self.map {
            map.prefetch(set.iter().flatten().filter_map(|record| record.key));
        }
        let tombstones_below = self.candidate.tombstones_below(self.end);
        let mut removed = 0;
        let retained = retain_records(&set, |record| {
            let offset = set.offset_of(record);
            let is_tombstone = record.key.is_some() && record.value.is_none();
            let is_superseded = || {
                let mapped = self.map.as_ref().zip(record.key);
                mapped.is_some_and(|(map, key)| map.supersedes(key, offset))
            };
            let goes = offset < self.candidate.start
                || (is_tombstone && offset < tombstones_below)
                || is_superseded();
            if is_tombstone && !goes {
                self.first_tombstone.get_or_insert(offset);
            }
            removed += u64::from(goes);
            !goes
        })?;
        Ok((retained, removed))
    }
}
