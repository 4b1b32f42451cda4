//! The start offsets of partitions that are added to a topic which a group reads already.
//!
//! Producers may write to such a partition long before a member hears of it. So the group reads it from its first
//! record, as on Kafka 4.4, and `share.auto.offset.reset` applies only to a topic that is new to the group. The same
//! holds for a topic that is created, or created again, while a member subscribes to its name.

use super::change::Kind;
use super::{Member, Progress, ShareGroup, Shares};
use crate::ids::TopicId;

impl ShareGroup {
    /// Returns how many partitions of a topic the group knows of; `None` if the topic is new to it.
    fn known_partitions(&self, topic: TopicId) -> Option<i32> {
        let assigned = self.members.values().flat_map(|member| &member.assigned);
        let counts = assigned.filter(|(id, _)| *id == topic).map(|(_, count)| *count);
        let last_read = self.partitions.range((topic, 0)..=(topic, i32::MAX)).next_back();
        counts.chain(last_read.map(|((_, index), _)| index + 1)).max()
    }
}

impl Shares<'_> {
    /// Starts the added partitions of a member's new assignment at their log start. Call it before that is stored.
    pub(super) fn start_added_partitions(&mut self, id: &str, before: &Member, assigned: &[(TopicId, i32)]) {
        for &(topic, count) in assigned {
            let found = self.context.state.topic_by_id(topic);
            let was_awaited = found.is_some_and(|found| before.topics.contains(&found.name));
            let known = self.all.groups[id].known_partitions(topic);
            let known = known.unwrap_or(if was_awaited { 0 } else { count });
            // In ascending order, so that the next heartbeat continues after a crash between two of them.
            for key in (known..count).map(|index| (topic, index)) {
                if let Some(log) = self.context.log(key) {
                    self.change(id, Kind::Position(key, Progress::at(log.start())));
                }
            }
        }
    }
}
