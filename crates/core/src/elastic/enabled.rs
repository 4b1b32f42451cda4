//! Which groups and topics may be split.
//!
//! A group is *enabled* while no topic that it subscribes to has `elastic.order=partition`. One topic is not enough,
//! since members use one library for all, and an eager one revokes them together. Any other group is served as by Kafka.
//!
//! A split that such a group still has merges at one member. Unlike `elastic.mode=off`, that lets no offsets fall: see
//! `ownership::id_floors`.

use std::collections::BTreeSet;

use super::{Mode, RecordOrder};
use crate::group::model::{GroupEdit, GroupView};
use crate::group::{GroupChange, Topics};
use crate::ids::TopicId;
use crate::ordering::{SETTING, TrialState, rejection_text, unfit_for_compaction};

/// The words by which the stored marks for stalls at gaps are known. Releases 0.2.0 to 0.8.0 have written those.
const GAP_MARKS: [&str; 2] = [
    "at the gap in its slice",
    "have stopped at the first records of their slices",
];

/// Iterates over the topics that a group subscribes to, some of them several times. A group without members goes by its
/// committed offsets.
pub(crate) fn topics_read<'a>(group: GroupView<'a>, topics: &'a dyn Topics) -> impl Iterator<Item = TopicId> {
    let names = group.members().flat_map(|state| &state.member.topics);
    let named = names.filter_map(|name| Some(topics.by_name(name)?.id));
    // Each partition that a pattern matches is shared or in a target assignment.
    let with_pattern = group.members().filter(|state| state.member.regex.is_some());
    let matched = with_pattern.flat_map(|state| state.target.keys().copied());
    let shared = group
        .consumer()
        .into_iter()
        .flat_map(|consumer| consumer.shared.keys());
    let empty = group.state.filter(|state| state.is_empty());
    let committed = empty.into_iter().flat_map(|state| state.cursors.keys());
    named.chain(matched).chain(shared.chain(committed).map(|tp| tp.0))
}

/// Returns the strictest order among the topics of a group.
pub(crate) fn order_of(group: GroupView<'_>, topics: &dyn Topics) -> RecordOrder {
    let mut read = topics_read(group, topics);
    // No topic has the default id, so that gives the value of the group or the broker.
    let first = read.next().unwrap_or_default();
    let mut strictest = topics.record_order(group.id, first);
    let mut seen = BTreeSet::new();
    while strictest != RecordOrder::Partition
        && let Some(topic) = read.find(|topic| *topic != first && seen.insert(*topic))
    {
        strictest = strictest.min(topics.record_order(group.id, topic));
    }
    strictest
}

/// Returns whether an operator has allowed splits of a group. This visits all its subscriptions.
pub(crate) fn is_enabled(group: GroupView<'_>, topics: &dyn Topics) -> bool {
    order_of(group, topics) != RecordOrder::Partition
}

/// The modes that the splits of one group go by.
#[derive(Clone, Copy)]
pub(crate) struct SplitModes<'a> {
    group: &'a str,
    topics: &'a dyn Topics,
    pub(super) is_enabled: bool,
}

impl<'a> SplitModes<'a> {
    pub(crate) fn new(group: GroupView<'a>, topics: &'a dyn Topics) -> Self {
        Self {
            group: group.id,
            topics,
            is_enabled: is_enabled(group, topics),
        }
    }

    /// Returns `elastic.mode` of a topic, except that an enabled group splits queues too, and any other splits nothing.
    pub(crate) fn of(self, topic: TopicId) -> Mode {
        // As a group's own value, `queues` means `off`.
        let is_of_topic = || self.topics.elastic_mode("", topic) == Mode::Queues;
        match self.topics.elastic_mode(self.group, topic) {
            Mode::Queues if self.is_enabled && is_of_topic() => Mode::Slices,
            Mode::Slices if !self.is_enabled => Mode::Off,
            mode => mode,
        }
    }
}

/// Returns the mode that the splits of one topic go by. For several topics use [`SplitModes`].
pub(crate) fn split_mode(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Mode {
    SplitModes::new(group, topics).of(topic)
}

/// Clears a stored mark for a stall at a gap, once the group is enabled and its splits have ended.
pub(crate) fn clear_gap_mark(group: &mut GroupEdit<'_, '_>) {
    let view = group.view();
    let is_for_gap = |reason: &str| GAP_MARKS.iter().any(|words| reason.contains(words));
    if view.never_split().is_some_and(is_for_gap)
        && view.split_cursors().next().is_none()
        && is_enabled(view, group.topics())
    {
        group.notice("the group may be split again: enabling it has ended its mark for a stall".to_owned());
        group.record(GroupChange::NeverSplit {
            group: group.id.to_owned(),
            reason: None,
        });
    }
}

/// Returns whether another shard has a topic of a group. The plan of a passed group only shows whether it should come here.
pub(super) fn is_elsewhere(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> bool {
    let reach = &group.model.reach;
    let is_foreign =
        reach.led_topics.is_some() && topics.by_id(topic).is_some_and(|topic| !reach.leads(topic.name));
    is_foreign && group.passed().is_none() && !group.split_topics().any(|split| split == topic)
}

/// Returns why a topic is not split for a group now.
pub(crate) fn exclusion(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Option<String> {
    if is_elsewhere(group, topics, topic) {
        return Some("it is on its way to the node of the group".to_owned());
    }
    if group.model.reach.led_topics.is_some()
        && !group.split_topics().any(|split| split == topic)
        && group
            .needed_starts(topics)
            .any(|(tp, _)| is_elsewhere(group, topics, tp.0))
    {
        return Some(
            "a topic with a partition without a commit is on its way to the node of the group".to_owned(),
        );
    }
    lasting_exclusion(group, topics, topic).or_else(|| {
        awaited_trial(group, topics, topic).filter(|_| !is_split_by_its_key(group, topics, topic))
    })
}

/// Returns why no slots of a topic may move until the server has sampled it.
pub(super) fn awaited_trial(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Option<String> {
    if topics.trial_state(group.id, topic) != TrialState::Awaited || !is_enabled(group, topics) {
        return None;
    }
    let key = topics.ordering_key(group.id, topic)?;
    Some(format!(
        "the broker has yet to try the ordering key {key} on enough of its records, since it has no entry of its own \
         in {SETTING}"
    ))
}

/// Returns why a topic that has records and no split must not get one yet.
pub(super) fn untried_records(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Option<String> {
    let why = awaited_trial(group, topics, topic)?;
    let mut partitions = 0..topics.by_id(topic)?.partitions;
    let has_records = partitions.any(|index| topics.log_start(topic, index) < topics.log_end(topic, index));
    (has_records && !is_split_by_its_key(group, topics, topic)).then_some(why)
}

/// Returns whether a topic has a split by its present ordering key. Such a split ends at a sign, and not for lack of a
/// sample: a release before 0.10.0 has made it, or the topic has outgrown a small sample.
pub(super) fn is_split_by_its_key(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> bool {
    let key = topics.ordering_key(group.id, topic);
    let mut splits = group.split_cursors();
    splits.any(|(tp, split)| tp.0 == topic && split.slot_scheme().ordering_key() == key.as_ref())
}

/// Returns why a topic is not split for a group at any node, whatever the operator accepts.
pub(crate) fn lasting_exclusion(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Option<String> {
    let key = || topics.ordering_key(group.id, topic);
    let unfit = || unfit_for_compaction(&topics.is_compacted(topic).then(key)??);
    let rejected = || {
        let key = (topics.trial_state(group.id, topic) == TrialState::Rejected).then(key)??;
        // A deferral that an earlier release has stored goes on. No new one begins in an untried topic.
        let mut splits = group.split_cursors();
        if splits.any(|(tp, split)| tp.0 == topic && split.slot_scheme().deferral().is_some()) {
            return None;
        }
        Some(format!("it {}", rejection_text(topics.by_id(topic)?.name, &key)))
    };
    topics
        .excluded_from_division(topic)
        .or_else(unfit)
        .or_else(rejected)
}
