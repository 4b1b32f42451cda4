//! The broker of one shard in one role. A change of role ends it and starts another on the same sockets.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::{Lsn, Now};
use anabranch_core::node::Options as NodeOptions;
use anabranch_engine::{Engine, Recovery};
use anabranch_store::Replay;
use anabranch_upstream::journal::Contents;
use tokio::task::JoinHandle;

use super::journal::Queue;
use super::{Auth, Context, Shard, api};
use crate::Config;
use crate::admin::broker_info;
use crate::api::dispatch::{Dispatch, Route};
use crate::backend::sockets::Sockets;
use crate::broker::{Broker, BrokerJournal};
use crate::net::listener::Door;
use crate::security::first_users;
use crate::support::shutdown::Phase;

/// How long an owner that hands over waits for its clients' requests in flight, and then for its mirrors.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// Replays a journal. The sessions of its members start at `sessions_from`.
pub(super) fn recover(
    node: &Context,
    config: &Config,
    contents: &Contents,
    sessions_from: Now,
    queue: Arc<Queue>,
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
    let mut engine = recovery.finish_without_store(sessions_from, queue as BrokerJournal);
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
    shard: Arc<Shard>,
    door: Arc<Door>,
    pub(super) tasks: Vec<JoinHandle<()>>,
}

impl Instance {
    /// Creates the broker. It has no clients before [`Self::serve`].
    pub(super) fn new(sockets: &Sockets, shard: Shard) -> Self {
        let shard = Arc::new(shard);
        Self {
            broker: Broker::new(&shard.host, Arc::clone(&shard), &sockets.certificates),
            door: Arc::new(Door::new(Arc::clone(&shard.host.shared))),
            shard,
            tasks: Vec::new(),
        }
    }

    /// Starts to accept connections.
    pub(super) fn serve(&mut self, sockets: &Sockets) {
        let shard = Arc::clone(&self.shard);
        if shard.node.config.auth == Auth::Service {
            self.broker.logins.issuers.start(&sockets.config.security);
        }
        let mut info = broker_info::at_start(&sockets.config, sockets.addresses());
        "upstream".clone_into(&mut info.durability);
        let route: Route = Box::new(move |call, incoming| api::route(&shard, call, incoming));
        let dispatch = Dispatch::new(&self.broker, route);
        self.tasks.extend(sockets.serve(dispatch, &self.door, info));
    }

    /// Responds to the requests in flight, commits the last offsets to Kafka, and closes the connections.
    pub(super) async fn drain(&self) {
        self.broker.shared.shutdown.enter(Phase::Draining);
        self.broker.release_parked();
        let _ = tokio::time::timeout(DRAIN_TIME, self.door.empty()).await;
        let _ = tokio::time::timeout(DRAIN_TIME, self.shard.locks.flush()).await;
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
