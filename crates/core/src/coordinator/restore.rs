//! Groups at the first start from a backup.

use super::Coordinator;
use crate::group::step::Step;
use crate::group::{Effects, GroupChange, Topics};
use crate::ids::Now;

impl Coordinator {
    /// Removes all members, since their positions and slices may be from after the backup. Their commits are rejected until
    /// they have joined again, and then they resume from the committed offsets.
    pub fn fence_members(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        let mut step = Step::new(now, topics);
        self.inner.remove_all_members(&mut step);
        let groups = self.groups().iter();
        let partitions =
            groups.flat_map(|(id, group)| group.cursors.keys().map(move |key| (*key, id.clone())));
        for ((topic, partition), group) in partitions.collect::<std::collections::BTreeMap<_, _>>() {
            let pool = self.model().slice_ids((topic, partition));
            if let Some(changes) =
                pool.and_then(|pool| pool.skip_ahead(&group, topics.leader_epoch(), now.wall_ms))
            {
                let change = GroupChange::SliceIds {
                    group,
                    topic,
                    partition,
                    changes,
                };
                self.model_mut().record(&mut step, change);
            }
        }
        step.effects
    }
}
