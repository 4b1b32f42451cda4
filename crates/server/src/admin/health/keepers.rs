//! Names the members that are kept for the quiet partitions, and says why.

use std::collections::BTreeMap;

use anabranch_core::group::elastic::Separation;

use super::plural;
use crate::admin::outlook::Keepers;

/// The sentence names so many keepers.
const NAMES_MAX: usize = 4;

/// `client_ids` has the client id of each member. A keeper is named by that, unless another member has the same.
pub(super) fn describe(separation: &Separation, client_ids: &BTreeMap<String, String>) -> Keepers {
    let names = separation.keepers.iter().take(NAMES_MAX).map(|id| {
        let is_unique = |name: &&String| client_ids.values().filter(|other| other == name).count() == 1;
        client_ids.get(id).filter(is_unique).unwrap_or(id).as_str()
    });
    let mut names = Vec::from_iter(names).join(", ");
    let count = separation.keepers.len();
    if count > NAMES_MAX {
        names = format!("{names} and {} more", count - NAMES_MAX);
    }
    let mut text = format!(
        "The partitions without a backlog have {} of their own ({names}), because {}.",
        plural(count as u64, "keeper"),
        separation.cause.reason()
    );
    if !separation.has_helpers {
        text += " No member is left to help with the backlog: add members, or raise elastic.quiet.wait.ms if the other partitions can wait.";
    }
    Keepers {
        reason: separation.cause.name().to_owned(),
        members: separation.keepers.clone(),
        text,
    }
}
