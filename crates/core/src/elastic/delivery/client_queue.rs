//! An estimate of the records that wait in one member's client, and how many more of each slice it may get.
//!
//! The broker sees what it delivers and what is committed. Between two commits it takes the member to work at a
//! *rate*, and keeps its queue at the work of [`QUEUED_AHEAD_MS`]. Each commit replaces the estimate by the count.
//!
//! A member cannot be faster than it is offered records, so its commits alone would never raise the rate. And the
//! limit itself may be what slows it down. So each period between commits is read in one of three ways:
//!
//! | the member has | so |
//! |---|---|
//! | less left than was queued for it | It is faster. The rate rises beyond what it has shown |
//! | committed later than before, or less again and again | It needs more records at once, for a batch or for calls that overlap. The queue grows, to about one commit interval |
//! | worked on steadily | Its commits give the rate, and a queue that has grown shrinks |
//!
//! All moments are monotonic milliseconds, and all rates are records a second.

use std::collections::BTreeMap;

use crate::group::model::TopicPartition;
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_RECORDS_MAX, MEASURED_OVER_MS_MIN, QUEUED_AHEAD_MS,
};

/// The least length of a period, unless the member has run out of records.
const PERIOD_MS_MIN: u64 = 2_000;

/// A queue is filled up when this part of it is left.
const REFILL_AT: f64 = 0.75;

/// A rate has fallen if it is lower by this part, or by up to twice as much if it was measured on few records.
const FALL_MIN: f64 = 0.15;

/// A commit is late after so many times the usual wait.
const LATE_FACTOR: f64 = 1.25;

/// A queue that has grown keeps this part of its length after each steady period.
const SHRINK_FACTOR: f64 = 0.75;

/// The rate rises by this factor at a commit that leaves nothing, and by up to that one after several in a row.
const GROWTH_MIN: f64 = 1.5;
const GROWTH_MAX: f64 = 4.0;

/// A member that has run out of records twice in a row gets the rest of its backlog at once, if that is at most so
/// many times what it has just committed. Finding its rate would take longer, as after its database has recovered.
const REST_FACTOR: f64 = 12.0;

/// While the rate is a guess, it doubles in each such time by which a commit is late.
const DOUBLING_MS: f64 = 1_000.0;

/// A member that has lacked time for its slices gets them no faster than expected for so many milliseconds.
pub(super) const LACK_MS: u64 = 60_000;

/// No rate is higher, so that it stays a number however often it doubles.
const RATE_MAX: f64 = 100.0 * HANDED_OUT_RECORDS_MAX as f64;

/// What is expected of a member before its commits have shown more.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expectation {
    pub(super) rate: f64,
    /// Whether no member of the group has been measured with a backlog.
    pub(super) is_guess: bool,
    /// The member's commit interval.
    pub(super) interval_ms: u64,
    /// The records in each commit of a group that commits by count or in full batches; else 0.
    pub(super) batch_records: u64,
}

impl Expectation {
    /// Returns the milliseconds of work to queue at first: a batch, unless the default timer could explain its commits.
    fn ahead_ms(self) -> f64 {
        let batch_ms = self.batch_records as f64 * 1e3 / self.rate;
        if !self.is_guess && batch_ms > COMMIT_INTERVAL_ASSUMED_MS as f64 * LATE_FACTOR {
            batch_ms / REFILL_AT
        } else {
            QUEUED_AHEAD_MS as f64
        }
    }
}

/// One slice as a Fetch finds it.
#[derive(Clone, Copy, Debug)]
pub(super) struct SliceDemand {
    pub(super) tp: TopicPartition,
    pub(super) uncommitted: u64,
    /// About so many of its records are in the log and not delivered.
    pub(super) undelivered: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct QueuedSlice {
    uncommitted: f64,
    /// Those of them that are probably processed.
    processed: f64,
    undelivered: f64,
    /// Whether the latest commit has covered some of its records.
    has_advanced: bool,
}

impl QueuedSlice {
    fn queued(&self) -> f64 {
        self.uncommitted - self.processed
    }

    fn wanted(&self) -> f64 {
        self.queued() + self.undelivered
    }

    fn is_limited(&self, level: f64) -> bool {
        self.undelivered > 0.0 && self.wanted() > level
    }
}

/// The time since the commit that last set the rate.
#[derive(Clone, Copy, Debug)]
struct Sample {
    since_ms: u64,
    /// The latest commit since then, and the records of all.
    committed_ms: Option<u64>,
    records: u64,
    /// Whether the member has had a backlog all the time, so that its commits show what it can do.
    is_complete: bool,
}

impl Sample {
    fn new(since_ms: u64, is_complete: bool) -> Self {
        Self {
            since_ms,
            committed_ms: None,
            records: 0,
            is_complete,
        }
    }
}

/// The queue of one member.
#[derive(Debug)]
pub(super) struct ClientQueue {
    rate: f64,
    is_guess: bool,
    /// The milliseconds of work that are queued.
    ahead_ms: f64,
    /// The milliseconds that are added to that for the way in which the client polls.
    extra_ms: f64,
    /// What `ahead_ms` was before this period, if it has shrunk. It grows back if the member becomes slower by that.
    shrunk_from_ms: Option<f64>,
    /// The records that may be queued beyond that in this period: see [`REST_FACTOR`].
    rest: f64,
    /// The most records of one slice that are queued. Slices with fewer leave their part to the others.
    level: f64,
    slices: BTreeMap<TopicPartition, QueuedSlice>,
    updated_ms: u64,
    /// `None` until the next Fetch.
    sample: Option<Sample>,
    /// The longest period so far, and at least the default commit interval.
    usual_ms: u64,
    /// The first of the rates that have each been lower than the one before.
    falling_from: Option<f64>,
    /// The factor of the next rise.
    growth: f64,
    /// See [`Self::lacks_time`].
    lacks_time_until_ms: u64,
}

/// Returns the most that each of the `demands` gets if they share `total` equally, as far as they need it.
fn fair_level(total: f64, demands: impl Iterator<Item = f64>) -> f64 {
    let mut demands = Vec::from_iter(demands);
    demands.sort_by(f64::total_cmp);
    let mut left = total;
    for (served, demand) in demands.iter().enumerate() {
        let part = left / (demands.len() - served) as f64;
        if *demand > part {
            return part;
        }
        left -= demand;
    }
    total
}

impl ClientQueue {
    pub(super) fn new(now_ms: u64, expected: Expectation) -> Self {
        Self {
            rate: expected.rate,
            is_guess: expected.is_guess,
            ahead_ms: expected.ahead_ms(),
            extra_ms: 0.0,
            rest: 0.0,
            shrunk_from_ms: None,
            level: 0.0,
            slices: BTreeMap::new(),
            updated_ms: now_ms,
            sample: None,
            usual_ms: expected.interval_ms.max(COMMIT_INTERVAL_ASSUMED_MS),
            falling_from: None,
            growth: GROWTH_MIN,
            lacks_time_until_ms: 0,
        }
    }

    /// Notes a commit that lowered the uncommitted records of a slice from `before` to `after`. Returns whether the
    /// member has run out of them while more were kept from it.
    pub(super) fn committed(&mut self, now_ms: u64, tp: TopicPartition, before: u64, after: u64) -> bool {
        self.drain(now_ms);
        let Some((slice, sample)) = self.slices.get_mut(&tp).zip(self.sample.as_mut()) else {
            return false;
        };
        sample.committed_ms = Some(now_ms);
        sample.records = sample.records.saturating_add(before.saturating_sub(after));
        slice.uncommitted = after as f64;
        slice.processed = 0.0;
        slice.has_advanced = true;
        after == 0 && slice.is_limited(self.level)
    }

    /// Notes that the member has got other partitions. The time of its callbacks shows no rate.
    pub(super) fn interrupted(&mut self) {
        self.sample = None;
        self.falling_from = None;
    }

    /// Notes that the member is late in another partition. Its slices then run dry because they come in clumps, or are
    /// withheld, which does not show that it is faster.
    pub(super) fn lacks_time(&mut self, now_ms: u64) {
        self.interrupted();
        self.lacks_time_until_ms = now_ms + LACK_MS;
    }

    /// Lengthens or shortens the queue by so many milliseconds of work, for the way in which its client polls.
    pub(super) fn set_extra_ms(&mut self, extra_ms: f64) {
        self.extra_ms = extra_ms;
    }

    /// Forgets the slices of the partitions that `keeps` does not pick.
    pub(super) fn retain(&mut self, keeps: impl Fn(TopicPartition) -> bool) {
        self.slices.retain(|tp, _| keeps(*tp));
    }

    /// Notes the slices of a Fetch. `expected` is called when a backlog begins, since the rate may be from long ago.
    pub(super) fn fetched(
        &mut self,
        now_ms: u64,
        demands: impl Iterator<Item = SliceDemand>,
        expected: impl Fn() -> Expectation,
    ) {
        self.drain(now_ms);
        self.end_period();
        if now_ms < self.lacks_time_until_ms {
            let expected = expected();
            self.rate = self.rate.min(expected.rate);
            self.ahead_ms = self.ahead_ms.min(expected.ahead_ms());
            self.rest = 0.0;
        }
        let was_idle = !self.slices.is_empty() && !self.is_limited();
        for demand in demands {
            let slice = self.slices.entry(demand.tp).or_default();
            slice.uncommitted = demand.uncommitted as f64;
            slice.processed = slice.processed.min(slice.uncommitted);
            slice.undelivered = demand.undelivered;
        }
        self.set_level(now_ms);
        if was_idle && self.is_limited() {
            let expected = expected();
            self.rate = self.rate.max(expected.rate);
            self.is_guess &= expected.is_guess;
            self.set_level(now_ms);
        }
        let is_empty = self.slices.values().all(|slice| slice.uncommitted == 0.0);
        let is_limited = self.is_limited();
        if was_idle && is_empty {
            self.sample = None;
        }
        self.sample
            .get_or_insert(Sample::new(now_ms, is_empty))
            .is_complete &= is_limited;
    }

    /// Returns how many more records of a slice the member may get now. An empty queue always gets one.
    pub(super) fn room(&self, tp: TopicPartition) -> u64 {
        let slice = self.slices.get(&tp).copied().unwrap_or_default();
        if slice.is_limited(self.level) && slice.queued() > self.level * REFILL_AT {
            return 0;
        }
        (self.level - slice.queued() + 1.0) as u64
    }

    fn is_limited(&self) -> bool {
        self.slices.values().any(|slice| slice.is_limited(self.level))
    }

    /// Returns the rate at which the queue is taken to drain. Without a commit a guess has to rise by itself,
    /// since the member may be collecting records for one.
    fn rate_at(&self, now_ms: u64) -> f64 {
        let silent = self.sample.filter(|_| self.is_guess && self.is_limited());
        let silent_ms = silent.map_or(0, |sample| {
            now_ms.saturating_sub(sample.committed_ms.unwrap_or(sample.since_ms))
        });
        let late_ms = (silent_ms as f64 - COMMIT_INTERVAL_ASSUMED_MS as f64 * LATE_FACTOR).max(0.0);
        (self.rate * (late_ms / DOUBLING_MS).exp2()).min(RATE_MAX)
    }

    fn set_level(&mut self, now_ms: u64) {
        let total = self.rate_at(now_ms) * (self.ahead_ms + self.extra_ms) / 1e3 + self.rest;
        self.level = fair_level(total, self.slices.values().map(QueuedSlice::wanted));
    }

    fn drain(&mut self, now_ms: u64) {
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.updated_ms, now_ms));
        if passed_ms == 0 {
            return;
        }
        let records = self.rate_at(now_ms) * passed_ms as f64 / 1e3;
        let each = fair_level(records, self.slices.values().map(QueuedSlice::queued));
        for slice in self.slices.values_mut() {
            slice.processed = (slice.processed + each).min(slice.uncommitted);
        }
    }

    /// Returns by which part the latest commit has left less than was queued of the slices with a backlog.
    fn take_shortfall(&mut self) -> f64 {
        let mut left = 0.0;
        let mut least = 0.0;
        for slice in self.slices.values_mut() {
            if std::mem::take(&mut slice.has_advanced) && slice.is_limited(self.level) {
                left += slice.uncommitted;
                // A Fetch may be late, and the record in work may count as committed.
                least += self.level * REFILL_AT * REFILL_AT;
            }
        }
        // Another limit has kept the queue short, so its end says nothing of the rate.
        let had = left + self.sample.map_or(0.0, |sample| sample.records as f64);
        if left < least && had >= least {
            1.0 - left / least
        } else {
            0.0
        }
    }

    /// Learns from the commits since the last Fetch, if they end a period.
    fn end_period(&mut self) {
        let shortfall = self.take_shortfall();
        let Some((sample, end_ms)) = self.sample.and_then(|it| Some((it, it.committed_ms?))) else {
            return;
        };
        let length_ms = end_ms.saturating_sub(sample.since_ms);
        let has_run_dry = shortfall >= 1.0;
        if length_ms < PERIOD_MS_MIN && !has_run_dry {
            return;
        }
        self.sample = Some(Sample::new(end_ms, true));
        let shown = sample.records as f64 * 1e3 / length_ms.max(MEASURED_OVER_MS_MIN) as f64;
        let rest: f64 = self.slices.values().map(|slice| slice.undelivered).sum();
        let is_short = rest <= sample.records as f64 * REST_FACTOR;
        let is_dry_again = has_run_dry && self.growth > GROWTH_MIN;
        // A member that commits often shows its rate soon enough.
        let gets_rest = is_dry_again && is_short && length_ms >= PERIOD_MS_MIN;
        self.rest = if gets_rest { rest } else { 0.0 };
        if has_run_dry {
            self.ran_dry(shown, sample.is_complete);
        } else if sample.is_complete {
            self.measured(shown, length_ms, sample.records);
            self.rate *= 1.0 + shortfall * shortfall * (GROWTH_MIN - 1.0);
        }
        self.usual_ms = self.usual_ms.max(length_ms);
    }

    fn ran_dry(&mut self, shown: f64, is_complete: bool) {
        // A short period, or one with few records, says only that the member has time for more.
        let least = if is_complete {
            shown.max(self.rate / 2.0)
        } else {
            self.rate
        };
        self.rate = (least * self.growth).min(RATE_MAX);
        self.growth = (self.growth * 2.0).min(GROWTH_MAX);
        self.falling_from = None;
    }

    fn measured(&mut self, shown: f64, length_ms: u64, records: u64) {
        self.growth = GROWTH_MIN;
        self.is_guess = false;
        let by_chance = 2.0 / (records.max(1) as f64).sqrt();
        let fall = 1.0 + by_chance.clamp(FALL_MIN, 2.0 * FALL_MIN);
        let has_fallen = shown * fall < self.rate;
        // A period may begin with a commit that came too soon to end it.
        let is_late = length_ms as f64 > self.usual_ms as f64 * LATE_FACTOR + PERIOD_MS_MIN as f64;
        if let Some(ahead_ms) = self.shrunk_from_ms.take().filter(|_| has_fallen) {
            self.ahead_ms = ahead_ms;
            return;
        }
        if has_fallen && is_late {
            self.ahead_ms = self.ahead_ms.max(length_ms as f64);
            return;
        }
        let before = std::mem::replace(&mut self.rate, shown.max(1e3 / length_ms as f64));
        if shown * (1.0 + FALL_MIN / 8.0) >= before {
            self.falling_from = None;
            if self.ahead_ms > QUEUED_AHEAD_MS as f64 && shown < before * fall {
                self.shrunk_from_ms = Some(self.ahead_ms);
                self.ahead_ms = (self.ahead_ms * SHRINK_FACTOR).max(QUEUED_AHEAD_MS as f64);
            }
            return;
        }
        let from = *self.falling_from.get_or_insert(shown);
        if shown * fall < from {
            self.falling_from = None;
            self.rate = from;
            let most_ms = self.usual_ms.max(length_ms) as f64 * LATE_FACTOR;
            self.ahead_ms = (2.0 * self.ahead_ms).clamp(length_ms as f64, most_ms);
        }
    }
}

#[cfg(test)]
mod tests;
