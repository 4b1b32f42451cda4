//! Compaction: keeps the latest record of each key. The core decides when and how far ([`anabranch_core::compaction`]), this
//! module filters, and the store swaps the files.
//!
//! ```text
//! owner's lock:  Engine::compaction_candidates        Engine::compaction_candidate                     Engine::cleaned
//! no lock:                      Cleaner::due_logs  ->                  Cleaner::begin -> Pass::step ... ->
//! ```
//!
//! The owner runs one pass at a time, paces its steps, and abandons it when the log stops being
//! [cleanable](anabranch_core::node::Node::is_cleanable).

mod filter;
mod key_map;
mod pass;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anabranch_core::compaction::{Candidate, Cleaned, Due, Extent, Sighting};
use anabranch_core::ids::{LogId, Now, Offset};
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_store::{ReadError, Store};

use crate::journal::Appender;
use crate::undated::{TimedBatch, read_timed};
use crate::{Engine, Outcome, log_stats};
pub use pass::{Finished, Pass, PassError, Progress, Work};

/// No readable batch has more records: each takes 7 bytes at least.
const BATCH_KEYS_MAX: usize = DECOMPRESSED_BATCH_BYTES_MAX / 7;

/// The sizes that a pass goes by, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct PassLimits {
    /// Memory for the key map.
    pub map_bytes_max: usize,
    /// What one step reads; at least one batch.
    pub step_bytes: usize,
    /// Clean files are filled to this size even if `segment.bytes` is smaller.
    pub file_bytes_min: u64,
}

/// What the cleaner remembers of a log.
#[derive(Clone, Copy, Debug, Default)]
struct Watch {
    /// The offsets below this one existed at that monotonic time.
    sighted: (Offset, u64),
    /// The first dirty batch, and the offset from which it was looked for.
    first: Option<(Offset, Extent)>,
}

/// Finds the logs that are due, and begins passes. Volatile.
#[derive(Debug)]
pub struct Cleaner {
    secret: [u8; 16],
    watches: BTreeMap<LogId, Watch>,
}

fn extent_of(batch: &TimedBatch) -> Extent {
    Extent {
        last_offset: batch.header.last_offset(),
        bytes: batch.bytes.len() as u64,
        max_timestamp: batch.max_timestamp,
    }
}

impl Cleaner {
    /// Makes a cleaner that hashes keys under `secret`, which clients must not be able to guess.
    pub fn new(secret: [u8; 16]) -> Self {
        Self {
            secret,
            watches: BTreeMap::new(),
        }
    }

    /// Returns those of all candidates that are due, the most urgent first. One that cannot be read comes last, for
    /// [`Self::begin`] to report. May block on the disk.
    pub fn due_logs(&mut self, store: &Store, mono_ms: u64, candidates: &[Candidate]) -> Vec<LogId> {
        let is_candidate = |log: &LogId| candidates.binary_search_by_key(log, |one| one.log).is_ok();
        self.watches.retain(|log, _| is_candidate(log));
        let mut due = Vec::new();
        for candidate in candidates {
            match self.due(store, mono_ms, candidate) {
                Ok(Some(found)) => due.push((Reverse((found.is_forced, found.ratio_ppm)), candidate.log)),
                Ok(None) => {}
                Err(_) => due.push((Reverse((false, 0)), candidate.log)),
            }
        }
        due.sort_unstable();
        due.into_iter().map(|(_, log)| log).collect()
    }

    /// Begins a pass, if one is due. May block on the disk.
    ///
    /// # Errors
    /// The first dirty batch cannot be read.
    pub fn begin(
        &mut self,
        store: &Store,
        mono_ms: u64,
        candidate: Candidate,
        limits: PassLimits,
    ) -> Result<Option<Pass>, PassError> {
        let due = self.due(store, mono_ms, &candidate)?;
        Ok(due.map(|due| Pass::new(store, candidate, due, self.secret, limits)))
    }

    fn due(&mut self, store: &Store, mono_ms: u64, candidate: &Candidate) -> Result<Option<Due>, ReadError> {
        let log = candidate.log;
        let clean_point = store.clean_point(log);
        let from = clean_point.max(candidate.start);
        let watch = self.watches.entry(log).or_default();
        if watch.sighted.0 <= from {
            watch.sighted = (candidate.stable_end, mono_ms);
        }
        if watch.first.is_none_or(|(offset, _)| offset != from) {
            let first = read_timed(store, log, from..candidate.stable_end, 1)?.next();
            watch.first = first.map(|batch| (from, extent_of(&batch)));
        }
        let sighting = Sighting {
            end: watch.sighted.0,
            age_ms: i64::try_from(mono_ms.saturating_sub(watch.sighted.1)).unwrap_or(i64::MAX),
        };
        let runs = log_stats(store, [log]).pop().unwrap_or_default().runs;
        let first = watch.first.map(|(_, extent)| extent);
        Ok(candidate.due(clean_point, &runs, first, sighting))
    }
}

impl<J: Appender> Engine<J> {
    /// Holds the compacted topics of an older data format, or releases them. Once the commit listener is set, and before
    /// the first request; nothing is compacted without it.
    pub fn start_compaction(&mut self, now: Now) -> Outcome {
        self.update(now, |update| update.run(update.node().start_compaction()))
            .1
    }

    /// Returns the logs that the cleaner may work on, in the order of their ids.
    pub fn compaction_candidates(&mut self, now: Now) -> Vec<Candidate> {
        self.node.compaction_candidates(now)
    }

    /// Returns a log as the cleaner sees it now; `None` if it may not work on it.
    pub fn compaction_candidate(&mut self, now: Now, log: LogId) -> Option<Candidate> {
        self.node.compaction_candidate(now, log)
    }

    /// Journals the end of a pass. The owner first has its [`ScanCache`](crate::slices::ScanCache) forget the log.
    pub fn cleaned(&mut self, now: Now, finished: Finished) -> Outcome {
        let ((), outcome) = self.update(now, |update| {
            let cleaned = Cleaned {
                log: finished.log,
                upto: finished.upto,
                first_tombstone: finished.first_tombstone,
                is_partial: finished.is_map_full,
                at_ms: update.node_mut().compaction_date_ms(now),
            };
            update.run(update.node().cleaned(cleaned));
        });
        outcome
    }
}

#[cfg(test)]
mod tests;
