//! Writes dead letters to Kafka. They get Kafka's time where that is known: Kafka rejects the time of a clock that is ahead,
//! and its retention deletes the letters of one that is behind too early.

use anabranch_core::Refused;
use anabranch_core::node::ACCEPTS_LETTERS;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchHeader, set_max_timestamp};
use anabranch_wire::msg::ProduceRequest;
use anabranch_wire::msg::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use bytes::Bytes;

use super::{Host, Shard, topics};
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::{Failure, directory};

/// The start of the accepted timestamps advances until a second attempt arrives, by less than this many milliseconds.
const RETRY_MARGIN_MS: i64 = 10_000;

/// Returns whether Kafka has [`ACCEPTS_LETTERS`], as from 4.4 on. It asks about the topics of the state, which the node may describe.
///
/// # Errors
/// Kafka does not respond.
pub async fn kafka_stores_letter_setting(shard: &Shard<impl Host>) -> Result<bool, Failure> {
    let settings = &shard.settings;
    let names = [
        settings.state_topic.clone(),
        directory::topic_name(&settings.deployment),
    ];
    let described = crate::topics::configs(&settings.cluster, &names, &[ACCEPTS_LETTERS]).await?;
    let mut found = described.values().flatten();
    Ok(found.any(|configs| configs.contains_key(ACCEPTS_LETTERS)))
}

/// Returns the partition of a dead-letter topic. Asks Kafka whether the topic accepts letters, unless the node stores that.
async fn partition(shard: &Shard<impl Host>, topic: &str, source_index: i32) -> Result<i32, Refused> {
    let by_node = shard.read(|node| node.dead_letter_partition(topic, source_index, None));
    let Err(refused) = by_node else { return by_node };
    let names = [topic.to_owned()];
    let described = crate::topics::configs(&shard.settings.cluster, &names, &[ACCEPTS_LETTERS]).await;
    match described.and_then(|mut all| all.remove(topic).transpose()) {
        Ok(configs) => {
            let in_kafka = configs.as_ref().and_then(|configs| configs.get(ACCEPTS_LETTERS));
            shard.read(|node| node.dead_letter_partition(topic, source_index, in_kafka))
        }
        Err(Failure::Rejected(ErrorCode::UnknownTopicOrPartition)) => Err(refused),
        Err(failure) => Err(Refused::new(
            failure.code_or(ErrorCode::RequestTimedOut),
            format!(
                "the node's account cannot read {ACCEPTS_LETTERS} of topic {topic} by DescribeConfigs: {failure}"
            ),
        )),
    }
}

/// Produces dead letters as the service account, with `acks=all`.
pub async fn write_letters(
    shard: &Shard<impl Host>,
    topic: &str,
    source_index: i32,
    mut batch: Bytes,
) -> Result<(), Refused> {
    let cluster = &shard.settings.cluster;
    let failed = |failure: Failure| {
        cluster.forget_leaders(topic);
        Refused::new(
            failure.code_or(ErrorCode::RequestTimedOut),
            format!("the node's account cannot write to topic {topic}: {failure}"),
        )
    };
    topics::adopt(shard, &topics::missing(shard, [topic]))
        .await
        .map_err(failed)?;
    let index = partition(shard, topic, source_index).await?;
    if let Some(kafka_ms) = cluster.shared.clock.now_ms(&cluster.runtime) {
        batch = dated(&batch, kafka_ms);
    }
    let mut result = produce(cluster, topic, index, batch.clone())
        .await
        .map_err(failed)?;
    if let Some(accepted_ms) = nearest_accepted(&result, &batch) {
        let batch = dated(&batch, accepted_ms);
        result = produce(cluster, topic, index, batch).await.map_err(failed)?;
    }
    Failure::check(result.error_code).map_err(failed)
}

async fn produce(
    cluster: &Cluster,
    topic: &str,
    index: i32,
    batch: Bytes,
) -> Result<PartitionProduceResponse, Failure> {
    let leader = cluster.leaders(&[(topic, index)]).await.swap_remove(0)?;
    let partition_data = vec![PartitionProduceData {
        index,
        records: Some(batch.into()),
    }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: topic.to_owned(),
            partition_data,
            ..Default::default()
        }],
    };
    let mut response = cluster
        .call(Target::Broker(leader), 3..=9, &request, 2 * TIMEOUT)
        .await?;
    let result = response
        .responses
        .pop()
        .and_then(|mut topic| topic.partition_responses.pop());
    result.ok_or(Failure::Rejected(ErrorCode::UnknownServerError))
}

/// Returns a batch whose records all have one timestamp with another.
fn dated(batch: &[u8], timestamp_ms: i64) -> Bytes {
    let mut bytes = batch.to_vec();
    if let Some((mut header, raw)) = BatchHeader::parse(batch).ok().zip(bytes.first_chunk_mut()) {
        header.base_timestamp = timestamp_ms;
        header.write_to(raw);
    }
    set_max_timestamp(&mut bytes, timestamp_ms);
    bytes.into()
}

/// Returns the timestamp nearest to that of a rejected batch in the range which the rejection names, as Apache Kafka's does.
fn nearest_accepted(result: &PartitionProduceResponse, batch: &[u8]) -> Option<i64> {
    if result.error_code != ErrorCode::InvalidTimestamp.code() {
        return None;
    }
    let message = result.record_errors.first()?.batch_index_error_message.as_ref()?;
    let (range, _) = message.split_once("within [")?.1.split_once(']')?;
    let (first, last) = range.split_once(", ")?;
    let first_ms: i64 = first.parse().ok()?;
    if BatchHeader::parse(batch).ok()?.max_timestamp < first_ms {
        first_ms.checked_add(RETRY_MARGIN_MS)
    } else {
        last.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::batch::BatchBuilder;
    use anabranch_wire::msg::produce::BatchIndexAndErrorMessage;

    use super::*;

    fn letters(timestamp_ms: i64) -> Bytes {
        let mut batch = BatchBuilder::new();
        batch.append(timestamp_ms, None, Some(b"first"), &[]);
        batch.append(timestamp_ms, None, Some(b"second"), &[]);
        batch.finish().unwrap()
    }

    #[test]
    fn a_batch_with_another_time_is_the_one_built_at_that_time() {
        assert_eq!(dated(&letters(9_000), 70), letters(70));
    }

    #[test]
    fn a_rejected_time_moves_into_the_range_that_kafka_names() {
        let range = "The timestamp should be within [100000, 300000]";
        for (message, sent_ms, expected) in [
            (range, 900_000, Some(300_000)),
            (range, 5, Some(110_000)),
            ("out of range", 900_000, None),
        ] {
            let result = PartitionProduceResponse {
                error_code: ErrorCode::InvalidTimestamp.code(),
                record_errors: vec![BatchIndexAndErrorMessage {
                    batch_index: 0,
                    batch_index_error_message: Some(message.to_owned()),
                }],
                ..Default::default()
            };
            assert_eq!(nearest_accepted(&result, &letters(sent_ms)), expected);
        }
    }
}
