//! Scans one partition for a search, forward or backward.
//!
//! A log can only be read forward, so a scan takes a window of offsets from the near end of its range. The window grows
//! while its batches are small, and a backward window shrinks if they do not fit into one read.

use std::collections::VecDeque;
use std::ops::Range;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::{
    ADMIN_SEARCH_BYTES_MAX, ADMIN_SEARCH_RECORDS_MAX, DECOMPRESSED_BATCH_BYTES_MAX,
};
use anabranch_core::log::{AbortedRanges, Log};
use anabranch_core::ordering::SlotScheme;
use anabranch_engine::slices::SourceError;
use anabranch_wire::batch::{BatchHeader, DecompressLimits, Record, records};
use bytes::Bytes;

use super::filter::Filter;
use crate::admin::decoder::Decoder;
use crate::admin::messages::{READ_BYTES, message, read_batches};
use crate::admin::model::{FoundRecord, SearchRange};
use crate::broker::Broker;

/// The offsets of a scan's first window. Most partitions add few records to a page.
const FIRST_WINDOW: i64 = 16;

/// A read counts as at least so many bytes, which bounds the partitions that one request touches.
const READ_COST_BYTES: usize = 4 << 10;

type Batches = Vec<(BatchHeader, Bytes)>;

/// What a request searches for, checked.
pub(super) struct Query {
    pub(super) filter: Filter,
    pub(super) decoder: Decoder,
    pub(super) is_oldest_first: bool,
    pub(super) limit: usize,
    /// Of each key, value and header.
    pub(super) bytes_max: usize,
}

impl Query {
    /// Checks a record against the filter. Notes the first `decode_error` that may hide a match.
    fn matches(&self, record: &Record<'_>, decode_error: &mut Option<String>) -> bool {
        let headers = record.headers.into_iter().flatten();
        let headers = headers.map(|header| (header.key, header.value));
        let json = |part| match self.decoder.decode(record, part)? {
            Ok(decoded) => Some(decoded.json),
            Err(reason) => {
                decode_error.get_or_insert(reason);
                None
            }
        };
        self.filter.matches(record.key, record.value, headers, json)
    }
}

/// The work that a request has done.
#[derive(Default)]
pub(super) struct Budget {
    records: u64,
    read_bytes: usize,
    decoded_bytes: usize,
    pub(super) unreadable_batches: u64,
    pub(super) decode_error: Option<String>,
}

impl Budget {
    pub(super) fn is_spent(&self, query: &Query) -> bool {
        query.decoder.is_spent()
            || self.records >= ADMIN_SEARCH_RECORDS_MAX
            || self.read_bytes.max(self.decoded_bytes) >= ADMIN_SEARCH_BYTES_MAX
    }
}

/// The position of a search in one partition.
pub(super) struct PartitionScan {
    partition: i32,
    pub(super) log: LogId,
    high_watermark: Offset,
    last_stable: Offset,
    aborted: AbortedRanges,
    /// The offsets that are neither returned nor known not to match.
    pub(super) offsets: Range<Offset>,
    /// Matches that wait for their turn, in the order of the scan.
    matches: VecDeque<FoundRecord>,
    /// Where the near end of `offsets` goes once `matches` is empty.
    edge: Offset,
    /// The timestamp of the last record that was examined.
    reached_ms: Option<i64>,
    window: i64,
}

impl PartitionScan {
    /// Starts a scan of the part of `range` that the log has.
    pub(super) fn new(log: &Log, range: SearchRange) -> Self {
        let high_watermark = log.high_watermark();
        let end = range.end.unwrap_or(high_watermark).clamp(0, high_watermark);
        Self {
            partition: range.partition,
            log: log.id(),
            high_watermark,
            last_stable: log.last_stable_offset(),
            aborted: log.aborted(),
            offsets: range.start.max(log.start()).min(end)..end,
            matches: VecDeque::new(),
            edge: 0,
            reached_ms: range.time_ms,
            window: FIRST_WINDOW,
        }
    }

    pub(super) fn offsets_left(&self) -> u64 {
        u64::try_from(self.offsets.end - self.offsets.start).unwrap_or(0)
    }

    /// Returns the timestamp of the next match, else of the last record examined. `None` before the first.
    pub(super) fn time_ms(&self) -> Option<i64> {
        self.matches
            .front()
            .map(|next| next.message.time_ms)
            .or(self.reached_ms)
    }

    /// Returns the range with which another request continues; `None` if the scan is complete.
    pub(super) fn remaining(&self) -> Option<SearchRange> {
        (self.offsets_left() > 0).then(|| SearchRange {
            partition: self.partition,
            start: self.offsets.start,
            end: Some(self.offsets.end),
            time_ms: self.time_ms(),
        })
    }

    /// Takes the next match. `None` if the scan has to advance first.
    pub(super) fn take_match(&mut self, query: &Query) -> Option<FoundRecord> {
        let record = self.matches.pop_front()?;
        self.shrink(query);
        Some(record)
    }

    /// Moves the near end of `offsets` up to the next match, or to the edge of what was examined.
    fn shrink(&mut self, query: &Query) {
        let next = self.matches.front().map(|next| next.message.offset);
        match query.is_oldest_first {
            true => self.offsets.start = next.unwrap_or(self.edge),
            false => self.offsets.end = next.map_or(self.edge, |offset| offset + 1),
        }
    }

    /// Examines the next window, or at least its first batch. May block on the disk.
    pub(super) fn advance(
        &mut self,
        broker: &Broker,
        query: &Query,
        budget: &mut Budget,
    ) -> Result<(), SourceError> {
        let (batches, window) = self.read_window(broker, query, budget)?;
        self.edge = if query.is_oldest_first {
            window.end
        } else {
            window.start
        };
        for (header, batch) in &batches {
            self.examine((header, batch), &window, query, budget);
            if self.matches.len() >= query.limit {
                self.matches.truncate(query.limit);
                if let Some(last) = self.matches.back().map(|last| &last.message) {
                    self.edge = last.offset + i64::from(query.is_oldest_first);
                    self.reached_ms = Some(last.time_ms);
                }
                break;
            }
            if budget.is_spent(query) {
                let edge = if query.is_oldest_first {
                    header.next_offset()
                } else {
                    header.base_offset
                };
                self.edge = edge.clamp(window.start, window.end);
                break;
            }
        }
        self.shrink(query);
        Ok(())
    }

    /// Returns the batches at the near end of `offsets` in the order of the scan, and the offsets that they cover.
    fn read_window(
        &mut self,
        broker: &Broker,
        query: &Query,
        budget: &mut Budget,
    ) -> Result<(Batches, Range<Offset>), SourceError> {
        let Range { start, end } = self.offsets;
        loop {
            let wanted = match query.is_oldest_first {
                true => start..start.saturating_add(self.window).min(end),
                false => end.saturating_sub(self.window).max(start)..end,
            };
            let (mut batches, reached) = self.read(broker, wanted.clone())?;
            let bytes: usize = batches.iter().map(|(_, batch)| batch.len()).sum();
            budget.read_bytes += bytes.max(READ_COST_BYTES);
            if bytes < READ_BYTES / 4 {
                self.window = self.window.saturating_mul(4);
            }
            if query.is_oldest_first {
                return Ok((batches, start..reached.min(end)));
            }
            if reached >= end {
                let first = batches
                    .first()
                    .map_or(wanted.start, |(header, _)| header.base_offset);
                batches.reverse();
                return Ok((batches, first.clamp(start, wanted.start)..end));
            }
            // It ends: a window of one offset has at most one batch.
            self.window = ((reached - wanted.start) / 2).max(1);
        }
    }

    /// Reads the batches that overlap `offsets`, up to about [`READ_BYTES`]. Returns them with the offset that they reach.
    fn read(&self, broker: &Broker, offsets: Range<Offset>) -> Result<(Batches, Offset), SourceError> {
        let (mut batches, mut at, mut bytes) = (Vec::new(), offsets.start, 0);
        while at < offsets.end && bytes < READ_BYTES {
            let mut more = read_batches(broker, self.log, at..offsets.end, READ_BYTES - bytes)?;
            if more.is_empty() {
                // A read leaves out a batch that goes on past the end of its range.
                more = read_batches(broker, self.log, at..self.high_watermark, 1)?;
            }
            more.retain(|(header, _)| header.base_offset < offsets.end && header.next_offset() > at);
            at = more
                .last()
                .map_or(offsets.end, |(header, _)| header.next_offset());
            bytes += more.iter().map(|(_, batch)| batch.len()).sum::<usize>();
            batches.append(&mut more);
        }
        Ok((batches, at))
    }

    /// Adds the matches of a batch that lie in `window`: at most `query.limit`, the first in the order of the scan.
    fn examine(
        &mut self,
        (header, batch): (&BatchHeader, &[u8]),
        window: &Range<Offset>,
        query: &Query,
        budget: &mut Budget,
    ) {
        if header.is_control() {
            return;
        }
        let Ok(set) = records(batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)) else {
            budget.unreadable_batches += 1;
            return;
        };
        let (mut found, mut reached_ms) = (VecDeque::new(), None);
        for record in &set {
            let Ok(record) = record else {
                budget.unreadable_batches += 1;
                break;
            };
            budget.records += 1;
            budget.decoded_bytes += record.raw.len();
            if !window.contains(&set.offset_of(&record)) {
                continue;
            }
            if query.is_oldest_first || reached_ms.is_none() {
                reached_ms = Some(set.timestamp_of(&record));
            }
            if query.matches(&record, &mut budget.decode_error) {
                match query.is_oldest_first {
                    true => found.push_back(record),
                    false => found.push_front(record),
                }
                found.truncate(query.limit);
            }
        }
        self.reached_ms = reached_ms.or(self.reached_ms);
        let transaction = match header.is_transactional() {
            true if self.aborted.is_aborted(header.producer_id, header.base_offset) => Some("aborted"),
            true if header.base_offset >= self.last_stable => Some("unstable"),
            _ => None,
        };
        self.matches.extend(found.iter().map(|record| FoundRecord {
            partition: self.partition,
            message: message(&query.decoder, &SlotScheme::BY_KEY, &set, record, query.bytes_max),
            transaction: transaction.map(str::to_owned),
        }));
    }
}
