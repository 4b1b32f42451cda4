//! Collects the reasons that limit the splits of a group. No other file writes a snapshot's limits.

use std::collections::BTreeSet;

use super::split_check::SplitCheck;
use crate::elastic::clients::{Clients, check_rights, check_stateless};
use crate::elastic::enabled::{awaited_trial, exclusion, is_split_by_its_key, lasting_exclusion};
use crate::elastic::ownership::Ownership;
use crate::elastic::slot_schemes::{has_changed_order, siblings_without_key};
use crate::elastic::{Mode, Reason, Restriction, Snapshot, SplitLimits};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::ordering::SETTING;

/// What other parts have found out about a group.
#[derive(Debug)]
pub(crate) struct Findings {
    /// Why a node cannot take the group from Kafka, or why its members may seek.
    pub(crate) of_members: Option<String>,
    /// The partitions whose only member may read the log instead of its slice.
    pub(crate) unread: Vec<TopicPartition>,
    /// The partitions that are near a barrier, each with the clause for operators.
    pub(crate) barriers: Vec<(TopicPartition, String)>,
}

/// Everything that limits are read from.
#[derive(Clone, Copy)]
pub(super) struct LimitSources<'a> {
    pub(super) group: GroupView<'a>,
    pub(super) topics: &'a dyn Topics,
    pub(super) clients: &'a Clients,
    pub(super) ownership: &'a Ownership,
    pub(super) split_check: Option<&'a SplitCheck>,
}

impl LimitSources<'_> {
    /// Gives a snapshot its limits.
    pub(super) fn collect(self, findings: Findings, snapshot: &mut Snapshot) {
        let objection = self.clients.objection(self.group, self.topics);
        // Moving a whole partition is a revocation too.
        snapshot.dealt_by_number |= objection.is_some();
        let needs_whole = check_stateless(self.group, self.topics).err();
        let of_clients = needs_whole.map(|why| why.text).or(objection);
        let of_group = [
            of_clients.map(Reason::Clients),
            findings.of_members.map(Reason::Members),
        ];
        let mut limits = SplitLimits::default();
        for (id, topic) in &snapshot.topics {
            if topic.settings.mode == Mode::Off && self.topics.elastic_mode(self.group.id, *id) != Mode::Off {
                limits.not_enabled.insert(*id);
            }
            for reason in of_group.iter().flatten().cloned().chain(self.of_topic(*id)) {
                limits.add_to_topic(*id, reason);
            }
            let untried = awaited_trial(self.group, self.topics, *id);
            let is_split = untried.is_some() && is_split_by_its_key(self.group, self.topics, *id);
            // A topic that joins co-partitioned ones with splits has no exclusion yet, and would be split with them.
            if let Some(why) = untried.clone().filter(|_| !is_split) {
                limits.add_to_topic(*id, Reason::UntriedTopic(why));
            }
            for (number, view) in &topic.partitions {
                let tp = (*id, *number);
                if let Some(why) = untried.as_ref().filter(|_| is_split) {
                    limits.add(tp, Reason::UntriedKey(why.clone()));
                }
                if self.is_rate_limited(&topic.name, *number) {
                    limits.add(tp, Reason::RateLimited);
                }
                if has_changed_order(self.group, self.topics, tp, view) {
                    limits.add(tp, Reason::OrderChanged);
                }
            }
        }
        for id in siblings_without_key(self.group, self.topics, self.ownership) {
            if let Some(topic) = snapshot.topics.get(&id) {
                limits.add_to_topic(id, Reason::NoOrderingKey(lacks_ordering_key(&topic.name)));
            }
        }
        let barriers = findings
            .barriers
            .into_iter()
            .map(|(tp, why)| (tp, Reason::Barrier(why)));
        let unread = findings.unread.into_iter().map(|tp| (tp, Reason::UnreadSlice));
        for (tp, reason) in barriers.chain(unread) {
            if snapshot.partition(tp).is_some() {
                limits.add(tp, reason);
            }
        }
        snapshot.limits = limits;
        // A trial leaves out the splits that end for another reason, so it comes last.
        if let Some(check) = self.split_check {
            limit_for_trial(check, snapshot);
        }
    }

    fn of_topic(self, topic: TopicId) -> impl Iterator<Item = Reason> {
        // An exclusion ends the splits of siblings. Those only wait for a topic that is on its way: see `sibling_view`.
        let has_split_sibling = self
            .ownership
            .siblings()
            .of_splits(self.group)
            .any(|id| id == topic);
        let excluded = if has_split_sibling {
            lasting_exclusion(self.group, self.topics, topic)
        } else {
            exclusion(self.group, self.topics, topic)
        };
        let denied = check_rights(self.topics, self.group, topic).err();
        let denied = denied.map(|why| Reason::Rights(why.to_string()));
        excluded.map(Reason::Topic).into_iter().chain(denied)
    }

    fn is_rate_limited(self, topic: &str, partition: i32) -> bool {
        let mut limits = self.group.brakes().limits();
        limits.any(|(part, _)| part.is_some_and(|part| part.covers(topic, partition)))
    }
}

fn lacks_ordering_key(topic: &str) -> String {
    format!(
        "it has no ordering key, unlike a co-partitioned topic, so a split would separate records that the members may \
         join; add an entry such as {topic}=key to {SETTING}"
    )
}

/// Keeps the partitions whole that a trial is about.
pub(super) fn limit_for_trial(check: &SplitCheck, snapshot: &mut Snapshot) {
    for (tp, merge_at) in check.merge_targets(snapshot) {
        snapshot.limits.add(tp, Reason::NoFaster { merge_at });
    }
}

impl SplitLimits {
    fn add_to_topic(&mut self, topic: TopicId, reason: Reason) {
        self.topics.entry(topic).or_default().insert(reason);
    }

    fn add(&mut self, tp: TopicPartition, reason: Reason) {
        self.partitions.entry(tp).or_default().insert(reason);
    }

    /// Notes why the co-partitioned topics of a partition cannot be split together now.
    pub(in crate::elastic) fn add_for_siblings(&mut self, tp: TopicPartition, why: String) {
        self.add(tp, Reason::Siblings(why));
    }

    /// Notes that an operator asks for a split of a partition without a committed offset.
    pub(super) fn add_no_commit(&mut self, tp: TopicPartition) {
        self.add(tp, Reason::NoCommit);
    }

    /// Takes a partition out of a trial, for an operator's request.
    pub(super) fn lift_trial(&mut self, tp: TopicPartition) {
        if let Some(reasons) = self.partitions.get_mut(&tp) {
            reasons.retain(|reason| !matches!(reason, Reason::NoFaster { .. }));
        }
    }

    /// Drops the reasons of a whole topic, to see what the planner would do without them.
    pub fn lift_topic(&mut self, topic: TopicId) {
        self.topics.remove(&topic);
    }
}

impl Snapshot {
    /// Moves the reasons of a topic to the co-partitioned one that stands for it.
    pub(in crate::elastic) fn inherit_limits(&mut self, first: TopicId, sibling: TopicId) {
        let Some(view) = self.topics.get(&sibling) else {
            return;
        };
        let of_sibling = |reason| match reason {
            Reason::OrderChanged => reason,
            _ => Reason::OfSibling {
                name: view.name.clone(),
                reason: Box::new(reason),
            },
        };
        for reason in self.limits.topics.remove(&sibling).into_iter().flatten() {
            self.limits.add_to_topic(first, of_sibling(reason));
        }
        let range = (sibling, i32::MIN)..=(sibling, i32::MAX);
        let moved: Vec<(_, BTreeSet<_>)> = self.limits.partitions.extract_if(range, |_, _| true).collect();
        for ((_, number), reasons) in moved {
            // No slots of a withheld partition move anyway.
            let is_withheld = !view.partitions.contains_key(&number);
            for reason in reasons {
                if !is_withheld || reason.restriction() > Restriction::NoNewSplit {
                    self.limits.add((first, number), of_sibling(reason));
                }
            }
        }
    }
}

#[cfg(test)]
impl Snapshot {
    /// Gives a partition a reason, or with `None` its whole topic.
    pub(in crate::elastic) fn restrict(&mut self, topic: TopicId, partition: Option<i32>, reason: Reason) {
        match partition {
            Some(number) => self.limits.add((topic, number), reason),
            None => self.limits.add_to_topic(topic, reason),
        }
    }
}
