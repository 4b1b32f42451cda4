//! The signs and proposals for one group. They name headers and fields, and never show a value.

use std::collections::BTreeSet;

use anabranch_advice::survey::{KeySchemas, Spread, TopicSample};
use anabranch_ordering::{OrderBy, OrderingKey, Source};
use serde::Serialize;

use super::Evidence;
use crate::output::{argument, grouped, plural};

/// So many lines of one list are printed as text.
const PRINTED_MAX: usize = 10;

/// Returns the first lines of a list, and one that counts the others.
pub(crate) fn shortened(mut all: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = Vec::from_iter(all.by_ref().take(PRINTED_MAX));
    if let more @ 1.. = all.count() {
        lines.push(format!("and {more} more; --format json has all"));
    }
    lines
}

/// What one ordering key has in the sample of a topic.
#[derive(Debug, Serialize)]
pub(crate) struct KeyFigures {
    topic: String,
    order_by: String,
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

    /// Returns the flag that selects it, and its figures.
    pub(crate) fn line(&self) -> String {
        let flag = argument(&format!("{}={}", self.topic, self.order_by));
        let mut text = format!(
            "--order-by {}: {} distinct in {} records",
            flag.trim_start_matches("-- "),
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
#[derive(Debug, Default, Serialize)]
pub(crate) struct RecordReport {
    pub(crate) signs: Vec<String>,
    /// The ordering keys that were named or are stored.
    pub(crate) ordering_keys: Vec<KeyFigures>,
    pub(crate) proposals: Vec<KeyFigures>,
    /// Why records were not read.
    pub(crate) records_unchecked: Vec<String>,
}

impl RecordReport {
    /// Stands before the proposals.
    pub(crate) const PROPOSING: &str = "repeat and stay within one partition. Only the application's code shows whether one is the order that it needs";
}

impl Evidence {
    /// Reports on those of a group's topics that were sampled.
    pub(crate) fn report(&self, topics: &BTreeSet<String>, order_by: &OrderBy, members: u64) -> RecordReport {
        let mut report = RecordReport::default();
        for (topic, sample) in self
            .survey
            .topics
            .iter()
            .filter(|(topic, _)| topics.contains(*topic))
        {
            if sample.records.is_empty() {
                let why = sample.error.as_deref().unwrap_or("it has none");
                report
                    .records_unchecked
                    .push(format!("no record of {topic} was read: {why}"));
                continue;
            }
            let partly = sample
                .error
                .iter()
                .map(|why| format!("a part of {topic} was not read: {why}"));
            report.records_unchecked.extend(partly);
            let is_compacted = self.compacted.contains(topic);
            let key = order_by.of_topic(topic);
            let spread = sample.spread(key.map_or(&[Source::Key], OrderingKey::sources));
            match key {
                Some(key) => {
                    report.signs.extend(ordering_signs(topic, key, sample, &spread));
                    report
                        .ordering_keys
                        .push(KeyFigures::new(topic, key, &spread, members));
                }
                None => report.signs.extend(key_signs(topic, sample, &spread)),
            }
            // Compaction leaves one record of each key.
            if spread.never_repeats() && !is_compacted {
                let what = key.map_or("key".to_owned(), |key| format!("value of the ordering key {key}"));
                report.signs.push(format!(
                    "no {what} repeats in {} sampled records of {topic}. If each event has its own, a split lets the \
                     events of one entity overtake each other; name the entity's id with --order-by",
                    grouped(spread.present)
                ));
            }
            let proposals = sample.proposals(&spread, is_compacted);
            let others = proposals.iter().filter(|(other, _)| Some(other) != key);
            report
                .proposals
                .extend(others.map(|(other, spread)| KeyFigures::new(topic, other, spread, members)));
        }
        report.signs.extend(self.single_partition_sign(topics));
        report
    }

    fn single_partition_sign(&self, topics: &BTreeSet<String>) -> Option<String> {
        let mut single = topics
            .iter()
            .filter(|topic| self.partitions.get(*topic) == Some(&1));
        let first = single.next()?;
        let subject = match single.count() as u64 {
            0 => format!("topic {first} has"),
            more => format!("{first} and {} have", plural(more, "more topic")),
        };
        Some(format!(
            "{subject} one partition, which may be deliberate: a split ends the order of the whole topic, so a row can \
             come before one that it refers to, unless --order-by names what the two share"
        ))
    }
}

fn key_signs(topic: &str, sample: &TopicSample, spread: &Spread) -> Vec<String> {
    let mut signs = Vec::new();
    if spread.missing > 0 {
        signs.push(format!(
            "{topic} has records without a key ({} of {} sampled). A split keeps no order among those, so an older \
             change can overwrite a newer one; name their entity's id with --order-by",
            grouped(spread.missing),
            grouped(sample.records.len())
        ));
    }
    signs.extend(schema_sign(topic, sample));
    signs
}

fn schema_sign(topic: &str, sample: &TopicSample) -> Option<String> {
    let (count, remedy) = match sample.key_schemas()? {
        KeySchemas::InPrefix(count) => (
            count,
            "--order-by key:payload leaves out the schema's id, which is enough if the fields are encoded alike",
        ),
        KeySchemas::InEnvelope(count) => (count, "--order-by key:/payload/FIELD leaves out the schema"),
        KeySchemas::InHeader(count) => (count, "unless they encode it alike, name its id with --order-by"),
    };
    Some(format!(
        "the keys of {topic} have {count} schemas. A key means its bytes, so one entity can have several, and a split \
         lets their records overtake each other; {remedy}"
    ))
}

fn ordering_signs(topic: &str, key: &OrderingKey, sample: &TopicSample, spread: &Spread) -> Vec<String> {
    let mut signs = Vec::new();
    if spread.missing > 0 {
        signs.push(format!(
            "the ordering key {key} is missing in {} of {} sampled records of {topic} ({}). Those stay with one member, \
             in no order with the others; --order-by takes alternatives after a comma",
            grouped(spread.missing),
            grouped(sample.records.len()),
            super::trial::why_missing(sample, key)
        ));
    }
    if spread.scattered > 0 {
        signs.push(format!(
            "the ordering key {key} has {} in several partitions of {topic}. --order-by keeps order only within a \
             partition, as Kafka does",
            plural(spread.scattered as u64, "value")
        ));
    }
    if key.sources().contains(&Source::Key) {
        signs.extend(schema_sign(topic, sample));
    }
    signs
}
