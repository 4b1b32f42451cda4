//! The Protobuf messages in which the records of a sample have their ordering key.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_ordering::{MessageType, OrderingKey, Source};

use super::trial::schema_header;
use super::{SurveyedRecord, TopicSample};

/// The messages of a sample. The first two lists have one for each alternative of the ordering key that has any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SampledMessages {
    /// That of the oldest record.
    pub oldest: Vec<MessageType>,
    /// That of the oldest record that the group has yet to process, or else that of the newest record.
    pub next: Vec<MessageType>,
    /// Each message once.
    pub all: Vec<MessageType>,
}

/// A record with its message.
type Named<'a> = (&'a SurveyedRecord, MessageType);

/// Returns the message that a record names, if a Protobuf field gives it its ordering key.
fn message_of(record: &SurveyedRecord, key: &OrderingKey) -> Option<MessageType> {
    let mut sources = key.sources().iter().enumerate();
    let (alternative, source) = sources.find(|(_, source)| record.extract(source).is_ok())?;
    let Source::Protobuf(part, _) = source else {
        return None;
    };
    MessageType::named_in(
        alternative,
        record.header(schema_header(*part)),
        record.part(*part),
    )
}

/// Returns the first of these records in each partition. Only among partitions does the producers' time decide.
fn first_of_partitions<'a>(
    records: impl Iterator<Item = &'a Named<'a>>,
) -> impl Iterator<Item = &'a Named<'a>> {
    let mut firsts = BTreeMap::new();
    for named in records {
        firsts.entry(named.0.partition).or_insert(named);
    }
    firsts.into_values()
}

impl TopicSample {
    pub(super) fn messages(&self, key: &OrderingKey) -> SampledMessages {
        let mut found = SampledMessages::default();
        let mut by_alternative: BTreeMap<usize, Vec<Named<'_>>> = BTreeMap::new();
        for record in self.records.iter().filter(|_| key.reads_protobuf()) {
            if let Some(message) = message_of(record, key) {
                let records = by_alternative.entry(message.alternative()).or_default();
                records.push((record, message));
            }
        }
        let time = |(record, _): &&Named<'_>| record.timestamp_ms;
        let message = |(_, message): &Named<'_>| message.clone();
        let is_unprocessed =
            |(record, _): &&Named<'_>| self.positions.get(&record.partition) <= Some(&record.offset);
        for records in by_alternative.values_mut() {
            records.sort_by_key(|(record, _)| record.offset);
            let oldest = first_of_partitions(records.iter()).min_by_key(time);
            let unprocessed = first_of_partitions(records.iter().filter(is_unprocessed)).min_by_key(time);
            let newest = first_of_partitions(records.iter().rev()).max_by_key(time);
            found.oldest.extend(oldest.map(message));
            found.next.extend(unprocessed.or(newest).map(message));
            found.all.extend(BTreeSet::from_iter(records.iter().map(message)));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_message_follows_the_group_and_the_oldest_does_not() {
        let record = |offset: u8| SurveyedRecord {
            offset: offset.into(),
            value: Some(vec![0, 0, 0, 0, 1 + offset / 10, 0, 8, 1]),
            ..SurveyedRecord::default()
        };
        let message = |schema| MessageType::new(1, &[0, 0, 0, 0, schema, 0]);
        for (position, next) in [(9, 1), (10, 2), (30, 3)] {
            let sample = TopicSample {
                records: (0..30).rev().map(record).collect(),
                positions: [(0, position)].into(),
                ..TopicSample::default()
            };
            let expected = SampledMessages {
                oldest: vec![message(1)],
                next: vec![message(next)],
                all: [1, 2, 3].map(message).into(),
            };
            assert_eq!(sample.messages(&"header:id,value:#1".parse().unwrap()), expected);
        }
    }
}
