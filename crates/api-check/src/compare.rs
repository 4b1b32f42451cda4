//! Compares the listing of the release with the current one, in both directions.
//!
//! A type that moved has another name in the current listing. So each type name in the release's listing is
//! first resolved as a path in the current crates, as the compiler would do for a program written against the
//! release.

use crate::exports::Exports;
use crate::listing::{EXHAUSTIVE, Facts, Listing, REQUIRES, is_in_path};

/// Returns one message for each path or fact of `released` that no longer holds. Of the additions it
/// reports those that break programs: trait items without a default, and members of exhaustive types.
pub(crate) fn breaking_changes(released: &Listing, current: &Listing, exports: &Exports<'_>) -> Vec<String> {
    let mut breaks = Vec::new();
    let implied = implied_traits(current);
    for (kind, path, facts) in released.entries() {
        let name = current_name(kind, path, exports);
        let Some(now) = current.facts(kind, name) else {
            breaks.push(format!("{kind} {path} is gone"));
            continue;
        };
        let same_type = format!("= {name}");
        let expected: Facts = facts.iter().map(|fact| rename_types(fact, exports)).collect();
        for fact in expected.difference(now).filter(|fact| **fact != same_type) {
            // An implementation of a trait's method may rely on the old bound.
            if kind != "trait"
                && implied
                    .iter()
                    .any(|(old, new)| now.contains(&relax(fact, old, new)))
            {
                continue;
            }
            let replacement = now
                .difference(&expected)
                .find(|new| subject(new) == subject(fact));
            breaks.push(match replacement {
                _ if fact.starts_with(EXHAUSTIVE) => format!(
                    "{kind} {path} breaks struct literals or exhaustive matches; put what is new into a new type\n    \
                     was: {fact}\n    now: {}",
                    replacement.map_or("a private or hidden member, or #[non_exhaustive]", String::as_str)
                ),
                Some(new) => format!("{kind} {path} changed\n    was: {fact}\n    now: {new}"),
                None => format!("{kind} {path} lost `{fact}`"),
            });
        }
        if !expected.contains(&same_type) {
            let required = now
                .difference(&expected)
                .filter_map(|fact| fact.strip_prefix(REQUIRES));
            breaks.extend(
                required.map(|item| format!("{kind} {path} now requires `{item}`; give it a default")),
            );
        }
    }
    breaks
}

/// Returns the paths and facts of `current` that none of the `known` listings has.
pub(crate) fn additions(known: &[&Listing], current: &Listing, exports: &Exports<'_>) -> Listing {
    let mut listed = Listing::default();
    for (kind, path, facts) in known.iter().flat_map(|listing| listing.entries()) {
        let name = current_name(kind, path, exports);
        listed.add(
            kind,
            name,
            facts.iter().map(|fact| rename_types(fact, exports)).collect(),
        );
        listed.add(kind, path, [format!("= {name}")].into());
    }
    let mut added = Listing::default();
    for (kind, path, facts) in current.entries() {
        match listed.facts(kind, path) {
            None => added.add(kind, path, facts.clone()),
            Some(listed) if facts.is_subset(listed) => {}
            Some(listed) => added.add(kind, path, facts - listed),
        }
    }
    added
}

/// Returns the structs and enums among some additions that could never gain a field or a variant.
pub(crate) fn exhaustive_types(added: &Listing) -> Vec<String> {
    let prefix = format!("{EXHAUSTIVE}:");
    added
        .entries()
        .filter(|(_, _, facts)| facts.iter().any(|fact| fact.starts_with(&prefix)))
        .map(|(kind, path, _)| format!("{kind} {path}"))
        .collect()
}

/// Returns the path under which the current listing has the facts of an entry. That of a type changes when it moves.
fn current_name<'a>(kind: &str, path: &'a str, exports: &'a Exports<'_>) -> &'a str {
    let is_type = ["struct", "enum", "union", "trait"].contains(&kind);
    exports.resolve(path).filter(|_| is_type).unwrap_or(path)
}

/// Returns each `(A, B)` with an `impl<T: A> B for T` that has no other bound.
fn implied_traits(listing: &Listing) -> Vec<(&str, &str)> {
    let facts = listing.entries().flat_map(|(_, _, facts)| facts);
    let impls = facts.filter_map(|fact| fact.strip_prefix("impl ")?.split_once(" for $0 where $0: "));
    impls
        .filter(|(_, bound)| !bound.contains('$'))
        .map(|(implied, bound)| (bound, implied))
        .collect()
}

/// Replaces a bound in the `where` clause of a fact about sized types.
fn relax(fact: &str, old: &str, new: &str) -> String {
    let Some((head, clause)) = fact.split_once(" where ").filter(|_| !fact.contains("?Sized")) else {
        return fact.to_owned();
    };
    let clause = format!("{clause},").replace(&format!(": {old},"), &format!(": {new},"));
    format!("{head} where {}", clause.trim_end_matches(','))
}

/// Replaces each path in a fact by the current name of the type that it leads to.
fn rename_types(fact: &str, exports: &Exports<'_>) -> String {
    let mut renamed = String::new();
    for piece in fact.split_inclusive(|c| !is_in_path(c)) {
        let path = piece.trim_end_matches(|c| !is_in_path(c) || c == ':');
        renamed += exports.resolve(path).unwrap_or(path);
        renamed += &piece[path.len()..];
    }
    renamed
}

/// Returns the start of a fact that says what it is about, such as `fn read` or `field offset`.
fn subject(fact: &str) -> &str {
    if fact.starts_with("impl ") {
        return fact;
    }
    fact.split(['(', '<', ':', '=']).next().unwrap_or(fact).trim_end()
}
