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

/// Makes the first batch of a log a run of its own, if its run has expired. Retention may hold such a run for slices, but
/// only until its oldest record is overdue. May block on the disk.
///
/// # Errors
/// If the store cannot read that batch. `stats` is then unchanged.
pub fn split_first_batch(store: &Store, expiry: Expiry, stats: &mut LogStats) -> Result<(), ReadError> {
    let index = stats.runs.partition_point(|run| run.last_offset < expiry.start);
    let expired = stats.runs.get_mut(index);
    let Some(run) = expired.filter(|run| (0..expiry.cutoff_ms).contains(&run.max_timestamp)) else {
        return Ok(());
    };
    let offsets = run.first_offset.max(expiry.start)..run.last_offset + 1;
    let first = read_timed(store, stats.log, offsets, 1)?.next();
    if let Some(batch) =
        first.filter(|batch| batch.max_timestamp >= 0 && batch.header.last_offset() < run.last_offset)
    {
        let front = Run {
            first_offset: run.first_offset,
            last_offset: batch.header.last_offset(),
            bytes: (batch.bytes.len() as u64).min(run.bytes),
            max_timestamp: batch.max_timestamp,
        };
        run.first_offset = front.last_offset + 1;
        run.bytes -= front.bytes;
        stats.runs.insert(index, front);
    }
    Ok(())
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
    fn the_first_batch_of_an_expired_run_shows_its_oldest_timestamp() {
        let mut engine = open(&Arc::new(SimDisk::new(1)));
        let log = create(&mut engine, &[("retention.ms", "3000")]);
        for ms in [0, 100, 200] {
            append_at(&mut engine, log, ms, true);
        }
        commit(&mut engine);
        for (now_ms, expected) in [(3_100, vec![(2, 200)]), (3_300, vec![(0, 0), (2, 200)])] {
            let mut stats = log_stats(engine.store(), [log]);
            let expiry = Expiry::of(engine.node().log(log).unwrap(), at(now_ms).wall_ms).unwrap();
            split_first_batch(engine.store(), expiry, &mut stats[0]).unwrap();
            let runs = stats[0].runs.iter();
            let ends = runs.map(|run| (run.last_offset, run.max_timestamp - at(0).wall_ms));
            assert_eq!(Vec::from_iter(ends), expected);
        }
    }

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
