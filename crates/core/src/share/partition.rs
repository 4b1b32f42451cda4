//! The first unfinished record of each slot, its *head*. Only a head has a state.
//!
//! ```text
//!            lock              accept
//!   Free ----------> Locked ------------------------------------> finished: the slot's next record is Free
//!    ^                |   | reject, or a failure at the limit        ^
//!    '--- Waiting <---'   '-------------------------------> Parking -'
//!     release, expiry                               (with a dead-letter topic)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_wire::slot::Slot;

use super::fault::{Planted, ShareFault};
use super::look_ahead::{LookAhead, Pushed};
use super::progress::{Attempt, Cause, Progress, Stage};
use super::{Deadline, LeaderEpoch, Order, ShareSettings};
use crate::ids::Offset;

/// The session of a lock from before a restart.
const NO_SESSION: u64 = 0;

/// One group's state of one partition. Only `progress` and the leader epoch are durable.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) progress: Progress,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) ahead: LookAhead,
    pub(super) heads: BTreeMap<Offset, Head>,
    pub(super) index: Index,
    pub(super) deadline: Deadline,
    /// Records that were rejected or reached the delivery limit since the broker started.
    pub(super) given_up: u64,
    /// Why the last dead letters could not be written, and when to try again.
    pub(super) letter_failure: Option<(String, u64)>,
}

#[derive(Debug)]
pub(super) struct Head {
    pub(super) slot: u16,
    pub(super) deliveries: i16,
    pub(super) state: HeadState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HeadState {
    Free,
    Locked { holder: Holder, until_ms: u64 },
    Waiting { until_ms: u64 },
    Parking(Cause),
}

impl HeadState {
    pub(super) fn until_ms(&self) -> Option<u64> {
        match self {
            Self::Locked { until_ms, .. } | Self::Waiting { until_ms } => Some(*until_ms),
            Self::Free | Self::Parking(_) => None,
        }
    }

    pub(super) fn holder(&self) -> Option<&Holder> {
        match self {
            Self::Locked { holder, .. } => Some(holder),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) member: Arc<str>,
    pub(super) session: u64,
}

/// The heads by state.
#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) free: BTreeSet<Offset>,
    pub(super) parking: BTreeSet<Offset>,
    pub(super) locks: usize,
    pub(super) locks_by_session: BTreeMap<u64, usize>,
}

impl Index {
    fn add(&mut self, offset: Offset, state: &HeadState) {
        match state {
            HeadState::Free => _ = self.free.insert(offset),
            HeadState::Parking(_) => _ = self.parking.insert(offset),
            HeadState::Locked { holder, .. } => {
                self.locks += 1;
                *self.locks_by_session.entry(holder.session).or_default() += 1;
            }
            HeadState::Waiting { .. } => {}
        }
    }

    fn remove(&mut self, offset: Offset, state: &HeadState) {
        match state {
            HeadState::Free => _ = self.free.remove(&offset),
            HeadState::Parking(_) => _ = self.parking.remove(&offset),
            HeadState::Locked { holder, .. } => {
                self.locks -= 1;
                match self.locks_by_session.get_mut(&holder.session) {
                    Some(count @ 2..) => *count -= 1,
                    _ => _ = self.locks_by_session.remove(&holder.session),
                }
            }
            HeadState::Waiting { .. } => {}
        }
    }
}

impl Partition {
    /// Creates a partition without heads. If `progress` has attempts, [`Edit::recover`] must follow.
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            ahead: LookAhead::new(progress.start),
            progress,
            leader_epoch: LeaderEpoch::UNKNOWN,
            heads: BTreeMap::new(),
            index: Index::default(),
            deadline: Deadline::default(),
            given_up: 0,
            letter_failure: None,
        }
    }
}

/// Changes of one partition that become one journal entry.
pub(super) struct Edit<'a> {
    pub(super) partition: &'a mut Partition,
    pub(super) settings: &'a ShareSettings,
    pub(super) planted: Planted,
    now_ms: u64,
    log_start: Offset,
    delta: Progress,
    /// Whether a lock or a retry delay has ended.
    has_freed: bool,
}

impl<'a> Edit<'a> {
    pub(super) fn new(
        partition: &'a mut Partition,
        settings: &'a ShareSettings,
        now_ms: u64,
        log_start: Offset,
        planted: Planted,
    ) -> Self {
        Self {
            partition,
            settings,
            planted,
            now_ms,
            log_start,
            delta: Progress::default(),
            has_freed: false,
        }
    }

    /// Applies the changes to the durable state. Returns them, if there are any, and whether fetches should look again.
    pub(super) fn finish(self) -> (Option<Progress>, bool) {
        let Self {
            partition, mut delta, ..
        } = self;
        let scanned = partition.ahead.scanned;
        let start = partition
            .heads
            .keys()
            .next()
            .map_or(scanned, |first| scanned.min(*first));
        debug_assert!(start >= partition.progress.start, "the start offset only rises");
        debug_assert_eq!(
            partition.heads.len(),
            partition.ahead.usage().slots,
            "a slot has one head"
        );
        delta.start = start;
        delta.resume.retain(|_, resume| *resume > start);
        if self.planted.is(ShareFault::ResumeDropped) && start > partition.progress.start {
            partition.progress.resume.clear();
        }
        let is_change = delta != Progress::at(partition.progress.start);
        partition.progress.apply(&delta);
        (is_change.then_some(delta), self.has_freed)
    }

    /// Makes the delivered records heads again, so that their holders can acknowledge them before the log is scanned.
    pub(super) fn recover(&mut self) {
        *self.partition = Partition {
            leader_epoch: self.partition.leader_epoch,
            ..Partition::new(std::mem::take(&mut self.partition.progress))
        };
        for (
            slot,
            Attempt {
                offset,
                deliveries,
                stage,
            },
        ) in self.partition.progress.attempts.clone()
        {
            let state = match stage {
                Stage::Released => self.retry_state(deliveries),
                Stage::Locked(member) => self.lock_state(Holder {
                    member,
                    session: NO_SESSION,
                }),
                Stage::Parking(cause) => HeadState::Parking(cause),
            };
            self.partition.ahead.push(offset, slot);
            self.add_head(
                offset,
                Head {
                    slot,
                    deliveries,
                    state,
                },
            );
        }
    }

    /// Frees the memory of the records that were never delivered.
    pub(super) fn drop_look_ahead(&mut self) {
        let Partition {
            progress,
            ahead,
            heads,
            index,
            ..
        } = &mut *self.partition;
        heads.retain(|_, head| head.deliveries > 0);
        index.free.retain(|offset| heads.contains_key(offset));
        *ahead = LookAhead::new(progress.start);
        for (offset, head) in heads {
            ahead.push(*offset, head.slot);
        }
    }

    /// Queues the unfinished ones among all records from the scan's position up to `upto`.
    pub(super) fn extend(&mut self, records: &[(Offset, Slot)], mut upto: Offset) {
        let scanned = self.partition.ahead.scanned;
        for &(offset, of_key) in records.iter().filter(|(offset, _)| *offset >= scanned) {
            let slot = self.settings.order.slot(offset, of_key);
            if offset < self.partition.progress.resume(slot) {
                continue;
            }
            match self.partition.ahead.push(offset, slot) {
                Pushed::First => self.add_free(offset, slot),
                Pushed::Later => {}
                Pushed::TooFar => {
                    upto = offset;
                    break;
                }
            }
        }
        self.partition.ahead.scanned = scanned.max(upto);
    }

    /// Finishes the records below the log start. A locked one stays, since its holder may still work on its key.
    pub(super) fn pass_deleted(&mut self) {
        self.partition.ahead.scanned = self.partition.ahead.scanned.max(self.log_start);
        let deleted = self.partition.heads.range(..self.log_start);
        let idle =
            deleted.filter(|(_, head)| matches!(head.state, HeadState::Free | HeadState::Waiting { .. }));
        for offset in Vec::from_iter(idle.map(|(offset, _)| *offset)) {
            self.complete(offset);
        }
    }

    /// Locks a free record, and counts a delivery.
    pub(super) fn lock(&mut self, offset: Offset, holder: &Holder) {
        self.set_state(offset, self.lock_state(holder.clone()), 1);
        if self.journals_locks() {
            self.journal(offset, Stage::Locked(Arc::clone(&holder.member)));
        }
    }

    /// Takes back the lock and the delivery of a record that was not sent.
    pub(super) fn unlock(&mut self, offset: Offset) {
        self.set_state(offset, HeadState::Free, -1);
        self.has_freed = true;
        if self.journals_locks() {
            self.journal(offset, Stage::Released);
        }
    }

    /// Starts the duration of a lock again.
    pub(super) fn renew(&mut self, offset: Offset, holder: &Holder) {
        self.set_state(offset, self.lock_state(holder.clone()), 0);
    }

    /// Ends a delivery that has failed.
    pub(super) fn release(&mut self, offset: Offset) {
        let Some(head) = self.partition.heads.get(&offset) else {
            return;
        };
        if head.deliveries >= self.settings.delivery_limit {
            return self.give_up(offset, Cause::DeliveryLimit);
        }
        self.set_state(offset, self.retry_state(head.deliveries), 0);
        self.journal(offset, Stage::Released);
        self.has_freed = true;
    }

    /// Releases all records of a member.
    pub(super) fn release_member(&mut self, member: &str) {
        for offset in self.heads_where(|state| state.holder().is_some_and(|holder| *holder.member == *member))
        {
            self.release(offset);
        }
    }

    pub(super) fn give_up(&mut self, offset: Offset, cause: Cause) {
        self.partition.given_up += 1;
        if self.settings.dead_letter_topic.is_none() {
            return self.complete(offset);
        }
        self.set_state(offset, HeadState::Parking(cause), 0);
        self.journal(offset, Stage::Parking(cause));
        self.has_freed = true;
    }

    /// Finishes a head, which frees the next record of its slot.
    pub(super) fn complete(&mut self, offset: Offset) {
        let Some(Head { slot, state, .. }) = self.partition.heads.remove(&offset) else {
            return;
        };
        self.partition.index.remove(offset, &state);
        self.delta.attempts.remove(&slot);
        self.delta.resume.insert(slot, offset + 1);
        self.has_freed = true;
        if let Some(next) = self.partition.ahead.pop(slot, self.log_start) {
            self.add_free(next, slot);
        }
    }

    /// Ends the locks and retry delays that are over.
    pub(super) fn expire(&mut self) {
        for offset in
            self.heads_where(|state| state.until_ms().is_some_and(|until_ms| until_ms <= self.now_ms))
        {
            if self.partition.heads[&offset].state.holder().is_some() {
                self.release(offset);
            } else {
                self.set_state(offset, HeadState::Free, 0);
                self.has_freed = true;
            }
        }
        self.partition.deadline = Deadline(
            self.partition
                .heads
                .values()
                .filter_map(|head| head.state.until_ms())
                .min(),
        );
    }

    fn heads_where(&self, matches: impl Fn(&HeadState) -> bool) -> Vec<Offset> {
        let heads = self.partition.heads.iter();
        heads
            .filter(|(_, head)| matches(&head.state))
            .map(|(offset, _)| *offset)
            .collect()
    }

    /// A member may work through a restart of the broker, and in key order no other may get its key meanwhile.
    fn journals_locks(&self) -> bool {
        self.settings.order == Order::Key && !self.planted.is(ShareFault::LocksNotJournaled)
    }

    fn lock_state(&self, holder: Holder) -> HeadState {
        HeadState::Locked {
            holder,
            until_ms: self.now_ms + self.settings.lock_ms,
        }
    }

    fn retry_state(&self, deliveries: i16) -> HeadState {
        match self.settings.backoff_after(deliveries) {
            wait_ms @ 1.. if !self.planted.is(ShareFault::BackoffIgnored) => HeadState::Waiting {
                until_ms: self.now_ms + wait_ms,
            },
            _ => HeadState::Free,
        }
    }

    fn add_free(&mut self, offset: Offset, slot: u16) {
        self.add_head(
            offset,
            Head {
                slot,
                deliveries: 0,
                state: HeadState::Free,
            },
        );
    }

    fn add_head(&mut self, offset: Offset, head: Head) {
        self.partition.index.add(offset, &head.state);
        self.partition.deadline.lower(head.state.until_ms());
        self.partition.heads.insert(offset, head);
    }

    fn set_state(&mut self, offset: Offset, state: HeadState, more_deliveries: i16) {
        let Some(head) = self.partition.heads.get_mut(&offset) else {
            return;
        };
        self.partition.index.remove(offset, &head.state);
        self.partition.index.add(offset, &state);
        self.partition.deadline.lower(state.until_ms());
        head.state = state;
        head.deliveries = head.deliveries.saturating_add(more_deliveries);
    }

    fn journal(&mut self, offset: Offset, stage: Stage) {
        if let Some(&Head { slot, deliveries, .. }) = self.partition.heads.get(&offset) {
            self.delta.attempts.insert(
                slot,
                Attempt {
                    offset,
                    deliveries,
                    stage,
                },
            );
        }
    }
}
