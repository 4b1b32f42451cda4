//! The token bucket of one rate limit: a group's, or that of one of its keys, topics or partitions. A token is a record.
//!
//! A *reader* is one partition on one connection. Readers take turns, the one that has waited longest first. A look
//! takes its tokens before the read, and returns those that the response has not used, so concurrent reads cannot
//! exceed the limit. There is no timer: a Fetch that has to wait is told when to look again.
//!
//! The keepers of a group that defers come first. They may overdraw the bucket a little, and the others get records only
//! when that debt is paid. So the keepers have what they need of the rate, and the backlog has the rest.
//!
//! Times are real, monotonic milliseconds unless noted.

use std::collections::{BTreeMap, VecDeque};

use super::prefetch_growth::{PrefetchGrowth, Remainder};
use crate::cursor::{SliceId, SliceOffset};
use crate::group::model::TopicPartition;
use crate::group::{Connection, RateLimit};
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

/// The bucket holds one token and those of this time.
const BURST_MS: u64 = 150;

/// For a client that fetches only between its batches it holds those of a little more than one batch, up to this time.
const BURST_MS_MAX: u64 = 1_000;

/// The least time between two responses to a reader, and between two of its looks.
const STEP_MS: u64 = 20;

/// The longest time between two looks of a reader that waits. A commit or another limit takes effect within it.
const RETRY_MS_MAX: u64 = 250;

/// Keepers may overdraw the bucket by one token and those of this time.
const CREDIT_MS: u64 = RETRY_MS_MAX;

/// A reader keeps its turn for so long after it should have looked again.
const TURN_GRACE_MS: u64 = 50;

/// Parts stay equal for so long after a move. A client may still have a response in work, and one more prefetched.
const SETTLE_MS: u64 = 3 * BURST_MS_MAX;

/// A look shows a reader's state for so long: time for the commit of its next records.
const RECENT_MS: u64 = 2 * COMMIT_INTERVAL_ASSUMED_MS;

/// A reader is forgotten after Kafka's default `max.poll.interval.ms` without a look.
const FORGOTTEN_MS: u64 = 300_000;

/// A group falls short of its limit if its prefetched records grow by this fraction of the rate.
const SHORTFALL_MIN: f64 = 0.1;

/// What one partition of a Fetch could get without the limit.
#[derive(Debug)]
pub(super) struct Demand<'a> {
    pub(super) tp: TopicPartition,
    /// The member that probably reads; empty while the partition has no owner.
    pub(super) member_id: &'a str,
    pub(super) from: SliceOffset,
    pub(super) committed: Option<SliceOffset>,
    /// The open slices of its chain; none in an unsplit partition.
    pub(super) slices: Vec<SliceId>,
    pub(super) records: u64,
    /// Whether the group's commits may never cover these records, so that the reader must not wait for them.
    pub(super) may_be_outsider: bool,
    /// Whether the member reads the new records of a group that defers its backlog.
    pub(super) is_keeper: bool,
}

/// What it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    Records(u64),
    /// Nothing before this time.
    AwaitsTurn(u64),
    /// Nothing before a commit. It looks again at this time.
    AwaitsCommit(u64),
}

/// The moment of a look on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) real_ms: u64,
    pub(super) group_ms: u64,
}

/// Records that were delivered at about the same time, and are not known to be committed.
#[derive(Debug)]
struct Delivered {
    last: SliceOffset,
    records: u64,
    since_ms: u64,
}

#[derive(Debug, Default)]
struct Reader {
    member_id: String,
    slice: Option<SliceId>,
    looked_ms: u64,
    has_records: bool,
    /// The tokens that its latest look has taken.
    granted: u64,
    /// The number of its latest turn, and when that was.
    turn: u64,
    served_ms: Option<u64>,
    /// Whether it has not looked since that turn, and how long it was away after the last two.
    is_away: bool,
    away_ms: [u64; 2],
    /// The pause after each record, and when the present one ends.
    pause_ms: f64,
    ready_ms: u64,
    queued_until_ms: u64,
    uncommitted: VecDeque<Delivered>,
    /// What its latest look has said of the group's commit, and of [`Demand::may_be_outsider`].
    committed: Option<SliceOffset>,
    may_be_outsider: bool,
    is_keeper: bool,
    growth: PrefetchGrowth,
    /// When the rate last held it back, in the time of groups.
    held_ms: Option<u64>,
}

/// The bucket and the readers of one group.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    tokens: f64,
    refilled_ms: Option<u64>,
    /// When the bucket last overflowed, because the group was slower than its limit.
    overflowed_ms: Option<u64>,
    turns: u64,
    /// The slices that have yet to start, and when they are counted next.
    starting: u64,
    recount_ms: u64,
    /// When that count last changed.
    progress_ms: u64,
    /// Until when no reader gets more than an equal part of the rate.
    equal_until_ms: u64,
    readers: BTreeMap<(TopicPartition, Connection), Reader>,
}

impl Reader {
    fn look(&mut self, demand: &Demand<'_>, now_ms: u64) {
        if std::mem::take(&mut self.is_away) {
            self.away_ms = [self.away_ms[1], now_ms.saturating_sub(self.looked_ms)];
        }
        if std::mem::replace(&mut self.slice, demand.from.slice()) != self.slice {
            self.away_ms = [0; 2];
            self.growth = PrefetchGrowth::default();
        }
        demand.member_id.clone_into(&mut self.member_id);
        self.looked_ms = now_ms;
        self.has_records = demand.records > 0;
        self.queued_until_ms = 0;
        self.may_be_outsider = demand.may_be_outsider;
        self.is_keeper = demand.is_keeper;
        self.uncommitted.retain(|Delivered { last, .. }| {
            let is_open = last
                .slice()
                .map_or(demand.slices.is_empty(), |id| demand.slices.contains(&id));
            // Some applications commit the offset of their last record.
            let is_committed = demand
                .committed
                .is_some_and(|at| at.slice() == last.slice() && at >= *last);
            let is_dropped = demand.from.slice() == last.slice() && demand.from <= *last;
            is_open && !is_committed && !is_dropped
        });
        if std::mem::replace(&mut self.committed, demand.committed) != demand.committed {
            let oldest = self.uncommitted.front();
            let left = Remainder {
                records: self.uncommitted.iter().map(|delivered| delivered.records).sum(),
                waited_ms: oldest.map_or(0, |oldest| now_ms.saturating_sub(oldest.since_ms)),
            };
            self.growth.committed(now_ms, left);
        }
    }
}

fn is_recent(at_ms: Option<u64>, now_ms: u64) -> bool {
    at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < RECENT_MS)
}

impl Pacer {
    /// Notes how many slices have yet to start. The first members of a split would otherwise prefetch the part of the
    /// others, and process it beside them. A handover that hangs loses its part.
    pub(super) fn note_starting(&mut self, now_ms: u64, count: impl FnOnce() -> u64) {
        if now_ms >= self.recount_ms {
            if std::mem::replace(&mut self.starting, count()) != self.starting {
                self.progress_ms = now_ms;
            }
            self.recount_ms = now_ms + STEP_MS;
        }
        if self.starting > 0 && is_recent(Some(self.progress_ms), now_ms) {
            self.equal_until_ms = now_ms + SETTLE_MS;
        }
    }

    /// Returns what each demand of one Fetch gets.
    pub(super) fn grant(
        &mut self,
        limit: RateLimit,
        connection: Connection,
        demands: &[Demand<'_>],
        now: Moment,
    ) -> Vec<Grant> {
        self.refill(limit, connection, demands, now.real_ms);
        let rooms = self.enqueue(limit, connection, demands, now.real_ms);
        let queued = self
            .readers
            .iter()
            .filter(|(_, reader)| now.real_ms < reader.queued_until_ms);
        let mut queue = Vec::from_iter(queued.map(|(key, reader)| (reader.is_keeper, reader.turn, *key)));
        queue.sort_unstable();
        let (others, keepers) = queue.split_at(queue.partition_point(|(is_keeper, ..)| !is_keeper));
        let balance = self.tokens;
        let mut grants = Vec::with_capacity(demands.len());
        for (demand, room) in demands.iter().zip(rooms) {
            let key = (demand.tp, connection);
            let reader = self.readers.entry(key).or_default();
            let queue = if demand.is_keeper { keepers } else { others };
            let credit = if demand.is_keeper {
                1.0 + limit.records_in(CREDIT_MS) as f64
            } else {
                0.0
            };
            let tokens = balance + credit;
            let waiting = queue.len().max(1) as u64;
            let rank = queue.partition_point(|entry| *entry < (demand.is_keeper, reader.turn, key)) as u64;
            let part = tokens as u64 / waiting + u64::from(rank < tokens as u64 % waiting);
            // A request may name a partition twice.
            let records = part
                .min(room)
                .min(demand.records)
                .min((self.tokens + credit) as u64);
            let retry_ms = |wait_ms: u64| now.real_ms + wait_ms.clamp(STEP_MS, RETRY_MS_MAX);
            grants.push(if demand.records == 0 {
                Grant::Records(0)
            } else if room == 0 {
                reader.held_ms = None;
                Grant::AwaitsCommit(retry_ms(RETRY_MS_MAX))
            } else if now.real_ms < reader.ready_ms {
                Grant::AwaitsTurn(retry_ms(reader.ready_ms - now.real_ms))
            } else if records == 0 || reader.granted > 0 {
                let wait_ms = ((rank + 1) as f64 - tokens) * 1e3 / limit.records_per_second as f64;
                Grant::AwaitsTurn(retry_ms(wait_ms.ceil() as u64))
            } else {
                self.tokens -= records as f64;
                reader.granted = records;
                if records == part && part < demand.records && self.overflowed_ms < reader.served_ms {
                    reader.held_ms = Some(now.group_ms);
                }
                Grant::Records(records)
            });
        }
        self.note_waits(connection, demands, &grants, now);
        grants
    }

    /// Takes back the tokens of looks that made no response, and adds those of the time that has passed.
    fn refill(&mut self, limit: RateLimit, connection: Connection, demands: &[Demand<'_>], now_ms: u64) {
        self.readers
            .retain(|_, reader| now_ms.saturating_sub(reader.looked_ms) < FORGOTTEN_MS);
        let mut batch_ms = 0;
        for demand in demands {
            let reader = self.readers.entry((demand.tp, connection)).or_default();
            self.tokens += std::mem::take(&mut reader.granted) as f64;
            reader.look(demand, now_ms);
            // A single pause must not end in a burst.
            batch_ms = batch_ms.max(reader.away_ms[0].min(reader.away_ms[1]));
        }
        let tokens_in = |ms: u64| limit.records_per_second as f64 * ms as f64 / 1e3;
        let capacity = 1.0 + tokens_in((batch_ms + batch_ms / 4).clamp(BURST_MS, BURST_MS_MAX));
        let since_ms = self.refilled_ms.unwrap_or(now_ms);
        self.refilled_ms = Some(now_ms.max(since_ms));
        self.tokens += tokens_in(now_ms.saturating_sub(since_ms));
        if self.tokens > capacity && demands.iter().any(|demand| demand.records > 0) {
            self.tokens = capacity;
            self.overflowed_ms = Some(now_ms);
        }
    }

    /// Queues the readers that may get records now. Returns how many more each may have uncommitted.
    ///
    /// The readers with records have equal parts of `elastic.rate.ahead.ms`, so a stalled one stops no other. Keepers
    /// share it as if they were alone, since they may need all of the rate.
    fn enqueue(
        &mut self,
        limit: RateLimit,
        connection: Connection,
        demands: &[Demand<'_>],
        now_ms: u64,
    ) -> Vec<u64> {
        let is_active = |reader: &Reader| is_recent(Some(reader.looked_ms), now_ms);
        let with_records = || {
            let all = self.readers.values();
            all.filter(|reader| reader.has_records && is_active(reader))
        };
        let busy = with_records().count() as u64;
        let busy_keepers = with_records().filter(|reader| reader.is_keeper).count() as u64;
        let parts = if now_ms < self.equal_until_ms {
            busy + self.starting
        } else {
            0
        };
        let room_of = |demand: &Demand<'_>| {
            // One of two readers of a log only looks like a member, and would wait for ever for the group's commits.
            let same = self
                .readers
                .range((demand.tp, Connection(0))..=(demand.tp, Connection(u64::MAX)));
            let of_log = same.filter(|(_, reader)| reader.slice.is_none() && is_active(reader));
            let may_be_outsider = demand.may_be_outsider || (demand.slices.is_empty() && of_log.count() > 1);
            let reader = self.readers.entry((demand.tp, connection)).or_default();
            let sharing = if demand.is_keeper { busy_keepers } else { busy };
            let part = limit.records_in(limit.ahead_ms).div_ceil(sharing.max(1));
            let parts = if demand.is_keeper { 0 } else { parts };
            reader.pause_ms = parts as f64 * 1e3 / limit.records_per_second as f64;
            if may_be_outsider {
                reader.uncommitted.clear();
            }
            let room = part.saturating_sub(reader.uncommitted.iter().map(|one| one.records).sum());
            if room > 0 && reader.has_records && reader.ready_ms <= now_ms {
                reader.queued_until_ms = now_ms + 1;
            }
            room
        };
        demands.iter().map(room_of).collect()
    }

    /// Keeps the readers of a Fetch that gets nothing in the queue. A client with a response may be away for long.
    fn note_waits(&mut self, connection: Connection, demands: &[Demand<'_>], grants: &[Grant], now: Moment) {
        let is_served = grants.iter().any(|grant| matches!(grant, Grant::Records(1..)));
        for (demand, grant) in demands.iter().zip(grants) {
            let reader = self.readers.entry((demand.tp, connection)).or_default();
            reader.queued_until_ms = 0;
            if let Grant::AwaitsTurn(retry_ms) = grant
                && !is_served
            {
                reader.held_ms = Some(now.group_ms);
                if reader.ready_ms <= now.real_ms + STEP_MS {
                    reader.queued_until_ms = retry_ms + TURN_GRACE_MS;
                }
            }
        }
    }

    /// Notes the records of a response, up to `last`. Does nothing unless this bucket has granted them.
    pub(super) fn delivered(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
        last: SliceOffset,
        records: u64,
    ) {
        let Some(reader) = self
            .readers
            .get_mut(&(tp, connection))
            .filter(|reader| reader.granted > 0)
        else {
            return;
        };
        let now_ms = reader.looked_ms;
        self.tokens += std::mem::take(&mut reader.granted).saturating_sub(records) as f64;
        self.turns += 1;
        reader.turn = self.turns;
        reader.served_ms = Some(now_ms);
        reader.is_away = true;
        reader.ready_ms = now_ms + STEP_MS.max((reader.pause_ms * records as f64) as u64);
        match reader.uncommitted.back_mut() {
            Some(latest)
                if latest.last.slice() == last.slice() && now_ms < latest.since_ms + RETRY_MS_MAX =>
            {
                latest.last = last;
                latest.records += records;
            }
            _ => reader.uncommitted.push_back(Delivered {
                last,
                records,
                since_ms: now_ms,
            }),
        }
    }

    /// Returns whether the rate has recently held a member back. `group_ms` is the time of groups.
    pub(in crate::elastic) fn holds_back(&self, member_id: &str, group_ms: u64) -> bool {
        self.readers
            .values()
            .any(|reader| is_recent(reader.held_ms, group_ms) && reader.member_id == member_id)
    }

    /// Returns whether the members process about as many records as the limit lets them fetch.
    pub(in crate::elastic) fn is_reached(&self, limit: RateLimit) -> bool {
        let now_ms = self.refilled_ms.unwrap_or(0);
        let present = self
            .readers
            .values()
            .filter(|reader| now_ms < reader.looked_ms + SETTLE_MS);
        let shortfall: f64 = present.map(|reader| reader.growth.records_per_second()).sum();
        shortfall < SHORTFALL_MIN * limit.records_per_second as f64
    }

    /// Returns whether some reader of a partition counts against this bucket.
    pub(super) fn has_reader(&self, tp: TopicPartition) -> bool {
        let mut readers = self
            .readers
            .range((tp, Connection(0))..=(tp, Connection(u64::MAX)));
        readers.next().is_some()
    }

    /// Returns whether a connection has got records of a partition from near the group's position, and they are uncommitted.
    pub(super) fn has_uncommitted(&self, tp: TopicPartition, connection: Connection) -> bool {
        let reader = self.readers.get(&(tp, connection));
        reader.is_some_and(|reader| !reader.may_be_outsider && !reader.uncommitted.is_empty())
    }

    /// Returns whether another connection reads a partition near the group's position.
    pub(super) fn has_other_reader(&self, tp: TopicPartition, connection: Connection, now_ms: u64) -> bool {
        let mut readers = self
            .readers
            .range((tp, Connection(0))..=(tp, Connection(u64::MAX)));
        readers.any(|(key, reader)| {
            key.1 != connection && !reader.may_be_outsider && is_recent(Some(reader.looked_ms), now_ms)
        })
    }

    /// Iterates over the members that have committed all that they got of a partition, and wait for their next turn.
    pub(crate) fn awaiting_turn(&self, tp: TopicPartition, group_ms: u64) -> impl Iterator<Item = &str> {
        let readers = self
            .readers
            .range((tp, Connection(0))..=(tp, Connection(u64::MAX)));
        let now_ms = self.refilled_ms.unwrap_or(0);
        readers.filter_map(move |(_, reader)| {
            let owes_commit = reader
                .uncommitted
                .front()
                .is_some_and(|first| !is_recent(Some(first.since_ms), now_ms));
            (is_recent(reader.held_ms, group_ms) && !owes_commit).then_some(reader.member_id.as_str())
        })
    }

    pub(super) fn connection_closed(&mut self, connection: Connection) {
        self.readers.retain(|(_, of), _| *of != connection);
    }

    pub(super) fn forget_readers(&mut self) {
        self.readers.clear();
    }
}

#[cfg(test)]
#[path = "pacer_test.rs"]
mod tests;
