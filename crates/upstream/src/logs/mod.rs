//! The upstream partitions that a shard serves: their bounds, and a cache of their batches.
//!
//! ```text
//! Fetch, count --read--> cache (memory) --miss--> demand --> load: from the disk tier, or from a replica
//!                          ^   '--evicted, if split--> disk tier        |
//!                          '----------- chunks <-- receive <------------+-- long poll per broker, at the ends of logs
//! ```
//!
//! Plain and split reads of all groups share this one path. No read waits for the network under a lock: a miss leaves
//! a demand, and the [`Observer`] hears when batches have arrived. `freshness` bounds the age of what is served, and
//! `epochs` finds the records that a new leader lacks.

mod batches;
mod bounds;
mod cache;
mod epochs;
mod fetcher;
mod freshness;
mod loads;
mod ranges;
mod records;
mod replicas;
mod responses;
mod spill;
mod table;
mod tail;
mod throttling;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::ObservedBounds;
use anabranch_engine::slices::{Source, SourceError};
use anabranch_store::ReadError;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchHeader;
use anabranch_wire::prim::Uuid;
use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(crate) use batches::has_valid_checksum;
pub use batches::unmark;
use spill::Spill;
use table::{Partition, Table};
use throttling::ReadRate;
pub use throttling::Throttle;

use crate::cluster::Cluster;
use crate::lock;
use crate::topics::LeaderReport;

/// The longest that a count or a recall waits for batches.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Loads in flight to all brokers at most.
const ALL_LOADS_MAX: usize = 256;

/// The bytes per offset that are assumed before a partition was read.
const OFFSET_BYTES: f64 = 1_000.0;

/// Hears what happens to the logs. It is called without their lock, and may call back.
pub trait Observer: Send + Sync {
    /// These logs have other bounds, more batches in memory, or an error.
    fn changed(&self, logs: &[LogId]);
    /// Kafka has lost the records of a log from `offset` on, in an unclean leader election.
    fn truncated(&self, log: LogId, offset: Offset);
    /// Kafka does not know the id of a log's topic.
    fn topic_missing(&self);
}

/// The sizes of a cache.
#[derive(Clone, Debug)]
pub struct Sizes {
    /// Bytes in memory.
    pub memory_bytes: usize,
    /// The directory and the bytes of the disk tier.
    pub disk: Option<(PathBuf, u64)>,
    /// Bytes to read from Kafka per second at most; 0 is no limit.
    pub bytes_per_second: u64,
}

/// What the logs hold and have read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Bytes of records that Kafka has sent.
    pub read_bytes: u64,
    /// Bytes in memory.
    pub memory_bytes: usize,
    /// Bytes of the disk tier.
    pub disk_bytes: u64,
}

/// The upstream partitions of one shard.
pub struct Logs {
    cluster: Arc<Cluster>,
    /// The connections of loads, which Kafka mutes when a backlog exceeds a quota.
    loader: Arc<Cluster>,
    table: Mutex<Table>,
    spill: Option<Spill>,
    observer: OnceLock<Box<dyn Observer>>,
    /// Wakes the task that sends fetches.
    news: Notify,
    /// Wakes the threads that wait for batches.
    filled: Condvar,
    /// Wakes the fetches that wait for a leader to confirm a log.
    confirmations: watch::Sender<()>,
    truncations: AtomicU64,
    read_bytes: AtomicU64,
    rate: Mutex<ReadRate>,
}

impl Logs {
    /// Creates an empty table. If the disk tier cannot be had, that is logged and the cache is in memory alone.
    pub fn new(cluster: Arc<Cluster>, sizes: &Sizes) -> Arc<Self> {
        let spill = sizes.disk.as_ref().and_then(|(directory, bytes)| {
            let warn = |error: &std::io::Error| {
                let directory = directory.display();
                tracing::warn!(
                    "no disk cache in {directory}: {error}. Members that drift apart read Kafka again"
                );
            };
            Spill::open(directory, *bytes).inspect_err(warn).ok()
        });
        Arc::new(Self {
            rate: Mutex::new(ReadRate::new(sizes.bytes_per_second, cluster.runtime.now())),
            loader: cluster.separate(ALL_LOADS_MAX),
            cluster,
            table: Mutex::new(Table::new(sizes.memory_bytes).with_rate(sizes.bytes_per_second)),
            spill,
            observer: OnceLock::new(),
            news: Notify::new(),
            filled: Condvar::new(),
            confirmations: watch::Sender::new(()),
            truncations: AtomicU64::new(0),
            read_bytes: AtomicU64::new(0),
        })
    }

    /// Sets the observer. Only the first call has an effect.
    pub fn observe_with(&self, observer: Box<dyn Observer>) {
        let _ = self.observer.set(observer);
    }

    fn now(&self) -> Instant {
        self.cluster.runtime.now()
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }

    /// Changes the table, and wakes the task that sends fetches if it has work.
    fn edit<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table();
        let result = change(&mut table);
        if std::mem::take(&mut table.has_news) {
            self.news.notify_one();
        }
        result
    }

    fn tell(&self, changed: &[LogId]) {
        self.filled.notify_all();
        if let Some(observer) = self.observer.get().filter(|_| !changed.is_empty()) {
            observer.changed(changed);
        }
    }

    /// Adds a partition under the id that its log has in the shard.
    pub fn add(&self, log: LogId, topic: (&Arc<str>, Uuid), index: i32, bounds: Option<ObservedBounds>) {
        let partition = Partition::new(Arc::clone(topic.0), topic.1, index, bounds);
        self.table().partitions.insert(log, partition);
    }

    /// Adds a partition with what its leader has reported.
    pub fn add_reported(&self, log: LogId, topic: (&Arc<str>, Uuid), index: i32, report: LeaderReport) {
        let mut partition = Partition::new(Arc::clone(topic.0), topic.1, index, Some(report.bounds));
        partition.epochs = epochs::Epochs::new(report.leader_epoch);
        self.table().partitions.insert(log, partition);
    }

    /// Removes a partition whose topic is deleted.
    pub fn remove(&self, log: LogId) {
        self.table().partitions.remove(&log);
        self.forget_batches(log);
        self.confirmations.send_replace(());
    }

    /// Lets no Fetch of a log pass until its leader has reported. Responses to the fetches in flight do not count.
    pub fn forget_bounds(&self, log: LogId) {
        if let Some(partition) = self.table().partitions.get_mut(&log) {
            let generation = partition.generation + 1;
            *partition = Partition::new(
                Arc::clone(&partition.topic),
                partition.topic_id,
                partition.index,
                None,
            );
            partition.generation = generation;
        }
        self.forget_batches(log);
        self.confirmations.send_replace(());
    }

    /// Drops the cached batches of a log.
    pub fn forget_batches(&self, log: LogId) {
        self.table().cache.forget(log);
        self.spill.iter().for_each(|spill| spill.forget(log, false));
    }

    /// Returns the bounds of a log; `None` until its leader has reported them.
    pub fn bounds(&self, log: LogId) -> Option<ObservedBounds> {
        self.table().partitions.get(&log)?.bounds
    }

    /// Notes a client's Fetch of a log. Returns its bounds, or the error that the Fetch must get.
    ///
    /// # Errors
    /// What Kafka responded last, if waiting does not cure it.
    pub fn fetched(&self, log: LogId, is_slice: bool) -> Result<Option<ObservedBounds>, ErrorCode> {
        let (now, mut table) = (self.now(), self.table());
        let partition = table
            .partitions
            .get_mut(&log)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        partition.read_at = Some(now);
        if is_slice {
            partition.split_at = Some(now);
        }
        match partition.error.filter(|_| !partition.may_fetch(now)) {
            Some(error) => Err(error),
            None => Ok(partition.bounds),
        }
    }

    /// Returns whether a long poll keeps the bounds of a log current.
    pub fn is_watched(&self, log: LogId) -> bool {
        let tail = self
            .table()
            .partitions
            .get(&log)
            .and_then(|partition| partition.tail);
        tail.is_some_and(|tail| tail.is_live)
    }

    /// Keeps a long poll at the end of these logs, for a reader that waits there until `until`.
    pub fn follow(&self, logs: impl Iterator<Item = LogId>, until: Instant) {
        self.edit(|table| {
            logs.for_each(|log| {
                table.note_at_end(log);
                table.follow(log, until);
            });
        });
    }

    /// Returns all logs, or only those that a client has fetched recently.
    pub fn list(&self, only_read: bool) -> Vec<LogId> {
        let (now, table) = (self.now(), self.table());
        let listed = table
            .partitions
            .iter()
            .filter(|(_, partition)| !only_read || partition.is_read(now));
        listed.map(|(log, _)| *log).collect()
    }

    /// Returns those of these logs that no client has read recently.
    pub(crate) fn unread(&self, mut logs: Vec<LogId>) -> Vec<LogId> {
        let (now, table) = (self.now(), self.table());
        logs.retain(|log| table.partitions.get(log).is_some_and(|one| !one.is_read(now)));
        logs
    }

    /// Returns what the logs hold and have read.
    pub fn usage(&self) -> Usage {
        Usage {
            read_bytes: self.read_bytes.load(Ordering::Relaxed),
            memory_bytes: self.table().cache.bytes(),
            disk_bytes: self.spill.as_ref().map_or(0, Spill::bytes),
        }
    }

    /// Returns the source of a Fetch. It never waits, and loads ahead of its reader.
    pub fn in_memory(&self) -> Reader<'_> {
        Reader {
            logs: self,
            waits: Waits::Never,
        }
    }

    /// Returns [`Self::in_memory`] for a thread that may wait for the spill of slices. It never waits for Kafka.
    pub fn for_scans(&self) -> Reader<'_> {
        Reader {
            logs: self,
            waits: Waits::ForDisk,
        }
    }

    /// Returns the source of a count or a recall, for a thread that may wait.
    pub fn waiting(&self) -> Reader<'_> {
        Reader {
            logs: self,
            waits: Waits::ForKafka,
        }
    }
}

/// The cache as a [`Source`].
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    logs: &'a Logs,
    waits: Waits,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Waits {
    Never,
    ForDisk,
    ForKafka,
}

impl Source for Reader<'_> {
    fn read(
        &self,
        log: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        if from >= upto {
            return Ok(Vec::new());
        }
        let waits_for_kafka = self.waits == Waits::ForKafka;
        let began = self.logs.now();
        let mut table = self.logs.table();
        loop {
            let read = table.read(self.logs.now(), log, from..upto, (bytes_max, !waits_for_kafka));
            if std::mem::take(&mut table.has_news) {
                self.logs.news.notify_one();
            }
            match (read, waits_for_kafka) {
                (Some(slices), _) => return Ok(slices),
                (None, false) => return Err(SourceError::NeedsDisk),
                (None, true) => {}
            }
            let Some(partition) = table.partitions.get_mut(&log) else {
                return Ok(Vec::new());
            };
            partition.split_at = Some(began);
            let is_deleted = partition.bounds.is_some_and(|bounds| from < bounds.start);
            if is_deleted || self.logs.now() - began >= WAIT_MAX {
                let why = if is_deleted {
                    "was deleted"
                } else {
                    "did not arrive in time"
                };
                return Err(SourceError::Read(ReadError::Io {
                    file: format!("{}-{}", partition.topic, partition.index).into(),
                    source: std::io::Error::other(format!("the record at offset {from} in Kafka {why}")),
                }));
            }
            let waited = self.logs.filled.wait_timeout(table, Duration::from_millis(100));
            table = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn bytes_between(&self, log: LogId, from: Offset, upto: Offset) -> u64 {
        let measured = self
            .logs
            .table()
            .partitions
            .get(&log)
            .map(|partition| partition.offset_bytes);
        let each = measured.filter(|bytes| *bytes > 0.0).unwrap_or(OFFSET_BYTES);
        (upto.saturating_sub(from).max(0) as f64 * each) as u64
    }

    fn may_wait(&self) -> bool {
        self.waits != Waits::Never
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        batches::is_aborted(header)
    }
}
