//! Where the batches of a Produce request are validated, and with how much memory.
//!
//! | step | runs on | a batch may decompress to | at a time |
//! |---|---|---|---|
//! | first | the connection's worker | [`VALIDATION_INLINE_BYTES_MAX`] | one per worker |
//! | further | a blocking thread | [`VALIDATION_STEP_BYTES_MAX`] | [`VALIDATION_THREADS_MAX`] |
//! | for a batch larger than that | a blocking thread | [`DECOMPRESSED_BATCH_BYTES_MAX`] | one |
//!
//! A step ends once it has done about as much work as one batch may take. Turns are first come, first served, so a request
//! with many large batches does not keep others waiting until it is done.
//!
//! A batch that must be converted to its topic's compression is converted in the same step, never in the first. Before
//! that, its request takes a permit for all that its batches can grow by, and keeps what they did grow by.

use std::sync::Arc;

use anabranch_core::limits::{
    DECOMPRESSED_BATCH_BYTES_MAX, RECOMPRESSION_GROWTH_BYTES_MAX, RECORD_ERRORS_MAX,
    VALIDATION_INLINE_BYTES_MAX, VALIDATION_STEP_BYTES_MAX, VALIDATION_THREADS_MAX, reached,
};
use anabranch_engine::validation::{Allowance, Produced, validate};
use anabranch_wire::batch::{BatchError, Compression, InvalidBatch};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use super::Failure;
use crate::support::budget::{Budget, Permit};

/// Walking so many bytes of uncompressed records counts as decompressing one.
const WALK_DISCOUNT: usize = 8;

/// Setting up a decoder counts as decompressing so many bytes.
const DECODER_COST_BYTES: usize = 4 << 10;

/// Compressing one byte counts as decompressing so many.
const ENCODER_FACTOR: usize = 8;

/// The turns on blocking threads, shared by all connections.
#[derive(Debug)]
pub(crate) struct ValidationTurns {
    ordinary: Arc<Semaphore>,
    large: Arc<Semaphore>,
    /// Memory for what batches grow by when they are converted.
    growth: Budget,
}

impl Default for ValidationTurns {
    fn default() -> Self {
        Self {
            ordinary: Arc::new(Semaphore::new(VALIDATION_THREADS_MAX)),
            large: Arc::new(Semaphore::new(1)),
            growth: Budget::new(2 * RECOMPRESSION_GROWTH_BYTES_MAX),
        }
    }
}

/// What is known of a batch.
pub(super) enum Verdict {
    /// Nothing was found wrong.
    Passed(Produced),
    /// Its header is right, so it may be a duplicate, and its producer's next batches must be rejected too.
    Invalid(Produced, InvalidBatch),
    /// Its partition or its header is wrong.
    Failed(Failure),
}

/// The batches of one request, validated from the front.
pub(super) struct Validation {
    waiting: std::vec::IntoIter<Result<Produced, Failure>>,
    verdicts: Vec<Verdict>,
    /// Wall time at which the request came, in milliseconds.
    now_ms: i64,
    record_errors_left: usize,
    /// Bytes by which conversions may still enlarge batches.
    growth_left: usize,
}

impl Validation {
    /// Starts to validate `batches`, as far as an async worker may.
    pub(super) fn start(batches: Vec<Result<Produced, Failure>>, now_ms: i64) -> Self {
        let mut validation = Self {
            verdicts: Vec::with_capacity(batches.len()),
            waiting: batches.into_iter(),
            now_ms,
            record_errors_left: RECORD_ERRORS_MAX,
            growth_left: 0,
        };
        let is_short = validation.waiting.as_slice().iter().flatten().all(|batch| {
            // Most data shrinks by half or more: do not start what would have to be repeated.
            let expected = match is_compressed(batch) {
                true => batch.bytes.len().saturating_mul(2),
                false => batch.bytes.len() / WALK_DISCOUNT,
            };
            !batch.is_opened() || (expected <= VALIDATION_INLINE_BYTES_MAX && batch.conversion().is_none())
        });
        if is_short {
            validation.step(VALIDATION_INLINE_BYTES_MAX, VALIDATION_INLINE_BYTES_MAX);
        }
        validation
    }

    pub(super) fn is_done(&self) -> bool {
        self.waiting.len() == 0
    }

    /// Returns a verdict for each batch, in order, once [`Self::is_done`].
    pub(super) fn into_verdicts(self) -> Vec<Verdict> {
        self.verdicts
    }

    /// Validates the remaining batches on blocking threads. Returns with the permit for what they have grown by. Fails if
    /// such a thread panics or the runtime ends.
    pub(super) async fn finish(
        mut self,
        turns: &ValidationTurns,
    ) -> Result<(Self, Option<Permit>), JoinError> {
        let growths = self.waiting.as_slice().iter().flatten().map(Produced::growth_max);
        let reserved = growths
            .fold(0, usize::saturating_add)
            .min(RECOMPRESSION_GROWTH_BYTES_MAX);
        let permit = match reserved {
            0 => None,
            _ => Some(turns.growth.take(reserved).await),
        };
        self.growth_left = reserved;
        let mut is_large = false;
        while !self.is_done() {
            let (turns, bytes_max, work_max) = match is_large {
                true => (&turns.large, DECOMPRESSED_BATCH_BYTES_MAX, 1),
                false => (
                    &turns.ordinary,
                    VALIDATION_STEP_BYTES_MAX,
                    VALIDATION_STEP_BYTES_MAX,
                ),
            };
            let turn = Arc::clone(turns).acquire_owned().await;
            let step = move || {
                let _turn = turn;
                let is_large = self.step(bytes_max, work_max);
                (self, is_large)
            };
            (self, is_large) = tokio::task::spawn_blocking(step).await?;
        }
        let grown = reserved - self.growth_left;
        Ok((self, permit.and_then(|permit| permit.shrink_to(grown))))
    }

    /// Validates batches until `work_max` bytes of work are done. Returns whether it stopped at a batch that decompresses
    /// to more than `bytes_max`.
    fn step(&mut self, bytes_max: usize, work_max: usize) -> bool {
        let mut work = 0;
        while work < work_max {
            let mut invalid = None;
            if let Some(Ok(batch)) = self.waiting.as_mut_slice().first_mut() {
                let allowance = Allowance {
                    decompressed_bytes: bytes_max,
                    record_errors: self.record_errors_left,
                };
                let validated = validate(batch, self.now_ms, allowance).and_then(|bytes| {
                    if batch.conversion().is_some() {
                        let before = batch.bytes.len();
                        batch.convert(self.growth_left)?;
                        self.growth_left -= batch.bytes.len().saturating_sub(before);
                        work += (bytes + DECODER_COST_BYTES) * ENCODER_FACTOR;
                    }
                    Ok(bytes)
                });
                match validated {
                    Ok(0) => {}
                    Ok(bytes) if is_compressed(batch) => work += bytes + DECODER_COST_BYTES,
                    Ok(bytes) => work += bytes / WALK_DISCOUNT,
                    Err(InvalidBatch::Batch(BatchError::DecompressedTooLarge { .. }))
                        if bytes_max < DECOMPRESSED_BATCH_BYTES_MAX =>
                    {
                        return true;
                    }
                    Err(error) => {
                        let is_too_large = matches!(
                            error,
                            InvalidBatch::Batch(BatchError::DecompressedTooLarge { .. })
                        );
                        reached::DECOMPRESSED_BATCH_BYTES_MAX.when(is_too_large);
                        if let InvalidBatch::Records(violations) = &error {
                            self.record_errors_left -= violations.listed.len();
                        }
                        // How far it came is not known.
                        work = work_max;
                        invalid = Some(error);
                    }
                }
            }
            self.verdicts.push(match (self.waiting.next(), invalid) {
                (None, _) => break,
                (Some(Err(failure)), _) => Verdict::Failed(failure),
                (Some(Ok(batch)), Some(error)) => Verdict::Invalid(batch, error),
                (Some(Ok(batch)), None) => Verdict::Passed(batch),
            });
        }
        false
    }
}

fn is_compressed(batch: &Produced) -> bool {
    batch.header.compression() != Ok(Compression::None)
}
