//! Where `auto.offset.reset=latest` takes a member whose slice the log start has passed.
//!
//! A slice can fall behind its group, and its heir gets that position together with its own. A single consumer would not
//! have been overtaken, so the reset must skip no record that still exists. The member gets OFFSET_OUT_OF_RANGE all the
//! same, since an application with `auto.offset.reset=none` relies on that.
//!
//! On a new connection the member looks like any client with its client id, host and library. All of those are told the log
//! start until the member reads again. A wrong guess makes such a client read more, never less.

use super::lookalikes::lowest_offset;
use crate::cursor::SliceOffset;
use crate::elastic::Elastic;
use crate::group::Caller;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::ids::Offset;

impl Elastic {
    /// Returns whether a lookup of the end may be the offset reset of such a member, on a connection that is no member's yet.
    pub(crate) fn may_reset_after_reconnect(
        &self,
        model: &Model,
        caller: &Caller,
        tp: TopicPartition,
        log_start: Offset,
    ) -> bool {
        let mut shown = self.clients.by_connection(caller.connection);
        if log_start == 0 || shown.any(|by| model.view(by.group()).member(by.member_id()).is_some()) {
            return false;
        }
        let groups = self.ownership.groups_splitting(tp).map(|id| model.view(id));
        groups
            .filter(|group| self.ownership.resumes_at_log_start(group.id, tp))
            .any(|group| {
                let mut members = group.members().map(|state| &state.member);
                members.any(|member| {
                    self.clients.is_like(member, caller)
                        && self.may_be_out_of_range(group, &member.member_id, tp, log_start)
                })
            })
    }

    /// Returns whether the latest Fetch of a member got OFFSET_OUT_OF_RANGE, or may have before a restart of the broker.
    fn may_be_out_of_range(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        log_start: Offset,
    ) -> bool {
        group.held_chain(tp, member_id).is_some_and(|(name, chain)| {
            match self.steering.progress.fetched(group.id, tp, member_id, name) {
                Some(last) => last.overtaken.is_some(),
                None => self.ownership.is_recovered(group.id, tp, name) && lowest_offset(chain) < log_start,
            }
        })
    }

    /// Returns the response to a lookup of the end, if it is the offset reset of such a member.
    pub(crate) fn reset_in_slice(
        &self,
        model: &Model,
        caller: &Caller,
        tp: TopicPartition,
        log_start: Offset,
    ) -> Option<SliceOffset> {
        let slice = self.clients.by_connection(caller.connection).find_map(|by| {
            let group = model.view(by.group());
            let (name, _) = group.held_chain(tp, by.member_id())?;
            let habits = group.member(by.member_id())?.member.habits();
            if habits.skips_deleted || !self.ownership.resumes_at_log_start(group.id, tp) {
                return None;
            }
            if let Some(last) = self.steering.progress.fetched(group.id, tp, by.member_id(), name) {
                return last.overtaken;
            }
            // sarama compares its position with the log start before its first Fetch.
            let position = self
                .ownership
                .positions(group)
                .slice_position(tp, by.member_id())?;
            position
                .slice()
                .filter(|_| habits.checks_start && position.offset() < log_start)
        })?;
        SliceOffset::new(Some(slice), log_start)
    }
}
