//! The broker of one shard in one role. A change of role ends it and starts another on the same sockets.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::{Lsn, Now};
use anabranch_core::node::Options as NodeOptions;
use anabranch_engine::{Engine, Recovery};
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Replay, Store};
use anabranch_upstream::journal::Contents;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{Auth, Context, Shard};
use crate::admin::broker_info;
use crate::admin::guard::Guard;
use crate::admin::state::Admin;
use crate::api::dispatch::Dispatch;
use crate::backend::embedded::server;
use crate::broker::{Broker, Parts};
use crate::journal::BrokerJournal;
use crate::metrics::Metrics;
use crate::net::connection::Shared;
use crate::net::listener::{self, Bound, Door};
use crate::security::certificates::Certificates;
use crate::security::{Tls, first_users};
use crate::support::clock::Clock;
use crate::support::durable::Durable;
use crate::support::shutdown::Phase;
use crate::{Config, StartError, http};

/// How long an owner that hands over waits for its clients' requests in flight, and then for its mirrors.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// What a shard keeps through all its roles.
pub(super) struct Sockets {
    pub(super) config: Config,
    kafka: Vec<(Arc<Bound>, SocketAddr)>,
    http: Option<(std::net::TcpListener, Guard, Option<Arc<Tls>>)>,
    pub(super) certificates: Arc<Certificates>,
    metrics: Arc<Metrics>,
}

impl Sockets {
    pub(super) async fn bind(config: Config) -> Result<Self, StartError> {
        let mut certificates = Certificates::default();
        let kafka = listener::bind_all(&config, &mut certificates).await?;
        Ok(Self {
            http: server::bind_http(&config, &mut certificates).await?,
            kafka,
            certificates: Arc::new(certificates),
            metrics: Arc::default(),
            config,
        })
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.kafka.iter().map(|(_, address)| *address)
    }

    pub(super) fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref()?.0.local_addr().ok()
    }
}

/// Replays a journal. The sessions of its members start at `sessions_from`.
pub(super) fn recover(
    node: &Context,
    config: &Config,
    contents: &Contents,
    sessions_from: Now,
) -> Result<Engine<BrokerJournal>, String> {
    let mut configs = config.broker.clone();
    // Members gather while the placeholder waits for Kafka's own delay.
    configs
        .entry("group.initial.rebalance.delay.ms".to_owned())
        .or_insert_with(|| "0".to_owned());
    let options = NodeOptions {
        node_id: node.id,
        configs,
        started: Now {
            mono_ms: 0,
            ..sessions_from
        },
        ..NodeOptions::default()
    };
    let mut recovery = Recovery::new(options).map_err(|refused| refused.to_string())?;
    let store = anabranch_store::Options {
        segment_bytes: 64 << 10,
        ..Default::default()
    };
    let store = Store::open_manual(
        Path::new("/empty"),
        Arc::new(SimDisk::new(0)),
        store,
        &mut recovery,
    );
    let store = Arc::new(store.map_err(|error| error.to_string())?);
    let unreadable = |error| {
        format!(
            "the state in {} cannot be read: {error}",
            node.config.state_topic()
        )
    };
    if let Some(snapshot) = &contents.snapshot {
        recovery.snapshot(snapshot).map_err(unreadable)?;
    }
    for entry in &contents.entries {
        recovery.state(Lsn(0), entry).map_err(unreadable)?;
    }
    let mut engine = recovery.finish(
        sessions_from,
        BrokerJournal {
            store,
            queue: Some(Arc::default()),
        },
    );
    let mut security = config.security.clone();
    if node.config.auth == Auth::Relay {
        security.listeners.clear();
    }
    engine
        .update(sessions_from, |update| first_users::prepare(update, &security))
        .0?;
    Ok(engine)
}

/// A broker with its tasks. Dropping it cuts its connections.
pub(super) struct Instance {
    pub(super) broker: Arc<Broker>,
    door: Arc<Door>,
    pub(super) tasks: Vec<JoinHandle<()>>,
}

impl Instance {
    /// Creates the broker. It has no clients before [`Self::serve`].
    pub(super) fn new(sockets: &Sockets, engine: Engine<BrokerJournal>, clock: Clock, shard: Shard) -> Self {
        let shared = Arc::new(Shared {
            durable: match shard.is_owner {
                true => Durable::leased(),
                // What a standby changes in its copy of the state is never written.
                false => Durable::new(Lsn(u64::MAX)),
            },
            ..server::shared(&sockets.config, Lsn(0), Arc::clone(&sockets.metrics))
        });
        let broker = Broker::new(Parts {
            certificates: Arc::clone(&sockets.certificates),
            engine,
            shared: Arc::clone(&shared),
            clock,
            cluster_id: format!("{}-{}", shard.node.upstream_cluster_id, shard.placeholder_name()),
            data_dir: sockets.config.data_dir.clone(),
            log_effects: mpsc::unbounded_channel().0,
            upstream: Some(shard),
        });
        Self {
            broker: Arc::new(broker),
            door: Arc::new(Door::new(shared)),
            tasks: Vec::new(),
        }
    }

    /// Starts to accept connections.
    pub(super) fn serve(&mut self, sockets: &Sockets) {
        let broker = &self.broker;
        if super::shard(broker).node.config.auth == Auth::Service {
            broker.logins.issuers.start(&sockets.config.security);
        }
        self.tasks
            .push(tokio::spawn(crate::security::certificates::watch(Arc::clone(
                broker,
            ))));
        broker.discovery.set_http(&sockets.config, sockets.http_address());
        let dispatch = Arc::new(Dispatch::new(Arc::clone(broker)));
        for (bound, _) in &sockets.kafka {
            self.tasks.push(listener::spawn(
                Arc::clone(bound),
                Arc::clone(&dispatch),
                Arc::clone(&self.door),
            ));
        }
        let Some((socket, guard, tls)) = &sockets.http else {
            return;
        };
        let door = Arc::new(Arc::downgrade(broker).into());
        let mut info = broker_info::at_start(&sockets.config, sockets.addresses());
        "upstream".clone_into(&mut info.durability);
        match socket.try_clone().and_then(TcpListener::from_std) {
            Ok(socket) => self.tasks.push(http::spawn(
                socket,
                Arc::clone(&broker.shared),
                Admin::new(door, guard.clone(), info),
                tls.clone(),
            )),
            Err(error) => tracing::error!(%error, "nothing is served over HTTP"),
        }
    }

    /// Responds to the requests in flight, commits the last offsets to Kafka, and closes the connections.
    pub(super) async fn drain(&self) {
        self.broker.shared.shutdown.enter(Phase::Draining);
        self.broker.release_parked();
        let _ = tokio::time::timeout(DRAIN_TIME, self.door.empty()).await;
        let _ = tokio::time::timeout(DRAIN_TIME, super::shard(&self.broker).locks.flush()).await;
        self.broker.shared.shutdown.enter(Phase::Cut);
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.broker.shared.durable.fail();
        self.broker.shared.shutdown.enter(Phase::Cut);
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
