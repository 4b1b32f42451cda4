//! What the server is to a shard: a process that runs the product's roles, and the broker of each owner.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_core::node::{Node, Options};
use anabranch_engine::Recovery;
use anabranch_engine::fetch::Fetch;
use anabranch_engine::fetch::progress::Progress;
use anabranch_engine::rights::Denied;
use anabranch_engine::slices::{ScanCache, Source};
use anabranch_store::sim_disk::SimDisk;
use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::journal::Contents;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::logs::Sizes;
use anabranch_upstream::nodes::{self, Membership};
use anabranch_upstream::shard::{self, Driver, Host, Locked, Shard, ShardState, bounds};
use tokio::sync::{oneshot, watch};

use super::executor::Link;
use super::kafka::{Kafka, NODES_GROUP, STATE_TOPIC, WaitingReader};
use super::{SHARDS, lock};
use crate::broker::journal::Watched;
use crate::broker::{Process, Settings, node_options};
use crate::disk::FaultDisk;
use crate::oracle::moves::Protocol;
use crate::rng::Rng;

/// A snapshot is due after so many bytes: far fewer than in the server.
const SNAPSHOT_AFTER_BYTES: usize = 40_000;

/// Names one ownership of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    pub(super) shard: u16,
    /// The offset of its claim.
    pub(super) claim: i64,
}

/// What a node has done, for the oracles and the clients' connections.
pub(super) enum Report {
    Claimed {
        term: Term,
        has_snapshot: bool,
    },
    /// With a copy of the state that it has replayed.
    Opened(Shard<Handle>, Box<Node>),
    Serving(Term),
    /// It takes one more write for durable.
    Committed(Term),
    Closed(Term),
    Stopped(usize),
    Failed(String),
}

/// Starts the tasks of a node. It hands its shards over and ends when the returned value is set.
pub(super) fn start(link: &Link, settings: &Settings, kafka: &Arc<Mutex<Kafka>>) -> watch::Sender<bool> {
    let (cluster, id) = (Cluster::modelled(Arc::new(link.clone())), link.node as i32);
    let node = nodes::Node {
        id,
        listeners: Vec::new(),
        http: None,
        shards: SHARDS,
    };
    let mut membership = Membership::new(Arc::clone(&cluster), NODES_GROUP, &id.to_string(), node);
    let stop = watch::Sender::new(false);
    for index in 0..SHARDS {
        let driver = Roles {
            link: link.clone(),
            settings: settings.clone(),
            kafka: Arc::clone(kafka),
            term: Term {
                shard: index,
                claim: -1,
            },
            has_snapshot: false,
        };
        let settings = shard::Settings {
            cluster: Arc::clone(&cluster),
            deployment: "simulated".to_owned(),
            state_topic: STATE_TOPIC.to_owned(),
            node_id: id,
            index,
            shards: SHARDS,
            snapshot_after_bytes: SNAPSHOT_AFTER_BYTES,
        };
        let (roles, own) = (
            shard::run(driver, settings, membership.view(), stop.subscribe()),
            link.clone(),
        );
        link.spawn(Box::pin(async move {
            roles.await.unwrap_or_else(|why| own.report(Report::Failed(why)));
        }));
    }
    let (shards, own) = (stop.clone(), link.clone());
    link.spawn(Box::pin(async move {
        tokio::select! {
            biased;
            // A late join of its predecessor can fence a node. Its supervisor starts it again.
            _ = membership.run() => {}
            () = shards.closed() => {}
        }
        membership.leave().await;
        own.report(Report::Stopped(own.node));
    }));
    stop
}

struct Roles {
    link: Link,
    settings: Settings,
    kafka: Arc<Mutex<Kafka>>,
    term: Term,
    has_snapshot: bool,
}

impl Driver for Roles {
    type Host = Handle;

    fn stand_by(&mut self, journal: Option<&Contents>) -> Result<(), String> {
        self.has_snapshot = journal.is_some_and(|journal| journal.snapshot.is_some());
        Ok(())
    }

    fn claimed(&mut self, term: i64) -> (Options, Sizes) {
        self.term.claim = term;
        self.link.report(Report::Claimed {
            term: self.term,
            has_snapshot: self.has_snapshot,
        });
        let sizes = Sizes {
            memory_bytes: 2 * self.settings.cache_bytes,
            disk: None,
            bytes_per_second: 0,
        };
        (node_options(&self.settings, self.link.engine_time()), sizes)
    }

    fn open(&mut self, replayed: Recovery, state: &Arc<ShardState>) -> Result<Handle, String> {
        let now = self.link.engine_time();
        let copy = Node::restore(node_options(&self.settings, now), &replayed.node().snapshot());
        let sessions_from = Now {
            mono_ms: now.mono_ms + state.session_grace_ms,
            ..now
        };
        let engine = replayed.finish_without_store(sessions_from, Watched::Queued(Arc::clone(&state.queue)));
        let disk = FaultDisk::new(Arc::new(SimDisk::new(0)));
        let process = Process::new(&Rng::new(0), engine, disk, &self.settings);
        let host = Handle {
            term: self.term,
            passes_groups: self.term.shard == 1
                && self
                    .settings
                    .upstream
                    .as_ref()
                    .is_some_and(|one| one.protocol != Protocol::Held),
            link: self.link.clone(),
            scans: Arc::clone(&process.scans),
            process: Arc::new(Mutex::new(process)),
            is_stirred: Arc::default(),
        };
        let shard = state.on(host.clone());
        lock(&host.process).owner = Some(Box::new(Owner {
            shard: shard.clone(),
            kafka: Arc::clone(&self.kafka),
            committed: Lsn(0),
            has_responded: false,
            is_superseded: false,
        }));
        self.link.report(Report::Opened(
            shard,
            Box::new(copy.expect("a snapshot can be read")),
        ));
        Ok(host)
    }

    fn serve(&mut self) {
        self.link.report(Report::Serving(self.term));
    }

    async fn drain(&mut self) {
        self.link.report(Report::Closed(self.term));
    }
}

/// An owner's broker behind its lock.
#[derive(Clone)]
pub(in crate::broker) struct Handle {
    pub(super) term: Term,
    pub(super) link: Link,
    pub(super) process: Arc<Mutex<Process>>,
    passes_groups: bool,
    scans: Arc<ScanCache>,
    is_stirred: Arc<AtomicBool>,
}

impl Handle {
    /// Has the simulator look at the broker's requests and responses.
    pub(super) fn stir(&self) {
        self.is_stirred.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_stirred(&self) -> bool {
        self.is_stirred.swap(false, Ordering::Relaxed)
    }

    /// Starts the part of a request that waits for Kafka. It is cancelled with the receiver.
    pub(super) fn prepare<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let ((mut sender, receiver), host, work) = (oneshot::channel(), self.clone(), Box::pin(work));
        self.link.spawn(Box::pin(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                prepared = work => drop(sender.send(prepared)),
            }
            host.stir();
        }));
        receiver
    }
}

impl Host for Handle {
    type Journal = Watched;

    fn with<T>(&self, work: impl FnOnce(&mut Locked<'_, Watched>) -> T) -> T {
        let (process, mut outcomes) = (&mut *lock(&self.process), Vec::new());
        let result = work(&mut Locked {
            engine: &mut process.engine,
            group_clock: &mut process.time.clock,
            now: self.link.engine_time(),
            outcomes: &mut outcomes,
        });
        for outcome in outcomes {
            process.pass_on(outcome);
            self.stir();
        }
        result
    }

    fn passes_groups(&self) -> bool {
        self.passes_groups
    }

    fn committed(&self, upto: Lsn) {
        let mut process = lock(&self.process);
        // The effects concern a store.
        let _ = process.engine.committed(upto, &[]);
        process.time.committed(upto, self.link.engine_time().mono_ms);
        if let Some(owner) = &mut process.owner {
            owner.committed = upto;
        }
        self.link.report(Report::Committed(self.term));
        self.stir();
    }

    fn forget_scans(&self, log: LogId) {
        self.scans.forget(log);
    }

    fn forget_counts(&self, log: LogId) {
        lock(&self.process).planning.counting.forget(log);
    }

    async fn failed(&self) -> String {
        std::future::pending().await
    }

    fn close(&self) {
        self.link.report(Report::Closed(self.term));
    }
}

/// What a process has in upstream mode.
pub(in crate::broker) struct Owner {
    pub(in crate::broker) shard: Shard<Handle>,
    kafka: Arc<Mutex<Kafka>>,
    pub(in crate::broker) committed: Lsn,
    /// A response has left since the oracle of the lease looked.
    pub(in crate::broker) has_responded: bool,
    /// A later owner has waited for this one's lease. Only the oracles know.
    pub(in crate::broker) is_superseded: bool,
}

/// How far [`bounds::prepare`] is with a Fetch.
#[derive(Debug, Default)]
pub(in crate::broker) struct Preparation {
    /// The count of truncations when it began.
    began_at: Option<u64>,
    /// It began when the owner was superseded, so the Fetch must get no records.
    pub(in crate::broker) is_too_late: bool,
    result: Option<oneshot::Receiver<Option<Denied>>>,
}

impl Owner {
    /// Returns whether a Fetch may take its next step.
    pub(in crate::broker) fn prepare(
        &self,
        state: &mut Preparation,
        fetch: &Arc<Fetch>,
        progress: &mut Progress,
    ) -> bool {
        if let Some(result) = &mut state.result {
            let Ok(withheld) = result.try_recv() else {
                return false;
            };
            progress.withhold(withheld);
        }
        state.is_too_late |= self.is_superseded && state.began_at.is_none();
        let truncations = self.shard.logs.truncations();
        state.result = (state.began_at.replace(truncations) != Some(truncations)).then(|| {
            let (shard, fetch) = (self.shard.clone(), Arc::clone(fetch));
            self.shard
                .host
                .prepare(async move { bounds::prepare(&shard, &fetch, false).await.0 })
        });
        state.result.is_none()
    }

    /// Keeps long polls at the ends of the logs that a Fetch waits on.
    pub(in crate::broker) fn follow(&self, fetch: &Fetch, progress: &Progress) {
        let until = self.shard.host.link.now().0 + Duration::from_secs(1);
        self.shard.logs.follow(fetch.logs_at_end(progress.look()), until);
    }

    /// Returns the source of a count or a recall. The product's would block the simulator's only thread.
    pub(in crate::broker) fn waiting<'a>(&'a self, node: &'a Node) -> impl Source {
        WaitingReader {
            kafka: &self.kafka,
            logs: &self.shard.logs,
            node,
        }
    }
}
