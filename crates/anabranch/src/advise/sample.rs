//! Samples the keys of backlogs within a budget of bytes.
//!
//! The first records of a backlog say little about the rest, so it is cut into equal strata, and a few batches are
//! read in each. Every backlog gets its first read before any gets a second. Groups share the reads of a partition.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use anabranch_registry::Part;
use anabranch_wire::batch::{BatchError, BatchIter, DecompressLimits, Record, records};
use anabranch_wire::slot::{SLOTS, Slot, SlotRule, murmur2};

use super::load::{Backlog, GroupLoad};
use crate::client::{Fetcher, TopicPartition};

const STRATA_BITS: u32 = 6;
const STRATA: u64 = 1 << STRATA_BITS;

/// A stratum counts with at most so many records, so that one large batch does not stand for the whole backlog.
const STRATUM_RECORDS_MAX: usize = 64;

/// Fewer records say nothing about a backlog, and a stratum with so many is not read again.
const RECORDS_MIN: usize = 24;

/// About so many records are kept of one batch.
const BATCH_RECORDS_MAX: u32 = 1_024;

/// Bounds the memory, together with [`KEY_BYTES_MAX`].
const RECORDS_MAX: usize = 1_000_000;

/// Longer keys are cut off.
pub(super) const KEY_BYTES_MAX: usize = 100;

/// Enough for a schema's GUID and message indexes.
const HEADER_BYTES_MAX: usize = 32;

/// Kafka's default limit for a batch. So much of the budget is set aside for each request in flight.
const BATCH_BYTES_ASSUMED: u64 = 1 << 20;

const DECOMPRESS: DecompressLimits = DecompressLimits::of_size(128 << 20);

/// A key is hot from this fraction of a backlog on.
const HOT_FRACTION: f64 = 0.05;

/// The batches at each offset that was asked for, or why they cannot be read.
type Fetched = Vec<Result<Vec<u8>, String>>;

struct SampledRecord {
    slot: Slot,
    key: Option<SampledKey>,
}

/// The beginning of a key, and of the header that may name its schema.
#[derive(Clone, Debug)]
pub(super) struct SampledKey {
    pub(super) bytes: Box<[u8]>,
    pub(super) schema_header: Option<Box<[u8]>>,
}

impl SampledKey {
    fn of(record: &Record<'_>) -> Option<Self> {
        let beginning = |bytes: &[u8], length: usize| bytes.get(..length).unwrap_or(bytes).into();
        let headers = record.headers.into_iter().flatten();
        let header = headers
            .filter(|header| header.key == Part::Key.header().as_bytes())
            .last();
        Some(Self {
            bytes: beginning(record.key?, KEY_BYTES_MAX),
            schema_header: header.and_then(|header| Some(beginning(header.value?, HEADER_BYTES_MAX))),
        })
    }
}

#[derive(Default)]
struct PartitionSample {
    by_offset: BTreeMap<u64, SampledRecord>,
    /// The base offset of each batch that was read, with the offset after it.
    batches: BTreeMap<u64, u64>,
    /// The failed reads. After three the partition is left alone.
    errors: Vec<String>,
}

/// The keys of one backlog.
#[derive(Debug)]
pub(super) struct Keys {
    /// The size of the sample.
    pub(super) records: usize,
    /// The fraction of the records that is in the fullest slot.
    pub(super) hottest_slot: f64,
    /// Up to three hot keys with their fractions, the hottest first.
    pub(super) hot: Vec<(SampledKey, f64)>,
    /// The fraction of the records that has no key.
    pub(super) keyless: f64,
}

/// The records that were sampled.
#[derive(Default)]
pub(super) struct Samples {
    partitions: BTreeMap<TopicPartition, PartitionSample>,
    records: usize,
    /// The bytes of all responses' batches.
    pub(super) bytes: u64,
}

fn stratum(backlog: &Backlog, index: u64) -> Range<u64> {
    let edge = |index: u64| {
        backlog.offsets.start + (u128::from(backlog.lag()) * u128::from(index) / u128::from(STRATA)) as u64
    };
    edge(index)..edge(index + 1)
}

impl Samples {
    /// Samples the backlogs of all groups. `fetch` also gets the bytes read so far, and returns `None` to stop.
    ///
    /// Only a batch that is larger than all before it can exceed the budget.
    pub(super) fn take(
        loads: &[GroupLoad],
        budget: u64,
        mut fetch: impl FnMut(&[(TopicPartition, i64)], u64) -> Option<Fetched>,
    ) -> Self {
        let ranked = loads.iter().flat_map(|load| {
            load.backlogs()
                .into_iter()
                .enumerate()
                .map(|(rank, one)| ((!load.is_assigned, rank, Reverse(one.lag())), one))
        });
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_by_key(|(priority, _)| *priority);
        // In this order the strata that were read are spread evenly, wherever the budget ends.
        let order = (0..STRATA).map(|pass| pass.reverse_bits() >> (u64::BITS - STRATA_BITS));
        let mut wanted = order
            .flat_map(|index| ranked.iter().map(move |(_, one)| (*one, stratum(one, index))))
            .peekable();
        let (mut samples, mut largest) = (Self::default(), Fetcher::BYTES as u64);
        while wanted.peek().is_some() && samples.bytes + largest <= budget && samples.records < RECORDS_MAX {
            let room = (budget - samples.bytes) / largest.max(BATCH_BYTES_ASSUMED);
            let mut places: Vec<(TopicPartition, i64)> = Vec::new();
            // A second read of a partition waits, since the first may cover it.
            while (places.len() as u64) < room.clamp(1, Fetcher::REQUESTS_MAX as u64)
                && let Some((one, offsets)) =
                    wanted.next_if(|(one, _)| places.iter().all(|(at, _)| *at != one.at))
            {
                places.extend(
                    samples
                        .next_read(one, &offsets)
                        .map(|from| (one.at.clone(), from as i64)),
                );
            }
            let Some(fetched) = fetch(&places, samples.bytes) else {
                break;
            };
            for ((at, from), batches) in places.into_iter().zip(fetched) {
                let bytes = batches.as_ref().map_or(0, Vec::len) as u64;
                largest = largest.max(bytes);
                samples.bytes += bytes;
                let sample = samples.partitions.entry(at).or_default();
                let before = sample.by_offset.len();
                let added =
                    batches.and_then(|batches| sample.add(&batches, from).map_err(|error| error.to_string()));
                sample.errors.extend(added.err());
                samples.records += sample.by_offset.len() - before;
            }
        }
        samples
    }

    /// Returns the offset at which to read for a stratum; `None` if a read would add too little.
    fn next_read(&self, backlog: &Backlog, stratum: &Range<u64>) -> Option<u64> {
        let mut from = stratum.start;
        if let Some(sample) = self.partitions.get(&backlog.at) {
            if sample.errors.len() >= 3 || sample.has_enough(stratum) {
                return None;
            }
            // A batch is read twice only for a backlog so small that too few of its records were kept.
            if sample.has_enough(&backlog.offsets) {
                while let Some((_, end)) = sample.batches.range(..=from).next_back()
                    && *end > from
                    && from < stratum.end
                {
                    from = *end;
                }
            }
        }
        stratum.contains(&from).then_some(from)
    }

    /// Returns the keys of a backlog, or why they are not known.
    pub(super) fn keys(&self, backlog: &Backlog) -> Result<Keys, &str> {
        const TOO_FEW: &str = "too few records were sampled; name the group, or raise --sample-bytes";
        let sample = self.partitions.get(&backlog.at).ok_or(TOO_FEW)?;
        let strata = (0..STRATA).map(|index| sample.by_offset.range(stratum(backlog, index)));
        let found = Vec::from_iter(
            strata
                .flat_map(|records| records.take(STRATUM_RECORDS_MAX))
                .map(|(_, one)| one),
        );
        if (found.len() as u64) < backlog.lag().div_ceil(3).min(RECORDS_MIN as u64) {
            return Err(sample.errors.last().map_or(TOO_FEW, String::as_str));
        }
        let fraction = |count: usize| count as f64 / found.len() as f64;
        let is_hot = |count: usize| count > 3 && fraction(count) >= HOT_FRACTION;
        let mut slots = vec![0; SLOTS];
        for one in &found {
            slots[one.slot.index()] += 1;
        }
        let mut keys: HashMap<(Slot, &[u8]), (&SampledKey, usize)> = HashMap::new();
        for one in found.iter().filter(|one| is_hot(slots[one.slot.index()])) {
            if let Some(key) = &one.key {
                keys.entry((one.slot, &key.bytes)).or_insert((key, 0)).1 += 1;
            }
        }
        let mut hot = Vec::from_iter(keys.into_iter().filter(|(_, (_, count))| is_hot(*count)));
        hot.sort_by_key(|(order, (_, count))| (Reverse(*count), *order));
        Ok(Keys {
            records: found.len(),
            hottest_slot: fraction(slots.into_iter().max().unwrap_or(0)),
            hot: hot
                .into_iter()
                .take(3)
                .map(|(_, (key, count))| (key.clone(), fraction(count)))
                .collect(),
            keyless: fraction(found.iter().filter(|one| one.key.is_none()).count()),
        })
    }
}

impl PartitionSample {
    fn has_enough(&self, offsets: &Range<u64>) -> bool {
        let enough = (offsets.end - offsets.start).min(RECORDS_MIN as u64) as usize;
        self.by_offset.range(offsets.clone()).take(enough).count() == enough
    }

    fn add(&mut self, batches: &[u8], from: i64) -> Result<(), BatchError> {
        for batch in BatchIter::new(batches) {
            let (position, header) = match batch {
                Err(BatchError::Truncated { .. }) => break,
                Ok((_, header)) if header.is_control() => continue,
                batch => batch?,
            };
            let set = records(&batches[position..], &DECOMPRESS)?;
            self.batches
                .insert(header.base_offset as u64, header.next_offset() as u64);
            let one_in = header.record_count.unsigned_abs().div_ceil(BATCH_RECORDS_MAX);
            for record in &set {
                let record = record?;
                let offset = set.offset_of(&record);
                // By a hash, since keys may repeat with a period.
                if offset.abs_diff(from) < RECORDS_MIN as u64
                    || murmur2(&offset.to_le_bytes())
                        .unsigned_abs()
                        .is_multiple_of(one_in)
                {
                    let sampled = SampledRecord {
                        slot: SlotRule::CURRENT.slot(record.key, header.base_offset, offset),
                        key: SampledKey::of(&record),
                    };
                    self.by_offset.insert(offset as u64, sampled);
                }
            }
        }
        Ok(())
    }
}
