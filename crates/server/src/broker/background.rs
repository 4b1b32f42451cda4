//! What the broker does without being asked.
//!
//! | task | when | what |
//! |---|---|---|
//! | deadlines | at the coordinator's next deadline | expels silent members, ends join phases |
//! | planning | once what was handed out before is known again; then when something happened to an elastic group, and every `elastic.interval.ms` | counts records, asks the planner |
//! | queues | when members of a group come or go, when the state changes, when a delay is over, every second | changes the queue counts of topics in queue mode |
//! | dead letters | when a group gives a record up | writes its letter |
//! | offsets | every `offsets.retention.check.interval.ms` | forgets old cursors and groups |
//!
//! All of them end when the server drains. What may wait for the disk runs on threads that may wait.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;
use std::time::Duration;

use anabranch_engine::counting::Thought;
use anabranch_engine::slices::SourceError;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::portions::CHANGES_PORTION;
use super::{Broker, EngineHost};
use crate::support::on_thread;
use crate::support::shutdown::Phase;

/// Sleep of the deadline task when there is no deadline.
const LONG: Duration = Duration::from_secs(3_600);

/// The planner is not asked again sooner than this, unless something happens.
const PLAN_PAUSE: Duration = Duration::from_millis(50);

/// Queue counts are not looked at again sooner than this, unless something happens.
const QUEUES_PAUSE: Duration = Duration::from_millis(10);

/// Starts the tasks of groups, which run on either back end.
pub(crate) fn spawn_for_groups(broker: &Arc<Broker>) -> [JoinHandle<()>; 6] {
    [
        until_drained(broker, deadlines(Arc::clone(broker))),
        until_drained(broker, planning(Arc::clone(broker))),
        until_drained(broker, expire_offsets(Arc::clone(broker))),
        until_drained(broker, super::failing_records::run(Arc::clone(broker))),
        until_drained(broker, super::shares::dead_letters(Arc::clone(broker))),
        until_drained(broker, super::shares::misplaced_settings(Arc::clone(broker))),
    ]
}

/// Runs a task until the server drains.
pub(crate) fn until_drained(
    broker: &EngineHost,
    task: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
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
        let next_ms = broker
            .on_time()
            .unwrap_or_else(|| broker.clock.now().mono_ms + LONG.as_millis() as u64);
        tokio::select! {
            () = broker.clock.sleep_until(next_ms) => {}
            () = broker.deadline_moved.notified() => {}
        }
    }
}

/// Learns what members had been handed before the broker was started. While a range is unknown, nothing
/// moves away from its member, which is safe.
async fn recall(broker: &Arc<Broker>) {
    for task in broker.with(|core| core.engine.recalls()) {
        let (reader, log) = (Arc::clone(broker), task.log());
        let read = move || {
            let records = task.read_from(&*reader.backend.records(), &reader.scans)?;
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
    // In upstream mode a read fails if Kafka is away, or has just deleted the first records of a range.
    let retries = async {
        loop {
            let mut pause = Duration::from_secs(1);
            while broker.with(|core| !core.engine.recalls().is_empty()) {
                let _ = tokio::time::timeout(pause, broker.recalls_wanted.notified()).await;
                recall(&broker).await;
                pause = LONG.min(2 * pause);
            }
            broker.recalls_wanted.notified().await;
            recall(&broker).await;
        }
    };
    tokio::join!(retries, plan_in_rounds(Arc::clone(&broker)));
}

async fn plan_in_rounds(broker: Arc<Broker>) {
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
        let now_ms = broker.clock.now().mono_ms;
        let pause = next.map_or(LONG, |next| Duration::from_millis(next.saturating_sub(now_ms)));
        tokio::select! {
            () = broker.clock.sleep(pause.max(PLAN_PAUSE)) => {}
            () = broker.plan_wanted.notified() => {}
        }
    }
}

/// Lets the queue counts of topics follow their groups.
pub(crate) async fn queues(broker: Arc<Broker>) {
    loop {
        let next = broker.adjust_queues();
        let at = next.map_or_else(|| Instant::now() + LONG, |next| broker.clock.instant(next));
        tokio::select! {
            () = tokio::time::sleep_until(at.max(Instant::now() + QUEUES_PAUSE)) => {}
            () = broker.queues_wanted.notified() => {}
        }
    }
}

/// Forgets old committed offsets and empty groups every `offsets.retention.check.interval.ms`.
async fn expire_offsets(broker: Arc<Broker>) {
    loop {
        tokio::time::sleep(Duration::from_millis(broker.at_start.offsets_check_ms.max(1))).await;
        let broker = Arc::clone(&broker);
        on_thread(move || expire_groups(&broker)).await;
    }
}

fn expire_groups(broker: &Broker) {
    broker.chore(|engine, now| {
        let kept = broker.backend.kept_histories(engine.node());
        engine.trim_histories(now, &kept)
    });
    let mut after = Bound::Unbounded;
    broker.in_portions(|core| {
        let mut work = 0;
        let groups = core
            .node()
            .groups()
            .groups()
            .range((after.clone(), Bound::Unbounded));
        let portion = groups.take_while(|(_, group)| {
            let has_room = work < CHANGES_PORTION;
            work += 1 + group.cursors.len();
            has_room
        });
        let ids: Vec<String> = portion.map(|(id, _)| id.clone()).collect();
        let Some(last) = ids.last() else {
            return ControlFlow::Break(());
        };
        after = Bound::Excluded(last.clone());
        let outcome = core.engine.expire_groups(broker.clock.now(), ids);
        broker.pass_on(core, outcome);
        ControlFlow::Continue(())
    });
}
