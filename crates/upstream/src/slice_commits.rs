//! Finds slice offsets among the committed offsets in Kafka.
//!
//! No node writes one. But Kafka stores it for a member whose address begins to lead to Kafka while it runs. The partition's
//! next owner finds it out of range, and applies its `auto.offset.reset`.

use std::fmt;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::InheritedOffsets;
use anabranch_wire::msg::ListGroupsRequest;
use serde::Serialize;

use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::{Failure, placeholder};

/// A slice offset that Kafka has as a group's committed offset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SliceCommit {
    /// The group's id.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset as Kafka has it.
    pub offset: i64,
}

impl SliceCommit {
    /// What an operator does about one.
    pub const REMEDY: &str = "stop the group's consumers and all nodes, and run `anabranch group release GROUP --upstream HOST:PORT --rewind`";

    /// Returns `None` unless a committed offset is a slice offset. The largest number is how some tools say "the end".
    pub fn of(group: &str, topic: &str, partition: i32, offset: i64) -> Option<Self> {
        (SliceOffset::has_slice(offset) && offset < i64::MAX).then(|| Self {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition,
            offset,
        })
    }

    pub(crate) fn among(group: &str, offsets: &InheritedOffsets) -> Vec<Self> {
        Vec::from_iter(offsets.iter().flat_map(|(topic, partitions)| {
            partitions
                .values()
                .filter_map(move |one| Self::of(group, topic, one.partition, one.offset))
        }))
    }
}

impl fmt::Display for SliceCommit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "group {:?} has the slice offset {} in Kafka for {}-{}, so a consumer with auto.offset.reset=latest skips the backlog",
            self.group,
            self.offset,
            self.topic.escape_debug(),
            self.partition
        )
    }
}

/// Adds the slice offsets of all consumer groups that the brokers of the last Metadata response list to `found`.
///
/// # Errors
/// The first [`Failure`]. The other brokers and groups were searched.
pub async fn search(cluster: &Cluster, found: &mut Vec<SliceCommit>) -> Result<(), Failure> {
    let mut result = Ok(());
    for broker in cluster.brokers() {
        result = result.and(search_broker(cluster, broker, found).await);
    }
    result
}

async fn search_broker(cluster: &Cluster, broker: i32, found: &mut Vec<SliceCommit>) -> Result<(), Failure> {
    use anabranch_wire::ErrorCode::{GroupAuthorizationFailed, GroupIdNotFound};
    let request = ListGroupsRequest::default();
    let listed = cluster
        .call(Target::Broker(broker), 0..=4, &request, TIMEOUT)
        .await?;
    let mut result = Failure::check(listed.error_code);
    for group in listed.groups {
        if !matches!(group.protocol_type.as_str(), "consumer" | "") {
            continue;
        }
        match placeholder::committed(cluster, &group.group_id, None, false).await {
            Ok(offsets) => found.extend(SliceCommit::among(&group.group_id, &offsets)),
            // No node can have served such a group.
            Err(Failure::Rejected(GroupAuthorizationFailed | GroupIdNotFound)) => {}
            Err(failure) => result = result.and(Err(failure)),
        }
    }
    result
}
