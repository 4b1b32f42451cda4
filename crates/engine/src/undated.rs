//! Timestamps of stored batches whose header has none.
//!
//! sarama before 1.45.1 sends -1 as the max timestamp, and release 0.1.0 stored that. The store's index knows only headers,
//! so retention would delete such a batch with an older neighbour, and a lookup by time would miss it. A log knows where such
//! batches may be ([`Log::maybe_undated`](anabranch_core::log::Log::maybe_undated)). A scan reads that range once, and keeps one
//! entry for each [`SCAN_STEP_BYTES`] in which it found some. Nothing on disk is changed.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::log::LogStats;
use anabranch_store::{ReadError, Store};
use anabranch_wire::batch::{BatchHeader, BatchIter, DecompressLimits, max_timestamp_of};
use bytes::Bytes;

/// Stored bytes that one step of a scan reads.
pub const SCAN_STEP_BYTES: usize = 1 << 20;

/// A stored batch, with the max timestamp of its records.
pub(crate) struct TimedBatch {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: Bytes,
    /// Milliseconds since 1970 UTC; -1 if no record has a timestamp.
    pub(crate) max_timestamp: i64,
}

/// Reads the first batches of `range`: `bytes_max` of them, and at least one if there is one. A batch whose header has no max
/// timestamp is opened when the iterator gets to it.
pub(crate) fn read_timed(
    store: &Store,
    log: LogId,
    range: Range<Offset>,
    bytes_max: usize,
) -> Result<impl Iterator<Item = TimedBatch> + use<>, ReadError> {
    Ok(timed(store.read(log, range.start, range.end, bytes_max, true)?))
}

/// Iterates over the batches that the store has read.
pub(crate) fn timed(slices: Vec<Bytes>) -> impl Iterator<Item = TimedBatch> {
    let limits = DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX);
    let mut slices = slices.into_iter();
    let mut rest = Bytes::new();
    std::iter::from_fn(move || {
        while rest.is_empty() {
            rest = slices.next()?;
        }
        let (_, header) = BatchIter::new(&rest).next()?.ok()?;
        let bytes = rest.split_to(header.size());
        let max_timestamp = max_timestamp_of(&bytes, &header, &limits);
        Some(TimedBatch {
            header,
            bytes,
            max_timestamp,
        })
    })
}

/// Offsets from one batch without a max timestamp to another, and the largest timestamp in such batches.
#[derive(Clone, Debug)]
struct Finding {
    offsets: Range<Offset>,
    max_timestamp: i64,
}

#[derive(Debug, Default)]
struct Scan {
    /// The first offset that was not read yet.
    next: Offset,
    findings: Vec<Finding>,
}

/// What the scans of all logs have found. Volatile. Its lock is never held during a read.
#[derive(Debug, Default)]
pub struct UndatedBatches {
    scans: Mutex<HashMap<LogId, Scan>>,
}

impl UndatedBatches {
    fn scans(&self) -> MutexGuard<'_, HashMap<LogId, Scan>> {
        self.scans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Scans the next part of `range`, the log's `maybe_undated`. Returns `None` while there is more, and then the offset
    /// after the last batch that was found, or 0. May block on the disk.
    ///
    /// # Errors
    /// If the store cannot read the next batch.
    pub fn scan(&self, store: &Store, log: LogId, range: Range<Offset>) -> Result<Option<Offset>, ReadError> {
        let before = self.scans().get(&log).map_or(0, |scan| scan.next);
        let from = before.max(range.start);
        if from >= range.end {
            let scans = self.scans();
            let last = scans.get(&log).and_then(|scan| scan.findings.last());
            return Ok(Some(last.map_or(0, |finding| finding.offsets.end)));
        }
        let mut next = range.end;
        let mut found: Option<Finding> = None;
        for batch in read_timed(store, log, from..range.end, SCAN_STEP_BYTES)? {
            next = batch.header.next_offset();
            if batch.max_timestamp > batch.header.max_timestamp.max(-1) {
                let finding = found.get_or_insert(Finding {
                    offsets: batch.header.base_offset..next,
                    max_timestamp: batch.max_timestamp,
                });
                finding.offsets.end = next;
                finding.max_timestamp = finding.max_timestamp.max(batch.max_timestamp);
            }
        }
        let mut scans = self.scans();
        let scan = scans.entry(log).or_default();
        // Another thread may have scanned the same part.
        if scan.next == before {
            scan.next = next;
            scan.findings.extend(found);
        }
        Ok(None)
    }

    /// Corrects the timestamps of the runs of each log, and forgets logs and records that are gone. `ranges` has the
    /// `maybe_undated` of each log in which it is not empty. A run that was not scanned yet gets a timestamp in the future:
    /// its age is unknown.
    pub fn correct(&self, ranges: &HashMap<LogId, Range<Offset>>, stats: &mut [LogStats]) {
        let mut scans = self.scans();
        scans.retain(|log, _| ranges.contains_key(log));
        for stats in stats {
            let Some(range) = ranges.get(&stats.log) else {
                continue;
            };
            let scan = scans.entry(stats.log).or_default();
            scan.findings.retain(|finding| finding.offsets.end > range.start);
            let unscanned = scan.next.max(range.start)..range.end;
            for run in &mut stats.runs {
                let (first, last) = (run.first_offset, run.last_offset);
                let from = scan
                    .findings
                    .partition_point(|finding| finding.offsets.end <= first);
                for finding in scan.findings.iter().skip(from) {
                    if finding.offsets.start > last {
                        break;
                    }
                    run.max_timestamp = run.max_timestamp.max(finding.max_timestamp);
                }
                if !unscanned.is_empty() && unscanned.start <= last && first < unscanned.end {
                    run.max_timestamp = i64::MAX;
                }
            }
        }
    }

    /// Returns the largest timestamp found in the parts of a log that reach beyond the offset `start`.
    pub fn max_timestamp(&self, log: LogId, start: Offset) -> Option<i64> {
        let scans = self.scans();
        let findings = scans.get(&log)?.findings.iter();
        findings
            .filter(|finding| finding.offsets.end > start)
            .map(|finding| finding.max_timestamp)
            .max()
    }

    /// Finds a batch as [`Store::first_batch_at_or_after_time`] does, also among those that a scan has found.
    ///
    /// # Errors
    /// If the store cannot read a batch.
    pub fn first_batch_at_or_after_time(
        &self,
        store: &Store,
        log: LogId,
        timestamp: i64,
        range: Range<Offset>,
    ) -> Result<Option<Bytes>, ReadError> {
        let indexed = store.first_batch_at_or_after_time(log, timestamp, range.start, range.end)?;
        let header = indexed.as_ref().and_then(|batch| BatchHeader::parse(batch).ok());
        let end = header.map_or(range.end, |header| header.base_offset);
        let mut from = range.start;
        while let Some(offsets) = self.next_finding(log, timestamp, from) {
            from = from.max(offsets.start);
            if from >= end {
                break;
            }
            let upto = offsets.end.min(end);
            let mut next = upto;
            for batch in read_timed(store, log, from..upto, SCAN_STEP_BYTES)? {
                if batch.max_timestamp >= timestamp {
                    return Ok(Some(batch.bytes));
                }
                next = batch.header.next_offset();
            }
            from = next;
        }
        Ok(indexed)
    }

    fn next_finding(&self, log: LogId, timestamp: i64, from: Offset) -> Option<Range<Offset>> {
        let scans = self.scans();
        let mut findings = scans.get(&log)?.findings.iter();
        let finding =
            findings.find(|finding| finding.offsets.end > from && finding.max_timestamp >= timestamp)?;
        Some(finding.offsets.clone())
    }
}
