//! Replaces slice offsets in DeleteRecords by log offsets. One that would lose records stays, and is rejected later.

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::msg::DeleteRecordsRequest;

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
