//! The records of a back end, for readers other than a Fetch: counts, metrics and the HTTP API.

use anabranch_core::ids::{LogId, Offset};
use anabranch_wire::batch::BatchHeader;

use crate::slices::{FromDisk, Source};

/// A [`Source`] that may wait, and that describes its logs. `None` always means unknown.
pub trait Records: Source {
    /// Returns the bytes of a log's batches.
    fn size(&self, log: LogId) -> Option<u64>;
    /// Returns the largest timestamp of a log.
    fn max_timestamp(&self, log: LogId) -> Option<i64>;
    /// Returns the header of the first batch in `from..upto`. It leaves memory only if it `may_wait`.
    fn first_header(&self, log: LogId, from: Offset, upto: Offset, may_wait: bool) -> Option<BatchHeader>;
}

impl Records for FromDisk<'_> {
    fn size(&self, log: LogId) -> Option<u64> {
        Some(self.0.log_stats(log).bytes)
    }

    fn max_timestamp(&self, log: LogId) -> Option<i64> {
        Some(self.0.max_timestamp(log)?.timestamp)
    }

    fn first_header(&self, log: LogId, from: Offset, upto: Offset, may_wait: bool) -> Option<BatchHeader> {
        let batches = if may_wait {
            self.read(log, from, upto, 1).ok()?
        } else {
            self.0.try_read(log, from, upto, 1, true)?
        };
        BatchHeader::parse(batches.first()?).ok()
    }
}
