//! Upstream mode: the broker in front of a Kafka cluster, which keeps the records and the broker's state.
//!
//! A *shard* is one broker with ports of its own. Every node runs each shard, as its owner or as a standby.
//!
//! | file | what it owns |
//! |---|---|
//! | `config`, `check` | the settings, and whether they can work |
//! | `node` | the process: its sockets, and its place in the nodes' group |
//! | `roles`, `instance` | one shard's way from standby to owner and back; the broker of one role |
//! | `writing` | the journal's writes, snapshots and the lease |
//! | `topics`, `topic_usage` | the upstream topics in the state, and their bounds; which of them are watched and kept |
//! | `truncation` | where groups resume after Kafka has lost records |
//! | `locks`, `mirror` | which groups are taken over; the task that keeps one locked and mirrored |
//! | `split_mark` | whether an offset in Kafka still stands for a split cursor |
//! | `fetch` | what a Fetch must know of Kafka first |
//! | `relay` | a client's login and rights, as Kafka judges them |
//! | `shown` | the nodes, and Kafka's offsets, for the HTTP API |
//! | `skip` | holding a group while an operator skips a record |
//! | `backend` | the shard as the broker sees it |
//! | `api`, `http` | what is served, forwarded or rejected |

mod api;
mod backend;
mod check;
mod config;
mod fetch;
mod http;
mod instance;
mod journal;
mod locks;
mod mirror;
mod node;
mod relay;
mod roles;
mod shown;
mod skip;
mod split_mark;
mod topic_usage;
mod topics;
mod truncation;
mod writing;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::logs::Logs;
use anabranch_upstream::nodes::View;
use tokio::sync::watch;
use tokio::time::Instant;

pub use check::{Checked, check};
pub use node::{Node, NodeError, remove_deployment};
pub(crate) use relay::Relay;

use crate::broker::{Broker, EngineHost};
use crate::config::deployment::{Auth, RESERVED_PREFIX, UpstreamConfig};

/// What the shards of a node share.
pub(crate) struct Context {
    pub(crate) config: UpstreamConfig,
    /// This node's broker id.
    id: i32,
    upstream_cluster_id: String,
    /// The service account, for what clients ask.
    cluster: Arc<Cluster>,
    view: watch::Receiver<View>,
    /// Whether the node is to stop.
    stop: watch::Sender<bool>,
    /// Why the node cannot go on.
    fatal: watch::Sender<Option<String>>,
}

/// What a broker has in upstream mode.
pub(crate) struct Shard {
    host: Arc<EngineHost>,
    pub(crate) node: Arc<Context>,
    index: u16,
    pub(crate) is_owner: bool,
    pub(crate) logs: Arc<Logs>,
    pub(crate) locks: locks::Locks,
    topics: topics::Directory,
    /// Until when an unknown slice id may be from a journal that was lost.
    distrusts_slices_until: Option<Instant>,
    /// What the takeover has added to the first sessions of the members.
    session_grace_ms: u64,
}

impl Shard {
    /// Returns the instance id of this shard's placeholders, which is also their assignor.
    fn placeholder_name(&self) -> String {
        format!("anabranch-{}-{}", self.node.config.name, self.index)
    }

    fn split_mark(&self) -> split_mark::SplitMark {
        split_mark::SplitMark::new(&self.node.config.name, self.index)
    }
}

/// Returns the shard of a broker in upstream mode.
fn shard(broker: &Broker) -> &Shard {
    (&*broker.backend as &dyn std::any::Any)
        .downcast_ref()
        .expect("only a broker in upstream mode gets here")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
