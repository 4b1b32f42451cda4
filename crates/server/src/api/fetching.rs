//! Drives the Fetch loop ([`anabranch_engine::fetch::progress`]) with the lock, threads, timers and quotas.
//!
//! A fetch is worked on only when its answer is next on its connection, and holds a permit for the bytes of its answer
//! until they are written.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::Caller;
use anabranch_core::ids::LogId;
use anabranch_core::ids::{Lsn, Offset};
use anabranch_core::limits::reached;
use anabranch_core::log::FetchBounds;
use anabranch_core::security::QuotaKind;
use anabranch_engine::GroupClock;
use anabranch_engine::fetch::progress::{Conditions, Progress, Step};
use anabranch_engine::fetch::{Fetch, FetchError, Look, Read, Reads, Scan, Source, size};
use anabranch_engine::slice_fetch::{Part, bounds_seen, renumbered};
use anabranch_wire::ErrorCode;
use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::broker::fetch_wait::Parked;
use crate::broker::scan_pool::ScanTurn;
use crate::net::connection::{Close, CoordinatorLookups};
use crate::net::throttle::Meter;
use crate::security::{Principal, RelayedClient};
use crate::support::budget::Permit;
use crate::support::shutdown::Phase;

/// Who sent a fetch.
pub(crate) struct Client {
    pub(crate) caller: Caller,
    pub(crate) principal: Principal,
    pub(crate) address: SocketAddr,
    pub(crate) meter: Option<Arc<Meter>>,
    pub(crate) relay: Option<Arc<dyn RelayedClient>>,
    pub(crate) lookups: Arc<CoordinatorLookups>,
}

impl Client {
    /// Returns the bytes that its quota allows.
    pub(crate) fn bytes_allowed(&self) -> usize {
        self.meter.as_deref().map_or(usize::MAX, Meter::fetch_bytes_max)
    }

    /// Runs one step of a Fetch or a ShareFetch. Call it under the lock.
    pub(crate) fn with_conditions<T>(
        &self,
        broker: &Broker,
        group_clock: &GroupClock,
        bytes_allowed: usize,
        step: impl FnOnce(&Conditions<'_>) -> T,
    ) -> T {
        let access = broker
            .rights
            .of_client(&self.principal, self.address, self.relay.as_ref());
        step(&Conditions {
            now: broker.clock.now(),
            group_clock,
            caller: &self.caller,
            permissions: access.as_ref().map(|access| access as _),
            bytes_allowed,
            is_draining: broker.shared.shutdown.phase() >= Phase::Draining,
        })
    }
}

/// What became of it.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) partition: i32,
    pub(crate) bounds: Result<FetchBounds, ErrorCode>,
    pub(crate) batches: Vec<Bytes>,
    /// In the number space of `bounds`.
    pub(crate) last_stable_offset: Offset,
    /// For a `read_committed` consumer: producer id and first offset of the aborted transactions among the batches.
    pub(crate) aborted: Vec<(i64, Offset)>,
}

/// All of it: one [`Found`] per [`Want`](anabranch_engine::fetch::Want), in order.
pub(crate) struct Done {
    pub(crate) found: Vec<Found>,
    /// The entry that it waits for.
    pub(crate) after: Lsn,
    pub(crate) permit: Option<Permit>,
    /// How long the client must wait, by its `consumer_byte_rate`.
    pub(crate) delay: Duration,
}

/// Does it. At `deadline`, when one of its slices is revoked, or when a FindCoordinator follows it, it is answered with
/// what there is.
pub(crate) async fn run(
    broker: &Arc<Broker>,
    client: Client,
    fetch: Arc<Fetch>,
    deadline: Instant,
    read_committed: bool,
) -> Result<Done, Close> {
    let since_start = deadline.saturating_duration_since(broker.clock.instant(0));
    let deadline_ms = u64::try_from(since_start.as_millis()).unwrap_or(u64::MAX);
    // The loop counts whole milliseconds, and the client's wait must not end early.
    let fraction = since_start - Duration::from_millis(deadline_ms);
    let now_ms = broker.clock.now().mono_ms;
    let mut progress = Progress::new(Arc::clone(&fetch), read_committed, now_ms, deadline_ms);
    let (backend, mut prepared_at, mut permit) = (&broker.backend, None, None);
    let mut lookups = Some(&*client.lookups);
    loop {
        while let Some(work) = backend.prepare_fetch(&fetch, client.relay.as_ref(), &mut prepared_at) {
            progress.withhold(work.await?);
        }
        let (mut step, ticket) = advance(broker, &client, &mut progress);
        backend.follow(&fetch, progress.look(), deadline);
        // Any other step has discarded the last read.
        permit = permit.filter(|_| matches!(step, Step::Respond(..)));
        if let Step::Read(limited) = step {
            let (reads, has_missed);
            ((reads, has_missed), permit) =
                read(broker, &limited, progress.look(), client.meter.as_ref()).await;
            if has_missed {
                note_throttled_reads(broker, &client, progress.look());
            }
            step = progress.read_done(&limited, reads, has_missed);
        }
        if let Step::Respond(reads, after) = step {
            let delay = charge(broker, &client, progress.look(), &reads);
            let mut look = std::borrow::Cow::Borrowed(progress.look());
            if let Some(moved) = backend.fetched(&fetch, &reads) {
                moved.mark(look.to_mut());
            }
            return Ok(finish(
                broker,
                &fetch,
                &look,
                reads,
                (after.max(backend.fetch_waits_for(&fetch)), permit, delay),
            ));
        }
        if let (Step::Park(until_ms), Some(ticket)) = (step, ticket) {
            broker.shared.metrics.fetches_parked.inc();
            let until = broker.clock.instant(until_ms) + fraction;
            if ticket.wait(until, &mut lookups).await == Wake::Lookup {
                progress.end_wait(broker.clock.now().mono_ms);
            }
        }
    }
}

/// Charges a response to the client's quota, and returns how long the client must wait.
fn charge(broker: &Broker, client: &Client, look: &Look, reads: &Reads) -> Duration {
    let Some(meter) = &client.meter else {
        return Duration::ZERO;
    };
    let delay = meter.delay(QuotaKind::ConsumerBytes, size(reads));
    if !delay.is_zero() {
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        note_delay(broker, client, look, delay_ms);
    }
    delay
}

/// Reports a Fetch that waits for batches which a quota keeps the node from reading.
fn note_throttled_reads(broker: &Broker, client: &Client, look: &Look) {
    if look
        .iter()
        .flatten()
        .any(|seen| broker.backend.bottleneck(seen.log).is_some())
    {
        note_delay(broker, client, look, 0);
    }
}

fn note_delay(broker: &Broker, client: &Client, look: &Look, delay_ms: u64) {
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        core.engine.fetch_throttled(now, &client.caller, look, delay_ms);
    });
}

/// Takes one step under the lock. A fetch that parks is registered under the same lock.
fn advance<'a>(broker: &'a Broker, client: &Client, progress: &mut Progress) -> (Step, Option<Ticket<'a>>) {
    let bytes_allowed = client.bytes_allowed();
    broker.with(|core| {
        let (step, outcome) = client.with_conditions(broker, &core.group_clock, bytes_allowed, |at| {
            progress.advance(&mut core.engine, at)
        });
        if let Some(outcome) = outcome {
            broker.pass_on(core, outcome);
        }
        let ticket = matches!(step, Step::Park(_)).then(|| {
            let logs = progress.logs();
            let parked = core.waits.park(&logs);
            Ticket { broker, parked, logs }
        });
        (step, ticket)
    })
}

/// Reads what was seen: at once if that is quick, a backlog of slices in the scan pool, and the rest on a thread that
/// may wait for the disk. Also returns whether the cache of upstream mode lacked batches.
async fn read(
    broker: &Arc<Broker>,
    fetch: &Arc<Fetch>,
    look: &Look,
    meter: Option<&Arc<Meter>>,
) -> ((Reads, bool), Option<Permit>) {
    let Some(expected) = fetch.bytes_expected(look) else {
        return ((fetch.nothing(look), false), None);
    };
    // Before the permit, so that the queue holds no memory that other clients need.
    let turn = if fetch.scan(look) == Scan::Long {
        Some(broker.scan_pool.turn().await)
    } else {
        None
    };
    let permit = match broker.responses.try_take(expected) {
        Some(permit) => permit,
        None => {
            reached::RESPONSE_MEMORY_BYTES_MAX.count();
            broker.responses.take(expected).await
        }
    };
    let at_once = turn
        .is_none()
        .then(|| timed_read(broker, fetch, look, Source::Memory, meter));
    let (reads, has_missed) = match at_once.flatten() {
        Some(reads) => reads,
        None => read_on_thread(broker, fetch, look, meter.cloned(), turn).await,
    };
    let size = size(&reads);
    ((reads, has_missed), permit.shrink_to(size))
}

/// Reads, and charges the time to the client's quota: a thin slice costs its scan, not its bytes.
fn timed_read(
    broker: &Broker,
    fetch: &Fetch,
    look: &Look,
    source: Source,
    meter: Option<&Arc<Meter>>,
) -> Option<(Reads, bool)> {
    let timer = meter.map(|meter| (meter, std::time::Instant::now()));
    let reads = broker.backend.read(fetch, look, source);
    if let Some((meter, begun)) = timer {
        meter.charge_time(begun);
    }
    reads
}

async fn read_on_thread(
    broker: &Arc<Broker>,
    fetch: &Arc<Fetch>,
    look: &Look,
    meter: Option<Arc<Meter>>,
    turn: Option<ScanTurn>,
) -> (Reads, bool) {
    let count = look.len();
    let (broker, fetch, look) = (Arc::clone(broker), Arc::clone(fetch), look.clone());
    let began = std::time::Instant::now();
    let read = move || {
        let from = |source| timed_read(&broker, &fetch, &look, source, meter.as_ref());
        let Some(turn) = turn else {
            return from(Source::Disk);
        };
        let reads = from(Source::Memory).or_else(|| from(Source::Disk));
        broker.scan_pool.finish(turn, began);
        reads
    };
    let failed = |_| Err(FetchError::Refused(ErrorCode::KafkaStorageError));
    match tokio::task::spawn_blocking(read).await {
        Ok(Some(reads)) => reads,
        // The thread panicked, or the runtime ends.
        _ => ((0..count).map(failed).collect(), false),
    }
}

fn finish(
    broker: &Broker,
    fetch: &Fetch,
    look: &Look,
    reads: Reads,
    (after, permit, delay): (Lsn, Option<Permit>, Duration),
) -> Done {
    broker.shared.metrics.fetched_bytes.add(size(&reads) as u64);
    let found = look
        .iter()
        .zip(reads)
        .zip(fetch.wants())
        .map(|((seen, read), want)| {
            let of_log = seen
                .as_ref()
                .ok()
                .filter(|seen| matches!(seen.part, Part::Whole | Part::First(_) | Part::WholeFrom(_)));
            let id_bits = of_log.map_or(0, |seen| seen.part.id_bits());
            let stability = of_log.map(|seen| &seen.stability);
            let (bounds, mut batches) = match (seen, read) {
                (Ok(seen), Ok(Read { batches, .. })) => {
                    (Ok(bounds_seen(seen, want.offset, batches.is_empty())), batches)
                }
                (Ok(_), Err(FetchError::Refused(ErrorCode::OffsetOutOfRange))) => {
                    (Err(ErrorCode::OffsetOutOfRange), Vec::new())
                }
                (Ok(seen), Err(error)) => {
                    tracing::error!(log = %seen.log, offset = want.offset, %error, "cannot read");
                    (Err(error.code()), Vec::new())
                }
                (Err(error), _) => (Err(*error), Vec::new()),
            };
            let marked = stability.and_then(|_| broker.backend.take_aborted(&mut batches));
            let slice_end = bounds.map_or(-1, |bounds| bounds.high_watermark);
            Found {
                partition: want.partition,
                last_stable_offset: stability.as_ref().map_or(slice_end, |found| {
                    found.last_stable_offset.saturating_add(id_bits)
                }),
                aborted: match stability {
                    Some(stability) if stability.is_read_committed => {
                        let aborted = marked.unwrap_or_else(|| stability.aborted_among(&batches));
                        aborted
                            .into_iter()
                            .map(|(id, first)| (id, first.saturating_add(id_bits)))
                            .collect()
                    }
                    _ => Vec::new(),
                },
                bounds,
                batches: renumbered(batches, id_bits),
            }
        });
    Done {
        found: found.collect(),
        after,
        permit,
        delay,
    }
}

/// A place among the parked; given back when dropped.
pub(super) struct Ticket<'a> {
    pub(super) broker: &'a Broker,
    pub(super) parked: Arc<Parked>,
    pub(super) logs: Vec<LogId>,
}

/// Why a parked fetch goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wake {
    /// One of its logs has moved, or its time has come.
    Usual,
    /// A FindCoordinator waits for its response.
    Lookup,
}

impl Ticket<'_> {
    /// Waits until `until` at most. A lookup wakes a fetch only once, and clears `lookups`: the fetch may still have to
    /// wait for batches that a cache lacks.
    pub(super) async fn wait(&self, until: Instant, lookups: &mut Option<&CoordinatorLookups>) -> Wake {
        let watched = *lookups;
        let lookup = async {
            match watched {
                Some(watched) => watched.pending().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = lookup => {
                *lookups = None;
                Wake::Lookup
            }
            _ = timeout_at(until, self.parked.woken()) => Wake::Usual,
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.broker
            .with(|core| core.waits.leave(&self.parked, &self.logs));
    }
}
