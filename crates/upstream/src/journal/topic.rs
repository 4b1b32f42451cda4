//! Reads and writes one partition of a state topic.

use std::sync::Arc;

use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, BatchError, BatchHeader, BatchIter, DecompressLimits, records};
use anabranch_wire::msg::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use anabranch_wire::msg::fetch::{FetchPartition, FetchTopic};
use anabranch_wire::msg::produce::{PartitionProduceData, TopicProduceData};
use anabranch_wire::msg::{DeleteRecordsRequest, FetchRequest, ProduceRequest};
use anabranch_wire::prim::{Records, Request};
use bytes::Bytes;
use tokio::time::Instant;

use super::dating::NO_TIMESTAMP;
use super::{Error, Medium, StateTopic};
use crate::apis;
use crate::cluster::{Cluster, Shared, TIMEOUT, Target};
use crate::{Failure, topics};

/// Bytes that one read asks for, and the most that a batch may have decompressed.
const READ_BYTES: usize = 4 << 20;

/// The partition of one shard.
#[derive(Clone)]
pub struct Partition {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) topic: StateTopic,
    pub(crate) index: i32,
}

impl Partition {
    async fn call<R: Request>(
        &self,
        versions: std::ops::RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, Failure> {
        let leader = self
            .cluster
            .leaders(&[(&self.topic.name, self.index)])
            .await
            .pop();
        let leader = leader.unwrap_or(Err(Failure::Rejected(ErrorCode::LeaderNotAvailable)))?;
        self.cluster
            .call(Target::Broker(leader), versions, request, TIMEOUT)
            .await
    }

    fn check(&self, code: Option<i16>) -> Result<(), Failure> {
        // A throttled response has no partitions.
        let checked = Failure::check(code.unwrap_or(ErrorCode::RequestTimedOut.code()));
        checked.inspect_err(|_| self.cluster.forget_leaders(&self.topic.name))
    }

    /// Sends one record, and returns its offset.
    async fn produce(&self, value: &[u8], timestamp_ms: i64) -> Result<i64, Failure> {
        let mut batch = BatchBuilder::new();
        batch.append(timestamp_ms, None, Some(value), &[]);
        let batch = batch
            .finish()
            .map_err(|_| Failure::Rejected(ErrorCode::MessageTooLarge))?;
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT.as_millis() as i32 - 500,
            topic_data: vec![TopicProduceData {
                name: self.topic.name.clone(),
                topic_id: self.topic.id,
                partition_data: vec![PartitionProduceData {
                    index: self.index,
                    records: Some(Records::new(vec![batch])),
                }],
            }],
        };
        let sent_ms = self.cluster.runtime.wall_ms();
        let response = self.call(apis::PRODUCE, &request).await?;
        let result = response
            .responses
            .first()
            .and_then(|topic| topic.partition_responses.first());
        self.check(result.map(|result| result.error_code))?;
        let shared = &self.cluster.shared;
        shared
            .dating
            .note_stored((self.topic.id, self.index), timestamp_ms);
        if let Some(result) = result.filter(|result| result.log_append_time_ms > 0) {
            shared
                .clock
                .note(&self.cluster.runtime, sent_ms, result.log_append_time_ms);
        }
        Ok(result.map_or(-1, |result| result.base_offset))
    }

    /// Returns the batches from `offset` on, and waits up to `wait_ms` if there are none.
    async fn fetch(&self, offset: i64, wait_ms: i32) -> Result<Bytes, Failure> {
        let request = FetchRequest {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            topics: vec![FetchTopic {
                topic_id: self.topic.id,
                partitions: vec![FetchPartition {
                    partition: self.index,
                    fetch_offset: offset,
                    partition_max_bytes: READ_BYTES as i32,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut response = self.call(apis::FETCH, &request).await?;
        Failure::check(response.error_code)?;
        let data = response
            .responses
            .pop()
            .and_then(|mut topic| topic.partitions.pop());
        self.check(data.as_ref().map(|data| data.error_code))?;
        Ok(data
            .and_then(|data| data.records)
            .unwrap_or_default()
            .into_bytes())
    }

    /// Appends a record that all readers ignore, and returns its offset.
    pub(crate) async fn probe(&self) -> Result<i64, Failure> {
        self.append(&[]).await
    }

    /// Returns the timestamp of the record at `offset`, if Kafka has set it.
    pub(crate) async fn append_time_at(&self, offset: i64) -> Option<i64> {
        let header = BatchHeader::peek(&self.fetch(offset, 0).await.ok()?).ok()?;
        header.is_log_append_time().then_some(header.max_timestamp)
    }

    /// Deletes the records below `offset`.
    async fn delete_below(&self, offset: i64) -> Result<(), Failure> {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: self.topic.name.clone(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: self.index,
                    offset,
                }],
            }],
            timeout_ms: TIMEOUT.as_millis() as i32 - 500,
        };
        let response = self.call(apis::DELETE_RECORDS, &request).await?;
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        self.check(result.map(|result| result.error_code))
    }
}

impl Medium for Partition {
    type Instant = Instant;

    fn now(&self) -> Instant {
        self.cluster.runtime.now()
    }

    async fn sleep_until(&self, deadline: Instant) {
        self.cluster.runtime.wait_until(deadline).await;
    }

    async fn bounds(&self) -> Result<(i64, i64), Failure> {
        let found = topics::bounds(&self.cluster, &[(self.topic.name.clone(), self.index)])
            .await
            .pop_first();
        let found = found.map_or(
            Err(Failure::Rejected(ErrorCode::LeaderNotAvailable)),
            |(_, found)| found,
        )?;
        Ok((found.start, found.high_watermark))
    }

    async fn append(&self, value: &[u8]) -> Result<i64, Failure> {
        let Shared { attempts, dating, .. } = &*self.cluster.shared;
        let name = &self.topic.name;
        attempts.begin(name, self.index);
        let wall_ms = self.cluster.runtime.wall_ms();
        let [first_ms, second_ms] = dating.choose((self.topic.id, self.index), self.now(), wall_ms);
        let mut stored = self.produce(value, first_ms).await;
        if stored == Err(Failure::Rejected(ErrorCode::InvalidTimestamp)) {
            if first_ms != NO_TIMESTAMP && dating.note_rejected(self.now()) {
                tracing::warn!(
                    "Kafka rejects the time of this machine's clock, so records in {name} get no timestamp; correct the clock, \
                     which `anabranch doctor` compares with Kafka's"
                );
            }
            stored = self.produce(value, second_ms).await;
        }
        attempts.end(name, self.index, self.now(), stored.clone().err());
        stored
    }

    async fn read(&self, offset: i64, wait_ms: i32) -> Result<Vec<(i64, Vec<u8>)>, Error> {
        let bytes = self.fetch(offset, wait_ms).await?;
        let corrupt = |error: BatchError| {
            self.corrupt(&format!("a batch after offset {offset} cannot be read: {error}"))
        };
        let mut values = Vec::new();
        for found in BatchIter::new(&bytes) {
            let (at, header) = match found {
                Err(BatchError::Truncated { .. }) => break,
                found => found.map_err(corrupt)?,
            };
            let batch = &bytes[at..at + header.size()];
            if !crate::logs::has_valid_checksum(batch, &header) {
                return Err(self.corrupt(&format!(
                    "the batch at offset {} fails its checksum",
                    header.base_offset
                )));
            }
            let dating = &self.cluster.shared.dating;
            dating.note_stored((self.topic.id, self.index), header.max_timestamp);
            let set = records(batch, &DecompressLimits::of_size(READ_BYTES)).map_err(corrupt)?;
            for record in &set {
                let record = record.map_err(corrupt)?;
                values.push((set.offset_of(&record), record.value.unwrap_or_default().to_vec()));
            }
        }
        values.retain(|(at, _)| *at >= offset);
        Ok(values)
    }

    fn trim(&self, offset: i64) {
        let partition = self.clone();
        self.cluster.runtime.detach(async move {
            if let Err(failure) = partition.delete_below(offset).await {
                let name = &partition.topic.name;
                tracing::warn!(
                    "old records of {name} were not deleted, and stay until the next snapshot: {failure}"
                );
            }
        });
    }

    fn breaks(&self, rule: crate::kafka::Mutant) -> bool {
        self.cluster.runtime.breaks(rule)
    }

    fn corrupt(&self, why: &str) -> Error {
        Error::Unusable(format!(
            "the state in {}-{} cannot be used: {why}. If the topic is deleted, groups go on from their offsets in Kafka",
            self.topic.name, self.index
        ))
    }
}
