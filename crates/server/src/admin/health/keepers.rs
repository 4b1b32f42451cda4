//! Names the members that are kept for the quiet partitions, and says why.

use std::collections::BTreeMap;

use anabranch_core::group::elastic::Separation;

use super::plural;
use crate::admin::outlook::Keepers;

/// A sentence names so many members.
const NAMES_MAX: usize = 4;

/// Returns a member's client id, with the end of its member id if that is needed to tell it from others.
pub(super) fn member_name(member: &str, client_ids: &BTreeMap<String, String>) -> String {
    match client_ids.get(member).filter(|id| !id.is_empty()) {
        Some(id) if client_ids.values().filter(|other| *other == id).count() == 1 => id.clone(),
        Some(id) => format!(
            "{id}..{}",
            &member[member.floor_char_boundary(member.len().saturating_sub(6))..]
        ),
        None => member.to_owned(),
    }
}

/// Lists members for a sentence. `client_ids` has the client id of each.
pub(in crate::admin) fn member_names(members: &[String], client_ids: &BTreeMap<String, String>) -> String {
    let names = members
        .iter()
        .take(NAMES_MAX)
        .map(|id| member_name(id, client_ids));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_one_client_id_keep_it_with_the_ends_of_their_ids() {
        let clients = [
            ("Zk3Qw7+aR0uXw1cE9abcde", "rdkafka"),
            ("p0TTy2mbQ4Ko1Lr8s12345", "rdkafka"),
            ("x", "app"),
        ];
        let client_ids =
            BTreeMap::from(clients.map(|(member, client)| (member.to_owned(), client.to_owned())));
        assert_eq!(
            member_names(&Vec::from_iter(client_ids.keys().cloned()), &client_ids),
            "rdkafka..9abcde, rdkafka..s12345, app"
        );
    }
}
