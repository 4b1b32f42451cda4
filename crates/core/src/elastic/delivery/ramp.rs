//! The size of the responses on one connection, from the time between its fetches.
//!
//! An application with a cost for each poll would look slow whatever it gets. So the first two responses have one record
//! of each partition and three, which tells that cost from the cost of a record. Later ones have the records of
//! [`HANDED_OUT_AHEAD_MS`], or enough to make the cost of a poll a small part.

use crate::cursor::SliceOffset;
use crate::limits::HANDED_OUT_AHEAD_MS;

/// Fewer records of a partition are not worth sharing.
const AVAILABLE_MIN: u64 = 4;

/// A client that may have so many records has no limit.
const LIMIT_MAX: u64 = 4_096;

/// The records of a response take at least so many times the cost of a poll.
const POLL_COST_FACTOR: u64 = 14;

/// A smaller cost of a poll is the network's, in microseconds.
const POLL_COST_US_MIN: u64 = 20_000;

/// A large backlog in an unsplit partition begins with so many responses whose records take twice the cost of a poll.
/// Their commits show the member's speed, and a split need not wait for a long poll.
const OPENING_RESPONSES: u64 = 3;

/// A first poll may be slower than the next by one of so many parts.
const WARM_UP_PARTS: u64 = 6;

/// The costs are trusted for responses of up to so many times the records of one that was timed.
const GROWTH_MAX: u64 = 10;

/// The costs are measured again after so many short responses, since the time of one poll can mislead.
const MEASURE_AFTER: u64 = 16;

/// One look at one partition of a Fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fetch {
    pub(super) at: SliceOffset,
    /// When the request arrived, in monotonic milliseconds, and how long it waits for records.
    pub(super) arrived_ms: u64,
    pub(super) wait_ms: u64,
    /// The records of the log from there on.
    pub(super) available: u64,
    /// In a slice: the records of the response before it.
    pub(super) delivered: Option<u64>,
    /// Whether the client sends requests only when its application polls.
    pub(super) is_in_poll: bool,
}

/// What a new Fetch shows of the client's work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timed {
    /// The response that it has got through.
    pub(super) poll: Poll,
    /// A client that polls fewer records than it fetches may have worked on the next response instead. These are the
    /// records of the smaller one.
    pub(super) least_records: u64,
    /// Whether it had work all that time, and whether its application has evidently waited for records.
    pub(super) was_busy: bool,
    pub(super) has_waited: bool,
    /// Whether that left records behind, and was as large as the application needs.
    pub(super) is_full: bool,
    /// Whether it was short only to measure the costs.
    pub(super) is_trial: bool,
    /// The milliseconds that a poll may cost beyond its records.
    pub(super) poll_ms: u64,
}

/// The records of a response, and the milliseconds that the client took for them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Poll {
    pub(super) records: u64,
    pub(super) ms: u64,
}

/// What a poll costs beyond its records, and what a record costs, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Costs {
    poll_us: u64,
    record_us: u64,
    /// The larger response was the faster one, so a record may cost nothing.
    is_warm_up: bool,
}

impl Costs {
    /// Tells the costs apart by a small response and one of at least twice its size.
    fn of(small: Poll, large: Poll) -> Self {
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

    /// Returns the fewest records that are worth a poll. That holds when the whole application slows down, too.
    fn least_records(self) -> u64 {
        match self.poll_us < POLL_COST_US_MIN {
            true => 0,
            false => self.poll_us.saturating_mul(POLL_COST_FACTOR) / self.record_us.max(1),
        }
    }

    /// Returns whether records that vary could have given these costs by chance.
    fn may_be_chance(self) -> bool {
        self.poll_us < self.record_us.saturating_mul(POLL_COST_FACTOR)
    }
}

/// How far the costs are measured.
#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Unknown,
    /// A small response was timed. One of twice its size is needed.
    OneSize(Poll),
    /// They are measured again after so many more short responses.
    Known(u64),
}

/// One response with all its partitions.
#[derive(Clone, Copy, Debug, Default)]
struct Response {
    /// Its records: at most so many until the next Fetch shows them.
    records: u64,
    /// The partitions that were limited, and the limit of each if it was a trial.
    limited: u64,
    trial: Option<u64>,
}

/// What a connection has last fetched of one partition.
#[derive(Debug, Default)]
pub(in crate::elastic) struct RampPart {
    at: Option<SliceOffset>,
    /// The most records that it got, and [`Ramp::looks`] then.
    records_max: u64,
    look: u64,
}

/// The limit of one connection. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Ramp {
    /// When the latest request arrived, and when it was last looked at.
    arrived_ms: u64,
    answered_ms: u64,
    /// Counts the looks at all requests.
    looks: u64,
    /// The response to that request, and the one before it, which the client works on.
    next: Response,
    in_work: Response,
    /// The latest response that was timed, and whether the client has waited for records since.
    timed: Poll,
    has_waited: bool,
    /// The records that the client gets through in [`HANDED_OUT_AHEAD_MS`].
    records: u64,
    stage: Stage,
    costs: Costs,
    /// The small response of the latest measurement, and the most records in a response since then.
    small: Option<Poll>,
    most_records: u64,
    polls_since_measuring: u64,
    /// The responses in a row that have left records behind, without those that measured the costs.
    short_responses: u64,
}

impl Ramp {
    /// Returns the limit for one partition of a Fetch. A new request also shows how the client gets on.
    pub(super) fn limit(
        &mut self,
        part: &mut RampPart,
        fetch: Fetch,
        now_ms: u64,
    ) -> (Option<u64>, Option<Timed>) {
        let before = part.at.replace(fetch.at).filter(|before| *before != fetch.at);
        let is_again = part.look == self.looks;
        let is_new = fetch.arrived_ms != self.arrived_ms || (is_again && before.is_some());
        let has_moved = before.is_some_and(|before| before.slice() != fetch.at.slice() || before > fetch.at);
        if has_moved && is_new {
            // The time since the last Fetch went into an assignment or a seek.
            self.in_work.records = 0;
        }
        let timed = is_new.then(|| self.begin_request(fetch)).flatten();
        if is_new || is_again {
            (self.looks, self.next) = (self.looks + 1, Response::default());
        }
        if let Some(before) = before.filter(|_| !has_moved) {
            let offsets = fetch.at.offset().abs_diff(before.offset());
            self.in_work.records += offsets.min(fetch.delivered.unwrap_or(part.records_max));
        }
        let (records, is_trial) = self.partition_limit(fetch);
        let limit = Some(records)
            .filter(|records| fetch.available >= AVAILABLE_MIN && *records < fetch.available.min(LIMIT_MAX));
        (part.records_max, part.look, self.answered_ms) =
            (limit.unwrap_or(fetch.available), self.looks, now_ms);
        self.next.records = self.next.records.saturating_add(part.records_max);
        if limit.is_some() {
            self.next.limited += 1;
            self.next.trial = is_trial.then_some(records);
        }
        (limit, timed)
    }

    /// Clients fetch one response ahead, so a Fetch shows only that the response before the last is processed.
    fn begin_request(&mut self, fetch: Fetch) -> Option<Timed> {
        let arrived_ms = fetch.arrived_ms;
        let done = std::mem::replace(
            &mut self.in_work,
            Response {
                records: 0,
                ..self.next
            },
        );
        self.short_responses = match self.stage {
            _ if self.next.limited == 0 => 0,
            Stage::Known(_) => self.short_responses.saturating_add(1),
            Stage::Unknown | Stage::OneSize(_) => self.short_responses,
        };
        let poll = Poll {
            records: done.records,
            ms: arrived_ms
                .saturating_sub(std::mem::replace(&mut self.arrived_ms, arrived_ms))
                .max(1),
        };
        if poll.records == 0 {
            return None;
        }
        let was_busy = arrived_ms.saturating_sub(self.answered_ms) >= poll.ms / 8;
        self.has_waited = !was_busy;
        if was_busy {
            self.time(poll, done.limited > 0);
        } else {
            // The client may have waited for records, so it is at least this fast.
            self.records = self
                .records
                .max(poll.records.saturating_mul(HANDED_OUT_AHEAD_MS) / poll.ms);
        }
        let poll_ms = match self.stage {
            Stage::OneSize(small) if self.small.is_none() => small.ms,
            _ => self.costs.poll_us / 1_000,
        };
        Some(Timed {
            poll,
            least_records: poll.records.min(self.next.records),
            was_busy,
            has_waited: !was_busy && fetch.is_in_poll,
            is_full: was_busy && done.limited > 0,
            is_trial: done.trial.is_some(),
            poll_ms,
        })
    }

    fn time(&mut self, poll: Poll, is_short: bool) {
        // With one poll alone, the sizes would swing for a client that does not fetch ahead.
        let before = std::mem::replace(&mut self.timed, poll);
        let records = poll.records.saturating_add(before.records);
        self.records = records.saturating_mul(HANDED_OUT_AHEAD_MS) / poll.ms.saturating_add(before.ms);
        self.stage = match self.stage {
            Stage::OneSize(small) if poll.records / 2 >= small.records => self.measure(small, poll),
            Stage::Unknown | Stage::OneSize(_) => Stage::OneSize(poll),
            Stage::Known(0) if is_short => Stage::Unknown,
            Stage::Known(left) => self.check(poll, left.saturating_sub(u64::from(is_short))),
        };
    }

    fn measure(&mut self, small: Poll, large: Poll) -> Stage {
        let earlier = self.small.replace(small);
        (self.costs, self.most_records) = (Costs::of(small, large), large.records);
        self.polls_since_measuring = 0;
        // No poll is faster than its cost, and one small response may have had a slow record.
        if let Some(earlier) = earlier.filter(|_| self.costs.may_be_chance()) {
            self.costs.poll_us = self.costs.poll_us.min(earlier.ms.saturating_mul(1_000));
        }
        let (least, is_doubtful) = (
            self.costs.least_records(),
            earlier.is_none() && self.costs.may_be_chance(),
        );
        Stage::Known(match () {
            // It makes polls long, so it is checked soon.
            () if is_doubtful && least > self.records => 0,
            // A cost of a poll that was missed would waste most of each.
            () if least == 0 && large.records <= AVAILABLE_MIN => MEASURE_AFTER / 4,
            () => MEASURE_AFTER,
        })
    }

    /// Compares a poll with the costs. They are measured again after `left` more short responses.
    fn check(&mut self, poll: Poll, left: u64) -> Stage {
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

    /// Returns the most records for one partition, and whether that is a trial.
    fn partition_limit(&self, fetch: Fetch) -> (u64, bool) {
        let share = |records: u64| match self.next.records / 2 >= records {
            _ if records >= LIMIT_MAX => records,
            true => 1,
            false => records.div_ceil(self.in_work.limited.max(1)),
        };
        // Far beyond the sizes that were timed, the cost of a record may be too low.
        let least = self.costs.least_records();
        let untimed = if self.costs.may_be_chance() { 0 } else { least / 2 };
        let is_opening = fetch.at.slice().is_none()
            && !self.costs.is_warm_up
            && self.short_responses < OPENING_RESPONSES
            && fetch.available / 4 >= least;
        let least = match is_opening {
            true => least / (POLL_COST_FACTOR / 2),
            false => least,
        };
        let least = least.min(self.most_records.saturating_mul(GROWTH_MAX).max(untimed));
        let usual = share(self.records.max(least).max(1));
        match (self.stage, self.in_work.trial) {
            (Stage::Known(_), _) => (usual, false),
            (Stage::Unknown, Some(1)) => (3, true),
            (Stage::Unknown, _) => (1, true),
            // The client is busy for longer than this Fetch waits, and its next one shows both costs.
            (Stage::OneSize(small), Some(2..))
                if fetch.is_in_poll && small.ms > fetch.wait_ms && !self.has_waited =>
            {
                (0, true)
            }
            // That was still a response of the usual size.
            (Stage::OneSize(timed), Some(1)) if timed.records > self.in_work.records => (usual.max(3), true),
            (Stage::OneSize(_), Some(records @ 2..)) => (usual.max(records), true),
            (Stage::OneSize(small), _) => (usual.max(share(small.records.saturating_mul(3))), true),
        }
    }
}

#[cfg(test)]
#[path = "ramp_test.rs"]
mod tests;
