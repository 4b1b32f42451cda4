//! What the search for a failing record adds to the state of a consumer group.

use anabranch_core::group::elastic::FailingState;
use anabranch_core::node::Node;

use super::diagnosis::plural;
use crate::admin::model::Health;
use crate::admin::visibility::Visibility;

/// Puts the most urgent failing record of a group into its health.
pub(super) fn describe(health: &mut Health, node: &Node, visible: &Visibility) {
    let (group, groups) = (&health.group, node.groups());
    let Some(target) = node.share_settings(group).dead_letter_topic else {
        return;
    };
    if groups.has_members(group)
        && groups
            .groups()
            .get(group)
            .is_some_and(|state| state.consumer().is_none())
    {
        health.summary += " It gets no dead letters, since only its clients know its assignor.";
    }
    let named = groups
        .failing_records(group)
        .into_iter()
        .filter_map(|one| Some((&node.topic_by_id(one.key.0)?.name, one)));
    let shown = named.filter(|(topic, _)| visible.topic(topic));
    let Some((topic, record)) = shown.max_by_key(|(_, one)| (one.error.is_some(), one.state, one.failures))
    else {
        return;
    };
    let (place, failures) = (
        format!("offset {} of {topic}-{}", record.offset, record.key.1),
        plural(u64::from(record.failures.unsigned_abs()), "failure"),
    );
    let why = record.error.as_deref().map(|why| {
        if visible.topic(&target) {
            why
        } else {
            "the broker's log says why"
        }
    });
    let waits = "The record waits until that is fixed, or the group has no dead-letter topic.";
    let (predicate, action) = match (record.state, why) {
        (FailingState::Suspended, _) => (
            format!("fails at {place}, which gets no dead letter: most recent records have failed"),
            "Check the services that the application needs. If the record is at fault, use `anabranch group skip`.",
        ),
        (FailingState::LetterDue, Some(why)) => {
            (format!("cannot write the dead letter for {place}: {why}"), waits)
        }
        (_, Some(why)) => (
            format!("cannot skip {place}, which has its dead letter: {why}"),
            waits,
        ),
        (FailingState::Sought, None) => {
            let suspects = plural(record.suspects, "record");
            health.summary = format!(
                "{} After {failures} of members, the broker suspects {suspects} from {place} on.",
                health.summary
            );
            return;
        }
        (_, None) => {
            health.summary = format!(
                "{} The record at {place} is being moved to the dead-letter topic.",
                health.summary
            );
            return;
        }
    };
    health.summary = format!("Group {group} {predicate}.");
    (health.condition, health.action) = ("stalled".to_owned(), Some(action.to_owned()));
}
