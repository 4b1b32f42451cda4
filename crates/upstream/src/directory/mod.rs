//! The directory of a deployment whose nodes share the work: one table, which every node follows and may change.
//!
//! | file | what it owns |
//! |---|---|
//! | `table` | shards, topics, groups, state in transit, and settings |
//! | `rules`, `load` | where topics and groups belong; how their traffic is evened out; pure |
//! | `standing` | what nodes announce, and which get work; pure |
//! | `routes` | the table as clients and operators see it |
//! | `log` | which writes count; pure |
//! | `writes` | writing; which requests to change settings come too late |
//! | `mailbox` | requests between nodes, which pass through Kafka |
//!
//! [`crate::shard::spread`] makes a node act on it.

pub(crate) mod load;
mod log;
mod mailbox;
mod routes;
pub(crate) mod rules;
pub(crate) mod standing;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_wire::ErrorCode;
use tokio::sync::{Mutex, watch};

pub use load::Knot;
pub use mailbox::{Mailbox, Question, Responses};
pub use routes::{Routes, ShardSummary};
pub use standing::{AGREED_SETTINGS, Cause, Hindrance, Listener, Profile};
pub use table::Item;

use self::log::Reader;
use self::rules::Live;
use self::table::{Change, Phase, Table};
use self::writes::RecentWrites;
use crate::journal::{Error, Follower, Medium, NO_SNAPSHOT, Partition, TopicSpec};
use crate::kafka::Runtime;
use crate::nodes::View;
use crate::shard::{RESERVED_PREFIX, Settings};
use crate::{Failure, lock};

/// The most nodes that serve at a time. Further ones wait for a shard.
pub(crate) const SHARDS_MAX: u16 = 32;

const TABLE_PARTITION: u16 = 0;
const MAILBOX_PARTITION: u16 = 1;
const FIRST_JOURNAL: u16 = 2;

/// The number of partitions of the [topic](topic_name), if Kafka allows so many.
pub const PARTITIONS: u16 = FIRST_JOURNAL + SHARDS_MAX;

/// How long a read waits in Kafka for a record.
pub(crate) const POLL_MS: i32 = 2_000;

/// The pause after a failed request.
const RETRY: Duration = Duration::from_millis(100);

/// How long a request waits for the changes of other nodes.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

/// A failure is logged after it has lasted so long. A topic that stays unknown for so long counts as deleted.
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns the name of the topic that has a deployment's directory and the journals of its shards.
pub fn topic_name(deployment: &str) -> String {
    format!("{RESERVED_PREFIX}{deployment}.shards")
}

/// Describes the topic of a deployment's directory. It needs the journals of two nodes.
pub fn topic_spec(deployment: &str) -> TopicSpec {
    TopicSpec {
        name: topic_name(deployment),
        partitions: FIRST_JOURNAL + 2..=PARTITIONS,
    }
}

/// Returns how many nodes can serve at a time if the topic has so many partitions.
pub fn shards_in(partitions: usize) -> u16 {
    (partitions.min(PARTITIONS.into()) as u16).saturating_sub(FIRST_JOURNAL)
}

/// One node's access to the directory.
pub struct Directory {
    partition: Partition,
    pub(crate) settings: Settings,
    pub(crate) runtime: Runtime,
    pub(crate) view: watch::Receiver<View>,
    table: watch::Sender<Arc<Table>>,
    reader: Mutex<Reader>,
    /// The offset up to which `table` has the partition's records.
    read_until: watch::Sender<i64>,
    is_snapshot_due: AtomicBool,
    /// The offset at which the latest snapshot begins.
    snapshot_offset: watch::Sender<Option<i64>>,
    /// Two writes of one node would only make each other void.
    pub(crate) turn: Mutex<()>,
    recent: std::sync::Mutex<RecentWrites>,
}

impl Directory {
    /// Creates the topic unless it exists, and checks that this node may write and read it. The void record allows the
    /// import of the state topic, so that must not be retired yet.
    pub(crate) async fn prepare(settings: &Settings) -> Result<(), Error> {
        let cluster = Arc::clone(&settings.cluster);
        let topic = topic_spec(&settings.deployment).find_or_create(&cluster).await?;
        let partition = Partition {
            cluster,
            topic,
            index: TABLE_PARTITION.into(),
        };
        let void = partition.probe().await?;
        partition.read(void, 0).await.map(drop)
    }

    /// Reads the table up to its end. Returns `None` if the topic does not exist.
    pub(crate) async fn open(
        settings: &Settings,
        view: watch::Receiver<View>,
    ) -> Result<Option<Arc<Self>>, Error> {
        let found = topic_spec(&settings.deployment).find(&settings.cluster).await?;
        let Some(topic) = found else { return Ok(None) };
        let partition = Partition {
            cluster: settings.cluster.separate(128),
            topic,
            index: TABLE_PARTITION.into(),
        };
        let directory = Arc::new(Self {
            partition,
            settings: settings.clone(),
            runtime: settings.cluster.runtime.clone(),
            view,
            table: watch::Sender::default(),
            reader: Mutex::default(),
            read_until: watch::Sender::default(),
            is_snapshot_due: AtomicBool::new(false),
            snapshot_offset: watch::Sender::default(),
            turn: Mutex::default(),
            recent: std::sync::Mutex::default(),
        });
        directory.read_all().await?;
        Ok(Some(directory))
    }

    /// Returns whether the topic has a table, or was [prepared](Self::prepare) and never had one. Waits for the reader.
    pub(crate) async fn is_original(&self) -> bool {
        self.reader.lock().await.is_original()
    }

    async fn read_all(&self) -> Result<(), Error> {
        let (start, end) = self.partition.bounds().await?;
        let mut reader = self.reader.lock().await;
        let mut fresh = Reader::starting_at(start);
        while fresh.next_offset < end {
            self.read_into(&mut fresh).await?;
        }
        if fresh.needs_snapshot {
            // The end may be from before the trim that gave the start.
            let (_, end) = self.partition.bounds().await?;
            while fresh.next_offset < end {
                self.read_into(&mut fresh).await?;
            }
        }
        *reader = fresh;
        lock(&self.recent).note_gap(self.runtime.now());
        self.publish(&mut reader)
    }

    async fn read(&self) -> Result<(), Error> {
        let mut reader = self.reader.lock().await;
        self.read_into(&mut reader).await?;
        self.publish(&mut reader)
    }

    async fn read_into(&self, reader: &mut Reader) -> Result<(), Error> {
        for (offset, value) in self.partition.read(reader.next_offset, POLL_MS).await? {
            reader
                .take(offset, &value)
                .map_err(|why| self.partition.corrupt(&why))?;
        }
        Ok(())
    }

    fn publish(&self, reader: &mut Reader) -> Result<(), Error> {
        if reader.needs_snapshot {
            return Err(self.partition.corrupt(NO_SNAPSHOT));
        }
        let is_due = reader.is_snapshot_due(self.settings.snapshot_after_bytes);
        self.is_snapshot_due.store(is_due, Ordering::Relaxed);
        self.snapshot_offset.send_replace(reader.snapshot_offset());
        if !reader.settings_writes.is_empty() {
            // Before the table, so that whoever decides on a table knows its writes.
            let mut recent = lock(&self.recent);
            let now = self.runtime.now();
            recent.forget_old(now);
            for write in reader.settings_writes.drain(..) {
                recent.note(write, now);
            }
        }
        if reader.table.version > self.table().version {
            self.table.send_replace(Arc::new(reader.table.clone()));
        }
        self.read_until.send_replace(reader.next_offset);
        Ok(())
    }

    /// Waits until the table has every change that any node has completed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), String> {
        let name = &self.partition.topic.name;
        let read = async {
            loop {
                if let Ok((_, end)) = self.partition.bounds().await {
                    let mut read_until = self.read_until.subscribe();
                    return drop(read_until.wait_for(|offset| *offset >= end).await);
                }
                self.runtime.wait(RETRY).await;
            }
        };
        let late = || {
            format!(
                "this node could not read the topic {name} in time, and has changed nothing. Check that its \
                 partition {TABLE_PARTITION} has a leader, and try again or at another node"
            )
        };
        self.runtime.within(CATCH_UP_TIME, read).await.ok_or_else(late)
    }

    /// Writes a snapshot when retention could delete the last, or has deleted it.
    pub(crate) async fn renew_snapshots(&self) {
        self.wait_for(|table| table.version > 0).await;
        let mut watched = self.partition.watch_retention(false);
        // The age of the first is not known.
        let (mut latest, mut seen_at) = (*self.snapshot_offset.borrow(), None);
        loop {
            let (kept, offset) = (*watched.borrow_and_update(), *self.snapshot_offset.borrow());
            if std::mem::replace(&mut latest, offset) != offset {
                seen_at = Some(self.runtime.now());
            }
            let interval = kept.retention.snapshot_interval();
            let is_old = |interval| seen_at.is_none_or(|at| self.runtime.now() >= at + interval);
            if kept.has_lost(offset) || interval.is_some_and(is_old) {
                let _turn = self.turn.lock().await;
                let table = self.table();
                self.write(&table, &self.records(&table, Vec::new(), true)).await;
            } else {
                let pause = interval.map_or(PATIENCE, |interval| interval / 2);
                self.runtime.within(pause, watched.changed()).await;
            }
        }
    }

    /// Returns how many nodes can serve at a time.
    pub(crate) fn shards(&self) -> u16 {
        shards_in(self.partition.topic.partitions)
    }

    /// Follows the table. Returns why the node cannot continue without an operator.
    pub(crate) async fn follow(&self) -> String {
        let (name, mut read_at) = (&self.partition.topic.name, self.runtime.now());
        let mut lost_at = None;
        loop {
            let mut read = self.read().await;
            if read == Err(Failure::Rejected(ErrorCode::OffsetOutOfRange).into()) {
                read = self.read_all().await;
            }
            if let Some(offset) = self.reader.lock().await.trim_to.take() {
                self.partition.trim(offset);
            }
            let lacks_snapshot = self.reader.lock().await.needs_snapshot;
            lost_at = lacks_snapshot.then(|| lost_at.unwrap_or(self.runtime.now()));
            match read {
                Ok(()) => read_at = self.runtime.now(),
                // A node that has the table writes it again.
                Err(Error::Unusable(_)) if lost_at.is_some_and(|at| self.runtime.now() < at + PATIENCE) => {
                    self.runtime.wait(RETRY).await;
                }
                Err(Error::Unusable(why)) => return why,
                Err(_) if self.runtime.now() < read_at + PATIENCE => self.runtime.wait(RETRY).await,
                Err(error) => {
                    let found = topic_spec(&self.settings.deployment)
                        .find(&self.settings.cluster)
                        .await;
                    if found.is_ok_and(|found| found.is_none_or(|found| found.id != self.partition.topic.id))
                    {
                        return deleted(&self.settings);
                    }
                    tracing::warn!("cannot read {name}; new groups and changes of settings wait: {error}");
                    read_at = self.runtime.now();
                }
            }
        }
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(&self.table.borrow())
    }

    /// Waits until the table meets a condition, which must take no lock.
    pub(crate) async fn wait_for(&self, is_met: impl Fn(&Table) -> bool) {
        let _ = self
            .table
            .subscribe()
            .wait_for(|table| is_met(table))
            .await
            .map(drop);
    }

    fn journal_partition(&self, shard: u16) -> Partition {
        Partition {
            index: (FIRST_JOURNAL + shard).into(),
            ..self.partition.clone()
        }
    }

    /// Returns the partitions that the owner of a shard writes when groups come to it.
    pub(crate) fn written_by(&self, shard: u16) -> [Partition; 2] {
        [self.partition.clone(), self.journal_partition(shard)]
    }

    /// Reads a shard's journal up to its end.
    pub(crate) async fn journal(&self, shard: u16) -> Result<Follower, Error> {
        // A shard has no state before it has had an owner. Its journal is that of a node which has left.
        let is_void = self
            .table()
            .shards
            .get(&shard)
            .is_some_and(|entry| entry.term < 0);
        Follower::read_to_end(self.journal_partition(shard), is_void).await
    }

    /// Returns the ids of the nodes in the nodes' group.
    pub(crate) fn nodes(&self) -> BTreeSet<i32> {
        self.view
            .borrow()
            .placement
            .nodes
            .iter()
            .map(|node| node.id)
            .collect()
    }

    pub(crate) fn live(&self, table: &Table) -> Live {
        let nodes = self.nodes();
        let live = table
            .shards
            .iter()
            .filter(|(_, one)| one.phase == Phase::Serving && nodes.contains(&one.node));
        live.map(|(shard, _)| *shard).collect()
    }

    /// Returns the shards that get work.
    pub(crate) fn receivers(&self, table: &Table) -> Live {
        standing::receivers(table, &self.live(table))
    }

    /// Returns whether another shard than this one takes work.
    pub(crate) fn has_other_willing(&self, table: &Table, shard: u16) -> bool {
        standing::willing(table, &self.live(table))
            .iter()
            .any(|other| *other != shard)
    }

    /// Has a node give its work away and take none, also after a restart. The reverse also overrules its other hindrances
    /// until it restarts. The caller bounds the time.
    ///
    /// # Errors
    /// Why that is not possible.
    pub async fn set_drained(&self, node: i32, is_drained: bool) -> Result<(), String> {
        let changed = |table: &Table| {
            let shard = table.shard_at(node).filter(|_| self.nodes().contains(&node));
            let found = match shard {
                Some(shard) => table.announced(shard),
                None => table.nodes.get(&node).filter(|_| !is_drained),
            };
            let mut entry = found.cloned().ok_or_else(|| match shard {
                Some(_) => format!("node {node} is starting, or is of a version that cannot be drained"),
                None => format!("no running node with a shard has the id {node}"),
            })?;
            if is_drained
                && !entry.is_drained
                && shard.is_some_and(|shard| !self.has_other_willing(table, shard))
            {
                return Err(format!("no other node can take the work of node {node}"));
            }
            let is_doubted = matches!(
                entry.cause(),
                Some(Cause::Unfit | Cause::Unreached | Cause::Crashing)
            );
            entry.is_forced = !is_drained && (entry.is_forced || is_doubted);
            entry.is_drained = is_drained;
            Ok((table.nodes.get(&node) != Some(&entry)).then(|| Change::Node(node, Some(Box::new(entry)))))
        };
        let mut outcome = Ok(());
        self.update(|table| {
            let change = changed(table);
            outcome = change.clone().map(drop);
            Vec::from_iter(change.ok().flatten())
        })
        .await;
        outcome
    }

    /// Returns where clients are sent now.
    pub fn routes(&self) -> Routes {
        let table = self.table();
        Routes {
            live: self.live(&table),
            running: self.nodes(),
            table,
        }
    }

    /// Creates this node's mailbox.
    pub fn mailbox(&self) -> Arc<Mailbox> {
        Mailbox::new(
            Partition {
                index: MAILBOX_PARTITION.into(),
                ..self.partition.clone()
            },
            self.settings.node_id,
        )
    }
}

/// Reads the directory and the journals of its shards, as starting nodes do. Returns whether it has the deployment's state.
///
/// # Errors
/// [`Error`]
pub async fn verify(settings: &Settings) -> Result<bool, Error> {
    let Some(directory) = Directory::open(settings, watch::channel(View::default()).1).await? else {
        return Ok(false);
    };
    let table = directory.table();
    for shard in table.shards.keys() {
        directory.journal(*shard).await?;
    }
    Ok(table.version > 0)
}

/// Returns what an operator must do about a deployment that has lost its directory.
pub(crate) fn deleted(settings: &Settings) -> String {
    format!(
        "the state of this deployment was in the topic {}, which is gone, or was replaced by an empty topic or a copy. Stop all nodes and delete both it and {}; groups then continue from their offsets in Kafka, without their settings",
        topic_name(&settings.deployment),
        settings.state_topic
    )
}
