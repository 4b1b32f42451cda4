//! The broker of one shard in one role. A change of role ends it and starts another on the same sockets.

use std::sync::Arc;

use anabranch_core::data_format;
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::meta::Command;
use anabranch_core::node::Options;
use anabranch_engine::Recovery;
use anabranch_upstream::directory::Profile;
use anabranch_upstream::journal::Contents;
use anabranch_upstream::logs::Sizes;
use anabranch_upstream::shard::{self, Driver, Host, Locked, Settings, ShardState, spread};
use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::disk_cache::{self, DiskBudget};
use super::peers::Peers;
use super::{Auth, Context, Shard, api};
use crate::admin::nodes::Relayed;
use crate::admin::{broker_info, monitor};
use crate::api::dispatch::{Dispatch, Route};
use crate::backend::sockets::Sockets;
use crate::broker::{Broker, BrokerJournal, EngineHost, background};
use crate::net::listener::Door;
use crate::security::first_users;
use crate::support::clock::Clock;
use crate::support::durable::Durable;
use crate::support::shutdown::Phase;

/// How long a node that has given its work away still tells its clients where that is. They may know no other node.
const FAREWELL_TIME: std::time::Duration = std::time::Duration::from_secs(3);

/// Runs a shard until the node stops. `owns` says whether it serves as the owner.
pub(super) async fn run(node: Arc<Context>, index: u16, sockets: Sockets, owns: watch::Sender<bool>) {
    let settings = Settings {
        cluster: Arc::clone(&node.cluster),
        deployment: node.config.name.clone(),
        state_topic: node.config.state_topic(),
        node_id: node.id,
        index,
        shards: node.config.shards,
        snapshot_after_bytes: 8 << 20,
    };
    let brokers = Brokers {
        node: &node,
        settings: settings.clone(),
        sockets,
        owns,
        standby: None,
        owner: None,
        seen: (None, 0),
        data_format: None,
        disk: DiskBudget::default(),
    };
    let (view, stop) = (node.view.clone(), node.stop.subscribe());
    let ended = match node.spreading.clone() {
        Some(spreading) => {
            spread::run(
                brokers,
                settings,
                spread::Peers {
                    view,
                    spreading,
                    return_time: node.config.spread_delay,
                },
                stop,
                node.layout.clone(),
            )
            .await
        }
        None => shard::run(brokers, settings, view, stop).await,
    };
    if let Err(why) = ended {
        node.fatal.send_replace(Some(why));
    }
}

struct Brokers<'a> {
    node: &'a Arc<Context>,
    settings: Settings,
    sockets: Sockets,
    owns: watch::Sender<bool>,
    /// It serves until the owner has recovered.
    standby: Option<Instance>,
    owner: Option<Instance>,
    /// The snapshot and the number of entries whose users and ACLs the standby has.
    seen: (Option<Bytes>, usize),
    /// The format that was logged last.
    data_format: Option<u32>,
    /// As of the last claim.
    disk: DiskBudget,
}

impl Brokers<'_> {
    fn note_data_format(&mut self, format: u32) {
        if self.data_format.replace(format) != Some(format) {
            tracing::info!("{}", data_format::describe(format, data_format::NEWEST));
        }
        if let Some(standby) = &self.standby {
            standby.shard.host.0.lock().engine.raise_data_format(format);
        }
    }

    fn clock(&self) -> Clock {
        Clock::with_skipped(Arc::clone(&self.node.skipped_time))
    }

    fn options(&self) -> (Options, Sizes) {
        let options = Options {
            node_id: self.node.id,
            configs: self.sockets.config.broker.clone(),
            started: self.clock().now(),
            lifts_budgets: self.sockets.config.lifts_budgets,
        };
        let sizes = Sizes {
            memory_bytes: self.node.config.cache_bytes / usize::from(self.settings.shards),
            disk: None,
            bytes_per_second: self.node.config.bytes_per_second,
        };
        (options, sizes)
    }

    /// Creates a broker. It has no clients before [`Instance::serve`].
    fn instance(
        &self,
        replayed: Recovery,
        state: &Arc<ShardState>,
        is_owner: bool,
    ) -> Result<Instance, String> {
        let config = &self.sockets.config;
        let clock = self.clock();
        let leased = Arc::clone(state);
        let mut now = clock.now();
        now.mono_ms += state.session_grace_ms;
        let mut engine = replayed.finish_without_store(now, Arc::clone(&state.queue) as BrokerJournal);
        let mut security = config.security.clone();
        if self.node.config.auth == Auth::Relay {
            security.listeners.clear();
        }
        let (prepared, _) = engine.update(now, |update| first_users::prepare(update, &security));
        prepared?;
        let shared = self.sockets.shared(if is_owner {
            Durable::leased(move || leased.lease.holds())
        } else {
            // What a standby changes in its copy of the state is never written.
            Durable::new(Lsn(u64::MAX))
        });
        let mut host = EngineHost::new(engine, shared, clock, &config.data_dir);
        host.scans = disk_cache::with_spill(host.scans, &config.data_dir);
        let host = Arc::new(host);
        let shard = Arc::new(Shard {
            rules: state.on(ShardHost(Arc::clone(&host))),
            node: Arc::clone(self.node),
            is_owner,
            peers: state.tenure().map(|tenure| Peers::new(tenure, self.node.id)),
        });
        Ok(Instance {
            broker: Broker::new(&host, Arc::clone(&shard), &self.sockets.certificates),
            door: Arc::new(Door::new(Arc::clone(&host.shared))),
            shard,
            tasks: Vec::new(),
        })
    }
}

impl Driver for Brokers<'_> {
    type Host = ShardHost;

    /// Starts a standby if there is none, or if its users or ACLs are outdated.
    fn stand_by(&mut self, journal: Option<&Contents>) -> Result<(), String> {
        self.owns.send_replace(false);
        let written = journal.filter(|journal| !journal.is_unwritten());
        let owned = self
            .owner
            .as_ref()
            .map(|owner| owner.broker.with(|core| core.node().data_format()));
        if let Some(format) = written.map(Contents::data_format).or(owned) {
            self.note_data_format(format);
        }
        let (has_users, mut last) = (self.node.config.auth == Auth::Service, Contents::default());
        if let Some(former) = self.owner.take().filter(|_| has_users) {
            last.snapshot = Some(former.broker.with(|core| core.node().snapshot()).into());
        }
        let first = self.standby.is_none().then_some(&last);
        let Some(state) = first.or(journal.filter(|_| has_users)) else {
            return Ok(());
        };
        let seen = std::mem::replace(&mut self.seen, (state.snapshot.clone(), state.entries.len()));
        let news = state.entries.get(seen.1..).filter(|_| seen.0 == state.snapshot);
        let is_security = |entry: &Bytes| matches!(Command::decode(entry), Ok(Command::Security(_)));
        if first.is_some() || news.is_none_or(|news| news.iter().any(is_security)) {
            let (options, sizes) = self.options();
            let mut replayed = shard::replay(&self.settings, options, state)?;
            replayed.set_data_format(self.data_format.unwrap_or(data_format::AUTOMATIC));
            let standby = self.instance(replayed, &ShardState::new(&self.settings, &sizes).into(), false)?;
            self.standby.insert(standby).serve(&self.sockets);
        }
        Ok(())
    }

    fn claimed(&mut self, _term: i64) -> (Options, Sizes) {
        let ((options, mut sizes), directory) = (self.options(), &self.sockets.config.data_dir);
        self.disk = DiskBudget::of(&self.node.config, directory);
        sizes.disk = (self.disk.batches > 0).then(|| (directory.clone(), self.disk.batches));
        (options, sizes)
    }

    fn open(&mut self, replayed: Recovery, state: &Arc<ShardState>) -> Result<ShardHost, String> {
        self.note_data_format(replayed.node().data_format());
        let owner = self.instance(replayed, state, true)?;
        Ok(self.owner.insert(owner).shard.host.clone())
    }

    fn serve(&mut self) {
        let Some(owner) = &mut self.owner else { return };
        self.standby = None;
        owner.tasks.extend(background::spawn_for_groups(&owner.broker));
        let spill = disk_cache::maintain_spill(Arc::clone(&owner.broker), self.disk.spill);
        owner.tasks.push(tokio::spawn(spill));
        owner.serve(&self.sockets);
        self.owns.send_replace(true);
    }

    async fn drain(&mut self) {
        let Some(owner) = &self.owner else { return };
        if owner.shard.tenure().is_some_and(|tenure| tenure.has_withdrawn()) {
            let _ = tokio::time::timeout(FAREWELL_TIME, owner.door.empty()).await;
        }
        // Half of the shortest time that a shard handover has for all of this.
        owner
            .broker
            .drain_shares(std::time::Duration::from_millis(500))
            .await;
        self.owns.send_replace(false);
        owner.broker.shared.shutdown.enter(Phase::Draining);
        owner.broker.release_parked();
        owner.door.empty().await;
    }

    fn profile(&self) -> Profile {
        self.node.profile.clone()
    }
}

/// A broker with its tasks. Dropping it cuts its connections.
struct Instance {
    broker: Arc<Broker>,
    shard: Arc<Shard>,
    door: Arc<Door>,
    tasks: Vec<JoinHandle<()>>,
}

impl Instance {
    /// Starts to accept connections.
    fn serve(&mut self, sockets: &Sockets) {
        let shard = Arc::clone(&self.shard);
        if shard.node.config.auth == Auth::Service {
            self.broker.logins.issuers.start(&sockets.config.security);
        }
        let mut info = broker_info::at_start(&sockets.config, sockets.addresses());
        "upstream".clone_into(&mut info.durability);
        let route: Route = Box::new(move |call, incoming| api::route(&shard, call, incoming));
        let dispatch = Dispatch::new(&self.broker, route);
        let (broker, admin) = (&self.broker, sockets.admin(&self.broker, info));
        if let Some((peers, tenure)) = self.shard.peers.clone().zip(self.shard.tenure()) {
            self.tasks.push(tokio::spawn(peers.run(
                Arc::clone(&self.shard),
                Arc::clone(broker),
                Relayed::new(admin.clone()),
            )));
            self.tasks.push(tokio::spawn(follow_security(
                Arc::clone(broker),
                tenure.security_changes(),
            )));
            if sockets.http_address().is_none() {
                self.tasks
                    .push(tokio::spawn(monitor::run(admin.clone(), Arc::clone(broker))));
            }
        }
        if self.shard.is_owner {
            let watch = shard::empty_groups::watch(self.shard.rules.clone());
            self.tasks.push(tokio::spawn(watch));
        }
        self.tasks.extend(sockets.serve(dispatch, &self.door, admin));
    }
}

/// Enforces the users, ACLs and quotas that were changed at other nodes.
async fn follow_security(broker: Arc<Broker>, mut changes: watch::Receiver<()>) {
    loop {
        broker.enforce_security();
        if changes.changed().await.is_err() {
            return;
        }
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.shard.host.close();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// The engine as the shard's rules reach it.
#[derive(Clone)]
pub(crate) struct ShardHost(pub(super) Arc<EngineHost>);

impl Host for ShardHost {
    type Journal = BrokerJournal;

    #[track_caller]
    fn with<T>(&self, work: impl FnOnce(&mut Locked<'_, BrokerJournal>) -> T) -> T {
        let (core, mut outcomes) = (&mut *self.0.lock(), Vec::new());
        let result = work(&mut Locked {
            engine: &mut core.engine,
            group_clock: &mut core.group_clock,
            now: self.0.clock.now(),
            outcomes: &mut outcomes,
        });
        for outcome in outcomes {
            self.0.pass_on(core, outcome);
        }
        result
    }

    fn let_others_pass(&self) {
        self.0.let_others_pass();
    }

    fn committed(&self, upto: Lsn) {
        self.0.committed(upto, &[]);
    }

    fn groups_arrived(&self) {
        self.0.recalls_wanted.notify_one();
    }

    fn forget_scans(&self, log: LogId) {
        self.0.scans.forget(log);
    }

    fn forget_counts(&self, log: LogId) {
        let host = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || host.forget_counts(log));
    }

    async fn failed(&self) -> String {
        self.0.failed().await
    }

    fn close(&self) {
        self.0.shared.durable.fail();
        self.0.shared.shutdown.enter(Phase::Cut);
    }
}
