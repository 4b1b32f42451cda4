//! A response with one or a few records of an unsplit partition, at their log offsets.
//!
//! The coordinator asks for it in a slow start, and after a lull in co-partitioned topics, when it needs the record's slot.

use anabranch_core::cursor::Sieve;
use anabranch_core::ids::Offset;
use anabranch_core::limits::{SLICE_ANSWER_BYTES_MAX, SLICE_SCAN_BYTES_MAX};
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SlotRule;

use crate::fetch::{Batches, FetchError, Read, Seen, read_one};
use crate::slices::{ReadLimits, ScanCache, SliceQuery};

/// Reads the first committed records from an offset on. Returns `None` if the disk is needed and must not be used.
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
    let mut read = crate::slice_fetch::read_from(from, scans, seen, &query, &limits);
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
