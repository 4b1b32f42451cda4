//! Positions in logs that another cluster stores, and whose last records it can lose.

use super::change::Kind;
use super::{PartitionKey, Progress, ShareGroup, Shares};
use crate::ids::Offset;

/// The leader epoch of the log in which a group has reached its position.
#[derive(Clone, Copy, Debug)]
pub struct LeaderEpoch {
    /// -1 if it is unknown.
    pub epoch: i32,
    /// Whether this process has compared it with the log. From then on the process sees each truncation itself.
    pub is_checked: bool,
}

impl LeaderEpoch {
    pub(super) const UNKNOWN: Self = Self {
        epoch: -1,
        is_checked: false,
    };
}

impl ShareGroup {
    /// Returns the leader epoch of a position; `None` if the group has no position in the partition.
    pub fn leader_epoch(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        Some(self.partitions.get(&key)?.leader_epoch)
    }
}

impl Shares<'_> {
    /// Makes a group continue at an offset that the other cluster has stored with this leader epoch, unless it starts there.
    pub fn import(&mut self, id: &str, key: PartitionKey, start: Offset, epoch: i32) {
        if self.context.log(key).is_some()
            && self
                .partition(id, key)
                .is_none_or(|partition| partition.progress.start != start)
        {
            self.change(id, Kind::Position(key, Progress::at(start)));
            self.change(id, Kind::LeaderEpoch(key, epoch));
        }
    }

    /// Moves all groups back after a log has lost its records from `end` on.
    pub fn truncate(&mut self, key: PartitionKey, end: Offset) {
        for id in Vec::from_iter(self.all.groups.keys().cloned()) {
            self.truncate_group(&id, key, end);
        }
    }

    /// Stores a log's current leader epoch. `former_end` is where the stored one ends; it is returned if the group goes back to it.
    pub fn set_leader_epoch(
        &mut self,
        id: &str,
        key: PartitionKey,
        epoch: i32,
        former_end: Option<Offset>,
    ) -> Option<Offset> {
        let partition = self.partition(id, key)?;
        let lost_from = former_end
            .filter(|end| !partition.leader_epoch.is_checked && *end < partition.progress.reached());
        if let Some(end) = lost_from {
            self.truncate_group(id, key, end);
        }
        self.store_leader_epoch(
            id,
            key,
            LeaderEpoch {
                epoch,
                is_checked: true,
            },
        );
        lost_from
    }

    fn truncate_group(&mut self, id: &str, key: PartitionKey, end: Offset) {
        let Some(partition) = self.partition(id, key) else {
            return;
        };
        let (progress, leader_epoch) = (partition.progress.truncated(end), partition.leader_epoch);
        self.change(id, Kind::Position(key, progress));
        self.edit(id, key, &self.settings(id), |edit| edit.recover());
        self.store_leader_epoch(id, key, leader_epoch);
    }

    fn store_leader_epoch(&mut self, id: &str, key: PartitionKey, new: LeaderEpoch) {
        let partition = self
            .all
            .groups
            .get_mut(id)
            .and_then(|group| group.partitions.get_mut(&key));
        if partition
            .is_some_and(|partition| std::mem::replace(&mut partition.leader_epoch, new).epoch != new.epoch)
        {
            self.change(id, Kind::LeaderEpoch(key, new.epoch));
        }
    }
}
