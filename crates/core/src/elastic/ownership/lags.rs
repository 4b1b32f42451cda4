//! The lag of a partition on each side of its boundary.
//!
//! From the highest offset at which a slot resumes, every record is uncommitted, and the log knows their number. Between
//! the lowest and the highest only a count tells, since one key may have half of the records. Counts read the log, so they
//! are made for operators, without the lock, and no planning round depends on them. Whatever is not counted is taken as
//! uncommitted: a lag is then too high, and never too low.

use super::{Ownership, Positions};
use crate::cursor::{Divided, Pieces};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::ordering::{Deferral, RecordsLeft};
use crate::sieve::Sieve;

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
    /// The lowest offset that the group still needs in the partition.
    pub lowest: Offset,
    /// An index of [`spreads`].
    side: usize,
    spread: Spread,
}

/// The result of a [`LagCount`].
#[derive(Debug)]
pub(super) struct CountedLag {
    spread: Spread,
    records: u64,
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

    /// Returns the counts that would change [`Self::counted_lag`] in a group, those with the oldest result first.
    pub(crate) fn lag_counts(&self, group: GroupView<'_>, topics: &dyn Topics) -> Vec<LagCount> {
        let mut wanted = Vec::new();
        for (tp, split) in group.split_cursors() {
            let sides = spreads(self.positions(group), topics, tp, split.deferral());
            let lowest = sides[0].from;
            for (side, spread) in sides.into_iter().enumerate() {
                let counted = self.latest_count(group.id, tp, side);
                if spread.from < spread.upto && !counted.is_some_and(|counted| counted.is_of(&spread)) {
                    let sieve = spread.resume.sieve(Some(spread.upto));
                    wanted.push(LagCount {
                        key: tp,
                        sieve: sieve.with_scheme(split.slot_scheme().clone()),
                        lowest,
                        side,
                        spread,
                    });
                }
            }
        }
        let counted = |count: &LagCount| self.latest_count(group.id, count.key, count.side);
        wanted.sort_by_key(|count| counted(count).map(|counted| counted.at_ms));
        wanted
    }

    /// Notes how many records the sieve of a count keeps.
    pub(crate) fn note_lag(&mut self, group: &str, count: LagCount, records: u64, now_ms: u64) {
        if let Some(split) = self.splits.get_mut(group, count.key) {
            split.counted_lags[count.side] = Some(CountedLag {
                spread: count.spread,
                records,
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
        self.spread.boundary == spread.boundary && !has_gone_back
    }
}
