//! Names the members that keep their keys after a timeout, and those that a move of the broker waits for.

use anabranch_core::node::Node;
use anabranch_core::security::host_of_origin;

use crate::admin::model::Health;

/// The sentence names so many members.
const NAMES_MAX: usize = 4;

/// Adds those members, each with its address.
pub(super) fn describe(health: &mut Health, node: &Node) {
    let group = node.groups().groups().get(&health.group);
    let name = |member_id: &String| {
        let member = &group?.consumer()?.members.get(member_id)?.member;
        let host = host_of_origin(&member.client_host).trim_start_matches('/');
        Some(format!("{member_id} at {host}"))
    };
    let overdue = node.groups().overdue_members(&health.group);
    let overdue = Vec::from_iter(overdue.iter().filter_map(|(member_id, _)| name(member_id)));
    let mut late = Vec::from_iter(node.groups().late_members(&health.group).iter().filter_map(name));
    late.retain(|member| !overdue.contains(member));
    if !overdue.is_empty() {
        let sentence = format!(
            "The broker waits for {}, which timed out or left and may still be working on a batch. Such a member \
             keeps its keys until it rejoins or disconnects, or until elastic.removed.wait.ms is over.",
            listed(&overdue)
        );
        add(
            health,
            &sentence,
            "Restart a member that hangs, or lower elastic.removed.wait.ms.",
        );
    }
    if !late.is_empty() {
        let sentence = format!(
            "A move of the broker waits for {}, which may be in a long batch or hang. Such a member keeps its \
             partitions for as long as it sends heartbeats and the members do not change.",
            listed(&late)
        );
        add(health, &sentence, "If a member hangs, restart it.");
    }
}

fn add(health: &mut Health, sentence: &str, remedy: &str) {
    health.summary = format!("{} {sentence}", health.summary);
    health.action = Some(match health.action.take() {
        Some(rest) => format!("{remedy} {rest}"),
        None => remedy.to_owned(),
    });
}

fn listed(names: &[String]) -> String {
    let first = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_names_four_members_and_counts_the_others() {
        let names = Vec::from_iter((1..=6).map(|number| format!("m{number}")));
        assert_eq!(listed(&names[..1]), "m1");
        assert_eq!(listed(&names), "m1, m2, m3, m4 and 2 more");
    }
}
