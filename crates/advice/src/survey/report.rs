//! The signs and proposals for one group, which the CLI and the console both show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_core::elastic::Sign;
use anabranch_ordering::{OrderBy, OrderingKey, Source};
use serde::Serialize;

use super::signs::{grouped, plural};
use super::{RecordSignKind, Spread, Survey};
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
    /// The speed-up over no split with today's members; `None` if there are none.
    gain: Option<f64>,
    /// The speed-up with enough members.
    gain_max: f64,
}

impl KeyFigures {
    fn new(topic: &str, key: &OrderingKey, spread: &Spread, members: u64) -> Self {
        Self {
            topic: topic.to_owned(),
            order_by: key.to_string(),
            sampled_records: spread.present + spread.missing,
            missing_records: spread.missing,
            distinct_values: spread.values,
            values_in_several_partitions: spread.scattered,
            hottest_fraction: spread.hottest,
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
    /// Those of the signs that are about a topic in which no record has the ordering key.
    #[serde(skip)]
    absent_keys: Vec<Sign>,
}

impl RecordReport {
    /// Stands before the proposals.
    pub const PROPOSING: &str = "repeat and stay within one partition. Only the application's code shows whether one is the order that it needs";

    /// Makes it a mere remark that no record of a topic has its ordering key, since later records will.
    pub fn allow_absent_keys(&mut self) {
        let absent = std::mem::take(&mut self.absent_keys);
        self.signs.lasting.retain(|sign| !absent.contains(sign));
        self.signs
            .remarks
            .extend(absent.into_iter().map(|sign| sign.text));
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
            for found in sample.signs(key, is_compacted) {
                let sign = Sign {
                    kind: found.kind.accepted_as(),
                    text: found.text,
                };
                if found.kind == RecordSignKind::Missing && spread.present == 0 {
                    report.absent_keys.push(sign.clone());
                }
                report.signs.lasting.push(sign);
            }
            report
                .ordering_keys
                .extend(key.map(|key| KeyFigures::new(topic, key, &spread, members)));
            let proposals = sample.proposals(&spread, is_compacted);
            let is_set = |source: &Source| key.is_some_and(|key| key.sources().contains(source));
            let others = proposals
                .iter()
                .filter(|(other, _)| !other.sources().iter().all(is_set));
            report
                .proposals
                .extend(others.map(|(other, spread)| KeyFigures::new(topic, other, spread, members)));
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
