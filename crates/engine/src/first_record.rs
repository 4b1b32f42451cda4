//! A response with one record of an unsplit partition, at its log offset.
//!
//! The coordinator asks for it after a lull in co-partitioned topics, and needs the record's slot.

use anabranch_core::cursor::Sieve;
use anabranch_core::ids::Offset;
use anabranch_core::limits::{SLICE_ANSWER_BYTES_MAX, SLICE_SCAN_BYTES_MAX};
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SlotRule;

use crate::fetch::{Batches, FetchError, Read, Seen, read_one};
use crate::slices::{ReadLimits, ScanCache, SliceQuery};

/// Reads the first committed record from an offset on. Returns `None` if the disk is needed and must not be used.
pub(crate) fn read(
    from: Batches<'_>,
    scans: &ScanCache,
    (seen, offset): (&Seen, Offset),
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
        bytes_max: SLICE_ANSWER_BYTES_MAX,
        records_max: 1,
        scan_bytes_max: SLICE_SCAN_BYTES_MAX,
    };
    let read = crate::slice_fetch::read_from(from, scans, seen, &query, &limits);
    // Markers and aborted records are not held back: the client must pass them to reach the end.
    if let Ok(read) = &read
        && read.records.is_empty()
        && read.scanned_to > offset
    {
        return read_one(
            from,
            seen,
            (offset, read.scanned_to),
            SLICE_ANSWER_BYTES_MAX,
            true,
        );
    }
    crate::slice_fetch::into_read(read, from)
}
