//! The calls that only a node in front of Kafka makes.

use super::Coordinator;
use crate::cursor::Cursor;
use crate::group::step::Step;
use crate::group::{Caller, Effects, Topics};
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

    /// Removes all members of a group. They must join again.
    pub fn remove_members(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        let mut step = Step::new(now, topics);
        if self.has_members(group) {
            self.inner.remove_members_of(&mut step, group);
        }
        step.effects
    }

    /// Ends the split of a partition, if any, and sets its committed offset. Does nothing while the group has members.
    pub fn reset_cursor(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: (TopicId, i32),
        offset: Offset,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        if self.members(now, group).is_empty() {
            self.inner.reset_cursor(&mut step, group, key, offset);
        }
        step.effects
    }

    /// Drops the cursors that `is_dropped` selects by topic name and partition. Does nothing while the group has members.
    pub fn drop_cursors(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        is_dropped: impl Fn(&str, i32, &Cursor) -> bool,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let idle = self
            .groups()
            .get(group)
            .filter(|_| self.members(now, group).is_empty());
        let cursors = idle.into_iter().flat_map(|group| &group.cursors);
        let dropped = Vec::from_iter(cursors.filter_map(|(key, cursor)| {
            is_dropped(topics.by_id(key.0)?.name, key.1, cursor).then_some(*key)
        }));
        if !dropped.is_empty() {
            self.inner.drop_cursors(&mut step, group, dropped);
        }
        step.effects
    }

    /// Takes `grace_ms` off the first session after a recovery, for the members of a group that have been silent since
    /// and have the client id and address of a caller that joins as a new member.
    ///
    /// The caller has probably given such a member up. If it has not, that member still has its own session timeout.
    pub fn end_session_grace(&mut self, now: Now, group: &str, caller: &Caller, grace_ms: u64) {
        self.inner.end_session_grace(now, group, caller, grace_ms);
    }
}
