//! Where `auto.offset.reset=latest` takes a member whose slice the log start has passed.
//!
//! A slice can fall behind its group, and its heir gets that position together with its own. A single consumer would not
//! have been overtaken, so the reset must skip no record that still exists. The member gets OFFSET_OUT_OF_RANGE all the
//! same, since an application with `auto.offset.reset=none` relies on that.

use crate::cursor::SliceOffset;
use crate::elastic::Elastic;
use crate::group::Caller;
use crate::group::model::{Model, TopicPartition};
use crate::ids::Offset;

impl Elastic {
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
