//! How near a group's oldest uncommitted record is to its deletion, for `group explain` and the metrics.

use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::node::Node;

use super::Broker;
use super::unread::{self, OldestUnread};

/// The limits beyond which the records of a partition are deleted. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RetentionLimits {
    pub(crate) time: Option<Duration>,
    pub(crate) bytes: Option<u64>,
}

/// The uncommitted records `from..end` of a log that begins at `start`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uncommitted {
    pub(crate) log: LogId,
    pub(crate) start: Offset,
    pub(crate) from: Offset,
    pub(crate) end: Offset,
}

impl RetentionLimits {
    /// Returns the limits of a log. One that is only compacted has none.
    pub(crate) fn of(broker: &Broker, node: &Node, log: LogId) -> Self {
        let Some(log) = node.log(log).filter(|log| log.settings().delete) else {
            return Self::default();
        };
        let settings = log.settings();
        broker.backend.retention(log.topic()).unwrap_or_else(|| Self {
            time: settings
                .retention_ms
                .map(|ms| Duration::from_millis(ms.unsigned_abs())),
            bytes: settings.retention_bytes,
        })
    }

    /// Returns a record's age in seconds as a fraction of `retention.ms`; `None` without that limit.
    pub(crate) fn time_used(self, age_s: f64) -> Option<f64> {
        Some(age_s / self.time?.max(Duration::from_millis(1)).as_secs_f64())
    }

    /// Estimates the size of records as a fraction of `retention.bytes`; `None` without that limit or without records, or if
    /// it is not known.
    pub(crate) fn bytes_used(self, broker: &Broker, unread: Uncommitted) -> Option<f64> {
        let limit = self.bytes?.max(1) as f64;
        let header = match unread::oldest(broker, unread.log, unread.from, unread.end, false) {
            OldestUnread::Absent => return None,
            found => found.header(),
        };
        let from = header.map_or(unread.from, |header| header.base_offset.max(unread.from));
        let offsets = unread.end.saturating_sub(from).max(0) as f64;
        let of_log = offsets / unread.end.saturating_sub(unread.start).max(1) as f64;
        if let Some(size) = broker.backend.records().size(unread.log) {
            return Some(of_log * size as f64 / limit);
        }
        // One batch may have unusually large records. But the log's older records are deleted first in any case.
        let header = header?;
        let record_bytes = header.size() as f64 / (f64::from(header.last_offset_delta.max(0)) + 1.0);
        Some(of_log.min(offsets * record_bytes / limit))
    }
}
