//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::ids::Lsn;
use anabranch_core::meta::State;
use anabranch_core::node::Node;
use anabranch_wire::msg::alter_share_group_offsets::*;
use anabranch_wire::msg::delete_share_group_offsets::*;
use anabranch_wire::msg::describe_share_group_offsets::*;
use anabranch_wire::prim::Uuid;

use super::error_of;
use crate::api::dispatch::Call;
use crate::api::{check_names, check_partitions};
use crate::net::connection::{Close, Pending};

fn id_of(state: &State, topic: &str) -> Uuid {
    state
        .topic_by_name(topic)
        .map(|topic| topic.id.0)
        .unwrap_or_default()
}

pub(crate) fn describe(call: Call<'_>, request: DescribeShareGroupOffsetsRequest) -> Result<Pending, Close> {
    check_names(request.groups.len())?;
    let topics = request
        .groups
        .iter()
        .flat_map(|group| group.topics.iter().flatten());
    check_partitions(topics.map(|topic| topic.partitions.len()))?;
    let (mut response, mut after, mut seen) = (
        DescribeShareGroupOffsetsResponse::default(),
        Lsn(0),
        BTreeSet::new(),
    );
    for group in request
        .groups
        .into_iter()
        .filter(|group| seen.insert(group.group_id.clone()))
    {
        let core = call.broker.lock();
        after = core.node().state_lsn();
        response.groups.push(describe_group(core.node(), group));
    }
    call.after(&response, after)
}

/// A group or partition without a position has the offset -1, and no error.
fn describe_group(
    node: &Node,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let (id, mut wanted) = (group.group_id, BTreeMap::<&str, BTreeSet<i32>>::new());
    for topic in group.topics.iter().flatten() {
        wanted
            .entry(&topic.topic_name)
            .or_default()
            .extend(&topic.partitions);
    }
    if let (None, Ok(found)) = (&group.topics, node.shares().find(&id)) {
        for (topic, index) in found
            .positions()
            .filter_map(|(key, _)| Some((node.topic_by_id(key.0)?, key.1)))
        {
            wanted.entry(&topic.name).or_default().insert(index);
        }
    }
    let settings = node.share_settings(&id);
    let partition = |name: &str, partition_index| {
        let log = node
            .topic_by_name(name)
            .and_then(|topic| node.log(topic.log(partition_index)?));
        let view = log.and_then(|log| node.shares().view(&id, &settings, log));
        let (start_offset, lag) = view.map_or((-1, -1), |view| (view.start, view.lag as i64));
        DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            start_offset,
            lag,
            leader_epoch: log.map_or(-1, anabranch_core::log::Log::leader_epoch),
            ..Default::default()
        }
    };
    let topics = wanted
        .into_iter()
        .map(|(name, indexes)| DescribeShareGroupOffsetsResponseTopic {
            topic_name: name.to_owned(),
            topic_id: id_of(node.state(), name),
            partitions: indexes.into_iter().map(|index| partition(name, index)).collect(),
        });
    DescribeShareGroupOffsetsResponseGroup {
        topics: topics.collect(),
        group_id: id,
        ..Default::default()
    }
}

pub(crate) fn alter(call: Call<'_>, request: AlterShareGroupOffsetsRequest) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let (id, mut response) = (&request.group_id, AlterShareGroupOffsetsResponse::default());
    let (result, after) = call.broker.share(|shares| {
        shares.prepare_reset(id)?;
        for topic in request.topics {
            let partitions = Vec::from_iter(topic.partitions.iter().map(|one| {
                let result = shares.reset(id, &topic.topic_name, one.partition_index, one.start_offset);
                let (error_code, error_message) = error_of(call.broker, result.err());
                AlterShareGroupOffsetsResponsePartition {
                    partition_index: one.partition_index,
                    error_code,
                    error_message,
                }
            }));
            response.responses.push(AlterShareGroupOffsetsResponseTopic {
                topic_id: id_of(shares.state(), &topic.topic_name),
                topic_name: topic.topic_name,
                partitions,
            });
        }
        Ok(())
    });
    (response.error_code, response.error_message) = error_of(call.broker, result.err());
    call.after(&response, after)
}

pub(crate) fn delete(call: Call<'_>, request: DeleteShareGroupOffsetsRequest) -> Result<Pending, Close> {
    check_names(request.topics.len())?;
    let (id, mut response) = (&request.group_id, DeleteShareGroupOffsetsResponse::default());
    let (result, after) = call.broker.share(|shares| {
        shares.check_empty(id)?;
        for DeleteShareGroupOffsetsRequestTopic { topic_name } in request.topics {
            let (error_code, error_message) =
                error_of(call.broker, shares.remove_topic(id, &topic_name).err());
            response.responses.push(DeleteShareGroupOffsetsResponseTopic {
                topic_id: id_of(shares.state(), &topic_name),
                topic_name,
                error_code,
                error_message,
            });
        }
        Ok(())
    });
    (response.error_code, response.error_message) = error_of(call.broker, result.err());
    call.after(&response, after)
}
