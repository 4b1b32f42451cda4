//! In a partition without a commit, a rebalance that the broker causes makes `auto.offset.reset=latest` skip nothing.
//!
//! Until the broker has revoked a partition of a group, and again once all members have left, each assignment is one that
//! Kafka makes too. Its member may begin at the end.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::GroupChange;
use anabranch_core::group::state::{Group, Sharing};
use anabranch_core::node::Node;

use super::commits::Key;
use super::{Oracles, Violation};
use crate::sights::Sight;

/// The sentence.
pub const SENTENCE: &str =
    "after a revocation by the broker, a partition without a commit begins where its last owner began";

/// Where members began by their reset policy.
#[derive(Debug, Default)]
pub struct Starts {
    offsets: BTreeMap<Key, i64>,
    /// The groups in which the broker has revoked a partition.
    revoked: BTreeSet<String>,
}

impl Starts {
    /// Notes a durable change. `node` is the state after it.
    pub(super) fn changed(&mut self, node: &Node, change: &GroupChange) {
        match change {
            GroupChange::Shared { group, sharers, .. }
                if sharers.values().any(|one| *one == Sharing::Yields) =>
            {
                self.revoked.insert(group.clone());
            }
            GroupChange::MemberGone { group, .. }
                if node.groups().groups().get(group).is_none_or(Group::is_empty) =>
            {
                self.revoked.remove(group);
                self.offsets.retain(|key, _| key.0 != *group);
            }
            _ => {}
        }
    }

    /// Notes an assignment callback.
    pub(super) fn assigned(&mut self, key: &Key) {
        if !self.revoked.contains(&key.0) {
            self.offsets.remove(key);
        }
    }
}

impl Oracles {
    /// Checks the offset that a member was told as the end of a partition without a commit.
    pub(crate) fn check_start(&mut self, key: &Key, member: &str, offset: i64) {
        if !self.replay.is_member(&key.0, member) {
            return;
        }
        let Some(before) = self.starts.offsets.insert(key.clone(), offset) else {
            return;
        };
        self.sights.push(Sight::BegunAgainWithoutCommit);
        if offset > before.max(self.log_start.allowed(key.1)) {
            let detail = format!("{member} begins {key:?} at {offset}, and the last owner began at {before}");
            self.judge(Err(Violation::new(SENTENCE, detail).about(key)));
        }
    }
}
