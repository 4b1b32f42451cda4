//! The signs and proposals for one group, which the CLI and the console both show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_core::elastic::{Sign, SignKind};
use anabranch_ordering::{OrderBy, OrderingKey, Source};
use serde::Serialize;

use super::signs::{grouped, plural};
use super::{Spread, Survey, TopicSample, TopicTrial};
use crate::enabling::{Signs, TopicFacts};

/// The most bytes that are fetched for a sample.
pub const SAMPLE_BYTES: u64 = 16 << 20;

/// The time after which no further read for a sample begins.
pub const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// The sample, with what the cluster says of its topics.
#[derive(Debug, Default)]
pub struct Evidence {
    /// The records.
    pub survey: Survey,
    /// The partition count of each topic that could be described; 0 if it does not exist.
    pub partitions: BTreeMap<String, usize>,
    /// The topics that are compacted.
    pub compacted: BTreeSet<String>,
    /// The topics that have `elastic.mode=off` of their own.
    pub off: BTreeSet<String>,
}

/// What one ordering key has in the sample of a topic.
#[derive(Clone, Debug, Serialize)]
pub struct KeyFigures {
    /// Name of the topic.
    pub topic: String,
    /// The ordering key.
    pub order_by: String,
    sampled_records: usize,
    missing_records: usize,
    distinct_values: usize,
    values_in_several_partitions: usize,
    hottest_fraction: f64,
    /// The record keys whose records differ in it, and so lose their order under it.
    separated_keys: usize,
    /// The speed-up over no split with today's members; `None` if there are none.
    gain: Option<f64>,
    /// The speed-up with enough members.
    gain_max: f64,
}

impl KeyFigures {
    fn new(sample: &TopicSample, key: &OrderingKey, spread: &Spread, members: u64) -> Self {
        Self {
            topic: sample.topic.clone(),
            order_by: key.to_string(),
            sampled_records: spread.present + spread.missing,
            missing_records: spread.missing,
            distinct_values: spread.values,
            values_in_several_partitions: spread.scattered,
            hottest_fraction: spread.hottest,
            separated_keys: sample.separated(&sample.hashes(&[Source::Key]), &sample.hashes(key.sources())),
            gain: (members > 0).then(|| spread.gain(Some(members))),
            gain_max: spread.gain(None),
        }
    }

    /// Returns the figures in words.
    pub fn text(&self) -> String {
        let mut text = format!(
            "{} distinct in {} records",
            grouped(self.distinct_values),
            grouped(self.sampled_records)
        );
        if self.missing_records > 0 {
            text += &format!(", missing in {}", grouped(self.missing_records));
        }
        if self.hottest_fraction >= 0.01 {
            text += &format!(
                ", the hottest has {:.0} % of its partition",
                self.hottest_fraction * 100.0
            );
        }
        if self.separated_keys > 0 {
            text += &format!(
                ", gives up the order of {}",
                plural(self.separated_keys, "record key")
            );
        }
        let today = self
            .gain
            .map(|gain| format!("{gain:.1} x with today's members, "));
        format!(
            "{text}; gain up to {}{:.1} x with enough members",
            today.unwrap_or_default(),
            self.gain_max
        )
    }
}

/// What the records of a group's topics show. Sentences have no full stop.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RecordReport {
    /// What speaks against a split.
    pub signs: Signs,
    /// The ordering keys that were named or are stored.
    pub ordering_keys: Vec<KeyFigures>,
    /// Other fields that could be ordering keys, the best of each topic first.
    pub proposals: Vec<KeyFigures>,
    /// Why records were not read.
    pub records_unchecked: Vec<String>,
    /// Those of the reasons that `group enable --strict` fails for: records that may exist, and were not read.
    #[serde(skip)]
    pub unread: Vec<String>,
    /// What the sample shows about the ordering key of each topic that has one, and has records.
    #[serde(skip)]
    pub trials: BTreeMap<String, TopicTrial>,
}

impl RecordReport {
    /// Stands before the proposals.
    pub const PROPOSING: &str = "repeat and stay within one partition. Only the application's code shows whether one is the order that it needs";

    /// Returns the reasons for which only `group enable --strict` fails: records that were not read, and an ordering key
    /// that could be tried on only a part of the sample.
    pub fn strict_reasons(&self, accepted: &BTreeSet<SignKind>) -> Vec<String> {
        let mut reasons = self.unread.clone();
        for (topic, trial) in &self.trials {
            if trial.missing > 0 && trial.present > 0 && !accepted.contains(&SignKind::MissingKeys) {
                reasons.push(format!(
                    "the ordering key {} is missing in {} of {topic}, at each of which slices would merge",
                    trial.key,
                    plural(trial.missing, "sampled record")
                ));
            }
        }
        reasons
    }
}

impl Evidence {
    /// Returns what the cluster says of each of these topics.
    pub fn facts_of<'a>(&self, topics: &'a BTreeSet<String>) -> BTreeMap<&'a str, TopicFacts> {
        let facts = |topic: &String| TopicFacts {
            partitions: self.partitions.get(topic).copied().unwrap_or(0),
            is_compacted: self.compacted.contains(topic),
            is_off: self.off.contains(topic),
        };
        topics
            .iter()
            .map(|topic| (topic.as_str(), facts(topic)))
            .collect()
    }

    /// Reports on those of a group's topics that were sampled.
    pub fn report(&self, topics: &BTreeSet<String>, order_by: &OrderBy, members: u64) -> RecordReport {
        let mut report = RecordReport::default();
        let samples = self.survey.topics.iter();
        for (topic, sample) in samples.filter(|(topic, _)| topics.contains(*topic)) {
            let unchecked = match (sample.records.is_empty(), &sample.error) {
                (true, None) => Some(format!("no record of {topic} was read: it has none")),
                (true, Some(why)) => Some(format!("no record of {topic} was read: {why}")),
                (false, Some(why)) => Some(format!("a part of {topic} was not read: {why}")),
                (false, None) => None,
            };
            if sample.error.is_some() && self.partitions.get(topic) != Some(&0) {
                report.unread.extend(unchecked.clone());
            }
            report.records_unchecked.extend(unchecked);
            if sample.records.is_empty() {
                continue;
            }
            let is_compacted = self.compacted.contains(topic);
            let key = order_by.of_topic(topic);
            let spread = sample.spread(key.map_or(&[Source::Key], OrderingKey::sources));
            let mut signs = Vec::new();
            for found in sample.signs(key, is_compacted) {
                match found.kind.accepted_as() {
                    Some(kind) => signs.push(Sign {
                        kind,
                        text: found.text,
                    }),
                    None => report.signs.remarks.push(found.text),
                }
            }
            report.signs.lasting.extend_from_slice(&signs);
            if let Some(key) = key {
                let trial = TopicTrial {
                    key: key.clone(),
                    present: spread.present,
                    missing: spread.missing,
                    signs,
                    messages: sample.messages(key),
                };
                report.trials.insert(topic.clone(), trial);
            }
            report
                .ordering_keys
                .extend(key.map(|key| KeyFigures::new(sample, key, &spread, members)));
            let proposals = sample.proposals(&spread, is_compacted);
            let is_set = |source: &Source| key.is_some_and(|key| key.sources().contains(source));
            let others = proposals
                .iter()
                .filter(|(other, _)| !other.sources().iter().all(is_set));
            report
                .proposals
                .extend(others.map(|(other, spread)| KeyFigures::new(sample, other, spread, members)));
        }
        report.signs.remarks.extend(self.single_partition_sign(topics));
        report
    }

    fn single_partition_sign(&self, topics: &BTreeSet<String>) -> Option<String> {
        let mut single = topics
            .iter()
            .filter(|topic| self.partitions.get(*topic) == Some(&1));
        let first = single.next()?;
        let subject = match single.count() {
            0 => format!("topic {first} has"),
            more => format!("{first} and {} have", plural(more, "more topic")),
        };
        Some(format!(
            "{subject} one partition, which may be deliberate: a split ends the order of the whole topic, so a row can \
             come before one that it refers to, unless --order-by names what the two share"
        ))
    }
}
