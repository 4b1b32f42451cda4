//! The signs in the sample of one topic. They name headers and fields, and never show a value.

use std::collections::BTreeMap;

use anabranch_core::elastic::SignKind;
use anabranch_ordering::{OrderingKey, Source};

use super::rows::{Columns, is_in_row_or_array};
use super::{KeySchemas, Spread, TopicSample};

const REPLICA_IDENTITY: &str =
    "PostgreSQL's deletes have the columns beside the primary key only with REPLICA IDENTITY FULL";

/// Something in the records that speaks against a split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSign {
    /// What the records show.
    pub kind: RecordSignKind,
    /// Sentences without the last full stop.
    pub text: String,
}

/// What a [`RecordSign`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordSignKind {
    /// Records have no key, and the topic has no ordering key.
    NoKey,
    /// Records lack the ordering key.
    Missing,
    /// Nearly every value is in one record only.
    NoRepeats,
    /// The bytes of a key depend on its schema.
    Schemas,
    /// A value of the ordering key is in several partitions, and does not follow from the record's key.
    Scattered,
    /// The records of one record key or row differ in the ordering key.
    Separated,
    /// The ordering key differs before and after a change.
    Changed,
    /// A record has rows that differ in the ordering key.
    SeveralRows,
}

impl RecordSignKind {
    /// Returns the kind by which an operator accepts it; `None` if it is only a remark, since slices merge at such records.
    pub(super) fn accepted_as(self) -> Option<SignKind> {
        match self {
            Self::NoKey | Self::Missing => None,
            Self::NoRepeats => Some(SignKind::UniqueKeys),
            Self::Schemas => Some(SignKind::KeySchemas),
            Self::Scattered | Self::Separated | Self::Changed | Self::SeveralRows => {
                Some(SignKind::OrderingKey)
            }
        }
    }
}

pub(super) fn grouped(number: usize) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

pub(super) fn plural(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

impl TopicSample {
    /// Returns the signs against a split by an ordering key, or else by the records' keys.
    pub fn signs(&self, key: Option<&OrderingKey>, is_compacted: bool) -> Vec<RecordSign> {
        let sources = key.map_or(&[Source::Key][..], OrderingKey::sources);
        let values = self.hashes(sources);
        let spread = self.spread_of(&values);
        let mut found = match key {
            Some(key) => self.ordering_signs(key, &values, &spread),
            None => vec![(RecordSignKind::NoKey, self.keyless_sign(&spread))],
        };
        found.push((RecordSignKind::Schemas, self.schema_sign(sources)));
        // Compaction leaves one record of each key.
        let never_repeats = spread.never_repeats() && !is_compacted;
        found.push((
            RecordSignKind::NoRepeats,
            never_repeats.then(|| self.unique_sign(key, &spread)),
        ));
        let signs = found
            .into_iter()
            .filter_map(|(kind, text)| Some(RecordSign { kind, text: text? }));
        signs.collect()
    }

    /// Returns "N of M sampled records of TOPIC".
    fn part_of_sample(&self, records: usize) -> String {
        format!(
            "{} of {} sampled records of {}",
            grouped(records),
            grouped(self.records.len()),
            self.topic
        )
    }

    fn keyless_sign(&self, spread: &Spread) -> Option<String> {
        (spread.missing > 0).then(|| {
            format!(
                "{} has records without a key ({} of {} sampled). By default slices merge at each to keep its \
                 order, so a topic with many is not split; if they have an entity's id, name that with --order-by",
                self.topic,
                grouped(spread.missing),
                grouped(self.records.len())
            )
        })
    }

    fn unique_sign(&self, key: Option<&OrderingKey>, spread: &Spread) -> String {
        let what = key.map_or("key".to_owned(), |key| format!("value of the ordering key {key}"));
        format!(
            "{}no {what} repeats in {} sampled records of {}. If each event has its own, a split lets the events of \
             one entity overtake each other; name the entity's id with --order-by",
            if spread.repeated > 0 { "nearly " } else { "" },
            grouped(spread.present),
            self.topic
        )
    }

    fn schema_sign(&self, sources: &[Source]) -> Option<String> {
        let topic = &self.topic;
        let is_whole_key = sources.contains(&Source::Key);
        if !is_whole_key && !sources.contains(&Source::KeyPayload) {
            return None;
        }
        if self.has_mixed_protobuf_keys() {
            return Some(format!(
                "the Protobuf keys of {topic} come both with a schema registry's prefix and without it, and even \
                 key:payload keeps the prefix's message indexes. So an entity can have two keys, and a split lets their \
                 records overtake each other; name its id by the field's number, as in --order-by 'key:#1'"
            ));
        }
        let prefixes = self.prefixes();
        if let Some(length) = prefixes.as_ref().and_then(|prefixes| prefixes.too_long)
            && !is_whole_key
        {
            return Some(format!(
                "the keys of {topic} name their schema in a prefix of {length} bytes, and key:payload leaves out only \
                 one of 5. So an entity gets another key with each schema, and a split lets their records overtake each \
                 other; name its id in a header or field with --order-by"
            ));
        }
        let (count, remedy) = match self.key_schemas()? {
            KeySchemas::InEnvelope(count) => (count, "--order-by key:/payload/FIELD leaves out the schema"),
            _ if !is_whole_key => return None,
            KeySchemas::InPrefix(count) if prefixes.is_some_and(|prefixes| prefixes.are_joined) => (
                count,
                "--order-by key:payload leaves out the schema's id, which is enough if the fields are encoded alike",
            ),
            KeySchemas::InPrefix(count) => (count, "name its id in a header or field with --order-by"),
            KeySchemas::InHeader(count) => {
                (count, "unless they encode it alike, name its id with --order-by")
            }
        };
        Some(format!(
            "the keys of {topic} have {count} schemas. A key means its bytes, so one entity can have several, and a split \
             lets their records overtake each other; {remedy}"
        ))
    }

    fn ordering_signs(
        &self,
        key: &OrderingKey,
        values: &[Option<u64>],
        spread: &Spread,
    ) -> Vec<(RecordSignKind, Option<String>)> {
        let row_id = self.row_id();
        let row_sources = row_id.iter().flat_map(OrderingKey::sources);
        let mut nested = key.sources().to_vec();
        nested.retain(is_in_row_or_array);
        let columns = Columns::read(self, nested.iter().chain(row_sources));
        let missing = (spread.missing > 0).then(|| {
            format!(
                "the ordering key {key} is missing in {} ({}). By default slices merge at each to keep its order, so a \
                 topic with many is not split; --order-by takes alternatives after a comma",
                self.part_of_sample(spread.missing),
                self.why_missing(key)
            )
        });
        let scattered = (spread.scattered > 0 && !self.follows_from_keys(values)).then(|| {
            format!(
                "the ordering key {key} has {} in several partitions of {}. --order-by keeps order only within a \
                 partition, as Kafka does",
                plural(spread.scattered, "value"),
                self.topic
            )
        });
        let changes = columns.changed_records(&nested);
        let changed = (changes > 0).then(|| {
            format!(
                "the ordering key {key} differs before and after the change in {}. A split lets the changes of such a \
                 row overtake each other; order by a column that never changes",
                self.part_of_sample(changes)
            )
        });
        let lists = columns.records_with_several_rows(&nested);
        let several_rows = (lists > 0).then(|| {
            format!(
                "{} have several rows that differ in the ordering key {key}. It takes one row of each record, so a \
                 split lets the changes of the other rows overtake each other; have the producer write one record \
                 for each row",
                self.part_of_sample(lists)
            )
        });
        let separated = self
            .separation_sign(key, "record key", &self.hashes(&[Source::Key]), values)
            .or_else(|| {
                let rows = columns.hashes(row_id.as_ref()?.sources());
                self.separation_sign(key, "row", &rows, values)
            })
            .or_else(|| {
                // The sample of a long backlog may have no other record of a deleted row. One row may be number 0.
                let deletes = columns.blank_deletes(&nested);
                (deletes > 1).then(|| {
                    format!(
                        "{} are deletes in which the ordering key {key} is 0 or empty, so a split lets them overtake \
                         the changes of their rows. {REPLICA_IDENTITY}",
                        self.part_of_sample(deletes)
                    )
                })
            });
        vec![
            (RecordSignKind::Missing, missing),
            (RecordSignKind::Scattered, scattered),
            (RecordSignKind::Changed, changed),
            (RecordSignKind::SeveralRows, several_rows),
            (RecordSignKind::Separated, separated),
        ]
    }

    /// Returns whether each record with a value has a key, and each key has one value in its partition. Such an ordering
    /// key keeps every order that the keys keep, as a tenant's name does for the keys of that tenant.
    fn follows_from_keys(&self, values: &[Option<u64>]) -> bool {
        let mut value_of = BTreeMap::new();
        self.records
            .iter()
            .zip(values)
            .all(|(record, value)| match (&record.key, value) {
                (_, None) => true,
                (None, Some(_)) => false,
                (Some(key), Some(value)) => {
                    *value_of.entry((record.partition, key)).or_insert(value) == value
                }
            })
    }

    /// Words the sign for entities, each of which is a `noun`, whose records differ in the ordering key.
    fn separation_sign(
        &self,
        key: &OrderingKey,
        noun: &str,
        entities: &[Option<u64>],
        values: &[Option<u64>],
    ) -> Option<String> {
        let count = self.separated(entities, values);
        (count > 0).then(|| {
            format!(
                "the ordering key {key} separates the records of {} in the sample of {}, so a split lets them overtake \
                 each other. Accepting this gives up the order of each {noun}, and only that of the ordering key holds. \
                 To keep both, order by something that all records of a {noun} share. {REPLICA_IDENTITY}",
                plural(count, noun),
                self.topic
            )
        })
    }
}
