//! Records per slot along a log, counted ahead of the question.
//!
//! A tally covers `start..end` of one log as blocks, each with a count per slot. Work in the background moves the end
//! towards the high watermark and the start behind the slowest reader; a decision then adds up blocks. Only the blocks
//! that a reader stands in, and what came in since, are surveyed. The samples of those surveys are remembered, so that
//! asking again reads next to nothing.
//!
//! Memory is bounded. When there are too many blocks, the first goes if its readers have passed it. Otherwise neighbours are
//! merged, and blocks are twice as long from then on.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::ordering::SlotScheme;
use anabranch_core::sieve::Sieve;
use anabranch_wire::batch::BatchIter;
use anabranch_wire::slot::{SLOTS, Slot, SlotRule};

use super::scan_cache::{Cost, ScanCache};
use super::source::{Source, SourceError};
use super::stretch::Opened;
use super::survey::{Part, Samples, SlotCounts, records_of, survey, survey_part};

/// Records of a block before any were merged.
const BLOCK_RECORDS: u64 = 4096;
/// Fewest blocks that merging leaves room for.
const BLOCKS_MIN: usize = 4;
/// [`Tally::catch_up`] reads only if the high watermark is within so many of its steps, decompressed.
const CATCH_UP_STEPS: u64 = 8;

/// The tally of one log.
#[derive(Debug)]
pub struct Tally {
    log: LogId,
    scheme: SlotScheme,
    /// In order, each beginning where the one before ends.
    blocks: VecDeque<Block>,
    end: Offset,
    /// Records of a full block.
    block_records: u64,
    blocks_max: usize,
    /// The lowest offset that the latest count has asked for.
    needed_from: Offset,
    /// How many times larger the records of the latest step were than their batches; at least 1.
    expansion: u64,
    samples: Mutex<Samples>,
}

#[derive(Debug)]
struct Block {
    first: Offset,
    next: Offset,
    records: u64,
    counts: Box<[u32; SLOTS]>,
}

impl Block {
    fn new(first: Offset) -> Self {
        Self {
            first,
            next: first,
            records: 0,
            counts: Box::new([0; SLOTS]),
        }
    }

    fn absorb(&mut self, later: &Self) {
        self.next = later.next;
        self.records += later.records;
        for (count, more) in self.counts.iter_mut().zip(later.counts.iter()) {
            *count = count.saturating_add(*more);
        }
    }
}

impl Tally {
    /// A tally that begins at `start` with nothing counted. It takes at most `bytes_max` bytes, but room for four blocks of
    /// 16 KiB; see [`TALLY_BYTES_MAX`](anabranch_core::limits::TALLY_BYTES_MAX). It counts under [`SlotRule::ByBatch`].
    pub fn new(log: LogId, start: Offset, bytes_max: usize) -> Self {
        Self::by_rule(log, SlotRule::ByBatch, start, bytes_max)
    }

    /// Returns a tally as [`Self::new`] does that counts under `rule`.
    pub fn by_rule(log: LogId, rule: SlotRule, start: Offset, bytes_max: usize) -> Self {
        Self::by_scheme(log, SlotScheme::Rule(rule), start, bytes_max)
    }

    pub(crate) fn by_scheme(log: LogId, scheme: SlotScheme, start: Offset, bytes_max: usize) -> Self {
        Self {
            log,
            scheme,
            blocks: VecDeque::new(),
            end: start,
            block_records: BLOCK_RECORDS,
            blocks_max: (bytes_max / size_of::<[u32; SLOTS]>()).max(BLOCKS_MIN),
            needed_from: start,
            expansion: 1,
            samples: Mutex::default(),
        }
    }

    /// The first offset that is covered.
    pub fn start(&self) -> Offset {
        self.blocks.front().map_or(self.end, |block| block.first)
    }

    /// The offset up to which everything is counted.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Bytes of memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        self.blocks.len() * size_of::<[u32; SLOTS]>()
    }

    /// Counts on towards the high watermark, reading about `bytes_max` bytes. The work of a background thread; it is done
    /// when [`Self::end`] has reached the high watermark.
    ///
    /// # Errors
    /// Those of the source. What was counted stays.
    pub fn advance(
        &mut self,
        source: &dyn Source,
        high_watermark: Offset,
        bytes_max: usize,
    ) -> Result<Cost, SourceError> {
        let mut cost = Cost::default();
        if self.end >= high_watermark {
            return Ok(cost);
        }
        for slice in source.read(self.log, self.end, high_watermark, bytes_max)? {
            cost.read += slice.len() as u64;
            for (at, header) in BatchIter::new(&slice).flatten() {
                let stored = slice.slice(at..at + header.size());
                let batch = Opened::for_counting(source, header, stored, self.scheme.ordering_key());
                cost.opened += batch.body_bytes() as u64;
                self.count(&batch);
            }
        }
        if let Some(expansion) = cost.opened.checked_div(cost.read) {
            self.expansion = expansion.max(1);
        }
        Ok(cost)
    }

    /// Does [`Self::advance`] if a few such steps reach the high watermark. Counting a large backlog would be a pass over it
    /// of its own, and the rest would be a sample all the same.
    ///
    /// # Errors
    /// Those of the source.
    pub fn catch_up(
        &mut self,
        source: &dyn Source,
        high_watermark: Offset,
        bytes_max: usize,
    ) -> Result<Cost, SourceError> {
        let behind = source.bytes_between(self.log, self.end, high_watermark);
        let step_bytes = (bytes_max as u64 / self.expansion).max(1);
        match behind <= CATCH_UP_STEPS.saturating_mul(step_bytes) {
            true => self.advance(source, high_watermark, step_bytes as usize),
            false => Ok(Cost::default()),
        }
    }

    /// Makes it fit for counts from `lowest` on: it begins anew there unless it covers that offset.
    ///
    /// Earlier blocks stay until their room is needed. The planner, a scrape and the lag begin at different offsets, and
    /// each would otherwise have the log counted again.
    pub fn cover(&mut self, lowest: Offset) {
        self.needed_from = lowest;
        if !(self.start()..self.end).contains(&lowest) {
            self.blocks.clear();
            (self.end, self.block_records) = (lowest, BLOCK_RECORDS);
        }
    }

    fn count(&mut self, batch: &Opened) {
        let from = self.end;
        if self
            .blocks
            .back()
            .is_none_or(|block| block.records >= self.block_records)
        {
            self.make_room();
            self.blocks.push_back(Block::new(from));
        }
        let Some(block) = self.blocks.back_mut() else {
            return;
        };
        for (_, slot) in records_of(batch, &self.scheme).filter(|(offset, _)| *offset >= from) {
            block.counts[slot.index()] = block.counts[slot.index()].saturating_add(1);
            block.records += 1;
        }
        self.end = self.end.max(batch.header.next_offset());
        block.next = self.end;
    }

    fn make_room(&mut self) {
        let needed_from = self.needed_from;
        if self.blocks.len() < self.blocks_max
            || self
                .blocks
                .pop_front_if(|block| block.next <= needed_from)
                .is_some()
        {
            return;
        }
        let mut merged = VecDeque::with_capacity(self.blocks.len());
        while let Some(mut block) = self.blocks.pop_front() {
            if let Some(later) = self.blocks.pop_front() {
                block.absorb(&later);
            }
            merged.push_back(block);
        }
        self.blocks = merged;
        self.block_records = self.block_records.saturating_mul(2);
    }

    /// The records that a sieve keeps below the high watermark, per slot.
    ///
    /// Whole blocks are exact. Blocks that a start of the sieve or its end cuts, and what lies outside of what is covered, are
    /// surveyed with `bytes_max` bytes altogether; a cut block for which the source would have to wait is interpolated instead,
    /// and the result says how far it may be off. A sieve with another scheme than the tally's is surveyed whole.
    ///
    /// # Errors
    /// Those of the source, for what the tally does not cover.
    pub fn remaining(
        &self,
        source: &dyn Source,
        cache: &ScanCache,
        sieve: &Sieve,
        high_watermark: Offset,
        bytes_max: usize,
    ) -> Result<SlotCounts, SourceError> {
        if *sieve.scheme() != self.scheme {
            return survey(source, cache, self.log, sieve, 0, high_watermark, bytes_max);
        }
        let upto = high_watermark.min(sieve.to());
        let starts = starts(sieve);
        let mut counts = SlotCounts::default();
        let mut cut = Vec::new();
        let from = starts.first().copied().unwrap_or(upto);
        for block in self.blocks.iter().filter(|block| block.next > from) {
            let is_cut = |offset| block.first < offset && offset < block.next;
            if is_cut(upto) || starts.iter().any(|start| is_cut(*start)) {
                cut.push(block);
            } else if block.next <= upto {
                add_whole(block, sieve, &mut counts);
            }
        }
        let outside = [(from, self.start().min(upto)), (self.end.max(from), upto)];
        let outside: Vec<_> = outside.into_iter().filter(|(from, to)| from < to).collect();
        let bytes_each = bytes_max / (cut.len() + outside.len()).max(1);
        let part = |from, to| Part {
            log: self.log,
            sieve,
            from,
            upto: to,
            high_watermark,
        };
        let known = &mut *self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        for (from, to) in outside {
            counts.merge(&survey_part(source, cache, &part(from, to), bytes_each, known)?);
        }
        for block in cut {
            let to = block.next.min(upto);
            match survey_part(source, cache, &part(block.first, to), bytes_each, known) {
                Ok(surveyed) => counts.merge(&surveyed),
                Err(SourceError::NeedsDisk) => interpolate(block, sieve, to, &mut counts),
                Err(error) => return Err(error),
            }
        }
        Ok(counts)
    }
}

/// The distinct starts of a sieve's slots, ascending.
fn starts(sieve: &Sieve) -> Vec<Offset> {
    let mut starts: Vec<_> = slots()
        .map(|slot| sieve.from_of(slot))
        .filter(|from| *from < sieve.to())
        .collect();
    // Neighbours mostly begin together, so that few are left to be sorted.
    starts.dedup();
    starts.sort_unstable();
    starts.dedup();
    starts
}

fn slots() -> impl Iterator<Item = Slot> {
    (0..SLOTS as u16).filter_map(Slot::new)
}

fn add_whole(block: &Block, sieve: &Sieve, counts: &mut SlotCounts) {
    for slot in slots().filter(|slot| sieve.from_of(*slot) <= block.first) {
        counts.add(slot.index(), f64::from(block.counts[slot.index()]));
    }
}

/// Takes the records of each slot to lie evenly along the block.
fn interpolate(block: &Block, sieve: &Sieve, upto: Offset, counts: &mut SlotCounts) {
    let length = (block.next - block.first).max(1) as f64;
    for slot in slots() {
        let all = f64::from(block.counts[slot.index()]);
        let wanted = upto.saturating_sub(block.first.max(sieve.from_of(slot))).max(0) as f64;
        if wanted >= length {
            counts.add(slot.index(), all);
        } else if wanted > 0.0 {
            counts.add_between(slot.index(), all * wanted / length, all);
        }
    }
}

#[cfg(test)]
#[path = "tally_test.rs"]
mod tests;
