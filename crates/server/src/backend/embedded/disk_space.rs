//! Watches the free space of the data directory, and gives space back.
//!
//! | task | when | what |
//! |---|---|---|
//! | [`watch`] | every [`TICK`] | measures; sizes the spill of slices; logs when records are rejected; ends waits for a log that has no space |
//! | [`keep_up`] | when a segment is sealed or something was deleted, and every [`UPKEEP_INTERVAL`] | snapshots that are due; frees, erases and packs segments |
//! | [`reclaim`] | every [`TICK`] while space is low | frees and packs segments, even while a snapshot waits for that space |

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::Lsn;
use anabranch_core::limits::{DISK_FULL_WAIT_MS_MAX, reached};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Embedded;
use crate::support::on_thread;

/// How often free space is measured. The store takes a tick for a second.
const TICK: Duration = Duration::from_secs(1);

/// Without an occasion the store is maintained this often.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(3);

/// Rounds of maintenance in a row; more wait for the next occasion.
const ROUNDS_MAX: usize = 64;

pub(crate) async fn watch(broker: Arc<Embedded>) {
    let (mut stalled_since, mut was_low) = (None, false);
    loop {
        let ticking = Arc::clone(&broker);
        on_thread(move || tick(&ticking)).await;
        let space = broker.store.space();
        match (std::mem::replace(&mut was_low, space.low), space.low) {
            (false, true) => tracing::error!(
                folder = %broker.data_dir.display(),
                "the disk is almost full: produces are refused until there is space again; shorten retention or add space"
            ),
            (true, false) => tracing::info!("there is disk space again: produces are accepted"),
            _ => {}
        }
        stalled_since = space.stalled.then(|| stalled_since.unwrap_or_else(Instant::now));
        // The stall began up to a tick before it was seen, and the next look is a tick away.
        let bound = Duration::from_millis(DISK_FULL_WAIT_MS_MAX).saturating_sub(2 * TICK);
        if reached::DISK_FULL_WAIT_MS_MAX.when(stalled_since.is_some_and(|since| since.elapsed() >= bound)) {
            tracing::error!(
                folder = %broker.data_dir.display(),
                "the disk is full and the reserve is used up: requests that wait for a write fail; free space on this file system"
            );
            broker.shared.durable.expire_waiters();
            stalled_since = Some(Instant::now());
        }
        tokio::time::sleep(TICK).await;
    }
}

fn tick(broker: &Embedded) {
    broker.store.tick();
    broker.tick_scans(u64::MAX, broker.store.spare_bytes());
}

pub(crate) async fn keep_up(broker: Arc<Embedded>, upkeep: Arc<Notify>) {
    let mut written = Instant::now();
    loop {
        // At times without an occasion too: what came too early for a snapshot is to be covered by one in the end.
        let _ = tokio::time::timeout(UPKEEP_INTERVAL, upkeep.notified()).await;
        let broker = Arc::clone(&broker);
        let upkeep = Arc::clone(&upkeep);
        let round = move || {
            // First what needs no space. It also tells the store what a snapshot could free.
            if broker.store.space().low {
                maintain(&broker);
            }
            let at = write_due_snapshots(&broker, written.elapsed()).then(Instant::now);
            if maintain(&broker) {
                upkeep.notify_one();
            }
            at
        };
        written = on_thread(round).await.flatten().unwrap_or(written);
    }
}

pub(crate) async fn reclaim(broker: Arc<Embedded>, upkeep: Arc<Notify>) {
    loop {
        tokio::time::sleep(TICK).await;
        if broker.store.space().low {
            let broker = Arc::clone(&broker);
            on_thread(move || maintain(&broker)).await;
            upkeep.notify_one();
        }
    }
}

/// Writes the snapshots that are due. Returns whether any was.
fn write_due_snapshots(broker: &Embedded, since_last: Duration) -> bool {
    let store = &broker.store;
    let is_due = store.is_snapshot_due(since_last);
    // A busy log soon has its second snapshot anyway.
    if (!is_due || store.space().low) && store.is_snapshot_pair_due(since_last) {
        let (lsn, draft) = broker.snapshot(true);
        let snapshot = draft.finish();
        let written = store.write_snapshot(lsn, &snapshot);
        if let Err(error) = written.and_then(|()| store.write_snapshot(Lsn(lsn.0 - 1), &snapshot)) {
            tracing::warn!(%error, "no snapshot was written; old segments stay until one is");
        }
        return true;
    }
    if is_due {
        let (lsn, draft) = broker.snapshot(false);
        if let Err(error) = store.write_snapshot(lsn, &draft.finish()) {
            tracing::warn!(%error, "no snapshot was written; the next start replays more of the log");
        }
    }
    is_due
}

/// Returns whether it has stopped after erasing, which may go on for long and must not hold up the snapshots.
fn maintain(broker: &Embedded) -> bool {
    for _ in 0..ROUNDS_MAX {
        match broker.store.maintain() {
            Ok(done) if done.erased > 0 => return true,
            Ok(done) if done.more => {}
            Ok(_) => break,
            Err(error) => {
                tracing::warn!(%error, "segments could not be freed; trying again later");
                break;
            }
        }
    }
    false
}
