//! Constants of earlier releases that have no row of their own.

/// No longer a bound: the broker limits only the size of a decompressed batch ([`super::DECOMPRESSED_BATCH_BYTES_MAX`]).
pub const DECOMPRESSION_RATIO_MAX: usize = usize::MAX;

/// No longer a bound: producers are limited only over all partitions ([`super::PRODUCERS_TOTAL_MAX`]).
pub const PRODUCERS_PER_LOG_MAX: usize = 2_000;

/// No longer a bound, like [`PRODUCERS_PER_LOG_MAX`].
pub const PRODUCERS_PER_LOG_MIN: usize = 50;

/// The same as [`super::COMMIT_INTERVAL_ASSUMED_MS`].
pub const HANDOVER_COUNTED_MS_MAX: u64 = super::COMMIT_INTERVAL_ASSUMED_MS;
