//! Finds the loud slots among those of the keepers, by counts alone.
//!
//! A slot is *loud* if it has a sixteenth of its partition's unread records, and has waited too long in some partition.
//! Loud slots leave the keepers if they have a larger part of the unread records than the other members are of all
//! members, and records of other slots wait. So the keepers get no more than their part of a backlog.

use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::Pieces;
use crate::elastic::{Precision, SlotCounts};
use crate::group::model::TopicPartition;
use crate::group::{CountWanted, Counts};
use crate::ids::Offset;
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

/// A loud slot has one in so many of its partition's records, and at least so many records.
const LOUD_PART: u64 = 16;

/// The least and the longest time between two searches while records wait too long, in milliseconds. It doubles.
const REST_MS_MIN: u64 = 1_000;
const REST_MS_MAX: u64 = 16_000;

/// A sample can miss all other records beside so many loud keys.
const DOMINANT_KEYS_MAX: usize = 2;

/// What the keepers' slots of one partition have yet to read.
#[derive(Debug)]
pub(super) struct Unread {
    pub(super) tp: TopicPartition,
    pub(super) scheme: SlotScheme,
    pub(super) pieces: Pieces,
    /// The records of all slots from the lowest piece on.
    pub(super) records_max: u64,
    /// The records below this offset have waited too long.
    pub(super) old_below: Offset,
}

/// The searches of one group. Moments are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Search {
    members: u64,
    keepers: u64,
    /// The partitions that are being counted, and when the planning round is due that follows.
    running: Option<(Vec<Unread>, u64)>,
    due_ms: u64,
    rest_ms: u64,
}

impl Unread {
    fn is_counted(&self) -> bool {
        self.records_max >= LOUD_PART
    }

    /// Returns the slots whose next record may have waited too long.
    fn old_slots(&self) -> SlotSet {
        let old = self.pieces.iter().filter(|(from, _)| *from < self.old_below);
        old.fold(SlotSet::empty(), |all, (_, slots)| all.union(slots))
    }

    /// Returns its records by slot, and whether a sample has given them; `None` if they were not counted.
    fn count(&self, counts: &dyn Counts) -> Option<(SlotCounts, bool)> {
        let mut sum = SlotCounts::none();
        let mut is_sampled = false;
        for (from, slots) in self.pieces.iter() {
            let counted = counts.records_from(self.tp, from, &self.scheme)?;
            is_sampled |= counted.precision() != Precision::Exact;
            sum = sum.plus(&counted.only(slots));
        }
        Some((sum, is_sampled))
    }
}

impl Search {
    /// Notes the members and the keepers that the operator has asked for. Without either there is no search.
    pub(super) fn set_roles(&mut self, members: usize, keepers: usize) {
        self.members = members as u64;
        self.keepers = keepers.min(members.saturating_sub(1)) as u64;
    }

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        self.keepers > 0 && now_ms >= self.due_ms
    }

    /// Begins a search if records have waited too long, and returns what has to be counted for it.
    pub(super) fn begin(&mut self, unread: Vec<Unread>, next_round_ms: u64) -> BTreeSet<CountWanted> {
        let counted = || unread.iter().filter(|unread| unread.is_counted());
        if counted().all(|unread| unread.pieces.lowest() >= Some(unread.old_below)) {
            self.rest_ms = 0;
            return BTreeSet::new();
        }
        let wanted = counted().flat_map(|unread| {
            unread.pieces.iter().map(|(from, _)| CountWanted {
                topic: unread.tp.0,
                partition: unread.tp.1,
                from,
                scheme: unread.scheme.clone(),
            })
        });
        let wanted = wanted.collect();
        self.running = Some((unread, next_round_ms));
        wanted
    }

    /// Ends the running search. Returns the slots that are to leave the keepers, and when the next planning round was due.
    /// `known` has the slots that have left them in some partition.
    pub(super) fn end(
        &mut self,
        counts: &dyn Counts,
        known: &SlotSet,
        now_ms: u64,
    ) -> Option<(BTreeMap<TopicPartition, SlotSet>, u64)> {
        let (unread, next_round_ms) = self.running.take()?;
        let loud = self.find(&unread, counts, known);
        if let Some(loud) = &loud {
            let rest_ms = if loud.is_empty() { 2 * self.rest_ms } else { 0 };
            self.rest_ms = rest_ms.clamp(REST_MS_MIN, REST_MS_MAX);
        }
        self.due_ms = now_ms + self.rest_ms.max(REST_MS_MIN);
        Some((loud.unwrap_or_default(), next_round_ms))
    }

    /// Applies the rule; `None` if a count is missing.
    fn find(
        &self,
        unread: &[Unread],
        counts: &dyn Counts,
        known: &SlotSet,
    ) -> Option<BTreeMap<TopicPartition, SlotSet>> {
        let mut total = 0;
        let mut is_sampled = false;
        let mut candidates = Vec::new();
        let mut old = SlotSet::empty();
        for unread in unread {
            if !unread.is_counted() {
                total += unread.records_max;
                continue;
            }
            let (counted, by_sample) = unread.count(counts)?;
            let records = counted.total();
            total += records;
            is_sampled |= by_sample;
            let old_slots = unread.old_slots();
            for slot in unread.pieces.slots().iter() {
                if counted.get(slot) >= LOUD_PART.max(records.div_ceil(LOUD_PART)) {
                    candidates.push((unread.tp, slot, counted.get(slot)));
                    if old_slots.contains(slot) {
                        old.insert(slot);
                    }
                }
            }
        }
        candidates.retain(|(_, slot, _)| old.contains(*slot) || known.contains(*slot));
        let records: u64 = candidates.iter().map(|(_, _, records)| records).sum();
        let others_wait =
            records < total || (is_sampled && old.len() <= DOMINANT_KEYS_MAX) || !known.is_empty();
        let others = self.members - self.keepers;
        let is_most = u128::from(records) * u128::from(self.members) > u128::from(total) * u128::from(others);
        let mut loud: BTreeMap<TopicPartition, SlotSet> = BTreeMap::new();
        for (tp, slot, _) in candidates {
            if (is_most && others_wait) || known.contains(slot) {
                loud.entry(tp).or_default().insert(slot);
            }
        }
        Some(loud)
    }
}
