//! The fields of a batch header that decisions depend on.

use anabranch_wire::batch::BatchHeader;

/// What the core needs to know of a record batch: fields of its header, and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchFacts {
    /// Producer id; negative for a producer that is not idempotent.
    pub producer_id: i64,
    /// Epoch of the producer id.
    pub producer_epoch: i16,
    /// Sequence number of the first record.
    pub base_sequence: i32,
    /// Records in the batch, at least 1.
    pub record_count: i32,
    /// Offset of the last record minus that of the first.
    pub last_offset_delta: i32,
    /// Timestamp of the first record in milliseconds, -1 if it has none.
    pub base_timestamp: i64,
    /// Largest timestamp in milliseconds, -1 if no record has one.
    pub max_timestamp: i64,
    /// Bytes of the whole batch.
    pub size: usize,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

impl From<&BatchHeader> for BatchFacts {
    fn from(header: &BatchHeader) -> Self {
        Self {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            record_count: header.record_count,
            last_offset_delta: header.last_offset_delta,
            base_timestamp: header.base_timestamp,
            max_timestamp: header.max_timestamp,
            size: header.size(),
            is_transactional: header.is_transactional(),
        }
    }
}

impl BatchFacts {
    /// Returns whether the batch is the marker that ends a transaction: a transactional batch without a sequence number.
    pub fn is_marker(&self) -> bool {
        self.is_transactional && self.base_sequence < 0
    }
}
