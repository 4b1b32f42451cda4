//! Offsets that tools commit, where those mean something else than on Kafka.

use super::Ownership;
use crate::cursor::{Plain, SliceOffset};
use crate::group::Topics;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;

impl Ownership {
    /// Returns the log offset to which a slice offset resets a group.
    ///
    /// Returns `None` if it is not in the log, or would pass records of other slices: it tells how far one member has come.
    /// It may pass the one record before it, which that member has seen.
    pub(crate) fn reset_target(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
        slice_offset: i64,
    ) -> Option<Offset> {
        let end = topics.high_watermark(tp.0, tp.1);
        let offset = SliceOffset::log_offset(slice_offset, end).filter(|offset| *offset <= end)?;
        let lowest = self.positions(group).lowest(tp).filter(|_| group.is_split(tp));
        lowest.is_none_or(|lowest| offset - 1 <= lowest).then_some(offset)
    }

    /// Returns where a reset to the offset of a time takes a group. If a slice has passed that offset, the reset is a rewind,
    /// and must not skip what slower slices have yet to process.
    pub(crate) fn rewind_target(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        offset: Offset,
        log_start: Offset,
    ) -> Offset {
        let positions = self.positions(group);
        let is_rewind = positions.resume(tp).highest() > Some(offset);
        positions
            .lowest(tp)
            .filter(|_| is_rewind)
            .map_or(offset, |lowest| lowest.max(log_start).min(offset))
    }

    /// Stores a negative offset of a group's only member, if that has read nothing of its slice. kafkajs joins a group to
    /// reset it in this way. Returns `None` for any other commit.
    pub(in crate::elastic) fn reset_by_only_member(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        commit: &Plain,
    ) -> Option<Rebalance> {
        let view = group.view();
        if commit.offset >= 0 || view.members().count() > 1 || view.held_chain(tp, member_id)?.1.was_read() {
            return None;
        }
        self.reset_offset(group, tp, commit.clone());
        Some(self.reassign(group, tp, member_id))
    }
}
