//! The size of the responses on one connection, from the time between its fetches.
//!
//! An application with a cost for each poll would look slow whatever it gets. So the first two responses have one record
//! of each partition and three, which tells that cost from the cost of a record. Later ones have the records of
//! a second, or enough to make the cost of a poll a small part. [`PollTimer`] does the measuring.
//!
//! A Java consumer reads no other partition while it works on a response. If it has a quiet one, a slice gives way to that.
//! If it has none, a long backlog comes in full responses, whatever was measured.

use crate::cursor::SliceOffset;
use crate::elastic::estimator::{AVAILABLE_MIN, POLL_COST_FACTOR, Period, PollTimer, Stage, Timed};

/// A client that may have so many records has no limit.
const LIMIT_MAX: u64 = 4_096;

/// A large backlog in an unsplit partition begins with so many responses whose records take twice the cost of a poll.
/// Their commits show the member's speed, and a split need not wait for a long poll.
const OPENING_RESPONSES: u64 = 8;

/// A response has at most so many times the records of the largest one that was timed. One slow record can make
/// all others seem free.
const GROWTH_MAX: u64 = 10;

/// The most milliseconds of work in a response of a slice beside a quiet partition, however much a poll costs.
const BESIDE_QUIET_MS: u64 = 3_000;

/// A member that reads only backlogs gets its part in no fewer responses, unless a poll is known to be costly.
const RESPONSES_MIN: u64 = 20;

/// A client has up to so many responses in work or waiting, so the time of so many fetches depends on each.
const RESPONSES_AHEAD: u8 = 3;

/// One look at one partition of a Fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fetch {
    pub(super) at: SliceOffset,
    /// When the request arrived, in monotonic milliseconds, and how long it waits for records.
    pub(super) arrived_ms: u64,
    pub(super) wait_ms: u64,
    /// The records of the log from there on.
    pub(super) available: u64,
    /// The most members that share them.
    pub(super) readers: u64,
    /// In a slice: the records of the response before it.
    pub(super) delivered: Option<u64>,
    /// Whether the client sends requests only when its application polls.
    pub(super) is_in_poll: bool,
    /// Whether it sends a Fetch before it works on the response to the one before. All but kafkajs do.
    pub(super) is_ahead: bool,
    /// Whether its member also holds a partition without a backlog in which records may arrive.
    pub(super) holds_quiet_partition: bool,
    /// Whether its group has a rate limit, under which long responses would only come in bursts.
    pub(super) has_rate_limit: bool,
    /// Whether it is only timed, and gets no limit.
    pub(super) is_exempt: bool,
}

/// One response with all its partitions.
#[derive(Clone, Copy, Debug, Default)]
struct Response {
    /// Its records: at most so many until the next Fetch shows them.
    records: u64,
    /// The partitions that were limited, and the limit of each if it was a trial.
    limited: u64,
    trial: Option<u64>,
    /// Whether the client may drop it, or has not counted it in its next Fetch.
    is_uncertain: bool,
}

/// What a connection has last fetched of one partition.
#[derive(Debug, Default)]
pub(crate) struct RampPart {
    at: Option<SliceOffset>,
    /// When that request arrived, and whether the one before it had the same position.
    arrived_ms: u64,
    has_stayed: bool,
    /// The most records that it got, and [`Ramp::looks`] then.
    records_max: u64,
    look: u64,
}

/// The limit of one connection. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Ramp {
    /// When the latest request arrived, and when it was last looked at.
    arrived_ms: u64,
    answered_ms: u64,
    /// Counts the looks at all requests.
    looks: u64,
    /// The response to that request, and the one before it, which the client works on.
    next: Response,
    in_work: Response,
    /// Whether the client has waited for records since the latest response that was timed.
    has_waited: bool,
    timer: PollTimer,
    /// The responses in a row that have left records behind, without those that measured the costs.
    short_responses: u64,
    /// The coming requests whose time the broker has set.
    paced_requests: u8,
    /// The time before the latest request, if the client was busy in it.
    gap: Option<Period>,
    /// The time before the latest request of a client that does not fetch ahead. It went into the response in work.
    earlier_gap: Gap,
}

/// The time between two requests.
#[derive(Clone, Copy, Debug, Default)]
struct Gap {
    ms: u64,
    /// Whether the client had records for a good part of it, and did not only wait for the response.
    was_busy: bool,
}

impl Ramp {
    /// Returns the limit for one partition of a Fetch. A new request also shows how the client gets on.
    pub(super) fn limit(
        &mut self,
        part: &mut RampPart,
        fetch: Fetch,
        now_ms: u64,
    ) -> (Option<u64>, Option<Timed>) {
        let is_same = part.at == Some(fetch.at);
        let before = part.at.replace(fetch.at).filter(|_| !is_same);
        let is_again = part.look == self.looks;
        let is_new = fetch.arrived_ms != self.arrived_ms || (is_again && before.is_some());
        let has_moved = before.is_some_and(|before| before.slice() != fetch.at.slice() || before > fetch.at);
        if has_moved && is_new {
            // The time since the last Fetch went into an assignment or a seek.
            self.in_work.records = 0;
        }
        part.has_stayed = is_same && (part.arrived_ms != fetch.arrived_ms || part.has_stayed);
        part.arrived_ms = fetch.arrived_ms;
        let timed = is_new.then(|| self.begin_request(fetch)).flatten();
        if is_new || is_again {
            (self.looks, self.next) = (self.looks + 1, Response::default());
        }
        if let Some(before) = before.filter(|_| !has_moved) {
            let offsets = fetch.at.offset().abs_diff(before.offset());
            self.in_work.records += offsets.min(fetch.delivered.unwrap_or(part.records_max));
        }
        let (records, is_trial) = self.partition_limit(fetch);
        let limit = Some(records).filter(|records| {
            !fetch.is_exempt && fetch.available >= AVAILABLE_MIN && *records < fetch.available.min(LIMIT_MAX)
        });
        (part.records_max, part.look, self.answered_ms) =
            (limit.unwrap_or(fetch.available), self.looks, now_ms);
        self.next.records = self.next.records.saturating_add(part.records_max);
        if limit.is_some() {
            self.next.limited += 1;
            self.next.trial = is_trial.then_some(records);
        }
        (limit, timed)
    }

    /// Notes that the limit on the member's queue has delayed or shortened a response. The next fetches of a client that
    /// sends them in its polls may show that limit, so they do not count for the member's speed.
    pub(crate) fn paced_by_queue(&mut self) {
        self.paced_requests = RESPONSES_AHEAD;
    }

    /// Notes that the latest request asks for records of a partition again. Java's KIP-848 consumer at times sends two
    /// with the same position. It works on the first response and drops the second, so neither is timed. A replay after
    /// a seek or a reconnection moves on, and is timed as usual.
    pub(crate) fn repeated(&mut self, part: &RampPart) {
        if !part.has_stayed {
            return;
        }
        self.in_work.is_uncertain = true;
        self.next.is_uncertain = true;
        self.timer.restart_measurement();
    }

    /// Times the response before the last. Most clients fetch one ahead, so a Fetch shows only that this one is processed.
    fn begin_request(&mut self, fetch: Fetch) -> Option<Timed> {
        let done = std::mem::replace(
            &mut self.in_work,
            Response {
                records: 0,
                ..self.next
            },
        );
        self.short_responses = match self.timer.stage() {
            _ if self.next.limited == 0 => 0,
            Stage::Known(_) => self.short_responses.saturating_add(1),
            Stage::Unknown | Stage::OneSize(_) => self.short_responses,
        };
        let is_paced = self.paced_requests > 0 && fetch.is_in_poll;
        self.paced_requests = self.paced_requests.saturating_sub(1);
        let Gap { ms, was_busy } = self.end_gap(fetch, is_paced);
        let mut poll = Period {
            records: done.records,
            ms,
        };
        let earlier = self.gap.take().filter(|_| done.trial.is_none());
        let is_known = poll.records > 0 && !done.is_uncertain;
        // The first two sizes are always timed. Otherwise a short queue would keep the responses at them for good.
        if is_paced && !matches!(done.trial, Some(1..=3)) {
            if done.limited > 0 {
                self.timer.time_paced((is_known && was_busy).then_some(poll));
            }
            return None;
        }
        if !is_known {
            return None;
        }
        self.has_waited = !was_busy;
        self.gap = was_busy.then_some(poll);
        // One short gap is no measurement: a client may send two fetches at once, or skip a few duplicates.
        if let Some(earlier) = earlier {
            let earlier_ms = earlier.ms.saturating_mul(poll.records.min(earlier.records)) / earlier.records;
            poll.ms = poll.ms.max(poll.ms.midpoint(earlier_ms));
        }
        if was_busy {
            self.timer.time(poll, done.limited > 0);
        } else {
            self.timer.waited(poll);
        }
        Some(Timed {
            poll,
            least_records: poll.records.min(self.next.records),
            was_busy,
            has_waited: !was_busy && fetch.is_in_poll,
            is_full: was_busy && done.limited > 0,
            is_confirmed: fetch.is_in_poll && earlier.is_some(),
            is_trial: done.trial.is_some(),
            costs: (fetch.is_in_poll && matches!(self.timer.stage(), Stage::Known(1..)))
                .then(|| self.timer.costs()),
            poll_cost_ms: self.timer.poll_cost_ms(),
        })
    }

    /// Notes the arrival of a request. Returns the time in which the client has worked on the response before the last.
    fn end_gap(&mut self, fetch: Fetch, is_paced: bool) -> Gap {
        let before_ms = std::mem::replace(&mut self.arrived_ms, fetch.arrived_ms);
        let ms = fetch.arrived_ms.saturating_sub(before_ms).max(1);
        let busy_ms_min = if is_paced { ms / 2 } else { ms / 8 };
        let gap = Gap {
            ms,
            was_busy: fetch.arrived_ms.saturating_sub(self.answered_ms) >= busy_ms_min,
        };
        if fetch.is_ahead {
            gap
        } else {
            std::mem::replace(&mut self.earlier_gap, gap)
        }
    }

    /// Returns the most records for one partition, and whether that is a trial.
    fn partition_limit(&self, fetch: Fetch) -> (u64, bool) {
        let share = |records: u64| match self.next.records / 2 >= records {
            _ if records >= LIMIT_MAX => records,
            true => 1,
            false => records.div_ceil(self.in_work.limited.max(1)),
        };
        let least = self.timer.costs().least_records();
        let is_opening = fetch.at.slice().is_none()
            && !self.timer.costs().is_warm_up
            && self.short_responses < OPENING_RESPONSES
            && fetch.available / 4 >= least;
        let least = match is_opening {
            true => least / (POLL_COST_FACTOR / 2),
            false => least,
        };
        let (records, least) = match fetch.at.slice() {
            // With KIP-848 a new record waits for three responses.
            Some(_) if fetch.is_in_poll && fetch.holds_quiet_partition => (
                self.timer.records().saturating_mul(2).div_ceil(3),
                least.min(self.timer.records_in(BESIDE_QUIET_MS)),
            ),
            Some(_) if fetch.is_in_poll && !fetch.has_rate_limit => {
                let full = self
                    .timer
                    .full_records()
                    .min(fetch.available / fetch.readers.max(1) / RESPONSES_MIN);
                (self.timer.records().max(full), least)
            }
            _ => (self.timer.records(), least),
        };
        let most = self.timer.largest().saturating_mul(GROWTH_MAX);
        let usual = share(records.max(least).min(most).max(1));
        match (self.timer.stage(), self.in_work.trial) {
            // Its next Fetch times the larger response that it works on, which saves a costly poll at each size.
            (Stage::Known(_), _)
                if least > most
                    && self.in_work.records > self.timer.largest()
                    && fetch.is_in_poll
                    && self.timer.poll_cost_ms() > fetch.wait_ms =>
            {
                (0, true)
            }
            (Stage::Known(_), _) => (usual, least > most),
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
