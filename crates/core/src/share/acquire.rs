//! Decides which records a fetch gets, and which parts of the logs are read for it.
//!
//! Records are locked before they are read, so that their journal entry shares a write with the request's acknowledgements.
//! [`Shares::confirm`] takes back the locks of those that are not sent.

use std::ops::Range;

use anabranch_wire::slot::{SLOTS, Slot};

use super::change::Kind;
use super::partition::{Edit, Holder, Partition};
use super::settings::OffsetReset;
use super::{Order, PartitionKey, Progress, SessionRef, ShareFault, ShareSettings, Shares};
use crate::ids::{LogId, Offset};
use crate::limits::{SHARE_LOOK_AHEAD_PARTITION_MAX, SHARE_LOOK_AHEAD_TOTAL_MAX};
use crate::log::{AbortedRanges, Log};
use crate::ordering::OrderingKey;

/// In key order so many records are queued before a member needs them: the depths of the slots show which keys are hot.
const KEY_ORDER_AHEAD: usize = 16_384;

/// Without key order so many records are kept ready.
const UNORDERED_AHEAD: usize = 1_024;

/// Without key order a scan lists so many records.
const UNORDERED_SCAN: usize = 2_048;

/// Records that a partition may queue however much the others have.
const RESERVED_AHEAD: usize = 256;

/// A queue with a record takes as much memory as so many further records.
const QUEUE_WEIGHT: usize = 32;

/// Scans and lookups in one plan.
const TASKS_MAX: usize = 8;

/// The part of a log that a group may read.
#[derive(Clone, Debug)]
pub struct LogView {
    /// The partition.
    pub key: PartitionKey,
    /// Its log.
    pub log: LogId,
    /// The log start offset.
    pub start: Offset,
    /// The last stable offset.
    pub stable: Offset,
    /// The group gets the records below this offset.
    pub end: Offset,
    /// The transactions to leave out; `None` under `read_uncommitted`.
    pub aborted: Option<AbortedRanges>,
    /// The ordering key that takes the place of the record's key, in the tasks of a [`Plan`].
    pub ordering_key: Option<OrderingKey>,
}

impl LogView {
    /// Returns the part of a log that a reader with this isolation level gets.
    pub fn new(log: &Log, is_read_committed: bool) -> Self {
        let stable = log.last_stable_offset();
        Self {
            key: (log.topic(), log.partition()),
            log: log.id(),
            start: log.start(),
            stable,
            end: if is_read_committed {
                stable
            } else {
                log.high_watermark()
            },
            aborted: is_read_committed.then(|| log.aborted()),
            ordering_key: None,
        }
    }
}

/// A locked record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Its offset.
    pub offset: Offset,
    /// 1 for its first delivery.
    pub count: i16,
}

/// Locked records to read. [`Shares::confirm`] takes the result.
#[derive(Clone, Debug)]
pub struct ReadTask {
    /// Their log.
    pub view: LogView,
    /// The records, ascending.
    pub records: Vec<Delivery>,
    /// Whether it is the last delivery of one record before its dead letter. If a redrive has sent that record to this
    /// group, call [`Shares::note_redriven`].
    pub is_last_delivery: bool,
}

/// A part of a log whose records are to be listed. [`Shares::scanned`] takes the result.
#[derive(Clone, Debug)]
pub struct ScanTask {
    /// The log.
    pub view: LogView,
    /// The first offset.
    pub from: Offset,
    /// The most records to list.
    pub records_max: usize,
    /// Key order needs [`Scanned::tags`].
    pub order: Order,
    generation: u64,
}

/// The result of a [`ScanTask`].
#[derive(Clone, Debug, Default)]
pub struct Scanned {
    /// The offset of each record and the slot of its key, ascending.
    pub records: Vec<(Offset, Slot)>,
    /// The [`key_tag`](anabranch_wire::slot::key_tag) of each record. Without them a slot counts as one key.
    pub tags: Vec<u16>,
    /// The list is complete below this offset.
    pub upto: Offset,
}

/// A partition that starts at a time. [`Shares::start_at`] takes the offset.
#[derive(Clone, Debug)]
pub struct TimeTask {
    /// The log.
    pub view: LogView,
    /// The wall clock in milliseconds.
    pub time_ms: i64,
}

/// The next work of a fetch, to be done outside the broker's lock.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The records of the response.
    pub reads: Vec<ReadTask>,
    /// Scans that find records for this fetch or for later ones.
    pub scans: Vec<ScanTask>,
    /// Start offsets to find.
    pub lookups: Vec<TimeTask>,
    /// Whether the fetch gets nothing and must not wait: its client's acknowledgements would wait behind it.
    pub is_held_back: bool,
}

/// The size of a response as it grows.
struct Portion {
    taken: usize,
    limit: usize,
    members: usize,
}

impl Portion {
    /// Locks the oldest free records below `end`.
    fn take(&mut self, edit: &mut Edit<'_>, holder: &Holder, end: Offset) -> Vec<Delivery> {
        let (partition, settings) = (&*edit.partition, edit.settings);
        let free_locks = settings
            .locks_max
            .saturating_sub(partition.index.locks)
            .min(partition.outage.locks_max(settings));
        let locks = free_locks.min((settings.locks_max / self.members).max(1));
        let mut records = Vec::new();
        for &offset in partition.index.free.range(..end).take(locks) {
            let head = &partition.heads[&offset];
            let count = head.deliveries.saturating_add(1);
            let mut limit = settings.response_max(count);
            if settings.order == Order::Key {
                // Clients acknowledge a response as a whole, so a hot key advances by one record per response.
                let depth = partition.ahead.depth(head.queue);
                limit = limit.min((partition.ahead.usage().records / (self.members * depth)).max(1));
            }
            if self.taken >= self.limit.min(limit) {
                break;
            }
            self.limit = self.limit.min(limit);
            self.taken += 1;
            records.push(Delivery { offset, count });
        }
        for record in &records {
            edit.lock(record.offset, holder);
        }
        let most = (locks - records.len()).min(self.limit.saturating_sub(self.taken));
        let bundle = edit.lock_bundle(holder, end, most);
        self.taken += bundle.len();
        records.extend(bundle.iter().map(|&offset| Delivery { offset, count: 1 }));
        records.sort_unstable_by_key(|record| record.offset);
        if !records.is_empty() {
            edit.pause_if_slowed();
        }
        records
    }
}

impl Shares<'_> {
    /// Locks up to `records_max` records of the partitions `keys`, which ascend.
    pub fn acquire(
        &mut self,
        session: &SessionRef,
        settings: &ShareSettings,
        keys: &[PartitionKey],
        records_max: usize,
    ) -> Plan {
        let (id, holder, mut plan) = (&*session.group, &session.holder, Plan::default());
        let Some(group) = self.all.groups.get(id).filter(|group| !group.members.is_empty()) else {
            return plan;
        };
        let mut partitions = keys.iter().filter_map(|key| group.partitions.get(key));
        // Records that a client fetches ahead wait in its buffer, where their locks run out and their keys stall.
        let is_busy = settings.order == Order::Key
            && partitions.any(|partition| partition.index.locks_by_session.contains_key(&holder.session));
        let Some(found) = self
            .all
            .sessions
            .get_mut(session)
            .filter(|_| !is_busy && !self.all.is_stopping && !group.is_leaving)
        else {
            plan.is_held_back = true;
            return plan;
        };
        let first = match found.served_first {
            Some(previous) => keys.partition_point(|key| *key <= previous),
            None => holder.session as usize % keys.len().max(1),
        };
        let mut portion = Portion {
            taken: 0,
            limit: match settings.order {
                Order::Key => records_max.min(found.poll_size.next(settings.lock_ms)),
                Order::None => records_max,
            },
            members: group.members.len(),
        };
        for &key in keys[first..].iter().chain(&keys[..first]) {
            let Some(log) = self.context.log(key) else {
                continue;
            };
            let topic = self.context.state.topic_by_id(key.0);
            let view = LogView {
                ordering_key: topic.and_then(|topic| settings.ordering_key(&topic.name)),
                ..LogView::new(log, settings.is_read_committed)
            };
            let has_room = plan.scans.len() + plan.lookups.len() < TASKS_MAX;
            match settings.reset {
                _ if self.partition(id, key).is_some() => {}
                OffsetReset::Earliest => self.start_at(session, key, log.start()),
                OffsetReset::Latest => self.start_at(session, key, log.high_watermark()),
                OffsetReset::ByDuration(age_ms) => {
                    let time_ms = self.now.wall_ms.saturating_sub(age_ms).max(0);
                    plan.lookups
                        .extend(has_room.then_some(TimeTask { view, time_ms }));
                    continue;
                }
            }
            let records = self.edit(id, key, settings, |edit| {
                edit.pass_deleted();
                portion.take(edit, holder, view.end)
            });
            // A full response does not wait for the scans of partitions that have records ready.
            let records = records.unwrap_or_default();
            let is_due =
                |partition: &&Partition| has_room && (!records.is_empty() || partition.available(1) == 0);
            plan.scans.extend(
                self.partition(id, key)
                    .filter(is_due)
                    .and_then(|partition| self.next_scan(partition, settings, &view)),
            );
            if !records.is_empty() {
                let is_last_delivery = settings.dead_letter_topic.is_some()
                    && matches!(records[..], [one] if one.count >= settings.delivery_limit);
                plan.reads.push(ReadTask {
                    view,
                    records,
                    is_last_delivery,
                });
            }
        }
        if let (Some(found), Some(read)) = (self.all.sessions.get_mut(session), plan.reads.first()) {
            found.served_first = Some(read.view.key);
        }
        plan
    }

    /// Returns the offsets from the first free record to the end of each of these partitions, unless there are none.
    pub fn backlog(
        &self,
        session: &SessionRef,
        settings: &ShareSettings,
        keys: &[PartitionKey],
    ) -> Vec<(LogId, Range<Offset>)> {
        let each = keys.iter().filter_map(|&key| {
            let partition = self.partition(&session.group, key)?;
            let view = LogView::new(self.context.log(key)?, settings.is_read_committed);
            let free = [
                partition.index.free.first().copied(),
                partition.fresh.first_waiting(),
            ];
            let from = free
                .into_iter()
                .flatten()
                .fold(partition.ahead.scanned, Offset::min);
            (from < view.end).then_some((view.log, from..view.end))
        });
        each.collect()
    }

    pub(super) fn partition(&self, id: &str, key: PartitionKey) -> Option<&Partition> {
        self.all.groups.get(id)?.partitions.get(&key)
    }

    fn next_scan(&self, partition: &Partition, settings: &ShareSettings, view: &LogView) -> Option<ScanTask> {
        let (own, free, from) = (
            partition.usage(),
            partition.available(UNORDERED_AHEAD),
            partition.ahead.scanned,
        );
        // The slots that have a record, as far as `free` has counted.
        let slot_queues = own.queues - partition.ahead.key_queues();
        let taken = slot_queues + partition.fresh.locked() + free - partition.index.free.len();
        let wanted = match settings.order {
            _ if self.has_fault(ShareFault::ScanWaitsForQueue) && own.records > 0 => 0,
            Order::Key if own.records < KEY_ORDER_AHEAD || (free == 0 && taken < SLOTS) => KEY_ORDER_AHEAD,
            Order::None if free < UNORDERED_AHEAD && taken < SLOTS => UNORDERED_SCAN,
            _ => 0,
        };
        let records_max = wanted.min(self.all.scan_room(partition));
        (from < view.end && records_max > 0).then(|| ScanTask {
            view: view.clone(),
            from,
            records_max,
            order: settings.order,
            generation: self.all.generation,
        })
    }

    /// Sets the start offset of a partition that has none.
    pub fn start_at(&mut self, session: &SessionRef, key: PartitionKey, offset: Offset) {
        let group = self.all.groups.get(&*session.group);
        if group.is_some_and(|group| !group.partitions.contains_key(&key)) && self.context.log(key).is_some()
        {
            self.change(&session.group, Kind::Position(key, Progress::at(offset)));
        }
    }

    /// Queues the records of a scan. Returns `false` if the same scan would not help either.
    pub fn scanned(
        &mut self,
        session: &SessionRef,
        settings: &ShareSettings,
        task: &ScanTask,
        scanned: &Scanned,
    ) -> bool {
        let is_current = task.generation == self.all.generation;
        let has_moved = self.edit(&session.group, task.view.key, settings, |edit| {
            if is_current && task.from <= edit.partition.ahead.scanned {
                edit.extend(scanned);
            }
            edit.partition.ahead.scanned != task.from
        });
        !is_current || has_moved != Some(false)
    }

    /// Returns the records of a read that are sent, and starts their locks. `found` ascends, and is complete below `upto`:
    /// other records below it no longer exist, and are finished. Those from `upto` on are free again.
    pub fn confirm(
        &mut self,
        session: &SessionRef,
        settings: &ShareSettings,
        task: &ReadTask,
        found: &[Offset],
        upto: Offset,
    ) -> Vec<Delivery> {
        let (is_open, mut sent) = (self.all.sessions.get_mut(session).is_some(), Vec::new());
        self.edit(&session.group, task.view.key, settings, |edit| {
            if is_open && found.len() == task.records.len() && edit.send_bundle(&session.holder, found) {
                return sent.clone_from(&task.records);
            }
            edit.unbundle(|bundle| bundle.holder == session.holder && bundle.sent_at.is_none());
            for &record in &task.records {
                let head = edit.partition.heads.get(&record.offset);
                if !head.is_some_and(|head| {
                    head.deliveries == record.count && head.state.holder() == Some(&session.holder)
                }) {
                    continue;
                }
                if record.offset >= upto || !is_open {
                    edit.unlock(record.offset);
                } else if found.binary_search(&record.offset).is_ok() {
                    edit.send(record.offset);
                    sent.push(record);
                } else {
                    edit.complete(record.offset);
                }
            }
        });
        if let Some(found) = self.all.sessions.get_mut(session).filter(|_| !sent.is_empty()) {
            found.poll_size.sent(self.now.mono_ms);
        }
        sent
    }
}

impl super::ShareGroups {
    /// Returns how many more records a partition may queue.
    pub(super) fn scan_room(&self, partition: &Partition) -> usize {
        let (own, all) = (
            partition.usage().records,
            self.usage.records + QUEUE_WEIGHT * self.usage.queues,
        );
        let shared = SHARE_LOOK_AHEAD_TOTAL_MAX
            .saturating_sub(all)
            .min(SHARE_LOOK_AHEAD_PARTITION_MAX.saturating_sub(own));
        shared.max(RESERVED_AHEAD.saturating_sub(own - partition.index.locks))
    }
}
