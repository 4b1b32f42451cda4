//! An answer for a member that reads a slice.

use std::ops::ControlFlow;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::SLICE_ANSWER_BYTES_MAX;
use anabranch_core::ordering::{Barrier, SlotScheme};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::{Encoding, IndexedBatch, Room, share_batch};
use anabranch_wire::slot::{Slot, slot_of_batch};
use bytes::Bytes;

use super::ordered_log::OrderedLog;
use super::output::Output;
use super::readers::Reader;
use super::scan_cache::{Cost, ScanCache};
use super::source::{Source, SourceError};
use super::stretch::{Content, Opened};
use super::walk::{Halt, Way, walk};

/// What is read. All offsets are plain log offsets, without a slice id.
#[derive(Clone, Copy, Debug)]
pub struct SliceQuery<'a> {
    /// The log.
    pub log: LogId,
    /// The slice's id, moved to the upper bits of an offset.
    pub id_bits: i64,
    /// Its records.
    pub sieve: &'a Sieve,
    /// The first offset wanted. Records below it are never given, although a plain Fetch would give the whole batch: the
    /// client may come from an older slice, whose every offset is below this slice's.
    pub from: Offset,
    /// The high watermark: the log as far as it may be shown.
    pub upto: Offset,
}

/// How much an answer may hold and cost. What is handed out can no longer move to another member, so the first two are
/// about what the member can process in a second, not what the client would take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// Most bytes of batches, before they are compressed; one record is given even if its batch is larger, as Kafka does.
    pub bytes_max: usize,
    /// Most records.
    pub records_max: usize,
    /// Most bytes of records, decompressed, that are looked at; one batch always is. See
    /// [`SLICE_SCAN_BYTES_MAX`](anabranch_core::limits::SLICE_SCAN_BYTES_MAX).
    pub scan_bytes_max: usize,
}

/// Why an answer ends where it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The slice has nothing more below its end and the high watermark.
    Exhausted,
    /// No room for the next record, which is at [`SliceRead::scanned_to`].
    Full,
    /// The scan budget is used up: going on at [`SliceRead::scanned_to`] may find more.
    Budget,
    /// As `Budget`, but what comes next takes a thread that may wait.
    NeedsDisk,
    /// At [`SliceRead::barrier`], since the slice lacks some slots.
    Barrier,
}

/// An answer: records, or how far there are none. Never a batch without records of the slice.
#[derive(Debug)]
pub struct SliceRead {
    /// Batches in the number space of the slice, to be sent one behind the other; empty without a record.
    pub batches: Vec<Bytes>,
    /// Offset and slot of each record in it, in order. A batch that cannot be read counts
    /// as one record at its last offset.
    pub records: Vec<(Offset, Slot)>,
    /// The offset behind the last batch header: where a client stands afterwards. The query's `from` without records.
    pub end: Offset,
    /// From `end` up to here the slice has no record: the memo for the next read.
    pub scanned_to: Offset,
    /// Why it ends here.
    pub stop: Stop,
    /// The barrier at which it has stopped.
    pub barrier: Option<Barrier>,
    /// The offsets that may have barriers among its records, if the slice may pass them.
    pub passed: Option<Barrier>,
    /// Bytes of the stored batches that were looked at, whichever slices their records are in.
    pub log_bytes: usize,
    /// What it cost.
    pub cost: Cost,
}

/// Reads a slice. Without records in the answer, it says in `scanned_to` how far there are none, and a caller that holds
/// the request goes on from there.
///
/// # Errors
/// Those of the source, unless something was found before.
pub fn read_slice(
    source: &dyn Source,
    cache: &ScanCache,
    query: &SliceQuery<'_>,
    limits: &ReadLimits,
) -> Result<SliceRead, SourceError> {
    let end = query.upto.min(query.sieve.to());
    let log = OrderedLog::of_slice(query.log, query.sieve);
    let way = Way {
        log,
        // What lies in front of the slice is not looked at.
        from: query.from.max(query.sieve.start()).min(end.max(query.from)),
        end,
        records_end: query.sieve.records_end(),
        upto: query.upto,
        scan_bytes_max: limits.scan_bytes_max,
        reader: (query.id_bits != 0).then_some(Reader {
            log: log.id,
            id_bits: query.id_bits,
            sieve: query.sieve,
        }),
    };
    let mut cost = Cost::default();
    let mut answer = Answer::new(query, limits, end);
    let mut log_bytes = 0;
    let (mut scanned_to, halt) = walk(source, cache, way, &mut cost, |batch| {
        log_bytes += batch.stored.len();
        answer.visit(batch)
    })?;
    if let Some(next) = answer.next {
        scanned_to = next;
    }
    cost.delivered = answer.bytes as u64;
    cache.note(Cost {
        // Short responses of unsplit partitions are read in the same way.
        delivered: if query.id_bits == 0 { 0 } else { cost.delivered },
        ..Cost::default()
    });
    Ok(SliceRead {
        batches: answer.out.into_pieces(),
        records: answer.records,
        end: answer.last_end,
        scanned_to: scanned_to.max(answer.last_end),
        stop: match halt {
            Halt::End => Stop::Exhausted,
            Halt::Enough if answer.barrier.is_some() => Stop::Barrier,
            Halt::Enough => Stop::Full,
            Halt::Budget => Stop::Budget,
            Halt::NeedsDisk => Stop::NeedsDisk,
        },
        barrier: answer.barrier,
        passed: answer.passed,
        log_bytes,
        cost,
    })
}

/// The answer as it grows.
struct Answer<'a> {
    query: &'a SliceQuery<'a>,
    limits: &'a ReadLimits,
    end: Offset,
    out: Output,
    records: Vec<(Offset, Slot)>,
    bytes: usize,
    last_end: Offset,
    /// The first record without room, or the barrier.
    next: Option<Offset>,
    barrier: Option<Barrier>,
    passed: Option<Barrier>,
    /// Is found out at the first barrier.
    has_all_slots: Option<bool>,
    /// See [`Sieve::slots_decided_by_value`].
    decided_by_value: SlotSet,
    /// The hashed slots whose records the sieve has to be asked about under another slot. Most are not among them.
    placed: SlotSet,
}

impl<'a> Answer<'a> {
    fn new(query: &'a SliceQuery<'a>, limits: &'a ReadLimits, end: Offset) -> Self {
        let scheme = query.sieve.scheme();
        let decided_by_value = query.sieve.slots_decided_by_value();
        let placed = if scheme.deferral().is_some() {
            SlotSet::all()
        } else {
            let own = scheme.own_slots().into_iter().flat_map(|own| own.iter());
            SlotSet::from_iter(own.map(|(_, slot)| slot)).union(&decided_by_value)
        };
        Self {
            query,
            limits,
            end,
            out: Output::new(query.id_bits),
            records: Vec::new(),
            bytes: 0,
            last_end: query.from,
            next: None,
            barrier: None,
            passed: None,
            has_all_slots: None,
            decided_by_value,
            placed,
        }
    }

    fn visit(&mut self, batch: &Opened) -> ControlFlow<()> {
        if batch.spans.is_empty() {
            self.take(batch);
        } else {
            self.take_up_to_barrier(batch);
        }
        if self.next.is_some() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn take_up_to_barrier(&mut self, batch: &Opened) {
        let sieve = self.query.sieve;
        let from = self.query.from.max(sieve.start());
        let Some(span) = batch.spans.within(from..self.end, sieve.check()) else {
            return self.take(batch);
        };
        let earlier = self.records.len();
        let open_below = if *self.has_all_slots.get_or_insert_with(|| sieve.has_all_slots()) {
            self.take(batch);
            Offset::MAX
        } else {
            match batch.first_barrier_to(sieve, from) {
                Some(barrier) if barrier.offsets.start < self.end => self.stop_at(batch, barrier),
                Some(_) | None => self.take(batch),
            }
            sieve.open_below()
        };
        let taken = span.offsets.start..self.last_end.min(self.end).min(open_below);
        if self.records.len() > earlier
            && let Some(taken) = batch.spans.within(taken, sieve.check())
        {
            Barrier::extend(&mut self.passed, taken);
        }
    }

    fn stop_at(&mut self, batch: &Opened, barrier: Barrier) {
        self.end = barrier.offsets.start;
        if let Content::Records(index) = &batch.content {
            self.select(index, batch.codec);
        }
        if self.next.is_none() {
            self.next = Some(barrier.offsets.start);
            self.barrier = Some(barrier);
        }
    }

    fn take(&mut self, batch: &Opened) {
        match &batch.content {
            Content::Records(index) => self.select(index, batch.codec),
            Content::Control => {}
            Content::Unreadable(error) => {
                let (last, slot) = unit(batch);
                // A read that ends within the batch takes it too: its first records would else count as searched.
                let offset = last.min(self.end - 1);
                let slot = self.query.sieve.scheme().place(slot, offset);
                let slot = self.query.sieve.slot_of_unopened(slot, offset);
                if self.keeps(slot, offset) {
                    tracing::warn!(log = %self.query.log, base_offset = batch.header.base_offset, %error,
                        "a batch cannot be read and is passed on as it is");
                    self.pass(batch, slot, offset);
                }
            }
        }
    }

    fn keeps(&self, slot: Slot, offset: Offset) -> bool {
        offset >= self.query.from && offset < self.end && self.query.sieve.keeps(slot, offset)
    }

    fn select(&mut self, index: &IndexedBatch, codec: Encoding) {
        let room = Room {
            upto: self.end,
            bytes_max: self.limits.bytes_max.saturating_sub(self.bytes),
            records_max: self.limits.records_max.saturating_sub(self.records.len()),
            at_least_one: self.records.is_empty(),
        };
        let (query, end) = (self.query, self.end);
        let keep = |slot, offset| (offset >= query.from) & (offset < end) & query.sieve.keeps(slot, offset);
        let rule = query.sieve.rule();
        let scheme = query.sieve.scheme();
        let selection = if scheme.deferral().is_none() && scheme.own_slots().is_none() {
            index.select_by(rule, &room, keep, &mut self.records)
        } else {
            let earlier = self.records.len();
            let keep_placed = |hashed, offset| {
                if !self.placed.contains(hashed) {
                    keep(hashed, offset)
                } else if self.decided_by_value.contains(hashed) && offset >= query.from {
                    keep(place(index, scheme, hashed, offset), offset)
                } else {
                    keep(scheme.place(hashed, offset), offset)
                }
            };
            let selection = index.select_by(rule, &room, keep_placed, &mut self.records);
            for (offset, slot) in &mut self.records[earlier..] {
                *slot = place(index, scheme, *slot, *offset);
            }
            selection
        };
        self.next = selection.next();
        if selection.records() > 0 {
            let is_as_stored =
                selection.is_whole() && index.header().compression() == Ok(codec.compression());
            let out = self.out.run(if is_as_stored { Encoding::NONE } else { codec });
            if self.bytes == 0 && !is_as_stored {
                // As many bytes for each offset as in this batch.
                let header = index.header();
                let batches =
                    end.saturating_sub(header.base_offset) / (i64::from(header.last_offset_delta) + 1);
                let by_offsets = selection
                    .bytes()
                    .saturating_mul(usize::try_from(batches).unwrap_or(0));
                let by_records =
                    (selection.bytes() / selection.records() + 1).saturating_mul(room.records_max);
                out.reserve(
                    by_offsets
                        .min(by_records)
                        .min(room.bytes_max)
                        .min(SLICE_ANSWER_BYTES_MAX),
                );
            }
            index.write(&selection, query.id_bits, out);
            self.bytes += selection.bytes();
            self.last_end = selection.end();
        }
    }

    /// Takes a batch that has no record to choose from, whole or not at all.
    fn pass(&mut self, batch: &Opened, slot: Slot, offset: Offset) {
        let bytes = self.bytes + batch.stored.len();
        let fits = bytes <= self.limits.bytes_max && self.records.len() < self.limits.records_max;
        if !fits && !self.records.is_empty() {
            self.next = Some(batch.header.base_offset);
            return;
        }
        share_batch(&batch.stored, self.query.id_bits, self.out.run(Encoding::NONE));
        self.bytes += batch.stored.len();
        self.records.push((offset, slot));
        self.last_end = batch.header.next_offset();
    }
}

/// Returns the slot of the record of a batch that the index lists with this slot and offset.
#[inline]
pub(super) fn place(index: &IndexedBatch, scheme: &SlotScheme, hashed: Slot, offset: Offset) -> Slot {
    scheme.place_value(hashed, offset, || {
        scheme.value_of(&index.records_from(offset).next()?)
    })
}

/// The one record that a batch counts as which cannot be read: at its last offset, so that it lies below the end of any
/// slice that has it, in the slot of its base offset under either rule.
pub(super) fn unit(batch: &Opened) -> (Offset, Slot) {
    (
        batch.header.last_offset(),
        slot_of_batch(batch.header.base_offset),
    )
}

#[cfg(test)]
#[path = "read_test.rs"]
mod tests;
