//! How the records of each partition get their slots in a group.

use anabranch_wire::slot::SlotRule;

use super::Coordinator;
use crate::elastic::slot_schemes::{declared_scheme, slot_scheme};
use crate::group::{CountWanted, Topics};
use crate::ids::TopicId;
use crate::ordering::SlotScheme;

impl Coordinator {
    /// Returns the scheme of a partition's split, or the one that a split would get.
    pub fn slot_scheme(&self, topics: &dyn Topics, group: &str, key: (TopicId, i32)) -> SlotScheme {
        slot_scheme(self.model().view(group), topics, key)
    }

    /// Returns the rule of [`Self::slot_scheme`].
    pub fn slot_rule(&self, topics: &dyn Topics, group: &str, key: (TopicId, i32)) -> SlotRule {
        self.slot_scheme(topics, group, key).rule()
    }

    /// Pairs each count of a group with the scheme of its partition.
    pub fn with_schemes(
        &self,
        topics: &dyn Topics,
        group: &str,
        wanted: impl IntoIterator<Item = CountWanted>,
    ) -> Vec<(CountWanted, SlotScheme)> {
        let scheme_of = |count: CountWanted| self.slot_scheme(topics, group, (count.topic, count.partition));
        wanted
            .into_iter()
            .map(|count| (count, scheme_of(count)))
            .collect()
    }

    /// Returns the splits of a group that do not keep the order which its settings ask for now, with their
    /// schemes. The planner ends them.
    pub fn splits_in_former_order(
        &self,
        topics: &dyn Topics,
        group: &str,
    ) -> Vec<((TopicId, i32), SlotScheme)> {
        let group = self.model().view(group);
        let splits = group
            .split_cursors()
            .map(|(tp, split)| (tp, split.slot_scheme().clone()));
        splits
            .filter(|(tp, scheme)| !scheme.keeps_order_of(&declared_scheme(group, topics, tp.0)))
            .collect()
    }
}
