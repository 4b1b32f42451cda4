//! Runs the scans for old batches without a max timestamp ([`anabranch_engine::undated`]): in the background after a start, and
//! at once for a log in which an offset is looked up by time.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::{Log, LogStats};

use super::Embedded;
use crate::support::shutdown::Phase;

fn ranges(broker: &Embedded) -> HashMap<LogId, Range<Offset>> {
    let range = |log: &Log| Some((log.id(), log.maybe_undated())).filter(|(_, range)| !range.is_empty());
    broker.each_log(range).into_iter().collect()
}

/// Scans all logs that need it, one after the other.
pub(crate) async fn scan_all(broker: Arc<Embedded>) {
    let logs = ranges(&broker);
    if logs.is_empty() {
        return;
    }
    tracing::info!(
        partitions = logs.len(),
        "reading records that an older version stored, to check their timestamps"
    );
    for log in logs.into_keys() {
        let broker = Arc::clone(&broker);
        if tokio::task::spawn_blocking(move || finish_scan(&broker, log))
            .await
            .is_err()
        {
            return;
        }
    }
    tracing::info!("the timestamps of older records are checked");
}

/// Scans what is left of a log, unless the broker is shutting down. Blocks on the disk. After a read error the rest stays
/// unscanned: retention treats its age as unknown, and lookups go by the batch headers.
pub(crate) fn finish_scan(broker: &Embedded, log: LogId) {
    while broker.shared.shutdown.phase() < Phase::Draining {
        let range = broker.with(|core| core.node().log(log).map(Log::maybe_undated));
        let Some(range) = range.filter(|range| !range.is_empty()) else {
            return;
        };
        let scanned = range.end;
        match broker.undated.scan(&broker.store, log, range) {
            Ok(None) => {}
            Ok(Some(below)) => {
                broker.update(|update| update.node_mut().narrow_undated(log, scanned, below));
                return;
            }
            Err(error) => {
                tracing::warn!(%log, %error, "cannot check the timestamps of older records; retention keeps them longer");
                return;
            }
        }
    }
}

/// Corrects the timestamps that retention goes by.
pub(crate) fn correct(broker: &Embedded, stats: &mut [LogStats]) {
    broker.undated.correct(&ranges(broker), stats);
}
