//! Finds the oldest unread record after a committed offset, on either back end.
//!
//! Transaction markers, aborted batches and compacted gaps have offsets, but a consumer gets no record of them, and so
//! never commits past them. The search notes what it has passed in the log's state. The next search continues there,
//! and the lag is 0 once that reaches the end.

use std::time::{Duration, Instant};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::log::AbortedRanges;
use anabranch_engine::records::Records;
use anabranch_wire::batch::{self, BatchHeader, BatchIter, DecompressLimits};

use super::backend::KafkaOffsets;
use super::{Broker, progress};

/// The most batches that a search passes one by one. One that may wait then reads [`READ_BYTES`] at a time.
const SINGLE_BATCHES_MAX: usize = 8;
const READ_BYTES: usize = 1 << 20;

/// After so long a search starts no further read.
const READ_TIME: Duration = Duration::from_millis(250);

/// The most partitions that [`search_in_memory`] looks at.
const PARTITIONS_MAX: usize = 256;

/// The result of a search.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OldestUnread {
    /// The record is in this batch. One of an open transaction counts.
    InBatch(BatchHeader),
    /// No record follows.
    Absent,
    /// The batches are not at hand, or there were too many for one search.
    Unknown,
}

impl OldestUnread {
    pub(crate) fn header(self) -> Option<BatchHeader> {
        match self {
            Self::InBatch(header) => Some(header),
            Self::Absent | Self::Unknown => None,
        }
    }
}

/// Searches `from..end` of a log. It leaves memory only if it `may_wait`. Call it without the engine's lock.
pub(crate) fn oldest(broker: &Broker, log: LogId, from: Offset, end: Offset, may_wait: bool) -> OldestUnread {
    let records = broker.backend.records();
    let is_ordinary = |header: &BatchHeader| !header.is_transactional() && ends_with_record(header);
    if let Some(header) = records.first_header(log, from, end, false).filter(is_ordinary) {
        return OldestUnread::InBatch(header);
    }
    let search = broker.with(|core| {
        let state = core.node().log(log)?;
        Some(Search {
            records: &*records,
            log,
            at: state.skip_recordless(from),
            last_stable: state.last_stable_offset(),
            end,
            aborted: state.aborted(),
        })
    });
    let Some(mut search) = search else {
        return OldestUnread::Unknown;
    };
    let passed_from = search.at;
    let found = search.run(may_wait);
    if search.at > passed_from {
        broker.update(|update| update.node_mut().note_recordless(log, passed_from..search.at));
    }
    found
}

/// Searches a group's shortest backlogs as far as their batches are in memory, so that its lag is current.
pub(crate) fn search_in_memory(broker: &Broker, group: &str, in_kafka: &KafkaOffsets) {
    let mut backlogs = broker.with(|core| {
        let all = progress::of(core.node(), group, ..).chain(progress::in_kafka(core.node(), in_kafka));
        let lagging = all.filter(|one| one.lag() > 0);
        Vec::from_iter(lagging.filter_map(|one| Some((one.log?, one.first_unread()..one.end))))
    });
    backlogs.sort_by_key(|(_, offsets)| offsets.end - offsets.start);
    for (log, offsets) in backlogs.into_iter().take(PARTITIONS_MAX) {
        oldest(broker, log, offsets.start, offsets.end, false);
    }
}

/// Returns whether a batch is sure to have a record at its last offset. Kafka's compaction keeps a batch's offsets.
fn ends_with_record(header: &BatchHeader) -> bool {
    !header.is_control() && header.record_count > header.last_offset_delta
}

struct Search<'a> {
    records: &'a dyn Records,
    log: LogId,
    /// No record lies between the committed offset and this one.
    at: Offset,
    last_stable: Offset,
    end: Offset,
    /// Empty at a node, whose cache marks the aborted batches.
    aborted: AbortedRanges,
}

impl Search<'_> {
    fn run(&mut self, may_wait: bool) -> OldestUnread {
        let began = Instant::now();
        for step in 0.. {
            if self.at >= self.end {
                return OldestUnread::Absent;
            }
            let reads_many = step >= SINGLE_BATCHES_MAX;
            if (reads_many && !may_wait) || (step > 0 && began.elapsed() >= READ_TIME) {
                break;
            }
            let Some(header) = self.records.first_header(self.log, self.at, self.end, may_wait) else {
                break;
            };
            let before = self.at;
            let found = match self.has_record(&header) {
                Some(true) => Some(header),
                Some(false) => {
                    self.at = header.next_offset();
                    let has_more = reads_many && self.at < self.last_stable;
                    has_more.then(|| self.read(READ_BYTES)).flatten()
                }
                None if may_wait => self.read(1),
                None => None,
            };
            if let Some(header) = found {
                self.at = self.at.max(header.base_offset);
                return OldestUnread::InBatch(header);
            }
            if self.at <= before {
                break;
            }
        }
        OldestUnread::Unknown
    }

    /// Returns whether a batch has a record from the search's offset on; `None` if only its records can show that.
    fn has_record(&self, header: &BatchHeader) -> Option<bool> {
        let is_aborted = header.is_transactional()
            && (self.records.is_aborted(header)
                || self.aborted.is_aborted(header.producer_id, header.base_offset));
        if header.is_control() || is_aborted || header.record_count == 0 {
            return Some(false);
        }
        let offsets_before = self.at.saturating_sub(header.base_offset);
        (i64::from(header.record_count) > offsets_before).then_some(true)
    }

    /// Passes the batches without a record among about so many bytes. Returns the first that has one. May block.
    fn read(&mut self, bytes: usize) -> Option<BatchHeader> {
        let upto = if self.at < self.last_stable {
            self.last_stable.min(self.end)
        } else {
            self.end
        };
        for slice in self.records.read(self.log, self.at, upto, bytes).ok()? {
            for (position, header) in BatchIter::new(&slice).map_while(Result::ok) {
                let decode = || has_record_from(&slice[position..position + header.size()], self.at);
                if self.has_record(&header).unwrap_or_else(decode) {
                    return Some(header);
                }
                self.at = header.next_offset();
            }
        }
        None
    }
}

/// Returns whether a batch has a record from an offset on. What cannot be decoded counts, since no member can pass it.
fn has_record_from(batch: &[u8], from: Offset) -> bool {
    let Ok(set) = &batch::records(batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)) else {
        return true;
    };
    set.into_iter()
        .any(|record| record.map_or(true, |record| set.offset_of(&record) >= from))
}

#[cfg(test)]
mod tests;
