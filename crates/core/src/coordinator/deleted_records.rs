//! Split partitions whose records are deleted.

use super::Coordinator;
use crate::cursor::{ReadPlan, SliceId, SliceOffset};
use crate::elastic::delivery;
use crate::group::elastic::{DeletedRecords, SliceRead};
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Effects, Topics};
use crate::ids::{Now, Offset, TopicId};

impl Coordinator {
    /// Finds what deleted records mean for a Fetch of a slice. `read` is from [`Coordinator::locate_slice`].
    pub fn deleted_in_slice(
        &self,
        key: TopicPartition,
        at: SliceOffset,
        read: &SliceRead,
        log_start: Offset,
    ) -> DeletedRecords {
        let group = self.model().view(&read.group);
        delivery::deleted_records(group, &self.elastic().ownership, (key, at), read, log_start)
    }

    /// Notes a Fetch with [`DeletedRecords::Unread`], so that the group waits for no commit of these records once the
    /// client has reset its offset.
    pub fn note_deleted_unread(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        plan: &ReadPlan,
    ) {
        let ((), effects) = self.edit(now, topics, group, |elastic, group| {
            delivery::note_out_of_range(group, &mut elastic.ownership, key, plan);
        });
        debug_assert!(effects.changes.is_empty(), "the error is volatile");
    }

    /// Notes a Fetch with [`DeletedRecords::Skipped`], so that no slice of the chain is out of range for these records.
    pub fn note_deleted_skipped(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        chain: SliceId,
    ) {
        let (_, effects) = self.edit(now, topics, group, |elastic, group| {
            delivery::pass_deleted(group, &mut elastic.ownership, key, chain)
        });
        debug_assert!(effects.changes.is_empty(), "what was skipped is volatile");
    }

    /// Iterates over the groups that have lost records of a split partition since the start of the process, each with the
    /// topic and an estimate of the records.
    pub fn lost_records(&self) -> impl Iterator<Item = (&str, TopicId, u64)> {
        self.elastic().ownership.losses()
    }

    /// Returns the lowest offset that a group with members still needs in a split partition.
    pub(crate) fn needed_by_slices(&self, key: TopicPartition) -> Option<Offset> {
        let ownership = &self.elastic().ownership;
        let groups = ownership.groups_splitting(key).map(|id| self.model().view(id));
        let running = groups.filter(|group| group.is_split(key) && group.members().next().is_some());
        running
            .filter_map(|group| ownership.positions(group).lowest(key))
            .min()
    }

    /// Prepares the groups that split a partition for the deletion of its records below `log_start`. Journal the
    /// effects before the deletion: a slice that has lost nothing then gets no error after a crash either.
    pub fn deleting_records(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        key: TopicPartition,
        log_start: Offset,
    ) -> Effects {
        // A group without members has no slice id.
        let groups = self.elastic().ownership.groups_splitting(key);
        let mut step = Step::new(now, topics);
        for group in groups.map(str::to_owned).collect::<Vec<_>>() {
            self.inner.with_hooks(&mut step, &group, |elastic, group| {
                delivery::save_searched(group, &mut elastic.ownership, key, log_start);
            });
        }
        step.effects
    }
}
