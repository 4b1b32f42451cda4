//! Where `auto.offset.reset=latest` takes a member that the log start has passed because of the broker.
//!
//! A slice can fall behind its group, and its heir gets that position together with its own. A single consumer would not
//! have been overtaken, so the reset must skip no record that still exists. The member gets OFFSET_OUT_OF_RANGE all the
//! same, since an application with `auto.offset.reset=none` relies on that.
//!
//! The same holds after a limited response, also in an unsplit partition: Kafka would have sent more before the deletion.

use crate::cursor::SliceOffset;
use crate::elastic::Elastic;
use crate::group::Caller;
use crate::group::model::{Model, TopicPartition};
use crate::ids::Offset;

impl Elastic {
    /// Returns the response to a lookup of the end, if it is the offset reset of such a member.
    pub(crate) fn reset_of_overtaken(
        &self,
        model: &Model,
        caller: &Caller,
        tp: TopicPartition,
        log_start: Offset,
    ) -> Option<SliceOffset> {
        let watched = self.steering.readers.get(caller.connection, tp);
        let limited = watched.and_then(|watched| watched.overtaken_after_limit(log_start));
        if limited.is_some_and(|at| at.slice().is_none()) {
            return SliceOffset::new(None, log_start);
        }
        let slice = self.clients.by_connection(caller.connection).find_map(|by| {
            let group = model.view(by.group());
            let (name, _) = group.held_chain(tp, by.member_id())?;
            let habits = group.member(by.member_id())?.member.habits();
            let resumes = limited.is_some() || self.ownership.resumes_at_log_start(group.id, tp);
            if habits.skips_deleted || !resumes {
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
