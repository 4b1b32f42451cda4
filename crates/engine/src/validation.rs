//! Validation of a produced batch against the rules of its topic. Runs without the owner's lock.
//!
//! [`check_header`] costs one CRC pass. [`validate`] opens the records, and decompresses no more than its caller
//! allows, so that the caller can choose the thread and the memory for a large batch.

use anabranch_core::config::TimestampType;
use anabranch_core::limits::{DECOMPRESSED_BATCH_BYTES_MAX, reached};
use anabranch_wire::batch::{
    BatchError, BatchHeader, Compression, DecompressLimits, InvalidBatch, ProduceLimits, RecordRules,
    check_produced, recompress, set_max_timestamp, validate_records,
};
use bytes::{Bytes, BytesMut};

use crate::produce::Target;

/// A batch whose header and checksum are right.
#[derive(Clone, Debug)]
pub struct Produced {
    /// Where it goes.
    pub target: Target,
    /// Its header.
    pub header: BatchHeader,
    /// The whole batch.
    pub bytes: Bytes,
}

/// What one validation may spend.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    /// Most bytes of decompressed records.
    pub decompressed_bytes: usize,
    /// Most invalid records that are listed.
    pub record_errors: usize,
}

impl Allowance {
    /// Enough for every valid batch. Lists the first invalid record.
    pub const FULL: Self = Self {
        decompressed_bytes: DECOMPRESSED_BATCH_BYTES_MAX,
        record_errors: 1,
    };
}

/// Checks the header and the checksum of a batch. `zstd` says whether the version of the request may send that (KIP-110).
///
/// # Errors
/// As [`check_produced`].
pub fn check_header(target: Target, bytes: Bytes, zstd: bool) -> Result<Produced, BatchError> {
    // Size and timestamps are judged later, so that a duplicate is still acknowledged; so are transactions.
    let limits = ProduceLimits {
        bytes_max: usize::MAX,
        transactional: true,
        zstd,
        timestamps_ms: None,
    };
    let header = check_produced(&bytes, &limits)?;
    Ok(Produced {
        target,
        header,
        bytes,
    })
}

impl Produced {
    /// Returns whether [`validate`] opens the records. Even with `record.validation.enable=false` it does for a compacted
    /// topic, for a batch without a max timestamp, which retention needs, and for one that is to be converted.
    pub fn is_opened(&self) -> bool {
        self.target.validates
            || self.target.settings.compact
            || self.header.max_timestamp < 0
            || self.conversion().is_some()
    }

    /// Returns the compression of the topic, if the batch has another one.
    pub fn conversion(&self) -> Option<Compression> {
        let codec = self.target.settings.compression;
        codec.filter(|codec| self.header.compression() != Ok(*codec))
    }

    /// Returns by how many bytes [`Self::convert`] can enlarge the batch at most.
    pub fn growth_max(&self) -> usize {
        let room = self
            .target
            .settings
            .message_bytes_max
            .saturating_sub(self.bytes.len());
        self.conversion().map_or(0, |_| room)
    }

    /// Converts a batch that passed [`validate`] to the compression of its topic. It may grow by `growth_max` bytes.
    ///
    /// # Errors
    /// [`BatchError::TooLarge`] beyond that or beyond `max.message.bytes`. The batch is then unchanged.
    pub fn convert(&mut self, growth_max: usize) -> Result<(), BatchError> {
        let Some(codec) = self.conversion() else {
            return Ok(());
        };
        let limits = DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX);
        let converted = recompress(
            &self.bytes,
            codec,
            self.target.settings.compression_level,
            &limits,
        )?;
        let (size, bytes_max) = (
            converted.len(),
            self.bytes.len() + growth_max.min(self.growth_max()),
        );
        if size > bytes_max {
            if !reached::RECOMPRESSION_GROWTH_BYTES_MAX.when(growth_max < self.growth_max()) {
                reached::MESSAGE_BYTES_MAX.count();
            }
            return Err(BatchError::TooLarge { size, bytes_max });
        }
        self.header = BatchHeader::parse(&converted)?;
        self.bytes = converted;
        Ok(())
    }
}

/// Validates the size and the records of a batch at the wall time `now_ms`, and corrects its max timestamp if its records
/// have another. Returns the bytes of records that it read, decompressed.
///
/// # Errors
/// [`BatchError::TooLarge`], or as [`validate_records`]. The batch is then unchanged; pass its header to
/// [`Engine::refuse`](crate::Engine::refuse).
pub fn validate(batch: &mut Produced, now_ms: i64, allowance: Allowance) -> Result<usize, InvalidBatch> {
    let settings = &batch.target.settings;
    let (size, bytes_max) = (batch.bytes.len(), settings.message_bytes_max);
    if reached::MESSAGE_BYTES_MAX.when(size > bytes_max) {
        return Err(BatchError::TooLarge { size, bytes_max }.into());
    }
    if !batch.is_opened() {
        return Ok(0);
    }
    let timestamps_ms = match settings.timestamp_type {
        TimestampType::LogAppendTime => i64::MIN..=i64::MAX,
        TimestampType::CreateTime => {
            now_ms.saturating_sub(settings.timestamp_before_ms_max)
                ..=now_ms.saturating_add(settings.timestamp_after_ms_max)
        }
    };
    let rules = RecordRules {
        key_required: settings.compact,
        timestamps_ms,
        decompressed_bytes_max: allowance.decompressed_bytes,
        listed_max: allowance.record_errors,
    };
    let valid = validate_records(&batch.bytes, &rules)?;
    if valid.max_timestamp != batch.header.max_timestamp {
        let mut corrected = BytesMut::from(batch.bytes.as_ref());
        set_max_timestamp(&mut corrected, valid.max_timestamp);
        batch.header = BatchHeader::parse(&corrected)?;
        batch.bytes = corrected.freeze();
    }
    Ok(valid.bytes)
}
