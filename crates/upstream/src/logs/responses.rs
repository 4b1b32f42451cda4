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
use crate::cluster::{TIMEOUT, Target};
use crate::{Failure, error_code, topics};

/// Fetch names topics by id from version 13 on. By name it would silently read a topic that was created again.
pub(super) const FETCH_VERSIONS: std::ops::RangeInclusive<i16> = 13..=15;

/// Bytes of one response, but for its first batch.
pub(super) const RESPONSE_BYTES_MAX: i32 = 8 << 20;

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
    pub(super) last_epoch: i32,
    pub(super) bytes: usize,
}

impl Sent {
    pub(super) fn new(lane: Lane, partition: &Partition, offset: Offset, bytes: usize) -> Self {
        Self {
            lane,
            key: (partition.topic_id, partition.index),
            generation: partition.generation,
            offset,
            last_epoch: -1,
            bytes,
        }
    }

    /// Returns its partition, unless that was truncated or removed since.
    pub(super) fn partition<'a>(&self, table: &'a mut Table) -> Option<&'a mut Partition> {
        let partition = table.partitions.get_mut(&self.lane.log);
        partition.filter(|partition| partition.generation == self.generation)
    }
}

/// Returns a Fetch without a session that does not wait. Kafka reads the partitions in this order.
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
            last_fetched_epoch: one.last_epoch,
            partition_max_bytes: i32::try_from(one.bytes).unwrap_or(i32::MAX),
            ..Default::default()
        };
        topics
            .last_mut()
            .into_iter()
            .for_each(|topic| topic.partitions.push(partition.clone()));
    }
    FetchRequest {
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
        sent: &BTreeMap<(Uuid, i32), Sent>,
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
                match self.take_partition(sent, data, &mut evicted) {
                    Ok(false) => continue,
                    Ok(true) => {}
                    Err(ErrorCode::OffsetOutOfRange) => out_of_range.push(*sent),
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
        let throttle = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0));
        let resume_at = self.pay(bytes).max(Instant::now() + throttle);
        if resume_at > Instant::now() {
            tokio::time::sleep_until(resume_at).await;
        }
        bytes
    }

    /// Returns when the next read may start.
    fn pay(&self, bytes: usize) -> Instant {
        let mut paid_at = crate::lock(&self.paid_at);
        if self.bytes_per_second > 0 {
            let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
            *paid_at = Instant::now().max(*paid_at) + cost;
        }
        *paid_at
    }

    /// Returns whether the partition has changed.
    fn take_partition(
        &self,
        sent: &Sent,
        data: PartitionData,
        evicted: &mut Vec<(Lane, Chunk)>,
    ) -> Result<bool, ErrorCode> {
        if data.error_code != 0 {
            return Err(error_code(data.error_code));
        }
        if data.diverging_epoch.end_offset >= 0 {
            self.truncate(sent, data.diverging_epoch.end_offset.min(sent.offset));
            return Ok(false);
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
            start: data.log_start_offset,
            last_stable: data.last_stable_offset,
            high_watermark: data.high_watermark,
            end: sent.offset,
        });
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
            (tail.offset, tail.epoch) = (offsets.end, received.last_epoch);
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
                !lane.is_unstable && split_at(lane).is_some_and(|at| at.elapsed() < ACTIVE_FOR)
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
        let error = Some(failure.code_or(ErrorCode::KafkaStorageError)).filter(|_| !failure.is_transient());
        if error.is_some() && partition.error != error {
            let (topic, index) = (&partition.topic, partition.index);
            tracing::error!(
                "cannot read {topic}-{index} at offset {} from Kafka: {failure}",
                sent.offset
            );
        }
        let pause = if error.is_some() { RETRY_AFTER_ERROR } else { RETRY };
        (partition.leader, partition.error) = (None, error);
        partition.retry_at = Some(Instant::now() + pause);
        partition.tail.iter_mut().for_each(|tail| tail.is_live = false);
        self.cluster.forget_leaders(&partition.topic);
        drop(table);
        use ErrorCode::{InconsistentTopicId, UnknownTopicId, UnknownTopicOrPartition};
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
            if let Some((fresh, _)) = fresh.zip(known).filter(|(fresh, known)| end(fresh) < end(known)) {
                self.truncate(sent, fresh.last_stable);
            }
            let mut table = self.table();
            let Some(partition) = sent.partition(&mut table) else {
                continue;
            };
            let start = partition.bounds.map_or(0, |bounds| bounds.start);
            if let Some(tail) = &mut partition.tail {
                (tail.offset, tail.epoch) = (tail.offset.max(start), -1);
            }
            if sent.bytes > 0 {
                partition.retry_at = Some(Instant::now() + RETRY);
            }
        }
    }

    fn truncate(&self, sent: &Sent, offset: Offset) {
        let log = sent.lane.log;
        {
            let mut table = self.table();
            let Some(partition) = sent.partition(&mut table) else {
                return;
            };
            let known = partition.bounds.unwrap_or_default();
            partition.bounds = Some(ObservedBounds {
                start: known.start.min(offset),
                last_stable: known.last_stable.min(offset),
                high_watermark: offset,
                end: offset,
            });
            let (topic, index) = (&partition.topic, partition.index);
            tracing::warn!("Kafka has lost the records of {topic}-{index} from offset {offset} on");
            partition.generation += 1;
            partition.tail = None;
            partition.demands.clear();
            table.cache.forget(log);
            self.spill.iter().for_each(|spill| spill.forget(log, true));
        }
        self.observer
            .get()
            .into_iter()
            .for_each(|observer| observer.truncated(log, offset));
    }

    /// Asks the leaders for the bounds of these logs, and returns what each has reported.
    pub async fn refresh(&self, logs: &[LogId]) -> BTreeMap<LogId, Result<ObservedBounds, Failure>> {
        let (asked, names): (Vec<_>, Vec<_>) = {
            let table = self.table();
            let found = logs
                .iter()
                .filter_map(|log| Some((*log, table.partitions.get(log)?)));
            found
                .map(|(log, one)| ((log, one.generation), (one.topic.to_string(), one.index)))
                .unzip()
        };
        let reported = topics::bounds(&self.cluster, &names).await;
        let (mut results, mut changed) = (BTreeMap::new(), Vec::new());
        {
            let mut table = self.table();
            for ((log, generation), name) in asked.into_iter().zip(&names) {
                let (Some(result), Some(partition)) = (reported.get(name), table.partitions.get_mut(&log))
                else {
                    continue;
                };
                if result
                    .as_ref()
                    .is_ok_and(|bounds| partition.generation == generation && partition.observe(*bounds))
                {
                    changed.push(log);
                }
                results.insert(log, result.clone());
            }
        }
        self.tell(&changed);
        results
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
        let request = fetch_request([sent].iter(), false);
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
        self.take(&BTreeMap::from([(sent.key, sent)]), response).await;
        match error_code(code) {
            ErrorCode::OffsetOutOfRange => Ok(()),
            _ => Failure::check(code),
        }
    }
}
