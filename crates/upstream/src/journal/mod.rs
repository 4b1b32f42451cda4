//! The journal of a shard, in one partition of a Kafka topic.
//!
//! ```text
//! Follower --claim--> Writer --append--> durable, or deposed
//! ```
//!
//! A claim always wins. The writer learns of one from the offset of its own record: if that is not the next offset,
//! it reads what lies between before it acknowledges anything. No clock and no transaction is involved.
//!
//! Responses that write nothing are bounded by a lease instead: see [`LEASE`].

mod attempts;
mod dating;
mod medium;
mod provision;
mod record;
mod retention;
mod sequence;
mod topic;
mod topic_settings;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub(crate) use attempts::Attempts;
pub(crate) use dating::Dating;
pub use medium::Medium;
pub use provision::{Inspection, NewTopic, Remedy, StateTopic, TopicSpec};
pub use record::{Kind, put_entry};
use record::{Part, Record};
pub(crate) use record::{check_format_byte, finalized, format_byte};
pub use sequence::Contents;
use sequence::Sequence;
pub use topic::Partition;
pub use topic_settings::{Retention, setting_list};

use crate::Failure;
use crate::cluster::Cluster;
use crate::kafka::{Mutant, unless};

/// An owner responds to clients for so long after it *sent* its last record that counts.
pub const LEASE: Duration = Duration::from_secs(5);

/// A successor waits for so long after it *saw* that record. The rest is for clocks that run at different rates.
const LEASE_WAIT: Duration = Duration::from_millis(5_500);

/// An owner that is told to hand over has done so by this time after its last record.
const RELEASE_WAIT: Duration = Duration::from_secs(3);

/// What Kafka stores for a record beside its payload, about.
pub const RECORD_OVERHEAD_BYTES: usize = 100;

/// Bytes of payload in one record.
pub(crate) const PART_BYTES_MAX: usize = 512 << 10;

/// The pause before a failed request is repeated.
const RETRY: Duration = Duration::from_millis(100);

/// Why a partition without a complete snapshot cannot be used.
pub(crate) const NO_SNAPSHOT: &str = "records were deleted, and left it without a snapshot. Kafka does that if no node runs for longer \
    than the topic's retention.ms; then stop all nodes, and delete the deployment's .state and .shards topics";

/// Why a partition whose records have other offsets than they were written at cannot be used.
const COPIED: &str = "it is a copy with other offsets, as a mirror makes it. Exclude the deployment's .state and .shards topics from \
    mirroring, and delete the copies";

/// Why the journal cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A request failed.
    #[error(transparent)]
    Request(#[from] Failure),
    /// Another node has claimed the shard.
    #[error("another node has taken the shard over")]
    Deposed,
    /// The topic does not exist, and Kafka has too few brokers for it. The text says what to do.
    #[error("{0}")]
    Unplaceable(String),
    /// The topic is corrupt or wrongly configured. The text says what to do.
    #[error("{0}")]
    Unusable(String),
}

impl Error {
    /// Returns whether another attempt can succeed without an operator.
    pub fn is_transient(&self) -> bool {
        match self {
            // The owner has trimmed what a follower had not read yet.
            Self::Request(Failure::Rejected(anabranch_wire::ErrorCode::OffsetOutOfRange)) => true,
            Self::Request(failure) => failure.is_transient(),
            Self::Deposed | Self::Unplaceable(_) => true,
            Self::Unusable(_) => false,
        }
    }
}

/// Reads a journal, so that it can take over soon.
pub struct Follower<M: Medium = Partition> {
    partition: M,
    sequence: Sequence,
    contents: Contents,
    /// When the last record of an owner arrived.
    seen_at: M::Instant,
    /// Whether nothing in the journal matters, so that it may have expired.
    is_void: bool,
}

impl Follower {
    /// Reads a shard's journal up to its end.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn open(cluster: Arc<Cluster>, topic: StateTopic, shard: u16) -> Result<Self, Error> {
        let index = shard.into();
        Self::open_on(Partition {
            cluster,
            topic,
            index,
        })
        .await
    }

    pub(crate) fn partition(&self) -> &Partition {
        &self.partition
    }

    /// Returns when the last record of an owner arrived, or else when the journal was opened.
    pub(crate) fn seen_at(&self) -> tokio::time::Instant {
        self.seen_at
    }

    /// Gives an owner that is alive a moment to hand over, which saves the wait for its lease.
    pub async fn await_release(&mut self) {
        let (deadline, partition) = (self.seen_at + RELEASE_WAIT, self.partition.clone());
        let released = async { while self.contents.is_leased && self.read(100).await.is_ok() {} };
        unless(partition.sleep_until(deadline), released).await;
    }
}

impl<M: Medium> Follower<M> {
    /// Reads the journal in a partition up to its end.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn open_on(partition: M) -> Result<Self, Error> {
        Self::read_to_end(partition, false).await
    }

    /// Reads a journal up to its end. If it `is_void` and has lost its snapshot, a claim starts it again, empty.
    pub(crate) async fn read_to_end(partition: M, is_void: bool) -> Result<Self, Error> {
        let (start, end) = partition.bounds().await?;
        let mut follower = Self {
            seen_at: partition.now(),
            partition,
            sequence: Sequence::starting_at(start),
            contents: Contents::default(),
            is_void,
        };
        follower.read_below(end).await?;
        if !follower.sequence.is_complete() {
            // The end may be from before the trim that gave the start.
            let (_, end) = follower.partition.bounds().await?;
            follower.read_below(end).await?;
        }
        follower.check_snapshot()?;
        Ok(follower)
    }

    async fn read_below(&mut self, end: i64) -> Result<(), Error> {
        while self.sequence.next_offset < end {
            self.read(100).await?;
        }
        Ok(())
    }

    fn check_snapshot(&self) -> Result<(), Error> {
        if self.sequence.has_foreign_snapshot && self.contents.is_unwritten() && !self.is_void {
            return Err(self.partition.corrupt(COPIED));
        }
        if self.sequence.is_complete() || self.is_void {
            return Ok(());
        }
        Err(self.partition.corrupt(NO_SNAPSHOT))
    }

    /// Returns the state so far.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Reads further records, and waits up to `wait_ms` for them. Cancelling it loses none.
    ///
    /// # Errors
    /// [`Error`]. After OFFSET_OUT_OF_RANGE the owner has trimmed what was not read yet: open the journal again.
    pub async fn read(&mut self, wait_ms: i32) -> Result<(), Error> {
        for (offset, value) in self.partition.read(self.sequence.next_offset, wait_ms).await? {
            let counted = Record::decode(&value).and_then(|record| self.sequence.take(offset, record));
            let counted = counted.map_err(|why| self.partition.corrupt(&why))?;
            self.contents.raise_data_format(record::data_format(&value));
            let Some(record) = counted else {
                continue;
            };
            if matches!(record, Record::Part(_)) {
                self.seen_at = self.partition.now();
            }
            self.contents
                .take(offset, record)
                .map_err(|why| self.partition.corrupt(&why))?;
        }
        Ok(())
    }

    async fn await_lease(&self) {
        if self.contents.is_leased && !self.partition.breaks(Mutant::LeaseNotAwaited) {
            self.partition.sleep_until(self.seen_at + LEASE_WAIT).await;
        }
    }

    /// Ends the journal for good unless it has ended, and waits until no owner has a lease.
    pub(crate) async fn retire(&mut self) -> Result<(), Error> {
        if !self.contents.is_retired {
            self.partition
                .append(&Record::Retired.encode(self.contents.data_format()))
                .await?;
        }
        while !self.contents.is_retired {
            self.read(100).await?;
        }
        self.await_lease().await;
        Ok(())
    }

    /// Fences the former owner, reads all that it has written, and waits until its lease is over.
    ///
    /// # Errors
    /// [`Error`]. The follower can go on, or claim again.
    pub async fn claim(&mut self, node: i32) -> Result<Writer<M>, Error> {
        self.claim_at(node, self.contents.data_format()).await
    }

    /// Claims as [`Self::claim`] does, and raises the journal to a data format.
    pub(crate) async fn claim_at(&mut self, node: i32, data_format: u32) -> Result<Writer<M>, Error> {
        let term = self
            .partition
            .append(&Record::Claim(node).encode(data_format))
            .await?;
        while self.sequence.next_offset <= term {
            self.read(100).await?;
        }
        if self.sequence.term != Some(term) {
            return Err(Error::Deposed);
        }
        self.check_snapshot()?;
        self.await_lease().await;
        let mut writer = Writer {
            partition: self.partition.clone(),
            sequence: self.sequence.clone(),
            term,
            data_format: self.contents.data_format(),
            snapshot_offset: self.contents.snapshot_offset,
        };
        if !self.sequence.is_complete() {
            self.contents = Contents::default();
            writer.append(Kind::Snapshot, Bytes::new()).await?;
        }
        Ok(writer)
    }
}

/// Writes the journal of a shard that this node has claimed.
pub struct Writer<M = Partition> {
    partition: M,
    sequence: Sequence,
    pub(crate) term: i64,
    /// The highest that any record so far has. Each further record repeats it, so that no trim loses it.
    pub(crate) data_format: u32,
    /// The offset at which the latest snapshot begins.
    pub(crate) snapshot_offset: Option<i64>,
}

impl Writer {
    pub(crate) fn partition(&self) -> &Partition {
        &self.partition
    }
}

impl<M: Medium> Writer<M> {
    /// Returns once the write is in every later replay. Repeats requests for as long as Kafka may recover.
    ///
    /// # Errors
    /// [`Error`]. The write may or may not count, and the writer must be dropped, as after a cancellation.
    pub async fn append(&mut self, kind: Kind, payload: Bytes) -> Result<(), Error> {
        let (mut rest, mut first) = (payload, None);
        while first.is_none() || !rest.is_empty() {
            let payload = rest.split_to(rest.len().min(PART_BYTES_MAX));
            let part = Part {
                kind,
                term: self.term,
                sequence: self.sequence.next_sequence,
                is_first: first.is_none(),
                is_last: rest.is_empty(),
                payload,
            };
            first.get_or_insert(self.append_part(Record::Part(part)).await?);
        }
        if kind == Kind::Snapshot
            && let Some(before) = std::mem::replace(&mut self.snapshot_offset, first)
        {
            self.partition.trim(before);
        }
        Ok(())
    }

    /// Returns the offset of the copy that counts.
    async fn append_part(&mut self, record: Record) -> Result<i64, Error> {
        let value = record.encode(self.data_format);
        let offset = loop {
            match self.partition.append(&value).await {
                Err(failure) if failure.is_transient() => tracing::debug!(%failure, "a journal write failed"),
                done => break done?,
            }
            self.pause().await;
        };
        if offset < self.sequence.next_offset {
            let expected = self.sequence.next_offset;
            return Err(self
                .partition
                .corrupt(&format!("a record got offset {offset} after {expected} records")));
        }
        let mut counted = None;
        while self.sequence.next_offset < offset {
            let gap = match self.partition.read(self.sequence.next_offset, 100).await {
                // A successor may have trimmed the gap.
                Err(Error::Request(Failure::Rejected(anabranch_wire::ErrorCode::OffsetOutOfRange))) => {
                    return Err(Error::Deposed);
                }
                Err(error) if error.is_transient() => {
                    self.pause().await;
                    continue;
                }
                read => read?,
            };
            for (at, value) in gap.into_iter().filter(|(at, _)| *at < offset) {
                let record = Record::decode(&value).map_err(|why| self.partition.corrupt(&why))?;
                let record = record.filter(|_| !self.partition.breaks(Mutant::GapUnread));
                counted = counted.or(self.take(at, record)?);
                self.data_format = self.data_format.max(record::data_format(&value));
            }
        }
        counted.or(self.take(offset, Some(record))?).ok_or(Error::Deposed)
    }

    async fn pause(&self) {
        self.partition.sleep_until(self.partition.now() + RETRY).await;
    }

    /// Takes the next record. Returns its offset if it is this writer's and counts.
    fn take(&mut self, offset: i64, record: Option<Record>) -> Result<Option<i64>, Error> {
        match self
            .sequence
            .take(offset, record)
            .map_err(|why| self.partition.corrupt(&why))?
        {
            Some(Record::Claim(_) | Record::Retired) => Err(Error::Deposed),
            counted => Ok(counted.map(|_| offset)),
        }
    }
}
