//! Finds the records whose keys may be unknown.
//!
//! A batch gets its [`Spans`] when it is opened. They are empty if all its records have keys, so a read looks at
//! single records only in a batch that has a barrier for it.

use std::ops::{ControlFlow, Range};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::ordering::{Barrier, BarrierCause, KeyCheck, MessageType, OrderingKey, slot_of};
use anabranch_core::sieve::Sieve;
use anabranch_wire::batch::{BatchError, BatchHeader, DecompressLimits, IndexedBatch, Record};
use anabranch_wire::batch::{index_records, index_records_by};
use bytes::Bytes;

use super::ordered_log::OrderedLog;
use super::scan_cache::{Cost, ScanCache};
use super::source::{Source, SourceError};
use super::stretch::{Content, Opened};
use super::walk::{Way, walk};

/// The most causes that are told apart in one batch, chunk or search. Producers choose the Protobuf messages.
const CAUSES_MAX: usize = 32;

/// For each cause in some batches, the offsets from its first record to its last.
#[derive(Clone, Debug, Default)]
pub(super) struct Spans(Vec<Barrier>);

impl Spans {
    /// Indexes a batch by the ordering key, or else by its records' keys, and takes its spans.
    pub(super) fn index(
        &mut self,
        header: &BatchHeader,
        stored: &Bytes,
        limits: &DecompressLimits,
        key: Option<&OrderingKey>,
    ) -> Result<IndexedBatch, BatchError> {
        let index = match key {
            Some(key) => index_records_by(stored, limits, |record| {
                let found = key.find(record);
                let offset = offset_of(header, record);
                match &found {
                    Some((alternative, _)) => self.add_message(offset, key, *alternative, record),
                    None => self.add(offset..offset.saturating_add(1), &BarrierCause::NoKey),
                }
                Some(slot_of(found.as_ref().map(|(_, value)| &**value)))
            }),
            None => index_records(stored, limits),
        };
        match index.as_ref().map(IndexedBatch::keyless) {
            Ok(None) => {}
            Ok(Some(offsets)) => self.add(offsets, &BarrierCause::NoKey),
            Err(_) => {
                self.0.clear();
                self.add(header.base_offset..header.next_offset(), &BarrierCause::Unopened);
            }
        }
        index
    }

    /// Returns the spans of consecutive batches together.
    pub(super) fn of_all<'a>(batches: impl Iterator<Item = &'a Opened>) -> Self {
        let mut all = Self::default();
        for span in batches.flat_map(|batch| &batch.spans.0) {
            all.add(span.offsets.clone(), &span.cause);
        }
        all
    }

    fn add_message(&mut self, offset: Offset, key: &OrderingKey, alternative: usize, record: &Record<'_>) {
        let Some(frame) = key.message_frame(alternative, record) else {
            return;
        };
        let is_same = |span: &&mut Barrier| matches!(&span.cause, BarrierCause::Message(known) if known.alternative() == alternative && known.frame() == frame);
        let end = offset.saturating_add(1);
        match self.0.iter_mut().find(is_same) {
            Some(span) => span.offsets.end = end,
            None => self.add(
                offset..end,
                &BarrierCause::Message(MessageType::new(alternative, frame)),
            ),
        }
    }

    fn add(&mut self, offsets: Range<Offset>, cause: &BarrierCause) {
        if let Some(span) = self.0.iter_mut().find(|span| span.cause == *cause) {
            span.offsets = span.offsets.start.min(offsets.start)..span.offsets.end.max(offsets.end);
        } else if self.0.len() >= CAUSES_MAX && matches!(cause, BarrierCause::Message(_)) {
            // Whoever could stop at the message stops at this too, and then looks at the records.
            self.add(offsets, &BarrierCause::NoKey);
        } else {
            self.0.reserve_exact(1);
            self.0.push(Barrier {
                offsets,
                cause: cause.clone(),
            });
        }
    }

    /// Returns the part of `offsets` that may have barriers for a reader; `None` if it has none.
    pub(super) fn within(&self, offsets: Range<Offset>, check: &KeyCheck) -> Option<Barrier> {
        let start = |span: &Barrier| span.offsets.start.max(offsets.start);
        let end = |span: &Barrier| span.offsets.end.min(offsets.end);
        let spans = self.0.iter();
        let spans = spans.filter(|span| start(span) < end(span) && check.stops_at(&span.cause));
        let first = spans.clone().min_by_key(|span| start(span))?;
        Some(Barrier {
            offsets: start(first)..spans.map(end).max()?,
            cause: first.cause.clone(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(self.0.as_slice())
    }
}

fn offset_of(header: &BatchHeader, record: &Record<'_>) -> Offset {
    header.base_offset.saturating_add(i64::from(record.offset_delta))
}

fn cause_of(record: &Record<'_>, key: Option<&OrderingKey>) -> Option<BarrierCause> {
    let Some(key) = key else {
        return record.key.is_none().then_some(BarrierCause::NoKey);
    };
    let Some((alternative, _)) = key.find(record) else {
        return Some(BarrierCause::NoKey);
    };
    let frame = key.message_frame(alternative, record)?;
    Some(BarrierCause::Message(MessageType::new(alternative, frame)))
}

impl Opened {
    /// Returns the first barrier from `from` on that stops a slice which lacks some slots. A skipped record is none, since
    /// no member gets it.
    pub(super) fn first_barrier_to(&self, sieve: &Sieve, mut from: Offset) -> Option<Barrier> {
        loop {
            let key = sieve.scheme().ordering_key();
            let barrier = self.first_barrier(from, key, |cause| sieve.check().stops_at(cause))?;
            if barrier.offsets.end <= from {
                return Some(barrier);
            } else if barrier.is_open_below(sieve.open_below()) {
                from = sieve.open_below();
            } else if barrier.offsets.clone().all(|offset| sieve.is_skipped(offset)) {
                from = barrier.offsets.end;
            } else {
                return Some(barrier);
            }
        }
    }

    /// Returns the first record from `from` on whose cause is `wanted`, or the rest of a batch that cannot be opened.
    /// `key` is the ordering key that it was opened with.
    fn first_barrier(
        &self,
        from: Offset,
        key: Option<&OrderingKey>,
        wanted: impl Fn(&BarrierCause) -> bool,
    ) -> Option<Barrier> {
        let spans = self.spans.0.iter();
        let spans = spans.filter(|span| span.offsets.end > from && wanted(&span.cause));
        let first = spans.min_by_key(|span| span.offsets.start)?;
        let from = from.max(first.offsets.start);
        let Content::Records(index) = &self.content else {
            return Some(Barrier {
                offsets: from..first.offsets.end,
                cause: first.cause.clone(),
            });
        };
        index.records_from(from).find_map(|record| {
            let offset = offset_of(&self.header, &record);
            Some(Barrier {
                offsets: offset..offset.saturating_add(1),
                cause: cause_of(&record, key).filter(&wanted)?,
            })
        })
    }
}

/// Returns the first record of each cause in `offsets`, in order, as far as `bytes_max` bytes of records show them.
/// `offsets` must not end after the high watermark.
///
/// # Errors
/// Those of the source.
pub(crate) fn first_barriers(
    source: &dyn Source,
    cache: &ScanCache,
    log: LogId,
    key: Option<&OrderingKey>,
    offsets: Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<Barrier>, SourceError> {
    let way = Way {
        log: OrderedLog::new(log, key),
        from: offsets.start,
        end: offsets.end,
        records_end: Offset::MAX,
        upto: offsets.end,
        scan_bytes_max: bytes_max,
        reader: None,
    };
    let mut found: Vec<Barrier> = Vec::new();
    walk(source, cache, way, &mut Cost::default(), |batch| {
        while found.len() < CAUSES_MAX {
            let is_new = |cause: &BarrierCause| found.iter().all(|known| known.cause != *cause);
            match batch.first_barrier(offsets.start, key, is_new) {
                Some(barrier) => found.push(barrier),
                None => return ControlFlow::Continue(()),
            }
        }
        ControlFlow::Break(())
    })?;
    Ok(found)
}
