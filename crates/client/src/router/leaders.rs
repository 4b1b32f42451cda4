//! The leaders of the partitions of the topics that are in use.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_wire::msg::metadata::MetadataResponseTopic;
use tokio::time::Instant;

/// A topic that no request has needed for so long is forgotten. Nobody tells a client of a deletion.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The least time between two searches for those.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Topic {
    /// The leader of each partition; -1 if it has none.
    leaders: BTreeMap<i32, i32>,
    used_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Leaders {
    topics: BTreeMap<String, Topic>,
    swept_at: Option<Instant>,
}

impl Leaders {
    /// Returns the leader of a partition: -1 if it has none, and `None` if the partition is not known.
    pub(super) fn get(&mut self, topic: &str, index: i32, now: Instant) -> Option<i32> {
        let topic = self.topics.get_mut(topic)?;
        topic.used_at = now;
        topic.leaders.get(&index).copied()
    }

    /// Takes the topics of a Metadata response, and forgets those that are no longer used.
    pub(super) fn learn(&mut self, described: &[MetadataResponseTopic], now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.topics.retain(|_, topic| now < topic.used_at + IDLE_MAX);
            self.swept_at = Some(now);
        }
        for topic in described {
            let Some(name) = &topic.name else { continue };
            if topic.error_code == 0 {
                let partitions = topic.partitions.iter();
                let leaders = partitions
                    .map(|one| (one.partition_index, one.leader_id))
                    .collect();
                self.topics.insert(
                    name.clone(),
                    Topic {
                        leaders,
                        used_at: now,
                    },
                );
            } else {
                self.remove(name);
            }
        }
    }

    pub(super) fn remove(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    /// Forgets the topics of which a broker leads a partition.
    pub(super) fn remove_led_by(&mut self, broker: i32) {
        self.topics
            .retain(|_, topic| topic.leaders.values().all(|leader| *leader != broker));
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::msg::metadata::MetadataResponsePartition;

    use super::*;

    fn described(name: &str) -> [MetadataResponseTopic; 1] {
        [MetadataResponseTopic {
            name: Some(name.to_owned()),
            partitions: vec![MetadataResponsePartition {
                leader_id: 7,
                ..Default::default()
            }],
            ..Default::default()
        }]
    }

    #[test]
    fn topics_that_pass_by_are_forgotten_and_one_in_use_is_not() {
        let mut leaders = Leaders::default();
        let began = Instant::now();
        leaders.learn(&described("orders"), began);
        for second in 1..=600 {
            let now = began + Duration::from_secs(second);
            leaders.learn(&described(&format!("job-{second}")), now);
            assert_eq!(leaders.get("orders", 0, now), Some(7));
            assert!(leaders.topics.len() <= 36, "after {second} s");
        }
        leaders.learn(&[], began + Duration::from_secs(700));
        assert!(leaders.topics.is_empty());
    }
}
