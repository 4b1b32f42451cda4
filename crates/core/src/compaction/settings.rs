//! The configuration of compaction, typed.

use crate::config::Reader;

/// Millionths in a whole.
pub(super) const MILLION: u32 = 1_000_000;

/// What the compaction of a topic goes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionSettings {
    /// `delete.retention.ms`.
    pub tombstone_retention_ms: i64,
    /// `min.compaction.lag.ms`.
    pub lag_ms_min: i64,
    /// `max.compaction.lag.ms`.
    pub lag_ms_max: i64,
    /// `min.cleanable.dirty.ratio`, in millionths.
    pub dirty_ratio_ppm: u32,
    /// `segment.bytes`.
    pub segment_bytes: u64,
}

/// What the broker's cleaner goes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerSettings {
    /// `log.cleaner.enable`.
    pub is_enabled: bool,
    /// Whether the operator has set that to true, which releases the topics that are held after an upgrade.
    pub is_explicitly_enabled: bool,
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub map_bytes_max: usize,
    /// `log.cleaner.io.max.bytes.per.second`, at least 1.
    pub bytes_per_second: u64,
}

fn real(read: &Reader<'_>, name: &str) -> f64 {
    read.text(name).trim().parse().unwrap_or(0.0)
}

impl CompactionSettings {
    pub(crate) fn read(read: &Reader<'_>) -> Self {
        let ms = |name| i64::try_from(read.count(name)).unwrap_or(i64::MAX);
        Self {
            tombstone_retention_ms: ms("delete.retention.ms"),
            lag_ms_min: ms("min.compaction.lag.ms"),
            lag_ms_max: ms("max.compaction.lag.ms"),
            dirty_ratio_ppm: (real(read, "min.cleanable.dirty.ratio") * f64::from(MILLION)).round() as u32,
            segment_bytes: read.count("segment.bytes"),
        }
    }
}

impl CleanerSettings {
    pub(crate) fn read(read: &Reader<'_>) -> Self {
        let is_enabled = read.flag("log.cleaner.enable");
        Self {
            is_enabled,
            is_explicitly_enabled: is_enabled && !read.is_default("log.cleaner.enable"),
            backoff_ms: read.count("log.cleaner.backoff.ms"),
            map_bytes_max: usize::try_from(read.count("log.cleaner.dedupe.buffer.size"))
                .unwrap_or(usize::MAX),
            bytes_per_second: (real(read, "log.cleaner.io.max.bytes.per.second") as u64).max(1),
        }
    }
}
