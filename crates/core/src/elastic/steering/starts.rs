//! Where a group stands in a partition, also without a committed offset.
//!
//! Such a partition is not empty: its owner reads from where `auto.offset.reset` leads, and no request names that policy.
//! [`Steering::position`] is the one source of this for a deferral, the planner, the gate and the console. It goes by any
//! connection that looks like a member's, so no offset is stored from it.

use super::readers::Watched;
use super::{Steering, owners_in_other_groups};
use crate::elastic::clients::Clients;
use crate::elastic::delivery::PartitionRequest;
use crate::elastic::ownership::Ownership;
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Member;
use crate::ids::Offset;

/// Where a group stands in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPosition {
    /// The lowest offset that it has yet to commit.
    Committed(Offset),
    /// It has no commit, and a member began to read here.
    Started(Offset),
    /// It has no commit here, and any record of the log may be unprocessed.
    Unknown {
        /// A member has got as far as this, if one has fetched the partition. It will fetch no earlier record.
        reached: Option<Offset>,
    },
}

impl ReadPosition {
    /// Counts the records from the position on. If it is unknown, these are the records that a member may yet fetch.
    pub(crate) fn records(self, topics: &dyn Topics, tp: TopicPartition) -> u64 {
        let from = match self {
            Self::Committed(offset) | Self::Started(offset) => Some(offset),
            Self::Unknown { reached } => reached,
        };
        let log_start = topics.log_start(tp.0, tp.1);
        topics.records_from(tp.0, tp.1, from.map_or(log_start, |from| from.max(log_start)))
    }

    /// Counts the records that may be unprocessed.
    pub(crate) fn records_max(self, topics: &dyn Topics, tp: TopicPartition) -> u64 {
        match self {
            Self::Committed(_) | Self::Started(_) => self.records(topics, tp),
            Self::Unknown { .. } => Self::Unknown { reached: None }.records(topics, tp),
        }
    }
}

impl Steering {
    /// Returns where a group stands in a partition. Until its owner has fetched it, what a former one did counts.
    pub(crate) fn position(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        tp: TopicPartition,
    ) -> ReadPosition {
        if let Some(committed) = ownership
            .positions(group)
            .lowest(tp)
            .filter(|offset| *offset >= 0)
        {
            return ReadPosition::Committed(committed);
        }
        // Only this shows that a member has found no offset: at a node, Kafka may have one.
        let end_at_assignment = group
            .state
            .and_then(|state| state.starts.offsets.get(&tp).copied());
        let owners = group.owners(tp).into_iter().flatten();
        let owners = owners.filter_map(|id| group.member(id));
        let mut members = owners.chain(group.members());
        let found = members.find_map(|state| self.position_of(&state.member, tp, end_at_assignment));
        found.unwrap_or(ReadPosition::Unknown { reached: None })
    }

    /// Returns what a member's fetches show of a partition without a commit; `None` if it has made none.
    fn position_of(
        &self,
        member: &Member,
        tp: TopicPartition,
        end_at_assignment: Option<Offset>,
    ) -> Option<ReadPosition> {
        let fetches = self
            .readers
            .like(member, tp)
            .filter_map(|(_, watched)| watched.fetch);
        let of_log = fetches.filter(|(request, log_end)| request.offset <= *log_end);
        let latest = of_log.max_by_key(|(request, _)| request.arrived_ms)?.0.offset;
        let not_before = self.fetched_end(member, tp).unwrap_or(Offset::MIN);
        let first = end_at_assignment.and_then(|_| self.first_fetch(member, tp));
        Some(match first {
            Some(first) => ReadPosition::Started(first.offset.max(not_before)),
            None => ReadPosition::Unknown {
                reached: Some(
                    end_at_assignment
                        .map_or(latest, |end| end.min(latest))
                        .max(not_before),
                ),
            },
        })
    }

    /// Returns where a group has begun a partition without a commit, if a connection shows that which is a member's for certain.
    pub(crate) fn certain_start(
        &self,
        group: GroupView<'_>,
        clients: &Clients,
        tp: TopicPartition,
    ) -> Option<Offset> {
        let own = group
            .members()
            .flat_map(|state| self.readers.of_member(clients, group.id, &state.member, tp));
        let starts = own.filter_map(|watched| {
            let first = watched.first_fetch?.offset;
            let latest = watched.fetch?.0.offset;
            Some(if watched.is_end(latest) {
                first.max(latest)
            } else {
                first
            })
        });
        starts.min()
    }

    /// Returns a log offset below which the owner of an unsplit partition has fetched all that it wants.
    ///
    /// Without a certain connection, that is the lowest of all that may be its own. It is unknown if one of those may be the
    /// owner's in another group.
    pub(crate) fn fetched_below(
        &self,
        group: GroupView<'_>,
        clients: &Clients,
        owner: &Member,
        tp: TopicPartition,
    ) -> Option<Offset> {
        let offset = |watched: &Watched| Some(watched.fetch?.0.offset);
        let own = self.readers.of_member(clients, group.id, owner, tp);
        own.filter_map(offset).min().or_else(|| {
            let is_shared = owners_in_other_groups(group, owner, tp) > 0;
            let alike = self.readers.like(owner, tp).filter(|_| !is_shared);
            alike.filter_map(|(_, watched)| offset(watched)).min()
        })
    }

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
    fn fetched_end(&self, member: &Member, tp: TopicPartition) -> Option<Offset> {
        let ends = self.readers.like(member, tp).filter_map(|(_, watched)| {
            let (request, _) = watched.fetch?;
            watched.is_end(request.offset).then_some(request.offset)
        });
        ends.max()
    }
}
