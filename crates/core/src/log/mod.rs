//! One partition's log as the core sees it: bounds and producers, never bytes.
//!
//! ```text
//!            start            high_watermark      next_offset
//!   deleted    |  durable, visible   |  in the commit queue  |  not yet
//! -------------+---------------------+-----------------------+---------> offsets
//!                 | decided_start
//! ```
//!
//! A deletion moves the decided start at once, from which further deletions are decided. What anybody is shown is the
//! start, which follows when the entry of the deletion is durable: a crash must not bring back what a reader was told
//! is gone.
//!
//! [`Log::append`] takes the facts of a batch, decides (idempotent sequence rules in [`producers`], size and timestamp
//! here), assigns offsets and remembers what a retry needs. The store then writes the bytes, and reports back twice:
//! [`Log::appended`] with the LSN, [`Log::committed`] once they are durable. Retention is planned in [`retention`] from
//! what the store knows about sizes and times.
//!
//! After a restart the same state comes from a snapshot and a replay of the batch headers behind it.

mod aborted;
mod epochs;
mod error;
mod facts;
mod observed;
pub mod producers;
mod recordless;
mod rejections;
pub mod retention;
mod skipped;
mod slice_hold;
mod transactions;

pub use aborted::{AbortedRange, AbortedRanges};
pub use epochs::LeaderEpochs;
pub use error::{AppendError, ReplayError};
pub use facts::BatchFacts;
pub use observed::ObservedBounds;
pub use producers::{ProducerView, SequenceError};
pub use retention::{LogStats, Run};
pub use slice_hold::HoldBudget;
pub(crate) use slice_hold::HoldRequest;
pub(crate) use transactions::TransactionsImage;

use crate::codec::{CodecError, Decoder, Encoder};
use crate::config::{TimestampType, TopicSettings};
use crate::ids::{LogId, Lsn, Now, Offset, TopicId};
use crate::limits::reached;
use anabranch_wire::ErrorCode;
pub(crate) use producers::Place;
use producers::{Kept, Producers, Sequenced};

/// No log gets so long: a larger offset in a file is damage, and arithmetic on offsets cannot overflow.
const OFFSET_MAX: Offset = 1 << 62;

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Append {
    /// It is accepted: the store must append it now, before anything else is decided about this log.
    New {
        /// The log in which it is to be stored; another one than it was addressed to only in queue mode.
        log: LogId,
        /// Offset of its first record there.
        base_offset: Offset,
        /// Leader epoch to write into it.
        leader_epoch: i32,
        /// The time to write into it and to report, for a topic with LogAppendTime.
        log_append_time_ms: Option<i64>,
    },
    /// It is here already; the answer tells the old offset and waits for `lsn`.
    Duplicate {
        /// Offset of its first record; -1 if it is stored in another partition than the one it was addressed to.
        base_offset: Offset,
        /// The time it was given, for a topic with LogAppendTime.
        log_append_time_ms: Option<i64>,
        /// The last append of the log: when this is durable, the batch is.
        lsn: Lsn,
    },
}

/// What a reader may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchBounds {
    /// First offset that exists.
    pub start: Offset,
    /// First offset that is not visible yet.
    pub high_watermark: Offset,
}

/// The log of one partition.
#[derive(Clone, Debug)]
pub struct Log {
    id: LogId,
    topic: TopicId,
    partition: i32,
    /// Durable: what answers show.
    start: Offset,
    /// At or above `start`: where the deletions that are journaled lead to.
    decided_start: Offset,
    high_watermark: Offset,
    next_offset: Offset,
    /// Batches below this offset may have dated records and no max timestamp: release 0.1.0 stored them so.
    undated_below: Offset,
    epochs: LeaderEpochs,
    last_append: Lsn,
    producers: Producers,
    /// Derived from the configuration by the node.
    settings: TopicSettings,
    /// Where batches that are addressed to this partition are stored, if elsewhere; derived by the node, too.
    home: Option<LogId>,
    /// Runs of unknown age; volatile.
    sightings: retention::Sightings,
    /// `None` until the first transactional batch.
    transactions: Option<Box<transactions::LogTransactions>>,
    /// The last stable offset of a log that another cluster stores; volatile.
    observed_stable: Option<Offset>,
    /// Set until the leader of such a log has reported its bounds; volatile.
    has_unknown_bounds: bool,
    recordless: recordless::RecordlessRanges,
}

impl Log {
    pub(crate) fn new(id: LogId, topic: TopicId, partition: i32, settings: TopicSettings) -> Self {
        Self {
            id,
            topic,
            partition,
            start: 0,
            decided_start: 0,
            high_watermark: 0,
            next_offset: 0,
            undated_below: 0,
            epochs: LeaderEpochs::default(),
            last_append: Lsn(0),
            producers: Producers::default(),
            settings,
            home: None,
            sightings: retention::Sightings::default(),
            transactions: None,
            observed_stable: None,
            has_unknown_bounds: false,
            recordless: recordless::RecordlessRanges::default(),
        }
    }

    /// The id of the log.
    pub fn id(&self) -> LogId {
        self.id
    }

    /// The topic it belongs to.
    pub fn topic(&self) -> TopicId {
        self.topic
    }

    /// The partition of the topic.
    pub fn partition(&self) -> i32 {
        self.partition
    }

    /// First offset that exists ("log start offset", "low watermark"), durably: what answers show.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The start that follows once all deletions that were decided are durable; at or above [`Self::start`].
    pub fn decided_start(&self) -> Offset {
        self.decided_start
    }

    /// First offset that readers cannot see yet.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset that the next record gets ("log end offset").
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Returns the offsets at which a batch may lack the max timestamp of its records; usually none.
    pub fn maybe_undated(&self) -> std::ops::Range<Offset> {
        self.start..self.undated_below.min(self.high_watermark)
    }

    /// Takes the result of a scan up to `scanned`: its last batch without a max timestamp ends before `below`.
    pub(crate) fn narrow_undated(&mut self, scanned: Offset, below: Offset) {
        if scanned >= self.undated_below {
            self.undated_below = self.undated_below.min(below);
        }
    }

    /// The epoch of the leader. Only a restore raises it. It is -1 if another cluster stores the log.
    pub fn leader_epoch(&self) -> i32 {
        self.epochs.current
    }

    /// The last append of a batch that is stored here or was addressed here, as the store reported it; `Lsn(0)` if there was
    /// none since the start, then all is durable.
    pub fn last_append(&self) -> Lsn {
        self.last_append
    }

    /// The settings of the topic.
    pub fn settings(&self) -> &TopicSettings {
        &self.settings
    }

    /// The idempotent producers known here, by id.
    pub fn producers(&self) -> Vec<ProducerView> {
        self.producers.view()
    }

    /// How many producers are remembered.
    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// What a fetch from `offset` may see; OFFSET_OUT_OF_RANGE outside the log. An offset between the high watermark
    /// and the end is in range: the fetch waits.
    pub fn fetch_bounds(&self, offset: Offset) -> Result<FetchBounds, ErrorCode> {
        if offset < self.start || offset > self.next_offset {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        Ok(FetchBounds {
            start: self.start,
            high_watermark: self.high_watermark,
        })
    }

    /// Decides about a batch and, if it is new, assigns its offsets.
    ///
    /// A batch that is here already is acknowledged again before anything else is checked, so that a retry succeeds
    /// even if a setting has changed in between. After a refusal the batches that the producer had sent behind it are
    /// refused as well (OUT_OF_ORDER_SEQUENCE_NUMBER), until the refused one comes again: clients rely on it.
    pub(crate) fn append(&mut self, now: Now, batch: &BatchFacts) -> Result<Append, AppendError> {
        if let Some(duplicate) = self.admit(now, batch)? {
            return Ok(duplicate);
        }
        let (append, place) = self.place(now, batch);
        self.remember(now.mono_ms, batch, place);
        Ok(append)
    }

    /// The first part of [`Log::append`], done by the log that the batch is addressed to: whether it may be appended. If it
    /// is here already it is returned.
    pub(crate) fn admit(&mut self, now: Now, batch: &BatchFacts) -> Result<Option<Append>, AppendError> {
        if let Sequenced::Duplicate(kept) = self.producers.check(now.mono_ms, batch)? {
            return Ok(Some(self.duplicate(kept)));
        }
        if let Err(error) = self.check_content(now, batch) {
            self.producers.note_refused(now.mono_ms, batch);
            return Err(error);
        }
        Ok(None)
    }

    /// The second part, done by the log in which the batch is stored: it gets its offsets.
    pub(crate) fn place(&mut self, now: Now, batch: &BatchFacts) -> (Append, Place) {
        let log_append_time_ms =
            (self.settings.timestamp_type == TimestampType::LogAppendTime).then_some(now.wall_ms);
        let place = self.advance(batch, log_append_time_ms.unwrap_or(batch.max_timestamp));
        let append = Append::New {
            log: self.id,
            base_offset: place.base_offset,
            leader_epoch: self.epochs.current,
            log_append_time_ms,
        };
        (append, place)
    }

    /// The third part, done by the log that the batch is addressed to: what a retry needs.
    pub(crate) fn remember(&mut self, mono_ms: u64, batch: &BatchFacts, place: Place) {
        if batch.producer_id >= 0 && !batch.is_marker() {
            self.producers.accept(mono_ms, batch, place);
        }
    }

    /// Keeps a producer from being forgotten while this partition is in its open transaction.
    pub(crate) fn spare_producer(&mut self, producer_id: i64, is_spared: bool) {
        self.producers.spare(producer_id, is_spared);
    }

    /// Returns whether the sequence numbers of a producer are known here.
    pub fn knows_producer(&self, producer_id: i64) -> bool {
        self.producers.contains(producer_id)
    }

    /// Notes that the server refuses a batch for a reason of its own, before it comes to [`Log::append`]; unless it is
    /// here already, then it is acknowledged again.
    pub(crate) fn note_refused(&mut self, now: Now, batch: &BatchFacts) -> Option<Append> {
        if let Ok(Sequenced::Duplicate(kept)) = self.producers.check(now.mono_ms, batch) {
            return Some(self.duplicate(kept));
        }
        self.producers.note_refused(now.mono_ms, batch);
        None
    }

    fn duplicate(&self, kept: Kept) -> Append {
        let append_time = self.settings.timestamp_type == TimestampType::LogAppendTime;
        Append::Duplicate {
            base_offset: if kept.is_elsewhere { -1 } else { kept.base_offset },
            log_append_time_ms: append_time.then_some(kept.timestamp),
            lsn: self.last_append,
        }
    }

    /// Takes a batch from the journal into the log in which it is stored. It was accepted once, so only its place is checked.
    /// The log that it was addressed to is to [`remember`](Log::remember) it.
    pub(crate) fn replay_place(
        &mut self,
        base_offset: Offset,
        batch: &BatchFacts,
    ) -> Result<Place, ReplayError> {
        if base_offset != self.next_offset {
            return Err(ReplayError::Gap {
                log: self.id,
                expected: self.next_offset,
                found: base_offset,
            });
        }
        let place = self.advance(batch, batch.max_timestamp);
        self.high_watermark = self.next_offset;
        self.stabilize();
        Ok(place)
    }

    fn advance(&mut self, batch: &BatchFacts, timestamp: i64) -> Place {
        let base_offset = self.next_offset;
        let last_offset = base_offset + i64::from(batch.last_offset_delta.max(0));
        self.next_offset = last_offset + 1;
        self.track_batch(batch, base_offset);
        if timestamp < 0 && batch.base_timestamp >= 0 {
            self.undated_below = self.next_offset;
        }
        Place {
            base_offset,
            last_offset,
            timestamp,
            is_elsewhere: false,
        }
    }

    fn check_content(&self, now: Now, batch: &BatchFacts) -> Result<(), AppendError> {
        let max = self.settings.message_bytes_max;
        if reached::MESSAGE_BYTES_MAX.when(batch.size > max) {
            return Err(AppendError::TooLarge {
                size: batch.size,
                max,
            });
        }
        if self.settings.timestamp_type == TimestampType::LogAppendTime {
            return Ok(());
        }
        let now_ms = now.wall_ms;
        let after = self.settings.timestamp_after_ms_max;
        if batch.max_timestamp >= 0 && batch.max_timestamp.saturating_sub(now_ms) > after {
            let timestamp = batch.max_timestamp;
            return Err(AppendError::Timestamp {
                timestamp,
                now_ms,
                max_ms: after,
                side: "ahead of",
            });
        }
        let before = self.settings.timestamp_before_ms_max;
        if batch.base_timestamp >= 0 && now_ms.saturating_sub(batch.base_timestamp) > before {
            let timestamp = batch.base_timestamp;
            return Err(AppendError::Timestamp {
                timestamp,
                now_ms,
                max_ms: before,
                side: "behind",
            });
        }
        Ok(())
    }

    pub(crate) fn appended(&mut self, lsn: Lsn) {
        self.last_append = self.last_append.max(lsn);
    }

    /// Everything below `next_offset` is durable. Returns whether readers see more than before.
    pub(crate) fn committed(&mut self, next_offset: Offset) -> bool {
        debug_assert!(
            next_offset <= self.next_offset,
            "committed beyond what was appended"
        );
        let advanced = next_offset > self.high_watermark;
        self.high_watermark = self.high_watermark.max(next_offset.min(self.next_offset));
        self.stabilize();
        advanced
    }

    /// It is decided that records below `offset` go. The start never goes back, and never beyond the end.
    pub(crate) fn decide_start(&mut self, offset: Offset) {
        self.decided_start = self.decided_start.max(offset.min(self.next_offset));
    }

    /// A decision that records below `offset` go is durable.
    pub(crate) fn commit_start(&mut self, offset: Offset) {
        self.start = self.start.max(offset.min(self.decided_start));
        self.forget_aborted_below(self.start);
    }

    /// Where batches that are addressed to this partition are stored; `None`: here.
    pub(crate) fn home(&self) -> Option<LogId> {
        self.home
    }

    pub(crate) fn set_home(&mut self, home: Option<LogId>) {
        self.home = home;
    }

    pub(crate) fn set_settings(&mut self, settings: TopicSettings) {
        self.settings = settings;
    }

    /// Forgets producers that were idle for `expiration_ms`; those from before the start count from `started_ms`.
    pub(crate) fn expire_producers(&mut self, now: Now, started_ms: u64, expiration_ms: u64) {
        self.producers.expire(now.mono_ms, started_ms, expiration_ms);
    }

    /// Returns when the longest idle producer that may be forgotten last wrote, in monotonic milliseconds.
    pub(crate) fn idlest_producer_ms(&self) -> Option<u64> {
        self.producers.idlest_ms()
    }

    /// Forgets the longest idle producer without an open transaction.
    pub(crate) fn forget_idlest_producer(&mut self) {
        self.producers.forget_idlest();
    }

    /// How far retention may advance the start at the time of the retention clock; see [`retention`].
    pub(crate) fn plan_retention(&mut self, now: Now, clock_ms: i64, stats: &LogStats) -> Option<Offset> {
        let bounds = FetchBounds {
            start: self.decided_start,
            high_watermark: self.last_stable_offset(),
        };
        retention::plan(
            &self.settings,
            bounds,
            now.mono_ms,
            clock_ms,
            &mut self.sightings,
            stats,
        )
    }

    pub(crate) fn put(&self, e: &mut Encoder) {
        e.uvar(u64::from(self.id.0));
        e.id(&self.topic.0);
        e.ivar(i64::from(self.partition));
        // By the time the snapshot is used, the deletions in it are durable.
        e.ivar(self.decided_start);
        e.ivar(self.next_offset);
        e.ivar(i64::from(self.epochs.current));
        self.producers.put(e);
        e.ivar(self.undated_below);
        self.put_restores(e);
    }

    /// Reads a log of a snapshot of this format version.
    pub(crate) fn get(
        d: &mut Decoder<'_>,
        settings: TopicSettings,
        version: u64,
    ) -> Result<Self, CodecError> {
        let mut log = Self::new(LogId(d.uvar32()?), TopicId(d.id()?), d.ivar32()?, settings);
        log.start = d.ivar()?;
        log.next_offset = d.ivar()?;
        if log.start < 0 || log.next_offset < log.start || log.next_offset > OFFSET_MAX {
            return Err(d.invalid("the bounds of a log contradict each other"));
        }
        log.decided_start = log.start;
        log.high_watermark = log.next_offset;
        log.epochs.current = d.ivar32()?;
        log.producers = Producers::get(d, version)?;
        log.undated_below = if version > 2 { d.ivar()? } else { log.next_offset };
        log.get_restores(d)?;
        Ok(log)
    }
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
