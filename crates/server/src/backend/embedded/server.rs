//! From a configuration to a running server, and back down.
//!
//! ```text
//! start:    open the store (replays into the node) -> background tasks -> listeners and HTTP
//! shutdown: no new connections -> parked fetches answered, clients drained -> commit what is queued -> close the store
//! ```

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::data_format;
use anabranch_core::elastic::Mode;
use anabranch_core::group::Topics;
use anabranch_core::ids::TopicId;
use anabranch_core::limits::SEGMENT_BYTES_MIN;
use anabranch_core::node::{LogEffect, Options as NodeOptions};
use anabranch_engine::{Engine, GroupClock, Recovery, tell_store};
use anabranch_store::{Disk, Event, RealDisk, Store};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use super::timed_disk::TimedDisk;
use super::{Embedded, compaction, disk_space, restore, retention, routes, undated};
use crate::admin::broker_info;
use crate::api::dispatch::{Dispatch, Route};
use crate::backend::sockets::Sockets;
use crate::broker::background::{self, until_drained};
use crate::broker::{Broker, BrokerJournal, EngineHost};
use crate::metrics::Metrics;
use crate::net::listener::Door;
use crate::security::first_users;
use crate::support::clock::{Clock, wall_ms};
use crate::support::durable::Durable;
use crate::support::shutdown::Phase;
use crate::support::{BoxFuture, on_thread};
use crate::{Config, Durability, StartError};

/// How long connections may take to end once they are cut.
const CUT_TIME: Duration = Duration::from_secs(1);

/// How long the store may take to close, even if connections have used up the shutdown timeout.
const CLOSE_TIME: Duration = Duration::from_secs(3);

/// Why a server that ran has come to an end that it should not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}; what was acknowledged is safe, start the broker again to recover")]
pub struct Failure {
    why: String,
}

/// A server that is to be started.
#[derive(Debug)]
pub struct Server;

/// A server that runs. Dropping it leaves the server running; use [`Running::shutdown`].
pub struct Running {
    broker: Arc<Broker>,
    embedded: Arc<Embedded>,
    door: Arc<Door>,
    addresses: Vec<SocketAddr>,
    http_address: Option<SocketAddr>,
    tasks: Vec<JoinHandle<()>>,
}

impl Server {
    /// Starts a server within the current tokio runtime. When this returns, clients can connect.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub async fn start(config: Config) -> Result<Running, StartError> {
        Self::start_on(config, Arc::new(RealDisk)).await
    }

    /// The same on a disk of the caller's, for tests and simulations.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub async fn start_on(config: Config, disk: Arc<dyn Disk>) -> Result<Running, StartError> {
        Self::boxed_launch(config, disk).await
    }

    #[inline(never)]
    fn boxed_launch(config: Config, disk: Arc<dyn Disk>) -> BoxFuture<'static, Result<Running, StartError>> {
        Box::pin(Self::launch(config, disk))
    }

    async fn launch(config: Config, disk: Arc<dyn Disk>) -> Result<Running, StartError> {
        if config.listeners.is_empty() {
            return Err(StartError::NoListener);
        }
        let (clock, metrics) = (Clock::new(), Arc::new(Metrics::default()));
        let disk = Arc::new(TimedDisk::new(disk, Arc::clone(&metrics)));
        let opening = async {
            let (mut engine, store) = open(&config, disk, clock.now()).await?;
            let is_restoring = restore::prepare(&mut engine, &store, &clock).await?;
            let (prepared, _) = engine.update(clock.now(), |update| {
                first_users::prepare(update, &config.security)
            });
            prepared.map_err(StartError::Security)?;
            if engine.node().state().security().users().names().len() > 0 {
                first_users::make_private(&config.data_dir);
            }
            Ok((engine, store, is_restoring))
        };
        let (sockets, (engine, store, is_restoring)) =
            Sockets::bind(config.clone(), metrics, Default::default(), opening).await?;
        let shared = sockets.shared(Durable::new(store.committed()));
        let mut host = EngineHost::new(engine, shared, clock, &config.data_dir);
        host.lock().group_clock = GroupClock::starting_at(store.last());
        host.scans = (host.scans).with_spill(Arc::new(RealDisk), config.data_dir.join("spill.tmp"));
        let embedded = Arc::new(Embedded {
            store,
            host: Arc::new(host),
            undated: Default::default(),
            cleaner: Default::default(),
            validation: Default::default(),
        });
        let broker = Broker::new(&embedded.host, Arc::clone(&embedded), &sockets.certificates);
        broker.logins.issuers.start(&config.security);
        let upkeep = Arc::new(Notify::new());
        let effects = listen_to_store(&embedded, &upkeep);
        broker.chore(Engine::note_retention_clock);
        broker.chore(Engine::resume_slices);
        if is_restoring {
            restore::run(&embedded).await?;
        }
        compaction::start(&embedded);
        crate::api::topics::warn_of_replication_settings(&broker.at_start);
        let mut tasks = spawn_for_store(&embedded, effects, upkeep);
        tasks.extend(background::spawn_for_groups(&broker));
        tasks.push(until_drained(&broker, background::queues(Arc::clone(&broker))));
        let door = Arc::new(Door::new(Arc::clone(&broker.shared)));
        let routed = Arc::clone(&embedded);
        let route: Route = Box::new(move |call, incoming| routes::route(&routed, call, incoming));
        let info = broker_info::at_start(&config, sockets.addresses());
        tasks.extend(sockets.serve(Dispatch::new(&broker, route), &door, sockets.admin(&broker, info)));
        Ok(Running {
            broker,
            embedded,
            door,
            addresses: sockets.addresses().collect(),
            http_address: sockets.http_address(),
            tasks,
        })
    }
}

/// What the store has to do about logs, once a deletion is durable.
type LogEffects = mpsc::UnboundedReceiver<Vec<LogEffect>>;

/// Starts the tasks of the store. `upkeep` is notified when there may be something to free.
fn spawn_for_store(broker: &Arc<Embedded>, effects: LogEffects, upkeep: Arc<Notify>) -> Vec<JoinHandle<()>> {
    let own = || Arc::clone(broker);
    vec![
        until_drained(broker, apply_effects(own(), effects, Arc::clone(&upkeep))),
        until_drained(broker, disk_space::keep_up(own(), Arc::clone(&upkeep))),
        until_drained(broker, retention::delete_records(own())),
        until_drained(broker, compaction::run(own(), Arc::clone(&upkeep))),
        until_drained(broker, disk_space::watch(own())),
        until_drained(broker, disk_space::reclaim(own(), upkeep)),
        until_drained(broker, undated::scan_all(own())),
    ]
}

async fn apply_effects(broker: Arc<Embedded>, mut effects: LogEffects, upkeep: Arc<Notify>) {
    while let Some(effects) = effects.recv().await {
        let store = Arc::clone(&broker.store);
        on_thread(move || tell_store(&store, &effects)).await;
        upkeep.notify_one();
    }
}

/// Opens the data folder, on a thread that may wait for the disk, and brings the state back.
async fn open(
    config: &Config,
    disk: Arc<dyn Disk>,
    started: anabranch_core::ids::Now,
) -> Result<(Engine<BrokerJournal>, Arc<Store>), StartError> {
    let mut configs = config.broker.clone();
    configs
        .entry("log.retention.check.interval.ms".to_owned())
        .or_insert_with(|| config.storage.retention_interval.as_millis().to_string());
    let mut recovery = Recovery::new(NodeOptions {
        node_id: config.node_id,
        configs,
        started,
        lifts_budgets: config.lifts_budgets,
    })?;
    let options = store_options(config);
    let folder = config.data_dir.clone();
    let opened = tokio::task::spawn_blocking(move || {
        let store = Arc::new(Store::open(&folder, disk, options, &mut recovery)?);
        let format = store.data_format()?;
        recovery.set_data_format(format);
        tracing::info!("{}", data_format::describe(format, data_format::NEWEST));
        let journal: BrokerJournal = Arc::new(Arc::clone(&store));
        let engine = recovery.finish_without_store(started, journal);
        engine.restore_log_starts(&store);
        tracing::debug!(recovered = ?store.recovered(), "data folder opened");
        Ok((engine, store))
    });
    opened.await?
}

fn store_options(config: &Config) -> anabranch_store::Options {
    let storage = &config.storage;
    anabranch_store::Options {
        segment_bytes: storage.segment_bytes,
        segment_bytes_min: Some(SEGMENT_BYTES_MIN),
        reserve: true,
        cache_bytes: storage.cache_bytes,
        // Holds the index of a whole segment of the smallest runs; with less, a reader of all logs reads it again and again.
        index_cache_bytes: usize::try_from(storage.segment_bytes / 10 * 3)
            .unwrap_or(usize::MAX)
            .max(16 << 20),
        durability: match config.durability {
            Durability::Durable => anabranch_store::Durability::Durable,
            Durability::Relaxed => anabranch_store::Durability::Relaxed,
        },
        direct_io: storage.direct_io,
        free_bytes_min: Some(storage.free_bytes_min),
        now_ms: wall_ms(),
        ..anabranch_store::Options::default()
    }
}

/// Has the store tell the broker what is durable, and what went wrong.
fn listen_to_store(broker: &Embedded, upkeep: &Arc<Notify>) -> LogEffects {
    let (sender, receiver) = mpsc::unbounded_channel();
    // Weak, since the broker owns the store.
    let weak = Arc::downgrade(&broker.host);
    broker.store.on_commit(Box::new(move |commit| {
        if let Some(broker) = weak.upgrade() {
            let effects = broker.committed(commit.upto, commit.tails);
            if !effects.is_empty() {
                // The receiver is gone only when the server has ended; then the next start does it.
                let _ = sender.send(effects);
            }
        }
    }));
    // A commit before this point, such as that of the first users, has woken nobody.
    broker.shared.durable.advance(broker.store.committed());
    let weak = Arc::downgrade(&broker.host);
    let upkeep = Arc::clone(upkeep);
    broker.store.on_event(Box::new(move |event| match event {
        Event::SegmentSealed { .. } => upkeep.notify_one(),
        Event::Poisoned { message } => {
            if let Some(broker) = weak.upgrade() {
                broker.fail(format!("the store has failed: {message}"));
            }
        }
        Event::Damaged(damage) => {
            tracing::error!(%damage, "stored data is damaged; everything else can be read");
        }
    }));
    receiver
}

impl Running {
    /// Where clients connect, in the order of the configured listeners; ports are those that were taken.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Where health is served.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// What has been counted.
    pub fn metrics(&self) -> &Metrics {
        self.broker.shared.metrics.as_ref()
    }

    /// The id of the cluster, as clients see it.
    pub fn cluster_id(&self) -> &str {
        &self.broker.cluster_id
    }

    /// Returns the `elastic.mode` of topics and groups that have none of their own. A stored value counts.
    pub fn elastic_mode(&self) -> Mode {
        self.broker
            .with(|core| core.node().partitions().elastic_mode("", TopicId::default()))
    }

    /// Returns whether the broker's own `elastic.order` enables groups. A stored value counts.
    pub fn enables_all_groups(&self) -> bool {
        // No group has the empty id.
        self.broker.with(|core| core.node().is_enabled(""))
    }

    /// Advances the clock of sessions, the planner and the search for stalls, so that a test need not wait for them.
    pub fn advance_clock(&self, time: Duration) {
        self.broker.clock.skipped.add(time);
    }

    /// Where the data lies.
    pub fn data_dir(&self) -> &Path {
        &self.broker.data_dir
    }

    /// Reads the TLS files again now, which otherwise happens every 30 s. Files that cannot be used are logged, and the
    /// old ones stay in use. Open connections are not affected.
    pub fn reload_certificates(&self) -> impl Future<Output = ()> + use<> {
        Arc::clone(&self.broker.certificates).reload_now()
    }

    /// Returns whether it has any files that [`Self::reload_certificates`] reads.
    pub fn has_tls_files(&self) -> bool {
        self.broker.certificates.iter().next().is_some()
    }

    /// Resolves if the broker cannot go on (the disk failed, say): then the process is to end, with an error.
    pub async fn failed(&self) -> Failure {
        Failure {
            why: self.broker.failed().await,
        }
    }

    /// Ends the server in good order: see the module's page. Takes well under a second when nothing is going on, and
    /// at most [`crate::Limits::shutdown_timeout`] and a few seconds.
    ///
    /// # Errors
    /// [`Failure`] if the broker had failed, or the store could not be closed in good order.
    pub async fn shutdown(self) -> Result<(), Failure> {
        self.boxed_stop().await
    }

    #[inline(never)]
    fn boxed_stop(self) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(self.stop())
    }

    async fn stop(self) -> Result<(), Failure> {
        drop(self.broker);
        let (broker, door, tasks) = (self.embedded, self.door, self.tasks);
        let shared = Arc::clone(&broker.shared);
        let began = std::time::Instant::now();
        broker.drain_shares(Duration::from_secs(2)).await;
        shared.shutdown.enter(Phase::Draining);
        broker.release_parked();
        if tokio::time::timeout(shared.limits.shutdown_timeout, door.empty())
            .await
            .is_err()
        {
            tracing::warn!("clients are still connected after the shutdown timeout; they are cut off");
        }
        shared.shutdown.enter(Phase::Cut);
        broker.store.stop_waiting_for_space();
        let cut = async {
            door.empty().await;
            for task in tasks {
                let _ = task.await;
            }
        };
        if tokio::time::timeout(CUT_TIME, cut).await.is_err() {
            tracing::warn!("connections or tasks did not end in time");
        }
        drop(door);
        let left = shared.limits.shutdown_timeout.saturating_sub(began.elapsed());
        let closed = tokio::time::timeout(left.max(CLOSE_TIME), close(broker)).await;
        closed.unwrap_or_else(|_| {
            Err(Failure {
                why: "the disk did not finish its writes within shutdown.timeout.ms".to_owned(),
            })
        })
    }
}

/// Commits what is queued and gives the data folder back.
async fn close(broker: Arc<Embedded>) -> Result<(), Failure> {
    let closed = tokio::task::spawn_blocking(move || {
        if let Some(why) = broker.failure() {
            return Err(Failure { why });
        }
        if !broker.store.wait_committed(broker.store.last()) {
            let why = "the last changes could not be written: the disk is full or has failed".to_owned();
            return Err(Failure { why });
        }
        let (lsn, draft) = broker.with(|core| core.engine.snapshot());
        if let Err(error) = broker.store.write_snapshot(lsn, &draft.finish()) {
            tracing::warn!(%error, "no snapshot was written; the next start replays more of the log");
        }
        match into_store(broker) {
            Some(store) => match store.close() {
                true => Ok(()),
                false => Err(Failure {
                    why: "the store could not be closed cleanly".to_owned(),
                }),
            },
            // Somebody holds on to the broker; the store ends with them, as after a crash, with all that is committed.
            None => Ok(()),
        }
    });
    let failed = |error| Failure {
        why: format!("the store could not be closed: {error}"),
    };
    closed.await.map_err(failed)?
}

/// Takes the store out of a broker that nobody else holds. The commit thread holds it for moments.
fn into_store(broker: Arc<Embedded>) -> Option<Store> {
    let (store, mut host) = (Arc::clone(&broker.store), Arc::clone(&broker.host));
    drop(broker);
    let deadline = std::time::Instant::now() + CUT_TIME;
    loop {
        match Arc::try_unwrap(host).map(drop) {
            Ok(()) => return Arc::into_inner(store),
            Err(_) if std::time::Instant::now() > deadline => return None,
            Err(shared) => host = shared,
        }
        std::thread::yield_now();
    }
}
