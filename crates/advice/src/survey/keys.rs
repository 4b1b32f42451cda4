//! How the values of a key or an ordering key spread over a sample, and which schemas its keys have.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use anabranch_core::elastic::ElasticSettings;
use anabranch_ordering::Source;
use serde_json::value::RawValue;

use super::TopicSample;
use crate::partition_sample::{HOT_FRACTION, KEY_SCHEMA_HEADER, REPEATS_MIN};

/// Among fewer records, it is no surprise that no key repeats.
const UNIQUE_RECORDS_MIN: usize = 100;

/// One in so many may be an exception: a record that a producer sent twice, or a value in two partitions.
const EXCEPTIONS_ONE_IN: usize = 20;

/// Added to the lag of each partition, so that partitions without a backlog count alike.
const BASE_LAG: f64 = 100.0;

/// More ids than these are the first bytes of plain binary keys.
const SCHEMAS_MAX: usize = 32;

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
    repeated: usize,
    /// Whether any of those records differ.
    has_updates: bool,
    /// The work of all partitions, of the largest, and of the largest part that one member must do.
    work: f64,
    partition_work: f64,
    indivisible_work: f64,
}

impl Spread {
    /// Returns whether each of many records has a value of its own, apart from a few copies.
    pub fn never_repeats(&self) -> bool {
        let copies = self.present - self.values;
        self.present >= UNIQUE_RECORDS_MIN && !self.has_updates && copies * EXCEPTIONS_ONE_IN <= self.present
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

/// The number of schemas among a topic's keys, by where the keys name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySchemas {
    /// In a registry's prefix. Keys without one count as another schema.
    InPrefix(usize),
    /// In a header.
    InHeader(usize),
    /// In the envelope of Kafka Connect's JSON converter.
    InEnvelope(usize),
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(bytes)
}

impl TopicSample {
    /// Returns the spread of the first of these sources that each record has.
    pub fn spread(&self, sources: &[Source]) -> Spread {
        let values = self.records.iter().map(|record| {
            sources
                .iter()
                .find_map(|source| record.extract(source).ok())
                .map(|bytes| hash(&bytes))
        });
        self.spread_of(&Vec::from_iter(values))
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
            spread.has_updates |= records.iter().any(|one| one.value != records[0].value);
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

    /// Returns the schemas of the keys, if there are several.
    pub fn key_schemas(&self) -> Option<KeySchemas> {
        let keys = BTreeSet::from_iter(self.records.iter().filter_map(|record| record.key.as_deref()));
        let headers = self
            .records
            .iter()
            .filter_map(|record| record.header(KEY_SCHEMA_HEADER));
        let envelopes = keys.iter().copied().filter_map(envelope_schema);
        let several = |count: usize| (count > 1).then_some(count);
        several(prefix_schemas(&keys))
            .map(KeySchemas::InPrefix)
            .or_else(|| several(BTreeSet::from_iter(envelopes).len()).map(KeySchemas::InEnvelope))
            .or_else(|| several(BTreeSet::from_iter(headers).len()).map(KeySchemas::InHeader))
    }
}

fn envelope_schema(key: &[u8]) -> Option<&str> {
    let fields: BTreeMap<&str, &RawValue> = serde_json::from_slice(key).ok()?;
    let schema = fields.get("schema").copied()?;
    (fields.len() == 2 && fields.contains_key("payload")).then(|| schema.get())
}

/// Counts the schema ids in the prefixes of distinct keys. Returns 0 if they seem to be plain binary keys.
fn prefix_schemas(keys: &BTreeSet<&[u8]>) -> usize {
    let mut ids = BTreeSet::new();
    let mut payloads = BTreeSet::new();
    let mut prefixed = 0;
    for key in keys {
        let framed = key.strip_prefix(&[0]).and_then(<[u8]>::split_first_chunk);
        let framed = framed
            .map(|(id, payload)| (i32::from_be_bytes(*id), payload))
            .filter(|(id, _)| *id > 0);
        prefixed += usize::from(framed.is_some());
        ids.insert(framed.map(|(id, _)| id));
        payloads.insert(framed.map_or(*key, |(_, payload)| payload));
    }
    // The same payload under two ids is the proof. Numbers of 8 bytes, and pairs of them, need it.
    let has_proof = keys.len() - payloads.len() > keys.len() / 500;
    let may_be_numbers = keys.iter().all(|key| matches!(key.len(), 8 | 16));
    let ids_repeat = prefixed >= 2 * ids.len();
    if ids.len() <= SCHEMAS_MAX && (has_proof || (ids_repeat && !may_be_numbers)) {
        ids.len()
    } else {
        0
    }
}
