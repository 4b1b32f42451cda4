//! DescribeQuorum: this broker is the only voter, and its log is the metadata log.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_quorum::{
    DescribeQuorumRequestPartition, DescribeQuorumRequestTopic, Listener, Node, PartitionData, ReplicaState,
    TopicData,
};
use anabranch_wire::msg::{DescribeQuorumRequest, DescribeQuorumResponse};

use super::check_partitions;
use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};

/// Kafka's name of the metadata log, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// First version with the addresses of the voters.
const NODES: i16 = 2;

pub(crate) fn describe(call: Call<'_>, request: DescribeQuorumRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let partition = |topic: &str, one: &DescribeQuorumRequestPartition| match (topic, one.partition_index) {
        (METADATA_TOPIC, 0) => quorum(&call),
        (_, partition_index) => PartitionData {
            partition_index,
            error_code: call.code(ErrorCode::UnknownTopicOrPartition),
            ..Default::default()
        },
    };
    let topic = |topic: DescribeQuorumRequestTopic| TopicData {
        partitions: topic
            .partitions
            .iter()
            .map(|one| partition(&topic.topic_name, one))
            .collect(),
        topic_name: topic.topic_name,
    };
    let node = || Node {
        node_id: call.broker.node_id,
        listeners: vec![Listener {
            name: "PLAINTEXT".to_owned(),
            host: call.peer.advertised.host.clone(),
            port: call.peer.advertised.port,
        }],
    };
    call.now(&DescribeQuorumResponse {
        topics: request.topics.into_iter().map(topic).collect(),
        nodes: (call.version() >= NODES).then(node).into_iter().collect(),
        ..Default::default()
    })
}

fn quorum(call: &Call<'_>) -> PartitionData {
    let durable = call.broker.shared.durable.committed();
    let end = i64::try_from(durable.0).unwrap_or(i64::MAX);
    let now_ms = call.broker.clock.now().wall_ms;
    PartitionData {
        leader_id: call.broker.node_id,
        high_watermark: end,
        current_voters: vec![ReplicaState {
            replica_id: call.broker.node_id,
            log_end_offset: end,
            last_fetch_timestamp: now_ms,
            last_caught_up_timestamp: now_ms,
            ..Default::default()
        }],
        ..Default::default()
    }
}
