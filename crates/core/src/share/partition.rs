//! One group's records in one partition, and the changes of their [heads](super::head).

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::slot::Slot;

use super::fault::{Planted, ShareFault};
use super::fresh::Fresh;
use super::head::{Head, Index};
pub(super) use super::head::{HeadState, Holder};
use super::look_ahead::{LookAhead, Pushed, Usage};
use super::outage::{Moment, Outage};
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
    pub(super) fresh: Fresh,
    pub(super) deadline: Deadline,
    pub(super) outage: Outage,
    /// Records that were rejected or reached the delivery limit since the broker started.
    pub(super) given_up: u64,
    /// Why the last dead letters could not be written, and when to try again.
    pub(super) letter_failure: Option<(String, u64)>,
}

impl Partition {
    /// Returns the size of its look-ahead.
    pub(super) fn usage(&self) -> Usage {
        let queued = self.ahead.usage();
        Usage {
            records: queued.records + self.fresh.records(),
            ..queued
        }
    }

    /// Counts the records that could be locked now; beyond `most` the count may stop.
    pub(super) fn available(&self, most: usize) -> usize {
        self.index.free.len() + self.fresh.available(&self.ahead, most)
    }

    /// Creates a partition without heads. If `progress` has attempts, [`Edit::recover`] must follow.
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            ahead: LookAhead::new(progress.start),
            progress,
            leader_epoch: LeaderEpoch::UNKNOWN,
            heads: BTreeMap::new(),
            index: Index::default(),
            fresh: Fresh::default(),
            deadline: Deadline::default(),
            outage: Outage::default(),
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
    pub(super) now_ms: u64,
    log_start: Offset,
    pub(super) delta: Progress,
    /// Whether a lock or a retry delay has ended.
    pub(super) has_freed: bool,
    has_accepted: bool,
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
            has_accepted: false,
        }
    }

    /// Applies the changes to the durable state. Returns them, if there are any, and whether fetches should look again.
    pub(super) fn finish(self) -> (Option<Progress>, bool) {
        let Self {
            partition, mut delta, ..
        } = self;
        let lowest = [partition.heads.keys().next().copied(), partition.fresh.lowest()];
        let start = lowest
            .into_iter()
            .flatten()
            .fold(partition.ahead.scanned, Offset::min);
        debug_assert!(start >= partition.progress.start, "the start offset only rises");
        debug_assert_eq!(
            partition.heads.len(),
            partition.ahead.usage().slots,
            "a slot has one head"
        );
        delta.start = start;
        delta.resume.keep_above(start);
        if self.planted.is(ShareFault::ResumeDropped) && start > partition.progress.start {
            partition
                .progress
                .resume
                .iter()
                .for_each(|(slot, _)| delta.resume.set(slot, start..start + 1));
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
                    sent_at: Some(Moment::default()),
                },
            );
        }
    }

    /// Frees the memory of the records that were never delivered.
    pub(super) fn drop_look_ahead(&mut self) {
        self.unbundle(|_| true);
        self.partition.fresh = Fresh::default();
        let Partition {
            progress,
            ahead,
            heads,
            index,
            ..
        } = &mut *self.partition;
        heads.retain(|_, head| head.sent_at.is_some() || head.deliveries > 0);
        index.free.retain(|offset| heads.contains_key(offset));
        *ahead = LookAhead::new(progress.start);
        for (offset, head) in heads {
            ahead.push(*offset, head.slot);
        }
    }

    /// Queues the unfinished ones among all records from the scan's position up to `upto`.
    pub(super) fn extend(&mut self, records: &[(Offset, Slot)], mut upto: Offset) {
        let scanned = self.partition.ahead.scanned;
        let unseen = records[records.partition_point(|(offset, _)| *offset < scanned)..].iter();
        if self.settings.order == Order::None {
            self.partition.ahead.scanned = scanned.max(upto);
            return self.add_fresh(unseen.map(|(offset, _)| *offset));
        }
        for (offset, slot) in unseen.map(|(offset, slot)| (*offset, slot.get())) {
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
        self.partition.fresh.drop_below(self.log_start);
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

    /// Starts the lock of a record that a response now has.
    pub(super) fn send(&mut self, offset: Offset) {
        if let Some(Head {
            state: HeadState::Locked { until_ms, .. },
            sent_at,
            ..
        }) = self.partition.heads.get_mut(&offset)
        {
            (*until_ms, *sent_at) = (
                self.now_ms + self.settings.lock_ms,
                Some(self.partition.outage.now()),
            );
            self.partition.deadline.lower(Some(*until_ms));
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
        // A slow read or a cancelled fetch is no failure of the record.
        if head.sent_at.is_none() {
            return self.unlock(offset);
        }
        let deliveries = head.deliveries;
        self.partition.outage.note_failure(offset);
        if deliveries < self.settings.delivery_limit {
            self.set_state(offset, self.retry_state(deliveries), 0);
        } else if let Some(until_ms) = self.spare(offset, deliveries) {
            self.set_state(offset, HeadState::Waiting { until_ms }, -1);
        } else {
            return self.give_up(offset, Cause::DeliveryLimit);
        }
        self.journal(offset, Stage::Released);
        self.has_freed = true;
    }

    /// Returns when a record at the delivery limit repeats its last delivery; `None` if it is given up.
    fn spare(&mut self, offset: Offset, deliveries: i16) -> Option<u64> {
        if self.settings.dead_letter_topic.is_none() || self.planted.is(ShareFault::OutageIgnored) {
            return None;
        }
        let backoff_ms = self.settings.backoff_after(deliveries - 1);
        self.partition
            .outage
            .spare(offset, self.settings.outage_letters_max, self.now_ms, backoff_ms)
    }

    /// Notes that a member has accepted a record, which leaves spared records only their retry delay.
    pub(super) fn end_outage(&mut self, sent_at: Moment) {
        self.has_accepted = true;
        for (offset, until_ms) in self.partition.outage.note_success(sent_at) {
            if self
                .partition
                .heads
                .get(&offset)
                .is_some_and(|head| matches!(head.state, HeadState::Waiting { .. }))
            {
                self.set_state(offset, HeadState::Waiting { until_ms }, 0);
            }
        }
    }

    /// Begins the pause that follows each delivery of a slowed partition.
    pub(super) fn pause_if_slowed(&mut self) {
        let Partition { outage, deadline, .. } = &mut *self.partition;
        if outage.is_slowed(self.settings) {
            outage.begin_pause(self.now_ms);
            deadline.lower(outage.paused_until_ms());
        }
    }

    /// Releases all records of a member, or only those that no response has had.
    pub(super) fn release_member(&mut self, member: &str, keeps_sent: bool) {
        self.unbundle(|bundle| *bundle.holder.member == *member);
        for offset in self.heads_where(|state| state.holder().is_some_and(|holder| *holder.member == *member))
        {
            if !keeps_sent || self.partition.heads[&offset].sent_at.is_none() {
                self.release(offset);
            }
        }
    }

    pub(super) fn give_up(&mut self, offset: Offset, cause: Cause) {
        self.partition.given_up += 1;
        if self.settings.dead_letter_topic.is_none() {
            return self.complete(offset);
        }
        if cause == Cause::Rejected && !self.has_accepted {
            self.partition.outage.note_rejection();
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
        self.partition.outage.forget(offset);
        self.delta.attempts.remove(&slot);
        self.delta.resume.set(slot, offset + 1..offset + 2);
        self.has_freed = true;
        if let Some(next) = self.partition.ahead.pop(slot, self.log_start) {
            self.add_free(next, slot);
        }
    }

    /// Ends the locks and retry delays that are over.
    pub(super) fn expire(&mut self) {
        let now_ms = self.now_ms;
        self.has_freed |= self.partition.outage.end_pause(now_ms);
        self.unbundle(|bundle| bundle.until_ms <= now_ms);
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
                .chain(
                    self.partition
                        .fresh
                        .bundles()
                        .iter()
                        .map(|bundle| bundle.until_ms),
                )
                .chain(self.partition.outage.paused_until_ms())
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

    pub(super) fn add_free(&mut self, offset: Offset, slot: u16) {
        self.add_head(
            offset,
            Head {
                slot,
                deliveries: 0,
                state: HeadState::Free,
                sent_at: None,
            },
        );
    }

    pub(super) fn add_head(&mut self, offset: Offset, head: Head) {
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
        head.sent_at.take_if(|_| more_deliveries > 0);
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
