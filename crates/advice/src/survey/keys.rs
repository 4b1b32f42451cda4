//! How the values of a key or an ordering key spread over a sample.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use anabranch_core::elastic::ElasticSettings;
use anabranch_ordering::Source;

use super::TopicSample;
use crate::partition_sample::{HOT_FRACTION, REPEATS_MIN};

/// Among fewer records, it is no surprise that no key repeats.
const UNIQUE_RECORDS_MIN: usize = 100;

/// One in so many may be an exception: a record that a producer sent twice, or a value in two partitions.
const EXCEPTIONS_ONE_IN: usize = 20;

/// Added to the lag of each partition, so that partitions without a backlog count alike.
const BASE_LAG: f64 = 100.0;

/// The values that one source has in a sample.
#[derive(Clone, Debug, Default)]
pub struct Spread {
    /// The records that have a value.
    pub present: usize,
    /// The records that have none.
    pub missing: usize,
    /// The distinct values.
    pub values: usize,
    /// The values that are in several partitions.
    pub scattered: usize,
    /// The largest fraction of a partition that has one value, if that repeats.
    pub hottest: f64,
    /// The values that are in several records.
    pub(super) repeated: usize,
    /// The work of all partitions, of the largest, and of the largest part that one member must do.
    work: f64,
    partition_work: f64,
    indivisible_work: f64,
}

impl Spread {
    /// Returns whether nearly every value is in one record only, among many. A few events may have been sent
    /// again, and one value may be that of heartbeats.
    pub fn never_repeats(&self) -> bool {
        self.present >= UNIQUE_RECORDS_MIN
            && self.repeated * (EXCEPTIONS_ONE_IN - 1) <= self.values
            && 2 * self.values >= self.present
    }

    /// Returns how many times as fast as unsplit the members could drain the sampled partitions. With `None`,
    /// there are as many members as can get a slice.
    pub fn gain(&self, members: Option<u64>) -> f64 {
        let even = members.map_or(0.0, |members| self.work / members.max(1) as f64);
        let slice = self.partition_work / f64::from(ElasticSettings::default().slices_max);
        (self.partition_work / self.indivisible_work.max(slice).max(even)).max(1.0)
    }

    pub(super) fn is_hot(&self) -> bool {
        self.hottest >= HOT_FRACTION
    }

    /// Returns whether the values repeat, and each stays within one partition.
    pub(super) fn is_like_an_id(&self) -> bool {
        self.present - self.values >= REPEATS_MIN
            && !self.never_repeats()
            && self.scattered * EXCEPTIONS_ONE_IN <= self.repeated
    }
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(bytes)
}

impl TopicSample {
    /// Returns the spread of the first of these sources that each record has.
    pub fn spread(&self, sources: &[Source]) -> Spread {
        self.spread_of(&self.hashes(sources))
    }

    /// Returns for each record a hash of the first of these sources that it has.
    pub(super) fn hashes(&self, sources: &[Source]) -> Vec<Option<u64>> {
        let hashes = self.records.iter().map(|record| {
            sources
                .iter()
                .find_map(|source| record.extract(source).ok())
                .map(|bytes| hash(&bytes))
        });
        hashes.collect()
    }

    /// Returns the spread of one hash, or none, for each record.
    pub(super) fn spread_of(&self, hashes: &[Option<u64>]) -> Spread {
        let mut spread = Spread::default();
        let mut by_value: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        let mut partitions: BTreeMap<i32, BTreeMap<Option<u64>, usize>> = BTreeMap::new();
        for (record, hash) in self.records.iter().zip(hashes) {
            *partitions
                .entry(record.partition)
                .or_default()
                .entry(*hash)
                .or_default() += 1;
            match hash {
                Some(hash) => by_value.entry(*hash).or_default().push(record),
                None => spread.missing += 1,
            }
        }
        spread.present = self.records.len() - spread.missing;
        spread.values = by_value.len();
        for records in by_value.values().filter(|records| records.len() > 1) {
            spread.repeated += 1;
            spread.scattered += usize::from(records.iter().any(|one| one.partition != records[0].partition));
        }
        for (index, counts) in partitions {
            let sampled: usize = counts.values().sum();
            let work = self.lags.get(&index).map_or(0.0, |lag| *lag as f64) + BASE_LAG;
            spread.work += work;
            spread.partition_work = spread.partition_work.max(work);
            for (hash, count) in counts {
                let fraction = count as f64 / sampled as f64;
                spread.indivisible_work = spread.indivisible_work.max(work * fraction);
                if hash.is_some() && count >= REPEATS_MIN {
                    spread.hottest = spread.hottest.max(fraction);
                }
            }
        }
        spread
    }
}
