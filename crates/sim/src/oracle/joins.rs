//! Co-partitioned topics are split only if all of them can be.
//!
//! The oracle judges the moves of a planning round by the logs, the committed offsets and the settings before it.

use std::collections::BTreeSet;

use anabranch_core::elastic::{How, Move};
use anabranch_core::group::Part;
use anabranch_core::meta::Topic;
use anabranch_core::node::Node;

use super::{Verdict, Violation};
use crate::plan::{JOINED, JOINING_GROUP};

/// The sentence about committed offsets.
pub const UNCOMMITTED: &str =
    "a co-partitioned topic with records and no committed offset holds up the split";
/// The sentence about `elastic.mode`.
pub const SWITCHED_OFF: &str = "`elastic.mode=off` on one co-partitioned topic holds for all";

fn topics(node: &Node) -> Option<[&Topic; 2]> {
    Some([node.topic_by_name(JOINED[0])?, node.topic_by_name(JOINED[1])?])
}

/// Returns whether the operator has set `elastic.mode=off` for one of the joined topics.
pub fn is_switched_off(node: &Node) -> bool {
    let mut modes = topics(node)
        .into_iter()
        .flatten()
        .filter_map(|it| it.configs.get("elastic.mode"));
    modes.any(|mode| mode == "off")
}

/// The group that joins two topics, before a planning round.
#[derive(Debug)]
pub struct Joins {
    members: BTreeSet<String>,
    /// The partitions in which one topic has records and no committed offset.
    uncommitted: BTreeSet<i32>,
}

impl Joins {
    /// Looks at the group. Returns `None` unless both topics exist, and all members read both.
    pub fn observe(node: &Node) -> Option<Self> {
        let topics = topics(node)?;
        let members = &node.groups().groups().get(JOINING_GROUP)?.consumer()?.members;
        let reads_both = members.values().all(|state| {
            let is_read = |name: &&str| state.member.topics.iter().any(|topic| topic == name);
            JOINED.iter().all(is_read)
        });
        let brakes = node.groups().brakes(JOINING_GROUP).parts;
        // No member reads a partition that the operator has suspended.
        let is_suspended = |topic: &Topic, partition: i32| {
            let parts = [
                Part::Topic(topic.name.clone()),
                Part::Partition(topic.name.clone(), partition),
            ];
            parts
                .iter()
                .any(|part| brakes.get(part).is_some_and(|brake| brake.is_suspended))
        };
        let lacks_commit = |topic: &Topic, partition: i32| {
            let log = topic.log(partition).and_then(|id| node.log(id));
            log.is_some_and(|log| log.decided_start() < log.last_stable_offset())
                && !is_suspended(topic, partition)
                && node
                    .groups()
                    .committed(JOINING_GROUP, (topic.id, partition))
                    .is_none()
        };
        let uncommitted = (0..topics[0].partitions())
            .filter(|partition| topics.iter().any(|topic| lacks_commit(topic, *partition)));
        reads_both.then(|| Self {
            members: members.keys().cloned().collect(),
            uncommitted: uncommitted.collect(),
        })
    }

    /// Checks a move that the planning round has begun.
    ///
    /// # Errors
    /// It breaks a rule of co-partitioned topics.
    pub fn check(&self, node: &Node, moved: &Move) -> Verdict {
        let leaves_member = moved.from.as_ref().is_some_and(|id| self.members.contains(id));
        let sentence = match moved.how {
            How::Divide if leaves_member && is_switched_off(node) => SWITCHED_OFF,
            How::Divide if leaves_member && self.uncommitted.contains(&moved.of.partition) => UNCOMMITTED,
            _ => return Ok(()),
        };
        let detail = format!("{} is split from {:?} to {}", moved.of, moved.from, moved.to);
        Err(Violation::new(sentence, detail))
    }
}
