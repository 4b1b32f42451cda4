//! A member's assigned partitions: their positions, the fetched records and the offsets to commit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Caller;
use anabranch_core::ids::Offset;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchIter, DecompressLimits, records};
use anyhow::{Context, Result, ensure};

use super::Event;
use crate::twins::application::{Application, Commit, Library};
use crate::twins::broker::FetchedPartition;
use crate::twins::run::World;
use crate::twins::time::{Micros, ORIGIN, micros};

/// librdkafka's `queued.min.messages`, `fetch.queue.backoff.ms` and `fetch.error.backoff.ms`.
const QUEUED_RECORDS_MAX: usize = 100_000;
const QUEUE_BACKOFF: Micros = 1_000_000;
const ERROR_BACKOFF: Micros = 500_000;

/// A fetched record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Buffered {
    pub(super) id: u32,
    pub(super) partition: i32,
    offset: Offset,
}

impl fmt::Display for Buffered {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        Offsets(&[(self.partition, self.offset)]).fmt(out)
    }
}

#[derive(Default)]
struct Partition {
    /// The offset of the next Fetch; `None` until the committed offset is known, and while it is withheld.
    fetch_offset: Option<Offset>,
    buffered: usize,
    /// Where the library's position is once the application has taken the buffered records. That is after the last
    /// record if a batch ends in a gap.
    end_position: Option<Offset>,
    /// The offset of the next commit.
    stored: Option<Offset>,
    committed: Option<Offset>,
}

pub(super) struct Fetcher {
    member: usize,
    pub(super) caller: Arc<Caller>,
    partitions: BTreeMap<i32, Partition>,
    without_position: BTreeSet<i32>,
    buffer: VecDeque<Buffered>,
    is_in_flight: bool,
    /// No Fetch is sent before then.
    next_fetch: Micros,
    /// Counts the fetches. Both libraries rotate the partitions of a request.
    sent: usize,
}

/// Shows partitions with their offsets in a trace.
pub(super) struct Offsets<'a>(pub(super) &'a [(i32, Offset)]);

impl fmt::Display for Offsets<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |&(partition, offset): &(i32, Offset)| match SliceOffset::from_wire(offset)
            .and_then(|at| Some((at.offset(), at.slice()?)))
        {
            Some((offset, slice)) => format!("t-{partition}@{offset} in {slice:?}"),
            None => format!("t-{partition}@{offset}"),
        };
        out.write_str(&Vec::from_iter(self.0.iter().map(describe)).join(", "))
    }
}

impl Fetcher {
    pub(super) fn new(member: usize, caller: Arc<Caller>) -> Self {
        Self {
            member,
            caller,
            partitions: BTreeMap::new(),
            without_position: BTreeSet::new(),
            buffer: VecDeque::new(),
            is_in_flight: false,
            next_fetch: ORIGIN,
            sent: 0,
        }
    }

    pub(super) fn assigned(&self) -> BTreeSet<i32> {
        self.partitions.keys().copied().collect()
    }

    /// Returns the assigned partitions that are not in `target`.
    pub(super) fn assigned_beyond(&self, target: &BTreeSet<i32>) -> BTreeSet<i32> {
        &self.assigned() - target
    }

    pub(super) fn assign(&mut self, world: &mut World<'_>, partitions: &BTreeSet<i32>) {
        for &partition in partitions {
            self.partitions.insert(partition, Partition::default());
            self.without_position.insert(partition);
            world.history.note_assigned(partition);
            let now = world.now();
            world.history.group_log.assign(now, partition, self.member);
        }
    }

    pub(super) fn unassign(&mut self, world: &mut World<'_>, partitions: &BTreeSet<i32>) {
        self.withhold(partitions);
        for partition in partitions {
            self.partitions.remove(partition);
            world.history.note_unassigned(*partition, world.now());
        }
    }

    /// Stops fetching these partitions, and drops their buffered records. Their offsets can still be committed.
    pub(super) fn withhold(&mut self, partitions: &BTreeSet<i32>) {
        for partition in partitions {
            self.without_position.remove(partition);
            if let Some(state) = self.partitions.get_mut(partition) {
                state.fetch_offset = None;
            }
        }
        self.buffer
            .retain(|record| !partitions.contains(&record.partition));
    }

    pub(super) fn lacks_positions(&self) -> bool {
        !self.without_position.is_empty()
    }

    pub(super) fn without_position(&self) -> Vec<i32> {
        self.without_position.iter().copied().collect()
    }

    /// Gives a partition its first position.
    pub(super) fn seek(&mut self, partition: i32, committed: Offset) {
        self.without_position.remove(&partition);
        if let Some(state) = self.partitions.get_mut(&partition) {
            state.fetch_offset = Some(committed);
            state.stored = Some(committed);
            state.committed = Some(committed);
        }
    }

    /// Seeks to the first of these records in each partition, and drops what is buffered of it.
    pub(super) fn go_back(&mut self, application: &Application, records: &[Buffered]) {
        let firsts = records
            .iter()
            .rev()
            .map(|record| (record.partition, record.offset));
        let mut offsets = BTreeMap::new();
        offsets.extend(firsts);
        self.buffer
            .retain(|record| !offsets.contains_key(&record.partition));
        for (partition, offset) in offsets {
            let state = self.partitions.entry(partition).or_default();
            state.fetch_offset = Some(offset);
            state.buffered = 0;
            state.end_position = None;
            if application.stores_ahead() {
                state.stored = Some(offset);
            }
        }
    }

    /// Sends a Fetch if the library would now.
    pub(super) fn send(&mut self, world: &mut World<'_>) -> Result<()> {
        if self.is_in_flight || world.now() < self.next_fetch {
            return Ok(());
        }
        let library = world.application.library;
        if library == Library::Java4 && !self.buffer.is_empty() {
            return Ok(());
        }
        if library == Library::Librdkafka && self.buffer.len() >= QUEUED_RECORDS_MAX {
            self.back_off(world, QUEUE_BACKOFF);
            return Ok(());
        }
        if let Some(most) = world.application.channel_records
            && self.partitions.values().any(|state| state.buffered > most)
        {
            return Ok(());
        }
        let mut offsets = Vec::new();
        for (&partition, state) in &self.partitions {
            if library == Library::Librdkafka || state.buffered == 0 {
                offsets.extend(state.fetch_offset.map(|offset| (partition, offset)));
            }
        }
        if offsets.is_empty() {
            return Ok(());
        }
        let first = self.sent % offsets.len();
        offsets.rotate_left(first);
        self.sent += 1;
        self.is_in_flight = true;
        world.broker.fetch(self.member, &self.caller, &offsets)
    }

    fn back_off(&mut self, world: &mut World<'_>, duration: Micros) {
        self.next_fetch = world.now() + duration;
        world.schedule(self.next_fetch, self.member, Event::Wake);
    }

    /// Buffers the records of a Fetch response, except those for a position that the member has left.
    pub(super) fn receive(&mut self, world: &mut World<'_>, response: Vec<FetchedPartition>) -> Result<()> {
        self.is_in_flight = false;
        for fetched in response {
            let FetchedPartition {
                partition,
                requested,
                batches,
            } = fetched;
            let state = self.partitions.get(&partition);
            if state.is_none_or(|state| state.fetch_offset != Some(requested)) {
                continue;
            }
            let member = self.member;
            let at = Offsets(&[(partition, requested)]);
            match batches {
                Ok(batches) if batches.is_empty() => {}
                Ok(batches) => {
                    let count = self.buffer_batches(world, partition, requested, &batches.concat())?;
                    world
                        .broker
                        .note(format_args!("pod{member} gets {count} records from {at}"));
                }
                Err(ErrorCode::OffsetOutOfRange) => {
                    ensure!(
                        world.has_deleted(partition),
                        "the position {at} of pod{member} is out of range, but no record was deleted"
                    );
                    self.reset(world, partition, requested)?;
                }
                Err(error) => {
                    world
                        .broker
                        .note(format_args!("pod{member} gets {error:?} for {at}"));
                    self.back_off(world, ERROR_BACKOFF);
                }
            }
        }
        Ok(())
    }

    /// Moves a position that is out of range to where `auto.offset.reset` says. Buffered records stay.
    fn reset(&mut self, world: &mut World<'_>, partition: i32, from: Offset) -> Result<()> {
        let application = world.application;
        let to = world
            .broker
            .list_offset(&self.caller, partition, application.offset_reset)?;
        world.broker.note(format_args!(
            "pod{} resets {} to {}",
            self.member,
            Offsets(&[(partition, from)]),
            Offsets(&[(partition, to)])
        ));
        world.note_skipped(partition, from..to);
        let state = self.partitions.entry(partition).or_default();
        state.fetch_offset = Some(to);
        // Java's auto-commit sends the position, and librdkafka's only the offsets of records.
        if application.library != Library::Librdkafka && matches!(application.commit, Commit::Timer(_)) {
            state.stored = Some(to);
        }
        self.back_off(world, micros(application.round_trip_s));
        Ok(())
    }

    /// Buffers the records of one partition from the requested offset on, and returns their number.
    fn buffer_batches(
        &mut self,
        world: &mut World<'_>,
        partition: i32,
        requested: Offset,
        bytes: &[u8],
    ) -> Result<usize> {
        let application = world.application;
        let state = self.partitions.entry(partition).or_default();
        let before = state.buffered;
        for batch in BatchIter::new(bytes) {
            let (at, header) = batch?;
            state.fetch_offset = state.fetch_offset.max(Some(header.next_offset()));
            if header.is_control() || application.library != Library::Librdkafka {
                state.end_position = state.fetch_offset;
            }
            if header.is_control() {
                continue;
            }
            world.history.note_offset(header.last_offset(), world.now());
            let set = records(
                &bytes[at..at + header.size()],
                &DecompressLimits::of_size(1 << 24),
            )?;
            for record in &set {
                let record = record?;
                let offset = set.offset_of(&record);
                if offset >= requested {
                    let id = record.value.and_then(<[u8]>::first_chunk);
                    let id = u32::from_be_bytes(*id.context("a record has no id")?);
                    self.buffer.push_back(Buffered {
                        id,
                        partition,
                        offset,
                    });
                    state.buffered += 1;
                }
            }
        }
        if state.buffered == 0 && application.stores_ahead() {
            state.stored = state.stored.max(state.end_position);
        }
        Ok(state.buffered - before)
    }

    /// Hands up to `count` records to the application. With auto-commit that stores their offsets.
    pub(super) fn take(&mut self, application: &Application, count: usize, into: &mut Vec<Buffered>) {
        if application.channel_records.is_some() {
            let waiting =
                |record: &Buffered| self.partitions.get(&record.partition).map(|state| state.buffered);
            self.buffer.make_contiguous().sort_by_key(waiting);
        }
        for record in self.buffer.drain(..count.min(self.buffer.len())) {
            into.push(record);
            let state = self.partitions.entry(record.partition).or_default();
            state.buffered -= 1;
            if application.stores_ahead() {
                let end = state.end_position.filter(|_| state.buffered == 0);
                state.stored = end.max(Some(record.offset + 1));
            }
        }
    }

    /// Stores the offset after a processed record for the next commit.
    pub(super) fn store(&mut self, record: Buffered) {
        if let Some(state) = self.partitions.get_mut(&record.partition) {
            state.stored = Some(record.offset + 1);
        }
    }

    /// Returns the stored offsets that have changed. Java's auto-commit also repeats the others.
    pub(super) fn offsets_to_commit(&self, application: &Application) -> Vec<(i32, Offset)> {
        let repeats =
            application.library != Library::Librdkafka && matches!(application.commit, Commit::Timer(_));
        let partitions = self.partitions.iter();
        partitions
            .filter(|(_, state)| repeats || state.stored != state.committed)
            .filter_map(|(partition, state)| Some((*partition, state.stored?)))
            .collect()
    }

    pub(super) fn note_committed(&mut self, partition: i32) {
        if let Some(state) = self.partitions.get_mut(&partition) {
            state.committed = state.stored;
        }
    }
}
