//! A response with one or a few records of an unsplit partition, at their log offsets.
//!
//! The coordinator asks for it in a slow start and in the search for a failing record; the reader then keeps its isolation
//! level.

use anabranch_core::cursor::Sieve;
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::{SLICE_ANSWER_BYTES_MAX, SLICE_SCAN_BYTES_MAX};
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SlotRule;
use bytes::Bytes;

use crate::fetch::{self, Batches, FetchError, Read, Seen, read_one};
use crate::slices::{
    FromDisk, InMemory, ReadLimits, ScanCache, SliceQuery, SliceRead, Source, SourceError, read_slice,
};

/// A source whose aborted batches are read like any other.
struct Unfiltered<'a>(&'a dyn Source);

impl Source for Unfiltered<'_> {
    fn read(
        &self,
        log: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        self.0.read(log, from, upto, bytes_max)
    }

    fn bytes_between(&self, log: LogId, from: Offset, upto: Offset) -> u64 {
        self.0.bytes_between(log, from, upto)
    }

    fn may_wait(&self) -> bool {
        self.0.may_wait()
    }
}

/// Reads as `read_uncommitted`. `query` ends at the last stable offset, beyond which the shared cache must keep no batch.
fn read_uncommitted(
    from: Batches<'_>,
    scans: &ScanCache,
    query: &SliceQuery<'_>,
    high_watermark: Offset,
    limits: &ReadLimits,
) -> Result<SliceRead, SourceError> {
    let read = |source: &dyn Source| {
        let stable = read_slice(&Unfiltered(source), scans, query, limits)?;
        if !stable.records.is_empty() || !(query.upto..high_watermark).contains(&stable.scanned_to) {
            return Ok(stable);
        }
        let query = SliceQuery {
            from: stable.scanned_to,
            upto: high_watermark,
            ..*query
        };
        read_slice(
            &Unfiltered(source),
            &ScanCache::new(SLICE_ANSWER_BYTES_MAX),
            &query,
            limits,
        )
    };
    match from {
        Batches::Stored(store, fetch::Source::Memory) => read(&InMemory(store)),
        Batches::Stored(store, fetch::Source::Disk) => read(&FromDisk(store)),
        Batches::Cached(cache) => read(cache),
    }
}

/// Reads the first records from an offset on. Returns `None` if the disk is needed and must not be used.
pub(crate) fn read(
    from: Batches<'_>,
    scans: &ScanCache,
    (seen, offset): (&Seen, Offset),
    (records_max, bytes_max): (usize, usize),
) -> Option<Result<Read, FetchError>> {
    let mut sieve = Sieve::empty(Offset::MAX).with_rule(SlotRule::CURRENT);
    sieve.add(&SlotSet::all(), offset);
    let query = SliceQuery {
        log: seen.log,
        id_bits: 0,
        sieve: &sieve,
        from: offset,
        upto: seen.stability.last_stable_offset,
    };
    let limits = ReadLimits {
        bytes_max: bytes_max.min(SLICE_ANSWER_BYTES_MAX),
        records_max,
        scan_bytes_max: SLICE_SCAN_BYTES_MAX,
    };
    let mut read = if !seen.stability.is_read_committed {
        read_uncommitted(from, scans, &query, seen.end(), &limits)
    } else {
        crate::slice_fetch::read_from(from, scans, seen, &query, &limits)
    };
    // Whoever looks into a response with log offsets expects whole batches in each piece.
    if let Ok(read) = &mut read
        && read.batches.len() > 1
    {
        read.batches = vec![read.batches.concat().into()];
    }
    // Markers and aborted records are not held back: the client must pass them to reach the end.
    if let Ok(read) = &read
        && read.records.is_empty()
        && read.scanned_to > offset
    {
        return read_one(from, seen, (offset, read.scanned_to), limits.bytes_max, true);
    }
    crate::slice_fetch::into_read(read, from)
}
