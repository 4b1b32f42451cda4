//! Deadlines of groups and members. Volatile: after a restart they are set anew.

use std::collections::{BTreeMap, BTreeSet};

/// The time of a deadline that is set and never runs out.
pub(crate) const NEVER: u64 = u64::MAX;

/// What runs out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimerKind {
    /// The member was not heard of for a session.
    Session,
    /// The member did not release its partitions in time (consumer protocol).
    Release,
    /// The member had to rejoin and did not (classic, consumer group).
    Rejoin,
    /// The member joined and did not sync (classic, consumer group).
    Sync,
    /// The member has left, and is no longer waited for (consumer group). It is only ever overdue.
    Leave,
    /// A change of the members or their topics waits for the member (consumer group). It is only ever [`NEVER`].
    Change,
    /// A member id was handed out and nobody came with it (barrier group).
    Pending,
    /// The join phase of a barrier group ends.
    JoinPhase,
    /// The sync phase of a barrier group ends.
    SyncPhase,
    /// The waiting requests of a broker-assigned group are tried again.
    Parked,
    /// The group stays without a client leader until its members change. It is only ever [`NEVER`].
    HandBack,
    /// The connections of the members that the broker has silenced are checked.
    Silence,
}

/// Names a timer. Timers of the group as a whole have an empty member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerKey {
    /// Group id.
    pub(crate) group: String,
    /// Member id.
    pub(crate) member: String,
    /// What runs out.
    pub(crate) kind: TimerKind,
}

impl TimerKey {
    pub(crate) fn new(group: &str, member: &str, kind: TimerKind) -> Self {
        Self {
            group: group.to_owned(),
            member: member.to_owned(),
            kind,
        }
    }
}

/// All deadlines, by name and by time.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    at: BTreeMap<TimerKey, u64>,
    queue: BTreeSet<(u64, TimerKey)>,
    /// The deadlines that a recovery has set, as it set them. One that is set again is no longer among them.
    recovered: BTreeMap<TimerKey, u64>,
    /// The deadlines that have passed and were postponed, with when they passed. One that is set again is no longer among them.
    overdue: BTreeMap<TimerKey, u64>,
}

impl Timers {
    /// Sets or moves a deadline.
    pub(crate) fn set(&mut self, key: TimerKey, at_ms: u64) {
        self.recovered.remove(&key);
        self.overdue.remove(&key);
        if let Some(old) = self.at.insert(key.clone(), at_ms) {
            let mut entry = (old, key);
            self.queue.remove(&entry);
            entry.0 = at_ms;
            self.queue.insert(entry);
        } else {
            self.queue.insert((at_ms, key));
        }
    }

    /// Sets a deadline unless it runs already.
    pub(crate) fn set_if_absent(&mut self, key: TimerKey, at_ms: u64) {
        if !self.at.contains_key(&key) {
            self.set(key, at_ms);
        }
    }

    /// Sets a deadline unless it is overdue or [`NEVER`], or runs already and ends sooner.
    pub(crate) fn set_if_sooner(&mut self, key: TimerKey, at_ms: u64) {
        if !self.is_overdue(&key) && self.get(&key).is_none_or(|old| at_ms < old && old != NEVER) {
            self.set(key, at_ms);
        }
    }

    /// Sets a deadline that has passed to `until_ms`. It is overdue since `passed_ms`, unless it was before, and stays so
    /// until it is set or cancelled.
    pub(crate) fn postpone(&mut self, key: TimerKey, passed_ms: u64, until_ms: u64) {
        let since_ms = self.overdue.get(&key).copied().unwrap_or(passed_ms);
        self.set(key.clone(), until_ms);
        self.overdue.insert(key, since_ms);
    }

    pub(crate) fn is_overdue(&self, key: &TimerKey) -> bool {
        self.overdue.contains_key(key)
    }

    /// Iterates over the overdue deadlines of all groups.
    pub(crate) fn overdue(&self) -> impl Iterator<Item = &TimerKey> {
        self.overdue.keys()
    }

    /// Iterates over the overdue deadlines of a group, by member.
    pub(crate) fn overdue_in<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a TimerKey> {
        self.overdue().filter(move |key| key.group == group)
    }

    /// Returns when the first of a member's overdue deadlines passed.
    pub(crate) fn overdue_since_ms(&self, group: &str, member: &str) -> Option<u64> {
        let own = self.overdue_in(group).filter(|key| key.member == member);
        own.map(|key| self.overdue[key]).min()
    }

    /// Notes that all present deadlines of some groups were set by a recovery.
    pub(crate) fn note_recovered(&mut self, concerns: &dyn Fn(&str) -> bool) {
        self.recovered.extend(
            self.at
                .iter()
                .filter(|(key, _)| concerns(&key.group))
                .map(|(key, at_ms)| (key.clone(), *at_ms)),
        );
    }

    /// Iterates over the sessions of a group that have not been renewed since the recovery.
    pub(crate) fn recovered_sessions<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a TimerKey> {
        let from = TimerKey::new(group, "", TimerKind::Session);
        let keys = self.recovered.range(from..).map(|(key, _)| key);
        keys.take_while(move |key| key.group == group)
            .filter(|key| key.kind == TimerKind::Session)
    }

    /// Brings a recovered deadline forward to `to_ms`, but to at most `by_ms_max` before the one that the recovery set.
    pub(crate) fn shorten_recovered(&mut self, key: TimerKey, to_ms: u64, by_ms_max: u64) {
        if let Some(&first_ms) = self.recovered.get(&key) {
            self.set_if_sooner(key.clone(), first_ms.saturating_sub(by_ms_max).max(to_ms));
            self.recovered.insert(key, first_ms);
        }
    }

    /// Moves a recovered deadline back by `by_ms`. It still counts as recovered.
    pub(crate) fn lengthen_recovered(&mut self, key: TimerKey, by_ms: u64) {
        if let Some((&first_ms, at_ms)) = self.recovered.get(&key).zip(self.get(&key)) {
            self.set(key.clone(), at_ms.saturating_add(by_ms));
            self.recovered.insert(key, first_ms.saturating_add(by_ms));
        }
    }

    /// Forgets a deadline.
    pub(crate) fn cancel(&mut self, key: &TimerKey) {
        self.recovered.remove(key);
        self.overdue.remove(key);
        if let Some(at) = self.at.remove(key) {
            self.queue.remove(&(at, key.clone()));
        }
    }

    /// Forgets all deadlines of a member.
    pub(crate) fn cancel_member(&mut self, group: &str, member: &str) {
        self.cancel_from(TimerKey::new(group, member, TimerKind::Session), |key| {
            key.group == group && key.member == member
        });
    }

    /// Forgets all deadlines of a group.
    pub(crate) fn cancel_group(&mut self, group: &str) {
        self.cancel_from(TimerKey::new(group, "", TimerKind::Session), |key| {
            key.group == group
        });
    }

    fn cancel_from(&mut self, from: TimerKey, wanted: impl Fn(&TimerKey) -> bool) {
        let keys: Vec<_> = self
            .at
            .range(from..)
            .map(|(key, _)| key)
            .take_while(|key| wanted(key))
            .cloned()
            .collect();
        for key in keys {
            self.cancel(&key);
        }
        // One that has just run out is still overdue.
        self.overdue.retain(|key, _| !wanted(key));
    }

    /// When a deadline runs out, if it is set.
    pub(crate) fn get(&self, key: &TimerKey) -> Option<u64> {
        self.at.get(key).copied()
    }

    pub(crate) fn is_set(&self, key: &TimerKey) -> bool {
        self.at.contains_key(key)
    }

    /// Iterates over the deadlines of a group that are [`NEVER`].
    pub(crate) fn endless_in<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a TimerKey> {
        let from = (NEVER, TimerKey::new(group, "", TimerKind::Session));
        let keys = self.queue.range(from..).map(|(_, key)| key);
        keys.take_while(move |key| key.group == group)
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<u64> {
        self.queue.first().map(|(at, _)| *at).filter(|at| *at != NEVER)
    }

    /// Removes and returns the earliest deadline that is not after `now_ms`.
    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<TimerKey> {
        if self.next()? > now_ms {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.at.remove(&key);
        self.recovered.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(group: &str, member: &str) -> TimerKey {
        TimerKey::new(group, member, TimerKind::Session)
    }

    #[test]
    fn deadlines_come_in_order_and_once() {
        let mut timers = Timers::default();
        timers.set(key("g", "a"), 30);
        timers.set(key("g", "b"), 10);
        timers.set(key("g", "a"), 20);
        timers.set_if_absent(key("g", "a"), 5);
        assert_eq!(timers.next(), Some(10));
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(25), Some(key("g", "b")));
        assert_eq!(timers.pop_due(25), Some(key("g", "a")));
        assert_eq!(timers.pop_due(25), None);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn cancelling_touches_only_its_group_and_member() {
        let mut timers = Timers::default();
        for (group, member) in [("g", "a"), ("g", "b"), ("gg", "a"), ("f", "a")] {
            timers.set(key(group, member), 10);
            timers.set(TimerKey::new(group, member, TimerKind::Sync), 11);
        }
        timers.cancel_member("g", "a");
        assert_eq!(timers.get(&key("g", "a")), None);
        assert_eq!(timers.get(&TimerKey::new("g", "a", TimerKind::Sync)), None);
        assert_eq!(timers.get(&key("g", "b")), Some(10));
        timers.cancel_group("g");
        let left: Vec<_> = std::iter::from_fn(|| timers.pop_due(99))
            .map(|k| k.group)
            .collect();
        assert_eq!(left, ["f", "gg", "f", "gg"]);
    }
}
