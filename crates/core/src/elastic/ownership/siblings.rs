//! Which topics of a group are co-partitioned.
//!
//! The range assignor gives partition n of all topics with the same partition count and the same subscribers to one
//! member, and applications rely on that to join records by key. Those partitions are *siblings*. Topics in queue
//! mode have none, since a key is not tied to one of their queues.
//!
//! All of this follows from the subscriptions. It is computed at each group epoch, after a restart, and for each
//! planning round of a group that a client leads.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::Topics;
use crate::group::assign::Assignor;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::node::is_internal;

/// The co-partitioned topics of all groups that have some.
#[derive(Debug, Default)]
pub(crate) struct Siblings {
    groups: BTreeMap<String, CoPartitioned>,
    /// The partitions that no member may get. They take part in no move.
    withheld: BTreeMap<String, BTreeSet<TopicPartition>>,
}

#[derive(Debug, Default)]
struct CoPartitioned {
    /// Sets of two or more topics, each in the order of names.
    sets: Vec<Vec<TopicId>>,
    /// The index of each topic's set.
    set_of: BTreeMap<TopicId, usize>,
}

impl Siblings {
    /// Computes the sets of a group from the topics that each member subscribes to.
    pub(crate) fn update<'a>(
        &mut self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        subscriptions: impl Iterator<Item = (&'a String, &'a BTreeSet<TopicId>)>,
    ) {
        let sets = match group.assignor() {
            Assignor::Range => co_partitioned(topics, subscriptions),
            Assignor::Sticky | Assignor::RoundRobin => Vec::new(),
        };
        if sets.is_empty() {
            return self.forget_group(group.id);
        }
        let indexed = sets.iter().enumerate();
        let set_of = indexed
            .flat_map(|(index, set)| set.iter().map(move |topic| (*topic, index)))
            .collect();
        self.groups
            .insert(group.id.to_owned(), CoPartitioned { sets, set_of });
    }

    /// Returns the sets of co-partitioned topics of a group, each in the order of names.
    pub(in crate::elastic) fn sets(&self, group: &str) -> &[Vec<TopicId>] {
        self.groups.get(group).map_or(&[], |state| &state.sets)
    }

    /// Iterates over the topics of the sets in which a partition is split, or about to be.
    pub(crate) fn of_splits<'a>(&'a self, group: GroupView<'a>) -> impl Iterator<Item = TopicId> {
        let sets = self.sets(group.id).iter();
        let split = sets.filter(move |set| group.split_topics().any(|topic| set.contains(&topic)));
        split.flatten().copied()
    }

    /// Returns whether a topic is co-partitioned with another.
    pub(super) fn has_any(&self, group: &str, topic: TopicId) -> bool {
        self.set(group, topic).is_some()
    }

    /// Returns a partition and its siblings, in the order of topic names. Those that are withheld are left out.
    pub(crate) fn of(&self, group: &str, tp: TopicPartition) -> Vec<TopicPartition> {
        let mut all = self.with_withheld(group, tp);
        all.retain(|tp| !self.withheld(group).contains(tp));
        all
    }

    /// Returns a partition and its siblings, withheld or not.
    pub(super) fn with_withheld(&self, group: &str, tp: TopicPartition) -> Vec<TopicPartition> {
        match self.set(group, tp.0) {
            Some(set) => set.iter().map(|topic| (*topic, tp.1)).collect(),
            None => vec![tp],
        }
    }

    pub(crate) fn withheld(&self, group: &str) -> &BTreeSet<TopicPartition> {
        static NONE: BTreeSet<TopicPartition> = BTreeSet::new();
        self.withheld.get(group).unwrap_or(&NONE)
    }

    pub(super) fn set_withheld(&mut self, group: &str, partitions: BTreeSet<TopicPartition>) {
        if partitions.is_empty() {
            self.withheld.remove(group);
        } else {
            self.withheld.insert(group.to_owned(), partitions);
        }
    }

    /// Returns the partition that the planner sees for this one and its siblings.
    pub(crate) fn first(&self, group: &str, tp: TopicPartition) -> TopicPartition {
        let first = self.set(group, tp.0).and_then(|set| set.first());
        first.map_or(tp, |topic| (*topic, tp.1))
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    fn set(&self, group: &str, topic: TopicId) -> Option<&Vec<TopicId>> {
        let state = self.groups.get(group)?;
        state.sets.get(*state.set_of.get(&topic)?)
    }
}

/// Sorts the subscribed topics by partition count and subscribers, and returns the sets of two or more.
fn co_partitioned<'a>(
    topics: &dyn Topics,
    subscriptions: impl Iterator<Item = (&'a String, &'a BTreeSet<TopicId>)>,
) -> Vec<Vec<TopicId>> {
    let mut subscribers: BTreeMap<TopicId, Vec<&String>> = BTreeMap::new();
    for (member_id, subscribed) in subscriptions {
        for topic in subscribed {
            subscribers.entry(*topic).or_default().push(member_id);
        }
    }
    let mut sets: BTreeMap<_, BTreeMap<&str, TopicId>> = BTreeMap::new();
    for (id, members) in subscribers {
        // A pattern may match the offsets topic, which has no records to join with.
        let topic = topics.by_id(id).filter(|topic| !is_internal(topic.name));
        if let Some(topic) = topic.filter(|_| topics.read_queues(id).is_none()) {
            sets.entry((topic.partitions, members))
                .or_default()
                .insert(topic.name, id);
        }
    }
    let several = sets.into_values().filter(|set| set.len() > 1);
    several.map(|set| set.into_values().collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::tests::fixture::Bench;
    use crate::node::OFFSETS_TOPIC;

    #[test]
    fn the_offsets_topic_is_not_co_partitioned() {
        let topics = Bench::new(&[(OFFSETS_TOPIC, 1), ("t", 1), ("u", 1)]).topics;
        let (member, all) = (
            "a".to_owned(),
            [OFFSETS_TOPIC, "t", "u"].map(|name| topics.id(name)),
        );
        let sets = co_partitioned(&topics, [(&member, &BTreeSet::from(all))].into_iter());
        assert_eq!(sets, [&all[1..]]);
    }
}
