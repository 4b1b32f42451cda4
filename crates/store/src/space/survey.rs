//! Counts the live bytes of segments exactly.
//!
//! A segment's own count drops only when all that it holds of a log is dead. A log's start may lie in the middle of that, and
//! then a single record would keep the whole segment from being packed.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use anabranch_ids::{LogId, Offset};

use super::erase::schedule::Schedule;
use crate::index::Span;
use crate::segment::Segment;
use crate::shared::Shared;

/// The part of a log's first span that is below the log's floor.
#[derive(Clone, Copy, Debug)]
struct DeadPrefix {
    epoch: u64,
    start: Offset,
    bytes: u64,
}

/// The result of the last count. Run entries are read again only for logs whose start has moved.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    prefixes: HashMap<LogId, DeadPrefix>,
    /// The sum of the prefixes, by the epoch of their segment.
    dead_bytes: HashMap<u64, u64>,
    /// Live bytes in the active segment.
    pub(super) active_bytes: u64,
    pub(super) schedule: Schedule,
}

impl Survey {
    /// Counts again. May read from the disk.
    pub(super) fn update(&mut self, shared: &Shared) {
        self.schedule.update(shared);
        let mut partial: Vec<(Span, Offset)> = Vec::new();
        self.active_bytes = 0;
        for log in shared.read_state().index.logs.values() {
            let first = log
                .spans
                .front()
                .filter(|span| span.summary.first_offset < log.floor());
            partial.extend(first.map(|span| (span.clone(), log.floor())));
            let live = log.active.iter().filter(|run| run.last_offset >= log.floor());
            self.active_bytes += live.map(|run| u64::from(run.payload_bytes)).sum::<u64>();
        }
        // In a fixed order, so that a simulation can be replayed.
        partial.sort_unstable_by_key(|(span, _)| span.summary.log);
        let known = std::mem::take(&mut self.prefixes);
        self.dead_bytes.clear();
        for (span, start) in partial {
            let (log, epoch) = (span.summary.log, span.segment.epoch);
            let bytes = match known.get(&log) {
                Some(prefix) if (prefix.epoch, prefix.start) == (epoch, start) => prefix.bytes,
                // What cannot be read counts as live. Readers and packing report it.
                _ => shared.files.entries(&span).map_or(0, |runs| {
                    let dead = runs.iter().filter(|run| run.last_offset < start);
                    dead.map(|run| u64::from(run.payload_bytes)).sum()
                }),
            };
            self.prefixes.insert(log, DeadPrefix { epoch, start, bytes });
            *self.dead_bytes.entry(epoch).or_default() += bytes;
        }
    }

    /// Returns the live bytes of a sealed segment.
    pub(super) fn live_bytes(&self, segment: &Segment) -> u64 {
        let dead = self.dead_bytes.get(&segment.epoch).copied().unwrap_or(0);
        segment.live_bytes.load(Ordering::Relaxed).saturating_sub(dead)
    }

    /// Returns whether less than `percent` of a sealed segment's file is live.
    pub(super) fn is_sparse(&self, segment: &Segment, percent: u64) -> bool {
        self.live_bytes(segment) * 100 < segment.file_bytes * percent
    }
}
