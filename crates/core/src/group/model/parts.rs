//! Parts of the model that move between shards, and what a shard must leave alone meanwhile.

use std::collections::BTreeSet;

use super::{GroupView, Model};
use crate::ids::TopicId;

/// What a shard may act on, if a deployment has several at one address. Volatile.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// The topics whose fetches it serves, and whose slice ids it has; `None` is all.
    pub(crate) led_topics: Option<BTreeSet<String>>,
    /// The groups that are leaving or arriving. They are neither planned nor assigned.
    pub(crate) suspended: BTreeSet<String>,
}

impl Reach {
    pub(crate) fn leads(&self, topic: &str) -> bool {
        self.led_topics.as_ref().is_none_or(|led| led.contains(topic))
    }
}

impl Model {
    /// Copies these groups with their decisions and histories, and the slice ids of these topics.
    pub(crate) fn part(&self, topics: &BTreeSet<TopicId>, groups: &BTreeSet<String>) -> Self {
        let mut part = Self::default();
        for id in groups {
            part.groups
                .extend(self.groups.get(id).map(|group| (id.clone(), group.clone())));
            if let Some(log) = self.decisions.get(id) {
                part.decisions.insert(id, log.clone());
            }
            part.histories.extend(
                self.histories
                    .get(id)
                    .map(|history| (id.clone(), history.clone())),
            );
        }
        let pools = self.slice_ids.iter().filter(|(key, _)| topics.contains(&key.0));
        part.slice_ids
            .extend(pools.map(|(key, pool)| (*key, pool.clone())));
        part.decisions.next = self.decisions.next;
        part
    }

    /// Replaces these groups, and the slice ids of these topics, by those of `part`.
    pub(crate) fn replace(&mut self, topics: &BTreeSet<TopicId>, groups: &BTreeSet<String>, mut part: Self) {
        for id in groups {
            self.capture(id);
            self.groups.remove(id);
            self.decisions.remove(id);
            self.histories.remove(id);
            self.custody.remove(id);
            self.reach.suspended.remove(id);
            self.groups.extend(part.groups.remove_entry(id));
            if let Some(log) = part.decisions.remove(id) {
                self.decisions.insert(id, log);
            }
            self.histories.extend(part.histories.remove_entry(id));
        }
        self.slice_ids.retain(|key, _| !topics.contains(&key.0));
        self.slice_ids.append(&mut part.slice_ids);
        self.decisions.next = self.decisions.next.max(part.decisions.next);
        self.trim_decisions();
    }
}

impl GroupView<'_> {
    /// Iterates over the topic of each partition that is split or about to be. The owner of a suspended partition is
    /// listed as its one sharer only so that it yields.
    pub(crate) fn split_topics(self) -> impl Iterator<Item = TopicId> {
        let shared = self.consumer().into_iter().flat_map(|consumer| &consumer.shared);
        shared
            .filter(move |(_, sharers)| sharers.len() > 1 || !self.brakes().suspends_any())
            .map(|(tp, _)| *tp)
            .chain(self.split_cursors().map(|(tp, _)| tp))
            .map(|tp| tp.0)
    }

    pub(crate) fn is_changing_shard(self) -> bool {
        self.model.reach.suspended.contains(self.id)
    }
}
