//! Samples the records of backlogs within a budget of bytes.
//!
//! The first records of a backlog say little about the rest, so it is cut into equal strata, and a few batches are
//! read in each. Every backlog gets its first read before any gets a second. Groups share the reads of a partition.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_ordering::OrderBy;

use crate::history::Partition;
use crate::load::{Backlog, GroupLoad};
use crate::partition_sample::{Fetched, Keys, PartitionSample, RECORDS_MIN, STRATA, STRATA_BITS, stratum};

/// The bytes that one Fetch should ask for. A broker returns a larger first batch whole.
pub const FETCH_BYTES: i32 = 16 << 10;

/// The most places that are asked for at a time.
pub const FETCHES_MAX: usize = 8;

/// The offsets that a member has worked through are read at so many places, to count their records.
const WORKED_STRATA: u64 = 8;

/// Bounds the memory, together with [`crate::KEY_BYTES_MAX`].
const RECORDS_MAX: usize = 1_000_000;

/// Kafka's default limit for a batch. So much of the budget is set aside for each request in flight.
pub(crate) const BATCH_BYTES_ASSUMED: u64 = 1 << 20;

/// A partition is left alone after so many failed reads.
const ERRORS_MAX: usize = 3;

/// The records that were sampled.
#[derive(Default)]
pub struct Samples {
    partitions: BTreeMap<Partition, PartitionSample>,
    records: usize,
    /// The bytes of all responses' batches.
    pub bytes: u64,
}

/// Returns the strata of a backlog that are read in one pass. They are spread evenly, wherever the budget ends.
fn strata(backlog: &Backlog, pass: u64) -> impl Iterator<Item = Range<u64>> + use<> {
    let index = pass.reverse_bits() >> (u64::BITS - STRATA_BITS);
    let worked = pass
        .checked_sub(WORKED_STRATA)
        .filter(|index| *index < WORKED_STRATA);
    let worked = worked.map(|index| stratum(&backlog.worked, index, WORKED_STRATA));
    // The newest records show whether other keys wait behind a flood of one.
    let end = backlog.offsets.end;
    let newest = (pass == 2 * WORKED_STRATA).then(|| end - backlog.lag().min(RECORDS_MIN as u64)..end);
    std::iter::once(stratum(&backlog.offsets, index, STRATA))
        .chain(worked)
        .chain(newest)
}

impl Samples {
    /// Samples the backlogs of all groups. `fetch` gets partitions with offsets, and the bytes read so far. It returns
    /// a response or an error for each, or `None` to stop.
    ///
    /// Only a batch that is larger than all before it can exceed the budget.
    /// In a topic that has an ordering key, its values count as the keys.
    pub fn take(
        loads: &[GroupLoad],
        order_by: &OrderBy,
        budget: u64,
        mut fetch: impl FnMut(&[(Partition, u64)], u64) -> Option<Vec<Result<Fetched, String>>>,
    ) -> Self {
        let ranked = loads.iter().flat_map(|load| {
            let backlogs = load.to_sample().into_iter().enumerate();
            backlogs.map(|(rank, one)| ((!load.is_assigned, rank, Reverse(one.lag())), one))
        });
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_by_key(|(priority, _)| *priority);
        let pass = |pass| {
            let backlogs = ranked.iter().map(|(_, one)| *one);
            backlogs.flat_map(move |one| strata(one, pass).map(move |offsets| (one, offsets)))
        };
        let mut wanted = (0..STRATA).flat_map(pass).peekable();
        let mut samples = Self::default();
        let mut largest = FETCH_BYTES as u64;
        while wanted.peek().is_some() && samples.bytes + largest <= budget && samples.records < RECORDS_MAX {
            let room = (budget - samples.bytes) / largest.max(BATCH_BYTES_ASSUMED);
            let mut places: Vec<(Partition, u64)> = Vec::new();
            // A second read of a partition waits, since the first may cover it.
            while (places.len() as u64) < room.clamp(1, FETCHES_MAX as u64)
                && let Some((one, offsets)) =
                    wanted.next_if(|(one, _)| places.iter().all(|(at, _)| *at != one.at))
            {
                places.extend(
                    samples
                        .next_read(one, &offsets)
                        .map(|from| (one.at.clone(), from)),
                );
            }
            let Some(responses) = fetch(&places, samples.bytes) else {
                break;
            };
            for ((at, from), response) in places.into_iter().zip(responses) {
                let bytes = response.as_ref().map_or(0, |fetched| fetched.batches.len()) as u64;
                largest = largest.max(bytes);
                samples.bytes += bytes;
                let ordering = order_by.of_topic(&at.topic);
                let sample = samples.partitions.entry(at).or_default();
                let before = sample.size();
                let added = response.and_then(|fetched| {
                    sample
                        .add(&fetched, from, ordering)
                        .map_err(|error| error.to_string())
                });
                sample.errors.extend(added.err());
                samples.records += sample.size() - before;
            }
        }
        samples
    }

    /// Returns the offset at which to read for a stratum; `None` if a read would add too little.
    fn next_read(&self, backlog: &Backlog, stratum: &Range<u64>) -> Option<u64> {
        let mut from = stratum.start;
        if let Some(sample) = self.partitions.get(&backlog.at) {
            if sample.errors.len() >= ERRORS_MAX || sample.has_enough(stratum) {
                return None;
            }
            // A batch is read twice only for a backlog so small that too few of its records were kept.
            if sample.has_enough(&backlog.offsets) {
                while let Some(end) = sample.read_upto(from).filter(|_| from < stratum.end) {
                    from = end;
                }
            }
        }
        stratum.contains(&from).then_some(from)
    }

    /// Estimates the records at these offsets. Without a sample each offset counts as one.
    pub fn records_in(&self, at: &Partition, offsets: &Range<u64>) -> f64 {
        match self.partitions.get(at) {
            Some(sample) => sample.records_in(offsets),
            None => offsets.end.saturating_sub(offsets.start) as f64,
        }
    }

    /// Estimates the records per offset at the end of these offsets, where new ones arrive.
    pub(crate) fn latest_density(&self, at: &Partition, offsets: &Range<u64>) -> f64 {
        let length = (offsets.end - offsets.start).div_ceil(STRATA).max(STRATA);
        let latest = offsets.end.saturating_sub(length)..offsets.end;
        self.records_in(at, &latest) / (latest.end - latest.start).max(1) as f64
    }

    /// Returns the timestamp of the record at an offset, or of one soon after it.
    pub(crate) fn timestamp_ms(&self, at: &Partition, offset: u64) -> Option<i64> {
        self.partitions.get(at)?.timestamp_ms(offset)
    }

    /// Returns the keys of a backlog, or why they are not known.
    pub(crate) fn keys(&self, backlog: &Backlog) -> Result<Keys, String> {
        const TOO_FEW: &str = "too few records were sampled; name the group, or raise --sample-bytes";
        let sample = self.partitions.get(&backlog.at).ok_or(TOO_FEW)?;
        let reason = || sample.errors.last().map_or(TOO_FEW, String::as_str).to_owned();
        sample.keys(&backlog.offsets).ok_or_else(reason)
    }
}
