//! What the responses of partition leaders mean for the table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::ObservedBounds;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::fetch::{FetchPartition, FetchTopic, PartitionData};
use anabranch_wire::msg::{FetchRequest, FetchResponse};
use anabranch_wire::prim::{Records, Uuid};
use tokio::time::Instant;

use super::Logs;
use super::batches::{self, Chunk};
use super::ranges::Lane;
use super::table::{ACTIVE_FOR, Partition, Table};
use super::throttling::Read;
use crate::apis;
use crate::cluster::{TIMEOUT, Target};
use crate::{Failure, error_code};

/// Fetch names topics by id from version 13 on. By name it would silently read a topic that was created again.
pub(super) const FETCH_VERSIONS: std::ops::RangeInclusive<i16> = apis::FETCH;

/// Bytes of one response, but for its first batch.
pub(super) const RESPONSE_BYTES_MAX: i32 = 8 << 20;

/// `max_wait_ms` of a Fetch for records that exist. With `min_bytes` 0 Kafka responds at once from its own disk, but
/// 3.6 and 3.7 take this as the deadline of a read from tiered storage, and cancel the read then.
const REMOTE_WAIT_MS: i32 = 4_000;

/// The pause after a failed fetch, and after one that only an operator can cure.
const RETRY: Duration = Duration::from_millis(100);
const RETRY_AFTER_ERROR: Duration = Duration::from_secs(1);

/// One partition of a Fetch that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sent {
    pub(super) lane: Lane,
    pub(super) key: (Uuid, i32),
    pub(super) generation: u64,
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) bytes: usize,
    pub(super) is_to_follower: bool,
}

impl Sent {
    pub(super) fn new(lane: Lane, partition: &Partition, offset: Offset, bytes: usize) -> Self {
        Self {
            lane,
            key: (partition.topic_id, partition.index),
            generation: partition.generation,
            offset,
            leader_epoch: partition.epochs.current(),
            bytes,
            is_to_follower: false,
        }
    }

    /// Describes a partition in a Fetch that goes to its [`Partition::source`].
    pub(super) fn to_source(lane: Lane, partition: &Partition, offset: Offset, bytes: usize) -> Self {
        Self {
            is_to_follower: partition.source(lane.is_unstable) != partition.leader,
            ..Self::new(lane, partition, offset, bytes)
        }
    }

    /// Describes a partition in a request that is no Fetch.
    pub(super) fn without_records(log: LogId, partition: &Partition) -> Self {
        Self::new(
            Lane {
                log,
                is_unstable: false,
            },
            partition,
            0,
            0,
        )
    }

    /// Returns its partition, unless that was truncated, removed or given another leader epoch since.
    pub(super) fn partition<'a>(&self, table: &'a mut Table) -> Option<&'a mut Partition> {
        let partition = table.partitions.get_mut(&self.lane.log);
        partition.filter(|partition| partition.generation == self.generation)
    }
}

/// Returns a Fetch without a session that waits for no new records. Kafka reads the partitions in this order.
pub(super) fn fetch_request<'a>(sent: impl Iterator<Item = &'a Sent>, is_unstable: bool) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for one in sent {
        if topics.last().is_none_or(|topic| topic.topic_id != one.key.0) {
            topics.push(FetchTopic {
                topic_id: one.key.0,
                ..Default::default()
            });
        }
        let partition = FetchPartition {
            partition: one.key.1,
            fetch_offset: one.offset,
            current_leader_epoch: one.leader_epoch,
            partition_max_bytes: i32::try_from(one.bytes).unwrap_or(i32::MAX),
            ..Default::default()
        };
        topics
            .last_mut()
            .into_iter()
            .for_each(|topic| topic.partitions.push(partition.clone()));
    }
    FetchRequest {
        max_wait_ms: REMOTE_WAIT_MS,
        max_bytes: RESPONSE_BYTES_MAX,
        // Only then does Kafka list the aborted transactions.
        isolation_level: (!is_unstable).into(),
        topics,
        ..Default::default()
    }
}

impl Logs {
    /// Takes a response to a Fetch of `sent`. Returns the bytes of its records, after any pause that a quota of
    /// Kafka's or the configured rate demands.
    pub(super) async fn take(
        self: &Arc<Self>,
        broker: i32,
        read: Read,
        sent: &BTreeMap<(Uuid, i32), Sent>,
        sent_at: Instant,
        response: FetchResponse,
    ) -> usize {
        let (mut changed, mut evicted, mut out_of_range) = (Vec::new(), Vec::new(), Vec::new());
        let (epoch, mut bytes) = (self.spill.as_ref().map_or(0, super::Spill::epoch), 0);
        for topic in response.responses {
            for data in topic.partitions {
                let Some(sent) = sent.get(&(topic.topic_id, data.partition_index)) else {
                    continue;
                };
                bytes += data.records.as_ref().map_or(0, Records::len);
                match self.take_partition(sent, sent_at, data, &mut evicted) {
                    Ok(false) => continue,
                    Ok(true) => {}
                    Err(ErrorCode::OffsetOutOfRange) if !sent.is_to_follower => out_of_range.push(*sent),
                    Err(error) => self.failed(sent, &Failure::Rejected(error)),
                }
                changed.push(sent.lane.log);
            }
        }
        self.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.tell(&changed);
        self.spill(evicted, epoch).await;
        if !out_of_range.is_empty() {
            self.explain_out_of_range(&out_of_range).await;
        }
        for sent in sent
            .values()
            .filter(|sent| sent.is_to_follower && response.throttle_time_ms == 0)
        {
            if let Some(partition) = sent.partition(&mut self.table()) {
                partition
                    .replica
                    .check_lag(self.now(), partition.bounds.unwrap_or_default().last_stable);
            }
        }
        self.pause(broker, read, bytes, response.throttle_time_ms).await;
        bytes
    }

    /// Has their leader confirm logs whose long poll is about to begin, by one Fetch at their ends. It checks the topic
    /// id and the leader epoch, which otherwise takes four requests. Returns the logs that still need those.
    pub(super) async fn confirm_tails(self: &Arc<Self>, leader: i32, mut logs: Vec<LogId>) -> Vec<LogId> {
        let at_end = |log: &LogId| {
            let table = self.table();
            let partition = table.partitions.get(log)?;
            let offset = partition.tail.filter(|tail| !tail.is_live)?.offset;
            let sent = Sent {
                offset,
                ..Sent::without_records(*log, partition)
            };
            (offset >= partition.bounds?.last_stable).then_some((sent.key, sent))
        };
        let Some(mut open) = logs.iter().map(at_end).collect::<Option<BTreeMap<_, _>>>() else {
            return logs;
        };
        let (request, sent_at) = (fetch_request(open.values(), false), self.now());
        let response = match self
            .cluster
            .call(Target::Broker(leader), FETCH_VERSIONS, &request, TIMEOUT)
            .await
        {
            Ok(response) => response,
            Err(failure) => {
                open.values().for_each(|sent| self.failed(sent, &failure));
                return Vec::new();
            }
        };
        logs.clear();
        let mut changed = Vec::new();
        for topic in response.responses {
            for mut data in topic.partitions {
                let Some(sent) = open.remove(&(topic.topic_id, data.partition_index)) else {
                    continue;
                };
                // Kafka sends at most one batch. The long poll brings it again.
                let bytes = data.records.take().as_ref().map_or(0, Records::len);
                self.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                match self.take_partition(&sent, sent_at, data, &mut Vec::new()) {
                    Ok(is_news) => changed.extend(is_news.then_some(sent.lane.log)),
                    Err(_) => logs.push(sent.lane.log),
                }
            }
        }
        self.tell(&changed);
        logs.extend(open.values().map(|sent| sent.lane.log));
        logs
    }

    /// Returns whether the partition has changed.
    fn take_partition(
        &self,
        sent: &Sent,
        sent_at: Instant,
        data: PartitionData,
        evicted: &mut Vec<(Lane, Chunk)>,
    ) -> Result<bool, ErrorCode> {
        if data.error_code != 0 {
            return Err(error_code(data.error_code));
        }
        let aborted = data.aborted_transactions.into_iter().flatten();
        let aborted = aborted.map(|one| (one.producer_id, one.first_offset)).collect();
        let records = data.records.unwrap_or_default().into_bytes();
        let received = batches::receive(sent.offset, &records, aborted)?;
        let mut table = self.table();
        table.loads += 1;
        let loads = table.loads;
        let Some(partition) = sent.partition(&mut table) else {
            return Ok(false);
        };
        partition.error = None;
        let is_news = partition.observe(ObservedBounds {
            start: if sent.is_to_follower {
                0
            } else {
                data.log_start_offset
            },
            last_stable: data.last_stable_offset,
            high_watermark: data.high_watermark,
            end: sent.offset,
        });
        if sent.is_to_follower {
            partition.replica.note_last_stable(data.last_stable_offset);
        } else if partition.freshness.confirm(self.now(), sent_at) {
            self.confirmations.send_replace(());
        }
        for (epoch, offset) in received.epochs {
            partition.epochs.note_read(epoch, offset);
        }
        let (Some(first), Some(last)) = (received.chunks.first(), received.chunks.last()) else {
            return Ok(is_news);
        };
        let (offsets, bytes) = (
            first.offsets.start..last.offsets.end,
            received
                .chunks
                .iter()
                .map(|chunk| chunk.bytes.len())
                .sum::<usize>(),
        );
        (partition.batch_bytes, partition.served) = (bytes / received.batches, loads);
        partition.offset_bytes = bytes as f64 / (offsets.end - offsets.start) as f64;
        if let Some(tail) = &mut partition.tail
            && !sent.lane.is_unstable
            && offsets.contains(&tail.offset)
        {
            tail.offset = offsets.end;
        }
        for chunk in received.chunks {
            table.cache.insert(sent.lane, chunk, evicted);
        }
        Ok(true)
    }

    /// Puts chunks from the disk tier back into memory.
    pub(super) async fn restore(self: &Arc<Self>, sent: &Sent, chunks: Vec<Chunk>) {
        let (epoch, mut evicted) = (self.spill.as_ref().map_or(0, super::Spill::epoch), Vec::new());
        {
            let mut table = self.table();
            if sent.partition(&mut table).is_some() {
                chunks
                    .into_iter()
                    .for_each(|chunk| table.cache.insert(sent.lane, chunk, &mut evicted));
            }
        }
        self.tell(&[sent.lane.log]);
        self.spill(evicted, epoch).await;
    }

    /// Writes the evicted chunks of split partitions to the disk tier.
    async fn spill(self: &Arc<Self>, mut evicted: Vec<(Lane, Chunk)>, epoch: u64) {
        if !evicted.is_empty() {
            let table = self.table();
            let split_at = |lane: &Lane| {
                table
                    .partitions
                    .get(&lane.log)
                    .and_then(|partition| partition.split_at)
            };
            evicted.retain(|(lane, _)| {
                !lane.is_unstable && split_at(lane).is_some_and(|at| self.now() - at < ACTIVE_FOR)
            });
        }
        if evicted.is_empty() || self.spill.is_none() {
            return;
        }
        let logs = Arc::clone(self);
        let write = move || {
            let spill = logs.spill.as_ref()?;
            evicted
                .iter()
                .find_map(|(lane, chunk)| spill.write(*lane, chunk, epoch).err())
        };
        if let Ok(Some(error)) = tokio::task::spawn_blocking(write).await {
            tracing::debug!(%error, "the disk cache cannot be written");
        }
    }

    /// Notes a failed fetch of one partition. Its readers wait, unless only an operator can cure the failure.
    pub(super) fn failed(&self, sent: &Sent, failure: &Failure) {
        let mut table = self.table();
        let Some(partition) = sent.partition(&mut table) else {
            return;
        };
        partition.tail.iter_mut().for_each(|tail| tail.is_live = false);
        if sent.is_to_follower {
            tracing::debug!(
                "{}-{} is read from its leader, since its follower failed: {failure}",
                partition.topic,
                partition.index
            );
            partition.replica.fall_back(self.now(), failure);
            return;
        }
        let error = (!failure.is_transient()).then(|| failure.code_or(ErrorCode::KafkaStorageError));
        if error.is_some() && partition.error != error {
            let (topic, index) = (&partition.topic, partition.index);
            tracing::error!(
                "cannot read {topic}-{index} at offset {} from Kafka: {failure}",
                sent.offset
            );
        }
        let pause = if error.is_some() { RETRY_AFTER_ERROR } else { RETRY };
        (partition.leader, partition.error) = (None, error);
        partition.retry_at = Some(self.now() + pause);
        self.cluster.forget_leaders(&partition.topic);
        use ErrorCode::{FencedLeaderEpoch, InconsistentTopicId, UnknownTopicId, UnknownTopicOrPartition};
        if let Failure::Rejected(FencedLeaderEpoch | UnknownTopicId) = failure {
            partition.freshness.revoke(self.now());
            table.unconfirmed.insert(sent.lane.log);
            self.news.notify_one();
        }
        drop(table);
        if error.is_some() {
            self.confirmations.send_replace(());
        }
        if let Failure::Rejected(UnknownTopicId | InconsistentTopicId | UnknownTopicOrPartition) = failure
            && let Some(observer) = self.observer.get()
        {
            observer.topic_missing();
        }
    }

    /// Finds out whether records were deleted or the log was truncated. The error itself has no bounds.
    async fn explain_out_of_range(&self, all: &[Sent]) {
        let logs: Vec<LogId> = all.iter().map(|sent| sent.lane.log).collect();
        let known: Vec<_> = logs.iter().map(|log| self.bounds(*log)).collect();
        let fresh = self.refresh(&logs).await;
        for (sent, known) in all.iter().zip(known) {
            let end = |bounds: &ObservedBounds| bounds.high_watermark;
            let fresh = fresh.get(&sent.lane.log).and_then(|fresh| fresh.as_ref().ok());
            let mut table = self.table();
            let Some(partition) = sent.partition(&mut table) else {
                continue;
            };
            if let Some((fresh, _)) = fresh.zip(known).filter(|(fresh, known)| end(fresh) < end(known)) {
                self.truncate(&mut table, sent.lane.log, fresh.last_stable);
                drop(table);
                self.tell_truncated(sent.lane.log, fresh.last_stable);
                continue;
            }
            let start = partition.bounds.map_or(0, |bounds| bounds.start);
            if let Some(tail) = &mut partition.tail {
                tail.offset = tail.offset.max(start);
            }
            if sent.bytes > 0 {
                partition.retry_at = Some(self.now() + RETRY);
            }
        }
    }

    /// Asks the leader whether it accepts a Fetch at an offset above the known bounds, and updates them. Only Kafka may
    /// call an offset out of range: the client would reset its position.
    ///
    /// # Errors
    /// [`Failure`] if the leader said neither yes nor no.
    pub async fn probe(self: &Arc<Self>, log: LogId, offset: Offset) -> Result<(), Failure> {
        let missing = Failure::Rejected(ErrorCode::UnknownTopicOrPartition);
        let lane = Lane {
            log,
            is_unstable: false,
        };
        let found = self
            .table()
            .partitions
            .get(&log)
            .map(|one| (Arc::clone(&one.topic), Sent::new(lane, one, offset, 0)));
        let (topic, sent) = found.ok_or(missing.clone())?;
        let leader = self
            .cluster
            .leaders(&[(&topic, sent.key.1)])
            .await
            .pop()
            .ok_or(missing.clone())??;
        let (request, sent_at) = (fetch_request([sent].iter(), false), self.now());
        let response = self
            .cluster
            .call(Target::Broker(leader), FETCH_VERSIONS, &request, TIMEOUT)
            .await?;
        Failure::check(response.error_code)?;
        let data = response
            .responses
            .first()
            .and_then(|topic| topic.partitions.first());
        // A throttled response has no partitions.
        let code = data.map_or(ErrorCode::RequestTimedOut.code(), |data| data.error_code);
        self.take(
            leader,
            Read::Load,
            &BTreeMap::from([(sent.key, sent)]),
            sent_at,
            response,
        )
        .await;
        match error_code(code) {
            ErrorCode::OffsetOutOfRange => Ok(()),
            _ => Failure::check(code),
        }
    }
}
