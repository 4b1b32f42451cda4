//! The search for a barrier among the offsets that a slice has passed without reading them.

use std::ops::ControlFlow;

use anabranch_core::limits::SLICE_SCAN_BYTES_MAX;

use super::ordered_log::OrderedLog;
use super::read::{SliceQuery, SliceRead, Stop};
use super::scan_cache::{Cost, ScanCache};
use super::source::{Source, SourceError};
use super::walk::{Halt, Way, walk};

/// Searches from the first offset of a query up to the end of its sieve. The result has no records, and there is no barrier
/// before its `scanned_to`.
///
/// # Errors
/// Those of the source, unless something was searched before.
pub(crate) fn search_unread(
    source: &dyn Source,
    cache: &ScanCache,
    query: &SliceQuery<'_>,
) -> Result<SliceRead, SourceError> {
    let sieve = query.sieve;
    let end = query.upto.min(sieve.to());
    let way = Way {
        log: OrderedLog::of_slice(query.log, sieve),
        from: query.from,
        end,
        records_end: end,
        upto: query.upto,
        scan_bytes_max: SLICE_SCAN_BYTES_MAX,
        reader: None,
    };
    let mut cost = Cost::default();
    let mut barrier = None;
    let (scanned_to, halt) = walk(source, cache, way, &mut cost, |batch| {
        let first = batch.first_barrier_to(sieve, query.from);
        barrier = first.filter(|barrier| barrier.offsets.start < end);
        match barrier {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })?;
    Ok(SliceRead {
        batches: Vec::new(),
        records: Vec::new(),
        end: query.from,
        scanned_to: barrier
            .as_ref()
            .map_or(scanned_to.min(end), |barrier| barrier.offsets.start),
        stop: match halt {
            Halt::End => Stop::Exhausted,
            Halt::Enough => Stop::Barrier,
            Halt::Budget => Stop::Budget,
            Halt::NeedsDisk => Stop::NeedsDisk,
        },
        barrier,
        passed: None,
        log_bytes: 0,
        cost,
    })
}
