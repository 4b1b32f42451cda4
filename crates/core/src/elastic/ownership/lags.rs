//! The lag of a partition on each side of its boundary, or of its quiet keys and of those that are set apart.
//!
//! From the highest offset at which a slot resumes, every record is uncommitted, and the log knows their number. Between
//! the lowest and the highest only a count tells, since one key may have half of the records. Counts read the log, so they
//! are made for operators, without the lock, and no planning round depends on them. Whatever is not counted is taken as
//! uncommitted: a lag is then too high, and never too low.
//!
//! Keys that are set apart have no boundary, so both of their sides are counted up to the end of the log.

use anabranch_wire::slot::Slot;

use super::{Ownership, Positions};
use crate::cursor::{Divided, Pieces};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::ordering::{Deferral, RecordsLeft};
use crate::sieve::Sieve;
use crate::slots::SlotSet;

/// The part of one side of a split partition in which some slots have committed their records, and others have not.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Spread {
    boundary: Option<Offset>,
    resume: Pieces,
    from: Offset,
    upto: Offset,
    /// Where the side ends.
    end: Offset,
}

/// Records that have to be counted for the lag of a split partition.
#[derive(Clone, Debug)]
pub struct LagCount {
    /// The partition.
    pub key: TopicPartition,
    /// It keeps these records, and no others.
    pub sieve: Sieve,
    /// The lowest offset that the group still needs in the partition, except for suspended keys.
    pub lowest: Offset,
    /// An index of [`spreads`].
    side: usize,
    spread: Spread,
    /// The slots whose records are noted one by one.
    itemized: SlotSet,
}

/// The slots of a partition that are not for the keepers.
#[derive(Clone, Copy)]
pub(crate) struct SlotsApart<'a> {
    pub(crate) later: &'a SlotSet,
    pub(crate) held: &'a SlotSet,
}

/// The uncommitted records of a split partition with slots that are set apart, as of the latest counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyLags {
    /// Those of all other slots.
    pub quiet: u64,
    /// The lowest offset at which those resume.
    pub quiet_from: Offset,
    /// Each slot that is set apart.
    pub apart: Vec<SlotLag>,
}

/// The lag of one slot that is set apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotLag {
    /// The slot.
    pub slot: Slot,
    /// Whether it is suspended.
    pub is_held: bool,
    /// The offset at which it resumes.
    pub from: Offset,
    /// Its uncommitted records.
    pub records: u64,
}

/// The result of a [`LagCount`].
#[derive(Debug)]
pub(super) struct CountedLag {
    spread: Spread,
    records: u64,
    by_slot: Vec<(Slot, u64)>,
    /// When it was noted, in monotonic milliseconds.
    at_ms: u64,
}

/// Returns the spread before the boundary, and the one from it on. Without a boundary the first has all slots.
fn spreads(
    positions: Positions<'_>,
    topics: &dyn Topics,
    tp: TopicPartition,
    deferral: Option<&Deferral>,
) -> [Spread; 2] {
    let resume = positions.resume(tp).raised(topics.log_start(tp.0, tp.1));
    let log_end = topics.log_end(tp.0, tp.1);
    let spread = |resume: Pieces, end: Offset| Spread {
        boundary: deferral.map(Deferral::boundary),
        from: resume.lowest().map_or(end, |lowest| lowest.min(end)),
        upto: resume.highest().map_or(end, |highest| highest.min(end)),
        end,
        resume,
    };
    let Some(deferral) = deferral else {
        return [spread(resume, log_end), spread(Pieces::new(), log_end)];
    };
    let backlog = resume.restricted(&deferral.backlog_slots());
    let new = resume.restricted(deferral.freed()).raised(deferral.boundary());
    [
        spread(backlog, deferral.boundary().min(log_end)),
        spread(new, log_end),
    ]
}

/// Returns the spread of the slots that are set apart, and that of all others.
fn key_spreads(
    positions: Positions<'_>,
    topics: &dyn Topics,
    tp: TopicPartition,
    slots: SlotsApart<'_>,
) -> [Spread; 2] {
    let resume = positions.resume(tp).raised(topics.log_start(tp.0, tp.1));
    let end = topics.log_end(tp.0, tp.1);
    let apart = slots.later.union(slots.held);
    let quiet = SlotSet::all().difference(&apart);
    [apart, quiet].map(|side| {
        let resume = resume.restricted(&side);
        Spread {
            boundary: None,
            from: resume.lowest().map_or(end, |lowest| lowest.min(end)),
            upto: end,
            end,
            resume,
        }
    })
}

fn between(topics: &dyn Topics, tp: TopicPartition, from: Offset, upto: Offset) -> u64 {
    if from < upto {
        topics.records_between(tp.0, tp.1, from, upto)
    } else {
        0
    }
}

impl Ownership {
    /// Returns the records from the slowest slot of each side on. Without a boundary all are backlog.
    pub(in crate::elastic) fn lag_bound(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> RecordsLeft {
        let deferral = group.split_cursor(tp).and_then(Divided::deferral);
        let sides = spreads(self.positions(group), topics, tp, deferral);
        let [backlog, new] = sides.map(|spread| between(topics, tp, spread.from, spread.end));
        RecordsLeft { backlog, new }
    }

    /// Returns the uncommitted records of each side, as of the latest counts. Without a boundary all are backlog.
    pub(in crate::elastic) fn counted_lag(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> RecordsLeft {
        let deferral = group.split_cursor(tp).and_then(Divided::deferral);
        let sides = spreads(self.positions(group), topics, tp, deferral);
        let [backlog, new] = [0, 1].map(|side| {
            let spread = &sides[side];
            let bound = between(topics, tp, spread.from, spread.end);
            let counted = self.latest_count(group.id, tp, side);
            let counted = counted.filter(|counted| counted.still_bounds(spread));
            counted.map_or(bound, |counted| {
                let later = between(topics, tp, counted.spread.upto, spread.end);
                bound.min(counted.records.saturating_add(later))
            })
        });
        RecordsLeft { backlog, new }
    }

    /// Returns the lags of a split partition by keys. Records that came after the latest counts are left out, since
    /// their side is not known.
    pub(crate) fn key_lags(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
        slots: SlotsApart<'_>,
    ) -> KeyLags {
        let [apart, quiet] = key_spreads(self.positions(group), topics, tp, slots);
        let counted = |side, spread: &Spread| {
            let counted = self.latest_count(group.id, tp, side);
            counted.filter(|counted| counted.still_bounds(spread))
        };
        let of_apart = counted(0, &apart);
        let slot_count = apart.resume.slots().len() as u64;
        let mut lags = Vec::new();
        for (from, resuming) in apart.resume.iter() {
            let bound = between(topics, tp, from, apart.end);
            lags.extend(resuming.iter().map(|slot| {
                let found = of_apart.and_then(|counted| counted.by_slot.iter().find(|(own, _)| *own == slot));
                SlotLag {
                    slot,
                    is_held: slots.held.contains(slot),
                    from,
                    records: found.map_or(bound.div_ceil(slot_count), |(_, records)| bound.min(*records)),
                }
            }));
        }
        let bound = between(topics, tp, quiet.from, quiet.end);
        KeyLags {
            quiet: counted(1, &quiet).map_or(bound, |counted| bound.min(counted.records)),
            quiet_from: quiet.from,
            apart: lags,
        }
    }

    /// Returns the counts that would change [`Self::counted_lag`] or [`Self::key_lags`] in a group, those with the oldest
    /// result first.
    pub(crate) fn lag_counts<'a>(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        apart: impl Fn(TopicPartition) -> Option<SlotsApart<'a>>,
    ) -> Vec<LagCount> {
        let mut wanted = Vec::new();
        for (tp, split) in group.split_cursors() {
            let apart = apart(tp);
            let sides = match apart {
                Some(slots) => key_spreads(self.positions(group), topics, tp, slots),
                None => spreads(self.positions(group), topics, tp, split.deferral()),
            };
            // The planner's counts begin after a suspended slot too, and share their tally with these.
            let lowest = apart.map_or(sides[0].from, |slots| {
                let later = sides[0].resume.restricted(slots.later).lowest();
                later.map_or(sides[1].from, |later| later.min(sides[1].from))
            });
            for (side, spread) in sides.into_iter().enumerate() {
                let counted = self.latest_count(group.id, tp, side);
                if spread.from < spread.upto && !counted.is_some_and(|counted| counted.is_of(&spread)) {
                    let sieve = spread.resume.sieve(Some(spread.upto));
                    wanted.push(LagCount {
                        key: tp,
                        sieve: sieve.with_scheme(split.slot_scheme().clone()),
                        lowest,
                        side,
                        itemized: match apart {
                            Some(_) if side == 0 => spread.resume.slots(),
                            _ => SlotSet::empty(),
                        },
                        spread,
                    });
                }
            }
        }
        let counted = |count: &LagCount| self.latest_count(group.id, count.key, count.side);
        wanted.sort_by_key(|count| counted(count).map(|counted| counted.at_ms));
        wanted
    }

    /// Notes the result of a count. `records` returns how many its sieve keeps of some slots.
    pub(crate) fn note_lag(
        &mut self,
        group: &str,
        count: LagCount,
        records: &dyn Fn(&SlotSet) -> u64,
        now_ms: u64,
    ) {
        if let Some(split) = self.splits.get_mut(group, count.key) {
            let of_slot = |slot| (slot, records(&SlotSet::from_iter([slot])));
            split.counted_lags[count.side] = Some(CountedLag {
                spread: count.spread,
                records: records(&SlotSet::all()),
                by_slot: count.itemized.iter().map(of_slot).collect(),
                at_ms: now_ms,
            });
        }
    }

    /// Iterates over the split partitions of all groups.
    pub(crate) fn split_partitions(&self) -> impl Iterator<Item = (&str, TopicPartition)> {
        self.splits.iter().map(|(group, tp, _)| (group, tp))
    }

    fn latest_count(&self, group: &str, tp: TopicPartition, side: usize) -> Option<&CountedLag> {
        self.splits.get(group, tp)?.counted_lags[side].as_ref()
    }
}

impl CountedLag {
    fn is_of(&self, spread: &Spread) -> bool {
        let own = &self.spread;
        own.boundary == spread.boundary && own.upto == spread.upto && own.resume == spread.resume
    }

    /// Returns whether the slots are the same, and none has gone back since.
    fn still_bounds(&self, spread: &Spread) -> bool {
        let has_gone_back = self.spread.resume.iter().any(|(then, slots)| {
            let mut lower = spread
                .resume
                .iter()
                .filter(|(now, _)| *now < then.min(self.spread.upto));
            lower.any(|(_, others)| !others.is_disjoint(slots))
        });
        self.spread.boundary == spread.boundary
            && self.spread.resume.slots() == spread.resume.slots()
            && !has_gone_back
    }
}
