//! The batches that were read of one partition: how many records its offsets hold, and their keys.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_ordering::OrderingKey;
use anabranch_wire::batch::{BatchError, BatchHeader, BatchIter, DecompressLimits, Record, records};
use anabranch_wire::msg::fetch::AbortedTransaction;
use anabranch_wire::slot::{Slot, SlotRule, murmur2};

pub(crate) const STRATA_BITS: u32 = 6;
pub(crate) const STRATA: u64 = 1 << STRATA_BITS;

/// A stratum counts with at most so many records, so that one large batch does not stand for the whole backlog.
const STRATUM_RECORDS_MAX: usize = 64;

/// Fewer records say nothing about a backlog, and a stratum with so many is not read again.
pub(crate) const RECORDS_MIN: usize = 24;

/// About so many records are kept of one batch.
const BATCH_RECORDS_MAX: u32 = 1_024;

/// Longer keys are cut off.
pub const KEY_BYTES_MAX: usize = 100;

/// The record header that may name a key's schema.
pub const KEY_SCHEMA_HEADER: &str = "__key_schema_id";

/// Enough for a schema's GUID and message indexes.
const HEADER_BYTES_MAX: usize = 32;

pub(crate) const DECOMPRESS: DecompressLimits = DecompressLimits::of_size(128 << 20);

/// A key is hot from this fraction of a backlog on.
pub(crate) const HOT_FRACTION: f64 = 0.05;

/// Fewer sampled records of one key or slot may be chance.
pub(crate) const REPEATS_MIN: usize = 4;

/// The response to a Fetch with `isolation.level=read_committed`.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// Record batches, of which the last may be cut off.
    pub batches: Vec<u8>,
    /// The aborted transactions among them.
    pub aborted: Vec<AbortedTransaction>,
}

/// One batch of a response.
pub(crate) struct Batch<'a> {
    /// From its start to the end of the response.
    pub(crate) bytes: &'a [u8],
    pub(crate) header: BatchHeader,
    pub(crate) is_aborted: bool,
}

impl Fetched {
    /// Returns the batches that are not cut off.
    pub(crate) fn whole_batches(&self) -> Result<Vec<Batch<'_>>, BatchError> {
        let mut aborted = Vec::from_iter(&self.aborted);
        aborted.sort_by_key(|one| Reverse(one.first_offset));
        let mut aborting = BTreeSet::new();
        let mut batches = Vec::new();
        for batch in BatchIter::new(&self.batches) {
            let (position, header) = match batch {
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            while let Some(begun) = aborted.pop_if(|one| one.first_offset <= header.last_offset()) {
                aborting.insert(begun.producer_id);
            }
            if header.is_control() {
                aborting.remove(&header.producer_id);
            }
            batches.push(Batch {
                bytes: &self.batches[position..],
                is_aborted: header.is_transactional() && aborting.contains(&header.producer_id),
                header,
            });
        }
        Ok(batches)
    }
}

/// The beginning of a key, and of the header that may name its schema.
#[derive(Clone, Debug)]
pub struct SampledKey {
    /// At most [`KEY_BYTES_MAX`].
    pub bytes: Box<[u8]>,
    /// The value of [`KEY_SCHEMA_HEADER`].
    pub schema_header: Option<Box<[u8]>>,
}

impl SampledKey {
    fn of(record: &Record<'_>, ordering: Option<&OrderingKey>) -> Option<Self> {
        let beginning = |bytes: &[u8], length: usize| bytes.get(..length).unwrap_or(bytes).into();
        if let Some(ordering) = ordering {
            let bytes = beginning(&ordering.extract(record)?, KEY_BYTES_MAX);
            return Some(Self {
                bytes,
                schema_header: None,
            });
        }
        let headers = record.headers.into_iter().flatten();
        let header = headers
            .filter(|header| header.key == KEY_SCHEMA_HEADER.as_bytes())
            .last();
        Some(Self {
            bytes: beginning(record.key?, KEY_BYTES_MAX),
            schema_header: header.and_then(|header| Some(beginning(header.value?, HEADER_BYTES_MAX))),
        })
    }
}

/// The keys of one backlog.
#[derive(Debug)]
pub struct Keys {
    /// The size of the sample.
    pub records: usize,
    /// Up to three hot keys with their fractions, the hottest first.
    pub hot: Vec<(SampledKey, f64)>,
    /// Whether some records have no key.
    pub has_keyless: bool,
    /// Whether the backlog also has records of aborted transactions.
    pub has_aborted: bool,
    /// The fractions of the records that are in the fullest slots, the fullest first.
    pub(crate) full_slots: Vec<f64>,
    /// `None` unless one slot has most of the records, and other slots have some.
    pub(crate) neighbours: Option<Neighbours>,
}

/// The records of a backlog that are not in its fullest slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Neighbours {
    /// Their fraction of the backlog.
    pub(crate) fraction: f64,
    /// The records of the backlog up to the last of them.
    pub(crate) reached_after: f64,
}

struct SampledRecord {
    slot: Slot,
    timestamp_ms: i64,
    key: Option<SampledKey>,
}

/// Offsets whose records were counted: a batch, or the gap before one.
struct Span {
    end: u64,
    records: u64,
    is_aborted: bool,
    /// The records per offset in the whole response. It stands for the offsets after it that were not read.
    density: f64,
}

/// Sampled records, and the records of the backlog that they stand for.
#[derive(Clone, Copy, Default)]
struct Tally {
    sampled: usize,
    records: f64,
}

impl Tally {
    fn add(&mut self, records: f64) {
        self.sampled += 1;
        self.records += records;
    }
}

#[derive(Default)]
pub(crate) struct PartitionSample {
    by_offset: BTreeMap<u64, SampledRecord>,
    /// By their first offsets.
    spans: BTreeMap<u64, Span>,
    /// The failed reads.
    pub(crate) errors: Vec<String>,
}

/// Returns one of `count` equal parts of a range.
pub(crate) fn stratum(offsets: &Range<u64>, index: u64, count: u64) -> Range<u64> {
    let length = u128::from(offsets.end.saturating_sub(offsets.start));
    let edge = |index: u64| offsets.start + (length * u128::from(index) / u128::from(count)) as u64;
    edge(index)..edge(index + 1)
}

impl PartitionSample {
    /// Returns how many records and spans it keeps.
    pub(crate) fn size(&self) -> usize {
        self.by_offset.len() + self.spans.len()
    }

    pub(crate) fn has_enough(&self, offsets: &Range<u64>) -> bool {
        let enough = (offsets.end - offsets.start).min(RECORDS_MIN as u64) as usize;
        self.by_offset.range(offsets.clone()).take(enough).count() == enough
    }

    /// Returns the end of the span that an offset is in, or `None` if it was not read.
    pub(crate) fn read_upto(&self, offset: u64) -> Option<u64> {
        let (_, span) = self.spans.range(..=offset).next_back()?;
        (span.end > offset).then_some(span.end)
    }

    /// Returns the timestamp of the first sampled record from an offset on, if that offset was read.
    pub(crate) fn timestamp_ms(&self, offset: u64) -> Option<i64> {
        let (_, record) = self.by_offset.range(offset..self.read_upto(offset)?).next()?;
        Some(record.timestamp_ms)
    }

    /// Returns the spans from the last one that begins at or before these offsets to the last one among them.
    fn spans_at(&self, offsets: &Range<u64>) -> impl Iterator<Item = (&u64, &Span)> {
        let before = self.spans.range(..=offsets.start).next_back();
        let first = before.map_or(offsets.start, |(start, _)| *start);
        self.spans.range(first..offsets.end.max(first))
    }

    /// Estimates how many of these offsets hold a record that a consumer gets.
    pub(crate) fn records_in(&self, offsets: &Range<u64>) -> f64 {
        let mut density = self.spans.values().next().map_or(1.0, |span| span.density);
        let mut records = 0.0;
        let mut next = offsets.start;
        for (&start, span) in self.spans_at(offsets) {
            records += start.saturating_sub(next) as f64 * density;
            next = next.max(start);
            let end = span.end.min(offsets.end).max(next);
            records += (end - next) as f64 * span.records as f64 / (span.end - start) as f64;
            next = end;
            density = span.density;
        }
        records + offsets.end.saturating_sub(next) as f64 * density
    }

    /// Returns the keys of a backlog, or `None` if too few were sampled.
    pub(crate) fn keys(&self, offsets: &Range<u64>) -> Option<Keys> {
        let mut found: Vec<(&SampledRecord, f64)> = Vec::new();
        for index in 0..STRATA {
            let part = stratum(offsets, index, STRATA);
            let sampled = self.by_offset.range(part.clone()).take(STRATUM_RECORDS_MAX);
            let weight = self.records_in(&part) / sampled.clone().count() as f64;
            found.extend(sampled.map(|(_, record)| (record, weight)));
        }
        let enough = (self.records_in(offsets) / 3.0).clamp(1.0, RECORDS_MIN as f64);
        if (found.len() as f64) < enough {
            return None;
        }
        let total: f64 = found.iter().map(|(_, weight)| weight).sum();
        let mut slots: BTreeMap<Slot, Tally> = BTreeMap::new();
        let mut keys: BTreeMap<(Slot, &[u8]), (&SampledKey, Tally)> = BTreeMap::new();
        for (record, weight) in &found {
            slots.entry(record.slot).or_default().add(*weight);
            if let Some(key) = &record.key {
                let entry = keys.entry((record.slot, &key.bytes));
                entry.or_insert((key, Tally::default())).1.add(*weight);
            }
        }
        let fraction = |tally: &Tally| (tally.sampled >= REPEATS_MIN).then(|| tally.records / total);
        let mut full_slots = Vec::from_iter(slots.values().filter_map(fraction));
        full_slots.sort_by(|a, b| b.total_cmp(a));
        let repeated = keys
            .values()
            .filter_map(|(key, tally)| Some((*key, fraction(tally)?)));
        let mut hot = Vec::from_iter(repeated.filter(|(_, fraction)| *fraction >= HOT_FRACTION));
        hot.sort_by(|a, b| b.1.total_cmp(&a.1));
        let hottest = hot.into_iter().take(3);
        let fullest = slots.iter().find(|(_, tally)| tally.records > total / 2.0);
        let neighbours = fullest.and_then(|(slot, tally)| {
            let mut sampled = self.by_offset.range(offsets.clone());
            let (last, _) = sampled.rfind(|(_, record)| record.slot != *slot)?;
            Some(Neighbours {
                fraction: 1.0 - tally.records / total,
                reached_after: self.records_in(&(offsets.start..last + 1)),
            })
        });
        Some(Keys {
            neighbours,
            records: found.len(),
            hot: hottest.map(|(key, fraction)| (key.clone(), fraction)).collect(),
            has_keyless: found.iter().any(|(record, _)| record.key.is_none()),
            has_aborted: self
                .spans_at(offsets)
                .any(|(_, span)| span.is_aborted && span.end > offsets.start),
            full_slots,
        })
    }

    /// Adds the response to a Fetch at the offset `from`.
    pub(crate) fn add(
        &mut self,
        fetched: &Fetched,
        from: u64,
        ordering: Option<&OrderingKey>,
    ) -> Result<(), BatchError> {
        let mut spans: Vec<(u64, Span)> = Vec::new();
        for Batch {
            bytes,
            header,
            is_aborted,
        } in fetched.whole_batches()?
        {
            let mut records = 0;
            if !is_aborted && !header.is_control() {
                records = self.add_records(bytes, &header, from, ordering)?;
            }
            let span = |end, records, is_aborted| Span {
                end,
                records,
                is_aborted,
                density: 0.0,
            };
            let start = header.base_offset.max(0) as u64;
            let gap = spans.last().map_or(from, |(_, span)| span.end);
            spans.push((gap, span(start, 0, false)));
            spans.push((
                start,
                span(header.next_offset().max(0) as u64, records, is_aborted),
            ));
        }
        spans.retain(|(start, span)| *start < span.end);
        let offsets: f64 = spans.iter().map(|(start, span)| (span.end - start) as f64).sum();
        let density = spans.iter().map(|(_, span)| span.records as f64).sum::<f64>() / offsets;
        let spans = spans
            .into_iter()
            .map(|(start, span)| (start, Span { density, ..span }));
        self.spans.extend(spans);
        Ok(())
    }

    /// Keeps a sample of a batch's records, and returns how many it has.
    fn add_records(
        &mut self,
        batch: &[u8],
        header: &BatchHeader,
        from: u64,
        ordering: Option<&OrderingKey>,
    ) -> Result<u64, BatchError> {
        let set = records(batch, &DECOMPRESS)?;
        let one_in = header.record_count.unsigned_abs().div_ceil(BATCH_RECORDS_MAX);
        let mut count = 0;
        for record in &set {
            let record = record?;
            let offset = set.offset_of(&record);
            count += 1;
            // By a hash, since keys may repeat with a period.
            let is_drawn = murmur2(&offset.to_le_bytes())
                .unsigned_abs()
                .is_multiple_of(one_in);
            if is_drawn || (offset as u64).abs_diff(from) < RECORDS_MIN as u64 {
                let sampled = SampledRecord {
                    slot: match ordering {
                        Some(ordering) => ordering.slot(&record),
                        None => SlotRule::CURRENT.slot(record.key, header.base_offset, offset),
                    },
                    timestamp_ms: set.timestamp_of(&record),
                    key: SampledKey::of(&record, ordering),
                };
                self.by_offset.insert(offset as u64, sampled);
            }
        }
        Ok(count)
    }
}
