//! The planner moves keys of co-partitioned topics only when the reference says that it may.
//!
//! The oracle looks at the group before each planning round, and judges the moves of that round by the logs, the
//! committed offsets, the members and the settings. All moments are milliseconds since the start of the run.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::elastic::{How, Move};
use anabranch_core::group::state::{ConsumerGroup, same_partitions};
use anabranch_core::meta::Topic;
use anabranch_core::node::Node;

use super::callbacks::HANDOVER;
use super::{Verdict, Violation};
use crate::declaration::ORDER;
use crate::plan::{JOINED, JOINING_GROUP};

/// The sentence about partitions that are not split.
pub const WHOLE: &str = "the planner moves no whole partition of co-partitioned topics";
/// The sentence about keys.
pub const IN_STREAM: &str = "keys of co-partitioned topics do not move in the middle of a stream";
/// The sentence about committed offsets.
pub const UNCOMMITTED: &str =
    "a co-partitioned topic with records and no committed offset holds up the split";
/// The sentence about `elastic.mode`.
pub const SWITCHED_OFF: &str = "`elastic.mode=off` on one co-partitioned topic holds for all";

/// A topic counts as silent a little before the 3 s of the reference, since only planning rounds see its end.
const SILENT_MS: u64 = 2_500;

/// A backlog is gone when so many planning rounds have found all its records committed.
const CAUGHT_UP_ROUNDS: u32 = 3;

/// What is known of the group that joins two topics.
#[derive(Debug, Default)]
pub struct Joins {
    /// The run has such a group.
    pub is_watched: bool,
    /// The operator has enabled it or set `seamless`, now or earlier. Its keys may then move at any time.
    pub was_declared: bool,
    /// Each member with its topics.
    members: BTreeMap<String, BTreeSet<String>>,
    partitions: BTreeMap<i32, Pair>,
}

/// One partition of both topics.
#[derive(Debug, Default)]
struct Pair {
    logs: [Log; 2],
    /// The planning rounds that have found everything committed since the members last changed.
    caught_up_rounds: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Log {
    start: i64,
    end: i64,
    grown_ms: Option<u64>,
    committed: Option<i64>,
    /// The end at the latest lull, or at the latest change of the members, which may be the start of the group.
    end_at_lull: i64,
}

impl Log {
    fn is_silent(&self, now_ms: u64) -> bool {
        self.grown_ms.is_none_or(|at_ms| at_ms + SILENT_MS <= now_ms)
    }
}

impl Pair {
    fn may_move(&self, now_ms: u64) -> bool {
        // The first record after a lull is delivered before the split.
        let follows_lull = |log: &Log| log.committed.is_none_or(|offset| offset <= log.end_at_lull + 1);
        self.caught_up_rounds < CAUGHT_UP_ROUNDS
            || self.logs.iter().all(follows_lull)
            || self.logs.iter().any(|log| log.is_silent(now_ms))
    }
}

fn group(node: &Node) -> Option<&ConsumerGroup> {
    node.groups().groups().get(JOINING_GROUP)?.consumer()
}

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

impl Joins {
    /// Looks at the group before a planning round.
    pub fn observe(&mut self, node: &Node, now_ms: u64) {
        let Some(topics) = topics(node) else {
            // A power cut has lost the creation of a topic, so the other one has no sibling.
            return self.partitions.clear();
        };
        self.was_declared |= topics
            .iter()
            .any(|topic| topic.configs.contains_key(HANDOVER) || topic.configs.contains_key(ORDER));
        let states = || group(node).into_iter().flat_map(|group| &group.members);
        let members = states().map(|(id, state)| (id.clone(), state.member.topics.iter().cloned().collect()));
        let before = std::mem::replace(&mut self.members, members.collect());
        let has_changed = before != self.members;
        let is_at_work = self.members.len() > 1
            && !is_switched_off(node)
            && states().all(|(_, state)| same_partitions(&state.current.assigned, &state.target))
            && !node.groups().brakes(JOINING_GROUP).is_suspended;
        for partition in 0..topics[0].partitions() {
            let pair = self.partitions.entry(partition).or_default();
            for (log, topic) in pair.logs.iter_mut().zip(topics) {
                let Some(found) = topic.log(partition).and_then(|id| node.log(id)) else {
                    continue;
                };
                if std::mem::replace(&mut log.end, found.last_stable_offset()) != log.end {
                    log.grown_ms = Some(now_ms);
                }
                log.start = found.decided_start();
                log.committed = node.groups().committed(JOINING_GROUP, (topic.id, partition));
            }
            if has_changed || pair.logs.iter().all(|log| log.is_silent(now_ms)) {
                pair.logs.iter_mut().for_each(|log| log.end_at_lull = log.end);
            }
            if has_changed {
                pair.caught_up_rounds = 0;
            } else if is_at_work && pair.logs.iter().all(|log| log.committed >= Some(log.end)) {
                pair.caught_up_rounds += 1;
            }
        }
    }

    /// Checks a move that the planning round has begun.
    ///
    /// # Errors
    /// It breaks a rule of co-partitioned topics.
    pub fn check(&self, node: &Node, moved: &Move, now_ms: u64) -> Verdict {
        let Some(pair) = self.partitions.get(&moved.of.partition) else {
            return Ok(());
        };
        let reads_both = |topics: &BTreeSet<String>| JOINED.iter().all(|name| topics.contains(*name));
        let leaves_member = moved
            .from
            .as_ref()
            .is_some_and(|id| self.members.contains_key(id));
        if !leaves_member || !self.members.values().all(reads_both) {
            return Ok(());
        }
        let lacks_commit = |log: &Log| log.committed.is_none() && log.start < log.end;
        let groups = node.groups();
        let has_to_end = is_switched_off(node)
            || groups.brakes(JOINING_GROUP).slices_max.is_some()
            || groups.groups()[JOINING_GROUP].never_split.is_some();
        let sentence = match moved.how {
            How::Divide if is_switched_off(node) => SWITCHED_OFF,
            How::Divide if pair.logs.iter().any(lacks_commit) => UNCOMMITTED,
            _ if self.was_declared => return Ok(()),
            How::Assign => WHOLE,
            How::Divide | How::Regrant | How::Plain if !has_to_end && !pair.may_move(now_ms) => IN_STREAM,
            _ => return Ok(()),
        };
        let detail = format!(
            "{:?} of {} from {:?} to {} at {now_ms} ms: {pair:?}",
            moved.how, moved.of, moved.from, moved.to
        );
        Err(Violation::new(sentence, detail))
    }
}
