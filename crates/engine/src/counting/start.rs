//! What the planner needs to know of the first records of a count, before it splits them.

use anabranch_core::cursor::Record;
use anabranch_core::ids::Offset;
use anabranch_core::limits::TALLY_STEP_BYTES;
use anabranch_core::ordering::Barrier;
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;

use super::CountTask;
use crate::slices::{self, ScanCache, SourceError};

/// Records at the start of a count that are listed one by one.
const FIRST_RECORDS: Offset = 4_096;

/// Lists the first records of a count, with the one before them.
pub(super) fn first_records(
    source: &dyn slices::Source,
    scans: &ScanCache,
    task: &CountTask,
) -> Result<Vec<Record>, SourceError> {
    let from = task.wanted.from.saturating_sub(1).max(task.log_start);
    let mut sieve = Sieve::empty(Offset::MAX).with_scheme(task.scheme());
    sieve.add(&SlotSet::all(), from);
    let query = slices::SliceQuery {
        log: task.log,
        id_bits: 0,
        sieve: &sieve,
        from,
        upto: from.saturating_add(FIRST_RECORDS).min(task.high_watermark),
    };
    let found = slices::recall(source, scans, &query, task.high_watermark, TALLY_STEP_BYTES)?;
    Ok(found
        .records
        .into_iter()
        .map(|(offset, slot)| Record { offset, slot })
        .collect())
}

/// Looks for barriers at the start of a count. It begins one record earlier, which a member may still be processing.
pub(super) fn first_barriers(
    source: &dyn slices::Source,
    scans: &ScanCache,
    task: &CountTask,
) -> Result<Vec<Barrier>, SourceError> {
    let from = task.wanted.from.saturating_sub(1).max(task.log_start);
    let scheme = task.scheme();
    let offsets = from..task.high_watermark;
    slices::first_barriers(
        source,
        scans,
        task.log,
        scheme.ordering_key(),
        offsets,
        TALLY_STEP_BYTES,
    )
}
