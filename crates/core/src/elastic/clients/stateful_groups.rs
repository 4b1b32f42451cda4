//! Groups whose id or topics show that the application keeps state or offsets by partition.
//!
//! Such an application needs whole partitions of all its topics, so none of them is split, and splits that exist
//! are merged as under `elastic.mode=off`. Nothing is stored: the group may be split again once the sign is gone.

use std::collections::BTreeSet;

use super::transactional::{Obstacle, transaction_obstacle};
use super::{Family, Ineligible, Reason};
use crate::group::Topics;
use crate::group::model::GroupView;

/// Quix Streams names its changelog topics `changelog__GROUP--TOPIC--STORE`.
const CHANGELOG_PREFIX: &str = "changelog__";

/// Kafka Streams and Faust name theirs `GROUP-STORE-changelog`.
const CHANGELOG_SUFFIX: &str = "-changelog";

/// Kafka Connect names the group of a sink connector `connect-NAME`.
const CONNECT_PREFIX: &str = "connect-";

/// Checks that nothing shows that a group needs whole partitions. Fails with the first sign that it does.
pub(in crate::elastic) fn check_stateless(
    group: GroupView<'_>,
    topics: &dyn Topics,
) -> Result<(), Ineligible> {
    // Its leader can assign only once the splits have ended.
    if let Some(state) = group
        .members()
        .find(|state| state.member.own_assignor().is_some())
    {
        return state.member.eligibility();
    }
    let of_state = || {
        let found = state_topic(group, topics).or_else(|| own_changelog(group, topics));
        found.or_else(|| transactions(group, topics))
    };
    let found = match connect_sink(group) {
        Some(text) => Some((Reason::Connect, text)),
        None => of_state().map(|text| (Reason::Topic, text)),
    };
    found.map_or(Ok(()), |(reason, text)| {
        Err(Ineligible {
            reason,
            member: None,
            text,
        })
    })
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
             which keeps offsets of its own; if it is none, give it another group.id to allow splits"
        )
    })
}

/// Looks for a reason not to split a group that commits in transactions, or to merge it without repeating a record.
fn transactions(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    if !group.has_transactional_slices() {
        return None;
    }
    let obstacle = || transaction_obstacle(group, topics).map(Obstacle::reason);
    group.transactional_mark().map(str::to_owned).or_else(obstacle)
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
        let is_changelog = name.starts_with(CHANGELOG_PREFIX) || name.ends_with(CHANGELOG_SUFFIX);
        let kind = match is_changelog {
            true => "changelog",
            false => topics.is_compacted(*id).then_some("compacted")?,
        };
        Some(format!(
            "the group subscribes to the {kind} topic {name}, so its members may keep state by partition; \
             if they do not, read that topic with another group to allow splits"
        ))
    })
}

/// Looks for a changelog topic that is named after the group. Its members may read it by `assign()`.
fn own_changelog(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    let mut found = None;
    topics.each_with_prefix(&format!("{CHANGELOG_PREFIX}{}--", group.id), &mut |topic| {
        found.get_or_insert_with(|| topic.name.to_owned());
    });
    topics.each_with_prefix(&format!("{}-", group.id), &mut |topic| {
        let stem = topic.name.strip_suffix(CHANGELOG_SUFFIX);
        if stem.is_some_and(|stem| is_named_after(group, stem)) {
            found.get_or_insert_with(|| topic.name.to_owned());
        }
    });
    found.map(|name| {
        format!(
            "the changelog topic {name} is named after the group, so its members may keep state by partition; \
             if they do not, delete that topic or use another group.id to allow splits"
        )
    })
}

/// Returns whether `stem`, which begins with the group's id, is `GROUP-STORE` for this group and for none with a
/// longer id.
fn is_named_after(group: GroupView<'_>, stem: &str) -> bool {
    let mut ids = stem.rmatch_indices('-').filter_map(|(at, _)| stem.get(..at));
    ids.find(|id| group.model.existing(id).is_some()) == Some(group.id)
}
