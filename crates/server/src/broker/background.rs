//! What the broker does without being asked.
//!
//! | task | when | what |
//! |---|---|---|
//! | deadlines | at the coordinator's next deadline | expels silent members, ends join phases |
//! | planning | once what was handed out before is known again; then when something happened to an elastic group, and every `elastic.interval.ms` | counts records, asks the planner |
//! | queues | when members of a group come or go, when the state changes, when a delay is over, every second | changes the queue counts of topics in queue mode |
//! | certificates | every 30 s | reloads TLS files that changed |
//! | undated | once | finds the timestamps of old batches whose header has none |
//! | logs | after a deletion is durable | tells the store what is dead |
//! | disk space | see [`crate::backend::embedded::disk_space`] | snapshots; frees and packs segments; watches the free space |
//! | retention | every `log.retention.check.interval.ms` | deletes old records, forgets idle producers |
//! | compaction | while a log is due, else every `log.cleaner.backoff.ms` | see [`crate::backend::embedded::compaction`] |
//! | offsets | every `offsets.retention.check.interval.ms` | forgets old cursors and groups |
//!
//! All of them end when the server drains. What may wait for the disk runs on threads that may wait.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::node::LogEffect;
use anabranch_engine::counting::Thought;
use anabranch_engine::slices::SourceError;
use anabranch_engine::tell_store;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::backend::embedded::disk_space;
use crate::backend::embedded::retention;
use crate::broker::Broker;
use crate::support::shutdown::Phase;

/// Sleep of the deadline task when there is no deadline.
const LONG: Duration = Duration::from_secs(3_600);

/// The planner is not asked again sooner than this, unless something happens.
const PLAN_PAUSE: Duration = Duration::from_millis(50);

/// Queue counts are not looked at again sooner than this, unless something happens.
const QUEUES_PAUSE: Duration = Duration::from_millis(10);

/// What the store has to do about logs.
pub(crate) type LogEffects = mpsc::UnboundedReceiver<Vec<LogEffect>>;

/// Starts all tasks. `upkeep` is notified when there may be something to free.
pub(crate) fn spawn(broker: &Arc<Broker>, effects: LogEffects, upkeep: Arc<Notify>) -> Vec<JoinHandle<()>> {
    vec![
        until_drained(broker, crate::security::certificates::watch(Arc::clone(broker))),
        until_drained(broker, deadlines(Arc::clone(broker))),
        until_drained(broker, planning(Arc::clone(broker))),
        until_drained(broker, queues(Arc::clone(broker))),
        until_drained(broker, logs(Arc::clone(broker), effects, Arc::clone(&upkeep))),
        until_drained(
            broker,
            disk_space::keep_up(Arc::clone(broker), Arc::clone(&upkeep)),
        ),
        until_drained(broker, retention::delete_records(Arc::clone(broker))),
        until_drained(
            broker,
            crate::backend::embedded::compaction::run(Arc::clone(broker), Arc::clone(&upkeep)),
        ),
        until_drained(broker, disk_space::watch(Arc::clone(broker))),
        until_drained(broker, disk_space::reclaim(Arc::clone(broker), upkeep)),
        until_drained(broker, retention::expire_offsets(Arc::clone(broker))),
        until_drained(
            broker,
            crate::backend::embedded::undated::scan_all(Arc::clone(broker)),
        ),
    ]
}

/// Starts the tasks that a broker without a log of its own needs.
pub(crate) fn spawn_for_groups(broker: &Arc<Broker>) -> [JoinHandle<()>; 3] {
    [
        until_drained(broker, deadlines(Arc::clone(broker))),
        until_drained(broker, planning(Arc::clone(broker))),
        until_drained(broker, retention::expire_offsets(Arc::clone(broker))),
    ]
}

fn until_drained(broker: &Arc<Broker>, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let shutdown = Arc::clone(&broker.shared.shutdown);
    tokio::spawn(async move {
        tokio::select! {
            () = task => {}
            () = shutdown.reached(Phase::Draining) => {}
        }
    })
}

async fn deadlines(broker: Arc<Broker>) {
    loop {
        let next = broker.on_time();
        let at = next.map_or_else(|| Instant::now() + LONG, |next| broker.clock.instant(next));
        tokio::select! {
            () = tokio::time::sleep_until(at) => {}
            () = broker.deadline_moved.notified() => {}
        }
    }
}

/// Learns what members had been handed before the broker was started. A range that cannot be read stays unknown: then
/// nothing moves away from that member, which is safe.
async fn recall(broker: &Arc<Broker>) {
    for task in broker.with(|core| core.engine.recalls()) {
        let (reader, log) = (Arc::clone(broker), task.log());
        let read = move || {
            let records = match &reader.upstream {
                Some(shard) => task.read_from(&shard.logs.waiting(), &reader.scans)?,
                None => task.read(&reader.store, &reader.scans)?,
            };
            reader.recalled(&task, &records);
            Ok::<_, SourceError>(())
        };
        match tokio::task::spawn_blocking(read).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::error!(%log, %error, "what members were handed before the start cannot be read; they keep it");
            }
            Err(_) => return,
        }
    }
}

/// Lets the planner think, counting for it what it asks for.
async fn planning(broker: Arc<Broker>) {
    recall(&broker).await;
    loop {
        let mut thought = Thought::default();
        while let Some(tasks) = thought.to_count(broker.plan(thought.counted()).await) {
            let counter = Arc::clone(&broker);
            match tokio::task::spawn_blocking(move || counter.count(&tasks)).await {
                Ok(Ok(more)) => thought.learn(more),
                Ok(Err((log, error))) => {
                    tracing::error!(%log, %error, "records cannot be counted, so nothing is decided about their group");
                    break;
                }
                Err(_) => return,
            }
        }
        let next = broker.next_plan();
        let at = next.map_or_else(|| Instant::now() + LONG, |next| broker.clock.instant(next));
        tokio::select! {
            () = tokio::time::sleep_until(at.max(Instant::now() + PLAN_PAUSE)) => {}
            () = broker.plan_wanted.notified() => {}
        }
    }
}

/// Lets the queue counts of topics follow their groups.
async fn queues(broker: Arc<Broker>) {
    loop {
        let next = broker.adjust_queues();
        let at = next.map_or_else(|| Instant::now() + LONG, |next| broker.clock.instant(next));
        tokio::select! {
            () = tokio::time::sleep_until(at.max(Instant::now() + QUEUES_PAUSE)) => {}
            () = broker.queues_wanted.notified() => {}
        }
    }
}

async fn logs(broker: Arc<Broker>, mut effects: LogEffects, upkeep: Arc<Notify>) {
    while let Some(effects) = effects.recv().await {
        let store = Arc::clone(&broker.store);
        on_thread(move || tell_store(&store, &effects)).await;
        upkeep.notify_one();
    }
}

/// Writes the whole state, so that a restart need not replay what came before. Holds the lock throughout: for the shutdown.
pub(crate) fn write_snapshot(broker: &Broker) {
    let (lsn, draft) = broker.with(|core| core.engine.snapshot_draft());
    if let Err(error) = broker.store.write_snapshot(lsn, &draft.finish()) {
        tracing::warn!(%error, "no snapshot was written; the next start replays more of the log");
    }
}

/// Runs what may block where it harms nobody. A panic is logged; one under the broker's lock ends the broker as well.
pub(crate) async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let result = tokio::task::spawn_blocking(work).await;
    if let Err(error) = &result
        && error.is_panic()
    {
        tracing::error!(%error, "a background task of the broker has failed");
    }
    result.ok()
}
