//! Where members started in partitions without a committed offset. That is only shown to operators, and decides nothing.

use super::Steering;
use crate::elastic::delivery::PartitionRequest;
use crate::group::model::TopicPartition;
use crate::group::state::Member;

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
}
