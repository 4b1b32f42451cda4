//! Upstream mode: the broker in front of a Kafka cluster, which keeps the records and the broker's state.
//!
//! A *shard* is one broker with its own journal. Each node owns one, and topics and groups move between them. With
//! `upstream.shards` each has ports of its own instead, and every node runs each, as its owner or as a standby.
//!
//! | file | what it owns |
//! |---|---|
//! | `config`, `check` | the settings, and whether they can work |
//! | `account` | the service account: what is read again of its files, and its failed logins |
//! | `commands` | what an administrator of Kafka must run |
//! | `node` | the process: its sockets, and its place in the nodes' group |
//! | `first_contact` | its wait for Kafka at the start |
//! | `profile` | what it announces of its listeners and settings |
//! | `instance` | the broker of each role, for the rules in [`anabranch_upstream::shard`] |
//! | `disk_cache` | the disk space for batches and for the spill |
//! | `relay`, `relay_http` | a client's login and rights, as Kafka judges them; the same for the HTTP port |
//! | `relay_probes` | the requests that show those rights |
//! | `shared_logins` | the connections that clients with the same credentials share |
//! | `peers` | requests to the other nodes |
//! | `liveness` | which of Kafka's brokers are silent |
//! | `shown` | the nodes, and Kafka's groups and offsets, for the HTTP API |
//! | `skip` | holding a group while an operator skips a record |
//! | `backend` | the shard as the broker sees it |
//! | `api`, `http` | what is served, forwarded or rejected |

mod account;
mod api;
mod backend;
mod check;
mod commands;
mod config;
mod disk_cache;
mod first_contact;
mod http;
mod instance;
mod liveness;
mod node;
mod peers;
mod profile;
mod relay;
mod relay_http;
mod relay_probes;
mod shared_logins;
mod shown;
mod skip;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::directory::{Directory, Item, Profile};
use anabranch_upstream::nodes::View;
use anabranch_upstream::shard::empty_groups;
use anabranch_upstream::shard::spread::{Layout, Location};
use tokio::sync::{Semaphore, watch};

pub use check::{Checked, check};
pub use node::{Node, NodeError, remove_deployment};
pub(crate) use relay::Relay;

use crate::config::deployment::{Auth, RESERVED_PREFIX, UpstreamConfig};

/// What the shards of a node share.
pub(crate) struct Context {
    pub(crate) config: UpstreamConfig,
    profile: Profile,
    /// Whether the service account has a login or a certificate.
    has_identity: bool,
    account: account::Account,
    shared_logins: shared_logins::SharedLogins,
    http_logins: relay_http::HttpLogins,
    skipped_time: Arc<crate::support::clock::SkippedTime>,
    liveness: Arc<liveness::Liveness>,
    /// Bounds the forwarded records that wait to be written to Kafka. They can outlive their client's connection.
    unsent_bytes: Arc<Semaphore>,
    /// This node's broker id.
    id: i32,
    /// What it tells the other nodes.
    announced: anabranch_upstream::nodes::Node,
    upstream_cluster_id: String,
    /// The service account, for what clients ask.
    cluster: Arc<Cluster>,
    view: watch::Receiver<View>,
    /// Why this node stays away from the nodes' group; `None` while it does not.
    absence: watch::Receiver<Option<String>>,
    /// The nodes that can share the work; `None` if this one cannot.
    spreading: Option<watch::Receiver<std::collections::BTreeSet<i32>>>,
    layout: watch::Sender<Layout>,
    /// Whether the node is to stop.
    stop: watch::Sender<bool>,
    /// Why the node cannot go on.
    fatal: watch::Sender<Option<String>>,
}

impl Context {
    fn directory(&self) -> Option<Arc<Directory>> {
        match &*self.layout.borrow() {
            Layout::Spread(directory) => Some(Arc::clone(directory)),
            _ => None,
        }
    }
}

/// What a broker has in upstream mode.
pub(crate) struct Shard {
    rules: anabranch_upstream::shard::Shard<instance::ShardHost>,
    node: Arc<Context>,
    is_owner: bool,
    /// `None` unless it owns a shard of a directory.
    peers: Option<peers::Peers>,
}

impl Shard {
    /// Returns whether the shard follows the offsets of a group whose members have left. The engine may have forgotten it.
    fn has_stopped(&self, group: &str) -> bool {
        empty_groups::offsets(self).iter().any(|(id, _)| id == group)
    }

    /// Returns whether a topic is placed on another node, and that node is alive.
    fn has_other_leader(&self, topic: &str) -> bool {
        let item = Item::Topic(topic);
        self.tenure().is_some_and(|tenure| {
            tenure.locate(item) == Location::Elsewhere && tenure.directory().routes().node(item).is_some()
        })
    }
}

impl std::ops::Deref for Shard {
    type Target = anabranch_upstream::shard::Shard<instance::ShardHost>;

    fn deref(&self) -> &Self::Target {
        &self.rules
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
