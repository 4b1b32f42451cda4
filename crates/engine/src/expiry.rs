//! Expiry within a run, for logs that are written slowly: what `segment.ms` does in Kafka.
//!
//! Retention deletes whole runs, and a run that still gets a record now and then never becomes old. Once the first record of
//! a log is `segment.ms` past its retention, the expired batches at the front of its run are read and made a run of their own.

use std::collections::HashMap;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::{Log, LogStats, Run};
use anabranch_store::{ReadError, Store};

use crate::undated::read_timed;

/// Stored bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// Which records of a log have expired.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    start: Offset,
    /// Records with an earlier timestamp have expired, in milliseconds since 1970 UTC.
    cutoff_ms: i64,
    /// A record with an earlier timestamp may not wait for the rest of its run.
    overdue_ms: i64,
}

impl Expiry {
    /// Returns the expiry of a log at the time `clock_ms` of the retention clock; `None` if its records do not expire.
    pub fn of(log: &Log, clock_ms: i64) -> Option<Self> {
        let settings = log.settings();
        let cutoff_ms = clock_ms.saturating_sub(settings.retention_ms.filter(|_| settings.delete)?);
        Some(Self {
            start: log.decided_start(),
            cutoff_ms,
            overdue_ms: cutoff_ms.saturating_sub(settings.segment_ms),
        })
    }
}

/// Remembers the first timestamp of each log, so that a log whose start has not moved costs no read.
#[derive(Debug, Default)]
pub struct RunSplitter {
    first_timestamps: HashMap<LogId, (Offset, i64)>,
}

impl RunSplitter {
    /// Forgets the logs that `is_kept` does not name.
    pub fn retain_logs(&mut self, is_kept: impl Fn(LogId) -> bool) {
        self.first_timestamps.retain(|log, _| is_kept(*log));
    }

    /// Splits the first run that has not expired as a whole after its expired batches, if the first of them is overdue. May
    /// block on the disk.
    ///
    /// # Errors
    /// If the store cannot read that run. `stats` is then unchanged.
    pub fn split(&mut self, store: &Store, expiry: Expiry, stats: &mut LogStats) -> Result<(), ReadError> {
        let is_kept = |run: &Run| run.last_offset >= expiry.start && run.max_timestamp >= expiry.cutoff_ms;
        let Some(index) = stats.runs.iter().position(is_kept) else {
            return Ok(());
        };
        let run = stats.runs[index];
        let Some(front) = self.expired_front(store, stats.log, expiry, &run)? else {
            return Ok(());
        };
        if front.last_offset < run.last_offset {
            stats.runs[index].first_offset = front.last_offset + 1;
            stats.runs[index].bytes = run.bytes.saturating_sub(front.bytes);
            stats.runs.insert(index, front);
        } else {
            stats.runs[index].max_timestamp = front.max_timestamp;
        }
        Ok(())
    }

    /// Reads a run up to its first batch that has not expired. Batches without any timestamp go with the next that has one.
    fn expired_front(
        &mut self,
        store: &Store,
        log: LogId,
        expiry: Expiry,
        run: &Run,
    ) -> Result<Option<Run>, ReadError> {
        let first_offset = run.first_offset.max(expiry.start);
        let known = self.first_timestamps.get(&log);
        if known.is_some_and(|(offset, timestamp)| *offset == first_offset && *timestamp >= expiry.overdue_ms)
        {
            return Ok(None);
        }
        let mut front: Option<Run> = None;
        let (mut from, mut bytes) = (first_offset, 0);
        while from <= run.last_offset {
            // Usually the first batch settles it.
            let bytes_max = if from == first_offset { 1 } else { READ_BYTES };
            let offsets = from..run.last_offset + 1;
            from = offsets.end;
            for batch in read_timed(store, log, offsets, bytes_max)? {
                from = batch.header.next_offset();
                bytes += batch.bytes.len() as u64;
                let timestamp = batch.max_timestamp;
                if timestamp < 0 {
                    continue;
                }
                let bound_ms = match front {
                    Some(_) => expiry.cutoff_ms,
                    None => {
                        self.first_timestamps.insert(log, (first_offset, timestamp));
                        expiry.overdue_ms
                    }
                };
                if timestamp >= bound_ms {
                    return Ok(front);
                }
                front = Some(Run {
                    first_offset: run.first_offset,
                    last_offset: batch.header.last_offset(),
                    bytes,
                    max_timestamp: front.map_or(timestamp, |front| front.max_timestamp.max(timestamp)),
                });
            }
        }
        Ok(front)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_store::sim_disk::SimDisk;

    use super::*;
    use crate::log_stats;
    use crate::tests::{at, commit, create, open};
    use crate::undated_test::append_at;

    #[test]
    fn a_trickle_expires_no_sooner_than_its_retention_and_no_later_than_a_segment_after() {
        let mut engine = open(&Arc::new(SimDisk::new(1)));
        let log = create(&mut engine, &[("retention.ms", "3000"), ("segment.ms", "1000")]);
        let mut splitter = RunSplitter::default();
        // The record at offset n is made at n * 100 ms.
        for ms in (0..10_000).step_by(100) {
            append_at(&mut engine, log, ms, true);
            commit(&mut engine);
            let mut stats = log_stats(engine.store(), [log]);
            let expiry = Expiry::of(engine.node().log(log).unwrap(), at(ms).wall_ms).unwrap();
            splitter.split(engine.store(), expiry, &mut stats[0]).unwrap();
            let _ = engine.retain(at(ms), &stats);
            let start = engine.node().log(log).unwrap().decided_start().unsigned_abs();
            assert!(ms - start * 100 <= 4_000, "{start} is still kept at {ms}");
            assert!(start == 0 || ms - (start - 1) * 100 > 3_000, "{start} at {ms}");
        }
    }
}
