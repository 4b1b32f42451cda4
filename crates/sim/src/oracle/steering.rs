//! The broker respects what applications do to their position.
//!
//! - A revocation cancels `pause()` in most clients, so the planner revokes nothing from a member whose pause is evident.
//! - A seek to the end on assignment skips nothing if the broker caused that assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_core::group::state::{Sharers, Sharing};

use super::commits::Key;
use crate::message::Tp;

/// The sentence about pauses.
pub const PAUSE: &str = "the planner revokes nothing from a member whose pause is evident";

/// A pause is evident when the broker has seen a client fetch a partition, and then has had no such Fetch and no commit with
/// progress for so many milliseconds.
pub const EVIDENT_MS: u64 = 3_000;

/// What applications have done, and what the broker could see of it.
#[derive(Debug, Default)]
pub struct Steering {
    /// What seeks to the end would have skipped, had the broker not caused their assignments.
    pub(super) undone_seeks: Vec<(Key, Range<i64>)>,
    /// The member id of each client that has paused a partition.
    paused: BTreeMap<(usize, Key), String>,
    /// When a request of a client last showed that it consumes a partition, in milliseconds since the start of the run.
    consumed_ms: BTreeMap<(usize, Tp), u64>,
    /// When the last Fetch of each client arrived, in milliseconds since the start of the run.
    fetched_ms: BTreeMap<usize, u64>,
    /// The partitions that each client has fetched since their assignment, on a connection that is still open.
    readers: BTreeSet<(usize, Tp)>,
    /// The last acknowledged commit of each member.
    acknowledged: BTreeMap<(String, Tp), i64>,
    /// The members that the broker's last revocation of a partition was for.
    moved_for: BTreeMap<Key, BTreeSet<String>>,
    /// The members whose latest assignment of a partition came when no such revocation was for them.
    assigned_anyway: BTreeSet<(Key, String)>,
    /// The sharers of each partition, each with whether it has dropped its slice of its own accord since it was listed.
    sharers: BTreeMap<Key, BTreeMap<String, bool>>,
    /// The partitions that some member has yet to revoke for the broker.
    yielding: BTreeSet<Key>,
}

impl Steering {
    /// Notes a call of `pause()`.
    pub fn paused(&mut self, client: usize, key: Key, member: &str, now_ms: u64) {
        self.consumed_ms.insert((client, key.1), now_ms);
        self.paused.insert((client, key), member.to_owned());
    }

    /// Ends a client's pause of one partition, or of all.
    pub fn resumed(&mut self, client: usize, tp: Option<Tp>) {
        self.paused
            .retain(|(of, key), _| *of != client || tp.is_some_and(|tp| tp != key.1));
    }

    /// Notes that a Fetch has reached the broker.
    pub fn fetched(&mut self, client: usize, tp: Tp, now_ms: u64) {
        self.consumed_ms.insert((client, tp), now_ms);
        self.fetched_ms.insert(client, now_ms);
        self.readers.insert((client, tp));
    }

    /// Notes a revocation, which ends a pause.
    pub fn revoked(&mut self, client: usize, tp: Tp) {
        self.resumed(client, Some(tp));
        self.readers.remove(&(client, tp));
    }

    /// Notes that a connection of one client has closed, or those of all.
    pub fn disconnected(&mut self, client: Option<usize>) {
        self.readers
            .retain(|(of, _)| client.is_some_and(|client| client != *of));
    }

    /// Notes that a commit has reached the broker.
    pub fn committed(&mut self, (client, member): (usize, &str), tp: Tp, offset: i64, now_ms: u64) {
        if self.acknowledged.get(&(member.to_owned(), tp)) != Some(&offset) {
            self.consumed_ms.insert((client, tp), now_ms);
        }
    }

    /// Notes that a commit is acknowledged: the same offset again is no progress.
    pub fn acknowledged(&mut self, member: &str, tp: Tp, offset: i64) {
        self.acknowledged.insert((member.to_owned(), tp), offset);
    }

    /// Returns the evident pauses, each with its member.
    pub fn evident_pauses(&self, now_ms: u64) -> Vec<(Key, String)> {
        let is_evident = |client: usize, tp: Tp| {
            self.readers.contains(&(client, tp)) && self.consumed_ms[&(client, tp)] + EVIDENT_MS < now_ms
        };
        let evident = self
            .paused
            .iter()
            .filter(|((client, key), _)| is_evident(*client, key.1));
        evident
            .map(|((_, key), member)| (key.clone(), member.clone()))
            .collect()
    }

    /// Returns whether a member that has paused a partition has lately sent no Fetch at all, and a commit with progress in the
    /// same partition of another topic.
    pub fn only_commits_in_sibling(&self, key: &Key, member: &str, now_ms: u64) -> bool {
        let is_recent = |at_ms: &u64| now_ms <= at_ms + EVIDENT_MS;
        let pauses = self.paused.iter();
        let mut pauses = pauses.filter(|((_, paused), by)| paused == key && *by == member);
        pauses.any(|((client, _), _)| {
            let mut consumed = self.consumed_ms.iter();
            !self.fetched_ms.get(client).is_some_and(is_recent)
                && consumed.any(|((of, tp), at_ms)| of == client && tp.1 == key.1.1 && is_recent(at_ms))
        })
    }

    /// Notes a durable list of sharers.
    pub fn shared(&mut self, key: Key, sharers: &Sharers) {
        let listed = self.sharers.entry(key.clone()).or_default();
        listed.retain(|member, _| sharers.contains_key(member));
        for member in sharers.keys() {
            listed.entry(member.clone()).or_default();
        }
        if !sharers.values().any(|sharing| *sharing == Sharing::Yields) {
            self.yielding.remove(&key);
            return;
        }
        // Whoever leaves or is replaced during a revocation stays listed: that is a change of the membership.
        let members = self.moved_for.entry(key.clone()).or_default();
        if self.yielding.insert(key) {
            members.clear();
        }
        members.extend(sharers.keys().cloned());
    }

    /// Notes that a member was fenced. Its next assignment would come on Kafka too, even under the same member id.
    pub fn fenced(&mut self, member: &str) {
        for members in self.moved_for.values_mut() {
            members.remove(member);
        }
        for has_dropped in self
            .sharers
            .values_mut()
            .filter_map(|listed| listed.get_mut(member))
        {
            *has_dropped = true;
        }
    }

    /// Notes an assignment. A move that the broker decides afterwards is not its cause.
    pub fn assigned(&mut self, key: &Key, member: &str) {
        let entry = (key.clone(), member.to_owned());
        let listed = self
            .sharers
            .get_mut(key)
            .and_then(|listed| listed.get_mut(member));
        let has_dropped = listed.is_some_and(std::mem::take);
        let is_moved = self
            .moved_for
            .get(key)
            .is_some_and(|members| members.contains(member));
        match is_moved && !has_dropped {
            true => self.assigned_anyway.remove(&entry),
            false => self.assigned_anyway.insert(entry),
        };
    }

    /// Returns whether a member's assignment follows from a move of the broker, and from no change of the membership.
    pub fn is_caused_by_broker(&self, key: &Key, member: &str, is_member: impl Fn(&str) -> bool) -> bool {
        let members = self.moved_for.get(key);
        members.is_some_and(|members| members.contains(member) && members.iter().all(|id| is_member(id)))
            && !self.assigned_anyway.contains(&(key.clone(), member.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_evident_once_fetches_and_progress_have_stopped() {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Steering::default());
        oracle.fetched(1, key.1, 0);
        oracle.paused(1, key.clone(), "a", 0);
        oracle.committed((1, "a"), key.1, 5, 1_000);
        oracle.acknowledged("a", key.1, 5);
        oracle.committed((1, "a"), key.1, 5, 3_000);
        assert!(oracle.evident_pauses(4_000).is_empty());
        assert_eq!(oracle.evident_pauses(4_001), [(key.clone(), "a".to_owned())]);
        oracle.resumed(1, Some(key.1));
        assert!(oracle.evident_pauses(4_001).is_empty());
    }

    #[test]
    fn the_broker_does_not_cause_the_assignment_of_a_member_that_was_fenced_or_replaced() {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Steering::default());
        let yields = |member: &str| Sharers::from([(member.to_owned(), Sharing::Yields)]);
        oracle.shared(key.clone(), &yields("a"));
        assert!(oracle.is_caused_by_broker(&key, "a", |_| true));
        oracle.shared(key.clone(), &yields("b"));
        assert!(!oracle.is_caused_by_broker(&key, "b", |id| id == "b"));
        oracle.fenced("a");
        assert!(!oracle.is_caused_by_broker(&key, "a", |_| true));
    }

    #[test]
    fn a_move_is_not_the_cause_of_an_earlier_assignment() {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Steering::default());
        oracle.assigned(&key, "a");
        oracle.shared(key.clone(), &Sharers::from([("a".to_owned(), Sharing::Yields)]));
        assert!(!oracle.is_caused_by_broker(&key, "a", |_| true));
        oracle.assigned(&key, "a");
        assert!(oracle.is_caused_by_broker(&key, "a", |_| true));
    }

    #[test]
    fn a_move_is_not_the_cause_of_the_assignment_of_a_sharer_that_has_resubscribed() {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Steering::default());
        let sharers = |other| Sharers::from([("a".to_owned(), Sharing::Holds), ("b".to_owned(), other)]);
        oracle.shared(key.clone(), &sharers(Sharing::Holds));
        oracle.fenced("a");
        oracle.shared(key.clone(), &sharers(Sharing::Yields));
        oracle.assigned(&key, "a");
        assert!(!oracle.is_caused_by_broker(&key, "a", |_| true));
        oracle.assigned(&key, "a");
        assert!(oracle.is_caused_by_broker(&key, "a", |_| true));
    }
}
