//! Which commits of a held group are acknowledged only when Kafka has them.
//!
//! A group whose lock is lost goes on from Kafka's offsets. One that lags only repeats records. A missing one, or one that
//! is ahead, would skip some. So a partition's first commit, and each that goes back, waits for the mirror.

use std::collections::BTreeMap;

use anabranch_core::group::{CommitAnswer, InheritedOffsets, TopicRef};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_wire::ErrorCode;

use super::group_lock::Lock;
use super::mirror::Mirror;
use super::mirrored_offsets::offset_for_kafka;
use super::{Host, Shard};
use crate::lock;

type Key = (TopicId, i32);

/// The highest offset that Kafka may have, for each partition in which it is known to have one.
#[derive(Debug, Default)]
pub(super) struct KafkaOffsets(BTreeMap<Key, Offset>);

impl KafkaOffsets {
    /// Notes that Kafka has stored an offset.
    pub(super) fn stored(&mut self, key: Key, offset: Offset) {
        self.0.insert(key, offset);
    }

    /// Notes that Kafka may get an offset in place of the one that it has. A negative one stands for none.
    pub(super) fn sent(&mut self, key: Key, offset: Offset) {
        if let Some(had) = self.0.remove(&key).filter(|had| *had >= 0 && offset >= 0) {
            self.0.insert(key, offset.max(had));
        }
    }

    /// Notes that Kafka may delete the offsets of a topic.
    pub(super) fn unsubscribed(&mut self, topic: TopicId) {
        self.0.retain(|(id, _), _| *id != topic);
    }

    /// Returns whether a group that stands at an offset would miss no record from Kafka's on.
    fn covers(&self, key: Key, offset: Offset) -> bool {
        let covers = |had: &Offset| *had == offset || (0..offset).contains(had);
        self.0.get(&key).is_some_and(covers)
    }
}

impl<H: Host> Mirror<H> {
    /// Notes the offsets that Kafka has when the group is taken.
    pub(super) fn note_kafka_offsets(&self, offsets: &InheritedOffsets) {
        let mut in_kafka = KafkaOffsets::default();
        self.shard.read(|node| {
            for (name, partitions) in offsets {
                let Some(topic) = node.topic_by_name(name) else {
                    continue;
                };
                for one in partitions.values().filter(|one| one.offset >= 0) {
                    in_kafka.stored((topic.id, one.partition), one.offset);
                }
            }
        });
        *lock(&self.lock.kafka_offsets) = in_kafka;
    }
}

/// Returns whether Kafka's offset covers each partition; `None` for one without a cursor.
fn coverage(shard: &Shard<impl Host>, group: &str, held: &Lock, keys: &[Key]) -> Vec<Option<bool>> {
    let in_kafka = lock(&held.kafka_offsets);
    shard.read(|node| {
        let covers = |key: &Key| Some(in_kafka.covers(*key, offset_for_kafka(shard, node, group, *key)?));
        keys.iter().map(covers).collect()
    })
}

/// Returns what the response to a held group's commit has to wait for, if anything. That yields `false` if Kafka has not
/// stored the offsets in time. The commit is then in doubt, and its client has to repeat it.
pub fn awaited<H: Host>(
    shard: &Shard<H>,
    group: &str,
    answer: &CommitAnswer,
) -> Option<impl Future<Output = bool> + use<H>> {
    let mut keys = Vec::new();
    shard.read(|node| {
        for (topic, partitions) in answer {
            let id = match topic {
                TopicRef::Name(name) => node.topic_by_name(name).map(|topic| topic.id),
                TopicRef::Id(id) => Some(*id),
            };
            let accepted = partitions.iter().filter(|(_, error)| *error == ErrorCode::None);
            keys.extend(accepted.filter_map(|(partition, _)| Some((id?, *partition))));
        }
    });
    let held = shard.locks.of(group);
    let mut covered = coverage(shard, group, &held, &keys).into_iter();
    keys.retain(|_| covered.next() == Some(Some(false)));
    if keys.is_empty() {
        return None;
    }
    let shard = shard.clone();
    let group = group.to_owned();
    Some(async move {
        held.await_mirror(&shard).await;
        let covered = coverage(&shard, &group, &held, &keys);
        covered.into_iter().all(|covered| covered == Some(true))
    })
}

#[cfg(test)]
mod tests {
    use anabranch_wire::prim::Uuid;

    use super::*;

    #[test]
    fn only_an_offset_that_kafka_has_for_certain_and_that_is_not_ahead_covers_a_group() {
        let key = (TopicId(Uuid::default()), 0);
        let after_sending = |before: &KafkaOffsets, offset| {
            let mut after = KafkaOffsets(before.0.clone());
            after.sent(key, offset);
            after
        };
        let mut offsets = after_sending(&KafkaOffsets::default(), 10);
        assert!(!offsets.covers(key, 10), "the first commit is on its way");
        offsets.stored(key, 10);
        assert!(offsets.covers(key, 10) && offsets.covers(key, 20) && !offsets.covers(key, 9));
        assert!(!after_sending(&offsets, 50).covers(key, 20));
        assert!(!after_sending(&offsets, 5).covers(key, 5));
        assert!(!after_sending(&offsets, -1).covers(key, 20));
        offsets.stored(key, -1);
        assert!(offsets.covers(key, -1) && !offsets.covers(key, 20));
    }
}
