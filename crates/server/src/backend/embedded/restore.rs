//! The first start from a backup, before any client is served.

use std::sync::Arc;
use std::time::Duration;

use anabranch_engine::Engine;
use anabranch_store::Store;

use super::Embedded;
use crate::StartError;
use crate::broker::BrokerJournal;
use crate::support::clock::Clock;

/// Returns whether the data directory is a backup, for which [`run`] must follow.
pub(crate) async fn prepare(
    engine: &mut Engine<BrokerJournal>,
    store: &Store,
    clock: &Clock,
) -> Result<bool, StartError> {
    let now = clock.now();
    // A copy that another tool made has no mark, and must not issue a producer id twice either.
    if !store.recovered().created {
        let _ = engine.update(now, |update| update.node_mut().skip_producer_ids(now));
    }
    let is_restoring = store.is_restoring()?;
    if is_restoring {
        // Leader epochs count seconds, and the last restore of this backup may have been in this one.
        tokio::time::sleep(Duration::from_millis(1_000 - now.wall_ms.unsigned_abs() % 1_000)).await;
    }
    Ok(is_restoring)
}

/// Fences the clients that know a later state, and waits until that is durable.
pub(crate) async fn run(broker: &Embedded) -> Result<(), StartError> {
    broker.chore(Engine::restore);
    let store = Arc::clone(&broker.store);
    tokio::task::spawn_blocking(move || store.finish_restore()).await??;
    tracing::warn!(
        leader_epoch = broker.with(|core| core.node().leader_epoch()),
        "started from a backup, or without the lost end of the log: members join their groups again, open transactions \
         are aborted, and transactional producers need a new producer id"
    );
    Ok(())
}
