//! The invariants of share groups, checked against what the members sent and received.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_core::ids::Offset;
use anabranch_core::share::Delivery;
use anabranch_wire::batch::{BatchIter, DecompressLimits, Record as Stored, records};
use anabranch_wire::slot::{SLOTS, SlotRule, key_tag};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;

use super::Plan;
use super::backend::{Backend, GROUP, LETTERS, TOPIC};
use super::member::{ACCEPT, Held, REJECT, RELEASE, RENEW};

/// A slot, and the tag of a key if keys can leave their slots.
type Sequence = (u16, u32);

#[derive(Debug, Default)]
struct Record {
    slot: u16,
    /// Tells its key from the others of the slot.
    tag: u32,
    /// The records that are delivered one after the other have the same.
    sequence: Sequence,
    /// The previous record of its sequence.
    previous: Option<usize>,
    /// The highest delivery count that a member has seen.
    count: u64,
    /// [`Oracle::lost_fetches`] when its last delivery was made. Each later one may have been a delivery that no member saw.
    lost_fetches: u64,
    /// Whether a member that had received it has sent that.
    is_accepted: bool,
    is_rejected: bool,
    /// Whether the broker has confirmed one of the two.
    is_confirmed: bool,
    /// After a confirmed release: the next delivery count, and the earliest time for it.
    retry: Option<(i16, u64)>,
    has_letter: bool,
    /// Whether a durable state has had it as finished.
    is_finished: bool,
}

/// The member that works on a sequence.
#[derive(Debug)]
struct Worker {
    member: usize,
    offset: Offset,
    /// Its lock certainly lasts until then.
    until_ms: u64,
    /// A renewal was confirmed after the lock could have ended, in a group without key order. Like Kafka, the broker confirms
    /// it even if the record is finished by then.
    has_renewed_late: bool,
}

#[derive(Debug, Default)]
struct Partition {
    records: Vec<Record>,
    workers: BTreeMap<Sequence, Worker>,
    last_of_sequence: BTreeMap<Sequence, usize>,
    deleted_below: usize,
    start: Offset,
    letters_read: Offset,
}

pub(super) struct Oracle {
    plan: Plan,
    partitions: Vec<Partition>,
    /// Fetches that may have locked records, and whose response no member got.
    pub(super) lost_fetches: u64,
    /// Such fetches whose response may still arrive.
    pub(super) open_fetches: u64,
    pub(super) deliveries: u64,
    /// Deliveries that only [`Worker::has_renewed_late`] allows.
    pub(super) exemptions: u64,
}

fn each_record(batches: &[Bytes], mut visit: impl FnMut(Offset, Stored<'_>) -> Result<()>) -> Result<()> {
    let bytes = batches.concat();
    for batch in BatchIter::new(&bytes) {
        let (at, header) = batch?;
        let set = records(
            &bytes[at..at + header.size()],
            &DecompressLimits::of_size(1 << 20),
        )?;
        for record in &set {
            let record = record?;
            visit(set.offset_of(&record), record)?;
        }
    }
    Ok(())
}

impl Oracle {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            plan,
            partitions: (0..plan.partitions).map(|_| Partition::default()).collect(),
            lost_fetches: 0,
            open_fetches: 0,
            deliveries: 0,
            exemptions: 0,
        }
    }

    /// Notes a record, which replaces those from its offset on that a crash has lost.
    pub(super) fn produced(&mut self, index: i32, offset: Offset, key: Option<&[u8]>) {
        let partition = &mut self.partitions[index as usize];
        if partition.records.len() > offset as usize {
            partition.records.truncate(offset as usize);
            partition.last_of_sequence = partition
                .records
                .iter()
                .map(|record| record.sequence)
                .zip(0..)
                .collect();
        }
        let (slot, tag) = if self.plan.has_ordering_key {
            (
                crate::entity::slot(key).get(),
                key.map_or(0, |_| u32::from(key_tag(key, offset))),
            )
        } else if self.plan.is_ordered {
            (
                SlotRule::ByOffset.slot(key, 0, offset).get(),
                u32::from(key_tag(key, offset)),
            )
        } else {
            ((offset % SLOTS as i64) as u16, (offset / SLOTS as i64) as u32)
        };
        // Only a record that waits for a retry leaves its slot.
        let may_wait = self.plan.backoff_ms > 0 || self.plan.has_letters;
        let sequence = (slot, if may_wait { tag } else { 0 });
        let previous = partition.last_of_sequence.insert(sequence, offset as usize);
        partition.records.push(Record {
            slot,
            tag,
            sequence,
            previous,
            lost_fetches: self.lost_fetches,
            ..Record::default()
        });
    }

    pub(super) fn add_partition(&mut self) {
        self.partitions.push(Partition::default());
    }

    pub(super) fn deleted(&mut self, index: i32, below: Offset) {
        let partition = &mut self.partitions[index as usize];
        partition.deleted_below = partition.deleted_below.max(below as usize);
    }

    fn may_be_finished(&self, index: usize, offset: usize) -> bool {
        let (partition, record) = (&self.partitions[index], &self.partitions[index].records[offset]);
        let may_be_at_limit = record.count + self.open_fetches + self.lost_fetches - record.lost_fetches
            >= self.plan.delivery_limit;
        record.is_accepted || record.is_rejected || may_be_at_limit || offset < partition.deleted_below
    }

    /// Checks the records of one partition in a response that the broker made at `at_ms`, after so many lost fetches.
    pub(super) fn delivered(
        &mut self,
        member: usize,
        (at_ms, lost_fetches): (u64, u64),
        index: i32,
        acquired: &[Delivery],
        batches: &[Bytes],
    ) -> Result<()> {
        let mut sent = Vec::new();
        each_record(batches, |offset, record| {
            ensure!(
                record.value == Some(&offset.to_be_bytes()[..]),
                "content: t-{index} has a wrong value at {offset}"
            );
            sent.push(offset);
            Ok(())
        })?;
        ensure!(
            sent.is_sorted() && acquired.iter().all(|one| sent.binary_search(&one.offset).is_ok()),
            "content: {sent:?} is sent for {acquired:?}"
        );
        let index = index as usize;
        for &Delivery { offset, count } in acquired {
            let record = &self.partitions[index].records[offset as usize];
            ensure!(
                !record.is_confirmed,
                "durability: t-{index} delivers {offset} after its confirmed acknowledgement"
            );
            ensure!(
                record
                    .previous
                    .is_none_or(|previous| self.may_be_finished(index, previous)),
                "order: t-{index} delivers {offset} before {:?} is finished",
                record.previous
            );
            ensure!(
                record
                    .retry
                    .is_none_or(|(next, from_ms)| count > next || (count == next && at_ms >= from_ms)),
                "retry: t-{index} delivers {offset} with count {count} at {at_ms}: {record:?}"
            );
            ensure!(
                count as u64 <= self.plan.delivery_limit,
                "retry: t-{index} delivers {offset} {count} times"
            );
            let partition = &mut self.partitions[index];
            let record = &mut partition.records[offset as usize];
            (record.count, record.lost_fetches) = (record.count.max(count as u64), lost_fetches);
            let worker = Worker {
                member,
                offset,
                until_ms: at_ms + self.plan.lock_ms,
                has_renewed_late: false,
            };
            if let Some(before) = partition.workers.insert(record.sequence, worker)
                && at_ms < before.until_ms
            {
                ensure!(
                    before.has_renewed_late && before.offset < offset,
                    "one holder: t-{index} delivers {offset} at {at_ms}, while {before:?} has its slot"
                );
                self.exemptions += 1;
            }
            self.deliveries += 1;
        }
        Ok(())
    }

    pub(super) fn sent(&mut self, member: usize, held: Held, kind: i8) {
        let partition = &mut self.partitions[held.index as usize];
        let record = &mut partition.records[held.record.offset as usize];
        record.is_accepted |= kind == ACCEPT;
        record.is_rejected |= kind == REJECT;
        if kind != RENEW
            && partition
                .workers
                .get(&record.sequence)
                .is_some_and(|worker| worker.member == member)
        {
            partition.workers.remove(&record.sequence);
        }
    }

    pub(super) fn confirmed(&mut self, member: usize, in_flight_ms: Range<u64>, held: Held, kind: i8) {
        let partition = &mut self.partitions[held.index as usize];
        let (record, count) = (
            &mut partition.records[held.record.offset as usize],
            held.record.count,
        );
        match (kind, partition.workers.get_mut(&record.sequence)) {
            (RELEASE, _) => {
                // In an outage a record repeats its last delivery instead of becoming a letter.
                let count =
                    count - i16::from(self.plan.has_letters && count as u64 == self.plan.delivery_limit);
                record.retry = record.retry.max(Some((
                    count + 1,
                    in_flight_ms.start + (self.plan.backoff_ms << (count - 1).min(4)),
                )));
            }
            (RENEW, Some(worker)) if worker.member == member => {
                worker.has_renewed_late |= !self.plan.is_ordered && in_flight_ms.end >= worker.until_ms;
                worker.until_ms = in_flight_ms.start + self.plan.lock_ms;
            }
            (RENEW, _) => {}
            _ => record.is_confirmed = true,
        }
    }

    /// Notes that a member's records may go to others at once.
    pub(super) fn gave_back(&mut self, member: usize) {
        for partition in &mut self.partitions {
            partition.workers.retain(|_, worker| worker.member != member);
        }
    }

    /// Checks the broker's durable state.
    pub(super) fn check_state(&mut self, broker: &impl Backend) -> Result<()> {
        let group = broker.durable().shares().groups().get(GROUP);
        for index in 0..self.partitions.len() {
            self.read_letters(broker, index)?;
            let none = Default::default();
            let position = group
                .and_then(|group| group.position((TOPIC, index as i32)))
                .unwrap_or(&none);
            let before = std::mem::replace(&mut self.partitions[index].start, position.start());
            ensure!(
                position.start() >= before,
                "progress: the start of t-{index} falls from {before} to {}",
                position.start()
            );
            for offset in before as usize..broker.offsets(TOPIC, index as i32).end as usize {
                let (partition, record) = (&self.partitions[index], &self.partitions[index].records[offset]);
                if offset as Offset >= position.key_resume(record.slot, record.tag) {
                    ensure!(
                        !record.is_finished,
                        "progress: {offset} of t-{index} is no longer finished"
                    );
                    ensure!(
                        !record.is_confirmed || record.is_rejected,
                        "durability: the acknowledgement of {offset} in t-{index} is undone"
                    );
                } else if !record.is_finished {
                    ensure!(
                        self.may_be_finished(index, offset),
                        "no loss: {offset} of t-{index} is finished: {record:?}"
                    );
                    let needs_letter =
                        self.plan.has_letters && !record.is_accepted && offset >= partition.deleted_below;
                    ensure!(
                        record.has_letter || !needs_letter,
                        "dead letter: {offset} of t-{index} is finished without one"
                    );
                    self.partitions[index].records[offset].is_finished = true;
                }
            }
        }
        Ok(())
    }

    fn read_letters(&mut self, broker: &impl Backend, index: usize) -> Result<()> {
        let partition = &mut self.partitions[index];
        while partition.letters_read < broker.offsets(LETTERS, index as i32).end {
            let batches = broker.letters(index as i32, partition.letters_read)?;
            ensure!(
                !batches.is_empty(),
                "dead letter: the letters from {} on cannot be read",
                partition.letters_read
            );
            each_record(&batches, |at, letter| {
                let header = letter
                    .headers
                    .flatten()
                    .find(|header| header.key == b"__dlq.errors.offset");
                let offset: usize = std::str::from_utf8(
                    header
                        .and_then(|header| header.value)
                        .context("dead letter: no offset")?,
                )?
                .parse()?;
                ensure!(
                    letter.value == Some(&(offset as Offset).to_be_bytes()[..])
                        || offset < partition.deleted_below,
                    "dead letter: a wrong copy of {offset}"
                );
                partition.records[offset].has_letter = true;
                partition.letters_read = at + 1;
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Counts the records of a partition from an offset on that have a dead letter.
    pub(super) fn letters_from(&self, index: usize, offset: Offset) -> u64 {
        self.partitions[index]
            .records
            .iter()
            .skip(offset as usize)
            .filter(|record| record.has_letter)
            .count() as u64
    }

    /// Returns an unfinished record outside the slots of `stuck`.
    pub(super) fn unfinished(&self, stuck: &[Held]) -> Option<(i32, usize)> {
        (0..).zip(&self.partitions).find_map(|(index, partition)| {
            let slots = Vec::from_iter(
                stuck
                    .iter()
                    .filter(|held| held.index == index)
                    .map(|held| partition.records[held.record.offset as usize].slot),
            );
            let mut kept = partition.records.iter().enumerate().skip(partition.deleted_below);
            Some((
                index,
                kept.find(|(_, record)| !record.is_finished && !slots.contains(&record.slot))?
                    .0,
            ))
        })
    }
}
