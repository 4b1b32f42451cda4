//! The search for a slow record: one that takes a member longer than its group waits for it.
//!
//! No request says which record a member is processing. When a member stalls and then leaves, the record is among
//! the first that it had uncommitted: the *suspects*. The next owner gets a *portion* of them at a time, and
//! nothing more until it has committed that. If it stalls too, the suspects narrow to that portion.
//!
//! ```text
//!   a member stalled, and ...
//!     ... left or was removed  --------------------------->  sought  --- a member stalls at a portion --->  confirmed
//!     ... timed out  --->  noted  --- another one leaves -->   ^                                                |
//!                                                              +-------- it leaves too: fewer suspects ---------+
//!                                                                        (all of one slot: it is set aside)
//! ```
//!
//! One member whose session expires has most likely died of something else, and its successors should not be slowed
//! for it. A portion is one record for a member that commits after each record. For one that commits by a timer, it
//! is as many as get it through all suspects within [`SLOW_SEARCH_MS`].
//!
//! A record that crashes its consumer makes members leave without a stall, as a deployment does. It is sought once two
//! in a row have left at the same record.
//!
//! A wrong suspicion costs a bounded amount of time, and has no effect on order or loss.

use anabranch_wire::slot::Slot;

use crate::cursor::{ReadPlan, Record};
use crate::elastic::{SetAside, SlowRecord};
use crate::ids::Offset;
use crate::limits::{SLOW_SEARCH_MS, SLOW_SEARCHES_MAX, SLOW_WAIT_MS_MAX, reached};

/// How long a search delays splits unless a member stalls, in milliseconds. A member that commits one portion
/// after the other for so long can also hand slots over, and other members may be idle meanwhile.
const SPLIT_DELAY_MS: u64 = SLOW_SEARCH_MS / 3;

/// The searches in one partition of a group, oldest first.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    searches: Vec<Search>,
    /// The first uncommitted records of the latest members that left without a stall.
    left_at: Vec<Record>,
}

#[derive(Debug)]
struct Search {
    /// In rising order of offset; never none.
    records: Vec<Record>,
    /// Whether they are delivered in portions.
    is_sought: bool,
    /// Whether a member has stalled at a portion.
    is_confirmed: bool,
    /// Whether a slice is not split while its member has a portion.
    delays_splits: bool,
    /// Whether their one slot waits for a member that has no other.
    is_set_aside: bool,
    /// When the first portion was delivered, monotonic milliseconds.
    begun_ms: Option<u64>,
    /// When the last member went over them, monotonic milliseconds.
    gone_ms: u64,
    /// How long that one had stalled, within bounds: about its `max.poll.interval.ms`.
    patience_ms: u64,
}

/// A member that left with uncommitted records.
#[derive(Debug)]
pub(super) struct Departure {
    /// The first records that it had uncommitted.
    pub(super) records: Vec<Record>,
    /// How long it had committed none of them, in milliseconds; `None` if it had not stalled.
    pub(super) stalled_ms: Option<u64>,
    /// Whether its session ran out.
    pub(super) session_expired: bool,
}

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

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.searches.is_empty()
    }

    /// Begins a search, or narrows the one that the member was part of. Returns the record if its slot is set aside now.
    pub(super) fn member_left(&mut self, now_ms: u64, departure: Departure) -> Option<Record> {
        let mut records = departure.records;
        let next = *records.first()?;
        records.sort_unstable();
        if departure.stalled_ms.is_none() && !self.is_repeated_exit(next) {
            return None;
        }
        let had = |record: &Record| records.binary_search(record).is_ok();
        let at = self
            .searches
            .iter()
            .position(|search| search.records.iter().any(had));
        let former = at.map(|at| self.searches.remove(at));
        if let Some(former) = &former {
            records.retain(|record| former.records.binary_search(record).is_ok());
        }
        let first = *records.first()?;
        let is_one_slot = records.iter().all(|record| record.slot == first.slot);
        let is_set_aside = is_one_slot && former.as_ref().is_some_and(Search::is_live);
        if reached::SLOW_SEARCHES_MAX.when(self.searches.len() >= SLOW_SEARCHES_MAX) {
            self.searches.remove(0);
        }
        self.searches.push(Search {
            records,
            is_sought: former.is_some() || !departure.session_expired,
            is_confirmed: false,
            delays_splits: true,
            is_set_aside,
            begun_ms: None,
            gone_ms: now_ms,
            patience_ms: departure
                .stalled_ms
                .unwrap_or(0)
                .clamp(SLOW_SEARCH_MS, SLOW_WAIT_MS_MAX),
        });
        is_set_aside.then_some(first)
    }

    /// Notes that a member has left without a stall before it committed `next`. Returns whether that record is suspect.
    fn is_repeated_exit(&mut self, next: Record) -> bool {
        let is_sought = |search: &Search| search.is_live() && search.records.binary_search(&next).is_ok();
        if self.left_at.contains(&next) || self.searches.iter().any(is_sought) {
            return true;
        }
        if self.left_at.len() == SLOW_SEARCHES_MAX {
            self.left_at.remove(0);
        }
        self.left_at.push(next);
        false
    }

    /// Returns how far a read may go, for a member that commits every `interval_ms`.
    pub(super) fn portion(
        &self,
        plan: &ReadPlan,
        interval_ms: u64,
        is_uncommitted: impl Fn(Offset) -> bool,
    ) -> Portion {
        let sought = self.searches.iter().filter(|search| search.is_sought);
        let portions = sought.map(|search| search.portion(plan, interval_ms, &is_uncommitted));
        portions.min().unwrap_or(Portion::All)
    }

    /// Notes that these records, in offset order, were delivered.
    pub(super) fn delivered(&mut self, now_ms: u64, records: &[Record]) {
        let is_delivered = |record: &Record| records.binary_search(record).is_ok();
        for search in &mut self.searches {
            if search.is_sought && search.begun_ms.is_none() && search.records.iter().any(is_delivered) {
                search.begun_ms = Some(now_ms);
            }
        }
    }

    /// Narrows the searches to the uncommitted records of stalled members, and ends those below `done`, the
    /// group's lowest position. Returns whether a member may read further now.
    pub(super) fn review(
        &mut self,
        now_ms: u64,
        done: Offset,
        is_stalled_at: impl Fn(Offset) -> bool,
    ) -> bool {
        self.searches
            .retain(|search| search.records.last().is_some_and(|last| last.offset >= done));
        let mut is_freer = false;
        for search in self.searches.iter_mut().filter(|search| search.is_sought) {
            let before = search.records.len();
            let is_stalled = search.records.iter().any(|record| is_stalled_at(record.offset));
            search.delays_splits = is_stalled || now_ms.saturating_sub(search.gone_ms) < SPLIT_DELAY_MS;
            if is_stalled {
                search.records.retain(|record| is_stalled_at(record.offset));
                search.is_confirmed = true;
            }
            // A member that gathers records for one large commit must not wait for them for good.
            let lasts_ms = search
                .begun_ms
                .map_or(0, |begun_ms| now_ms.saturating_sub(begun_ms));
            search.is_sought = lasts_ms < 2 * SLOW_SEARCH_MS;
            is_freer |= !search.is_sought || search.records.len() < before;
        }
        is_freer
    }

    /// Returns whether a member has an uncommitted portion that delays the split of its slice.
    pub(super) fn has_portion(&self, is_uncommitted: impl Fn(Offset) -> bool) -> bool {
        let sought = self.searches.iter().filter(|search| search.is_sought);
        sought
            .filter(|search| search.delays_splits)
            .flat_map(|search| &search.records)
            .any(|record| is_uncommitted(record.offset))
    }

    /// Returns the uncommitted suspects of a member that has stalled for `stalled_ms`. One that has outlasted the member before it
    /// by far is not going the same way, and is no longer taken for stuck.
    pub(super) fn stuck_at(
        &self,
        stalled_ms: u64,
        is_uncommitted: impl Fn(Offset) -> bool,
    ) -> Option<SlowRecord> {
        let searches = self.searches.iter();
        let searches = searches.filter(|search| search.is_confirmed && stalled_ms < 2 * search.patience_ms);
        let records = searches.flat_map(|search| &search.records);
        let mut held = records.filter(|record| is_uncommitted(record.offset));
        Some(SlowRecord {
            offset: held.next()?.offset,
            suspects: 1 + held.count() as u64,
        })
    }

    /// The slots that are set aside.
    pub(super) fn set_aside(&self, now_ms: u64) -> impl Iterator<Item = (Slot, SetAside)> {
        let searches = self.searches.iter().filter(|search| search.is_set_aside);
        searches.filter_map(move |search| {
            let Record { offset, slot } = *search.records.first()?;
            let suspects = search.records.len() as u64;
            let aside = SetAside {
                record: SlowRecord { offset, suspects },
                wait_left_ms: search
                    .patience_ms
                    .saturating_sub(now_ms.saturating_sub(search.gone_ms)),
            };
            Some((slot, aside))
        })
    }
}

impl Search {
    fn is_live(&self) -> bool {
        self.is_sought || self.is_confirmed
    }

    fn portion(&self, plan: &ReadPlan, interval_ms: u64, is_uncommitted: impl Fn(Offset) -> bool) -> Portion {
        let size = (self.records.len() as u64).saturating_mul(interval_ms) / SLOW_SEARCH_MS;
        let size = usize::try_from(size).unwrap_or(usize::MAX).max(1);
        let held = self
            .records
            .iter()
            .filter(|record| is_uncommitted(record.offset))
            .count();
        let is_ahead = |record: &&Record| {
            record.offset >= plan.scan_from && plan.sieve.keeps(record.slot, record.offset)
        };
        let ahead = self.records.iter().filter(is_ahead);
        match ahead.take(size.saturating_sub(held)).last() {
            Some(last) => Portion::Until(last.offset + 1),
            None if held > 0 => Portion::Nothing,
            None => Portion::All,
        }
    }
}
