//! While a group has a member that must not be given a share, or members that cannot be told apart, nothing is divided. Who
//! those are the simulation knows by their addresses, and need not ask the broker's own list.
//!
//! A compacted topic stands in the way too. The operator may accept that, and libraries that are only untested.

use std::collections::BTreeSet;

use anabranch_core::elastic::{Decision, Kind};
use anabranch_core::group::state::ConsumerGroup;
use anabranch_core::node::Node;

use super::{Verdict, Violation};
use crate::client::admin::{CLEANUP_POLICY, LOOKUP};

/// The sentence.
pub const SENTENCE: &str = "nothing is divided while a group has a member that must not get a share, or two that cannot be told apart";

/// The sentence about topics.
pub const COMPACTED: &str = "a group that reads a compacted topic is split only if the operator accepts that";

/// Addresses of clients that stand in the way.
#[derive(Debug, Default)]
pub struct Strangers {
    /// The groups have `client` in `elastic.accept`, which admits the libraries that are only untested.
    pub accepts_clients: bool,
    /// They have `compacted` there.
    pub accepts_compacted: bool,
    strange: BTreeSet<String>,
    twins: BTreeSet<String>,
}

impl Strangers {
    /// The client at this address has a library that must not be given shares.
    pub fn strange(&mut self, host: &str) {
        self.strange.insert(host.to_owned());
    }

    /// Several consumers of one process are at this address.
    pub fn twins(&mut self, host: &str) {
        self.twins.insert(host.to_owned());
    }

    /// A decision about a group is durable.
    pub fn decided(&self, node: &Node, id: &str, decision: &Decision) -> Verdict {
        if !matches!(decision.change.kind, Kind::Split | Kind::Steal | Kind::Isolate) {
            return Ok(());
        }
        if self.has_compacted_topic(node, id) {
            return Err(Violation::new(COMPACTED, format!("group {id}: {decision:?}")));
        }
        let group = node.groups().groups().get(id).and_then(|group| group.consumer());
        match group.and_then(|group| self.unfit(group)) {
            None => Ok(()),
            Some(host) => Err(Violation::new(
                SENTENCE,
                format!("{decision:?}, with a member at {host}"),
            )),
        }
    }

    /// Returns whether a group subscribes to a compacted topic, which the operator has not accepted.
    pub fn has_compacted_topic(&self, node: &Node, id: &str) -> bool {
        !self.accepts_compacted && Self::reads_compacted_topic(node, id)
    }

    /// Returns whether a group subscribes to a compacted topic, accepted or not.
    pub(super) fn reads_compacted_topic(node: &Node, id: &str) -> bool {
        let group = node.groups().groups().get(id).and_then(|group| group.consumer());
        let members = group.into_iter().flat_map(|group| group.members.values());
        let mut topics = members.flat_map(|state| &state.member.topics);
        let is_compacted = node
            .topic_by_name(LOOKUP)
            .is_some_and(|topic| topic.configs.contains_key(CLEANUP_POLICY));
        is_compacted && topics.any(|topic| topic == LOOKUP)
    }

    /// Returns the address of a member that stands in the way of a split, if the group has one.
    pub fn unfit<'a>(&self, group: &'a ConsumerGroup) -> Option<&'a str> {
        let hosts = || {
            group
                .members
                .values()
                .map(|state| state.member.client_host.as_str())
        };
        let is_twin =
            |host: &str| self.twins.contains(host) && hosts().filter(|other| *other == host).count() > 1;
        hosts().find(|host| self.strange.contains(*host) || is_twin(host))
    }
}
