//! What an operator or an autoscaler can ask the broker about the group.

use anabranch_core::elastic::{Snapshot, Workload};
use anabranch_core::ids::Offset;
use anabranch_engine::counting::Counted;

use super::{Broker, GROUP, clocks_at};
use crate::twins::topics::TOPIC;

impl Broker {
    /// Returns the ids of the members that are kept for the quiet partitions.
    pub(in crate::twins) fn keepers(&self) -> &[String] {
        let separation = self.engine.node().groups().separation(GROUP);
        separation.map_or(&[], |separation| &separation.keepers)
    }

    /// Returns whether the planner has found a backlog in a partition.
    pub(in crate::twins) fn has_backlog(&self, partition: i32) -> bool {
        let groups = self.engine.node().groups();
        groups.has_backlog(GROUP, self.layout.locate(partition))
    }

    /// Returns how many members the planner's model of load asks for, from which the server computes
    /// `anabranch_group_desired_members`. Returns `None` until the broker has measured a member's speed.
    pub(in crate::twins) fn members_needed(&self, arrivals_per_s: f64) -> Option<u64> {
        let node = self.engine.node();
        let partitions = self.layout.partitions;
        let unread = |partition| {
            node.groups()
                .unread(&node.partitions(), GROUP, self.layout.locate(partition))
        };
        let workload = Workload {
            backlog: (0..partitions).map(unread).sum(),
            arrivals_per_s,
            member_per_s: node.groups().member_rate(GROUP)?,
        };
        let may_split = node.groups().allows_splits(&node.partitions(), GROUP, TOPIC);
        let room = if may_split { u64::MAX } else { partitions as u64 };
        let room = room.min(node.groups().downstream_limit(GROUP).unwrap_or(u64::MAX));
        Some((workload.members_needed() + self.keepers().len() as u64).clamp(1, room))
    }

    /// Returns the committed offset that a reader outside the group sees.
    pub(in crate::twins) fn committed(&self, partition: i32) -> Option<Offset> {
        let groups = self.engine.node().groups();
        groups.committed(GROUP, self.layout.locate(partition))
    }

    /// Returns the group as an operator sees it.
    pub(in crate::twins) fn describe(&mut self) -> Option<Snapshot> {
        self.engine
            .look_at(clocks_at(self.now), GROUP, &Counted::default())
    }
}
