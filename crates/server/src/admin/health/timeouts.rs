//! Names the members that keep their keys after a timeout.

use anabranch_core::node::Node;
use anabranch_core::security::host_of_origin;

use crate::admin::model::Health;

/// The sentence names so many members.
const NAMES_MAX: usize = 4;

/// Adds those members, each with its address.
pub(super) fn describe(health: &mut Health, node: &Node) {
    let group = node.groups().groups().get(&health.group);
    let overdue = node.groups().overdue_members(&health.group);
    let names = Vec::from_iter(overdue.iter().filter_map(|(member_id, _)| {
        let member = &group?.consumer()?.members.get(member_id)?.member;
        let host = host_of_origin(&member.client_host).trim_start_matches('/');
        Some(format!("{member_id} at {host}"))
    }));
    if names.is_empty() {
        return;
    }
    let sentence = sentence(&names);
    health.summary = format!("{} {sentence}", health.summary);
    let remedy = "Restart a member that hangs, or lower elastic.removed.wait.ms.";
    health.action = Some(match health.action.take() {
        Some(rest) => format!("{remedy} {rest}"),
        None => remedy.to_owned(),
    });
}

fn sentence(names: &[String]) -> String {
    let mut listed = names[..names.len().min(NAMES_MAX)].join(", ");
    if names.len() > NAMES_MAX {
        listed = format!("{listed} and {} more", names.len() - NAMES_MAX);
    }
    format!(
        "The broker waits for {listed}, which timed out or left and may still be working on a batch. Such a member \
         keeps its keys until it rejoins or disconnects, or until elastic.removed.wait.ms is over."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_names_four_members_and_counts_the_others() {
        let names = Vec::from_iter((1..=6).map(|number| format!("m{number}")));
        assert!(sentence(&names[..1]).starts_with("The broker waits for m1, which"));
        assert!(sentence(&names).starts_with("The broker waits for m1, m2, m3, m4 and 2 more, which"));
    }
}
