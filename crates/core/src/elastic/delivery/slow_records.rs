//! Slow records in split partitions: the portions of their [search](super::search), and their results.
//!
//! A portion is one record for a member that commits after each record. For one that commits by a timer, it is as many as
//! get it through all suspects within [`SLOW_SEARCH_MS`]. A group with a dead-letter topic gets its portions from
//! `dead_letters`, which also covers unsplit partitions.

use super::Delivery;
use super::search::{Departure, Search, Stage, Suspects};
use super::span::Span;
use crate::cursor::{ChainState, Divided, Live, ReadPlan, Record, SliceId};
use crate::elastic::estimator::{Estimators, Pace};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::limits::{SLOW_SEARCH_MS, SLOW_SUSPECTS_MAX, SLOW_SUSPECTS_MIN};

/// How long a search delays splits unless a member stalls, in milliseconds. A member that commits one portion
/// after the other for so long can also hand slots over, and other members may be idle meanwhile.
const SPLIT_DELAY_MS: u64 = SLOW_SEARCH_MS / 3;

/// How far a member may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Portion {
    /// Not at all, before it commits.
    Nothing,
    /// Below this offset.
    Until(Offset),
    /// No search concerns it.
    All,
}

impl Search {
    fn has_slice_portions(&self) -> bool {
        self.has_begun() && !self.is_for_letter
    }
}

impl Suspects {
    /// Returns how far a read may go, for a member that commits every `interval_ms`.
    pub(super) fn portion(
        &self,
        (group, tp): (&str, TopicPartition),
        plan: &ReadPlan,
        interval_ms: u64,
        is_uncommitted: impl Fn(Offset) -> bool,
    ) -> Portion {
        let sought = self.of(group).iter().filter(|search| search.has_slice_portions());
        let portions = sought.map(|search| portion(search.records(tp), plan, interval_ms, &is_uncommitted));
        portions.min().unwrap_or(Portion::All)
    }

    /// Notes that these records, in offset order, were delivered.
    pub(super) fn delivered(&mut self, now_ms: u64, group: &str, tp: TopicPartition, records: &[Record]) {
        let is_delivered = |record: &Record| records.binary_search(record).is_ok();
        for search in self.of_mut(group) {
            if search.has_slice_portions()
                && search.begun_ms.is_none()
                && search.records(tp).iter().any(is_delivered)
            {
                search.begun_ms = Some(now_ms);
            }
        }
    }

    /// Narrows the searches of a partition to the uncommitted records of stalled members, and ends those below the group's
    /// lowest position. Returns whether a member may read further now.
    pub(super) fn review(
        &mut self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        (split, live): (&Divided, &Live),
        estimators: &Estimators,
    ) -> bool {
        if self.of(group).is_empty() {
            return false;
        }
        let names = split.chains().map(|(name, _)| name);
        let stalled: Vec<SliceId> = names
            .filter(|name| stalled_ms(estimators, now_ms, group, split, *name).is_some())
            .collect();
        let is_stalled_at = |record: &Record| {
            let mut chains = stalled.iter();
            chains.any(|name| split.is_in_hand(live, *name, record.offset))
        };
        let done = split.outside_offset(live);
        self.retain(group, |search| {
            search.is_for_letter || search.records(tp).last().is_none_or(|last| last.offset >= done)
        });
        let mut is_freer = false;
        for search in self.of_mut(group).iter_mut().filter(|search| search.has_begun()) {
            let Some(span) = search.suspects.get_mut(&tp) else {
                continue;
            };
            let is_stalled = span.records.iter().any(is_stalled_at);
            search.delays_splits = is_stalled || now_ms.saturating_sub(search.gone_ms) < SPLIT_DELAY_MS;
            search.is_confirmed |= is_stalled;
            if search.is_for_letter {
                continue;
            }
            if is_stalled {
                span.records.retain(is_stalled_at);
                is_freer |= (span.records.len() as u64) < span.count;
                span.count = span.records.len() as u64;
            }
        }
        // A member that gathers records for one large commit must not wait for them for good, nor for the next search.
        let is_overdue = |search: &Search| {
            let begun_ms = search.begun_ms.filter(|_| search.has_slice_portions());
            search.suspects.contains_key(&tp) && begun_ms.is_some_and(|ms| now_ms >= ms + 2 * SLOW_SEARCH_MS)
        };
        if self.of(group).iter().any(is_overdue) {
            for search in self.of_mut(group) {
                let is_next = search.begun_ms.is_none() && search.suspects.contains_key(&tp);
                if is_overdue(search) || (is_next && search.has_slice_portions()) {
                    search.stage = Stage::Noted;
                }
            }
            is_freer = true;
        }
        is_freer
    }
}

fn portion(
    suspects: &[Record],
    plan: &ReadPlan,
    interval_ms: u64,
    is_uncommitted: impl Fn(Offset) -> bool,
) -> Portion {
    let size = (suspects.len() as u64).saturating_mul(interval_ms) / SLOW_SEARCH_MS;
    let size = usize::try_from(size).unwrap_or(usize::MAX).max(1);
    let held = suspects
        .iter()
        .filter(|record| is_uncommitted(record.offset))
        .count();
    let is_ahead =
        |record: &&Record| record.offset >= plan.scan_from && plan.sieve.keeps(record.slot, record.offset);
    let ahead = suspects.iter().filter(is_ahead);
    match ahead.take(size.saturating_sub(held)).last() {
        Some(last) => Portion::Until(last.offset + 1),
        None if held > 0 => Portion::Nothing,
        None => Portion::All,
    }
}

/// Returns how many records a member may have got through since its last commit: twice the usual.
fn suspects_max(pace: Pace) -> usize {
    let ms = pace.commit_interval_ms().saturating_mul(2);
    let records = pace.speed.map_or(0, |speed| speed.records_in(ms));
    usize::try_from(records)
        .unwrap_or(usize::MAX)
        .clamp(SLOW_SUSPECTS_MIN, SLOW_SUSPECTS_MAX)
}

/// The searches of one split partition, to read.
pub(in crate::elastic) struct Searches<'a> {
    group: &'a str,
    tp: TopicPartition,
    split: &'a Divided,
    live: &'a Live,
    /// Those of the whole group.
    all: &'a [Search],
    estimators: &'a Estimators,
}

/// The first of some records of one slot, at one of which members keep leaving.
pub(in crate::elastic) struct SlowRecord {
    pub(in crate::elastic) partition: TopicPartition,
    pub(in crate::elastic) record: Record,
    /// About for how many milliseconds the last member had stalled.
    pub(in crate::elastic) patience_ms: u64,
}

impl Delivery {
    /// Returns the results of the searches that a departure has brought down to one slot since the last call.
    pub(in crate::elastic) fn take_slow_records(&mut self, group: &str) -> Vec<SlowRecord> {
        let searches = self.suspects.of_mut(group).iter_mut();
        let found = searches.filter_map(|search| {
            let (partition, record) = search.take_result()?;
            Some(SlowRecord {
                partition,
                record,
                patience_ms: search.patience_ms(),
            })
        });
        found.collect()
    }

    /// Returns the searches of a partition, or `None` if no record of its group is suspect.
    pub(in crate::elastic) fn searches<'a>(
        &'a self,
        group: GroupView<'a>,
        ownership: &'a Ownership,
        tp: TopicPartition,
    ) -> Option<Searches<'a>> {
        let all = Some(self.suspects.of(group.id)).filter(|all| !all.is_empty())?;
        let (split, live) = ownership.split(group, tp)?;
        Some(Searches {
            group: group.id,
            tp,
            split,
            live,
            all,
            estimators: &self.estimators,
        })
    }

    /// Returns for how many milliseconds a member has been stalled, if it is and reads a slice of the partition.
    pub(in crate::elastic) fn stalled_ms(
        &self,
        now_ms: u64,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
    ) -> Option<u64> {
        self.flows.get(group, tp, member_id)?;
        self.estimators.stalled_ms(now_ms, group, member_id)
    }

    /// Describes the departure of a member from a partition. Returns `None` unless it has uncommitted records of a slice.
    pub(super) fn departure(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        now_ms: u64,
        tp: TopicPartition,
        member_id: &str,
        session_expired: bool,
    ) -> Option<Departure> {
        let (name, _) = group.held_chain(tp, member_id)?;
        let (split, live) = ownership.split(group, tp)?;
        self.flows.get(group.id, tp, member_id)?;
        let pace = self.estimators.pace(group.id, member_id);
        let span = Span::of_slice(split.in_hand(live, name).take(suspects_max(pace)).collect())?;
        Some(Departure {
            held: [(tp, span)].into(),
            stalled_ms: self.estimators.stalled_ms(now_ms, group.id, member_id),
            session_expired,
            has_progress: false,
            has_put_off: false,
            is_among_failures: false,
            is_for_letter: false,
        })
    }
}

impl Searches<'_> {
    /// Iterates over the uncommitted suspects of a chain's member, in some searches.
    fn held(&self, chain: SliceId, concerns: impl Fn(&Search) -> bool) -> impl Iterator<Item = &Record> {
        let searches = self.all.iter().filter(move |search| concerns(search));
        searches
            .flat_map(|search| search.records(self.tp))
            .filter(move |record| self.split.is_in_hand(self.live, chain, record.offset))
    }

    /// Returns whether the member of a chain is stalled at a slow record. One that has outlasted the member before it by far
    /// is not going the same way, and is no longer taken for stuck.
    pub(in crate::elastic) fn is_stuck(&self, now_ms: u64, chain: SliceId) -> bool {
        stalled_ms(self.estimators, now_ms, self.group, self.split, chain).is_some_and(|stalled_ms| {
            let concerns = |search: &Search| search.is_confirmed && stalled_ms < 2 * search.patience_ms();
            self.held(chain, concerns).next().is_some()
        })
    }

    /// Returns whether the member of a chain has an uncommitted portion that delays the split of its slice.
    pub(in crate::elastic) fn holds_suspect(&self, chain: SliceId) -> bool {
        let mut held = self.held(chain, |search| search.has_begun() && search.delays_splits);
        held.next().is_some()
    }
}

/// Returns for how many milliseconds the member that holds a chain has been stalled, if it is.
fn stalled_ms(
    estimators: &Estimators,
    now_ms: u64,
    group: &str,
    split: &Divided,
    chain: SliceId,
) -> Option<u64> {
    let chain = split
        .chain(chain)
        .filter(|chain| chain.state() == ChainState::Held)?;
    estimators.stalled_ms(now_ms, group, chain.member())
}
