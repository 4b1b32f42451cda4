//! Where members started in partitions without a committed offset. That is only shown to operators, and decides nothing.

use super::Steering;
use crate::elastic::delivery::PartitionRequest;
use crate::group::model::TopicPartition;
use crate::group::state::Member;
use crate::ids::Offset;

impl Steering {
    /// Returns the Fetch with which a member started, if all connections that may be its own started at that offset.
    pub(crate) fn first_fetch(&self, member: &Member, tp: TopicPartition) -> Option<PartitionRequest> {
        let fetchers = self
            .readers
            .like(member, tp)
            .filter(|(_, watched)| watched.fetch.is_some());
        let starts: Option<Vec<_>> = fetchers.map(|(_, watched)| watched.first_fetch).collect();
        let starts = starts?;
        let latest = *starts.iter().max_by_key(|start| start.arrived_ms)?;
        starts
            .iter()
            .all(|start| start.offset == latest.offset)
            .then_some(latest)
    }

    /// Returns when a connection that may be a member's last fetched a partition, in monotonic milliseconds.
    pub(crate) fn last_fetch_ms(&self, member: &Member, tp: TopicPartition) -> Option<u64> {
        let fetches = self
            .readers
            .like(member, tp)
            .filter_map(|(_, watched)| watched.fetch);
        fetches.map(|(request, _)| request.arrived_ms).max()
    }

    /// Returns the offset of a member's latest Fetch, if it has looked that up as the end. It then wants no earlier record.
    pub(crate) fn fetched_end(&self, member: &Member, tp: TopicPartition) -> Option<Offset> {
        let ends = self.readers.like(member, tp).filter_map(|(_, watched)| {
            let (request, _) = watched.fetch?;
            watched.is_end(request.offset).then_some(request.offset)
        });
        ends.max()
    }
}
