//! How many records of each slot a range of a log has: what a cut of a backlog is computed from.
//!
//! A small range is counted. Of a large one, chunks are read at evenly spaced offsets and each stands for the offsets
//! up to halfway to its neighbours; the cost is that of the chunks, whatever the range. Points come in the order 1/2,
//! 1/4, 3/4, 1/8 ..., so that wherever the budget ends, those visited are spread evenly.
//!
//! The error of a sample is estimated from the differences of neighbouring chunks, which contains both chance and the
//! way in which keys come in bursts or change along the log. For slots that were hardly seen it is what chance alone would
//! make of so few records, times how much more than chance all slots together vary.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::ordering::{Deferral, OrderingKey, SlotScheme};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::BatchIter;
use anabranch_wire::slot::{SLOTS, Slot};
use bytes::Bytes;

use super::ordered_log::OrderedLog;
use super::read::{place, unit};
use super::scan_cache::{Cost, ScanCache};
use super::source::{Source, SourceError};
use super::stretch::{Content, Opened};
use super::walk::{Halt, Way, walk};

/// Chunks of a sample, if the budget holds that long.
const CHUNKS: u32 = 32;
/// A range is counted if it has at most this share of the budget as it is stored: compressed batches grow.
const EXACT_SHARE: u64 = 2;
/// Most memory of the chunks that are remembered of a log.
const SAMPLES_BYTES_MAX: usize = 512 << 10;

/// Records per slot.
#[derive(Clone, Debug)]
pub struct SlotCounts {
    counts: Box<[f64; SLOTS]>,
    /// Squared standard errors of a sample.
    variance: Box<[f64; SLOTS]>,
    /// Bounds of what was interpolated.
    slack: Box<[f64; SLOTS]>,
    exact: bool,
    /// What it cost.
    pub cost: Cost,
}

impl Default for SlotCounts {
    fn default() -> Self {
        Self {
            counts: Box::new([0.0; SLOTS]),
            variance: Box::new([0.0; SLOTS]),
            slack: Box::new([0.0; SLOTS]),
            exact: true,
            cost: Cost::default(),
        }
    }
}

impl SlotCounts {
    /// Whether every record was counted.
    pub fn is_exact(&self) -> bool {
        self.exact
    }

    /// Records of a slot, rounded if estimated.
    pub fn of(&self, slot: Slot) -> u64 {
        self.counts[slot.index()].round() as u64
    }

    /// Records of each slot.
    pub fn to_table(&self) -> Box<[u64; SLOTS]> {
        let mut table = Box::new([0; SLOTS]);
        for (out, count) in table.iter_mut().zip(self.counts.iter()) {
            *out = count.round() as u64;
        }
        table
    }

    /// Records of all slots of a set together.
    pub fn sum(&self, slots: &SlotSet) -> u64 {
        slots
            .iter()
            .map(|slot| self.counts[slot.index()])
            .sum::<f64>()
            .round() as u64
    }

    /// How far [`Self::sum`] may be off: two standard errors (95 of 100 cases) of what was sampled, plus a hard bound of what
    /// was interpolated; 0 if exact.
    pub fn error(&self, slots: &SlotSet) -> u64 {
        let (mut variance, mut slack) = (0.0, 0.0);
        for slot in slots.iter() {
            variance += self.variance[slot.index()];
            slack += self.slack[slot.index()];
        }
        (2.0 * variance.sqrt() + slack).ceil() as u64
    }

    pub(super) fn add(&mut self, slot: usize, count: f64) {
        self.counts[slot] += count;
    }

    /// Adds what lies between 0 and `most`, taken to be `count`.
    pub(super) fn add_between(&mut self, slot: usize, count: f64, most: f64) {
        self.counts[slot] += count;
        self.slack[slot] += count.max(most - count);
        self.exact &= most == 0.0;
    }

    /// Adds the counts of another range.
    pub(super) fn merge(&mut self, other: &Self) {
        for slot in 0..SLOTS {
            self.counts[slot] += other.counts[slot];
            self.variance[slot] += other.variance[slot];
            self.slack[slot] += other.slack[slot];
        }
        self.exact &= other.exact;
        self.cost += other.cost;
    }
}

/// The part of a log that is counted: the records of a sieve in `from..upto`, `upto` at most the high watermark.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part<'a> {
    pub(super) log: LogId,
    pub(super) sieve: &'a Sieve,
    pub(super) from: Offset,
    pub(super) upto: Offset,
    pub(super) high_watermark: Offset,
}

/// Counts the records that a sieve keeps below `upto`, the high watermark, per slot: all of them if that takes at most
/// `bytes_max` bytes (usually [`SURVEY_BYTES_MAX`](anabranch_core::limits::SURVEY_BYTES_MAX)), else from a sample of about
/// so many. `log_start` is where the log begins.
///
/// # Errors
/// Those of the source.
pub fn survey(
    source: &dyn Source,
    cache: &ScanCache,
    log: LogId,
    sieve: &Sieve,
    log_start: Offset,
    upto: Offset,
    bytes_max: usize,
) -> Result<SlotCounts, SourceError> {
    let part = Part {
        log,
        sieve,
        from: sieve.start().max(log_start),
        upto: upto.min(sieve.to()),
        high_watermark: upto,
    };
    survey_part(source, cache, &part, bytes_max, &mut Samples::default())
}

pub(super) fn survey_part(
    source: &dyn Source,
    cache: &ScanCache,
    part: &Part<'_>,
    bytes_max: usize,
    known: &mut Samples,
) -> Result<SlotCounts, SourceError> {
    let boundary = part.sieve.scheme().deferral().map(Deferral::boundary);
    if let Some(boundary) = boundary.filter(|boundary| (part.from + 1..part.upto).contains(boundary)) {
        // The two sides have different slots, so a sample of one says nothing about the other.
        let before = Part {
            upto: boundary,
            ..*part
        };
        let after = Part {
            from: boundary,
            ..*part
        };
        let mut counts = survey_part(source, cache, &before, bytes_max / 2, known)?;
        counts.merge(&survey_part(source, cache, &after, bytes_max / 2, known)?);
        return Ok(counts);
    }
    let mut counts = SlotCounts::default();
    let mut part = *part;
    if part.from < part.upto
        && source.bytes_between(part.log, part.from, part.upto) <= bytes_max as u64 / EXACT_SHARE
    {
        match count(source, cache, &part, bytes_max, &mut counts)? {
            (_, Halt::End | Halt::Enough) => return Ok(counts),
            (_, Halt::NeedsDisk) => return Err(SourceError::NeedsDisk),
            // Compressed more than was thought: the rest is sampled.
            (at, Halt::Budget) => part.from = at,
        }
    }
    if part.from < part.upto {
        let mut spent = Cost::default();
        let sample = Sample::take(source, &part, bytes_max, known, &mut spent);
        cache.note(spent);
        counts.cost += spent;
        sample?.estimate(&part, &mut counts);
    }
    Ok(counts)
}

/// Offset and slot of each record of a batch.
pub(super) fn records_of(batch: &Opened, scheme: &SlotScheme) -> impl Iterator<Item = (Offset, Slot)> {
    let index = match &batch.content {
        Content::Records(index) => {
            let hashed = index.slots(scheme.rule());
            Some(hashed.map(move |(offset, slot)| (offset, place(index, scheme, slot, offset))))
        }
        Content::Control | Content::Unreadable(_) => None,
    };
    let alone = matches!(batch.content, Content::Unreadable(_)).then(|| unit(batch));
    let alone = alone.map(|(offset, slot)| (offset, scheme.place(slot, offset)));
    index.into_iter().flatten().chain(alone)
}

fn count(
    source: &dyn Source,
    cache: &ScanCache,
    part: &Part<'_>,
    bytes_max: usize,
    counts: &mut SlotCounts,
) -> Result<(Offset, Halt), SourceError> {
    let way = Way {
        log: OrderedLog::of_slice(part.log, part.sieve),
        from: part.from,
        end: part.upto,
        records_end: part.sieve.records_end(),
        upto: part.high_watermark,
        scan_bytes_max: bytes_max,
        reader: None,
    };
    let mut cost = Cost::default();
    let walked = walk(source, cache, way, &mut cost, |batch| {
        for (offset, slot) in records_of(batch, part.sieve.scheme()) {
            if offset >= part.from && offset < part.upto && part.sieve.keeps(slot, offset) {
                counts.add(slot.index(), 1.0);
            }
        }
        ControlFlow::Continue(())
    });
    counts.cost += cost;
    walked
}

/// What some chunks of a range hold.
struct Sample {
    chunks: Vec<Arc<Chunk>>,
}

/// The chunks that earlier surveys of a log have read under one rule, oldest first.
#[derive(Debug, Default)]
pub(super) struct Samples {
    chunks: VecDeque<Arc<Chunk>>,
    bytes: usize,
}

impl Samples {
    /// Returns a chunk that can stand for the point `at` of a part: it is nearer to it than to the next point.
    fn near(&self, part: &Part<'_>, at: Offset) -> Option<Arc<Chunk>> {
        let reach = (part.upto - part.from).unsigned_abs() / u64::from(2 * CHUNKS);
        let fits = |chunk: &&Arc<Chunk>| {
            let is_inside = part.from <= chunk.first && chunk.next <= part.upto;
            (chunk.first..chunk.next).contains(&at) || (is_inside && chunk.first.abs_diff(at) <= reach)
        };
        let near = self.chunks.iter().filter(fits);
        near.min_by_key(|chunk| chunk.first.abs_diff(at)).cloned()
    }

    fn remember(&mut self, chunk: &Arc<Chunk>) {
        self.bytes += chunk.memory_bytes();
        self.chunks.push_back(Arc::clone(chunk));
        while self.bytes > SAMPLES_BYTES_MAX
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
        }
    }
}

/// All records of `first..next`, per slot, whatever the sieve.
#[derive(Debug)]
struct Chunk {
    first: Offset,
    next: Offset,
    slots: Vec<(u16, u32)>,
}

impl Chunk {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(self.slots.as_slice())
    }

    /// Iterates over the indexes of its slots, each with its records.
    fn counts(&self) -> impl Iterator<Item = (usize, f64)> {
        let slots = self.slots.iter();
        slots.map(|(slot, count)| (usize::from(*slot), f64::from(*count)))
    }

    fn span(&self) -> f64 {
        (self.next - self.first) as f64
    }
}

impl Sample {
    fn take(
        source: &dyn Source,
        part: &Part<'_>,
        bytes_max: usize,
        known: &mut Samples,
        cost: &mut Cost,
    ) -> Result<Self, SourceError> {
        let mut chunks: Vec<Arc<Chunk>> = Vec::new();
        let mut fresh = Vec::new();
        let bytes_each = (bytes_max / CHUNKS as usize).max(1);
        let mut spent = Cost::default();
        for number in 0..CHUNKS {
            if spent.read.max(spent.opened) >= bytes_max as u64 {
                break;
            }
            let at = point(number, part.from, part.upto);
            if chunks.iter().any(|chunk| (chunk.first..chunk.next).contains(&at)) {
                continue;
            }
            if let Some(chunk) = known.near(part, at) {
                if chunks.iter().all(|other| other.first != chunk.first) {
                    chunks.push(chunk);
                }
                continue;
            }
            let slices = source.read(part.log, at, part.high_watermark, bytes_each)?;
            spent.read += slices.iter().map(|slice| slice.len() as u64).sum::<u64>();
            let opened = open(source, &slices, part.sieve.scheme().ordering_key(), bytes_each);
            spent.opened += opened.iter().map(|batch| batch.body_bytes() as u64).sum::<u64>();
            fresh.extend(
                chunk(&opened, part.sieve.scheme(), at)
                    .map(Arc::new)
                    .inspect(|chunk| chunks.push(Arc::clone(chunk))),
            );
        }
        fresh.iter().for_each(|chunk| known.remember(chunk));
        chunks.sort_unstable_by_key(|chunk| chunk.first);
        *cost += spent;
        Ok(Self { chunks })
    }

    /// What each chunk stands for: up to halfway to its neighbours.
    fn stands_for(&self, part: &Part<'_>) -> Vec<(Offset, Offset)> {
        let middles = self
            .chunks
            .windows(2)
            .map(|pair| pair[0].next.midpoint(pair[1].first));
        let mut edges = vec![part.from];
        edges.extend(middles);
        edges.push(part.upto);
        edges.windows(2).map(|pair| (pair[0], pair[1])).collect()
    }

    fn estimate(&self, part: &Part<'_>, counts: &mut SlotCounts) {
        counts.exact = false;
        let ranges = self.stands_for(part);
        let seen: f64 = self.chunks.iter().map(|chunk| chunk.span()).sum();
        let mut records = vec![0.0; SLOTS];
        for (chunk, (from, to)) in self.chunks.iter().zip(&ranges) {
            for (slot, count) in chunk.counts() {
                records[slot] += count;
                counts.counts[slot] += count / chunk.span() * offsets(part, slot, *from, *to);
            }
        }
        // The sums of the squared differences between the rates of neighbours. A chunk has few of the slots.
        let mut differences = vec![0.0; SLOTS];
        let mut steps = vec![0.0; SLOTS];
        for [earlier, later] in self.chunks.array_windows() {
            earlier
                .counts()
                .for_each(|(slot, count)| steps[slot] -= count / earlier.span());
            later
                .counts()
                .for_each(|(slot, count)| steps[slot] += count / later.span());
            for (slot, _) in earlier.counts().chain(later.counts()) {
                differences[slot] += std::mem::replace(&mut steps[slot], 0.0_f64).powi(2);
            }
        }
        let of_mean: Vec<f64> = differences
            .iter()
            .map(|sum| self.variance_of_mean(*sum))
            .collect();
        let by_chance: Vec<f64> = records
            .iter()
            .map(|records| records.max(1.0) / (seen * seen).max(1.0))
            .collect();
        // Keys that come in bursts are seen less often than their records say, those that were not seen at all included.
        let clustering = (of_mean.iter().sum::<f64>() / by_chance.iter().sum::<f64>()).max(1.0);
        for slot in 0..SLOTS {
            let length = offsets(part, slot, part.from, part.upto);
            counts.variance[slot] += length * length * of_mean[slot].max(clustering * by_chance[slot]);
        }
    }

    /// The squared standard error of a mean over all chunks, from the sum of squared differences of neighbours.
    fn variance_of_mean(&self, squared_differences: f64) -> f64 {
        let chunks = self.chunks.len().max(2) as f64;
        squared_differences / (2.0 * (chunks - 1.0)) / chunks
    }
}

/// How many offsets of `from..to` a slot has.
fn offsets(part: &Part<'_>, slot: usize, from: Offset, to: Offset) -> f64 {
    let floor = u16::try_from(slot)
        .ok()
        .and_then(Slot::new)
        .map_or(Offset::MAX, |slot| part.sieve.from_of(slot));
    to.saturating_sub(from.max(floor)).max(0) as f64
}

/// Opens batches until they have so many bytes, decompressed; at least one.
fn open(source: &dyn Source, slices: &[Bytes], key: Option<&OrderingKey>, bytes_max: usize) -> Vec<Opened> {
    let batches = slices.iter().flat_map(|slice| {
        BatchIter::new(slice)
            .flatten()
            .map(|(at, header)| (header, slice.slice(at..at + header.size())))
    });
    let mut opened = Vec::new();
    let mut bytes = 0;
    for (header, stored) in batches {
        let batch = Opened::for_counting(source, header, stored, key);
        bytes += batch.body_bytes();
        opened.push(batch);
        if bytes >= bytes_max {
            break;
        }
    }
    opened
}

/// Counts the records of batches. If a boundary lies among them, only those on the side of `at` count.
fn chunk(opened: &[Opened], scheme: &SlotScheme, at: Offset) -> Option<Chunk> {
    let mut first = opened.first()?.header.base_offset;
    let mut next = opened.last()?.header.next_offset();
    match scheme.deferral().map(Deferral::boundary) {
        Some(boundary) if at < boundary => next = next.min(boundary),
        Some(boundary) => first = first.max(boundary),
        None => {}
    }
    let mut slots = std::collections::BTreeMap::new();
    let records = opened.iter().flat_map(|batch| records_of(batch, scheme));
    for (_, slot) in records.filter(|(offset, _)| (first..next).contains(offset)) {
        *slots.entry(slot.get()).or_default() += 1;
    }
    (first < next).then(|| Chunk {
        first,
        next,
        slots: slots.into_iter().collect(),
    })
}

/// The point with this number, of 1/2, 1/4, 3/4, 1/8, 5/8 ... of a range: van der Corput's sequence in base 2.
fn point(number: u32, from: Offset, upto: Offset) -> Offset {
    let share = u128::from((number + 1).reverse_bits());
    let length = upto.saturating_sub(from).max(0).unsigned_abs();
    from.saturating_add_unsigned(((u128::from(length) * share) >> 32) as u64)
}

#[cfg(test)]
#[path = "survey_test.rs"]
mod tests;
