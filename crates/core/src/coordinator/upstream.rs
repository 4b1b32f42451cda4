//! The calls that only a node in front of Kafka makes.

use super::Coordinator;
use crate::group::Caller;
use crate::ids::{Now, Offset, TopicId};

impl Coordinator {
    /// Returns the offset at which a single consumer could resume without missing a record of the group. Unlike
    /// [`Self::committed`] it rests on no guess, and is negative after such a commit. Returns `None` without a cursor.
    pub fn resume_offset(&self, group: &str, key: (TopicId, i32)) -> Option<Offset> {
        self.inner
            .hooks()
            .ownership
            .positions(self.model().view(group))
            .lowest(key)
    }

    /// Takes `grace_ms` off the first session after a recovery, for the members of a group that have been silent since
    /// and have the client id and address of a caller that joins as a new member.
    ///
    /// The caller has probably given such a member up. If it has not, that member still has its own session timeout.
    pub fn end_session_grace(&mut self, now: Now, group: &str, caller: &Caller, grace_ms: u64) {
        self.inner.end_session_grace(now, group, caller, grace_ms);
    }
}
