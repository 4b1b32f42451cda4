//! The steps back that clients have asked for.
//!
//! Each lets a position fall once in each [`Scope`]: a seek to the beginning may move a slice by its commit, and then the
//! whole group by its Fetch. It lapses when a commit beyond the place that its member had come to is acknowledged.

use std::collections::BTreeMap;

use super::commits::Key;
use super::{log_offset, slice_of};

/// What falls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The committed offset of an unsplit partition.
    Unsplit,
    /// The position in one slice chain.
    Slice,
    /// All slots of a split partition.
    Split,
}

#[derive(Clone, Copy, Debug)]
struct Rewind {
    scope: Scope,
    /// The lowest and the highest log offset that a position may fall to.
    from: i64,
    upto: i64,
    /// Where the member was, as clients see offsets. `None` if that is no longer certain.
    left: Option<i64>,
    /// The step at which the first commit beyond that was sent.
    passed: Option<u64>,
}

impl Rewind {
    fn allows(&self, scope: Scope, to: Option<i64>) -> bool {
        self.scope == scope && to.is_none_or(|to| (self.from..=self.upto).contains(&to))
    }

    fn is_passed_by(&self, commit: i64) -> bool {
        self.left
            .is_some_and(|left| commit > left && slice_of(commit) == slice_of(left))
    }
}

/// The steps back that have neither been used nor lapsed.
#[derive(Debug, Default)]
pub struct Rewinds {
    of_members: BTreeMap<Key, Vec<Rewind>>,
    /// The offsets that tools have sent, without a response so far.
    of_tools: Vec<(Key, i64)>,
    /// The log offset at which each client stands after a seek to the end of a split partition, until it reads a slice.
    /// Its commit takes the group back there if another member has skipped further.
    ends: BTreeMap<(usize, Key), i64>,
}

impl Rewinds {
    /// Notes that a member which had come to `left` goes on at `from`.
    pub(super) fn asked(&mut self, key: Key, from: i64, left: i64) {
        // Log offsets of different slices say nothing about each other.
        let is_comparable = slice_of(from) == slice_of(left);
        let rewinds = [Scope::Unsplit, Scope::Slice, Scope::Split].map(|scope| Rewind {
            scope,
            from: log_offset(from),
            upto: if is_comparable { log_offset(left) } else { i64::MAX },
            left: Some(left),
            passed: None,
        });
        self.of_members.entry(key).or_default().extend(rewinds);
    }

    /// Notes that a client has sought to a log offset as the end, or with `None` that it is no longer there.
    pub(super) fn stands_at_end(&mut self, client: usize, key: &Key, end: Option<i64>) {
        match end {
            Some(end) => self.ends.insert((client, key.clone()), end),
            None => self.ends.remove(&(client, key.clone())),
        };
    }

    /// Notes a restart of the broker. Without its lookup, a seek to the end is one to a log offset like any other.
    pub fn restarted(&mut self) {
        for ((_, key), end) in std::mem::take(&mut self.ends) {
            let rewind = Rewind {
                scope: Scope::Split,
                from: end,
                upto: end,
                left: None,
                passed: None,
            };
            self.of_members.entry(key).or_default().push(rewind);
        }
    }

    fn client_at_end(&self, key: &Key, scope: Scope, to: Option<i64>) -> Option<usize> {
        let mut ends = self.ends.iter().filter(|_| scope == Scope::Split);
        ends.find_map(|((client, of), end)| (of == key && Some(*end) == to).then_some(*client))
    }

    /// Notes that a tool commits an offset.
    pub fn reset_by_tool(&mut self, key: Key, offset: i64) {
        self.of_tools.push((key, offset));
    }

    /// Returns whether a tool is committing this offset.
    pub(super) fn is_reset_to(&self, key: &Key, offset: i64) -> bool {
        self.of_tools.iter().any(|(of, to)| of == key && *to == offset)
    }

    /// Uses up a tool's commit of an offset. Returns whether there was one.
    pub fn take_reset(&mut self, key: &Key, offset: i64) -> bool {
        let found = self
            .of_tools
            .iter()
            .position(|(of, to)| (of, *to) == (key, offset));
        found.map(|at| self.of_tools.remove(at)).is_some()
    }

    pub(super) fn commit_sent(&mut self, key: &Key, commit: i64, step: u64) {
        let rewinds = self.of_members.get_mut(key).into_iter().flatten();
        for rewind in rewinds.filter(|rewind| rewind.is_passed_by(commit)) {
            rewind.passed.get_or_insert(step);
        }
    }

    pub(super) fn commit_acknowledged(&mut self, key: &Key, commit: i64, sent: u64) {
        if let Some(rewinds) = self.of_members.get_mut(key) {
            rewinds.retain(|one| !(one.is_passed_by(commit) && one.passed.is_some_and(|step| step <= sent)));
        }
    }

    /// Returns whether a position may fall to a log offset. `None` asks whether a member has gone anywhere.
    pub(super) fn allows(&self, key: &Key, scope: Scope, to: Option<i64>) -> bool {
        let mut rewinds = self.of_members.get(key).into_iter().flatten();
        rewinds.any(|rewind| rewind.allows(scope, to)) || self.client_at_end(key, scope, to).is_some()
    }

    /// Uses up one step back that [allows](Self::allows) a fall. Returns whether there was one.
    pub(super) fn take(&mut self, key: &Key, scope: Scope, to: Option<i64>) -> bool {
        if let Some(client) = self.client_at_end(key, scope, to) {
            self.stands_at_end(client, key, None);
            return true;
        }
        let Some(rewinds) = self.of_members.get_mut(key) else {
            return false;
        };
        let Some(at) = rewinds.iter().position(|rewind| rewind.allows(scope, to)) else {
            return false;
        };
        let used = rewinds.remove(at);
        // Any other that fits may have been the true cause, and then stands for the one that was removed.
        for other in rewinds.iter_mut().filter(|rewind| rewind.allows(scope, to)) {
            (other.from, other.upto) = (other.from.min(used.from), other.upto.max(used.upto));
            let is_comparable = other.left.map(slice_of) == used.left.map(slice_of);
            other.left = other.left.max(used.left).filter(|_| is_comparable);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;

    #[test]
    fn each_step_back_excuses_one_fall() {
        let (key, mut rewinds) = (("g".to_owned(), Tp::default()), Rewinds::default());
        rewinds.asked(key.clone(), 10, 50);
        rewinds.asked(key.clone(), 40, 45);
        let falls = [9, 42, 20, 42].map(|to| rewinds.take(&key, Scope::Slice, Some(to)));
        assert_eq!(falls, [false, true, true, false]);
    }

    #[test]
    fn a_step_back_lapses_when_a_later_commit_has_passed_it() {
        let (key, mut rewinds) = (("g".to_owned(), Tp::default()), Rewinds::default());
        rewinds.commit_sent(&key, 60, 1);
        rewinds.asked(key.clone(), 10, 50);
        rewinds.commit_sent(&key, 51, 2);
        rewinds.commit_acknowledged(&key, 60, 1);
        assert!(rewinds.allows(&key, Scope::Unsplit, Some(10)));
        rewinds.commit_acknowledged(&key, 51, 2);
        assert!(!rewinds.allows(&key, Scope::Unsplit, None));
    }
}
