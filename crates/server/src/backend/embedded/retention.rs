//! The task that deletes old records.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::LogId;
use anabranch_engine::expiry::{Expiry, RunSplitter};
use anabranch_engine::{Engine, log_stats};

use super::Embedded;
use crate::backend::embedded::undated;
use crate::broker::portions::CHANGES_PORTION;

/// The wall clock may be set back so far without a warning, in milliseconds.
const SETBACK_QUIET_MS: i64 = 60_000;

/// The retention clock may lag so far without a warning, in milliseconds. It makes that up in an hour.
const LAG_QUIET_MS: i64 = 86_400_000;

/// Deletes old records every `log.retention.check.interval.ms`.
pub(crate) async fn delete_records(broker: Arc<Embedded>) {
    let mut splitter = RunSplitter::default();
    let mut is_held_back = false;
    loop {
        is_held_back = watch_clock(&broker, is_held_back);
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
fn apply_retention(broker: &Embedded, splitter: &mut RunSplitter) {
    let now = broker.clock.now();
    let (clock_ms, _) = broker.update(|update| update.node_mut().by_retention_clock(now).wall_ms);
    let expiries = broker.each_log(|log| Some((log.id(), Expiry::of(log, clock_ms))));
    let mut expiries: HashMap<LogId, _> = expiries.into_iter().collect();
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
    // Also without a log: the first portion notes the retention clock.
    for portion in std::iter::once(&[][..]).chain(stats.chunks(CHANGES_PORTION)) {
        broker.chore(|engine, now| engine.retain_logs(now, portion));
        broker.let_others_pass();
    }
    broker.chore(Engine::retain_transactional_ids);
}

/// Returns whether the wall clock holds retention back, and logs when that begins or ends.
fn watch_clock(broker: &Embedded, was_held_back: bool) -> bool {
    let now = broker.clock.now();
    let ((setback_ms, lag_ms), _) = broker.update(|update| {
        let node = update.node_mut();
        node.by_retention_clock(now);
        (node.clock_setback_ms(now), node.retention_lag_ms(now))
    });
    let is_held_back = setback_ms > SETBACK_QUIET_MS || lag_ms > LAG_QUIET_MS;
    match (was_held_back, is_held_back) {
        (false, true) if setback_ms > SETBACK_QUIET_MS => tracing::warn!(
            behind_seconds = setback_ms / 1_000,
            "the system clock is before a time that this broker has already seen, so records do not expire; check the clock"
        ),
        (false, true) => tracing::warn!(
            ahead_seconds = lag_ms / 1_000,
            "the system clock jumped ahead, or the broker was stopped for long; retention catches up gradually. Check the clock"
        ),
        (true, false) => tracing::info!("retention follows the system clock again"),
        _ => {}
    }
    is_held_back
}
