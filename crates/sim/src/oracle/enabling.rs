//! A group that was never enabled is as on Kafka. One that is disabled is split no further, and its slices merge.
//!
//! `rising` and `progress` have no exemption for disabling, so that merge lets no offset fall and repeats no record.

use std::collections::BTreeMap;

use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_core::elastic::{Decision, Kind};
use anabranch_core::group::state::ConsumerGroup;
use anabranch_core::ids::TopicId;
use anabranch_core::node::Node;

use super::boundary::Boundary;
use super::commits::Key;
use super::{Verdict, Violation, moves, slice_of};
use crate::client::admin::QUEUED;
use crate::declaration::{ORDER, STORED_DISABLED};
use crate::message::Tp;

/// The sentence about offsets.
pub const LOG_OFFSETS: &str = "a group that was never enabled sees no slice offset";
/// The sentence about responses.
pub const WHOLE_RESPONSES: &str = "a group that was never enabled gets no smaller response than from Kafka";
/// The sentence about revocations.
pub const NO_MOVES: &str = "the planner revokes nothing from a group that was never enabled";
/// The sentence about upstream mode.
pub const STAYS_WITH_KAFKA: &str = "a node leaves a group that was never enabled with Kafka";
/// The sentence about new splits.
pub const NO_SPLIT: &str = "a group that is disabled is split no further";
/// The sentence about old splits.
pub const MERGES: &str = "the slices of a group that is disabled merge at one member";

/// What the operator of a run does.
#[derive(Debug, Default)]
pub struct Enabling {
    /// The groups are never enabled.
    pub is_absent: bool,
    /// The moving group of upstream mode is enabled all the same, by its own settings.
    pub enables_movers: bool,
    /// An operator limits the rate of groups, which makes their responses smaller.
    pub has_brakes: bool,
}

/// The member that is to have each partition, by group.
pub type Targets = BTreeMap<Key, String>;

impl Enabling {
    /// Returns whether the operator never enables a group.
    pub fn is_never_enabled(&self, group: &str) -> bool {
        self.is_absent && !(self.enables_movers && group == moves::GROUP)
    }

    /// Checks an offset that a member is shown.
    ///
    /// # Errors
    /// It is in a slice, and the group was never enabled.
    pub fn check_offset(&self, key: &Key, offset: i64) -> Verdict {
        match slice_of(offset).filter(|_| self.is_never_enabled(&key.0)) {
            Some(slice) => Err(Violation::new(LOG_OFFSETS, format!("{key:?} sees {slice:?}")).about(key)),
            None => Ok(()),
        }
    }

    /// Checks a Fetch of a topic. `is_limited` says whether it gets less than all records that fit its limits.
    ///
    /// # Errors
    /// It is limited, and the groups were never enabled.
    pub fn check_response(&self, topic: TopicId, is_limited: bool) -> Verdict {
        let is_enabled = !self.is_absent || (self.enables_movers && topic == moves::PARTITION.0);
        if is_limited && !is_enabled && !self.has_brakes {
            return Err(Violation::new(
                WHOLE_RESPONSES,
                format!("a Fetch of {topic:?} is limited"),
            ));
        }
        Ok(())
    }

    /// Checks a durable decision of the planner. Queue mode needs no enabling.
    ///
    /// # Errors
    /// It moves something else in a group that was never enabled.
    pub fn check_decision(&self, node: &Node, group: &str, decision: &Decision) -> Verdict {
        let is_of_queues = decision.change.kind == Kind::Balance && reads_queues(node, group);
        if self.is_never_enabled(group) && !is_of_queues {
            return Err(Violation::new(NO_MOVES, format!("group {group}: {decision:?}")));
        }
        Ok(())
    }

    /// Returns the target assignments of the groups that were never enabled, and read no topic in queue mode.
    pub fn targets(&self, node: &Node) -> Targets {
        let mut targets = Targets::new();
        for (id, group) in consumer_groups(node) {
            if !self.is_never_enabled(id) || reads_queues(node, id) {
                continue;
            }
            for (member, state) in &group.members {
                for (topic, partitions) in &state.target {
                    let keys = partitions
                        .iter()
                        .map(|partition| (id.clone(), (*topic, *partition)));
                    targets.extend(keys.map(|key| (key, member.clone())));
                }
            }
        }
        targets
    }

    /// Checks that a planning round has left the targets as they were `before` it.
    ///
    /// # Errors
    /// A partition is to leave its member.
    pub fn check_targets(&self, node: &Node, before: &Targets) -> Verdict {
        let after = self.targets(node);
        match before
            .iter()
            .find(|(key, member)| after.get(*key) != Some(*member))
        {
            Some((key, member)) => {
                Err(Violation::new(NO_MOVES, format!("{key:?} leaves {member}")).about(key))
            }
            None => Ok(()),
        }
    }
}

fn consumer_groups(node: &Node) -> impl Iterator<Item = (&String, &ConsumerGroup)> {
    let groups = node.groups().groups().iter();
    groups.filter_map(|(id, group)| Some((id, group.consumer()?)))
}

fn subscriptions<'a>(node: &'a Node, id: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    let group = node.groups().groups().get(id).and_then(|group| group.consumer());
    let members = group.into_iter().flat_map(|group| group.members.values());
    members.flat_map(|state| &state.member.topics)
}

fn reads_queues(node: &Node, group: &str) -> bool {
    subscriptions(node, group).any(|topic| topic == QUEUED)
}

/// Returns whether the operator has set `elastic.order=partition` for a topic that a group subscribes to, or, without
/// members, has committed in.
pub fn is_disabled(node: &Node, id: &str) -> bool {
    let empty = node.groups().groups().get(id).filter(|group| group.is_empty());
    let committed = empty.into_iter().flat_map(|group| group.cursors.keys());
    let named = subscriptions(node, id).filter_map(|name| node.topic_by_name(name));
    let mut topics = named.chain(committed.filter_map(|tp| node.topic_by_id(tp.0)));
    topics.any(|topic| {
        topic
            .configs
            .get(ORDER)
            .is_some_and(|order| order == STORED_DISABLED)
    })
}

/// Returns how many members share each partition of the groups that are disabled.
pub fn disabled_sharers(node: &Node) -> BTreeMap<Key, usize> {
    let disabled = consumer_groups(node).filter(|(id, _)| is_disabled(node, id));
    let counts = disabled.flat_map(|(id, group)| {
        let shared = group.shared.iter();
        shared.map(move |(tp, sharers): (&Tp, _)| ((id.clone(), *tp), sharers.len()))
    });
    counts.collect()
}

/// Checks that a planning round has split no partition of a disabled group, given its sharers `before` the round.
///
/// # Errors
/// A partition is shared that was not.
pub fn check_no_split(node: &Node, before: &BTreeMap<Key, usize>) -> Verdict {
    let is_new = |key: &&Key| !before.contains_key(*key) && !may_follow_split(node, key);
    match disabled_sharers(node).keys().find(is_new) {
        Some(key) => Err(Violation::new(NO_SPLIT, format!("{key:?} is shared")).about(key)),
        None => Ok(()),
    }
}

/// Returns whether a partition is split, or one of its number in another topic. If the two are co-partitioned, the member
/// that gets all slots of the split one is also listed for the other. The end of a deferral lists the
/// owners of all partitions, since they revoke for it.
fn may_follow_split(node: &Node, (group, tp): &Key) -> bool {
    let mut cursors = node.groups().groups()[group].cursors.iter();
    cursors.any(|(other, cursor)| {
        (other.1 == tp.1 && matches!(cursor, Cursor::Divided(_))) || Boundary::of(cursor).is_some()
    })
}

/// Checks that one member at most holds slices of a partition, if its group is disabled.
///
/// # Errors
/// Several do. That is a violation only once the run has waited long enough.
pub fn check_merged(node: &Node) -> Verdict {
    let disabled = node
        .groups()
        .groups()
        .iter()
        .filter(|(id, _)| is_disabled(node, id));
    for (id, group) in disabled {
        for (tp, cursor) in &group.cursors {
            let Cursor::Divided(split) = cursor else { continue };
            let holders = split
                .chains()
                .filter(|(_, chain)| chain.state() == ChainState::Held)
                .count();
            if holders > 1 {
                let key = (id.clone(), *tp);
                return Err(Violation::new(MERGES, format!("{key:?} has {holders} holders")).about(&key));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use anabranch_core::cursor::{SliceId, SliceOffset};

    use super::*;

    #[test]
    fn slice_offsets_and_short_responses_are_noticed_unless_the_group_is_enabled() {
        let oracle = |is_absent| Enabling {
            is_absent,
            enables_movers: true,
            has_brakes: false,
        };
        let in_slice = (1 << 46) + 7;
        assert_eq!(
            SliceOffset::from_wire(in_slice).and_then(SliceOffset::slice),
            SliceId::new(1)
        );
        let passes = |is_absent, group: &str, offset| {
            oracle(is_absent)
                .check_offset(&(group.to_owned(), Tp::default()), offset)
                .is_ok()
        };
        assert!(!passes(true, "g", in_slice));
        assert!(passes(true, "g", 7) && passes(false, "g", in_slice) && passes(true, moves::GROUP, in_slice));
        let topic = TopicId::default();
        assert!(oracle(true).check_response(topic, true).is_err());
        assert!(
            oracle(true).check_response(topic, false).is_ok()
                && oracle(false).check_response(topic, true).is_ok()
        );
    }
}
