//! The cleaner's task: runs one pass at a time, within `log.cleaner.io.max.bytes.per.second`.
//!
//! Each step borrows a blocking thread of its own, so snapshots and packing never wait for a pass. It yields the CPU
//! often, and keeps its priority: a starved thread that holds the lock of the store's index would stop the commits.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_core::ids::LogId;
use anabranch_core::node::Node;
use anabranch_engine::compaction::{Cleaner, Finished, Pass, PassError, PassLimits, Progress, Work};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Embedded;
use crate::broker::backend::Totals;
use crate::broker::portions::CHANGES_PORTION;
use crate::support::clock::fresh_id;
use crate::support::on_thread;

/// What one step reads at most, and the size of the smallest full clean file.
const STEP_BYTES: usize = 1 << 20;

/// The shortest sleep between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// A long sleep is taken in parts of this length, so that a changed setting takes effect.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// After a pass that led to nothing, its log rests so many times as long as the pass took, and one backoff at least.
const REST_FACTOR: u32 = 20;

impl Totals {
    /// Notes which logs are due now.
    fn note_due(&mut self, due: &[LogId]) {
        let (before, now) = (std::mem::take(&mut self.due_since), Instant::now());
        let since = |log: &LogId| (*log, before.get(log).copied().unwrap_or(now));
        self.due_since = due.iter().map(since).collect();
        self.failing.retain(|log| self.due_since.contains_key(log));
    }
}

/// [`Totals`] under a lock of their own.
#[derive(Debug, Default)]
pub(crate) struct CleanerTotals(Mutex<Totals>);

impl CleanerTotals {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the name of a log's partition, such as `orders-0`.
fn partition_name(node: &Node, log: LogId) -> String {
    let log = node.log(log);
    let name = log.and_then(|log| Some((node.topic_by_id(log.topic())?, log.partition())));
    name.map_or_else(String::new, |(topic, index)| format!("{}-{index}", topic.name))
}

/// Holds or releases the compacted topics of an older data format, and names those that are held.
pub(crate) fn start(broker: &Embedded) {
    broker.chore(anabranch_engine::Engine::start_compaction);
    let held: Vec<String> = broker.with(|core| {
        core.node()
            .held_topics()
            .map(|topic| topic.name.clone())
            .collect()
    });
    if !held.is_empty() && broker.at_start.cleaner.is_enabled {
        tracing::warn!(
            topics = held.join(","),
            "these compacted topics are from an older version and keep all their records; start once with \
             log.cleaner.enable=true to have them compacted"
        );
    }
}

/// Compacts the logs that are due, for ever. `upkeep` is notified when segments may have become dead.
pub(crate) async fn run(broker: Arc<Embedded>, upkeep: Arc<Notify>) {
    let cleaner = Arc::new(Mutex::new(Cleaner::new(fresh_id())));
    let mut resting: BTreeMap<LogId, Instant> = BTreeMap::new();
    loop {
        let due = with_cleaner(&broker, &cleaner, |broker, cleaner| {
            let now = broker.clock.now();
            let logs =
                broker.each_log(|log| (log.settings().compact && log.high_watermark() > 0).then(|| log.id()));
            let mut candidates = Vec::with_capacity(logs.len());
            for portion in logs.chunks(CHANGES_PORTION) {
                broker.with(|core| {
                    candidates.extend(
                        portion
                            .iter()
                            .filter_map(|log| core.engine.compaction_candidate(now, *log)),
                    );
                });
                broker.let_others_pass();
            }
            cleaner.due_logs(&broker.store, now.mono_ms, &candidates)
        });
        let due = due.await.unwrap_or_default();
        broker.cleaner.lock().note_due(&due);
        resting.retain(|_, until| *until > Instant::now());
        let mut has_cleaned = false;
        for log in due {
            if resting.contains_key(&log) {
                continue;
            }
            let began = Instant::now();
            let result = compact(&broker, &cleaner, log).await;
            if report(&broker, log, &result, began.elapsed()) {
                has_cleaned = true;
                upkeep.notify_one();
            } else {
                let backoff = backoff(&broker).min(Duration::from_secs(3_600));
                resting.insert(log, Instant::now() + backoff.max(began.elapsed() * REST_FACTOR));
            }
        }
        let slept_from = Instant::now();
        tokio::time::sleep(PAUSE_MIN).await;
        while !has_cleaned && let Some(left) = backoff(&broker).checked_sub(slept_from.elapsed()) {
            tokio::time::sleep(left.min(PAUSE_MAX)).await;
        }
    }
}

fn backoff(broker: &Embedded) -> Duration {
    Duration::from_millis(broker.with(|core| core.node().settings().cleaner.backoff_ms))
}

/// Runs `work` on a blocking thread. Returns `None` if it panicked.
async fn with_cleaner<T: Send + 'static>(
    broker: &Arc<Embedded>,
    cleaner: &Arc<Mutex<Cleaner>>,
    work: impl FnOnce(&Embedded, &mut Cleaner) -> T + Send + 'static,
) -> Option<T> {
    let (broker, cleaner) = (Arc::clone(broker), Arc::clone(cleaner));
    on_thread(move || {
        work(
            &broker,
            &mut cleaner.lock().unwrap_or_else(PoisonError::into_inner),
        )
    })
    .await
}

/// Runs a pass over a log. Returns `None` if none was needed after all, or if the log stopped being cleanable.
async fn compact(
    broker: &Arc<Embedded>,
    cleaner: &Arc<Mutex<Cleaner>>,
    log: LogId,
) -> Result<Option<Finished>, PassError> {
    let begun = with_cleaner(broker, cleaner, move |broker, cleaner| {
        let now = broker.clock.now();
        let (candidate, settings) = broker.with(|core| {
            let settings = core.node().settings().cleaner;
            (core.engine.compaction_candidate(now, log), settings)
        });
        let limits = PassLimits {
            map_bytes_max: settings.map_bytes_max,
            // At a low rate, steps are smaller, so that the disk sees no bursts.
            step_bytes: usize::try_from(settings.bytes_per_second / 8)
                .map_or(STEP_BYTES, |bytes| bytes.min(STEP_BYTES)),
            file_bytes_min: STEP_BYTES as u64,
        };
        candidate.map_or(Ok(None), |candidate| {
            cleaner.begin(&broker.store, now.mono_ms, candidate, limits)
        })
    });
    let mut pass = begun
        .await
        .transpose()?
        .flatten()
        .map(|pass| pass.yielding(make_way));
    while let Some(current) = pass.take() {
        let (began, worker) = (Instant::now(), Arc::clone(broker));
        let Some((current, progress, bytes)) = on_thread(move || step(&worker, current)).await else {
            break;
        };
        throttle(broker, began, bytes).await;
        match progress? {
            Progress::More => pass = current,
            Progress::NotWorthIt => {}
            Progress::Done(finished) => {
                broker.scans.forget(log);
                broker.chore(|engine, now| engine.cleaned(now, finished));
                return Ok(Some(finished));
            }
        }
    }
    Ok(None)
}

/// Yields the CPU, but then keeps it for half as long as it was away. On busy cores each yield costs a whole time slice.
fn make_way() {
    thread_local! {
        static KEPT_UNTIL: Cell<Option<std::time::Instant>> = const { Cell::new(None) };
    }
    let now = std::time::Instant::now();
    if KEPT_UNTIL.get().is_none_or(|until| until <= now) {
        std::thread::yield_now();
        KEPT_UNTIL.set(Some(now + now.elapsed() * 3 / 2));
    }
}

/// Does one step. Returns the pass if it goes on, and the bytes that were read and written.
fn step(broker: &Embedded, mut pass: Pass) -> (Option<Pass>, Result<Progress, PassError>, u64) {
    if !broker.with(|core| core.node().is_cleanable(pass.log())) {
        return (None, Ok(Progress::NotWorthIt), 0);
    }
    let mut work = Work::default();
    let progress = pass.step(&broker.store, &mut work);
    broker.cleaner.lock().work += work;
    let goes_on = matches!(progress, Ok(Progress::More));
    (
        goes_on.then_some(pass),
        progress,
        work.read_bytes + work.written_bytes,
    )
}

/// Sleeps until `bytes` since `began` are within the rate.
async fn throttle(broker: &Embedded, began: Instant, bytes: u64) {
    loop {
        let rate = broker.with(|core| core.node().settings().cleaner.bytes_per_second);
        let needed = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        match needed.checked_sub(began.elapsed()) {
            Some(left) if !left.is_zero() => tokio::time::sleep(left.min(PAUSE_MAX)).await,
            _ => return,
        }
    }
}

/// Counts and logs the end of a pass. Returns whether it was completed.
fn report(
    broker: &Embedded,
    log: LogId,
    result: &Result<Option<Finished>, PassError>,
    took: Duration,
) -> bool {
    let partition = broker.with(|core| partition_name(core.node(), log));
    let mut totals = broker.cleaner.lock();
    let was_failing = totals.failing.contains(&log);
    totals.failing.retain(|other| *other != log);
    if matches!(
        result,
        Ok(None
            | Some(Finished {
                is_map_full: false,
                ..
            }))
    ) {
        totals.due_since.remove(&log);
    }
    match result {
        Ok(Some(finished)) => {
            totals.passes += 1;
            totals.full_maps += u64::from(finished.is_map_full);
            tracing::debug!(partition, upto = finished.upto, ?took, "compacted");
        }
        Err(error) if !error.is_harmless() => {
            totals.failures += 1;
            totals.failing.push(log);
            if !was_failing {
                tracing::error!(partition, %error, "compaction failed and is retried; the partition grows meanwhile");
            }
        }
        Ok(None) | Err(_) => {}
    }
    matches!(result, Ok(Some(_)))
}
