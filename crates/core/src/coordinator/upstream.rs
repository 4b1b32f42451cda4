//! The calls that only a node in front of Kafka makes.

use std::collections::BTreeSet;

use super::Coordinator;
use crate::cursor::Cursor;
use crate::elastic::starts::store_start;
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

    /// Notes that the node may make a group rebalance, which must not skip records of partitions without a commit.
    pub fn keep_starts(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        self.edit(now, topics, group, |elastic, group| elastic.starts.keep(group))
            .1
    }

    /// Notes that the leader of a partition has reported its bounds for the first time.
    pub fn bounds_known(&mut self, now: Now, topics: &dyn Topics, key: (TopicId, i32)) -> Effects {
        let mut step = Step::new(now, topics);
        for group in self.inner.parts_mut().1.starts.take_awaiting(key) {
            self.inner
                .with_hooks(&mut step, &group, |_, group| store_start(group, key));
        }
        step.effects
    }

    /// Returns the topics in which a group has begun a partition without a commit. Its node must serve their lookups.
    pub fn topics_without_commit(&self, topics: &dyn Topics, group: &str) -> BTreeSet<TopicId> {
        self.model()
            .view(group)
            .needed_starts(topics)
            .map(|(tp, _)| tp.0)
            .collect()
    }

    /// Ends those splits of a group without members that one offset can replace without a repeat.
    pub fn end_level_splits(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        self.edit(now, topics, group, |elastic, group| {
            elastic.ownership.end_level_splits(group);
            elastic.forget_ended_splits();
        })
        .1
    }

    /// Removes all members of a group. They must join again.
    pub fn remove_members(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        let mut step = Step::new(now, topics);
        if self.has_members(group) {
            self.inner
                .with_hooks(&mut step, group, |elastic, group| elastic.starts.keep(group));
            self.inner.parts_mut().1.starts.is_evicting = true;
            self.inner.remove_members_of(&mut step, group);
            self.inner.parts_mut().1.starts.is_evicting = false;
            self.inner.evictions.evicted(group, now.mono_ms);
        }
        step.effects
    }

    /// Returns whether [`Self::remove_members`] has just emptied a group, and none of them has joined again.
    pub fn awaits_removed_members(&self, now: Now, group: &str) -> bool {
        self.inner.evictions.awaits_members(group, now.mono_ms)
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

    /// Shortens the first sessions after a recovery, which has added `grace_ms` to them, so that they end at the monotonic
    /// time `until_ms`. Each member keeps at least its own session timeout.
    pub fn limit_session_grace(&mut self, group: &str, grace_ms: u64, until_ms: u64) {
        self.inner.limit_session_grace(group, grace_ms, until_ms);
    }

    /// Returns whether a member has missed heartbeats, or has sent none since its group was recovered. A move would begin
    /// its session again.
    pub fn awaits_member(&self, now: Now, group: &str) -> bool {
        self.inner.awaits_member(now, group)
    }

    /// Returns for how many milliseconds a member's session is to be kept up, if the member may have stopped its heartbeats
    /// because the node has withheld its assignment. Returns 0 for any other member, and once its process has ended.
    pub fn silence_wait_ms(&self, now: Now, topics: &dyn Topics, group: &str, member_id: &str) -> u64 {
        self.inner.silence_wait_ms(now.mono_ms, topics, group, member_id)
    }

    /// Takes `grace_ms` off the first session after a recovery, for the members of a group that have been silent since
    /// and have the client id and address of a caller that joins as a new member.
    ///
    /// The caller has probably given such a member up. If it has not, that member still has its own session timeout.
    pub fn end_session_grace(&mut self, now: Now, group: &str, caller: &Caller, grace_ms: u64) {
        self.inner.end_session_grace(now, group, caller, grace_ms);
    }
}
