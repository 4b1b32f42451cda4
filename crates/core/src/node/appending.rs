//! Appends: a batch is checked where it is addressed, and gets its offsets where it is stored.

use super::Node;
use crate::ids::{LogId, Lsn, Now};
use crate::limits;
use crate::log::{Append, AppendError, BatchFacts, Place};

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
        let producers_max = self.producers_max();
        let found = self.logs.get_mut(&log).ok_or(AppendError::UnknownLog)?;
        if let Some(home) = found.home() {
            return self.append_elsewhere(now, log, home, batch);
        }
        let before = found.producer_count();
        let append = found.append(now, batch, producers_max);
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
        let producers_max = self.producers_max();
        if let Some(found) = self.logs.get_mut(&log) {
            let before = found.producer_count();
            found.remember(mono_ms, batch, place, producers_max);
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

    fn producers_max(&self) -> usize {
        if self.producers_total >= limits::PRODUCERS_TOTAL_MAX {
            limits::PRODUCERS_PER_LOG_MIN
        } else {
            limits::PRODUCERS_PER_LOG_MAX
        }
    }

    /// Notes the LSN that the store gave to a batch.
    pub fn appended(&mut self, log: LogId, lsn: Lsn) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.appended(lsn);
        }
    }
}
