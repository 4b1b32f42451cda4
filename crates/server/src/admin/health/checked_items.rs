//! Finds the items of the safety checklist that a group's members show.

use std::collections::BTreeSet;

use anabranch_core::node::Node;

use crate::admin::model::Health;
use crate::admin::outlook::CheckedItem;
use crate::admin::visibility::Visibility;

/// Numbers in the checklist.
const NO_JOINS: usize = 10;
const CLIENT_LIBRARY: usize = 11;

/// Sets [`Health::checked_items`], unless the group has members that the broker does not see.
pub(super) fn describe(health: &mut Health, node: &Node, visible: &Visibility) {
    let consumer = node
        .groups()
        .groups()
        .get(&health.group)
        .and_then(|group| group.consumer());
    let states = consumer
        .into_iter()
        .flat_map(|consumer| consumer.members.values());
    let members = Vec::from_iter(states.map(|state| &state.member));
    if members.is_empty()
        || health
            .custody
            .as_ref()
            .is_some_and(|custody| custody.direct_members > 0)
    {
        return;
    }
    let topics = BTreeSet::from_iter(members.iter().flat_map(|member| &member.topics));
    let has_pattern = members
        .iter()
        .any(|member| member.regex.as_ref().is_some_and(|regex| !regex.is_empty()));
    if topics.len() == 1 && !has_pattern && topics.iter().all(|topic| visible.topic(topic)) {
        health.checked_items.push(CheckedItem {
            item: NO_JOINS,
            text: "this group subscribes to one topic".to_owned(),
        });
    }
    if members.iter().all(|member| member.eligibility().is_ok()) {
        health.checked_items.push(CheckedItem {
            item: CLIENT_LIBRARY,
            text: "every member's library is supported".to_owned(),
        });
    }
}
