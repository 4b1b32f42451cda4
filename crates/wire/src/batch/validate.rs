//! Validation of the records of a produced batch: one pass, and no allocation per record.
//!
//! As in Kafka, a record that does not parse fails the batch as a whole, and records that parse but break a rule are all
//! listed (KIP-467). Two things that Kafka stores are rejected, because not every client can read them: wrong offset
//! deltas in an uncompressed batch, and lengths below -1.

use std::fmt;
use std::ops::RangeInclusive;

use super::compress::DecompressLimits;
use super::error::BatchError;
use super::header::{BatchHeader, NO_TIMESTAMP};
use super::records::records;
use crate::ErrorCode;

/// What the records of a batch must satisfy beyond being readable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRules {
    /// Whether each record needs a key, as in a compacted topic.
    pub key_required: bool,
    /// Accepted timestamps, milliseconds since 1970 UTC. A record without a timestamp always passes.
    pub timestamps_ms: RangeInclusive<i64>,
    /// Most bytes that compressed records may decompress to.
    pub decompressed_bytes_max: usize,
    /// Most invalid records that are listed. All are counted.
    pub listed_max: usize,
}

/// What validation learned of a valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidRecords {
    /// The largest timestamp of its records, milliseconds since 1970 UTC; -1 if none has one.
    pub max_timestamp: i64,
    /// Bytes of its records, decompressed.
    pub bytes: usize,
}

/// The rule that a record breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordViolation {
    /// It has no key, and the topic is compacted.
    MissingKey,
    /// Its timestamp, in milliseconds since 1970 UTC, is outside the accepted range.
    Timestamp(i64),
    /// Its offset delta is not its position in the batch.
    OffsetDelta(i32),
}

impl fmt::Display for RecordViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingKey => f.write_str("a compacted topic needs a key in each record"),
            Self::Timestamp(ms) => write!(
                f,
                "timestamp {ms} is outside message.timestamp.before.max.ms and message.timestamp.after.max.ms"
            ),
            Self::OffsetDelta(delta) => write!(f, "offset delta {delta} is not the record's position"),
        }
    }
}

/// The records of a batch that break a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordViolations {
    /// Position in the batch and rule, for the first [`RecordRules::listed_max`] of them.
    pub listed: Vec<(i32, RecordViolation)>,
    /// How many there are.
    pub count: usize,
    has_timestamp: bool,
}

impl RecordViolations {
    #[cold]
    fn add(&mut self, index: i32, violation: RecordViolation, listed_max: usize) {
        self.count += 1;
        self.has_timestamp |= matches!(violation, RecordViolation::Timestamp(_));
        if self.listed.len() < listed_max {
            self.listed.push((index, violation));
        }
    }
}

impl fmt::Display for RecordViolations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the batch has {} invalid record(s)", self.count)?;
        match self.listed.first() {
            Some((index, violation)) => write!(f, "; the first is record {index}: {violation}"),
            None => Ok(()),
        }
    }
}

/// Why a batch failed validation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatch {
    /// The batch fails as a whole.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Some of its records break a rule.
    #[error("{0}")]
    Records(RecordViolations),
}

impl InvalidBatch {
    /// Returns the error code that the producer gets. One invalid timestamp makes it INVALID_TIMESTAMP, as in Kafka.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(error) => error.code(),
            Self::Records(violations) if violations.has_timestamp => ErrorCode::InvalidTimestamp,
            Self::Records(_) => ErrorCode::InvalidRecord,
        }
    }
}

/// Validates every record of a batch that passed [`check_produced`](super::check_produced).
///
/// # Errors
/// [`InvalidBatch::Batch`] if the records do not decompress, do not parse, or are not as many as the header says;
/// else [`InvalidBatch::Records`] if any breaks a rule.
pub fn validate_records(batch: &[u8], rules: &RecordRules) -> Result<ValidRecords, InvalidBatch> {
    let set = records(batch, &DecompressLimits::of_size(rules.decompressed_bytes_max))?;
    let base_timestamp = set.header().base_timestamp;
    let accepted = *rules.timestamps_ms.start()..=*rules.timestamps_ms.end();
    let mut max_timestamp = NO_TIMESTAMP;
    let mut violations = RecordViolations::default();
    for (index, record) in (0..).zip(&set) {
        let record = record?;
        if !record.headers.is_empty() {
            for header in record.headers {
                header.map_err(|reason| BatchError::Record { index, reason })?;
            }
        }
        let timestamp = base_timestamp.saturating_add(record.timestamp_delta);
        max_timestamp = max_timestamp.max(timestamp);
        if rules.key_required && record.key.is_none() {
            violations.add(index, RecordViolation::MissingKey, rules.listed_max);
        } else if !accepted.contains(&timestamp) && timestamp != NO_TIMESTAMP {
            violations.add(index, RecordViolation::Timestamp(timestamp), rules.listed_max);
        } else if record.offset_delta != index {
            let violation = RecordViolation::OffsetDelta(record.offset_delta);
            violations.add(index, violation, rules.listed_max);
        }
    }
    if violations.count > 0 {
        return Err(InvalidBatch::Records(violations));
    }
    Ok(ValidRecords {
        max_timestamp,
        bytes: set.body().len(),
    })
}

/// Returns the largest timestamp of a stored batch: its header's, or that of its records if the header has none.
/// Returns -1 if no readable record has one.
pub fn max_timestamp_of(batch: &[u8], header: &BatchHeader, limits: &DecompressLimits) -> i64 {
    if header.max_timestamp >= 0 {
        return header.max_timestamp;
    }
    let Ok(set) = records(batch, limits) else {
        return NO_TIMESTAMP;
    };
    let timestamps = set.iter().flatten().map(|record| set.timestamp_of(&record));
    timestamps.fold(NO_TIMESTAMP, i64::max)
}

#[cfg(test)]
#[path = "validate_test.rs"]
mod tests;
