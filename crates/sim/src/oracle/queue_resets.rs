//! Reset policies in queue mode: a change of the write queue count lets none of them skip a record.
//!
//! On Kafka a group that has committed gets the later records of its partitions. Here those may be in any written queue,
//! so the group must find an offset in each, and a policy may pass only the records from before the change.

use std::collections::BTreeMap;

use anabranch_core::ids::TopicId;
use anabranch_core::node::Node;

use super::commits::Key;
use super::{Oracles, Violation};
use crate::sights::Sight;

const HAS_OFFSET: &str = "a group that has committed in a topic has an offset in each queue that opens later";

#[derive(Clone, Copy, Debug)]
struct Opening {
    step: u64,
    end: i64,
}

/// The records of each queue that a group must get, and those that it does not want.
#[derive(Debug, Default)]
pub(crate) struct QueueResets {
    /// The first change of the write queue count after the group's first commit.
    openings: BTreeMap<Key, Opening>,
    /// The end of the queue when a member last began at the end of any queue of its topic.
    unwanted: BTreeMap<Key, i64>,
}

impl QueueResets {
    /// Notes a durable change of a topic's write queue count, or the end of queue mode.
    pub(super) fn rerouted(&mut self, node: &Node, topic: TopicId, step: u64) {
        let written = node
            .state()
            .queues()
            .get(&topic)
            .map(|counts| counts.write.cast_signed());
        for (id, group) in node.groups().groups() {
            let cursors = group.cursors.range((topic, 0)..=(topic, i32::MAX));
            let mut stored = cursors.map(|(_, cursor)| cursor.outside_view(None));
            // An offset without a time is no commit: the broker has stored the start of an empty queue.
            if !stored.any(|commit| commit.offset > 0 && commit.commit_ms >= 0) {
                continue;
            }
            for (queue, end) in
                ends(node, topic).filter(|(queue, _)| written.is_none_or(|count| *queue < count))
            {
                self.openings
                    .entry((id.clone(), (topic, queue)))
                    .or_insert(Opening { step, end });
            }
        }
    }

    /// Returns whether the group's reset policy would pass all records below an offset.
    pub(super) fn is_unwanted(&self, key: &Key, offset: i64) -> bool {
        self.unwanted.get(key).is_some_and(|end| offset <= *end)
    }
}

fn ends(node: &Node, topic: TopicId) -> impl Iterator<Item = (i32, i64)> {
    let logs = node.topic_by_id(topic).into_iter().flat_map(|topic| &topic.logs);
    logs.filter_map(|log| node.log(*log))
        .map(|log| (log.partition(), log.next_offset()))
}

impl Oracles {
    /// Checks an OffsetFetch, sent at the step `began`, that found no offset.
    pub(crate) fn found_no_offset(&mut self, key: &Key, began: u64) {
        if let Some(opening) = self
            .queues
            .resets
            .openings
            .get(key)
            .filter(|opening| opening.step < began)
        {
            let detail = format!(
                "{key:?} has no offset, and is owed the records from {} on",
                opening.end
            );
            self.judge(Err(Violation::new(HAS_OFFSET, detail).about(key)));
        }
    }

    /// Notes that a member without an offset begins at `offset` by its reset policy.
    pub(crate) fn began_by_policy(&mut self, key: &Key, offset: i64) {
        if offset > 0 {
            self.sights.push(Sight::QueueBegunByPolicy);
        }
        self.delivery.processed(key, 0, offset);
    }

    /// Notes that a member begins at the end of a queue. On Kafka its group would do so in every partition of the topic.
    pub(crate) fn began_at_end(&mut self, group: &str, topic: TopicId) {
        if !self.queues.was_queued(topic) {
            return;
        }
        let (node, resets) = (self.replay.node(), &mut self.queues.resets);
        let cursors = node.groups().groups().get(group).map(|group| &group.cursors);
        for (queue, end) in ends(node, topic) {
            let key = (group.to_owned(), (topic, queue));
            if cursors.is_none_or(|cursors| !cursors.contains_key(&key.1)) {
                let end = resets.openings.get(&key).map_or(end, |opening| opening.end);
                self.delivery.processed(&key, 0, end);
                resets.unwanted.insert(key, end);
            }
        }
    }
}
