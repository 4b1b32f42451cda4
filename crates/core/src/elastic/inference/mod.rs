//! Whether the broker may guess that a split would harm an application.
//!
//! A group is *declared* while no topic that it subscribes to has `elastic.order=auto`. One topic is not enough,
//! since members use one library for all, and an eager one revokes them together. Each guess below runs only if
//! [`Inference::of`] returns a value, which it does not for a declared group.
//!
//! | the broker guesses that | from | in |
//! |---|---|---|
//! | members keep state by partition | the group's id; compacted and changelog topics | `partition_state`, [`exclusion`] |
//! | members need log offsets | queue mode | [`split_mode`] |
//! | members join records across topics | the range assignor | `sibling_gate`, `lulls`, `lull` |
//! | commits cannot cross gaps | commits that stand at a gap | `gap_stalls`, `gap_marks` |
//! | members cannot use slice offsets | a split in which all stop at once | `stalled_split` |
//! | a member would seek, or stops at an end offset | its Fetch and ListOffsets requests | `positions` |
//! | a member has finished records beyond its commit | the commit's metadata | `positions` |
//!
//! `clients::admission` takes an [`Inference`] too, to reject libraries that are untested but not known to
//! break, and programs that lose records at a revocation with their default settings.

mod gap_limit;
mod gap_marks;
mod gap_stalls;
mod lull;
mod lulls;
mod partition_state;
mod planted;
mod positions;
mod sibling_gate;
mod stalled_split;

pub use gap_limit::GapLimit;
pub(super) use gap_stalls::GapStalls;
pub(crate) use lull::{Ration, Surroundings};
pub(super) use sibling_gate::SiblingGate;

use std::collections::BTreeSet;

use super::caveats::enable_hint;
use super::{Mode, RecordOrder};
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::ids::TopicId;
use crate::ordering::unfit_for_compaction;

/// A group about which the broker has to guess.
#[derive(Clone, Copy)]
pub(crate) struct Inference<'a> {
    group: GroupView<'a>,
    topics: &'a dyn Topics,
}

impl<'a> Inference<'a> {
    /// Returns `None` for a declared group. A group without members goes by the topics of its committed offsets.
    pub(crate) fn of(group: GroupView<'a>, topics: &'a dyn Topics) -> Option<Self> {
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
        let mut read = named.chain(matched).chain(shared.chain(committed).map(|tp| tp.0));
        let is_auto = |topic| topics.record_order(group.id, topic) == RecordOrder::Auto;
        // No topic has the default id, so that gives the value of the group or the broker.
        let first = read.next().unwrap_or_default();
        let mut seen = BTreeSet::new();
        let must_guess =
            is_auto(first) || read.any(|topic| topic != first && seen.insert(topic) && is_auto(topic));
        must_guess.then_some(Self { group, topics })
    }

    /// Returns the sentence for a refusal that rests on a guess: the sign, and the command that lifts the refusal.
    pub(crate) fn refusal(self, sign: &str) -> String {
        format!("{sign}; {}", enable_hint(self.group.id))
    }
}

/// Returns the mode that splits go by: `elastic.mode`, except that a declared group splits queues too.
pub(crate) fn split_mode(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Mode {
    // As a group's own value, `queues` means `off`.
    let is_of_topic = || topics.elastic_mode("", topic) == Mode::Queues;
    match topics.elastic_mode(group.id, topic) {
        Mode::Queues if is_of_topic() && Inference::of(group, topics).is_none() => Mode::Slices,
        mode => mode,
    }
}

/// Returns whether another shard has a topic of a group. The plan of a passed group only shows whether it should come here.
fn is_elsewhere(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> bool {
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
    lasting_exclusion(group, topics, topic)
}

/// Returns why a topic is not split for a group at any node. A declaration lifts that for a compacted topic, unless it is
/// internal or its ordering key is unfit.
pub(super) fn lasting_exclusion(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> Option<String> {
    let reason = topics.excluded_from_division(topic)?;
    let is_internal = topics
        .by_id(topic)
        .is_some_and(|topic| topic.name.starts_with("__"));
    if is_internal || !topics.is_compacted(topic) {
        return Some(reason);
    }
    let unfit = topics
        .ordering_key(group.id, topic)
        .as_ref()
        .and_then(unfit_for_compaction);
    unfit.or_else(|| Some(Inference::of(group, topics)?.refusal(&reason)))
}
