//! A member that sends its heartbeats stays in its group, unless it is slow to follow a change of the members or their topics.
//!
//! The other oracles do not count what a removed member does, so the broker could otherwise excuse itself by a removal.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::GroupChange;
use anabranch_core::group::state::MemberState;
use anabranch_core::ids::TopicId;
use anabranch_core::node::Node;

use super::work::Worker;
use super::{Oracles, Verdict, Violation};
use crate::client::member::{SESSION_MS, Style};
use crate::message::Tp;

/// The sentence about a member that owes nothing.
pub const SENTENCE: &str = "a member is removed only if it has left, was replaced, or has let a timeout pass";
/// The sentence about one that is slow to revoke.
pub const OWN_MOVE: &str = "a move that the broker begins removes no member that sends heartbeats";

/// The partition counts of the topics that a member subscribes to.
type Topics = BTreeMap<TopicId, usize>;

/// What the heartbeats of the members have shown. Times are milliseconds since the start of the run.
#[derive(Debug, Default)]
pub struct Removals {
    /// The session timeout of the consumer protocol, in milliseconds.
    pub modern_session_ms: u64,
    /// The shortest rebalance timeout, in milliseconds.
    pub rebalance_ms: u64,
    /// The clients whose batches outlast that timeout. A change of the members can remove them at work, as on Kafka.
    pub with_long_batches: BTreeSet<usize>,
    members: BTreeMap<String, Heard>,
    /// The members that were removed within their session, for being slow to follow a change that Kafka has too.
    removed_in_rebalance: BTreeSet<String>,
    /// The last step at which each group has had a reason for a rebalance on Kafka.
    changed: BTreeMap<String, u64>,
    /// The partitions that have been in a target assignment of each group.
    targeted: BTreeMap<String, BTreeSet<Tp>>,
}

#[derive(Debug, Default)]
struct Heard {
    /// Until when its session lasts at least.
    session_until_ms: u64,
    /// Until when no timeout at all can pass.
    safe_until_ms: u64,
    /// Its latest heartbeat, if that found it with its whole target assignment.
    resting: Option<Rest>,
    /// The latest such heartbeat that a further one has confirmed.
    rested: Option<Rest>,
}

#[derive(Clone, Debug)]
struct Rest {
    step: u64,
    topics: Topics,
}

fn state<'a>(node: &'a Node, group: &str, member: &str) -> Option<&'a MemberState> {
    node.groups().groups().get(group)?.consumer()?.members.get(member)
}

fn topics_of(node: &Node, state: &MemberState) -> Topics {
    let found = state
        .member
        .topics
        .iter()
        .filter_map(|name| node.topic_by_name(name));
    found.map(|topic| (topic.id, topic.logs.len())).collect()
}

fn has_target(state: &MemberState) -> bool {
    let assigned = state.current.assigned.iter();
    let assigned = assigned.map(|(topic, held)| (*topic, BTreeSet::from_iter(held.keys().copied())));
    state.current.revoking.is_empty() && assigned.collect::<BTreeMap<_, _>>() == state.target
}

impl Removals {
    fn renew(&mut self, member: &str, sent_ms: u64, style: Style, owes_nothing: bool) -> &mut Heard {
        let session_ms = match style {
            Style::Modern => self.modern_session_ms,
            Style::Eager | Style::Cooperative => u64::from(SESSION_MS.unsigned_abs()),
        };
        let heard = self.members.entry(member.to_owned()).or_default();
        heard.session_until_ms = sent_ms + session_ms;
        if owes_nothing {
            // The response to its next heartbeat may ask for a revocation, and get lost.
            heard.safe_until_ms = sent_ms + session_ms.min(self.rebalance_ms);
        }
        heard
    }

    /// Returns whether a member with long batches was removed as Kafka would have: it has sent its heartbeats, and its batch
    /// has outlasted a rebalance that the broker did not cause.
    pub(super) fn has_outlasted_rebalance(&self, worker: &Worker<'_>) -> bool {
        self.with_long_batches.contains(&worker.client) && self.removed_in_rebalance.contains(worker.member)
    }

    /// Notes that a member leaves, or that another process is going to take its instance id.
    pub fn leaves(&mut self, member: &str) {
        self.members.remove(member);
    }

    /// Checks a change that becomes durable. `node` is the state before it.
    pub(super) fn changing(&mut self, node: &Node, change: &GroupChange, step: u64, now_ms: u64) -> Verdict {
        let group = change.group();
        let found = node
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        // A group with a client leader also rebalances when a member joins again.
        let is_led = found.is_none_or(|consumer| consumer.led.is_some());
        let is_change = match change {
            GroupChange::MemberGone { member_id, .. } => {
                let topics = state(node, group, member_id).map(|state| topics_of(node, state));
                self.removed(group, member_id, topics.as_ref().filter(|_| !is_led), now_ms)?;
                true
            }
            GroupChange::Member { member, .. } => state(node, group, &member.member_id).is_none_or(|old| {
                old.member.topics != member.topics || old.member.assignor != member.assignor
            }),
            GroupChange::Led { .. } => true,
            // A node learns of a new partition some time after Kafka has created it.
            GroupChange::Target { partitions, .. } => {
                let targeted = self.targeted.entry(group.to_owned()).or_default();
                let known = targeted.len();
                for (topic, numbers) in partitions {
                    targeted.extend(numbers.iter().map(|number| (*topic, *number)));
                }
                targeted.len() > known
            }
            _ => false,
        };
        if is_change {
            self.changed.insert(group.to_owned(), step);
        }
        Ok(())
    }

    /// `topics` is `None` unless the broker assigns.
    fn removed(&mut self, group: &str, member: &str, topics: Option<&Topics>, now_ms: u64) -> Verdict {
        self.removed_in_rebalance.remove(member);
        let Some(heard) = self.members.remove(member) else {
            return Ok(());
        };
        let has_no_reason = heard
            .rested
            .is_some_and(|rest| Some(&rest.topics) == topics && self.changed.get(group) < Some(&rest.step));
        let until_ms = heard.session_until_ms;
        let detail = format!("{member} is removed at {now_ms} ms, and its session lasts until {until_ms} ms");
        if now_ms < heard.safe_until_ms {
            Err(Violation::new(SENTENCE, detail))
        } else if now_ms < until_ms && has_no_reason {
            Err(Violation::new(OWN_MOVE, detail))
        } else {
            if now_ms < until_ms {
                self.removed_in_rebalance.insert(member.to_owned());
            }
            Ok(())
        }
    }
}

impl Oracles {
    /// Notes that a heartbeat which was sent at the step `sent` has restarted a session.
    pub fn heartbeat_answered(&mut self, worker: &Worker<'_>, sent: u64, style: Style, owes_nothing: bool) {
        let node = self.replay.node();
        let resting =
            state(node, worker.group, worker.member).filter(|state| owes_nothing && has_target(state));
        let resting = resting.map(|state| Rest {
            step: self.step,
            topics: topics_of(node, state),
        });
        let sent_ms = self.ms_at(sent);
        let heard = self.removals.renew(worker.member, sent_ms, style, owes_nothing);
        let earlier = std::mem::replace(&mut heard.resting, resting);
        if heard.resting.is_some() && earlier.is_some() {
            heard.rested = earlier;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn oracle() -> Removals {
        Removals {
            modern_session_ms: 20_000,
            rebalance_ms: 8_000,
            ..Removals::default()
        }
    }

    #[test]
    fn a_removal_within_the_session_is_noticed_unless_the_member_has_left() {
        let mut oracle = oracle();
        for member in ["a", "b", "c"] {
            oracle.renew(member, 1_000, Style::Eager, true);
        }
        oracle.leaves("c");
        assert!(oracle.removed("g", "a", None, 6_999).is_err());
        oracle.removed("g", "b", None, 7_000).unwrap();
        oracle.removed("g", "c", None, 1_001).unwrap();
    }

    #[test]
    fn the_rebalance_timeout_binds_only_after_a_change() {
        for (changed, at_ms, is_right) in [
            (4, 9_000, false),
            (5, 8_999, false),
            (5, 9_000, true),
            (4, 21_000, true),
        ] {
            let mut oracle = oracle();
            oracle.renew("a", 1_000, Style::Modern, true).rested = Some(Rest {
                step: 5,
                topics: Topics::new(),
            });
            oracle.changed.insert("g".to_owned(), changed);
            let verdict = oracle.removed("g", "a", Some(&Topics::new()), at_ms);
            assert_eq!(verdict.is_ok(), is_right, "step {changed}, {at_ms} ms");
            assert_eq!(
                oracle.removed_in_rebalance.contains("a"),
                is_right && changed == 5
            );
        }
    }
}
