//! Signs in a group's id and topics that its application keeps state or offsets by partition.

use std::collections::BTreeSet;

use super::Inference;
use crate::elastic::caveats::connector_hint;
use crate::elastic::clients::{Family, Reason};
use crate::elastic::names::{CHANGELOG_SUFFIX, CONNECT_PREFIX, changelog_prefixes, is_changelog};
use crate::elastic::programs::is_connect_task;
use crate::group::Topics;
use crate::group::model::GroupView;

impl Inference<'_> {
    /// Returns the first such sign, as a refusal.
    pub(in crate::elastic) fn partition_state(self) -> Option<(Reason, String)> {
        let (group, topics) = (self.group, self.topics);
        if group
            .members()
            .any(|state| is_connect_task(&state.member.client_id))
        {
            return Some((Reason::Connect, connector_hint(group.id)));
        }
        let (reason, sign) = match connect_sink(group) {
            Some(sign) => (Reason::Connect, sign),
            None => (
                Reason::Topic,
                state_topic(group, topics).or_else(|| own_changelog(group, topics))?,
            ),
        };
        Some((reason, self.refusal(&sign)))
    }
}

fn connect_sink(group: GroupView<'_>) -> Option<String> {
    let mut families = group
        .members()
        .map(|state| state.member.recognised().habits().family);
    let is_java = |family| matches!(family, Family::JavaClassic | Family::JavaConsumer);
    let is_sink = group.id.starts_with(CONNECT_PREFIX) && families.any(is_java);
    is_sink.then(|| {
        format!(
            "the group has Java members and an id that begins with {CONNECT_PREFIX:?}, like a Kafka Connect sink, \
             whose connector may keep offsets of its own"
        )
    })
}

/// Looks for a compacted or changelog topic among those that the members subscribe to.
fn state_topic(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    // Each partition of a subscribed topic is shared or in a target assignment, also with a regular expression.
    let shared = group.consumer()?.shared.keys().map(|(topic, _)| topic);
    let assigned = group.members().flat_map(|state| state.target.keys());
    let subscribed: BTreeSet<_> = assigned.chain(shared).collect();
    if subscribed
        .iter()
        .all(|id| topics.excluded_from_division(**id).is_some())
    {
        // Each of them has a reason of its own, which another group would not cure.
        return None;
    }
    subscribed.into_iter().find_map(|id| {
        let name = topics.by_id(*id)?.name;
let kind = match is_changelog(name) {
            true => "changelog",
            false => topics.is_compacted(*id).then_some("compacted")?,
        };
        Some(format!(
            "the group subscribes to the {kind} topic {name}, so its members may keep state by partition (reading \
             it with another group allows splits)"
        ))
    })
}

/// Looks for a changelog topic that is named after the group. Its members may read it by `assign()`.
fn own_changelog(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    let [quix, streams] = changelog_prefixes(group.id);
    let mut found = None;
    topics.each_with_prefix(&quix, &mut |topic| {
        found.get_or_insert_with(|| topic.name.to_owned());
    });
    topics.each_with_prefix(&streams, &mut |topic| {
        let stem = topic.name.strip_suffix(CHANGELOG_SUFFIX);
        if stem.is_some_and(|stem| is_named_after(group, stem)) {
            found.get_or_insert_with(|| topic.name.to_owned());
        }
    });
    found.map(|name| {
        format!(
            "the changelog topic {name} is named after the group, so its members may keep state by partition"
        )
    })
}

/// Returns whether `stem`, which begins with the group's id, is `GROUP-STORE` for this group and for none with a
/// longer id.
fn is_named_after(group: GroupView<'_>, stem: &str) -> bool {
    let mut ids = stem.rmatch_indices('-').filter_map(|(at, _)| stem.get(..at));
    ids.find(|id| group.model.existing(id).is_some()) == Some(group.id)
}
