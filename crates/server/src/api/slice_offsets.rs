//! Replaces slice offsets in the requests of tools by log offsets. One that would lose records stays, and is rejected later.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Effects;
use anabranch_wire::msg::{DeleteRecordsRequest, OffsetCommitRequest};

use crate::broker::Broker;

pub(crate) fn in_deletion(broker: &Broker, mut request: DeleteRecordsRequest) -> DeleteRecordsRequest {
    for topic in &mut request.topics {
        for one in topic
            .partitions
            .iter_mut()
            .filter(|one| one.offset >= SliceOffset::OFFSET_END)
        {
            let (target, _) = broker.group_read(|groups, topics| {
                groups.deletion_target((topics.by_name(&topic.name)?.id, one.partition_index), one.offset)
            });
            one.offset = target.unwrap_or(one.offset);
        }
    }
    request
}

/// Translates a commit that goes to Kafka, as the coordinator does with one that it stores.
pub(crate) fn in_commit(broker: &Broker, mut request: OffsetCommitRequest) -> OffsetCommitRequest {
    for topic in &mut request.topics {
        for one in &mut topic.partitions {
            let sent = one.committed_offset;
            (one.committed_offset, _) =
                broker.group(|groups, topics, now| match topics.by_name(&topic.name) {
                    Some(found) => groups.offset_of_tool(
                        now,
                        topics,
                        &request.group_id,
                        (found.id, one.partition_index),
                        sent,
                    ),
                    None => (sent, Effects::default()),
                });
        }
    }
    request
}
