//! Drives the loop of a ShareFetch ([`anabranch_engine::share`]) with the lock, threads, timers and quotas.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::limits::reached;
use anabranch_core::security::QuotaKind;
use anabranch_engine::share::{Done, Job, Response, ShareFetch, Step};
use bytes::Bytes;

use crate::api::fetching::{Client, Ticket, Wake};
use crate::broker::Broker;
use crate::net::connection::Close;
use crate::support::budget::Permit;
use crate::support::on_thread;

/// A response, and what its sending needs.
pub(super) struct Served {
    pub(super) result: Result<Response, Refused>,
    /// The entry that it waits for.
    pub(super) after: Lsn,
    pub(super) permit: Option<Permit>,
    /// How long the client must wait, by its `consumer_byte_rate`.
    pub(super) delay: Duration,
}

pub(super) async fn run(
    broker: &Arc<Broker>,
    client: &Client,
    mut fetch: ShareFetch,
) -> Result<Served, Close> {
    broker
        .backend
        .prepare_share_fetch(&mut fetch, client.relay.as_ref())
        .await?;
    let (mut done, mut permit) = (Done::default(), None::<Permit>);
    let mut lookups = Some(&*client.lookups);
    loop {
        let (step, after, ticket) = advance(broker, client, &mut fetch, std::mem::take(&mut done));
        permit = permit.filter(|_| matches!(step, Step::Respond(_)));
        match step {
            Step::Work(job) => {
                permit = broker.responses.try_take(job.bytes_expected());
                if reached::RESPONSE_MEMORY_BYTES_MAX.when(permit.is_none()) {
                    permit = Some(broker.responses.take(job.bytes_expected()).await);
                }
                done = work(broker, client, job).await;
            }
            Step::Park(_, until_ms) => {
                if let Some(ticket) = ticket {
                    let until = broker.clock.instant(until_ms);
                    broker.backend.follow_logs(&ticket.logs, until);
                    if ticket.wait(until, &mut lookups).await == Wake::Lookup {
                        fetch.end_wait(broker.clock.now().mono_ms);
                    }
                }
            }
            Step::Respond(result) => {
                result
                    .iter()
                    .for_each(|response| broker.backend.share_fetched(response));
                let partitions = result.iter().flat_map(|response| response.partitions.values());
                let bytes: usize = partitions.flat_map(|one| &one.batches).map(Bytes::len).sum();
                broker.shared.metrics.fetched_bytes.add(bytes as u64);
                let meter = client.meter.as_ref().filter(|_| fetch.request().is_fetch);
                let delay = meter.map_or(Duration::ZERO, |meter| {
                    meter.delay(QuotaKind::ConsumerBytes, bytes)
                });
                return Ok(Served {
                    result,
                    after,
                    permit: permit.and_then(|permit| permit.shrink_to(bytes)),
                    delay,
                });
            }
        }
    }
}

/// Takes one step under the lock. A fetch that parks is registered under the same lock.
fn advance<'a>(
    broker: &'a Broker,
    client: &Client,
    fetch: &mut ShareFetch,
    done: Done,
) -> (Step, Lsn, Option<Ticket<'a>>) {
    let bytes_allowed = client.bytes_allowed();
    broker.with(|core| {
        let (mut step, outcome) = client.with_conditions(broker, &core.group_clock, bytes_allowed, |at| {
            fetch.advance(&mut core.engine, at, done)
        });
        let after = broker.pass_on(core, outcome);
        let ticket = match &mut step {
            Step::Park(logs, _) => Some(Ticket {
                broker,
                parked: core.waits.park(logs),
                logs: std::mem::take(logs),
            }),
            _ => None,
        };
        (step, after, ticket)
    })
}

/// Runs a job from memory, and the rest of it on a thread that may wait.
async fn work(broker: &Arc<Broker>, client: &Client, job: Arc<Job>) -> Done {
    let mut done = Done::default();
    for task in job.lookups() {
        let found = Arc::clone(&broker.backend).offset_at(task.clone()).await;
        let warn = |why: &String| tracing::warn!(log = %task.view.log, "cannot find the start offset of a share group: {why}");
        done.starts.push(
            found
                .inspect_err(warn)
                .ok()
                .map(|offset| offset.unwrap_or(task.view.end)),
        );
    }
    let begun = Instant::now();
    if job.run(&*broker.backend.records_in_memory(), &broker.scans, &mut done) {
        client.meter.iter().for_each(|meter| meter.charge_time(begun));
        // A long scan is many jobs.
        if job.bytes_expected() == 0 {
            tokio::task::yield_now().await;
        }
        return done;
    }
    broker.shared.metrics.fetches_from_disk.inc();
    let (broker, meter) = (Arc::clone(broker), client.meter.clone());
    let rest = on_thread(move || {
        job.run(&*broker.backend.records(), &broker.scans, &mut done);
        meter.iter().for_each(|meter| meter.charge_time(begun));
        done
    });
    rest.await.unwrap_or_default()
}
