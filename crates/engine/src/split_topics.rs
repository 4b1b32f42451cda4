//! The topics of which each group has been delivered slices, and how many of those records lacked their ordering key.
//! They are counted only if they lose their order, because the operator has accepted that.
//!
//! Such records have a slot to themselves, and a response lists the slots of its records anyway. So nothing is parsed
//! again, and only the responses of the one slice with that slot are looked through. The counts are volatile. Beside the
//! boundary of a deferral the slot has other records too, and none are counted.
//!
//! A Protobuf field is found by its number, which another message may use otherwise. Only the server can judge that, so it
//! takes the offsets that were delivered under such a key, and adds what it finds.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_core::cursor::Record;
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::ordering::{KeyCheck, OrderingKey, Source, slot_of};
use anabranch_core::sieve::Sieve;

/// The records of a split topic that were delivered without their ordering key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingKeys {
    /// How many, under any ordering key. One that is delivered again counts once.
    pub total: u64,
    /// The ordering key that the latest lacked.
    pub key: OrderingKey,
    /// How many lacked that one.
    pub records: u64,
    /// The partition and the log offset of the latest.
    pub latest: (i32, Offset),
}

/// The offsets between which slices of a partition have been delivered, under an ordering key with a Protobuf field.
#[derive(Clone, Debug)]
pub struct ProtobufDelivery {
    /// The ordering key.
    pub key: OrderingKey,
    /// The log offsets.
    pub offsets: Range<Offset>,
}

#[derive(Debug, Default)]
struct SplitTopic {
    /// By partition, since they were last taken.
    protobuf: BTreeMap<i32, ProtobufDelivery>,
    missing: Option<MissingKeys>,
    /// By partition: the offset of the last record that was counted.
    counted: BTreeMap<i32, Offset>,
}

/// The topics of which groups have been delivered slices since the engine started.
#[derive(Debug, Default)]
pub struct SplitTopics(BTreeMap<String, BTreeMap<TopicId, SplitTopic>>);

impl SplitTopics {
    /// Notes the records of a response, which ascend and belong to the slice of `sieve`.
    pub(crate) fn delivered(&mut self, group: &str, key: (TopicId, i32), sieve: &Sieve, records: &[Record]) {
        let topics = match self.0.get_mut(group) {
            Some(topics) => topics,
            None => self.0.entry(group.to_owned()).or_default(),
        };
        let topic = topics.entry(key.0).or_default();
        if *sieve.check() != KeyCheck::Off {
            return;
        }
        let slot = slot_of(None);
        if let Some(ordering_key) = sieve.scheme().ordering_key()
            && sieve.scheme().deferral().is_none()
            && records.last().is_some_and(|last| sieve.keeps(slot, last.offset))
        {
            let lacking = records.iter().filter(|record| record.slot == slot);
            topic.count(ordering_key, key.1, lacking.map(|record| record.offset));
        }
        if let Some(ordering_key) = sieve.scheme().ordering_key()
            && let Some((first, last)) = records.first().zip(records.last())
        {
            topic.note_protobuf(ordering_key, key.1, first.offset..last.offset + 1);
        }
    }

    pub(crate) fn take_protobuf(&mut self) -> Vec<(String, (TopicId, i32), ProtobufDelivery)> {
        let mut taken = Vec::new();
        for (group, topics) in &mut self.0 {
            for (id, topic) in topics {
                for (partition, delivery) in std::mem::take(&mut topic.protobuf) {
                    taken.push((group.clone(), (*id, partition), delivery));
                }
            }
        }
        taken
    }

    /// Adds records that have a value for their ordering key, but in a field that means something else.
    pub(crate) fn add_missing(
        &mut self,
        group: &str,
        key: (TopicId, i32),
        by: &OrderingKey,
        offsets: &[Offset],
    ) {
        let topic = self.0.get_mut(group).and_then(|topics| topics.get_mut(&key.0));
        if let Some((topic, last)) = topic.zip(offsets.last()) {
            topic.add(by, offsets.len() as u64, (key.1, *last));
        }
    }

    /// Iterates over the groups and topics, each with the records that lacked their ordering key, if any did.
    pub fn iter(&self) -> impl Iterator<Item = (&str, TopicId, Option<&MissingKeys>)> {
        self.0.iter().flat_map(|(group, topics)| {
            topics
                .iter()
                .map(|(id, topic)| (group.as_str(), *id, topic.missing.as_ref()))
        })
    }

    /// Returns the records of a group's topic that lacked their ordering key; `None` if none did.
    pub fn missing(&self, group: &str, topic: TopicId) -> Option<&MissingKeys> {
        self.0.get(group)?.get(&topic)?.missing.as_ref()
    }

    /// Returns whether a group has been delivered slices of a topic.
    pub fn contains(&self, group: &str, topic: TopicId) -> bool {
        self.0
            .get(group)
            .is_some_and(|topics| topics.contains_key(&topic))
    }

    /// Forgets the pairs of a group and a topic that do not exist.
    pub(crate) fn retain(&mut self, exists: impl Fn(&str, TopicId) -> bool) {
        self.0.retain(|group, topics| {
            topics.retain(|topic, _| exists(group, *topic));
            !topics.is_empty()
        });
    }
}

impl SplitTopic {
    fn count(&mut self, key: &OrderingKey, partition: i32, offsets: impl Iterator<Item = Offset>) {
        let counted = self.counted.get(&partition).copied();
        let new = offsets.filter(|offset| Some(*offset) > counted);
        let (records, Some(last)) = new.fold((0, None), |(count, _), offset| (count + 1, Some(offset)))
        else {
            return;
        };
        self.counted.insert(partition, last);
        self.add(key, records, (partition, last));
    }

    fn note_protobuf(&mut self, key: &OrderingKey, partition: i32, mut offsets: Range<Offset>) {
        if !key
            .sources()
            .iter()
            .any(|source| matches!(source, Source::Protobuf(..)))
        {
            return;
        }
        if let Some(before) = self.protobuf.get(&partition).filter(|before| before.key == *key) {
            offsets = offsets.start.min(before.offsets.start)..offsets.end.max(before.offsets.end);
        }
        let key = key.clone();
        self.protobuf.insert(partition, ProtobufDelivery { key, offsets });
    }

    fn add(&mut self, key: &OrderingKey, records: u64, latest: (i32, Offset)) {
        let before = self.missing.take();
        self.missing = Some(MissingKeys {
            total: records + before.as_ref().map_or(0, |before| before.total),
            records: records
                + before
                    .filter(|before| before.key == *key)
                    .map_or(0, |before| before.records),
            key: key.clone(),
            latest,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_counts_once_and_the_total_outlasts_a_change_of_the_ordering_key() {
        let [first, second] = ["value:/id", "header:id"].map(|text| text.parse::<OrderingKey>().unwrap());
        let mut topic = SplitTopic::default();
        topic.count(&first, 0, [].into_iter());
        assert_eq!(topic.missing, None);
        topic.count(&first, 0, [0, 5].into_iter());
        topic.count(&first, 0, [0, 5, 9].into_iter());
        topic.count(&first, 1, [5].into_iter());
        assert_eq!(topic.missing.as_ref().unwrap().records, 4);
        topic.count(&second, 0, [12].into_iter());
        let expected = MissingKeys {
            total: 5,
            key: second,
            records: 1,
            latest: (0, 12),
        };
        assert_eq!(topic.missing, Some(expected));
    }
}
