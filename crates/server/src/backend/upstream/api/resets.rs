//! Brings a suspended group and the topics of its members to one node before a tool resets it.
//!
//! The members may fetch as soon as the suspension ends, and only the group's node can follow their replay.

use std::sync::Arc;

use anabranch_core::node::Node;
use anabranch_upstream::shard::spread;
use anabranch_wire::msg::OffsetCommitRequest;

use super::{Handled, Shard, offsets};
use crate::api::dispatch::Call;

/// Handles OffsetCommit. If the group moves for its reset, the tool gets an error that makes it ask the next node.
pub(super) fn commit(shard: Arc<Shard>, call: Call<'_>, request: OffsetCommitRequest) -> Handled {
    let is_of_tool = request.generation_id_or_member_epoch < 0 && request.member_id.is_empty();
    let topics = is_of_tool.then(|| {
        call.broker
            .with(|core| topics_to_gather(core.node(), &request.group_id))
    });
    let Some(topics) = topics.flatten() else {
        return offsets::commit(shard, call, request);
    };
    call.prepare(|mut call| async move {
        match spread::admit(&shard, &request.group_id, &topics, true).await {
            Ok(()) => offsets::commit(shard, call.call(), request),
            Err(refused) => {
                let broker = Arc::clone(&call.broker);
                call.now(&offsets::rejected_commit(request, || broker.code(refused.code())))
            }
        }
    })
}

/// Returns the topics of a suspended group whose members have stopped; `None` for any other group.
fn topics_to_gather(node: &Node, group: &str) -> Option<Vec<String>> {
    let groups = node.groups();
    (groups.has_members(group) && groups.has_stopped(group))
        .then(|| node.topics_read_by(group).into_iter().collect())
}
