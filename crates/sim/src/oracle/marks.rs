//! A group is marked as one that is not split only for what its members did. The broker's reason is not read.
//!
//! A mark uses its cause up. After `group resume` the cause counts again only if it still lasts.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::node::Node;

use super::Violation;
use super::commits::Key;
use super::exemptions::Exemption;

/// The sentence.
pub const SENTENCE: &str = "a group is marked only for what its members did";

/// The causes for marks in all groups.
#[derive(Debug, Default)]
pub struct Marks {
    /// The topics of each group that commits in transactions and has a member that offers the range assignor.
    pub ranged_transactions: BTreeMap<String, Vec<String>>,
    own_positions: BTreeMap<(usize, Key), OwnPosition>,
    marked: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct OwnPosition {
    is_revoked: bool,
    is_used: bool,
}

impl Marks {
    /// Notes that a client seeks to a log offset or to the beginning, or commits a log offset out of turn.
    pub fn sets_position(&mut self, client: usize, key: Key) {
        self.own_positions.insert((client, key), OwnPosition::default());
    }

    pub(super) fn revoked(&mut self, client: usize, key: &Key) {
        if let Some(position) = self.own_positions.get_mut(&(client, key.clone())) {
            position.is_revoked = true;
        }
    }

    /// Notes that a client reads a slice, so that its position in an earlier assignment is no cause any more.
    pub(super) fn reads_slice(&mut self, client: usize, key: &Key) {
        self.own_positions
            .retain(|of, position| !(position.is_revoked && of.0 == client && of.1 == *key));
    }

    /// Returns whether a member of a group has set its own position in a partition that it still has.
    pub fn has_own_position(&self, group: &str) -> bool {
        let mut all = self.own_positions.iter();
        all.any(|((_, key), position)| key.0 == group && !position.is_revoked)
    }

    /// Returns whether a group has a durable mark that had a cause.
    pub fn is_marked(&self, group: &str) -> bool {
        self.marked.contains(group)
    }

    /// Checks a durable mark, and returns its cause. `reason` is only for the message.
    pub(super) fn marked(&mut self, node: &Node, group: &str, reason: &str) -> Result<Exemption, Violation> {
        self.marked.insert(group.to_owned());
        let mut topics = self.ranged_transactions.get(group).into_iter().flatten();
        let mut counts = BTreeSet::new();
        if topics.any(|name| {
            node.topic_by_name(name)
                .is_some_and(|topic| !counts.insert(topic.partitions()))
        }) {
            return Ok(Exemption::MarkForTransactions);
        }
        self.take_cause(group)
            .ok_or_else(|| Violation::new(SENTENCE, format!("group {group}: {reason}")))
    }

    fn take_cause(&mut self, group: &str) -> Option<Exemption> {
        let mut has_cause = false;
        for position in self.positions_of(group) {
            has_cause |= !std::mem::replace(&mut position.is_used, true);
        }
        has_cause.then_some(Exemption::MarkForOwnPosition)
    }

    /// Notes that a group has no mark any more.
    pub(super) fn cleared(&mut self, group: &str) {
        self.marked.remove(group);
        for position in self.positions_of(group) {
            position.is_used &= position.is_revoked;
        }
    }

    fn positions_of(&mut self, group: &str) -> impl Iterator<Item = &mut OwnPosition> {
        let all = self.own_positions.iter_mut();
        all.filter_map(move |((_, key), position)| (key.0 == group).then_some(position))
    }
}

#[cfg(test)]
mod tests {
    use anabranch_core::cursor::Cursor;

    use super::*;
    use crate::Run;
    use crate::message::Tp;

    #[test]
    fn a_seek_is_the_cause_of_one_mark_unless_its_assignment_outlasts_that() {
        let (key, mut marks) = (("g".to_owned(), Tp::default()), Marks::default());
        marks.sets_position(1, key.clone());
        assert_eq!(marks.take_cause("h"), None);
        assert!(marks.take_cause("g").is_some());
        marks.cleared("g");
        marks.revoked(1, &key);
        assert!(marks.take_cause("g").is_some());
        marks.cleared("g");
        assert_eq!(marks.take_cause("g"), None);

        marks.sets_position(1, key.clone());
        marks.revoked(1, &key);
        marks.reads_slice(1, &key);
        assert_eq!(marks.take_cause("g"), None, "it has lapsed");
    }

    #[test]
    fn no_words_excuse_the_mark_of_a_group_that_was_just_split() {
        let split_group = |node: &Node| {
            let is_split = |cursor: &Cursor| matches!(cursor, Cursor::Divided(_));
            let mut groups = node.groups().groups().iter();
            groups.find_map(|(id, group)| group.cursors.values().any(is_split).then(|| id.clone()))
        };
        Run::stop_at(split_group, |ctx, group| {
            ctx.oracle.marks = Marks::default();
            let node = ctx.oracle.replay.node();
            for reason in [
                "at the gap",
                "in transactions, and reads topics that the range assignor",
            ] {
                assert!(ctx.oracle.marks.marked(node, &group, reason).is_err());
            }
        });
    }
}
