//! A member of share group `g` that reads `t-0`.

use std::net::SocketAddr;

use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::msg::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Uuid;
use bytes::Bytes;

use crate::common::*;

pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;

const RECORD_LIMIT: i8 = 1;

/// First offset, last offset and types.
pub(crate) type Range<'a> = (i64, i64, &'a [i8]);

pub(crate) struct Consumer {
    pub(crate) client: Client,
    pub(crate) epoch: i32,
    id: String,
    topic_id: Uuid,
}

pub(crate) fn heartbeat(member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    let subscribed_topic_names = (member_epoch == 0).then(|| vec!["t".to_owned()]);
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names,
    }
}

/// Changes a setting of the group, and returns the error code.
pub(crate) async fn configure(client: &mut Client, name: &str, value: &str) -> i16 {
    client
        .call(1, &request::set_config(32, "g", name, value))
        .await
        .responses[0]
        .error_code
}

/// Builds a batch with one record for each letter, which is its key and its value.
pub(crate) fn keyed(keys: &str) -> Bytes {
    let mut builder = BatchBuilder::new();
    for key in keys.as_bytes().chunks(1) {
        builder.append(-1, Some(key), Some(key), &[]);
    }
    builder.finish().unwrap()
}

/// Writes numbered records to `t-0` in a new transaction, and returns the request that aborts it.
pub(crate) async fn transact(client: &mut Client, numbers: std::ops::Range<i64>) -> EndTxnRequest {
    let init = InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let InitProducerIdResponse {
        producer_id,
        producer_epoch,
        ..
    } = client.call(4, &init).await;
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x".into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
            name: "t".into(),
            partitions: vec![0],
        }],
        ..Default::default()
    };
    client.call(3, &add).await;
    let mut builder = BatchBuilder::new();
    builder
        .producer(producer_id, producer_epoch, 0)
        .transactional(true);
    for number in numbers {
        builder.append(-1, None, Some(number.to_string().as_bytes()), &[]);
    }
    let request = ProduceRequest {
        transactional_id: Some("x".into()),
        ..produce("t", 0, -1, builder.finish().unwrap())
    };
    client.call(9, &request).await;
    EndTxnRequest {
        transactional_id: "x".into(),
        producer_id,
        producer_epoch,
        committed: false,
    }
}

/// Returns the start offset and the lag.
pub(crate) async fn position(client: &mut Client) -> Option<(i64, i64)> {
    let groups = vec![
        describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup {
            group_id: "g".into(),
            topics: None,
        },
    ];
    let response = client.call(1, &DescribeShareGroupOffsetsRequest { groups }).await;
    let partition = &response.groups[0].topics.first()?.partitions[0];
    Some((partition.start_offset, partition.lag))
}

impl Consumer {
    pub(crate) async fn join(address: SocketAddr, id: &str) -> Self {
        Self::join_on(Client::connect(address).await, id).await
    }

    pub(crate) async fn join_on(mut client: Client, id: &str) -> Self {
        let joined = client.call(1, &heartbeat(id, 0)).await;
        assert_eq!(joined.error_message, None);
        Self {
            client,
            epoch: 0,
            id: id.into(),
            topic_id: joined.assignment.unwrap().topic_partitions[0].topic_id,
        }
    }

    pub(crate) async fn call(
        &mut self,
        ranges: &[Range<'_>],
        change: impl FnOnce(&mut ShareFetchRequest),
    ) -> ShareFetchResponse {
        let batches = ranges
            .iter()
            .map(|&(first_offset, last_offset, types)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types.into(),
            });
        let mut request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            share_acquire_mode: RECORD_LIMIT,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![FetchPartition {
                    partition_index: 0,
                    acknowledgement_batches: batches.collect(),
                }],
            }],
            ..Default::default()
        };
        change(&mut request);
        self.epoch += 1;
        self.client.call(2, &request).await
    }

    /// Returns the offset and delivery count of each acquired record.
    pub(crate) async fn poll(&mut self, max_records: i32, max_wait_ms: i32) -> Vec<(i64, i16)> {
        let response = self
            .call(&[], |request| {
                (request.max_records, request.max_wait_ms) = (max_records, max_wait_ms);
            })
            .await;
        let ranges = response.responses[0].partitions[0].acquired_records.iter();
        ranges
            .flat_map(|range| {
                (range.first_offset..=range.last_offset).map(|offset| (offset, range.delivery_count))
            })
            .collect()
    }

    /// Waits for records.
    pub(crate) async fn take(&mut self, max_records: i32) -> Vec<(i64, i16)> {
        soon(async {
            loop {
                let records = self.poll(max_records, 500).await;
                if !records.is_empty() {
                    return records;
                }
            }
        })
        .await
    }

    pub(crate) async fn acknowledge(&mut self, ranges: &[Range<'_>]) -> i16 {
        self.call(ranges, |_| {}).await.responses[0].partitions[0].acknowledge_error_code
    }

    pub(crate) async fn leave(mut self) {
        self.epoch = -1;
        self.call(&[], |_| {}).await;
        assert_eq!(self.client.call(1, &heartbeat(&self.id, -1)).await.error_code, 0);
    }
}
