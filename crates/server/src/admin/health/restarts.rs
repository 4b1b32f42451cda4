//! Names the members that hang at a record which has been skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::keepers::member_names;
use crate::admin::model::Health;

/// Replaces the action of a group in which a skip waits for a member. `client_ids` is by member id.
pub(super) fn describe(health: &mut Health, client_ids: &BTreeMap<String, String>) {
    let stalls = health.stalls.iter().filter(|stall| stall.needs_restart);
    let hung = BTreeSet::from_iter(stalls.filter_map(|stall| stall.member.clone()));
    let names = member_names(&Vec::from_iter(hung.iter().cloned()), client_ids);
    let (whom, subject) = match hung.len() {
        0 => return,
        1 => ("member", "It has"),
        _ => ("members", "They have"),
    };
    health.action = Some(format!(
        "Restart the {whom} {names}. {subject} not polled since a record was skipped, and may still be working on that one. \
         Skipping the next record would lose it, and would not help."
    ));
}
