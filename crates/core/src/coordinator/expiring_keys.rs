//! Gives up the records of suspended keys shortly before retention deletes them, where other keys would be deleted with them.

use std::time::Duration;

use super::Coordinator;
use crate::cursor::Pieces;
use crate::elastic::delivery::SuspendedKeys;
use crate::group::model::TopicPartition;
use crate::group::{Effects, Part, Topics};
use crate::ids::{Now, Offset};
use crate::ordering::BarrierCause;

/// The least time that the other keys get before retention reaches them, unless that is over half of the retention.
const MARGIN_MIN: Duration = Duration::from_hours(1);

/// Returns the age from which a suspended key's record may be given up in a topic with this retention.
pub fn expiring_age(retention: Duration) -> Duration {
    retention - (retention / 10).max(MARGIN_MIN.min(retention / 2))
}

/// A partition in which all keys wait at a barrier for the earlier records of suspended keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedPartition {
    /// The id of the group.
    pub group: String,
    /// The topic and partition.
    pub key: TopicPartition,
    /// The offset of the barrier.
    pub barrier: Offset,
    /// Where the suspended keys resume, under [`Coordinator::slot_scheme`].
    pub resume: Pieces,
}

impl Coordinator {
    /// Iterates over the ids of the groups that have a suspended key.
    pub fn suspending_keys(&self) -> impl Iterator<Item = &str> {
        let suspended = self.model().suspended();
        suspended
            .filter(|group| group.brakes().suspends_keys())
            .map(|group| group.id)
    }

    /// Returns the partitions of a group that [`Self::give_up_suspended`] would free.
    pub fn blocked_partitions(&self, group: &str) -> Vec<BlockedPartition> {
        let view = self.model().view(group);
        if view.passed().is_some() || view.is_changing_shard() {
            return Vec::new();
        }
        let barriers = self.barriers_beside_suspended_keys(group);
        // A batch that cannot be opened would bring the suspended keys' records with it.
        let passable = barriers.filter(|(_, barrier)| barrier.cause != BarrierCause::Unopened);
        Vec::from_iter(passable.filter_map(|(key, barrier)| {
            Some(BlockedPartition {
                group: group.to_owned(),
                key,
                barrier: barrier.offsets.start,
                resume: SuspendedKeys::of(view, &self.elastic().ownership, key)?.resume,
            })
        }))
    }

    /// Moves the suspended keys of a partition to the offset `to`, below which retention is about to delete, and counts
    /// `records` as lost. Changes nothing unless the partition is still blocked in that way, at a barrier below `to`.
    pub fn give_up_suspended(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        blocked: &BlockedPartition,
        to: Offset,
        records: u64,
    ) -> Effects {
        let tp = blocked.key;
        let to = to.min(topics.high_watermark(tp.0, tp.1));
        if to <= blocked.barrier || !self.blocked_partitions(&blocked.group).contains(blocked) {
            return Effects::default();
        }
        let scheme = self.slot_scheme(topics, &blocked.group, tp);
        let brakes = self.brakes(&blocked.group);
        let is_behind = |key: &&[u8]| {
            let from = scheme.own_slot(key).and_then(|slot| blocked.resume.from_of(slot));
            from.is_some_and(|from| from < to)
        };
        let ((), effects) = self.edit(now, topics, &blocked.group, |elastic, group| {
            for key in brakes.suspended_parts().filter_map(Part::key).filter(is_behind) {
                elastic.ownership.move_key(group, tp, key, to);
            }
            let why = format!(
                "they are the suspended keys' records below offset {to}, which retention is about to delete. All other keys \
                 have waited for them at offset {}, a record without its key, and now go on",
                blocked.barrier
            );
            elastic.ownership.add_loss(group, tp, records, &why);
        });
        effects
    }

    /// Returns the lowest offset at which a key resumes that is not suspended. Returns `None` unless the partition is
    /// split, and has suspended keys that are apart from all others.
    pub fn lowest_beside_suspended_keys(&self, group: &str, key: TopicPartition) -> Option<Offset> {
        SuspendedKeys::lowest_of_others(self.model().view(group), &self.elastic().ownership, key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_others_get_a_tenth_of_the_retention_and_at_least_an_hour_or_half() {
        for (retention, age) in [(1_000, 900), (300, 240), (40, 20), (0, 0)] {
            assert_eq!(
                expiring_age(Duration::from_mins(retention)),
                Duration::from_mins(age)
            );
        }
    }
}
