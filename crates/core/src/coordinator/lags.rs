//! The counts behind the two lags of a deferral, or of keys that are set apart. The caller counts without the lock, and then asks for the plan or the report.

use std::collections::{BTreeMap, BTreeSet};

use super::Coordinator;
use crate::elastic::layout::Lags;
use crate::elastic::ownership::SlotsApart;
use crate::group::deferral::NotDeferred;
use crate::group::elastic::{KeyLags, LagCount};
use crate::group::model::TopicPartition;
use crate::group::{KeyLayout, Topics};
use crate::ids::Now;
use crate::ordering::RecordsLeft;
use crate::slots::SlotSet;

/// Returns the slots that a layout sets apart, in the partitions that have some.
fn slots_apart(layout: &KeyLayout) -> BTreeMap<TopicPartition, SlotsApart<'_>> {
    let partitions = layout.partitions.iter();
    let with_slots = partitions.filter(|slots| !slots.later.is_empty() || !slots.held.is_empty());
    BTreeMap::from_iter(with_slots.map(|slots| {
        let apart = SlotsApart {
            later: &slots.later,
            held: &slots.held,
        };
        (slots.key, apart)
    }))
}

impl Coordinator {
    /// Returns what has to be counted for a group's lags to be current, the most outdated first.
    pub fn lag_counts(&self, topics: &dyn Topics, group: &str) -> Vec<LagCount> {
        let layout = self.key_layout(topics, group);
        let apart = layout.as_ref().map(slots_apart).unwrap_or_default();
        let ownership = &self.elastic().ownership;
        ownership.lag_counts(self.model().view(group), topics, |tp| apart.get(&tp).copied())
    }

    /// Returns the lags of the split partitions in which a group's layout sets slots apart, as of the latest counts.
    pub fn key_lags(
        &self,
        topics: &dyn Topics,
        group: &str,
        layout: &KeyLayout,
    ) -> BTreeMap<TopicPartition, KeyLags> {
        let view = self.model().view(group);
        let ownership = &self.elastic().ownership;
        let split = slots_apart(layout)
            .into_iter()
            .filter(|(tp, _)| view.is_split(*tp));
        BTreeMap::from_iter(split.map(|(tp, slots)| (tp, ownership.key_lags(view, topics, tp, slots))))
    }

    /// Notes the result of a count. `records` returns how many its sieve keeps of some slots.
    pub fn note_lag(&mut self, now: Now, group: &str, count: LagCount, records: &dyn Fn(&SlotSet) -> u64) {
        let ownership = &mut self.inner.parts_mut().1.ownership;
        ownership.note_lag(group, count, records, now.mono_ms);
    }

    /// Returns the uncommitted records of a partition on each side of its boundary, as of the latest counts.
    pub fn counted_lag(&self, topics: &dyn Topics, group: &str, key: TopicPartition) -> RecordsLeft {
        self.lags(topics, group).counted(key)
    }

    /// Checks that a start would leave out no partition with this lag for lack of a commit. `is_in_kafka` tells the
    /// partitions whose commit only Kafka has.
    pub fn check_commits(
        &self,
        topics: &dyn Topics,
        group: &str,
        min_lag: u64,
        is_in_kafka: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), NotDeferred> {
        self.lags(topics, group).check_commits(min_lag, is_in_kafka)
    }

    pub(super) fn lags<'a>(&'a self, topics: &'a dyn Topics, group: &'a str) -> Lags<'a> {
        Lags {
            group: self.model().view(group),
            topics,
            ownership: &self.elastic().ownership,
            steering: &self.elastic().steering,
        }
    }

    /// Returns the groups with a split partition that set keys apart.
    pub fn groups_with_keys_apart(&self, topics: &dyn Topics) -> BTreeSet<&str> {
        let splits = self.elastic().ownership.split_partitions();
        let mut groups = BTreeSet::from_iter(splits.map(|(group, _)| group));
        groups.retain(|group| self.key_layout(topics, group).is_some());
        groups
    }

    /// Returns the groups that have a boundary in some partition.
    pub fn groups_with_boundaries(&self) -> BTreeSet<&str> {
        let splits = self.elastic().ownership.split_partitions();
        let deferred = splits.filter(|(group, tp)| {
            let split = self.model().view(group).split_cursor(*tp);
            split.is_some_and(|split| split.deferral().is_some())
        });
        deferred.map(|(group, _)| group).collect()
    }
}
