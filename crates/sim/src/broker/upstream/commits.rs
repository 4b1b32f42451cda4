//! The commits at an owner that wait for Kafka.

use anabranch_core::group::{Caller, OffsetCommit};
use anabranch_upstream::shard::{Shard, acknowledgement, group_lock, offsets};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::OffsetCommitRequest;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use tokio::sync::oneshot;

use super::instance::{Prepared, name_of};
use super::lock;
use super::node::Handle;
use super::spread::Stay;
use crate::broker::Slot;
use crate::message::{Answer, Request};
use crate::net::{CallId, Lane};

/// Takes back the response to the commit that the engine has just handled, if Kafka must have its offsets first.
pub(super) fn await_kafka(
    shard: &Shard<Handle>,
    (lane, call): (Lane, CallId),
    commit: &Request,
) -> Option<oneshot::Receiver<(Prepared, Stay)>> {
    let (answer, after) = match lock(&shard.host.process).lanes.get(&lane)?.back()? {
        (last, Slot::Ready(answer, after)) if *last == call => (Answer::clone(answer), *after),
        _ => return None,
    };
    let Answer::Committed(committed) = &answer else {
        return None;
    };
    let mirrored = acknowledgement::awaited(shard, commit.group()?, committed)?;
    lock(&shard.host.process).lanes.get_mut(&lane)?.pop_back();
    Some(shard.host.prepare(async move {
        let prepared = match mirrored.await {
            true => Prepared::Respond(answer, after),
            false => Prepared::InDoubt,
        };
        (prepared, Stay::default())
    }))
}

/// Handles a commit of the administrator or of a fenced member, which names one partition.
pub(super) async fn without_epoch(
    shard: &Shard<Handle>,
    caller: &Caller,
    request: &OffsetCommit,
) -> Result<Prepared, ErrorCode> {
    let entered = group_lock::enter(shard, &request.group_id).await?;
    if entered.is_held() {
        return Ok(Prepared::Pass(Some(entered)));
    }
    let topic = &request.topics[0].0;
    let one = &request.topics[0].1[0];
    let forwarded = OffsetCommitRequest {
        group_id: request.group_id.clone(),
        member_id: request.member_id.clone(),
        topics: vec![OffsetCommitRequestTopic {
            name: name_of(shard, topic).ok_or(ErrorCode::UnknownTopicId)?,
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: one.partition,
                committed_offset: one.offset,
                committed_metadata: one.metadata.clone(),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let committed: Result<_, Failure> = offsets::commit_without_epoch(shard, caller, 9..=9, forwarded).await;
    Ok(committed.map_or(Prepared::InDoubt, |(response, after)| {
        let error = error_code(response.topics[0].partitions[0].error_code);
        Prepared::Respond(
            Answer::Committed(vec![(topic.clone(), vec![(one.partition, error)])]),
            after,
        )
    }))
}
