//! The one log directory: DescribeLogDirs reports the bytes of each partition, AlterReplicaLogDirs moves nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anabranch_core::ids::LogId;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use anabranch_wire::msg::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use anabranch_wire::msg::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
};

use super::Embedded;
use crate::api::check_partitions;
use crate::api::dispatch::Call;
use crate::broker::Core;
use crate::net::connection::{Close, Pending};

type Wanted = Vec<(String, Vec<(i32, LogId)>)>;

pub(crate) fn handle(
    broker: &Arc<Embedded>,
    call: &Call<'_>,
    request: DescribeLogDirsRequest,
) -> Result<Pending, Close> {
    check_partitions(
        request
            .topics
            .iter()
            .flatten()
            .map(|topic| topic.partitions.len()),
    )?;
    let wanted = call.broker.with(|core| wanted(core, request));
    let broker = Arc::clone(broker);
    // Sizes of many partitions, and of the file system: nothing to keep a connection's thread with.
    call.on_thread(move || answer(&broker, wanted))
}

/// The partitions that exist of those that are asked for, each once. Others are left out, as Kafka does.
fn wanted(core: &Core, request: DescribeLogDirsRequest) -> Wanted {
    let Some(topics) = request.topics else {
        let all = |topic: &anabranch_core::meta::Topic| (0..).zip(topic.logs.iter().copied()).collect();
        return core
            .node()
            .topics()
            .map(|topic| (topic.name.clone(), all(topic)))
            .collect();
    };
    let mut wanted: BTreeMap<String, BTreeMap<i32, LogId>> = BTreeMap::new();
    for asked in topics {
        let Some(topic) = core.node().topic_by_name(&asked.topic) else {
            continue;
        };
        let logs = asked
            .partitions
            .iter()
            .filter_map(|index| Some((*index, topic.log(*index)?)));
        wanted.entry(asked.topic.clone()).or_default().extend(logs);
    }
    wanted
        .into_iter()
        .map(|(name, logs)| (name, logs.into_iter().collect()))
        .collect()
}

fn answer(broker: &Embedded, wanted: Wanted) -> DescribeLogDirsResponse {
    let partition = |(partition_index, log): (i32, LogId)| DescribeLogDirsPartition {
        partition_index,
        partition_size: i64::try_from(broker.store.log_stats(log).bytes).unwrap_or(i64::MAX),
        ..Default::default()
    };
    let topic = |(name, logs): (String, Vec<(i32, LogId)>)| DescribeLogDirsTopic {
        name,
        partitions: logs.into_iter().map(partition).collect(),
    };
    let (total_bytes, usable_bytes) = broker.disk_space().unwrap_or((-1, -1));
    let result = DescribeLogDirsResult {
        log_dir: broker.data_dir.display().to_string(),
        topics: wanted.into_iter().map(topic).collect(),
        total_bytes,
        usable_bytes,
        ..Default::default()
    };
    DescribeLogDirsResponse {
        results: vec![result],
        ..Default::default()
    }
}

/// Reports success for a partition that is to be in the data directory, where it is, and Kafka's errors for others.
pub(crate) fn alter(call: Call<'_>, request: AlterReplicaLogDirsRequest) -> Result<Pending, Close> {
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
    check_partitions(topics.map(|topic| topic.partitions.len()))?;
    let mut errors: BTreeMap<&str, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in &request.dirs {
        let is_known = Path::new(&dir.path) == call.broker.data_dir;
        for asked in &dir.topics {
            let partitions = call.broker.with(|core| {
                let topic = core.node().topic_by_name(&asked.name);
                topic.map_or(0, anabranch_core::meta::Topic::partitions)
            });
            let error = |index: &i32| match (is_known, (0..partitions).contains(index)) {
                (false, _) => (*index, ErrorCode::LogDirNotFound),
                (true, false) => (*index, ErrorCode::ReplicaNotAvailable),
                (true, true) => (*index, ErrorCode::None),
            };
            errors
                .entry(&asked.name)
                .or_default()
                .extend(asked.partitions.iter().map(error));
        }
    }
    let partition = |(partition_index, error)| AlterReplicaLogDirPartitionResult {
        partition_index,
        error_code: call.code(error),
    };
    let topic = |(name, errors): (&str, BTreeMap<i32, ErrorCode>)| AlterReplicaLogDirTopicResult {
        topic_name: name.to_owned(),
        partitions: errors.into_iter().map(partition).collect(),
    };
    call.now(&AlterReplicaLogDirsResponse {
        results: errors.into_iter().map(topic).collect(),
        ..Default::default()
    })
}
