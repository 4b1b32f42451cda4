//! When each adopted topic was last used. The node stops watching an unused topic, and later drops it from its state.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_core::ids::TopicId;
use tokio::time::Instant;

const WATCHED_FOR: Duration = Duration::from_secs(30);

/// Longer than clients and monitors pause between requests, since each adoption is a write to the state topic.
const KEPT_FOR: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(super) struct TopicUsage {
    used_at: BTreeMap<TopicId, Instant>,
}

impl TopicUsage {
    pub(super) fn note_used(&mut self, now: Instant, topics: impl IntoIterator<Item = TopicId>) {
        self.used_at.extend(topics.into_iter().map(|id| (id, now)));
    }

    /// Returns whether the node keeps asking Kafka about a topic.
    pub(super) fn is_watched(&self, now: Instant, topic: TopicId) -> bool {
        self.used_at.get(&topic).is_none_or(|at| now < *at + WATCHED_FOR)
    }

    /// Takes the topics in the state, and returns those to drop. One that is new here counts as used now.
    pub(super) fn expired(&mut self, now: Instant, adopted: &[TopicId]) -> Vec<TopicId> {
        let with_time = |id: &TopicId| (*id, self.used_at.get(id).copied().unwrap_or(now));
        self.used_at = adopted.iter().map(with_time).collect();
        let expired = self.used_at.iter().filter(|(_, at)| now >= **at + KEPT_FOR);
        expired.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_topic_is_first_left_alone_and_then_dropped() {
        let (start, mut usage) = (crate::kafka::Runtime::default().now(), TopicUsage::default());
        let both @ [used, unused] = [TopicId([1; 16]), TopicId([2; 16])];
        assert_eq!(usage.expired(start, &both), []);
        let later = start + WATCHED_FOR;
        usage.note_used(later, [used]);
        assert_eq!(both.map(|id| usage.is_watched(later, id)), [true, false]);
        assert_eq!(usage.expired(later, &both), []);
        assert_eq!(usage.expired(start + KEPT_FOR, &both), [unused]);
    }
}
