//! Finding batches by time.

use anabranch_ids::{LogId, Offset};
use bytes::Bytes;

use super::{Failure, READ_BYTES_MAX, Range};
use crate::error::ReadError;
use crate::format::batch;
use crate::index::{LogIndex, Run, Span};
use crate::shared::Shared;

/// The newest moment in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxTimestamp {
    /// The largest timestamp of its records, in milliseconds since 1970 UTC.
    pub timestamp: i64,
    /// Base offset of the first batch that has it.
    pub base_offset: Offset,
}

impl Shared {
    /// The first batch within `from..upto` that has a record at or after `timestamp`.
    pub(crate) fn first_batch_at_or_after_time(
        &self,
        log: LogId,
        timestamp: i64,
        from: Offset,
        upto: Offset,
    ) -> Result<Option<Bytes>, ReadError> {
        let mut from = from;
        while let Some(base) = self.retrying(|| self.run_at_or_after(log, timestamp, from, upto))? {
            // The run holds such a batch, but perhaps only one below `from`; then the search goes on behind it.
            let start = base.base_offset.max(from);
            let range = Range {
                from: start,
                upto: base.last_offset.saturating_add(1),
                max_bytes: usize::MAX,
                at_least_one: true,
            };
            // A read ends at the clean point, which may be in the run.
            let mut next = range.upto;
            for slice in self.read(log, range)? {
                for (position, found) in batch::walk(&slice) {
                    let inside = found.last_offset >= from && found.last_offset < upto;
                    if inside && found.max_timestamp >= timestamp {
                        return Ok(Some(slice.slice(position..position + found.bytes)));
                    }
                    next = found.last_offset.saturating_add(1);
                }
            }
            from = next;
        }
        Ok(None)
    }

    /// The first run that reaches into `from..upto` and has such a batch.
    fn run_at_or_after(
        &self,
        log: LogId,
        timestamp: i64,
        from: Offset,
        upto: Offset,
    ) -> Result<Option<Run>, Failure> {
        let wanted = |run: &&Run| run.last_offset >= from && run.max_timestamp >= timestamp;
        // Both under one lock: a segment that is sealed in between would be in neither.
        let (spans, in_active) = {
            let state = self.read_state();
            let Some(log) = state.index.logs.get(&log) else {
                return Ok(None);
            };
            let candidates = log.clean_spans().chain(&log.spans).filter(|span| {
                let summary = &span.summary;
                summary.last_offset >= from
                    && summary.first_offset < upto
                    && summary.max_timestamp >= timestamp
            });
            let spans: Vec<_> = candidates.cloned().collect();
            let mut active = log.active.iter().filter(|run| run.last_offset >= log.clean_point);
            (spans, active.find(wanted).copied())
        };
        for span in spans {
            let entries = self
                .files
                .entries(&span)
                .map_err(|error| (error, Some(span.segment.clone())))?;
            if let Some(run) = entries.iter().find(wanted) {
                return Ok(Some(*run).filter(|run| run.base_offset < upto));
            }
        }
        Ok(in_active.filter(|run| run.base_offset < upto))
    }

    /// The largest timestamp of a log's batches, by the segments that reach above the log's start.
    pub(crate) fn max_timestamp(&self, log: LogId) -> Option<MaxTimestamp> {
        let state = self.read_state();
        let parts = newest_of_parts(state.index.logs.get(&log)?);
        parts.map(|(newest, _)| newest).reduce(|best, next| {
            if best.timestamp >= next.timestamp {
                best
            } else {
                next
            }
        })
    }

    /// Returns the largest timestamp that compaction has left in a log.
    pub(crate) fn surviving_max_timestamp(&self, log: LogId) -> Result<Option<i64>, ReadError> {
        let parts: Vec<_> = match self.read_state().index.logs.get(&log) {
            Some(log) => newest_of_parts(log).collect(),
            None => Vec::new(),
        };
        let mut best = None;
        for (newest, mut unknown) in parts {
            if unknown.is_empty() {
                best = best.max(Some(newest.timestamp));
            }
            while !unknown.is_empty() && best < Some(newest.timestamp) {
                let range = Range {
                    from: unknown.start,
                    upto: unknown.end,
                    max_bytes: READ_BYTES_MAX,
                    at_least_one: true,
                };
                unknown.start = unknown.end;
                let slices = self.read(log, range)?;
                for (_, found) in slices.iter().flat_map(|slice| batch::walk(slice)) {
                    best = best.max(Some(found.max_timestamp));
                    unknown.start = found.last_offset.saturating_add(1);
                }
            }
        }
        Ok(best)
    }
}

/// Iterates over the largest timestamp of each span and active run of a log. If that is in a part of the shared log below
/// the clean point, it comes with the offsets that are left there; otherwise with none.
fn newest_of_parts(log: &LogIndex) -> impl Iterator<Item = (MaxTimestamp, std::ops::Range<Offset>)> + '_ {
    let newest = |timestamp, base_offset| MaxTimestamp {
        timestamp,
        base_offset,
    };
    let of_span = move |span: &Span| {
        let summary = &span.summary;
        (
            newest(summary.max_timestamp, summary.max_timestamp_base),
            summary.last_offset,
        )
    };
    let active = log.active.iter().filter(|run| run.last_offset >= log.floor());
    let active = active.map(move |run| (newest(run.max_timestamp, run.max_timestamp_base), run.last_offset));
    let shared = log.spans.iter().map(of_span).chain(active).map(|(newest, last)| {
        let is_cleaned = newest.base_offset < log.clean_point;
        (
            newest,
            if is_cleaned {
                log.clean_point..last + 1
            } else {
                0..0
            },
        )
    });
    log.clean_spans()
        .map(move |span| (of_span(span).0, 0..0))
        .chain(shared)
}
