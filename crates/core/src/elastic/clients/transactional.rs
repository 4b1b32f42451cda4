//! Signs that a group which commits offsets in transactions needs whole partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::Plain;
use crate::group::Topics;
use crate::group::assign::Assignor;
use crate::group::model::{GroupView, TopicPartition};

/// How the reason of each [`Obstacle`] begins. It is stored with a group's mark.
const PREFIX: &str = "the group commits offsets in transactions";

/// Why such a group is not split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Obstacle {
    /// An operator says so.
    Setting,
    /// Such topics are split without a revocation, so a transaction could hold records from before the split.
    CoPartitioned,
    /// Such applications often have one transactional id for each partition.
    Nameless,
    /// Members that share the partition would share the id, and fence each other.
    IdPerPartition,
}

impl Obstacle {
    /// Returns the sentence for the decision log.
    pub(in crate::elastic) fn reason(self) -> String {
        let rest = match self {
            Self::Setting => ", and its elastic.split.transactional is false",
            Self::CoPartitioned => {
                ", and reads topics that the range assignor co-partitions; another assignor allows splits"
            }
            Self::Nameless => " without naming a member; sending the consumer's group metadata allows splits",
            Self::IdPerPartition => {
                " under an id that is named after a partition, which members would share; if each member has its own, \
                 elastic.split.transactional=true allows splits"
            }
        };
        format!("{PREFIX}{rest}")
    }

    /// Finds what a TxnOffsetCommit shows. `member_id` is empty if it names no member.
    pub(in crate::elastic) fn of_request(
        (group, topics): (GroupView<'_>, &dyn Topics),
        (member_id, transactional_id): (&str, &str),
        offsets: &BTreeMap<TopicPartition, Plain>,
    ) -> Option<Self> {
        let is_named_after = |(topic, partition): &TopicPartition| {
            let topic = topics.by_id(*topic);
            topic.is_some_and(|topic| ends_in_partition(transactional_id, topic.name, *partition))
        };
        let is_per_partition =
            || topics.splits_transactional(group.id).is_none() && offsets.keys().any(is_named_after);
        transaction_obstacle(group, topics)
            .or_else(|| member_id.is_empty().then_some(Self::Nameless))
            .or_else(|| is_per_partition().then_some(Self::IdPerPartition))
    }
}

/// Finds what a group's settings and subscriptions show.
pub(super) fn transaction_obstacle(group: GroupView<'_>, topics: &dyn Topics) -> Option<Obstacle> {
    if topics.splits_transactional(group.id) == Some(false) {
        return Some(Obstacle::Setting);
    }
    let shared = group.consumer()?.shared.keys().map(|(topic, _)| topic);
    let assigned = group.members().flat_map(|state| state.target.keys());
    let subscribed: BTreeSet<_> = assigned.chain(shared).collect();
    let mut counts = BTreeSet::new();
    let mut subscribed = subscribed.into_iter().filter_map(|id| topics.by_id(*id));
    let has_equal_counts = subscribed.any(|topic| !counts.insert(topic.partitions));
    (has_equal_counts && group.assignor() == Assignor::Range).then_some(Obstacle::CoPartitioned)
}

/// Returns whether an id ends like `orders.3` or `orders-3`, as those of older frameworks do.
fn ends_in_partition(id: &str, topic: &str, partition: i32) -> bool {
    let rest = id.strip_suffix(&partition.to_string());
    let rest = rest.and_then(|rest| rest.strip_suffix(|c: char| !c.is_alphanumeric()));
    rest.is_some_and(|rest| rest.ends_with(topic))
}

impl<'a> GroupView<'a> {
    /// Returns the reason of the group's mark if that is an [`Obstacle`].
    pub(in crate::elastic) fn transactional_mark(self) -> Option<&'a str> {
        self.never_split().filter(|reason| reason.starts_with(PREFIX))
    }

    /// Returns the reason of a mark that ends splits at their lowest position. If transactions have committed in
    /// slices, that would repeat their output, so the planner merges them instead where the members can read slices.
    pub(in crate::elastic) fn must_end_splits(self) -> Option<&'a str> {
        let merges = self.has_transactional_slices() && self.transactional_mark().is_some();
        self.never_split().filter(|_| !merges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_named_after_a_partition_only_if_it_ends_in_topic_and_number() {
        for id in ["tx-billing.orders.3", "orders-3", "app_orders:3"] {
            assert!(ends_in_partition(id, "orders", 3), "{id}");
        }
        for id in ["orders-worker-3", "orders-13", "orders3", "orders-3-a", "3"] {
            assert!(!ends_in_partition(id, "orders", 3), "{id}");
        }
    }
}
