//! A map by group and partition, for the volatile state of elastic groups.

use std::collections::BTreeMap;

use crate::group::model::TopicPartition;
use crate::ids::TopicId;

/// Values by group id and partition. A group without values takes no memory.
#[derive(Debug, Default)]
pub(super) struct PartitionMap<T> {
    groups: BTreeMap<String, BTreeMap<TopicPartition, T>>,
}

/// Returns the value of a key, which is copied only if it is new. Each Fetch comes here for each of its slices.
pub(super) fn get_or_default<'a, T: Default>(map: &'a mut BTreeMap<String, T>, key: &str) -> &'a mut T {
    if map.contains_key(key) {
        map.get_mut(key).expect("the key was just found")
    } else {
        map.entry(key.to_owned()).or_default()
    }
}

impl<T: Default> PartitionMap<T> {
    pub(super) fn get(&self, group: &str, tp: TopicPartition) -> Option<&T> {
        self.groups.get(group)?.get(&tp)
    }

    pub(super) fn get_mut(&mut self, group: &str, tp: TopicPartition) -> Option<&mut T> {
        self.groups.get_mut(group)?.get_mut(&tp)
    }

    pub(super) fn get_or_default(&mut self, group: &str, tp: TopicPartition) -> &mut T {
        get_or_default(&mut self.groups, group).entry(tp).or_default()
    }

    /// Iterates over the values of one group, in the order of their partitions.
    pub(super) fn of_group(&self, group: &str) -> impl Iterator<Item = (TopicPartition, &T)> {
        let values = self.groups.get(group).into_iter().flatten();
        values.map(|(tp, value)| (*tp, value))
    }

    /// Iterates over the values of one group in one topic.
    pub(super) fn of_topic(&self, group: &str, topic: TopicId) -> impl Iterator<Item = (TopicPartition, &T)> {
        let values = self
            .groups
            .get(group)
            .map(|values| values.range((topic, 0)..=(topic, i32::MAX)));
        values.into_iter().flatten().map(|(tp, value)| (*tp, value))
    }

    /// Iterates over all values, in the order of their groups and partitions.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, TopicPartition, &T)> {
        self.groups
            .iter()
            .flat_map(|(group, values)| values.iter().map(|(tp, value)| (group.as_str(), *tp, value)))
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub(super) fn remove(&mut self, group: &str, tp: TopicPartition) {
        if let Some(values) = self.groups.get_mut(group) {
            values.remove(&tp);
            if values.is_empty() {
                self.groups.remove(group);
            }
        }
    }

    /// Keeps those values of one group for which `keep` returns true.
    pub(super) fn retain(&mut self, group: &str, mut keep: impl FnMut(TopicPartition, &mut T) -> bool) {
        if let Some(values) = self.groups.get_mut(group) {
            values.retain(|tp, value| keep(*tp, value));
            if values.is_empty() {
                self.groups.remove(group);
            }
        }
    }

    pub(super) fn remove_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}
