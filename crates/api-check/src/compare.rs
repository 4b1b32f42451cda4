//! Compares the listing of the release with the current one.
//!
//! A type that moved has another name in the current listing. So each type name in the release's listing is
//! first resolved as a path in the current crates, as the compiler would do for a program written against the
//! release.

use crate::exports::Exports;
use crate::listing::{Facts, Listing, REQUIRES};

/// Returns one message for each path or fact of `released` that no longer holds. Additions are not reported,
/// except for trait items without a default.
pub(crate) fn breaking_changes(released: &Listing, current: &Listing, exports: &Exports<'_>) -> Vec<String> {
    let mut breaks = Vec::new();
    let implied = implied_traits(current);
    for (kind, path, facts) in released.entries() {
        let is_type = ["struct", "enum", "union", "trait"].contains(&kind);
        let name = exports.resolve(path).filter(|_| is_type).unwrap_or(path);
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
    let is_in_path = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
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
