//! The task that deletes old records.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::LogId;
use anabranch_core::log::HoldBudget;
use anabranch_engine::expiry::{Expiry, RunSplitter, split_first_batch};
use anabranch_engine::{Engine, log_stats};

use super::Embedded;
use crate::backend::embedded::undated;
use crate::broker::portions::CHANGES_PORTION;

/// The wall clock may be set back so far without a warning, in milliseconds.
const SETBACK_QUIET_MS: i64 = 60_000;

/// The retention clock may lag so far without a warning, in milliseconds. It makes that up in an hour.
const LAG_QUIET_MS: i64 = 86_400_000;

/// How often free space is looked at while expired records are held for slices.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// Deletes old records every `log.retention.check.interval.ms`.
pub(crate) async fn delete_records(broker: Arc<Embedded>) {
    let mut splitter = RunSplitter::default();
    let mut is_held_back = false;
    let mut held_bytes = 0;
    loop {
        is_held_back = watch_clock(&broker, is_held_back);
        let interval = broker.with(|core| core.node().settings().retention_check_ms);
        let interval = Duration::from_millis(interval.max(1));
        let _ = tokio::time::timeout(interval, until_space_is_needed(&broker, held_bytes)).await;
        let broker = Arc::clone(&broker);
        let check = tokio::task::spawn_blocking(move || {
            let held_bytes = apply_retention(&broker, &mut splitter);
            (splitter, held_bytes)
        });
        (splitter, held_bytes) = check.await.unwrap_or_else(|error| {
            tracing::error!(%error, "a retention check was interrupted");
            (RunSplitter::default(), 0)
        });
    }
}

/// Waits until the free space is small beside the expired records that are held for slices, which then have to make room.
async fn until_space_is_needed(broker: &Embedded, held_bytes: u64) {
    if held_bytes == 0 {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(SPACE_INTERVAL).await;
        if broker.store.spare_bytes() <= held_bytes / 2 {
            return;
        }
    }
}

/// Deletes what is older or more than the topics keep. Returns the bytes of it that are held for slices, which are no more
/// than the disk has to spare. May block on the disk.
fn apply_retention(broker: &Embedded, splitter: &mut RunSplitter) -> u64 {
    let now = broker.clock.now();
    let (clock_ms, _) = broker.update(|update| update.node_mut().by_retention_clock(now).wall_ms);
    let expiries = broker.each_log(|log| Some((log.id(), Expiry::of(log, clock_ms))));
    let mut expiries: HashMap<LogId, _> = expiries.into_iter().collect();
    splitter.retain_logs(|log| expiries.contains_key(&log));
    let mut stats = log_stats(&broker.store, expiries.keys().copied());
    undated::correct(broker, &mut stats);
    let split_logs: HashSet<LogId> = broker.with(|core| core.node().split_logs()).into_iter().collect();
    for stats in &mut stats {
        let Some(expiry) = expiries.remove(&stats.log).flatten() else {
            continue;
        };
        let mut read = splitter.split(&broker.store, expiry, stats);
        if read.is_ok() && split_logs.contains(&stats.log) {
            read = split_first_batch(&broker.store, expiry, stats);
        }
        if let Err(error) = read {
            tracing::warn!(log = %stats.log, %error, "cannot read the oldest records; they expire with their segment");
        }
    }
    let mut budget = HoldBudget::of(broker.store.spare_bytes());
    // Also without a log: the first portion notes the retention clock.
    for portion in std::iter::once(&[][..]).chain(stats.chunks(CHANGES_PORTION)) {
        broker.chore(|engine, now| engine.retain_logs(now, portion, &mut budget));
        broker.let_others_pass();
    }
    broker.chore(Engine::retain_transactional_ids);
    budget.held_bytes()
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
