//! How the records of each partition get their slots in a group.

use super::Coordinator;
use crate::elastic::slot_schemes::{declared_scheme, slot_scheme};
use crate::group::Topics;
use crate::ids::TopicId;
use crate::ordering::SlotScheme;

impl Coordinator {
    /// Returns the scheme of a partition's split, or the one that a split would get.
    pub fn slot_scheme(&self, topics: &dyn Topics, group: &str, key: (TopicId, i32)) -> SlotScheme {
        slot_scheme(self.model().view(group), topics, key)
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
