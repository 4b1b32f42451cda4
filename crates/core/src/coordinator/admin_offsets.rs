//! Offsets that operators and tools name: to skip a record, to reset a group, to delete records.

use super::Coordinator;
use crate::cursor::{IdUse, Pieces, Plain, SliceOffset};
use crate::group::hooks::{Hooks, Rebalance};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::step::Step;
use crate::group::{Caller, Effects, NotSkipped, Topics};
use crate::ids::{Now, Offset};

impl Coordinator {
    /// Keeps the record at a log offset from a group, and no other. A member that may have fetched it is assigned the
    /// partition again. If the group has no cursor, its committed offset is `inherited`.
    pub fn skip_record(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        offset: Offset,
        inherited: Option<Plain>,
    ) -> (Result<(), NotSkipped>, Effects) {
        let (mut step, mut result) = (Step::new(now, topics), Ok(()));
        self.change(&mut step, group, |elastic, group| {
            elastic
                .skip_record(group, key, offset, inherited)
                .unwrap_or_else(|why| {
                    result = Err(why);
                    Rebalance::NotNeeded
                })
        });
        self.inner.review_waits(&step, group);
        (result, step.effects)
    }

    /// Returns the members that may be working on the record at a log offset.
    pub fn holders_of(&self, group: &str, key: TopicPartition, offset: Offset) -> Vec<String> {
        self.elastic().holders_of(self.model().view(group), key, offset)
    }

    /// Returns for how many milliseconds a member has not followed the skip of one of its records; `None` if no skip waits
    /// for it. Until it polls, the member may still be working on that record, whatever its position is.
    pub fn pending_skip_ms(&self, now: Now, group: &str, member_id: &str) -> Option<u64> {
        let view = self.model().view(group);
        let at_ms = self.elastic().delivery.pending_skip_ms(view, member_id)?;
        Some(now.mono_ms.saturating_sub(at_ms))
    }

    /// Returns the log offset to which a slice offset resets a group. Returns `None` for any other number, and if the reset
    /// would pass unprocessed records of other slices.
    pub fn reset_target(
        &self,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        value: i64,
    ) -> Option<Offset> {
        self.elastic()
            .ownership
            .reset_target(self.model().view(group), topics, key, value)
    }

    /// Returns whether a commit is that of a present or former member, by its member id or its connection. The slice offsets
    /// of such a commit must not go through [`Self::offset_of_tool`].
    pub fn is_from_member(&self, caller: &Caller, group: &str, member_id: &str) -> bool {
        self.inner.is_from_member(caller, group, member_id)
    }

    /// Returns the offset that is meant by one that a tool commits to a group without members.
    pub fn offset_of_tool(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        sent: i64,
    ) -> (Offset, Effects) {
        self.edit(now, topics, group, |elastic, group| {
            elastic.offset_of_tool(group, key, sent)
        })
    }

    /// Returns where a reset to the offset of a time takes a group: no further than its slowest slice, if another slice goes back.
    pub fn rewind_target(
        &self,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        offset: Offset,
    ) -> Offset {
        self.elastic().ownership.rewind_target(
            self.model().view(group),
            key,
            offset,
            topics.log_start(key.0, key.1),
        )
    }

    /// Returns the offset at which each slot of a partition resumes; none without a committed offset.
    pub fn resume_points(&self, group: &str, key: TopicPartition) -> Pieces {
        self.elastic()
            .ownership
            .positions(self.model().view(group))
            .resume(key)
    }

    /// Returns the log offset up to which a slice offset deletes records. Returns `None` unless it names a slice of the
    /// partition whose group has committed all records before it. A slice that has ended may have been any group's.
    pub fn deletion_target(&self, key: TopicPartition, value: i64) -> Option<Offset> {
        let (model, at) = (self.model(), SliceOffset::from_wire(value)?);
        let has_passed = |group: GroupView<'_>| {
            let committed = self.elastic().ownership.positions(group).committed(key);
            committed.is_none_or(|committed| committed >= at.offset())
        };
        let is_safe = match model.slice_ids(key)?.get(at.slice()?)? {
            IdUse::Taken { group } => has_passed(model.view(group)),
            IdUse::Retired { .. } => model.views().all(has_passed),
        };
        is_safe.then_some(at.offset())
    }
}
