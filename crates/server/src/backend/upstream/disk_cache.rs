//! Divides a shard's part of `upstream.cache.disk.bytes` between Kafka's batches and the spill of slices.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_engine::slices::ScanCache;
use anabranch_store::RealDisk;

use super::UpstreamConfig;
use crate::broker::Broker;
use crate::support::clock::fresh_id;
use crate::support::on_thread;

/// Kafka's batches get one part in so many. The spill needs more, since its records are not compressed.
const BATCH_PARTS: u64 = 4;

/// The disk space of one shard, in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskBudget {
    pub(super) batches: u64,
    pub(super) spill: u64,
}

impl DiskBudget {
    /// Creates the directory, and plans for at most half of its free space.
    pub(super) fn of(config: &UpstreamConfig, directory: &Path) -> Self {
        let mut bytes = config.disk_bytes;
        // A failure shows when a file is created.
        if bytes > 0
            && std::fs::create_dir_all(directory).is_ok()
            && let Some(free) = free_bytes(directory)
        {
            bytes = bytes.min(free / 2);
        }
        bytes /= u64::from(config.shards);
        let batches = bytes / BATCH_PARTS;
        Self {
            batches,
            spill: bytes - batches,
        }
    }
}

fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Adds a spill to a cache. Its name is random, because shards and nodes may share the directory.
pub(super) fn with_spill(scans: ScanCache, directory: &Path) -> ScanCache {
    let name = format!("spill-{:032x}.tmp", u128::from_be_bytes(fresh_id()));
    scans.with_spill(Arc::new(RealDisk), directory.join(name))
}

/// Keeps the spill within `bytes_max` and the free space, for as long as it is polled.
pub(super) async fn maintain_spill(broker: Arc<Broker>, bytes_max: u64) {
    loop {
        let broker = Arc::clone(&broker);
        on_thread(move || broker.tick_scans(bytes_max, free_bytes(&broker.data_dir).unwrap_or(0))).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
