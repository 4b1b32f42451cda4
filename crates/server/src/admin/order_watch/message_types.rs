//! Finds the records of a split topic whose Protobuf message uses the ordering key's field number for something else.
//! This is for groups that accept `missing-keys`: `approvals` is for the others, whose slices stop at such records.
//!
//! The setting has only the numbers, so the first message that is seen under it is taken as the one that they were meant
//! for. Another message is *unrelated* to it:
//!
//! - with a schema registry, if it has another name, and so has its field. A new version keeps one of the two;
//! - without one, if it is in the same schema. In another schema it cannot be told from a new version.
//!
//! The delivered records are read a second time, for a tenth of each second at most. What is not reached by then is left
//! out once all slices have passed it, so the count can be too low.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::{Duration, Instant};

use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::ordering::{self, MessageType, OrderingKey, Source};
use anabranch_registry::{NamedField, Part, Registry};
use anabranch_wire::batch::Record;

use crate::admin::records::LogReader;
use crate::broker::Broker;

/// After so long a round begins no further read.
const ROUND_TIME: Duration = Duration::from_millis(100);

const READ_BYTES: usize = 256 << 10;

/// The most message types that are told apart for one field of a topic. Producers choose them.
const TYPES_MAX: usize = 256;

/// A message that the registry could not name is looked up again after so long.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The split topics that are ordered by a Protobuf field, by group and topic.
#[derive(Default)]
pub(super) struct MessageTypes(BTreeMap<(String, TopicId), OrderedTopic>);

struct OrderedTopic {
    key: OrderingKey,
    /// By the alternative of the ordering key.
    fields: BTreeMap<usize, FieldUses>,
    /// The delivered offsets that are not yet read, by partition. All before them are done with.
    unchecked: BTreeMap<i32, Range<Offset>>,
    read_at: Option<Instant>,
}

/// The messages in which one path of numbers has given a value.
#[derive(Default)]
struct FieldUses {
    /// The first and those related to it, with their names if there is a registry.
    related: Vec<(MessageType, Option<NamedField>)>,
    verdicts: BTreeMap<MessageType, Relation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Related,
    Unrelated,
    /// The registry failed at that time.
    Unknown(Instant),
}

/// Something that was found against the ordering key of a topic.
pub(super) struct Discovery {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) key: OrderingKey,
    /// Sentences without the last full stop.
    pub(super) text: String,
    /// Whether `group explain` says the same from the group's settings.
    pub(super) is_in_settings: bool,
}

/// One read of a partition.
struct Inspection<'a> {
    registry: Option<&'a Registry>,
    topic: &'a str,
    /// The offsets of the records of unrelated messages.
    unrelated: Vec<Offset>,
    texts: Vec<String>,
}

impl MessageTypes {
    /// Reads delivered records, and adds those of unrelated messages to the engine's count. May block.
    pub(super) fn review(&mut self, broker: &Broker, registry: Option<&Registry>) -> Vec<Discovery> {
        self.take_deliveries(broker);
        let began = Instant::now();
        let mut discoveries = Vec::new();
        while began.elapsed() < ROUND_TIME {
            let due = self
                .0
                .iter_mut()
                .filter(|(_, topic)| topic.next_partition().is_some());
            let Some(((group, id), topic)) = due.min_by_key(|(_, topic)| topic.read_at) else {
                break;
            };
            topic.read_at = Some(Instant::now());
            discoveries.extend(topic.read(broker, registry, group, *id).unwrap_or_default());
        }
        discoveries
    }

    fn take_deliveries(&mut self, broker: &Broker) {
        let deliveries = broker.with(|core| {
            self.0
                .retain(|(group, id), _| core.engine.split_topics().contains(group, *id));
            core.engine.take_protobuf_deliveries()
        });
        for (group, (id, partition), delivery) in deliveries {
            let new = || OrderedTopic::new(delivery.key.clone());
            let topic = self.0.entry((group, id)).or_insert_with(new);
            if topic.key != delivery.key {
                *topic = new();
            }
            let unchecked = topic.unchecked.entry(partition).or_default();
            *unchecked = unchecked.start.max(delivery.offsets.start)..unchecked.end.max(delivery.offsets.end);
        }
    }
}

impl OrderedTopic {
    fn new(key: OrderingKey) -> Self {
        Self {
            key,
            fields: BTreeMap::new(),
            unchecked: BTreeMap::new(),
            read_at: None,
        }
    }

    /// Returns the partition with the most unchecked offsets.
    fn next_partition(&self) -> Option<(i32, Range<Offset>)> {
        let due = self.unchecked.iter().filter(|(_, offsets)| !offsets.is_empty());
        let (partition, offsets) = due.max_by_key(|(_, offsets)| offsets.end - offsets.start)?;
        Some((*partition, offsets.clone()))
    }

    /// Checks the next records of one partition. Offsets that cannot be read are left out.
    fn read(
        &mut self,
        broker: &Broker,
        registry: Option<&Registry>,
        group: &str,
        id: TopicId,
    ) -> Option<Vec<Discovery>> {
        let (partition, offsets) = self.next_partition()?;
        self.unchecked.insert(partition, offsets.end..offsets.end);
        let (reader, name) = broker.with(|core| {
            let name = core.node().topic_by_id(id)?.name.clone();
            Some((LogReader::of(core.node(), (id, partition))?, name))
        })?;
        let mut inspection = Inspection {
            registry,
            topic: &name,
            unrelated: Vec::new(),
            texts: Vec::new(),
        };
        let from = offsets.start.max(reader.start);
        let visited = reader.visit(broker, from, READ_BYTES, |visited| {
            if visited.offset >= offsets.end {
                return ControlFlow::Break(());
            }
            if !visited.is_aborted
                && self.relation(&visited.record, &mut inspection) == Some(Relation::Unrelated)
            {
                inspection.unrelated.push(visited.offset);
            }
            ControlFlow::Continue(())
        });
        match visited {
            Ok(ControlFlow::Continue(next)) if from < next && next < offsets.end => {
                self.unchecked.insert(partition, next..offsets.end);
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(group, topic = name, %error, "message types were not checked"),
        }
        broker.with(|core| {
            core.engine
                .add_missing_keys(group, (id, partition), &self.key, &inspection.unrelated);
        });
        let discoveries = inspection.texts.into_iter().map(|text| Discovery {
            group: group.to_owned(),
            topic: name.clone(),
            key: self.key.clone(),
            text,
            is_in_settings: false,
        });
        Some(discoveries.collect())
    }

    /// Returns `None` unless a Protobuf field gives the record its ordering key, and the record names its message.
    fn relation(&mut self, record: &Record<'_>, inspection: &mut Inspection<'_>) -> Option<Relation> {
        let (index, _) = self.key.find(record)?;
        let message = MessageType::new(index, self.key.message_frame(index, record)?);
        let source = self.key.sources().get(index)?;
        let uses = self.fields.entry(index).or_default();
        match uses.verdicts.get(&message) {
            Some(Relation::Unknown(at)) if at.elapsed() >= RETRY_INTERVAL => {}
            Some(relation) => return Some(*relation),
            None if uses.verdicts.len() >= TYPES_MAX => return None,
            None => {}
        }
        let topic = inspection.topic;
        let named = inspection
            .registry
            .map(|registry| named_field(registry, topic, &self.key, &message));
        let relation = match named.transpose() {
            Ok(field) => match uses.add(&message, field) {
                Ok(()) => Relation::Related,
                Err(difference) => {
                    inspection.texts.push(format!(
                        "topic {topic} has a second Protobuf message type for the ordering key {source}: {difference}. Its \
                         records count as lacking the ordering key. Have the producers copy the id into a header, and \
                         order by that"
                    ));
                    Relation::Unrelated
                }
            },
            Err(why) => {
                tracing::warn!(
                    topic,
                    "cannot check what the ordering key {source} means in some records: {why}"
                );
                Relation::Unknown(Instant::now())
            }
        };
        uses.verdicts.insert(message, relation);
        Some(relation)
    }
}

impl FieldUses {
    /// Adds a message that is related to those before it. Otherwise returns a clause on the difference.
    fn add(&mut self, message: &MessageType, field: Option<NamedField>) -> Result<(), String> {
        if let Some(field) = &field {
            let known = self.related.iter().filter_map(|(_, known)| known.as_ref());
            difference(known, field).map_or(Ok(()), Err)?;
        } else if let Some((sibling, _)) = self
            .related
            .iter()
            .find(|(known, _)| known.is_sibling_of(message))
        {
            return Err(format!(
                "{message} may have another field there than {sibling}; with schema.registry.url the broker compares their names"
            ));
        }
        self.related.push((message.clone(), field));
        Ok(())
    }
}

/// Names the field that an ordering key reads in a message. May block.
pub(super) fn named_field(
    registry: &Registry,
    topic: &str,
    key: &OrderingKey,
    message: &MessageType,
) -> Result<NamedField, String> {
    let Some(Source::Protobuf(part, numbers)) = key.sources().get(message.alternative()) else {
        return Err(format!("the ordering key {key} has no such field"));
    };
    let part = match part {
        ordering::Part::Key => Part::Key,
        ordering::Part::Value => Part::Value,
    };
    registry.named_field(topic, part, message.frame(), numbers)
}

/// Returns a clause on how a field differs from the first of the `known` ones, unless it is related to any of them.
pub(super) fn difference<'a>(
    mut known: impl Iterator<Item = &'a NamedField> + Clone,
    field: &NamedField,
) -> Option<String> {
    let first = known.clone().next()?;
    let is_related = |known: &NamedField| {
        known.message == field.message || (field.path.is_some() && known.path == field.path)
    };
    (!known.any(is_related)).then(|| format!("it is {}, but {}", describe(first), describe(field)))
}

fn describe(field: &NamedField) -> String {
    let path = field.path.as_deref().unwrap_or("an undeclared field");
    format!("{path} in {}", field.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(schema: u8, index: u8) -> MessageType {
        MessageType::new(0, &[0, 0, 0, 0, schema, 2, 2 * index])
    }

    #[test]
    fn a_message_is_unrelated_if_both_its_name_and_that_of_its_field_are_new() {
        let mut uses = FieldUses::default();
        for (schema, name, path, is_related) in [
            (1, "Placed", "order_id", true),
            (2, "Placed", "id", true),
            (3, "Shipped", "order_id", true),
            (4, "Paid", "payment_id", false),
            (5, "Paid", "payment_id", false),
        ] {
            let field = NamedField {
                message: name.to_owned(),
                path: Some(path.to_owned()),
            };
            assert_eq!(
                uses.add(&message(schema, 0), Some(field)).is_ok(),
                is_related,
                "{schema}"
            );
        }
    }

    #[test]
    fn without_a_registry_only_another_message_of_the_same_schema_is_unrelated() {
        let mut uses = FieldUses::default();
        for (schema, index, is_related) in [(1, 0, true), (2, 1, true), (1, 1, false)] {
            assert_eq!(uses.add(&message(schema, index), None).is_ok(), is_related);
        }
    }
}
