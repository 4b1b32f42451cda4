//! What a Fetch shows of transactions.
//!
//! A reader of the whole log filters by itself: with `read_committed` it gets the batches below the last stable offset and a
//! list of the aborted transactions among them. A slice has committed records only, whatever its reader asks for.

use std::collections::BTreeSet;
use std::ops::Range;

use anabranch_core::ids::Offset;
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::log::{AbortedRanges, Log};
use anabranch_wire::batch::{BatchHeader, BatchIter, DecompressLimits, records};
use bytes::Bytes;

/// The leader epoch by which a cache of another cluster's logs marks an aborted batch.
pub const ABORTED_EPOCH: i32 = -2;

/// The transactions of a log, as one look saw them. It is taken before the read, so that it covers all that is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stability {
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The aborted transactions.
    pub aborted: AbortedRanges,
    /// Whether the read ends at the last stable offset.
    pub is_read_committed: bool,
}

impl Stability {
    /// Looks at a log for a reader of uncommitted records.
    pub(crate) fn of(log: &Log) -> Self {
        Self {
            last_stable_offset: log.last_stable_offset(),
            aborted: log.aborted(),
            is_read_committed: false,
        }
    }

    /// Returns whether a reader that gets records up to `end` sees none of an open or aborted transaction.
    pub(crate) fn shows_only_committed(&self, end: Offset) -> bool {
        self.is_read_committed || (self.aborted.is_empty() && self.last_stable_offset >= end)
    }

    fn is_visible(&self, header: &BatchHeader) -> bool {
        let is_aborted = || {
            header.leader_epoch == ABORTED_EPOCH
                || self.aborted.is_aborted(header.producer_id, header.base_offset)
        };
        let is_dropped = self.is_read_committed && header.is_transactional() && is_aborted();
        header.record_count > 0 && !header.is_control() && !is_dropped
    }

    /// Returns the offsets from the first batch to the last record that this reader's application gets of `batches`.
    pub(crate) fn visible_offsets(&self, batches: &[Bytes]) -> Option<Range<Offset>> {
        let all = batches.iter().flat_map(|slice| {
            BatchIter::new(slice)
                .map_while(Result::ok)
                .map(move |(at, header)| (&slice[at..at + header.size()], header))
        });
        let mut visible = all.filter(|(_, header)| self.is_visible(header)).peekable();
        let first = visible.peek()?.1.base_offset;
        let (batch, header) = visible.last()?;
        // A compacted batch keeps its last offset without that record.
        let survivor = (header.record_count <= header.last_offset_delta).then(|| {
            let set = records(batch, &DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX)).ok()?;
            let last = set.iter().map_while(Result::ok).last()?;
            Some(set.offset_of(&last))
        });
        Some(first..survivor.flatten().unwrap_or(header.last_offset()) + 1)
    }

    /// Lists the aborted transactions with a batch among `batches`, which have log offsets: the producer id and the offset of
    /// the first such batch, ascending. Some clients take one entry per record, so an earlier offset could be taken too early.
    /// That cannot happen to the transaction of the very first batch, which is listed by its own first offset, as on Kafka.
    pub fn aborted_among(&self, batches: &[Bytes]) -> Vec<(i64, Offset)> {
        if self.aborted.is_empty() {
            return Vec::new();
        }
        let headers = batches
            .iter()
            .flat_map(|slice| BatchIter::new(slice).map_while(Result::ok));
        let mut listed = BTreeSet::new();
        headers
            .enumerate()
            .filter(|(_, (_, header))| header.is_transactional())
            .filter_map(|(index, (_, header))| {
                let range = self.aborted.find(header.producer_id, header.base_offset)?;
                let first = if index == 0 {
                    range.first
                } else {
                    header.base_offset
                };
                listed.insert(range.marker).then_some((header.producer_id, first))
            })
            .collect()
    }
}
