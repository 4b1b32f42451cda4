//! Names the members that are kept for the quiet partitions, and says why.

use std::collections::BTreeMap;

use anabranch_core::group::elastic::Separation;

use super::plural;
use crate::admin::outlook::Keepers;

/// A sentence names so many members.
const NAMES_MAX: usize = 4;

/// Lists members for a sentence. `client_ids` has the client id of each. A member is named by that, unless another has the same.
pub(in crate::admin) fn member_names(members: &[String], client_ids: &BTreeMap<String, String>) -> String {
    let names = members.iter().take(NAMES_MAX).map(|id| {
        let is_unique = |name: &&String| client_ids.values().filter(|other| other == name).count() == 1;
        client_ids.get(id).filter(is_unique).unwrap_or(id).as_str()
    });
    let names = Vec::from_iter(names).join(", ");
    match members.len() {
        ..=NAMES_MAX => names,
        count => format!("{names} and {} more", count - NAMES_MAX),
    }
}

pub(super) fn describe(separation: &Separation, client_ids: &BTreeMap<String, String>) -> Keepers {
    let names = member_names(&separation.keepers, client_ids);
    let count = separation.keepers.len();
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
