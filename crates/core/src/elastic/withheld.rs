//! The partitions that no member may get: those that are suspended, and those that cannot be split for a suspended key.

use std::collections::{BTreeMap, BTreeSet};

use super::Mode;
use super::clients::{Admission, Clients, check_rights, check_stateless};
use super::enabled::{SplitModes, exclusion};
use super::ownership::Ownership;
use super::slot_schemes::{declared_scheme, has_outdated_slots, siblings_without_key, slot_scheme};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;

/// Why a whole partition is assigned to no member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Withheld {
    /// An operator has suspended it, or its topic.
    Suspended,
    /// A key is suspended, and the group has no offset there at which it could be split.
    NoCommit,
    /// A key is suspended, and the partition cannot be split, for the reason in this clause.
    NotSplittable(String),
}

/// Returns why the keys of a group cannot be kept apart in any topic, as a clause.
pub(crate) fn group_obstacle(group: GroupView<'_>, topics: &dyn Topics, clients: &Clients) -> Option<String> {
    let admission = Admission::of(group, topics);
    let unfit = || {
        group
            .members()
            .find_map(|state| admission.check(&state.member).err())
    };
    let marked = group.never_split().or(group.must_end_splits());
    marked
        .map(str::to_owned)
        .or_else(|| check_stateless(group, topics).err().map(|why| why.to_string()))
        .or_else(|| clients.objection(group, topics))
        .or_else(|| unfit().map(|why| why.to_string()))
}

/// Returns why the settings or the rights of a group allow no split of a topic by key, as a clause.
pub(crate) fn topic_obstacle(
    group: GroupView<'_>,
    topics: &dyn Topics,
    modes: SplitModes<'_>,
    topic: TopicId,
) -> Option<String> {
    if modes.of(topic) != Mode::Slices {
        return Some("the group is not enabled for it; `anabranch group enable` does that".to_owned());
    }
    if topics.read_queues(topic).is_some() {
        return Some("it is in queue mode".to_owned());
    }
    if declared_scheme(group, topics, topic).slot_of_value(&[]).is_none() {
        return Some("its records are spread without regard to their keys (--order none)".to_owned());
    }
    check_rights(topics, group, topic)
        .err()
        .map(|why| why.to_string())
}

/// Returns the withheld partitions of these topics.
pub(crate) fn find(
    group: GroupView<'_>,
    topics: &dyn Topics,
    clients: &Clients,
    ownership: &Ownership,
    read: &BTreeSet<TopicId>,
) -> BTreeMap<TopicPartition, Withheld> {
    let brakes = group.brakes();
    let has_keys = brakes.suspends_keys();
    let modes = SplitModes::new(group, topics);
    let of_group = has_keys.then(|| group_obstacle(group, topics, clients)).flatten();
    let letters = topics.dead_letter_topic(group.id);
    let read = read.iter().filter_map(|id| topics.by_id(*id));
    let mut found = BTreeMap::new();
    for topic in read.filter(|topic| Some(topic.name) != letters) {
        let lacks_key = || {
            let mut lacking = siblings_without_key(group, topics, ownership);
            lacking
                .any(|id| id == topic.id)
                .then(|| "it has no ordering key, unlike a co-partitioned topic".to_owned())
        };
        let obstacle = || {
            of_group
                .clone()
                .or_else(|| topic_obstacle(group, topics, modes, topic.id))
                .or_else(|| exclusion(group, topics, topic.id))
                .or_else(lacks_key)
        };
        let obstacle = has_keys.then(obstacle).flatten();
        for tp in (0..topic.partitions).map(|partition| (topic.id, partition)) {
            let why = if brakes.suspended_parts().any(|part| part.covers(topic.name, tp.1)) {
                Withheld::Suspended
            } else if !has_keys {
                continue;
            } else if let Some(why) = &obstacle {
                Withheld::NotSplittable(why.clone())
            } else if has_outdated_slots(group, topics, tp)
                || slot_scheme(group, topics, tp).deferral().is_some()
            {
                Withheld::NotSplittable("its split has the slots of another order".to_owned())
            } else if !group.is_split(tp) && ownership.positions(group).committed(tp).is_none() {
                Withheld::NoCommit
            } else {
                continue;
            };
            found.insert(tp, why);
        }
    }
    found
}
