//! The table of transactional ids: what their changes have led to, and the volatile timers beside it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::change::{get_ending, get_producer, put_ending, put_producer};
use super::{Claim, Transaction, TxnChange, TxnState};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::group::Connection;
use crate::ids::LogId;

/// How many of the longest idle ids an eviction chooses among, at most.
const EVICTION_CANDIDATES_MAX: usize = 256;

/// The requests of the first protocol that would harm a later transaction if they came late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuardedApi {
    /// EndTxn.
    EndTxn,
    /// TxnOffsetCommit.
    TxnOffsetCommit,
}

#[derive(Debug)]
struct Row {
    durable: Transaction,
    /// When the open transaction times out, in monotonic milliseconds.
    deadline_ms: Option<u64>,
    /// By [`GuardedApi`]: the newest connection that has brought it since InitProducerId.
    newest: [Option<Connection>; 2],
}

/// All transactional ids.
#[derive(Debug, Default)]
pub struct Transactions {
    rows: BTreeMap<String, Row>,
    by_producer: BTreeMap<i64, String>,
    /// Deadline and producer id of each open transaction.
    deadlines: BTreeSet<(u64, i64)>,
    /// [`Transaction::updated_ms`] and producer id of each id without an open transaction.
    idle: BTreeSet<(i64, i64)>,
}

impl Transactions {
    /// Returns the state of a transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.rows.get(id).map(|row| &row.durable)
    }

    /// Returns the transactional id that a producer id belongs to, with its state.
    pub fn of_producer(&self, producer_id: i64) -> Option<(&str, &Transaction)> {
        let id = self.by_producer.get(&producer_id)?;
        Some((id, self.get(id)?))
    }

    /// Iterates over all ids in their order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Transaction)> {
        self.rows.iter().map(|(id, row)| (id.as_str(), &row.durable))
    }

    /// Iterates over the open transactions, the next to time out first.
    pub fn open(&self) -> impl Iterator<Item = (&str, &Transaction)> {
        let deadlines = self.deadlines.iter();
        deadlines.filter_map(|(_, producer_id)| self.of_producer(*producer_id))
    }

    /// Returns the id to forget when the table is full; `None` if all have an open transaction.
    ///
    /// Among the longest idle ids it is the oldest of the largest series, which are ids that agree up to their first digit.
    /// So an application that numbers an id for each transaction evicts its own, not that of a quiet neighbour.
    pub(crate) fn next_to_evict(&self) -> Option<&str> {
        let candidates = self
            .idle
            .iter()
            .take(self.idle.len().div_ceil(2).min(EVICTION_CANDIDATES_MAX));
        let mut series = BTreeMap::new();
        for (rank, id) in candidates
            .filter_map(|(_, id)| self.by_producer.get(id))
            .enumerate()
        {
            let stem = id.split(|sign: char| sign.is_ascii_digit()).next();
            series.entry(stem).or_insert((0, Reverse(rank), id.as_str())).0 += 1;
        }
        series.into_values().max().map(|(_, _, id)| id)
    }

    /// Returns when the next transaction times out, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(at_ms, _)| *at_ms)
    }

    /// Starts the timeout of an open transaction, unless it runs already.
    pub(crate) fn start_timer(&mut self, id: &str, mono_ms: u64) {
        if let Some(row) = self.rows.get_mut(id) {
            row.start_timer(mono_ms, &mut self.deadlines);
        }
    }

    /// Starts the timeouts of all open transactions at full length, after a recovery.
    pub(crate) fn start_timers(&mut self, mono_ms: u64) {
        for row in self.rows.values_mut() {
            row.start_timer(mono_ms, &mut self.deadlines);
        }
    }

    /// Returns whether the producer has sent the same API on a newer connection since, and notes the connection if not.
    /// Clients retry on a new connection, so such a request was given up.
    pub(crate) fn is_late(&mut self, claim: Claim<'_>, api: GuardedApi, connection: Connection) -> bool {
        let row = self.rows.get_mut(claim.id);
        let Some(row) = row.filter(|row| row.durable.producer == claim.producer) else {
            return false;
        };
        let newest = &mut row.newest[api as usize];
        *newest = (*newest).max(Some(connection));
        *newest != Some(connection)
    }

    /// Notes that a log stores records of a producer's open transaction.
    pub(crate) fn note_written(&mut self, producer_id: i64, log: LogId) {
        let id = self.by_producer.get(&producer_id);
        if let Some(row) = id.and_then(|id| self.rows.get_mut(id)) {
            row.durable.written.insert(log);
        }
    }

    /// Makes a change. Total: a change of an unknown id has no effect.
    pub(crate) fn apply(&mut self, change: &TxnChange) {
        match change {
            TxnChange::Init {
                id,
                producer,
                previous,
                timeout_ms,
                at_ms,
            } => self.insert(
                id,
                Transaction {
                    producer: *producer,
                    previous: *previous,
                    timeout_ms: *timeout_ms,
                    state: TxnState::Empty,
                    started_ms: -1,
                    updated_ms: *at_ms,
                    partitions: BTreeSet::new(),
                    groups: BTreeSet::new(),
                    written: BTreeSet::new(),
                },
            ),
            TxnChange::Add {
                id,
                logs,
                group,
                at_ms,
            } => {
                let Some(Row { durable, .. }) = self.rows.get_mut(id) else {
                    return;
                };
                if durable.state != TxnState::Ongoing {
                    self.idle.remove(&(durable.updated_ms, durable.producer.id));
                    (durable.state, durable.started_ms) = (TxnState::Ongoing, *at_ms);
                }
                durable.updated_ms = *at_ms;
                durable.partitions.extend(logs);
                durable.groups.extend(group.clone());
            }
            TxnChange::End {
                id,
                ending,
                next,
                at_ms,
            } => {
                let Some(row) = self.rows.get_mut(id) else { return };
                let (durable, before) = (&mut row.durable, row.deadline_ms.take());
                let old = std::mem::replace(&mut durable.producer, *next);
                self.idle.remove(&(durable.updated_ms, old.id));
                self.idle.insert((*at_ms, next.id));
                if let Some(deadline_ms) = before {
                    self.deadlines.remove(&(deadline_ms, old.id));
                }
                if old.id != next.id {
                    self.by_producer.remove(&old.id);
                    self.by_producer.insert(next.id, id.clone());
                }
                if durable.state != TxnState::Ongoing {
                    durable.started_ms = *at_ms;
                }
                durable.previous = (old != *next).then_some(old);
                (durable.state, durable.updated_ms) = (TxnState::Ended(*ending), *at_ms);
                durable.partitions.clear();
                durable.groups.clear();
                durable.written.clear();
            }
            TxnChange::Gone { id } => self.remove(id),
        }
    }

    fn insert(&mut self, id: &str, durable: Transaction) {
        self.remove(id);
        self.by_producer.insert(durable.producer.id, id.to_owned());
        if durable.state != TxnState::Ongoing {
            self.idle.insert((durable.updated_ms, durable.producer.id));
        }
        let row = Row {
            durable,
            deadline_ms: None,
            newest: [None; 2],
        };
        self.rows.insert(id.to_owned(), row);
    }

    fn remove(&mut self, id: &str) {
        let Some(row) = self.rows.remove(id) else { return };
        self.by_producer.remove(&row.durable.producer.id);
        self.idle
            .remove(&(row.durable.updated_ms, row.durable.producer.id));
        if let Some(deadline_ms) = row.deadline_ms {
            self.deadlines.remove(&(deadline_ms, row.durable.producer.id));
        }
    }

    pub(crate) fn put(&self, e: &mut Encoder) {
        e.list(self.iter(), |e, (id, one)| {
            e.str(id);
            put_producer(e, one.producer);
            e.opt(one.previous, put_producer);
            e.ivar(i64::from(one.timeout_ms));
            match one.state {
                TxnState::Empty => e.u8(0),
                TxnState::Ongoing => e.u8(1),
                TxnState::Ended(ending) => {
                    e.u8(2);
                    put_ending(e, ending);
                }
            }
            e.ivar(one.started_ms);
            e.ivar(one.updated_ms);
            e.list(&one.partitions, |e, log| e.uvar(u64::from(log.0)));
            e.list(&one.groups, |e, group| e.str(group));
        });
    }

    /// Reads the table of a snapshot. [`Transaction::written`] is left to [`Self::note_written`].
    pub(crate) fn decode(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let mut table = Self::default();
        d.list(|d| {
            let id = d.str()?;
            let one = Transaction {
                producer: get_producer(d)?,
                previous: d.opt(get_producer)?,
                timeout_ms: d.ivar32()?,
                state: match d.u8()? {
                    0 => TxnState::Empty,
                    1 => TxnState::Ongoing,
                    2 => TxnState::Ended(get_ending(d)?),
                    _ => return Err(d.invalid("not a state of a transactional id")),
                },
                started_ms: d.ivar()?,
                updated_ms: d.ivar()?,
                partitions: d.list(|d| d.uvar32().map(LogId))?.into_iter().collect(),
                groups: d.list(Decoder::string)?.into_iter().collect(),
                written: BTreeSet::new(),
            };
            if table.rows.contains_key(id) || table.by_producer.contains_key(&one.producer.id) {
                return Err(d.invalid("a transactional id or its producer id comes twice"));
            }
            table.insert(id, one);
            Ok(())
        })?;
        Ok(table)
    }
}

impl Row {
    fn start_timer(&mut self, mono_ms: u64, deadlines: &mut BTreeSet<(u64, i64)>) {
        if self.durable.state == TxnState::Ongoing && self.deadline_ms.is_none() {
            let at_ms = mono_ms.saturating_add(u64::from(self.durable.timeout_ms.unsigned_abs()));
            self.deadline_ms = Some(at_ms);
            deadlines.insert((at_ms, self.durable.producer.id));
        }
    }
}
