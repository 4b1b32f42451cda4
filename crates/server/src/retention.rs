//! The tasks that delete old records and forget old offsets.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::LogId;
use anabranch_core::log::Log;
use anabranch_engine::expiry::{Expiry, RunSplitter};
use anabranch_engine::{Engine, log_stats};

use crate::broker::Broker;
use crate::undated;

/// Deletes old records every `log.retention.check.interval.ms`.
pub(crate) async fn delete_records(broker: Arc<Broker>) {
    let mut splitter = RunSplitter::default();
    loop {
        let interval = broker.with(|core| core.node().settings().retention_check_ms);
        tokio::time::sleep(Duration::from_millis(interval.max(1))).await;
        let broker = Arc::clone(&broker);
        let check = tokio::task::spawn_blocking(move || {
            apply_retention(&broker, &mut splitter);
            splitter
        });
        splitter = check.await.unwrap_or_else(|error| {
            tracing::error!(%error, "a retention check was interrupted");
            RunSplitter::default()
        });
    }
}

/// Deletes what is older or more than the topics keep. May block on the disk.
fn apply_retention(broker: &Broker, splitter: &mut RunSplitter) {
    let now = broker.clock.now();
    let (mut expiries, _) = broker.update(|update| {
        let clock_ms = update.node_mut().by_retention_clock(now).wall_ms;
        let expiry = |log: &Log| (log.id(), Expiry::of(log, clock_ms));
        update.node().logs().map(expiry).collect::<HashMap<LogId, _>>()
    });
    splitter.retain_logs(|log| expiries.contains_key(&log));
    let mut stats = log_stats(&broker.store, expiries.keys().copied());
    undated::correct(broker, &mut stats);
    for stats in &mut stats {
        if let Some(expiry) = expiries.remove(&stats.log).flatten()
            && let Err(error) = splitter.split(&broker.store, expiry, stats)
        {
            tracing::warn!(log = %stats.log, %error, "cannot read the oldest records; they expire with their segment");
        }
    }
    broker.chore(|engine, now| engine.retain(now, &stats).1);
    broker.chore(Engine::expire_groups);
}
