//! When the partitions of a standing split are evened out: once, after members and partitions have stopped changing.
//! And which of its members do not catch up.
//!
//! All moments are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use crate::elastic::{Cause, Decision, MemberId, Mode, Reading, Snapshot};
use crate::group::model::TopicPartition;
use crate::ids::TopicId;
use crate::limits::{SPLIT_FIRST_WORK_MS, STANDING_START_MS, STANDING_WAIT_MS, STANDING_WAIT_MS_MAX};

/// A move can be withdrawn or overtaken. After so many, a partition stays as it is until the next change.
const ATTEMPTS_MAX: u8 = 3;

/// A member is catching up while its backlog falls to this part in each [`SPLIT_FIRST_WORK_MS`].
const CATCHING_UP: f64 = 0.8;

/// The backlog of a member that is behind, when it last had fallen.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    at_ms: u64,
    work_ms: u64,
}

/// The state of one group.
#[derive(Debug, Default)]
pub(super) struct Standing {
    subscriptions: BTreeMap<MemberId, BTreeSet<TopicId>>,
    /// The number of partitions and `elastic.slices.max` of each topic that may be split.
    topics: BTreeMap<TopicId, (usize, u32)>,
    changed_ms: u64,
    /// The first of the changes that are being waited out.
    waiting_since_ms: Option<u64>,
    /// When that wait ends, as of the latest planning round.
    due_ms: u64,
    /// Whether the group's first members are still joining. They replace no other, so they do not wait.
    is_starting: bool,
    /// The moves of each partition since the last change, or [`ATTEMPTS_MAX`] once it has been even.
    attempts: BTreeMap<TopicPartition, u8>,
    /// The partitions that several members hold.
    shared: BTreeSet<TopicPartition>,
    backlogs: BTreeMap<MemberId, Backlog>,
    /// Whether slices have moved for keepers since the group last had no backlog.
    has_moved_for_keepers: bool,
}

impl Standing {
    /// Notes the changes of members, partitions and backlogs.
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        if !snapshot.settings.is_standing {
            *self = Self::default();
            return;
        }
        let now_ms = snapshot.now.mono_ms;
        self.note_merges(snapshot);
        self.note_backlogs(snapshot);
        self.is_starting &= now_ms < self.changed_ms.saturating_add(STANDING_START_MS);
        self.is_starting |= self.shared.is_empty();
        if self.note_shape(snapshot) {
            self.spread_again(now_ms);
        }
        let since_ms = self.waiting_since_ms.filter(|_| !self.is_starting);
        self.due_ms = since_ms.map_or(0, |since_ms| {
            let calm_ms = self.changed_ms.saturating_add(STANDING_WAIT_MS);
            calm_ms.min(since_ms.saturating_add(STANDING_WAIT_MS_MAX))
        });
        self.waiting_since_ms = since_ms.filter(|_| now_ms < self.due_ms);
    }

    /// Adds to a snapshot what is due, and the members whose backlog has not fallen, whatever their estimates say.
    pub(super) fn describe(&self, snapshot: &mut Snapshot) {
        let now_ms = snapshot.now.mono_ms;
        let backlogs = self.backlogs.iter();
        let lasting = backlogs.filter(|(_, then)| now_ms.saturating_sub(then.at_ms) >= SPLIT_FIRST_WORK_MS);
        snapshot.memory.stay_behind = lasting.map(|(id, _)| id.clone()).collect();
        let done = self
            .attempts
            .iter()
            .filter(|(_, attempts)| **attempts >= ATTEMPTS_MAX);
        snapshot.memory.evened = done.map(|(tp, _)| *tp).collect();
        snapshot.memory.spread_in_ms = self.due_ms.saturating_sub(now_ms);
        snapshot.memory.partitions = self.topics.values().map(|(partitions, _)| partitions).sum();
    }

    /// Notes that slices move for keepers, which leaves the partitions uneven.
    pub(super) fn moved_for_keepers(&mut self) {
        self.has_moved_for_keepers = true;
    }

    /// Notes a planning round without a backlog. What has moved for keepers is then evened out.
    pub(super) fn backlogs_ended(&mut self, now_ms: u64) {
        if std::mem::take(&mut self.has_moved_for_keepers) {
            self.spread_again(now_ms);
        }
    }

    /// Makes all partitions due again, as after a change of members.
    fn spread_again(&mut self, now_ms: u64) {
        self.changed_ms = now_ms;
        self.waiting_since_ms.get_or_insert(now_ms);
        self.attempts.clear();
    }

    /// Notes which partitions a planning round finds even, and which it spreads.
    pub(super) fn decided(&mut self, snapshot: &Snapshot, decisions: &[&Decision]) {
        if !snapshot.settings.is_standing || self.waiting_since_ms.is_some() {
            return;
        }
        let spreading = decisions
            .iter()
            .filter(|decision| decision.cause == Cause::Standing);
        let moves = spreading.flat_map(|decision| &decision.change.moves);
        for tp in BTreeSet::from_iter(moves.map(|one| (one.of.topic, one.of.partition))) {
            *self.attempts.entry(tp).or_default() += 1;
        }
        self.attempts
            .extend(snapshot.newly_even().into_iter().map(|tp| (tp, ATTEMPTS_MAX)));
    }

    /// Notes when the backlog of each member that is behind has last fallen.
    fn note_backlogs(&mut self, snapshot: &Snapshot) {
        let before = std::mem::take(&mut self.backlogs);
        let behind = snapshot
            .members
            .iter()
            .filter(|(_, member)| member.progress.is_behind);
        for (id, member) in behind {
            let now = Backlog {
                at_ms: snapshot.now.mono_ms,
                work_ms: member.progress.backlog_ms,
            };
            let has_not_fallen = |then: &Backlog| now.work_ms as f64 > then.work_ms as f64 * CATCHING_UP;
            let then = before.get(id).copied().filter(has_not_fallen).unwrap_or(now);
            self.backlogs.insert(id.clone(), then);
        }
    }

    /// Makes the partitions due that a merge, a seek or a reset has left with one member.
    fn note_merges(&mut self, snapshot: &Snapshot) {
        let before = std::mem::take(&mut self.shared);
        for (topic, view) in &snapshot.topics {
            for (partition, state) in &view.partitions {
                if let Reading::Divided(split) = &state.reading
                    && !split.shares.values().any(|slice| slice.slots.is_all())
                {
                    self.shared.insert((*topic, *partition));
                }
            }
        }
        for tp in before.difference(&self.shared) {
            self.attempts.remove(tp);
        }
    }

    /// Returns whether members, subscriptions, partitions or their limits have changed.
    fn note_shape(&mut self, snapshot: &Snapshot) -> bool {
        let subscriptions = snapshot.members.iter().map(|(id, member)| (id, &member.topics));
        let read = snapshot.topics.iter().filter(|(id, view)| {
            view.settings.mode == Mode::Slices && subscriptions.clone().any(|(_, topics)| topics.contains(id))
        });
        let topics = read
            .map(|(id, view)| (*id, (view.partitions.len(), view.settings.slices_max)))
            .collect();
        if self.topics == topics && subscriptions.clone().eq(&self.subscriptions) {
            return false;
        }
        self.topics = topics;
        self.subscriptions = subscriptions
            .map(|(id, topics)| (id.clone(), topics.clone()))
            .collect();
        true
    }
}
