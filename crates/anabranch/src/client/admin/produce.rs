//! Writes one record batch, for a command that must know exactly which of its records are stored.

use anabranch_client::Route;
use anabranch_wire::msg::ProduceRequest;
use anabranch_wire::msg::produce::{PartitionProduceData, TopicProduceData};
use anabranch_wire::prim::Records;

use super::{Admin, ApiError, TopicPartition};
use crate::failure::Outcome;

impl Admin {
    /// Sends a batch once, with `acks=all`, to the broker with the id `leader`. Returns the offset of its first record.
    pub(crate) fn produce(
        &self,
        leader: i32,
        at: &TopicPartition,
        batch: Records,
    ) -> Outcome<Result<i64, ApiError>> {
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: i32::try_from(self.target.timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: at.topic.clone(),
                partition_data: vec![PartitionProduceData {
                    index: at.partition,
                    records: Some(batch),
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        // A former leader may have stored the batch before it says that it leads no more, so no error code is retried.
        let response = self.call(Route::Node(leader), 7..=11, &request, |_| 0)?;
        Ok(response.and_then(|response| {
            let mut partitions = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partition_responses);
            let result = partitions.next().ok_or_else(ApiError::missing)?;
            ApiError::check(result.error_code, result.error_message.as_deref())?;
            Ok(result.base_offset)
        }))
    }
}
