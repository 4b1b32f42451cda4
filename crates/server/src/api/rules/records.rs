//! The rules of the APIs that read and write records.

use anabranch_core::security::Operation::{Delete, Describe, Read, Write};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchIter;
use anabranch_wire::msg::delete_records::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use anabranch_wire::msg::describe_producers::{PartitionResponse, TopicResponse};
use anabranch_wire::msg::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use anabranch_wire::msg::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderTopicResult};
use anabranch_wire::msg::produce::{PartitionProduceResponse, TopicProduceData, TopicProduceResponse};
use anabranch_wire::msg::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::{Judge, Rule, Verdict, remove};
use crate::net::connection::Close;

/// Returns the producer ids of the batches that say that they are transactional, whatever the request says.
fn transactional_producers(topics: &[TopicProduceData]) -> Vec<i64> {
    let partitions = topics.iter().flat_map(|topic| &topic.partition_data);
    let header = |records: &anabranch_wire::prim::Records| {
        // The handler rejects a partition with more than one batch.
        let (_, header) = BatchIter::new(&records.clone().into_bytes()).next()?.ok()?;
        header.is_transactional().then_some(header.producer_id)
    };
    partitions
        .filter_map(|one| header(one.records.as_ref()?))
        .collect()
}

impl Rule for ProduceRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let producers = transactional_producers(&self.topic_data);
        let is_own = |id: &str| judge.access.transaction(Write, id);
        let is_foreign = !producers.is_empty() && !self.transactional_id.as_deref().is_some_and(is_own);
        let denied = remove(
            &mut self.topic_data,
            |topic| match is_foreign {
                true => Some(judge.transaction_error()),
                false => judge.deny_topic(Write, judge.version >= 13, &topic.name, topic.topic_id),
            },
            |topic, error_code| TopicProduceResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses: Vec::from_iter(topic.partition_data.iter().map(|one| {
                    PartitionProduceResponse {
                        index: one.index,
                        error_code,
                        base_offset: -1,
                        ..Default::default()
                    }
                })),
            },
        );
        if self.acks == 0 && !denied.is_empty() {
            return Verdict::Close(Close::Refused(ErrorCode::TopicAuthorizationFailed));
        }
        Verdict::append(denied, |response| &mut response.responses)
    }
}

/// Judged at each look, by [`anabranch_engine::rights::Denied`]: a fetch session names partitions that the request does not.
impl Rule for FetchRequest {
    fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::Allow
    }
}

impl Rule for ListOffsetsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Describe, &topic.name),
            |topic, error_code| ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| ListOffsetsPartitionResponse {
                    partition_index: one.partition_index,
                    error_code,
                    ..Default::default()
                })),
            },
        );
        Verdict::append(denied, |response| &mut response.topics)
    }
}

impl Rule for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Describe, &topic.topic),
            |topic, error_code| OffsetForLeaderTopicResult {
                topic: topic.topic.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| EpochEndOffset {
                    partition: one.partition,
                    error_code,
                    ..Default::default()
                })),
            },
        );
        Verdict::append(denied, |response| &mut response.topics)
    }
}

impl Rule for DeleteRecordsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Delete, &topic.name),
            |topic, error_code| DeleteRecordsTopicResult {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| DeleteRecordsPartitionResult {
                    partition_index: one.partition_index,
                    low_watermark: -1,
                    error_code,
                })),
            },
        );
        Verdict::append(denied, |response| &mut response.topics)
    }
}

impl Rule for DescribeProducersRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Read, &topic.name),
            |topic, error_code| TopicResponse {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partition_indexes.iter().map(|index| PartitionResponse {
                    partition_index: *index,
                    error_code,
                    ..Default::default()
                })),
            },
        );
        Verdict::append(denied, |response| &mut response.topics)
    }
}
