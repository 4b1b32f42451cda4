//! One group's records in one partition, and the changes of their [heads](super::head).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fault::{Planted, ShareFault};
use super::fresh::Fresh;
use super::head::{Head, Index};
pub(super) use super::head::{HeadState, Holder};
use super::look_ahead::{LookAhead, Pushed, Usage};
use super::outage::{Accepted, Moment, Outage};
use super::progress::{Attempt, Cause, Progress, Stage};
use super::queue_id::QueueId;
use super::{Deadline, LeaderEpoch, Order, Scanned, ShareSettings};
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
    /// The keys that have left their slots, and may have no queued record.
    pub(super) idle_keys: BTreeSet<QueueId>,
    /// No lock expires before it.
    pub(super) lock_deadline: Deadline,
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

    /// Returns when [`Edit::expire`] has something to do.
    pub(super) fn deadline(&self) -> Deadline {
        let mut deadline = self.lock_deadline;
        deadline.lower(self.index.waiting.first().map(|(until_ms, _)| *until_ms));
        deadline.lower(self.outage.paused_until_ms());
        deadline
    }

    /// Counts the records that could be locked now; beyond `most` the count may stop.
    pub(super) fn available(&self, most: usize) -> usize {
        self.index.free.len() + self.fresh.available(&self.ahead, most)
    }

    /// Creates a partition without heads. If `progress` has attempts, [`Edit::recover`] must follow.
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            ahead: LookAhead::new(progress.start),
            idle_keys: progress.keys.keys().copied().collect(),
            progress,
            leader_epoch: LeaderEpoch::UNKNOWN,
            heads: BTreeMap::new(),
            index: Index::default(),
            fresh: Fresh::default(),
            lock_deadline: Deadline::default(),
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
    /// Whether the request accepts a record.
    pub(super) has_accepted: bool,
    has_scanned: bool,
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
            has_scanned: false,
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
            partition.ahead.usage().queues,
            "a queue has one head"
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
        let unchanged = Progress::at(partition.progress.start);
        partition.progress.apply(&delta);
        if self.has_scanned || delta != unchanged {
            partition.return_keys(&mut delta);
        }
        let is_change = delta != unchanged;
        (is_change.then_some(delta), self.has_freed)
    }

    /// Makes the delivered records heads again, so that their holders can acknowledge them before the log is scanned.
    pub(super) fn recover(&mut self) {
        *self.partition = Partition {
            leader_epoch: self.partition.leader_epoch,
            ..Partition::new(std::mem::take(&mut self.partition.progress))
        };
        for (
            queue,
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
            self.partition.ahead.push(offset, queue, None);
            self.add_head(
                offset,
                Head {
                    queue,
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
            idle_keys,
            ..
        } = &mut *self.partition;
        idle_keys.extend(progress.keys.keys());
        heads.retain(|_, head| head.sent_at.is_some() || head.deliveries > 0);
        index.free.retain(|offset| heads.contains_key(offset));
        *ahead = LookAhead::new(progress.start);
        for (offset, head) in heads {
            ahead.push(*offset, head.queue, None);
        }
    }

    /// Queues the unfinished ones among the records of a scan.
    pub(super) fn extend(&mut self, found: &Scanned) {
        self.has_scanned = true;
        let scanned = self.partition.ahead.scanned;
        let mut upto = found.upto;
        let seen = found.records.partition_point(|(offset, _)| *offset < scanned);
        let unseen = found.records[seen..].iter();
        if self.settings.order == Order::None {
            self.partition.ahead.scanned = scanned.max(upto);
            return self.add_fresh(unseen.map(|(offset, _)| *offset));
        }
        let tags = found.tags.iter().copied().chain(std::iter::repeat(0)).skip(seen);
        for (&(offset, slot), tag) in unseen.zip(tags) {
            let Some(queue) = self.queue_for(offset, slot.get(), tag) else {
                continue;
            };
            match self.partition.ahead.push(offset, queue, Some(tag)) {
                Pushed::First => self.add_free(offset, queue),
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
            self.partition.lock_deadline.lower(Some(*until_ms));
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
        if matches!(self.partition.heads[&offset].state, HeadState::Waiting { .. }) {
            self.leave_slot(offset);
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

    /// Notes accepted records. If they end an outage, that leaves spared records only their retry delay.
    pub(super) fn note_accepted(&mut self, accepted: Accepted) {
        for (offset, until_ms) in self.partition.outage.note_success(accepted) {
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
        if self.partition.outage.is_slowed(self.settings) {
            self.partition.outage.begin_pause(self.now_ms);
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

    /// Finishes a head, which frees the next record of its queue.
    pub(super) fn complete(&mut self, offset: Offset) {
        let Some(Head { queue, state, .. }) = self.partition.heads.remove(&offset) else {
            return;
        };
        self.partition.index.remove(offset, &state);
        self.partition.outage.forget(offset);
        self.delta.attempts.remove(&queue);
        if queue.is_of_key() {
            self.delta.keys.insert(queue, offset + 1);
            self.partition.idle_keys.insert(queue);
        } else {
            self.delta.resume.set(queue.slot(), offset + 1..offset + 2);
        }
        self.has_freed = true;
        if let Some(next) = self.partition.ahead.pop(queue, self.log_start) {
            self.add_free(next, queue);
        }
    }

    /// Ends the locks and retry delays that are over.
    pub(super) fn expire(&mut self) {
        let now_ms = self.now_ms;
        self.has_freed |= self.partition.outage.end_pause(now_ms);
        while let Some(&(until_ms, offset)) = self.partition.index.waiting.first()
            && until_ms <= now_ms
        {
            self.set_state(offset, HeadState::Free, 0);
            self.has_freed = true;
        }
        if !self.partition.lock_deadline.is_due(now_ms) {
            return;
        }
        self.unbundle(|bundle| bundle.until_ms <= now_ms);
        for offset in
            self.heads_where(|state| state.locked_until_ms().is_some_and(|until_ms| until_ms <= now_ms))
        {
            self.release(offset);
        }
        let heads = self.partition.heads.values();
        let bundles = self.partition.fresh.bundles().iter();
        let locks = heads.filter_map(|head| head.state.locked_until_ms());
        self.partition.lock_deadline = Deadline(locks.chain(bundles.map(|bundle| bundle.until_ms)).min());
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

    pub(super) fn add_free(&mut self, offset: Offset, queue: QueueId) {
        self.add_head(
            offset,
            Head {
                queue,
                deliveries: 0,
                state: HeadState::Free,
                sent_at: None,
            },
        );
    }

    pub(super) fn add_head(&mut self, offset: Offset, head: Head) {
        self.partition.index.add(offset, &head.state);
        self.partition.lock_deadline.lower(head.state.locked_until_ms());
        self.partition.heads.insert(offset, head);
    }

    fn set_state(&mut self, offset: Offset, state: HeadState, more_deliveries: i16) {
        let Some(head) = self.partition.heads.get_mut(&offset) else {
            return;
        };
        self.partition.index.remove(offset, &head.state);
        self.partition.index.add(offset, &state);
        self.partition.lock_deadline.lower(state.locked_until_ms());
        head.state = state;
        head.sent_at.take_if(|_| more_deliveries > 0);
        head.deliveries = head.deliveries.saturating_add(more_deliveries);
    }

    fn journal(&mut self, offset: Offset, stage: Stage) {
        if let Some(&Head {
            queue, deliveries, ..
        }) = self.partition.heads.get(&offset)
        {
            self.delta.attempts.insert(
                queue,
                Attempt {
                    offset,
                    deliveries,
                    stage,
                },
            );
        }
    }
}
