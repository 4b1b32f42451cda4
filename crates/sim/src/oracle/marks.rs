//! A group is marked as one that is not split only for what its members did. The broker's reason is not read.
//!
//! A mark uses its cause up. After `group resume` the cause counts again only if it still lasts.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::{ChainState, Cursor, Divided};
use anabranch_core::node::Node;

use super::commits::Key;
use super::exemptions::Exemption;
use super::{Oracles, Violation};
use crate::message::Tp;

/// The sentence.
pub const SENTENCE: &str = "a group is marked only for what its members did";

/// How long a member must have left a record of its slice uncommitted, in milliseconds, as the manual says.
const STALL_MS: u64 = 10_000;

/// The causes for marks in all groups.
#[derive(Debug, Default)]
pub struct Marks {
    /// Groups whose application commits only unbroken runs of offsets.
    pub unbroken_run_groups: BTreeSet<String>,
    /// The topics of each group that commits in transactions and has a member that offers the range assignor.
    pub ranged_transactions: BTreeMap<String, Vec<String>>,
    own_positions: BTreeMap<(usize, Key), OwnPosition>,
    /// The highest acknowledged commit of each member, and the step at which it was first sent.
    progress: BTreeMap<(String, Tp), (i64, u64)>,
    /// The latest commit of each member that has reached the broker, and the step at which it first did.
    arrived: BTreeMap<(String, Tp), (i64, u64)>,
    /// Groups in which a member was stalled when the broker decided on a mark that is not durable yet, once for each mark.
    stalled: Vec<String>,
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

    /// Notes that a commit has reached the broker. If its response is lost, repeating it is no further progress.
    pub(crate) fn commit_arrived(&mut self, member: &str, tp: Tp, offset: i64, step: u64) {
        let latest = self.arrived.entry((member.to_owned(), tp)).or_default();
        if offset != latest.0 {
            *latest = (offset, step);
        }
    }

    /// Notes the acknowledgement of a commit that was sent at the step `sent`.
    pub(super) fn committed(&mut self, member: &str, tp: Tp, offset: i64, sent: u64) {
        let key = (member.to_owned(), tp);
        let arrived = self.arrived.get(&key).filter(|(latest, _)| *latest == offset);
        let first_sent = arrived.map_or(sent, |(_, step)| sent.min(*step));
        let highest = self.progress.entry(key).or_default();
        if offset > highest.0 {
            *highest = (offset, first_sent);
        }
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
        if let Some(at) = self.stalled.iter().position(|one| one == group) {
            self.stalled.remove(at);
            return Some(if self.unbroken_run_groups.contains(group) {
                Exemption::MarkForUnbrokenRuns
            } else {
                Exemption::MarkForStandstill
            });
        }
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

impl Oracles {
    /// Looks for a stalled member when the broker decides on a mark: it may have committed when that is durable.
    pub fn marking(&mut self, group: &str) {
        let found = self.replay.groups().groups().get(group);
        let mut cursors = found.into_iter().flat_map(|group| &group.cursors);
        let is_stalled = cursors.any(|(tp, cursor)| match cursor {
            Cursor::Divided(split) => self.has_stalled_member(&(group.to_owned(), *tp), split),
            Cursor::Plain(_) => false,
        });
        if is_stalled {
            self.marks.stalled.push(group.to_owned());
        } else {
            self.marks.stalled.retain(|one| one != group);
        }
    }

    /// Returns whether, for [`STALL_MS`], a member has had a slice with an uncommitted record and has made no progress.
    fn has_stalled_member(&self, key: &Key, split: &Divided) -> bool {
        let Some(records) = self.replay.truth().in_group(key) else {
            return false;
        };
        let is_long_ago = |ms: u64| ms + STALL_MS <= self.ms_at(self.step);
        let mut held = split
            .chains()
            .filter(|(_, chain)| chain.state() == ChainState::Held);
        held.any(|(name, chain)| {
            let progress = self.marks.progress.get(&(chain.member().to_owned(), key.1));
            let since = self
                .slices
                .since(key.1, name)
                .max(progress.map(|(_, step)| *step));
            let is_waiting = |slot| {
                let from = self.progress.resume(key, slot);
                let uncommitted = records
                    .of_slot(slot)
                    .iter()
                    .filter(|offset| Some(**offset) >= from);
                uncommitted
                    .filter_map(|offset| self.ledger.get(records.at(*offset)?.0))
                    .any(|sent| is_long_ago(sent.sent_ms))
            };
            since.is_some_and(|step| is_long_ago(self.ms_at(step))) && chain.slots().iter().any(is_waiting)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Run;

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
    fn a_commit_that_is_repeated_after_a_lost_response_is_progress_only_once() {
        let (tp, mut marks) = (Tp::default(), Marks::default());
        marks.commit_arrived("m", tp, 128, 10);
        marks.commit_arrived("m", tp, 128, 21);
        marks.committed("m", tp, 128, 20);
        assert_eq!(marks.progress[&("m".to_owned(), tp)], (128, 10));
        marks.commit_arrived("m", tp, 129, 31);
        marks.committed("m", tp, 129, 30);
        assert_eq!(marks.progress[&("m".to_owned(), tp)], (129, 30));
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
            ctx.oracle.marking(&group);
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
