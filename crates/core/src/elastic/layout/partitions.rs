//! The partitions that a group reads, their boundaries, and their lags.

use std::collections::BTreeSet;

use crate::cursor::Divided;
use crate::elastic::ownership::Ownership;
use crate::elastic::steering::{ReadPosition, Steering};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::ordering::{Deferral, RecordsLeft};

/// Returns the topics that a group's members read, or those of its commits while it has none.
pub(in crate::elastic) fn topics_read(group: GroupView<'_>, topics: &dyn Topics) -> BTreeSet<TopicId> {
    let names = group.members().flat_map(|state| &state.member.topics);
    let mut read = BTreeSet::from_iter(names.filter_map(|name| Some(topics.by_name(name)?.id)));
    // Each partition that a pattern matches is shared or in a target assignment.
    read.extend(group.members().flat_map(|state| state.target.keys()));
    let shared = group.consumer().into_iter().flat_map(|it| it.shared.keys());
    let empty = group.state.filter(|_| group.members().next().is_none());
    let committed = empty.into_iter().flat_map(|state| state.cursors.keys());
    read.extend(shared.chain(committed).map(|tp| tp.0));
    let letters = topics.dead_letter_topic(group.id);
    read.retain(|id| topics.by_id(*id).is_some_and(|it| Some(it.name) != letters));
    read
}

/// Iterates over all partitions of some topics.
pub(in crate::elastic) fn partitions_of(
    topics: &dyn Topics,
    ids: BTreeSet<TopicId>,
) -> impl Iterator<Item = TopicPartition> {
    let found = ids.into_iter().filter_map(|id| topics.by_id(id));
    found.flat_map(|topic| (0..topic.partitions).map(move |partition| (topic.id, partition)))
}

/// Returns the partitions with a boundary that a group reads. The boundary of another topic rests until a member
/// subscribes to it again, and loses its keepers when the deferral ends.
pub(crate) fn boundaries(group: GroupView<'_>) -> Vec<TopicPartition> {
    let is_unassigned = || group.members().next().is_none() || group.brakes().is_suspended;
    let is_read = |tp: &TopicPartition| {
        group.sharers(*tp).is_some()
            || is_unassigned()
            || group.members().any(|state| state.target.contains_key(&tp.0))
    };
    let splits = group.split_cursors();
    let found = splits.filter_map(|(tp, split)| split.deferral().map(|_| tp));
    found.filter(is_read).collect()
}

pub(in crate::elastic) fn deferral_of(group: GroupView<'_>, tp: TopicPartition) -> Option<&Deferral> {
    group.split_cursor(tp)?.deferral()
}

/// Returns the number of keepers in these cursors. The highest counts, since a partition can be left from an
/// earlier deferral, and a crash can cut a change short. A partition with none is read in the order of its keys.
pub(crate) fn stored_keepers(group: GroupView<'_>, boundaries: &[TopicPartition]) -> u16 {
    let each = boundaries.iter().filter_map(|tp| deferral_of(group, *tp));
    let highest = each.map(Deferral::keepers).max().unwrap_or(0);
    u16::try_from(highest).unwrap_or(u16::MAX)
}

/// Gives the lags of a group's partitions. In one without a boundary all records count as new.
#[derive(Clone, Copy)]
pub(crate) struct Lags<'a> {
    pub(crate) group: GroupView<'a>,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) ownership: &'a Ownership,
    pub(crate) steering: &'a Steering,
}

impl Lags<'_> {
    pub(in crate::elastic) fn position(self, tp: TopicPartition) -> ReadPosition {
        self.steering.position(self.group, self.ownership, tp)
    }

    /// Returns the lags for operators, as of the latest counts.
    pub(crate) fn counted(self, tp: TopicPartition) -> RecordsLeft {
        self.by(tp, Ownership::counted_lag)
    }

    pub(super) fn by(
        self,
        tp: TopicPartition,
        of_split: fn(&Ownership, GroupView<'_>, &dyn Topics, TopicPartition) -> RecordsLeft,
    ) -> RecordsLeft {
        let left = || of_split(self.ownership, self.group, self.topics, tp);
        let new = match self.group.split_cursor(tp).map(Divided::deferral) {
            Some(Some(_)) => return left(),
            Some(None) => left().total(),
            None => self.position(tp).records(self.topics, tp),
        };
        RecordsLeft { backlog: 0, new }
    }
}
