//! Reads the live batches of several spans in one pass over their segments.
//!
//! Packing writes log by log, but the logs are interleaved in its input. Reading it log by log would read a segment once
//! for each of them, and keep the gaps in memory with the batches.

use std::sync::Arc;

use anabranch_ids::Offset;
use bytes::Bytes;

use super::files::{GAP_BYTES_MAX, READ_BYTES_MAX};
use crate::error::ReadError;
use crate::index::{Run, Span};
use crate::segment::Segment;
use crate::shared::Shared;
use crate::wal::pace::Pace;

/// The live part of a span.
pub(crate) struct Gathered {
    entries: Arc<[Run]>,
    /// The first live entry.
    first: usize,
    /// The payloads of the live entries, one after the other.
    payloads: Vec<u8>,
}

impl Gathered {
    /// Returns each live run with its batches.
    pub(crate) fn into_runs(self) -> impl Iterator<Item = (Run, Bytes)> {
        let mut payloads = Bytes::from(self.payloads);
        (self.first..self.entries.len()).map(move |nth| {
            let run = self.entries[nth];
            (run, payloads.split_to(run.payload_bytes as usize))
        })
    }
}

/// A frame to be read, ordered by its place on the disk.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Wanted {
    seq: u64,
    start: usize,
    end: usize,
    span: usize,
    entry: usize,
}

/// Returns how many frames from the front are read at once; at least one.
fn extent(frames: &[Wanted], bytes_max: usize) -> usize {
    let is_near = |pair: &&[Wanted]| {
        pair[1].seq == pair[0].seq
            && pair[1].start <= pair[0].end + GAP_BYTES_MAX
            && pair[1].end - frames[0].start <= bytes_max
    };
    1 + frames.windows(2).take_while(is_near).count()
}

impl Shared {
    /// Returns how many spans from the front [`Self::gather`] may take: they fit into half as much memory as the read
    /// cache has.
    pub(crate) fn gatherable(&self, spans: &[(Span, Offset)]) -> usize {
        let mut bytes = 0;
        let fits = |(span, _): &&(Span, Offset)| {
            bytes += span.summary.bytes;
            bytes <= self.options.read_cache_bytes as u64 / 2
        };
        spans.iter().take_while(fits).count()
    }

    /// Reads and verifies the runs of these spans that reach the offset given with each. An error comes with its segment.
    pub(crate) fn gather(
        &self,
        spans: &[(Span, Offset)],
        pace: &mut Pace,
    ) -> Result<Vec<Gathered>, (Arc<Segment>, ReadError)> {
        let mut all = Vec::with_capacity(spans.len());
        let mut frames = Vec::new();
        for (nth, (span, start)) in spans.iter().enumerate() {
            let entries = self
                .files
                .entries(span)
                .map_err(|error| (Arc::clone(&span.segment), error))?;
            let first = entries.partition_point(|run| run.last_offset < *start);
            let live = entries.iter().enumerate().skip(first);
            frames.extend(live.clone().map(|(entry, run)| Wanted {
                seq: span.segment.seq,
                start: run.position as usize,
                end: run.position as usize + run.frame_bytes(span.segment.kind),
                span: nth,
                entry,
            }));
            let payloads = Vec::with_capacity(live.map(|(_, run)| run.payload_bytes as usize).sum());
            all.push(Gathered {
                entries,
                first,
                payloads,
            });
        }
        // The frames of a span stay in order, since their positions ascend.
        frames.sort_unstable();
        let mut left = frames.as_slice();
        while let Some(first) = left.first() {
            let segment = &spans[first.span].0.segment;
            let failed = |error| (Arc::clone(segment), error);
            let read = |bytes_max| {
                let (near, rest) = left.split_at(extent(left, bytes_max));
                let range = first.start..near.last().map_or(first.end, |last| last.end);
                Ok((near, rest, self.files.unverified(segment, &range, None)?))
            };
            let (near, rest, bytes) = pace.request(READ_BYTES_MAX, read).map_err(failed)?;
            for frame in near {
                let (log, into) = (spans[frame.span].0.summary.log, &mut all[frame.span]);
                let payload =
                    self.files
                        .verified(log, segment, &into.entries[frame.entry], &bytes, first.start);
                into.payloads.extend_from_slice(&payload.map_err(failed)?);
            }
            left = rest;
        }
        Ok(all)
    }
}
