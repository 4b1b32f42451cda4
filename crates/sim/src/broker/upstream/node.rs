//! What the server is to a shard: a process that runs the product's roles, and the broker of each owner.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_core::meta::Command;
use anabranch_core::node::{Node, Options};
use anabranch_engine::Recovery;
use anabranch_engine::fetch::progress::Progress;
use anabranch_engine::fetch::{Fetch, Reads};
use anabranch_engine::rights::Denied;
use anabranch_engine::slices::{ScanCache, Source};
use anabranch_store::sim_disk::SimDisk;
use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::directory::Item;
use anabranch_upstream::journal::Contents;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::logs::Sizes;
use anabranch_upstream::nodes::{self, Membership};
use anabranch_upstream::shard::{self, Driver, Host, Lease, Locked, Shard, ShardState, bounds};
use tokio::sync::{oneshot, watch};

use super::executor::Link;
use super::kafka::{Appended, Kafka, NODES_GROUP, STATE_TOPIC, Subject, WaitingReader};
use super::spread::{self, KnownLayout, Location};
use super::{Layout, SHARDS, Upstream, lock};
use crate::broker::journal::Watched;
use crate::broker::{Process, Settings, node_options};
use crate::disk::FaultDisk;
use crate::oracle::moves::{self, Protocol};
use crate::rng::Rng;

/// Names one ownership of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    /// The shard's partition of the state topic, or of the shards topic from `FIRST_JOURNAL` on.
    pub(super) journal: u16,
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
    /// Only in the default layout, as are the next two.
    Appended(Term, Vec<Appended>),
    /// This node has just copied the state of topics or groups that leave.
    Departing(usize),
    /// A setting has changed, and the other nodes may not know.
    Configured,
    Closed(Term),
    Stopped(usize),
    Failed(String),
}

/// Starts the tasks of a node. It hands its shards over and ends when the returned value is set.
pub(super) fn start(link: &Link, settings: &Settings, kafka: &Arc<Mutex<Kafka>>) -> watch::Sender<bool> {
    let (cluster, id) = (Cluster::modelled(Arc::new(link.clone())), link.node as i32);
    let upstream = settings
        .upstream
        .as_ref()
        .expect("the settings are for upstream mode");
    let shards = match upstream.layout {
        Layout::Fixed => SHARDS,
        Layout::Spread => 1,
    };
    let node = nodes::Node {
        id,
        listeners: Vec::new(),
        http: None,
        shards,
    };
    let mut membership = Membership::new(Arc::clone(&cluster), NODES_GROUP, &id.to_string(), node);
    let stop = watch::Sender::new(false);
    for index in 0..shards {
        let layout = KnownLayout::default();
        let driver = Roles {
            link: link.clone(),
            settings: settings.clone(),
            kafka: Arc::clone(kafka),
            upstream: upstream.clone(),
            layout: layout.clone(),
            term: Term {
                journal: index,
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
            shards,
            snapshot_after_bytes: upstream.snapshot_after_bytes,
        };
        let roles = match upstream.layout {
            Layout::Fixed => Box::pin(shard::run(driver, settings, membership.view(), stop.subscribe())),
            Layout::Spread => layout.run(driver, settings, &mut membership, stop.subscribe()),
        };
        let own = link.clone();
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
    upstream: Upstream,
    layout: KnownLayout,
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
        self.term = Term {
            journal: self
                .layout
                .journal_at(self.link.node)
                .unwrap_or(self.term.journal),
            claim: term,
        };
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
        let appended = (self.upstream.layout == Layout::Spread).then(Default::default);
        let engine =
            replayed.finish_without_store(sessions_from, Watched::Queued(Arc::clone(&state.queue), appended));
        let disk = FaultDisk::new(Arc::new(SimDisk::new(0)));
        let process = Process::new(&Rng::new(0), engine, disk, &self.settings);
        let host = Handle {
            term: self.term,
            passes_movers: self.upstream.protocol != Protocol::Held,
            layout: self.upstream.layout,
            committed: watch::Sender::default(),
            link: self.link.clone(),
            scans: Arc::clone(&process.scans),
            process: Arc::new(Mutex::new(process)),
            is_stirred: Arc::default(),
        };
        let shard = state.on(host.clone());
        lock(&host.process).owner = Some(Box::new(Owner {
            shard: shard.clone(),
            kafka: Arc::clone(&self.kafka),
            arriving: BTreeSet::new(),
            departures: 0,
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
pub(crate) struct Handle {
    pub(super) term: Term,
    pub(crate) link: Link,
    pub(super) process: Arc<Mutex<Process>>,
    pub(super) layout: Layout,
    /// Whether Kafka can coordinate the moving group. The model Kafka coordinates no other clients.
    passes_movers: bool,
    /// The last durable entry.
    committed: watch::Sender<Lsn>,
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

    /// Returns whether its term has ended.
    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.process).owner.is_none()
    }

    pub(super) fn configured(&self) {
        self.link.report(Report::Configured);
    }

    /// Waits until a response that depends on an entry may leave.
    pub(crate) async fn durable(&self, lease: &Lease, entry: Lsn) -> Option<()> {
        let mut committed = self.committed.subscribe();
        let durable = committed.wait_for(|upto| *upto >= entry && lease.holds());
        durable.await.ok().map(drop)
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
        process.report_appended();
        if process.owner.is_none() {
            // A request that is under way can still change the state that a stopping node hands over.
            let entries = process.engine.journal().take_appended().into_iter();
            let entries = Vec::from_iter(entries.map(|entry| Appended {
                subject: Subject::of(&entry),
                entry,
                is_after_copy: false,
            }));
            if !entries.is_empty() {
                self.link.report(Report::Appended(self.term, entries));
            }
        }
        result
    }

    fn passes_group(&self, group: &str) -> bool {
        self.passes_movers && group == moves::GROUP
    }

    fn groups_arrived(&self) {
        lock(&self.process).planning.has_arrivals = true;
        self.stir();
    }

    fn committed(&self, upto: Lsn) {
        let mut process = lock(&self.process);
        // The effects concern a store.
        let _ = process.engine.committed(upto, &[]);
        process.time.committed(upto, self.link.engine_time().mono_ms);
        self.committed.send_replace(upto);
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

impl Process {
    /// Reports the engine's new entries in the default layout. Call it before the location of a group can change.
    pub(super) fn report_appended(&mut self) {
        let Some(owner) = self
            .owner
            .as_mut()
            .filter(|owner| owner.shard.host.layout == Layout::Spread)
        else {
            return;
        };
        let (shard, arriving) = (&owner.shard, &mut owner.arriving);
        let is_moving = |id: &String| shard.locate(Item::Group(id)) == Location::Moving;
        arriving.retain(is_moving);
        let mut entries = Vec::new();
        for entry in self.engine.journal().take_appended() {
            let subject = Subject::of(&entry);
            if let Subject::Parcel(groups) = &subject {
                arriving.extend(groups.iter().cloned());
            }
            entries.push(Appended {
                is_after_copy: matches!(&subject, Subject::Group(id) if !arriving.contains(id) && is_moving(id)),
                entry,
                subject,
            });
        }
        if !entries.is_empty() {
            shard.host.link.report(Report::Appended(shard.host.term, entries));
        }
        let departures = spread::departures(shard);
        if std::mem::replace(&mut owner.departures, departures) != departures {
            shard.host.link.report(Report::Departing(shard.host.link.node));
            shard.host.stir();
        }
    }
}

/// What a process has in upstream mode.
pub(in crate::broker) struct Owner {
    pub(in crate::broker) shard: Shard<Handle>,
    kafka: Arc<Mutex<Kafka>>,
    /// The groups whose transfer the engine has taken in, and that it does not serve yet.
    arriving: BTreeSet<String>,
    /// The departures that were reported.
    departures: u64,
    /// A response has left since the oracle of the lease looked.
    pub(in crate::broker) has_responded: bool,
    /// A later owner has waited for this one's lease. Only the oracles know.
    pub(in crate::broker) is_superseded: bool,
}

/// How far [`bounds::prepare`] is with a Fetch.
#[derive(Debug, Default)]
pub(in crate::broker) struct Preparation {
    /// The count of truncations and departures when it began.
    began_at: Option<u64>,
    /// It began when the owner was superseded, so the Fetch must get no records.
    pub(in crate::broker) is_too_late: bool,
    result: Option<oneshot::Receiver<Option<Denied>>>,
    /// The records of a Fetch that has taken its last step, while the shard is asked whether they have moved.
    pub(in crate::broker) response: Option<oneshot::Receiver<Response>>,
}

/// What a Fetch has found.
#[derive(Debug)]
pub(in crate::broker) struct Response {
    pub(in crate::broker) reads: Reads,
    pub(in crate::broker) after: Lsn,
    /// The partitions that have left the shard.
    pub(in crate::broker) moved: Option<Denied>,
}

impl Owner {
    /// Returns the last durable entry.
    pub(in crate::broker) fn committed(&self) -> Lsn {
        *self.shard.host.committed.borrow()
    }

    /// Returns whether requests that name a topic or a group are served.
    pub(in crate::broker) fn serves(&self, item: Item<'_>) -> bool {
        self.shard.locate(item).is_served()
    }

    /// Changes settings as a request of the HTTP API does. The result says whether that has succeeded.
    pub(in crate::broker) fn configure(
        &self,
        decide: impl Fn(&Node) -> Result<Vec<Command>, Refused> + Send + 'static,
    ) -> oneshot::Receiver<bool> {
        let shard = self.shard.clone();
        self.shard
            .host
            .prepare(async move { matches!(spread::configure(&shard, decide).await, Some(Ok(()))) })
    }

    /// Returns a response that may leave as it is. Otherwise it comes back through `state`, since the check locks the engine.
    pub(in crate::broker) fn check_moves(
        &self,
        state: &mut Preparation,
        fetch: &Arc<Fetch>,
        mut response: Response,
    ) -> Option<Response> {
        if !spread::is_placed(&self.shard) {
            return Some(response);
        }
        let (shard, fetch) = (self.shard.clone(), Arc::clone(fetch));
        state.response = Some(self.shard.host.prepare(async move {
            response.moved = spread::moved_during(&shard, &fetch, &response.reads);
            response
        }));
        None
    }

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
        let events = self.shard.logs.truncations() + spread::departures(&self.shard);
        state.result = (state.began_at.replace(events) != Some(events)).then(|| {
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
