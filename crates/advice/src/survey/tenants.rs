//! Finds a tenant with most of a backlog: one value of a header or JSON field that separates no record key.
//!
//! Records do not say which field is the tenant, and a skewed event type looks much like one. So a field that is named
//! like a tenant needs little evidence, one that is named like something else is never taken, and any other needs much.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_core::elastic::{Sign, SignKind};
use anabranch_core::key_text;
use anabranch_ordering::{OrderBy, OrderingKey, Source};
use serde::{Deserialize, Serialize};

use super::fields::{TIME_WORDS, path_of};
use super::rows::{Columns, alternatives};
use super::signs::grouped;
use super::{Evidence, RecordSignKind, TopicSample};
use crate::enabling::{gives_up_order, labelled};
use crate::history::Partition;

/// A shorter backlog is not searched for a tenant.
pub const TENANT_BACKLOG_MIN: u64 = 500;

/// Fewer sampled records say too little about a backlog.
const SAMPLED_MIN: usize = 100;

/// The most fields that are tried.
const CANDIDATES_MAX: usize = 32;

/// A name that ends in one of these words, alone or before [`LABEL_WORDS`], is that of a tenant. The surest is first.
const TENANT_WORDS: &str = "tenant organization organisation org workspace company customer account merchant \
    partner team project shop seller";
const LABEL_WORDS: &str = "id uuid guid key name slug code no number";

/// Any other name with one of these words describes the event, its sender or its route.
const OTHER_WORDS: &str = "type typeid kind class event action op operation method command status state result error \
    reason level priority severity category version schema format encoding content source origin producer sender service \
    app application client agent host hostname pod instance node ip env environment region zone country currency locale \
    language topic partition queue table db path url trace traceid traceparent tracestate b3 baggage span spanid request \
    correlation causation session transaction tx txid batch job run import retry retries attempt attempts count amount \
    quantity price size day hour";

/// What a field must show to count as the tenant.
struct Threshold {
    /// The fraction of the backlog that one value must exceed.
    fraction: f64,
    /// The least number of distinct values.
    values: usize,
    /// The least number of other values that have a key with several records. Only those could show a separation.
    values_with_repeats: usize,
}

const NAMED_LIKE_A_TENANT: Threshold = Threshold {
    fraction: 0.5,
    values: 3,
    values_with_repeats: 0,
};
const NAMED_OTHERWISE: Threshold = Threshold {
    fraction: 0.8,
    values: 12,
    values_with_repeats: 8,
};

/// What is known of a group beside the sample.
#[derive(Debug)]
pub struct TenantQuestion<'a> {
    /// The topics that it reads.
    pub topics: &'a BTreeSet<String>,
    /// The offsets that it has yet to read.
    pub backlogs: &'a BTreeMap<Partition, Range<u64>>,
    /// Its ordering keys.
    pub order_by: &'a OrderBy,
    /// The signs in its members and topics.
    pub signs: &'a [Sign],
    /// The kinds of signs that it has accepted.
    pub accepted: &'a BTreeSet<SignKind>,
}

/// A value with most of a backlog, and the arguments of the `group enable` that lets the other values pass it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoudTenant {
    /// Name of the topic.
    pub topic: String,
    /// The value of `--order-by`. It keeps the group's ordering keys for other topics.
    pub order_by: String,
    /// The kinds of signs for `--accept`, without those that give up order.
    pub accept: Vec<String>,
    /// Sentences that name the value, and say what the operator vouches for. The command follows the last.
    pub sentences: Vec<String>,
}

/// The value of one field that has most of a backlog.
struct LoudValue {
    /// The index of a sampled record that has it.
    record: usize,
    fraction: f64,
    distinct_values: usize,
    /// Whether a key is in several sampled records.
    has_repeats: bool,
}

/// Returns the words of a field's path in lower case, such as `x`, `tenant` and `id` of `X-TenantId`.
fn words(source: &Source) -> Vec<String> {
    let mut spaced = String::new();
    let mut is_after_lower = false;
    for character in path_of(source).join(" ").chars() {
        if character.is_uppercase() && is_after_lower {
            spaced.push(' ');
        }
        is_after_lower = character.is_lowercase();
        spaced.extend(character.to_lowercase());
    }
    let words = spaced.split(|character: char| !character.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty()).map(str::to_owned))
}

/// Returns the rank of a field, the lowest for the surest name, and its threshold; `None` if it is no tenant.
fn standing(source: &Source) -> Option<(usize, &'static Threshold)> {
    let is_in = |list: &str, word: &str| list.split(' ').any(|listed| listed == word);
    let words = words(source);
    let noun = words.iter().rfind(|word| !is_in(LABEL_WORDS, word));
    // CloudEvents and some HTTP libraries write `tenantid`.
    let noun = noun.map_or("", |noun| noun.strip_suffix("id").unwrap_or(noun));
    if let Some(rank) = TENANT_WORDS.split(' ').position(|word| word == noun) {
        return Some((rank, &NAMED_LIKE_A_TENANT));
    }
    let is_other = |word: &String| is_in(OTHER_WORDS, word) || TIME_WORDS.contains(&word.as_str());
    (!words.iter().any(is_other)).then_some((usize::MAX, &NAMED_OTHERWISE))
}

/// The records of a topic's backlog that each sampled record stands for.
struct Weights {
    /// By the index of the sampled record; 0 outside the backlog.
    of_records: Vec<f64>,
    /// The sum for each sampled partition.
    of_partitions: BTreeMap<i32, f64>,
    /// The whole backlog, with the partitions that were not sampled.
    total: f64,
}

impl Weights {
    /// Lets each run stand for the offsets up to the next; `None` if too few records of the backlog were sampled.
    fn of(sample: &TopicSample, backlogs: &BTreeMap<i32, Range<u64>>) -> Option<Self> {
        let mut runs: BTreeMap<(i32, u64), Vec<usize>> = BTreeMap::new();
        for (index, record) in sample.records.iter().enumerate() {
            let backlog = backlogs.get(&record.partition);
            if let Some(backlog) = backlog.filter(|backlog| backlog.contains(&record.offset)) {
                let end = record.run_end.min(backlog.end);
                runs.entry((record.partition, end)).or_default().push(index);
            }
        }
        let mut weights = Self {
            of_records: vec![0.0; sample.records.len()],
            of_partitions: BTreeMap::new(),
            total: backlogs.values().map(|backlog| length(backlog) as f64).sum(),
        };
        for ((partition, end), indexes) in &runs {
            let start = indexes.iter().map(|index| sample.records[*index].offset).min()?;
            let offsets = (end - start) as f64;
            *weights.of_partitions.entry(*partition).or_default() += offsets;
            for index in indexes {
                weights.of_records[*index] = offsets / indexes.len() as f64;
            }
        }
        (runs.values().map(Vec::len).sum::<usize>() >= SAMPLED_MIN).then_some(weights)
    }

    /// Estimates the fraction of the backlog that some sampled records stand for. What was not sampled counts like the
    /// partition that has the least of them.
    fn fraction(&self, sample: &TopicSample, indexes: &[usize]) -> f64 {
        let mut found: BTreeMap<i32, f64> = BTreeMap::new();
        for index in indexes {
            *found.entry(sample.records[*index].partition).or_default() += self.of_records[*index];
        }
        let partitions = self.of_partitions.iter();
        let fractions = partitions.map(|(partition, all)| found.get(partition).unwrap_or(&0.0) / all);
        let unsampled = self.total - self.of_partitions.values().sum::<f64>();
        (found.values().sum::<f64>() + unsampled * fractions.fold(1.0, f64::min)) / self.total
    }
}

fn length(offsets: &Range<u64>) -> u64 {
    offsets.end.saturating_sub(offsets.start)
}

impl TopicSample {
    /// Returns the value that meets a threshold, if every record has a value and no key has two. `keys` and `values`
    /// have a hash for each record.
    fn loud_value(
        &self,
        keys: &[Option<u64>],
        values: &[Option<u64>],
        weights: &Weights,
        threshold: &Threshold,
    ) -> Option<LoudValue> {
        let mut by_value: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        let mut by_key: BTreeMap<(i32, u64), (u64, Vec<usize>)> = BTreeMap::new();
        for (index, record) in self.records.iter().enumerate() {
            let value = values[index]?;
            by_value.entry(value).or_default().push(index);
            if let Some(key) = keys[index] {
                let (first, indexes) = by_key
                    .entry((record.partition, key))
                    .or_insert((value, Vec::new()));
                if *first != value {
                    return None;
                }
                indexes.push(index);
            }
        }
        let weight = |indexes: &[usize]| {
            indexes
                .iter()
                .map(|index| weights.of_records[*index])
                .sum::<f64>()
        };
        let (loud, indexes) = by_value
            .iter()
            .max_by(|a, b| weight(a.1).total_cmp(&weight(b.1)))?;
        let repeated = by_key.values().filter(|(_, indexes)| indexes.len() > 1);
        let with_repeats = BTreeSet::from_iter(repeated.map(|(value, _)| value));
        // That is a hot key, which a split already sets apart.
        let mut by_loud_key: BTreeMap<u64, f64> = BTreeMap::new();
        for index in indexes {
            if let Some(key) = keys[*index] {
                *by_loud_key.entry(key).or_default() += weights.of_records[*index];
            }
        }
        let half = weight(indexes) / 2.0;
        let is_one_key = by_loud_key.values().any(|records| *records > half);
        let fraction = weights.fraction(self, indexes);
        let is_loud = fraction > threshold.fraction
            && by_value.len() >= threshold.values
            && with_repeats.iter().filter(|value| **value != loud).count() >= threshold.values_with_repeats
            && !is_one_key;
        is_loud.then(|| LoudValue {
            record: indexes[0],
            fraction,
            distinct_values: by_value.len(),
            has_repeats: !with_repeats.is_empty(),
        })
    }

    /// Returns the field that is most surely the tenant, with its loud value. `own` is the topic's ordering key.
    fn loud_field(
        &self,
        own: Option<&OrderingKey>,
        weights: &Weights,
        is_compacted: bool,
    ) -> Option<(OrderingKey, LoudValue)> {
        let mut candidates = Vec::from_iter(self.fields().iter().filter_map(|source| {
            let key = OrderingKey::new(alternatives(source)).ok()?;
            let (rank, threshold) = standing(source)?;
            (!is_compacted || key.reads_only_key()).then_some((rank, key, threshold))
        }));
        // A header is the cheapest for the broker to read.
        candidates.sort_by_key(|(rank, key, _)| (*rank, !matches!(key.sources(), [Source::Header(_)])));
        candidates.truncate(CANDIDATES_MAX);
        let columns = Columns::read(self, candidates.iter().flat_map(|(_, key, _)| key.sources()));
        let keys = self.hashes(own.map_or(&[Source::Key], OrderingKey::sources));
        // A record without a key among others, such as a truncation, keeps its order with all tenants today.
        if keys.contains(&None) && keys.iter().any(Option::is_some) {
            return None;
        }
        candidates.into_iter().find_map(|(_, key, threshold)| {
            let loud = self.loud_value(&keys, &columns.hashes(key.sources()), weights, threshold)?;
            // Without record keys, a tenant is in all partitions, and Kafka keeps no order among them either.
            let signs = self.signs(Some(&key), is_compacted);
            let is_sound = signs.iter().all(|sign| sign.kind == RecordSignKind::Scattered);
            is_sound.then_some((key, loud))
        })
    }
}

/// Returns the group's ordering keys with another for one topic.
fn with_key(question: &TenantQuestion<'_>, topic: &str, key: &OrderingKey) -> Option<OrderBy> {
    if question.topics.len() == 1 && question.order_by.is_empty() {
        return key.as_str().parse().ok();
    }
    let others = question
        .order_by
        .entries()
        .filter(|(name, _)| *name != Some(topic));
    let entries = others.chain([(Some(topic), key)]).map(|(name, key)| match name {
        Some(name) => format!("{name}={key}"),
        None => key.to_string(),
    });
    Vec::from_iter(entries).join(";").parse().ok()
}

impl Evidence {
    /// Returns the tenant with most of the backlog in the topic where a group has the most; `None` if the sample does
    /// not clearly show one. The result names a value, so it is only for users who may read the topic.
    pub fn loud_tenant(&self, question: &TenantQuestion<'_>) -> Option<LoudTenant> {
        let mut by_topic: BTreeMap<&String, BTreeMap<i32, Range<u64>>> = BTreeMap::new();
        for (at, offsets) in question.backlogs {
            by_topic
                .entry(&at.topic)
                .or_default()
                .insert(at.index, offsets.clone());
        }
        let lag =
            |backlogs: &BTreeMap<i32, Range<u64>>| backlogs.values().map(length).fold(0, u64::saturating_add);
        let largest = by_topic.into_iter().max_by_key(|(_, backlogs)| lag(backlogs));
        let (topic, backlogs) = largest.filter(|(_, backlogs)| lag(backlogs) >= TENANT_BACKLOG_MIN)?;
        let sample = self.survey.topics.get(topic)?;
        let weights = Weights::of(sample, &backlogs)?;
        let own = question.order_by.of_topic(topic);
        let (key, loud) = sample.loud_field(own, &weights, self.compacted.contains(topic))?;
        let record = &sample.records[loud.record];
        let value = key
            .sources()
            .iter()
            .find_map(|source| record.extract(source).ok())?;
        let order_by = with_key(question, topic, &key)?;
        let mut signs = self.report(question.topics, &order_by, 0).signs;
        signs.lasting.extend_from_slice(question.signs);

        let separation = if loud.has_repeats {
            "no key has two of them"
        } else {
            "no key repeats there, so it cannot show whether a key has two"
        };
        let mut sentences = vec![
            format!(
                "About {:.0} % of the backlog of {topic} has {} in {key}. A sample of {} records has {} values; {separation}.",
                loud.fraction * 100.0,
                key_text::quoted(&value),
                grouped(sample.records.len()),
                grouped(loud.distinct_values)
            ),
            "If that is a tenant, the others need not wait for it. Each tenant then has at most one member for a partition."
                .to_owned(),
        ];
        sentences.extend(signs.refusing(question.accepted).map(|sign| {
            let effect = if gives_up_order(sign.kind) {
                "is refused until you decide to accept"
            } else {
                "accepts"
            };
            format!("The command {effect} this sign: {}.", labelled(sign))
        }));
        sentences.push(format!(
            "Only the order of {key} holds from then on, also if a key changes its tenant later."
        ));
        sentences.push(format!(
            "You vouch that records which need order always have the same {key}, and that the application passes the \
             safety checklist:"
        ));
        let mut accept = signs.to_accept(question.accepted);
        accept.retain(|kind| !gives_up_order(*kind));
        Some(LoudTenant {
            topic: topic.clone(),
            order_by: order_by.to_string(),
            accept: accept.iter().map(|kind| kind.name().to_owned()).collect(),
            sentences,
        })
    }
}

#[cfg(test)]
mod tests;
