//! What a poll and a record cost the client on one connection, from the time between its fetches.
//!
//! This is not the member's speed. librdkafka fetches in the background far faster than its application works,
//! and must get large responses all the same. A batch listener pays for each poll, which commits cannot tell
//! from slow records.

use std::collections::VecDeque;

use super::speed::Period;
use crate::limits::HANDED_OUT_AHEAD_MS;

/// Fewer records of a partition are not worth sharing.
pub(in crate::elastic) const AVAILABLE_MIN: u64 = 4;

/// The records of a response take at least so many times the cost of a poll.
pub(in crate::elastic) const POLL_COST_FACTOR: u64 = 14;

/// A smaller cost of a poll is the network's, in microseconds.
const POLL_COST_US_MIN: u64 = 20_000;

/// A first poll may be slower than the next by one of so many parts.
const WARM_UP_PARTS: u64 = 6;

/// The costs are measured again after so many short responses, since the time of one poll can mislead.
const MEASURE_AFTER: u64 = 16;

/// A measurement must agree with so many responses before it.
const RECENT_POLLS: usize = 10;

/// If the cost of a poll is only suspected, a full response takes so many times as long as a small one, and at most
/// so many milliseconds.
const FULL_FACTOR: u64 = 8;
const FULL_MS_MAX: u64 = 20_000;

/// What a new Fetch shows of the client's work.
#[derive(Clone, Copy, Debug)]
pub(in crate::elastic) struct Timed {
    /// The response that it has got through.
    pub(in crate::elastic) poll: Period,
    /// A client that polls fewer records than it fetches may have worked on the next response instead. These are the
    /// records of the smaller one.
    pub(in crate::elastic) least_records: u64,
    /// Whether it had work all that time, and whether its application has evidently waited for records.
    pub(in crate::elastic) was_busy: bool,
    pub(in crate::elastic) has_waited: bool,
    /// Whether that left records behind, and was as large as the application needs.
    pub(in crate::elastic) is_full: bool,
    /// Whether the time is the application's, and is that of two responses in a row. A client that fetches in the
    /// background takes any number of responses at once while its buffer has room.
    pub(in crate::elastic) is_confirmed: bool,
    /// Whether it was short only to measure the costs.
    pub(in crate::elastic) is_trial: bool,
    /// The milliseconds that a poll may cost beyond its records.
    pub(in crate::elastic) poll_cost_ms: u64,
    /// The costs, if they are those of the application, and need no second look.
    pub(in crate::elastic) costs: Option<Costs>,
}

/// What a poll costs beyond its records, and what a record costs, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct Costs {
    pub(in crate::elastic) poll_us: u64,
    pub(in crate::elastic) record_us: u64,
    /// The larger response was the faster one, so a record may cost nothing.
    pub(in crate::elastic) is_warm_up: bool,
}

impl Costs {
    /// Tells the costs apart by a small response and one of at least twice its size.
    fn of(small: Period, large: Period) -> Self {
        // Times that differ at all may be those of records that vary. But an application's first poll is often a little slower.
        let difference_ms = large.ms.abs_diff(small.ms);
        let is_warm_up = large.ms < small.ms && difference_ms <= small.ms / WARM_UP_PARTS;
        let records_us = difference_ms.saturating_mul(1_000) / if is_warm_up { WARM_UP_PARTS } else { 1 };
        let record_us = records_us / (large.records - small.records);
        let least_us = large.ms.min(small.ms).saturating_mul(1_000);
        Self {
            poll_us: least_us.saturating_sub(small.records.saturating_mul(record_us)),
            record_us,
            is_warm_up,
        }
    }

    /// Corrects the costs by further polls: none is faster than its cost, and the rest of their time is the records'.
    fn fit(&mut self, polls: &VecDeque<Period>) {
        let times_us = || polls.iter().map(|poll| poll.ms.saturating_mul(1_000));
        self.poll_us = times_us().fold(self.poll_us, u64::min);
        let records_us = times_us()
            .map(|us| us - self.poll_us)
            .fold(0, u64::saturating_add);
        let records = polls.iter().map(|poll| poll.records).fold(0, u64::saturating_add);
        self.record_us = self.record_us.max(records_us / records.max(1));
    }

    /// Returns the fewest records that are worth a poll. That holds when the whole application slows down, too.
    pub(in crate::elastic) fn least_records(self) -> u64 {
        match self.poll_us < POLL_COST_US_MIN {
            true => 0,
            false => self.poll_us.saturating_mul(POLL_COST_FACTOR) / self.record_us.max(1),
        }
    }

    /// Returns the records that take so many milliseconds, and half the cost of a poll.
    pub(in crate::elastic) fn records_in(self, ms: u64) -> u64 {
        ms.saturating_mul(1_000).saturating_add(self.poll_us / 2) / self.record_us.max(1)
    }

    /// Returns whether records that vary could have given these costs by chance.
    fn may_be_chance(self) -> bool {
        self.poll_us < self.record_us.saturating_mul(POLL_COST_FACTOR)
    }
}

/// How far the costs are measured.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) enum Stage {
    #[default]
    Unknown,
    /// A small response was timed. One of twice its size is needed.
    OneSize(Period),
    /// They are measured again after so many more short responses.
    Known(u64),
}

/// The timing of one connection's responses.
#[derive(Debug, Default)]
pub(in crate::elastic) struct PollTimer {
    /// The latest responses that were timed, oldest first.
    recent: VecDeque<Period>,
    records: u64,
    stage: Stage,
    costs: Costs,
    /// The small response of the latest measurement.
    small: Option<Period>,
    /// The most records in a response since the costs were measured, and in any that was timed.
    most_records: u64,
    largest: u64,
    polls_since_measuring: u64,
}

impl PollTimer {
    pub(in crate::elastic) fn stage(&self) -> Stage {
        self.stage
    }

    pub(in crate::elastic) fn costs(&self) -> Costs {
        self.costs
    }

    /// Returns the records that the client gets through in [`HANDED_OUT_AHEAD_MS`].
    pub(in crate::elastic) fn records(&self) -> u64 {
        self.records
    }

    /// Returns the sum of the latest three responses, and their number.
    fn latest(&self) -> (Period, u64) {
        let latest = self.recent.iter().rev().take(3);
        (
            latest.clone().copied().fold(Period::default(), Period::plus),
            latest.len() as u64,
        )
    }

    /// Returns the records that take so many milliseconds, by the costs and by the latest responses.
    pub(in crate::elastic) fn records_in(&self, ms: u64) -> u64 {
        let (latest, polls) = self.latest();
        let records_us = latest
            .ms
            .saturating_mul(1_000)
            .saturating_sub(self.costs.poll_us.saturating_mul(polls));
        let record_us = self.costs.record_us.max(records_us / latest.records.max(1));
        Costs {
            record_us,
            ..self.costs
        }
        .records_in(ms)
    }

    /// Returns the records of a response in which the cost of a poll is a small part, whatever it is. Two polls cannot
    /// tell it from slow records that vary, but it is no more than the time of the smaller one.
    pub(in crate::elastic) fn full_records(&self) -> u64 {
        let ms = self.small.map_or(0, |small| small.ms.saturating_mul(FULL_FACTOR));
        self.latest()
            .0
            .speed()
            .map_or(0, |speed| speed.records_in(ms.min(FULL_MS_MAX)))
    }

    /// Returns the most records in a response that the client has got through.
    pub(in crate::elastic) fn largest(&self) -> u64 {
        self.largest
    }

    /// Returns the milliseconds that a poll may cost beyond its records.
    pub(in crate::elastic) fn poll_cost_ms(&self) -> u64 {
        match self.stage {
            Stage::OneSize(small) if self.small.is_none() => small.ms,
            _ => self.costs.poll_us / 1_000,
        }
    }

    /// Notes a response after which the client may have waited for records, so it is at least this fast.
    pub(in crate::elastic) fn waited(&mut self, poll: Period) {
        self.largest = self.largest.max(poll.records);
        self.records = self
            .records
            .max(poll.records.saturating_mul(HANDED_OUT_AHEAD_MS) / poll.ms);
    }

    /// Notes a response that has kept the client busy. `is_short` says whether it left records behind.
    pub(in crate::elastic) fn time(&mut self, poll: Period, is_short: bool) {
        self.largest = self.largest.max(poll.records);
        // With one poll alone, the sizes would swing for a client that does not fetch ahead.
        let before = self.recent.back().copied().unwrap_or_default();
        // The whole application has slowed down.
        if self.recent.iter().all(|earlier| {
            poll.ms / 3 > earlier.ms && poll.records / 2 <= earlier.records.max(before.records)
        }) {
            self.recent.clear();
        }
        if self.recent.len() == RECENT_POLLS {
            self.recent.pop_front();
        }
        self.recent.push_back(poll);
        let records = poll.records.saturating_add(before.records);
        self.records = records.saturating_mul(HANDED_OUT_AHEAD_MS) / poll.ms.saturating_add(before.ms);
        self.stage = match self.stage {
            Stage::OneSize(small) if poll.records / 2 >= small.records => self.measure(small, poll),
            Stage::Unknown | Stage::OneSize(_) => Stage::OneSize(poll),
            Stage::Known(0) if is_short => Stage::Unknown,
            Stage::Known(left) => self.check(poll, left.saturating_sub(u64::from(is_short))),
        };
    }

    /// Notes a short response whose time the broker may have set, with that time if the client was busy for most of it.
    /// The costs are measured again all the same, since their error may be why the broker paces the fetches.
    pub(in crate::elastic) fn time_paced(&mut self, poll: Option<Period>) {
        let is_rough = self.most_records <= AVAILABLE_MIN;
        match (self.stage, poll) {
            // The few polls so far may have a slow record, which would mislead the next measurement too.
            (Stage::Known(0), _) if is_rough => {
                self.recent.clear();
                self.stage = Stage::Unknown;
            }
            (Stage::Known(left), _) if is_rough => self.stage = Stage::Known(left - 1),
            (_, Some(poll)) => self.time(poll, true),
            (_, None) => {}
        }
    }

    /// Begins a measurement again that is under way, since its responses cannot be timed.
    pub(in crate::elastic) fn restart_measurement(&mut self) {
        if let Stage::OneSize(_) = self.stage {
            self.stage = Stage::Unknown;
        }
    }

    fn measure(&mut self, small: Period, large: Period) -> Stage {
        let earlier = self.small.replace(small);
        (self.costs, self.most_records) = (Costs::of(small, large), large.records);
        self.polls_since_measuring = 0;
        if self.recent.len() > 2 {
            self.costs.fit(&self.recent);
        }
        let least = self.costs.least_records();
        let is_doubtful = earlier.is_none() && self.costs.may_be_chance();
        Stage::Known(match () {
            // It makes polls long, so it is checked soon.
            () if is_doubtful && least > self.records => 0,
            // A cost of a poll that was missed would waste most of each.
            () if least == 0 && large.records <= AVAILABLE_MIN => MEASURE_AFTER / 4,
            () => MEASURE_AFTER,
        })
    }

    /// Compares a poll with the costs. They are measured again after `left` more short responses.
    fn check(&mut self, poll: Period, left: u64) -> Stage {
        let Costs {
            poll_us, record_us, ..
        } = self.costs;
        let expected_ms = poll.records.saturating_mul(record_us).saturating_add(poll_us) / 1_000;
        let is_larger = poll.records / 2 > self.most_records;
        // Directly after a measurement, it is more likely that the cost of a record was wrong.
        let has_slowed = poll.ms / 3 > expected_ms.max(HANDED_OUT_AHEAD_MS / 2)
            && !(is_larger && self.polls_since_measuring < 2);
        self.polls_since_measuring += 1;
        let is_doubtful = self.costs.may_be_chance() || self.costs.least_records() == 0;
        // No poll is faster than its cost.
        if (has_slowed && is_doubtful) || poll.ms.saturating_mul(2_000) < poll_us {
            (self.costs, self.small) = Default::default();
            return Stage::Unknown;
        }
        if is_larger && !has_slowed {
            let was_chance = self.costs.may_be_chance();
            let records_us = poll.ms.saturating_mul(1_000).saturating_sub(poll_us);
            (self.costs.record_us, self.most_records) =
                (record_us.max(records_us / poll.records), poll.records);
            if self.costs.may_be_chance() && !was_chance {
                return Stage::Known(0);
            }
        }
        Stage::Known(left)
    }
}
