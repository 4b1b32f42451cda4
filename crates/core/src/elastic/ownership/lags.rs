//! Counts of the uncommitted records of a partition whose slots do not all stand alike.
//!
//! Such a partition has two *sides*. The first has the backlog before a boundary, or the slots that are set apart, and the
//! second has all other records. Only a count tells how many records some slots have, since one key may have half of them.
//! Counts read the log, so they are made for operators, without the lock, and no planning round depends on them. Whatever
//! is not counted is taken as uncommitted: a lag is then too high, and never too low.

use anabranch_wire::slot::Slot;

use super::Ownership;
use crate::cursor::Pieces;
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::slot_schemes::slot_scheme;
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::ordering::{Deferral, RecordsLeft, SlotScheme};
use crate::sieve::Sieve;
use crate::slots::SlotSet;

/// The slots of one side of a partition, and the offsets at which they resume.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Spread {
    scheme: SlotScheme,
    resume: Pieces,
    /// Where the side ends.
    end: Offset,
}

/// Records that have to be counted for the lag of a partition.
#[derive(Clone, Debug)]
pub struct LagCount {
    /// The partition.
    pub key: TopicPartition,
    /// It keeps these records, and no others.
    pub sieve: Sieve,
    /// The lowest offset that the group still needs in the partition, except for suspended keys.
    pub lowest: Offset,
    /// The index of the side.
    side: usize,
    spread: Spread,
    /// When the side was last counted, in monotonic milliseconds.
    pub(crate) counted_ms: Option<u64>,
}

/// The result of a [`LagCount`].
#[derive(Debug)]
struct CountedLag {
    spread: Spread,
    /// The slots that have records.
    by_slot: Vec<(Slot, u64)>,
    /// When it was noted, in monotonic milliseconds.
    at_ms: u64,
}

/// The latest count of each side of each partition.
#[derive(Debug, Default)]
pub struct LagCounts {
    partitions: PartitionMap<[Option<CountedLag>; 2]>,
}

/// One side of a partition, with its latest count unless a slot has gone back since.
pub(crate) struct Side<'a> {
    topics: &'a dyn Topics,
    tp: TopicPartition,
    spread: Spread,
    counted: Option<&'a CountedLag>,
}

/// Returns `part` of `whole` of some records, rounded down; none if `whole` is 0.
pub(crate) fn fraction_of(records: u64, part: u64, whole: u64) -> u64 {
    let scaled = (u128::from(records) * u128::from(part)).checked_div(whole.into());
    scaled.map_or(0, |scaled| u64::try_from(scaled).unwrap_or(u64::MAX))
}

impl LagCounts {
    /// Notes the result of a count at a moment in monotonic milliseconds. `records` returns how many its sieve keeps of a slot.
    pub fn note(&mut self, group: &str, count: LagCount, records: &dyn Fn(Slot) -> u64, now_ms: u64) {
        let slots = count.spread.resume.slots();
        let by_slot = slots.iter().map(|slot| (slot, records(slot)));
        self.partitions.get_or_default(group, count.key)[count.side] = Some(CountedLag {
            by_slot: by_slot.filter(|(_, records)| *records > 0).collect(),
            spread: count.spread,
            at_ms: now_ms,
        });
    }

    pub(super) fn forget(&mut self, group: &str, tp: TopicPartition) {
        self.partitions.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.partitions.remove_group(group);
    }

    /// Returns the sides of a partition whose slots resume at these offsets. Beside a boundary, `apart` has no effect.
    pub(crate) fn sides<'a>(
        &'a self,
        group: GroupView<'_>,
        topics: &'a dyn Topics,
        tp: TopicPartition,
        resume: &Pieces,
        apart: &SlotSet,
    ) -> [Side<'a>; 2] {
        let scheme = slot_scheme(group, topics, tp);
        let resume = resume.raised(topics.log_start(tp.0, tp.1));
        let log_end = topics.log_end(tp.0, tp.1);
        let side = |index: usize, resume: Pieces, end: Offset| {
            let spread = Spread {
                scheme: scheme.clone(),
                resume,
                end,
            };
            let counted = self.partitions.get(group.id, tp);
            let counted = counted.and_then(|sides| sides[index].as_ref());
            Side {
                topics,
                tp,
                counted: counted.filter(|counted| counted.still_bounds(&spread)),
                spread,
            }
        };
        let Some(deferral) = scheme.deferral() else {
            let others = resume.restricted(&SlotSet::all().difference(apart));
            return [
                side(0, resume.restricted(apart), log_end),
                side(1, others, log_end),
            ];
        };
        let backlog = resume.restricted(&deferral.backlog_slots());
        let new = resume.restricted(deferral.freed()).raised(deferral.boundary());
        [
            side(0, backlog, deferral.boundary().min(log_end)),
            side(1, new, log_end),
        ]
    }
}

impl Side<'_> {
    /// Returns the offset at which each of its slots resumes.
    pub(crate) fn resume(&self) -> &Pieces {
        &self.spread.resume
    }

    /// Returns the lowest of those offsets, or its end if that is lower.
    pub(crate) fn start(&self) -> Offset {
        let end = self.spread.end;
        self.resume().lowest().map_or(end, |lowest| lowest.min(end))
    }

    /// Returns the records of all slots from its slowest one on.
    pub(crate) fn bound(&self) -> u64 {
        self.between(self.start(), self.spread.end)
    }

    /// Returns the records that its latest count has found; `None` without a count.
    pub(crate) fn counted(&self) -> Option<u64> {
        self.counted_of(self.resume())
    }

    /// Returns the records of all slots that no count has covered.
    pub(crate) fn uncounted(&self) -> u64 {
        let counted_to = self.counted.map_or(Offset::MIN, |counted| counted.spread.end);
        self.between(self.start().max(counted_to), self.spread.end)
    }

    /// Returns its uncommitted records, if its slots have all that are not counted.
    pub(crate) fn records(&self) -> u64 {
        let counted = self.counted().unwrap_or(0);
        self.bound().min(counted.saturating_add(self.uncounted()))
    }

    /// Returns how many of [`Self::records`] some slots have. Without a count, all of its slots have equally many.
    pub(crate) fn records_of(&self, slots: &SlotSet) -> u64 {
        let own = self.resume().restricted(slots);
        if let (Some(counted), Some(all)) = (self.counted_of(&own), self.counted()) {
            return counted.saturating_add(fraction_of(self.uncounted(), counted, all));
        }
        let all = self.resume().slots().len() as u64;
        let each = own
            .iter()
            .map(|(from, slots)| fraction_of(self.between(from, self.spread.end), slots.len() as u64, all));
        each.fold(0, u64::saturating_add)
    }

    /// Returns the count that would change its figures, if there is one. `index` is its place among the sides. Where the
    /// sides `overlap` in the log, only a count tells which of them has a record.
    pub(crate) fn wanted(&self, index: usize, overlap: bool, lowest: Offset) -> Option<LagCount> {
        let spread = &self.spread;
        let is_current = self.counted.is_some_and(|counted| {
            counted.spread.resume == spread.resume && (!overlap || counted.spread.end == spread.end)
        });
        let is_uneven = overlap || spread.resume.len() > 1;
        (is_uneven && !is_current && self.start() < spread.end).then(|| LagCount {
            key: self.tp,
            sieve: spread
                .resume
                .sieve(Some(spread.end))
                .with_scheme(spread.scheme.clone()),
            lowest,
            side: index,
            spread: spread.clone(),
            counted_ms: self.counted.map(|counted| counted.at_ms),
        })
    }

    fn counted_of(&self, pieces: &Pieces) -> Option<u64> {
        let counted = self.counted?;
        let slots = pieces.slots();
        let own = counted.by_slot.iter().filter(|(slot, _)| slots.contains(*slot));
        let records = own.map(|(_, records)| *records).fold(0, u64::saturating_add);
        let end = counted.spread.end;
        Some(records.min(self.between(pieces.lowest().unwrap_or(end), end)))
    }

    fn between(&self, from: Offset, upto: Offset) -> u64 {
        if from < upto {
            self.topics.records_between(self.tp.0, self.tp.1, from, upto)
        } else {
            0
        }
    }
}

impl Ownership {
    /// Returns the records from the slowest slot of each side of a boundary on. Without a boundary all are new.
    pub(in crate::elastic) fn lag_bound(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> RecordsLeft {
        let [backlog, new] = self.sides(group, topics, tp).map(|side| side.bound());
        RecordsLeft { backlog, new }
    }

    /// Returns the uncommitted records of each side of a boundary, as of the latest counts. Without a boundary all are new.
    pub(in crate::elastic) fn counted_lag(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> RecordsLeft {
        let [backlog, new] = self.sides(group, topics, tp).map(|side| side.records());
        RecordsLeft { backlog, new }
    }

    /// Iterates over the split partitions of all groups.
    pub(crate) fn split_partitions(&self) -> impl Iterator<Item = (&str, TopicPartition)> {
        self.splits.iter().map(|(group, tp, _)| (group, tp))
    }

    fn sides<'a>(
        &'a self,
        group: GroupView<'_>,
        topics: &'a dyn Topics,
        tp: TopicPartition,
    ) -> [Side<'a>; 2] {
        let resume = self.positions(group).resume(tp);
        self.lag_counts
            .sides(group, topics, tp, &resume, &SlotSet::empty())
    }
}

impl CountedLag {
    /// Returns whether the slots are the same, and none has gone back since.
    fn still_bounds(&self, spread: &Spread) -> bool {
        let own = &self.spread;
        let has_gone_back = || {
            own.resume.iter().any(|(then, slots)| {
                let mut lower = spread.resume.iter().filter(|(now, _)| *now < then.min(own.end));
                lower.any(|(_, others)| !others.is_disjoint(slots))
            })
        };
        let boundary = |spread: &Spread| spread.scheme.deferral().map(Deferral::boundary);
        boundary(own) == boundary(spread)
            && own.scheme.ordinary() == spread.scheme.ordinary()
            && own.resume.slots() == spread.resume.slots()
            && !has_gone_back()
    }
}
