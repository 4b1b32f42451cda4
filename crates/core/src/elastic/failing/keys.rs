//! The failing keys of one group, and which of them are read. Moments are monotonic milliseconds.
//!
//! A member reads its slice in offset order, so it gets no further than the first key that fails. The keys that fail in one
//! partition therefore take turns, and those that wait have no owner.

use std::collections::{BTreeMap, BTreeSet};

use super::proof::Proof;
use crate::elastic::layout::Retriers;
use crate::elastic::ownership::Subject;
use crate::group::model::TopicPartition;
use crate::ids::{Offset, TopicId};
use crate::limits::{FAILING_TURN_WAIT_MS_MAX, FAILING_TURN_WAIT_MS_MIN};

/// A turn begins so many milliseconds before it is due, since its move takes time.
const LEAD_MS: u64 = 15_000;

/// A turn lasts at least so many milliseconds: for the move, an attempt, and an automatic commit.
const TURN_MS_MIN: u64 = 20_000;

/// The record of a key that fails in one partition.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) offset: Offset,
    /// From then on the key counts as failing.
    pub(super) due_ms: u64,
    /// When a member last asked for the record.
    pub(super) fetched_ms: u64,
    /// Since when the group is past the record.
    pub(super) passed_ms: Option<u64>,
}

impl Failure {
    pub(super) fn new(offset: Offset, due_ms: u64, now_ms: u64) -> Self {
        Self {
            offset,
            due_ms,
            fetched_ms: now_ms,
            passed_ms: None,
        }
    }
}

/// One failing key.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) since_ms: u64,
    /// At least one.
    pub(super) failures: BTreeMap<TopicPartition, Failure>,
    /// When its latest turn began; `None` while it is in place.
    pub(super) turn_ms: Option<u64>,
    /// Since when it waits for a turn in some partition.
    pub(super) waiting_since_ms: Option<u64>,
}

impl Key {
    pub(super) fn is_aside(&self) -> bool {
        self.turn_ms.is_some()
    }

    /// Returns whether it has failed for long enough to be set aside.
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        !self.is_aside() && self.failures.values().any(|it| it.due_ms <= now_ms)
    }

    /// Returns when its next turn is to begin, if it waits.
    fn next_turn_ms(&self) -> Option<u64> {
        let waiting_since_ms = self.waiting_since_ms?;
        let failed_ms = waiting_since_ms.saturating_sub(self.since_ms);
        Some(waiting_since_ms + failed_ms.clamp(FAILING_TURN_WAIT_MS_MIN, FAILING_TURN_WAIT_MS_MAX) - LEAD_MS)
    }
}

/// The failing keys of one group.
#[derive(Debug, Default)]
pub(super) struct GroupKeys {
    /// The topics in which a key may fail.
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) keys: BTreeMap<Subject, Key>,
    pub(super) retriers: Retriers,
    /// When a failing key last held up a member that is no retrier.
    pub(super) stalled_ms: u64,
    /// Until then only a member without work becomes a retrier.
    pub(super) awaits_idle_until_ms: u64,
    /// The size of the group when the latest retrier was chosen.
    pub(super) members_then: usize,
    pub(super) proof: Proof,
}

impl GroupKeys {
    /// Notes the record at which a key has failed since `since_ms`. It replaces an earlier one of that partition.
    pub(super) fn add(&mut self, value: Subject, tp: TopicPartition, mut failure: Failure, since_ms: u64) {
        let key = self.keys.entry(value).or_insert(Key {
            since_ms,
            failures: BTreeMap::new(),
            turn_ms: None,
            waiting_since_ms: None,
        });
        if key.is_aside() {
            failure.due_ms = failure.fetched_ms;
        }
        key.failures.insert(tp, failure);
    }

    /// Replaces the slot that was set aside for a record by the record's key.
    pub(super) fn name(&mut self, slot: &Subject, offset: Offset, value: impl FnOnce() -> Option<Vec<u8>>) {
        let is_at_record = |key: &Key| key.failures.values().any(|failure| failure.offset == offset);
        if self.keys.get(slot).is_some_and(is_at_record)
            && let Some(value) = value()
            && let Some(mut key) = self.keys.remove(slot)
        {
            let known = self.keys.remove(&Subject::Key(value.clone()));
            for (tp, failure) in known.into_iter().flat_map(|known| known.failures) {
                key.failures.entry(tp).or_insert(failure);
            }
            self.keys.insert(Subject::Key(value), key);
        }
    }

    /// Notes a Fetch at a log offset. Returns whether a failing record is there.
    pub(super) fn note_fetch(&mut self, tp: TopicPartition, offset: Offset, now_ms: u64) -> bool {
        let mut failures = self.keys.values_mut().filter_map(|key| key.failures.get_mut(&tp));
        let found = failures.find(|failure| failure.offset == offset);
        found.map(|failure| failure.fetched_ms = now_ms).is_some()
    }

    /// Iterates over the keys that are set aside.
    pub(super) fn aside(&self) -> impl Iterator<Item = (&Subject, &Key)> {
        self.keys.iter().filter(|(_, key)| key.is_aside())
    }

    /// Returns the key that has the turn among those that fail in some partitions.
    pub(super) fn in_turn(&self, partitions: &[TopicPartition]) -> Option<(&Subject, &Key)> {
        let rivals = self.aside();
        let rivals = rivals.filter(|(_, key)| partitions.iter().any(|tp| key.failures.contains_key(tp)));
        rivals.max_by_key(|(_, key)| (key.turn_ms, key.since_ms))
    }

    /// Gives the turn to the key that is most overdue, unless a rival has just got it. `may_interrupt` says whether the
    /// reader of a partition may be made to revoke it.
    pub(super) fn next_turn(&mut self, now_ms: u64, may_interrupt: impl Fn(TopicPartition) -> bool) {
        let is_free = |tp: &TopicPartition| {
            let began_ms = self.in_turn(&[*tp]).and_then(|(_, rival)| rival.turn_ms);
            began_ms.is_none_or(|began_ms| now_ms >= began_ms + TURN_MS_MIN) && may_interrupt(*tp)
        };
        let due = self.aside().filter(|(_, key)| {
            key.next_turn_ms().is_some_and(|due_ms| due_ms <= now_ms) && key.failures.keys().all(is_free)
        });
        let next = due.min_by_key(|(_, key)| key.next_turn_ms());
        let value = next.map(|(value, _)| value.clone());
        if let Some(key) = value.and_then(|value| self.keys.get_mut(&value)) {
            key.turn_ms = Some(now_ms);
        }
    }
}
