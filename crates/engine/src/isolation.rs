//! What a Fetch shows of transactions.
//!
//! A reader of the whole log filters by itself: with `read_committed` it gets the batches below the last stable offset and a
//! list of the aborted transactions among them. A slice has committed records only, whatever its reader asks for.

use std::collections::BTreeSet;

use anabranch_core::ids::Offset;
use anabranch_core::log::{AbortedRanges, Log};
use anabranch_wire::batch::BatchIter;
use bytes::Bytes;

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
