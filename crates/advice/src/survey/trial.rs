//! Tries ordering keys on the sample, and words why the records have none of them.

use std::collections::BTreeMap;

use anabranch_ordering::{Missing, OrderBy, OrderingKey, Part, Source, without_prefix};

use super::signs::grouped;
use super::{Evidence, SurveyedRecord, TopicSample};
use crate::KEY_SCHEMA_HEADER;

/// So many of the fields that were found instead are named.
const NAMED_MAX: usize = 12;

/// The record header that may name a value's schema.
const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";

/// Returns the name of the record header that may name the schema of a key or value.
pub(super) fn schema_header(part: Part) -> &'static str {
    match part {
        Part::Key => KEY_SCHEMA_HEADER,
        Part::Value => VALUE_SCHEMA_HEADER,
    }
}

/// What helps if the entity's id is only in an Avro value.
pub const AVRO_REMEDY: &str = "make the field the record's key, in Kafka Connect with the transformation ValueToKey, or have \
    the producer copy it into a header, and use --order-by header:NAME. Let the group consume the older records first";

/// An ordering key that no sampled record has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedTrial {
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub hint: String,
    /// Whether the topic that it names does not exist.
    pub is_topic_missing: bool,
}

impl Evidence {
    /// Tries a setting on the sample.
    ///
    /// # Errors
    /// An entry names a topic that does not exist, or a topic has records and none has its ordering key.
    pub fn try_out(&self, order_by: &OrderBy) -> Result<(), FailedTrial> {
        let mut named = order_by.entries().filter_map(|(topic, _)| topic);
        if let Some(topic) = named.find(|topic| self.partitions.get(*topic) == Some(&0)) {
            return Err(FailedTrial {
                message: format!("--order-by: there is no topic \"{topic}\""),
                hint: "`anabranch topic list` shows all topics".to_owned(),
                is_topic_missing: true,
            });
        }
        for (topic, sample) in &self.survey.topics {
            if let Some(key) = order_by.of_topic(topic)
                && !sample.records.is_empty()
                && sample.records.iter().all(|record| lacks(record, key))
            {
                return Err(sample.absent(key));
            }
        }
        Ok(())
    }
}

fn lacks(record: &SurveyedRecord, key: &OrderingKey) -> bool {
    key.sources().iter().all(|source| record.extract(source).is_err())
}

/// Returns whether a source reads bytes that name a schema, and cannot parse them.
fn is_binary(record: &SurveyedRecord, source: &Source) -> bool {
    let (Source::Json(part, _) | Source::Protobuf(part, _)) = source else {
        return false;
    };
    let has_prefix = record
        .part(*part)
        .is_some_and(|bytes| without_prefix(bytes).len() < bytes.len());
    (has_prefix || record.header(schema_header(*part)).is_some())
        && record.extract(source).err() == Some(Missing::Malformed)
}

impl TopicSample {
    /// Returns the most frequent reason why records that lack an ordering key lack its first source.
    pub(super) fn why_missing(&self, key: &OrderingKey) -> String {
        let lacking = self.records.iter().filter(|record| lacks(record, key));
        let mut counts: BTreeMap<Missing, usize> = BTreeMap::new();
        for reason in lacking.filter_map(|record| record.extract(key.sources().first()?).err()) {
            *counts.entry(reason).or_default() += 1;
        }
        let usual = counts.into_iter().max_by_key(|(_, count)| *count);
        usual.map(|(reason, _)| reason.to_string()).unwrap_or_default()
    }

    /// Words the failure for an ordering key that no record has, with the fields that they do have.
    fn absent(&self, key: &OrderingKey) -> FailedTrial {
        let last_name = |text: &str| {
            text.rsplit(['/', ':'])
                .next()
                .unwrap_or_default()
                .to_lowercase()
                .replace(['_', '-'], "")
        };
        let mut fields = Vec::from_iter(self.fields().iter().map(ToString::to_string));
        fields.sort_by_cached_key(|field| last_name(field) != last_name(key.as_str()));
        let found = match fields.len() {
            0 => "no header or JSON field in common".to_owned(),
            1..=NAMED_MAX => fields.join(", "),
            count => format!(
                "{} and {} more",
                fields[..NAMED_MAX].join(", "),
                count - NAMED_MAX
            ),
        };

        let names_schema = |record| key.sources().iter().any(|source| is_binary(record, source));
        let hint = if self.records.iter().any(names_schema) {
            format!(
                "they name a schema. For the names of Protobuf fields, add --schema-registry URL. Fields of Avro records \
                 cannot be used: {AVRO_REMEDY}"
            )
        } else {
            "check the path; TOPIC= before it limits it to one topic".to_owned()
        };
        FailedTrial {
            message: format!(
                "none of {} sampled records of {} has {key}: {}. They have {found}",
                grouped(self.records.len()),
                self.topic,
                self.why_missing(key)
            ),
            hint,
            is_topic_missing: false,
        }
    }
}
