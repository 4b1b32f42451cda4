//! What a group reads, as far as its committed offsets do not show that. It decides no delivery.

use super::Coordinator;
use crate::elastic::steering::ReadPosition;
use crate::group::TopicsRead;
use crate::group::model::TopicPartition;
use crate::ids::{Now, Offset};

/// An owner that has not fetched a partition for so long has paused it, or is blocked.
const SILENCE_MS_MIN: u64 = 30_000;

/// So many committed partitions of a topic are compared with their ends at the first assignment.
const OTHER_PARTITIONS_MAX: usize = 64;

impl Coordinator {
    /// Returns the topics that a group's members subscribe to. A group without members keeps those of its last ones.
    pub fn topics_read(&self, group: &str) -> TopicsRead {
        self.inner.topics_read(group)
    }

    /// Returns where the owner of a partition without a commit has begun, if its records can be taken as unprocessed.
    ///
    /// Some applications store their offsets elsewhere. So this is `None` unless the group has committed in another
    /// partition of the topic, or the owner has stopped fetching this one.
    ///
    /// If the broker has not seen the owner begin, the whole log counts while the group's commit in another partition of
    /// the topic is below the end that it had at its assignment. The result may then be below the log start.
    pub fn start_without_commit(&self, now: Now, group: &str, key: TopicPartition) -> Option<Offset> {
        let view = self.model().view(group);
        let state = view.state.filter(|_| view.cursor(key).is_none())?;
        // Only this shows that the owner found no offset: at a node, Kafka may have one.
        let end_at_assignment = *state.starts.offsets.get(&key)?;
        let owner = &view.member(view.owners(key)?.first()?)?.member;
        let steering = &self.elastic().steering;
        let in_topic = state.cursors.range((key.0, i32::MIN)..=(key.0, i32::MAX));
        let is_silent = || {
            let fetched_ms = steering.last_fetch_ms(owner, key);
            fetched_ms.is_some_and(|at_ms| now.mono_ms.saturating_sub(at_ms) >= SILENCE_MS_MIN)
        };
        if in_topic.clone().next().is_none() && !is_silent() {
            return None;
        }
        let reads_backlog = || {
            in_topic.clone().take(OTHER_PARTITIONS_MAX).any(|(other, _)| {
                let offsets = self.committed(group, *other).zip(state.starts.offsets.get(other));
                offsets.is_some_and(|(committed, end)| committed < *end)
            })
        };
        Some(match steering.position(view, &self.elastic().ownership, key) {
            ReadPosition::Committed(offset) | ReadPosition::Started(offset) => offset,
            // The owner's first fetch is forgotten with its connection, as after a move or a restart.
            ReadPosition::Unknown { reached } if reached <= Some(end_at_assignment) && reads_backlog() => 0,
            ReadPosition::Unknown { reached } => reached.unwrap_or(end_at_assignment),
        })
    }
}
