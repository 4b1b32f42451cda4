//! Appends: a batch is checked where it is addressed, and gets its offsets where it is stored.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Node;
use crate::ids::{LogId, Lsn, Now};
use crate::limits::{self, reached};
use crate::log::{Append, AppendError, BatchFacts, Log, Place, SequenceError};

/// Idle producers are evicted at most this often, in milliseconds, since that looks at every log.
const EVICTION_INTERVAL_MS: u64 = 1_000;

/// The most producers that are evicted at a time.
const EVICTIONS_MAX: usize = 10_000;

impl Node {
    /// Decides about a batch that is addressed to `log` and, if it is new, assigns its offsets in the log where it is to be
    /// stored: the server must then hand it to the store before it lets go of the lock, and call [`Node::appended`]. If that
    /// is another log, [`Node::appended`] is to be called for both, and, if the batch has a sequence number,
    /// [`crate::meta::Command::Addressed`] goes before it. See the table in [`crate::log::producers`].
    pub fn append(&mut self, now: Now, log: LogId, batch: &BatchFacts) -> Result<Append, AppendError> {
        if let Some(duplicate) = self.check_transactional(now, log, batch)? {
            return Ok(duplicate);
        }
        let append = self.append_checked(now, log, batch)?;
        if let (Append::New { log, .. }, true) = (append, batch.is_transactional) {
            self.transactions.note_written(batch.producer_id, log);
        }
        Ok(append)
    }

    fn append_checked(&mut self, now: Now, log: LogId, batch: &BatchFacts) -> Result<Append, AppendError> {
        self.make_room_for_producer(now, log, batch)?;
        let found = self.logs.get_mut(&log).ok_or(AppendError::UnknownLog)?;
        if let Some(home) = found.home() {
            return self.append_elsewhere(now, log, home, batch);
        }
        let before = found.producer_count();
        let append = found.append(now, batch);
        self.producers_total = self.producers_total + found.producer_count() - before;
        append
    }

    fn append_elsewhere(
        &mut self,
        now: Now,
        log: LogId,
        home: LogId,
        batch: &BatchFacts,
    ) -> Result<Append, AppendError> {
        let found = self.logs.get_mut(&log).ok_or(AppendError::UnknownLog)?;
        if let Some(duplicate) = found.admit(now, batch)? {
            return Ok(duplicate);
        }
        let home = self.logs.get_mut(&home).ok_or(AppendError::UnknownLog)?;
        let (append, place) = home.place(now, batch);
        self.remember(now.mono_ms, log, batch, place.elsewhere());
        Ok(append)
    }

    /// Has the log that a batch was addressed to remember where it is.
    pub(super) fn remember(&mut self, mono_ms: u64, log: LogId, batch: &BatchFacts, place: Place) {
        if let Some(found) = self.logs.get_mut(&log) {
            let before = found.producer_count();
            found.remember(mono_ms, batch, place);
            self.producers_total = self.producers_total + found.producer_count() - before;
        }
    }

    /// The server refuses a batch before it comes to [`Node::append`], for a reason that may pass. Then what its producer
    /// has sent behind it must be refused as well. A batch that is here already must not be refused, and is returned as
    /// the duplicate that it is: while it is refused again and again others may be accepted, until it is no longer known.
    #[must_use = "a duplicate is to be acknowledged"]
    pub fn note_refused(&mut self, now: Now, log: LogId, batch: &BatchFacts) -> Option<Append> {
        self.logs.get_mut(&log)?.note_refused(now, batch)
    }

    /// Makes room for a producer that is new in `log`. A producer that may still retry is never evicted: rather the new
    /// one is rejected.
    fn make_room_for_producer(
        &mut self,
        now: Now,
        log: LogId,
        batch: &BatchFacts,
    ) -> Result<(), SequenceError> {
        let producer_id = batch.producer_id;
        if self.producers_total < limits::PRODUCERS_TOTAL_MAX
            || producer_id < 0
            || self.log(log).is_none_or(|log| log.knows_producer(producer_id))
        {
            return Ok(());
        }
        if now.mono_ms >= self.next_eviction_ms {
            self.next_eviction_ms = now.mono_ms + EVICTION_INTERVAL_MS;
            self.evict_idle_producers(now);
        }
        if reached::PRODUCERS_ACTIVE_MAX.when(self.producers_total >= limits::PRODUCERS_ACTIVE_MAX) {
            // A batch of an unknown producer is no duplicate.
            let _ = self.note_refused(now, log, batch);
            let limit = "producers.active.max";
            return Err(SequenceError::NoRoom { producer_id, limit });
        }
        Ok(())
    }

    /// Evicts the longest idle producers of all logs, down to the limit.
    fn evict_idle_producers(&mut self, now: Now) {
        let started_ms = self.options.started.mono_ms;
        let idlest = |log: &Log| {
            let seen_ms = log.idlest_producer_ms()?.max(started_ms);
            let is_idle = now.mono_ms.saturating_sub(seen_ms) >= limits::PRODUCER_ACTIVE_MS;
            is_idle.then_some(Reverse((seen_ms, log.id())))
        };
        let mut logs: BinaryHeap<_> = self.logs.values().filter_map(idlest).collect();
        for _ in (limits::PRODUCERS_TOTAL_MAX..=self.producers_total).take(EVICTIONS_MAX) {
            let Some(log) = logs.pop().and_then(|Reverse((_, log))| self.logs.get_mut(&log)) else {
                return;
            };
            log.forget_idlest_producer();
            logs.extend(idlest(log));
            self.producers_total -= 1;
            reached::PRODUCERS_TOTAL_MAX.count();
        }
    }

    /// Notes the LSN that the store gave to a batch.
    pub fn appended(&mut self, log: LogId, lsn: Lsn) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.appended(lsn);
        }
    }
}
