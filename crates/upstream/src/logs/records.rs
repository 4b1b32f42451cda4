//! The cache as [`Records`]. A look at a header loads one batch at most, and does not count as a reader of its log.

use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_engine::records::Records;
use anabranch_wire::batch::BatchHeader;

use super::Reader;
use super::ranges::Lane;
use super::table::Demand;

/// The longest wait for the batch of a header.
const WAIT_MAX: Duration = Duration::from_secs(1);

impl Records for Reader<'_> {
    fn size(&self, _: LogId) -> Option<u64> {
        None
    }

    fn max_timestamp(&self, _: LogId) -> Option<i64> {
        None
    }

    fn first_header(&self, log: LogId, offset: Offset, upto: Offset, may_wait: bool) -> Option<BatchHeader> {
        let (logs, mut table) = (self.logs, self.logs.table());
        let is_unstable = offset >= table.partitions.get(&log)?.bounds?.last_stable;
        let (lane, bytes) = (Lane { log, is_unstable }, 1);
        if may_wait && !table.cache.covers(lane, offset) {
            table.demand(Demand { lane, offset, bytes });
            logs.news.notify_one();
            let is_missing = |table: &mut super::Table| !table.cache.covers(lane, offset);
            (table, _) = logs.filled.wait_timeout_while(table, WAIT_MAX, is_missing).ok()?;
        }
        let (batches, _) = table.cache.read(lane, offset..upto, bytes)?;
        BatchHeader::parse(batches.first()?).ok()
    }
}
