//! The backlogs of a group, and the members that are kept for its quiet partitions.

use super::Coordinator;
use super::pauses::Initiator;
use super::round::Round;
use crate::elastic::Snapshot;
use crate::elastic::control::{self, Separation};
use crate::group::hooks::Rebalance;
use crate::group::model::TopicPartition;
use crate::group::step::Step;

impl Coordinator {
    /// Returns the members that read only quiet partitions while the group has a backlog, and why.
    pub fn separation(&self, group: &str) -> Option<&Separation> {
        let elastic = self.elastic();
        let separation = elastic.control.separation(group)?;
        control::is_watched(self.model().view(group), &elastic.ownership).then_some(separation)
    }

    /// Returns whether the latest planning round found a backlog in a partition, or in one that is co-partitioned with it.
    pub fn has_backlog(&self, group: &str, tp: TopicPartition) -> bool {
        let elastic = self.elastic();
        elastic
            .control
            .has_backlog(group, elastic.ownership.siblings().first(group, tp))
    }

    /// Adds the keepers to the snapshot of a planning round. The round ends if that changes the group.
    pub(super) fn review_keepers(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &mut Snapshot,
    ) -> Round {
        let mut rebalance = Rebalance::NotNeeded;
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let is_drill = elastic.drills.is_in_charge(group.id);
            rebalance = elastic.control.review_keepers(
                group,
                &mut elastic.ownership,
                &mut elastic.delivery,
                snapshot,
                is_drill,
            );
            rebalance
        });
        match rebalance {
            Rebalance::Needed => Round::Ends,
            Rebalance::NotNeeded => Round::Continues,
        }
    }
}
