//! The work of a Fetch: look, read, and wait if that was not enough. What it sees and reads is [`anabranch_engine::fetch`]'s.
//!
//! ```text
//!          +--> look (one short lock): resolve topics, bounds of each partition
//!          |      | nothing to read and no error: park under the same lock
//!          |      v
//!          |    read up to the high watermark: from memory; if that does not have it, all of it on a blocking thread
//!          |      | enough, an error, too late, or shutting down -> answer, once records of slices are reserved (lock)
//!          |      v
//!          +--- parked until a commit moves one of the logs, a member's part changes, or the deadline
//! ```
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
use anabranch_engine::fetch::{Fetch, FetchError, Look, Read, Reads, Source, size};
use anabranch_engine::rights::Denied;
use anabranch_engine::slice_fetch::{Part, bounds_seen, renumbered};
use anabranch_upstream::logs::unmark;
use anabranch_wire::ErrorCode;
use bytes::Bytes;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::budget::Permit;
use crate::connection::Close;
use crate::fetch_wait::Parked;
use crate::security::Principal;
use crate::shutdown::Phase;
use crate::throttle::Meter;
use crate::upstream::{self, Relay};

/// In upstream mode, the first and the longest wait for batches that the cache lacks. Their arrival ends it early.
const MISS_WAIT: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));

/// In upstream mode, how long a fetch that would be empty waits for such batches, even beyond its own deadline. Kafka
/// waits for its disk likewise, and clients rely on a batch below the high watermark.
const LOAD_WAIT: Duration = Duration::from_secs(5);

/// Who sent a fetch.
pub(crate) struct Client {
    pub(crate) caller: Caller,
    pub(crate) principal: Principal,
    pub(crate) address: SocketAddr,
    pub(crate) meter: Option<Arc<Meter>>,
    pub(crate) relay: Option<Arc<Relay>>,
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

/// Does it. At `deadline`, or when one of its slices is revoked, it is answered with what there is.
pub(crate) async fn run(
    broker: &Arc<Broker>,
    client: Client,
    fetch: Arc<Fetch>,
    mut deadline: Instant,
    read_committed: bool,
) -> Result<Done, Close> {
    let mut load_deadline = deadline.max(Instant::now() + LOAD_WAIT);
    let mut prepared_at = None;
    let mut miss_wait = MISS_WAIT.0;
    let mut sender = Sender {
        withheld: None,
        read_committed,
        client,
        wait_ms: ms_until(deadline),
        arrived_ms: None,
    };
    let mut before = Look::new();
    loop {
        // In upstream mode: at first, and again after Kafka has lost records.
        while let Some(shard) = &broker.upstream
            && prepared_at != Some(shard.logs.truncations())
        {
            prepared_at = Some(shard.logs.truncations());
            sender.withheld =
                upstream::fetch::prepare(broker, &fetch, sender.client.relay.as_deref()).await?;
            if sender.arrived_ms.is_none() {
                sender.wait_ms = ms_until(deadline);
            }
        }
        let is_draining = broker.shared.shutdown.phase() >= Phase::Draining;
        let final_look = deadline <= Instant::now() || is_draining;
        let (mut look, ticket) = look(broker, &fetch, &mut sender, None, final_look);
        if !final_look && Fetch::has_lost_slice(&before, &look) {
            deadline = Instant::now();
            load_deadline = deadline;
            continue;
        }
        if Fetch::has_slices(&look) {
            before.clone_from(&look);
        }
        broker.slices_fetched(sender.client.caller.connection, &look, ms_until(deadline));
        if let Some(shard) = &broker.upstream {
            shard.logs.follow(fetch.logs_at_end(&look), deadline);
        }
        let mut wake_at = deadline;
        let ticket = match ticket {
            Some(ticket) => ticket,
            None => {
                // Before the read: records that are reserved and not sent would count as delivered.
                let meter = sender.client.meter.as_ref();
                let allowed = meter.map_or(usize::MAX, |meter| meter.fetch_bytes_max());
                let fetch = limited(&fetch, allowed);
                let ((reads, has_missed), permit) = match allowed {
                    0 => ((fetch.nothing(&look), false), None),
                    _ => read(broker, &fetch, &look, meter).await,
                };
                let is_searched = Fetch::has_slices(&look) && broker.note_searches(&look, &reads);
                let is_unloaded = has_missed && size(&reads) == 0 && reads.iter().all(Result::is_ok);
                let is_due = if is_unloaded {
                    is_draining || load_deadline <= Instant::now()
                } else {
                    final_look || allowed == 0 || fetch.is_enough(&reads) || fetch.is_cut_short(&look, &reads)
                };
                if is_due {
                    match broker.reserve(&look, &reads) {
                        Some(after) => {
                            let delay = charge(broker, &sender.client, &look, &reads);
                            if is_unloaded {
                                upstream::fetch::reject_unloaded(&fetch, &mut look);
                            }
                            return Ok(finish(broker, &fetch, look, reads, (after, permit, delay)));
                        }
                        None => continue,
                    }
                }
                drop(reads);
                drop(permit);
                if is_searched {
                    continue;
                }
                if has_missed {
                    let limit = if is_unloaded { load_deadline } else { deadline };
                    wake_at = limit.min(Instant::now() + miss_wait);
                    miss_wait = MISS_WAIT.1.min(2 * miss_wait);
                }
                // Parks only if nothing has moved since; else there is something to read.
                match self::look(broker, &fetch, &mut sender, Some(&look), false).1 {
                    Some(ticket) => ticket,
                    None => continue,
                }
            }
        };
        broker.shared.metrics.fetches_parked.inc();
        tokio::select! {
            () = ticket.parked.woken() => {}
            () = tokio::time::sleep_until(wake_at) => {}
        }
    }
}

/// The client of a fetch, and when the fetch waits.
struct Sender {
    client: Client,
    /// In upstream mode, the partitions that Kafka cannot serve now.
    withheld: Option<Denied>,
    read_committed: bool,
    wait_ms: u64,
    /// The time of the first look, on the groups' clock.
    arrived_ms: Option<u64>,
}

/// Returns `fetch` with a response of at most `bytes_max`.
fn limited(fetch: &Arc<Fetch>, bytes_max: usize) -> Arc<Fetch> {
    match bytes_max < fetch.bytes_max {
        true => Arc::new(Fetch {
            bytes_max,
            ..Fetch::clone(fetch)
        }),
        false => Arc::clone(fetch),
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
        broker.with(|core| {
            let now = core.group_clock.now(broker.clock.now());
            core.engine.fetch_throttled(now, &client.caller, look, delay_ms);
        });
    }
    delay
}

fn ms_until(deadline: Instant) -> u64 {
    let wait = deadline.saturating_duration_since(Instant::now());
    u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)
}

/// Looks at all partitions, and parks the fetch if there is no use in reading: nothing there, or (if `before` is
/// given) nothing more than before.
fn look(
    broker: &Arc<Broker>,
    fetch: &Fetch,
    sender: &mut Sender,
    before: Option<&Look>,
    is_last: bool,
) -> (Look, Option<Ticket>) {
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let arrived_ms = *sender.arrived_ms.get_or_insert(now.mono_ms);
        let waits = (arrived_ms, arrived_ms.saturating_add(sender.wait_ms));
        let Client {
            principal,
            address,
            relay,
            ..
        } = &sender.client;
        let access = broker.rights.of_client(principal, *address, relay.as_ref());
        let available = sender.withheld.as_ref().map_or(fetch, |withheld| &withheld.rest);
        let denied = access.and_then(|access| Denied::find(&access, core.node(), available));
        let allowed = denied.as_ref().map_or(available, |denied| &denied.rest);
        let (mut look, outcome) = core
            .engine
            .screen_fetch(now, &sender.client.caller, allowed, waits);
        for denied in sender.withheld.iter().chain(&denied) {
            denied.mark(&mut look);
        }
        if sender.read_committed {
            Fetch::read_committed(&mut look);
        }
        if let Some(outcome) = outcome {
            broker.pass_on(core, outcome);
        }
        let is_same = before.is_some_and(|before| *before == look);
        if is_last || !(is_same || (fetch.bytes_min > 0 && fetch.finds_nothing(&look))) {
            return (look, None);
        }
        let logs: Vec<LogId> = look.iter().flatten().map(|seen| seen.log).collect();
        let parked = core.waits.park(&logs);
        (
            look,
            Some(Ticket {
                broker: Arc::clone(broker),
                parked,
                logs,
            }),
        )
    })
}

/// Reads what was seen: from memory at once, or else on a thread that may wait for the disk. Also returns whether the
/// cache of upstream mode lacked batches.
async fn read(
    broker: &Arc<Broker>,
    fetch: &Arc<Fetch>,
    look: &Look,
    meter: Option<&Arc<Meter>>,
) -> ((Reads, bool), Option<Permit>) {
    let Some(expected) = fetch.bytes_expected(look) else {
        return ((fetch.nothing(look), false), None);
    };
    let permit = match broker.responses.try_take(expected) {
        Some(permit) => permit,
        None => {
            reached::RESPONSE_MEMORY_BYTES_MAX.count();
            broker.responses.take(expected).await
        }
    };
    let (reads, has_missed) = match timed_read(broker, fetch, look, Source::Memory, meter) {
        Some(reads) => reads,
        None => {
            broker.shared.metrics.fetches_from_disk.inc();
            (read_from_disk(broker, fetch, look, meter.cloned()).await, false)
        }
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
    let reads = match &broker.upstream {
        Some(shard) => Some(fetch.read_cached(&shard.logs.in_memory(), &broker.scans, look)),
        None => fetch
            .read(&broker.store, &broker.scans, look, source)
            .map(|reads| (reads, false)),
    };
    if let Some((meter, begun)) = timer {
        meter.charge_time(begun);
    }
    reads
}

async fn read_from_disk(
    broker: &Arc<Broker>,
    fetch: &Arc<Fetch>,
    look: &Look,
    meter: Option<Arc<Meter>>,
) -> Reads {
    let count = look.len();
    let (broker, fetch, look) = (Arc::clone(broker), Arc::clone(fetch), look.clone());
    let read = move || timed_read(&broker, &fetch, &look, Source::Disk, meter.as_ref());
    match tokio::task::spawn_blocking(read).await {
        Ok(Some((reads, _))) => reads,
        // The thread panicked, or the runtime ends.
        _ => (0..count)
            .map(|_| Err(FetchError::Refused(ErrorCode::KafkaStorageError)))
            .collect(),
    }
}

fn finish(
    broker: &Broker,
    fetch: &Fetch,
    look: Look,
    reads: Reads,
    (after, permit, delay): (Lsn, Option<Permit>, Duration),
) -> Done {
    broker.shared.metrics.fetched_bytes.add(size(&reads) as u64);
    let found = look
        .into_iter()
        .zip(reads)
        .zip(fetch.wants())
        .map(|((seen, read), want)| {
            let of_log = seen
                .as_ref()
                .ok()
                .filter(|seen| matches!(seen.part, Part::Whole | Part::First(_) | Part::WholeFrom(_)));
            let id_bits = of_log.map_or(0, |seen| seen.part.id_bits());
            let stability = of_log.map(|seen| seen.stability.clone());
            let (bounds, mut batches) = match (seen, read) {
                (Ok(seen), Ok(Read { batches, .. })) => {
                    (Ok(bounds_seen(&seen, want.offset, batches.is_empty())), batches)
                }
                (Ok(_), Err(FetchError::Refused(ErrorCode::OffsetOutOfRange))) => {
                    (Err(ErrorCode::OffsetOutOfRange), Vec::new())
                }
                (Ok(seen), Err(error)) => {
                    tracing::error!(log = %seen.log, offset = want.offset, %error, "cannot read");
                    (Err(error.code()), Vec::new())
                }
                (Err(error), _) => (Err(error), Vec::new()),
            };
            let marked = (broker.upstream.is_some() && stability.is_some()).then(|| unmark(&mut batches));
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
struct Ticket {
    broker: Arc<Broker>,
    parked: Arc<Parked>,
    logs: Vec<LogId>,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.broker
            .with(|core| core.waits.leave(&self.parked, &self.logs));
    }
}
