//! The rules of one shard on one node. The server and the simulator both run them, each as a [`Host`].
//!
//! | file | what it owns |
//! |---|---|
//! | `role`, `session_grace` | the way from standby to owner and back; the first sessions after a takeover |
//! | [`spread`] | a shard on every node, between which topics and groups move |
//! | `lease` | the journal's writes, snapshots, and the lease that they renew |
//! | [`data_format`] | the format of a new deployment; finalizing an upgrade |
//! | [`group_lock`], `mirror`, `other_members`, `mirrored_offsets` | which groups are held; the states of one group's lock; removing members beside it; its offsets in Kafka |
//! | [`passage`], [`release`] | groups that Kafka coordinates, and taking them; giving them back |
//! | [`offsets`], `split_mark`, [`acknowledgement`] | whether a group's offsets are the shard's or Kafka's; which commits wait for Kafka |
//! | [`rewind`] | setting a group's offsets in Kafka back from the journal, while no node runs |
//! | `suspension` | locking suspended groups that have no members |
//! | [`empty_groups`] | Kafka's offsets of the groups whose members have left, for metrics |
//! | [`topics`], `adoption`, `topic_settings`, `topic_usage` | Kafka's topics in the state; adding many at once; their settings; which of them are watched and kept |
//! | [`bounds`], `truncation` | the bounds that a Fetch needs; where groups resume after Kafka has lost records |
//! | [`shares`], `share_locks`, `share_mirror` | what share groups need from Kafka; which have their id locked; the task of one |
//! | [`group_settings`] | the settings that groups have in Kafka, and the brokers' bounds |
//! | `letters` | writing dead letters, and their timestamps |

pub mod acknowledgement;
mod adoption;
pub mod bounds;
pub mod data_format;
pub mod empty_groups;
mod former_topics;
pub mod group_lock;
pub mod group_settings;
mod lease;
mod letters;
mod mirror;
mod mirrored_offsets;
pub mod offsets;
mod other_members;
pub mod passage;
pub mod release;
pub mod rewind;
mod role;
mod session_grace;
mod share_locks;
mod share_mirror;
pub mod shares;
mod split_bounds;
mod split_mark;
pub mod spread;
pub mod static_joins;
mod suspension;
mod topic_settings;
mod topic_usage;
pub mod topics;
mod truncation;

use std::sync::{Arc, Mutex};

use anabranch_core::group::history::{Event, EventKind};
use anabranch_core::group::{Coordinator, Effects, Topics};
use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_core::node::Node;
use anabranch_engine::journal::Appender;
use anabranch_engine::{Engine, GroupClock, Outcome, Update};
use tokio::time::Instant;

pub use lease::{Lease, Queue};
pub use role::{Driver, replay, run};

use crate::cluster::Cluster;
use crate::description::PLACEHOLDER_PREFIX;
use crate::directory::Item;
use crate::kafka::{Runtime, unless};
use crate::logs::{Logs, Sizes};

/// Fetches in flight to Kafka at most, per shard.
const READS_MAX: usize = 256;

/// What the names of the state topics and of the nodes' groups begin with.
pub const RESERVED_PREFIX: &str = "_anabranch.";

/// An owner's first write. A response that waits for it, or for a later entry, leaves only while the lease holds.
pub const FIRST_WRITE: Lsn = Lsn(1);

/// The broker around a shard's engine.
pub trait Host: Clone + Send + Sync + 'static {
    /// The engine's journal, which appends to a [`Queue`].
    type Journal: Appender;
    /// Runs `work` under the engine's lock, and passes [`Locked::outcomes`] on before it unlocks.
    fn with<T>(&self, work: impl FnOnce(&mut Locked<'_, Self::Journal>) -> T) -> T;
    /// Gives the lock to its waiters, between two portions of a snapshot.
    fn let_others_pass(&self) {}
    /// Returns whether the host forwards the requests of members. Otherwise a group is held while it has any.
    fn passes_groups(&self) -> bool {
        true
    }
    /// Returns whether the host forwards the requests of this group's members.
    fn passes_group(&self, _group: &str) -> bool {
        self.passes_groups()
    }
    /// Reports that the entries up to this one are durable, and that the lease is renewed.
    fn committed(&self, upto: Lsn);
    /// Reports that groups have come from another shard. What their members were delivered must be read again.
    fn groups_arrived(&self) {}
    /// Drops the scanned batches of a log. It may be called under the lock.
    fn forget_scans(&self, log: LogId);
    /// Drops the planner's counts of a log.
    fn forget_counts(&self, log: LogId);
    /// Waits until the broker cannot continue, and returns why.
    fn failed(&self) -> impl Future<Output = String> + Send;
    /// Closes the connections, and acknowledges nothing more.
    fn close(&self);
}

/// The engine, under its host's lock.
pub struct Locked<'a, J> {
    /// The engine.
    pub engine: &'a mut Engine<J>,
    /// Gives the coordinator's time.
    pub group_clock: &'a mut GroupClock,
    /// The engine's real time.
    pub now: Now,
    /// The results of the engine's calls.
    pub outcomes: &'a mut Vec<Outcome>,
}

impl<J: Appender> Locked<'_, J> {
    fn node(&self) -> &Node {
        self.engine.node()
    }

    /// Calls the coordinator. Returns the entry that makes its changes durable.
    fn group(&mut self, work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> Effects) -> Lsn {
        let now = self.group_clock.now(self.now);
        let ((), outcome) = self
            .engine
            .group(now, |groups, topics, now| ((), work(groups, topics, now)));
        self.outcomes.push(outcome);
        self.node().state_lsn()
    }
}

/// What a shard keeps through all its roles.
#[derive(Clone)]
pub struct Settings {
    /// The client of the service account.
    pub cluster: Arc<Cluster>,
    /// The value of `upstream.name`.
    pub deployment: String,
    /// The name of the state topic.
    pub state_topic: String,
    /// This node's broker id.
    pub node_id: i32,
    /// The shard's index.
    pub index: u16,
    /// The number of shards.
    pub shards: u16,
    /// A snapshot is due after so many bytes, or four times the size of the last one.
    pub snapshot_after_bytes: usize,
}

impl Settings {
    /// Returns the instance id of the shard's placeholders, which is also their assignor.
    pub fn placeholder_name(&self) -> String {
        format!("{PLACEHOLDER_PREFIX}{}-{}", self.deployment, self.index)
    }
}

/// What a shard has in one role, beside its engine.
pub struct ShardState {
    /// Its settings.
    pub settings: Settings,
    /// Its partitions in Kafka.
    pub logs: Arc<Logs>,
    /// The groups that it holds.
    pub locks: group_lock::Locks,
    /// The engine's entries that are not written yet.
    pub queue: Arc<Queue>,
    /// Never holds for a standby.
    pub lease: Lease,
    runtime: Runtime,
    mark: split_mark::SplitMark,
    share_locks: share_locks::ShareLocks,
    readings: group_settings::Readings,
    empty_groups: empty_groups::EmptyGroups,
    topics: topics::Directory,
    adoptions: adoption::Batches,
    earlier_losses: Mutex<truncation::EarlierLosses>,
    /// Until when an unknown slice id may be from a journal that was lost.
    distrusts_slices_until: Option<Instant>,
    /// What the takeover has added to the first sessions of the members.
    pub session_grace_ms: u64,
    tenure: Option<Arc<spread::Tenure>>,
}

impl ShardState {
    /// Creates the state of a role, with an empty cache of these sizes.
    pub fn new(settings: &Settings, sizes: &Sizes) -> Self {
        let runtime = settings.cluster.runtime.clone();
        Self {
            logs: Logs::new(settings.cluster.separate(READS_MAX), sizes),
            queue: Arc::default(),
            locks: group_lock::Locks::new(&settings.cluster),
            lease: Lease::new(&runtime),
            runtime,
            mark: split_mark::SplitMark::new(&settings.deployment, settings.index),
            settings: settings.clone(),
            share_locks: share_locks::ShareLocks::default(),
            readings: group_settings::Readings::default(),
            empty_groups: empty_groups::EmptyGroups::default(),
            topics: topics::Directory::default(),
            adoptions: adoption::Batches::default(),
            earlier_losses: Mutex::default(),
            distrusts_slices_until: None,
            session_grace_ms: 0,
            tenure: None,
        }
    }

    /// Returns `None` unless this is the owner of a shard in a directory.
    pub fn tenure(&self) -> Option<&Arc<spread::Tenure>> {
        self.tenure.as_ref()
    }

    /// Returns where a topic or a group is. Without a directory, all are here.
    pub fn locate(&self, item: Item<'_>) -> spread::Location {
        self.tenure()
            .map_or(spread::Location::Here, |tenure| tenure.locate(item))
    }

    /// Joins the state to its broker, which may own it.
    pub fn on<H>(self: &Arc<Self>, host: H) -> Shard<H> {
        let state = Arc::clone(self);
        Shard { host, state }
    }
}

/// A handle to a shard in one role.
#[derive(Clone)]
pub struct Shard<H> {
    /// Its broker.
    pub host: H,
    state: Arc<ShardState>,
}

impl<H> std::ops::Deref for Shard<H> {
    type Target = ShardState;

    fn deref(&self) -> &ShardState {
        &self.state
    }
}

impl<H: Host> Shard<H> {
    fn now(&self) -> Instant {
        self.runtime.now()
    }

    fn read<T>(&self, work: impl FnOnce(&Node) -> T) -> T {
        self.host.with(|core| work(core.node()))
    }

    /// Adds an event to the history of a group.
    fn note(&self, group: &str, kind: EventKind, text: &str) {
        let event = Event::new(kind, text);
        self.host
            .with(|core| core.group(|groups, topics, now| groups.note(now, topics, group, event)));
    }

    fn update<T>(&self, work: impl FnOnce(&mut Update<'_, H::Journal>) -> T) -> T {
        self.host.with(|core| {
            let (result, outcome) = core.engine.update(core.now, work);
            core.outcomes.push(outcome);
            result
        })
    }

    /// Starts a task that ends with the lease, or when its group leaves the shard.
    fn spawn_for(&self, group: &str, task: impl Future<Output = ()> + Send + 'static) {
        let (stay, task) = (
            self.tenure()
                .map(|tenure| tenure.stay([group]))
                .unwrap_or_default(),
            Box::pin(task),
        );
        self.spawn(async move { stay.run(task).await.unwrap_or(()) });
    }

    /// Starts a task that ends with the lease.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (state, task) = (Arc::clone(&self.state), Box::pin(task));
        self.runtime
            .detach(async move { unless(state.lease.ended(), task).await });
    }
}
