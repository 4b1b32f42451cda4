//! Keeps the parts of `elastic` in their order (see ARCHITECTURE.md).
//!
//! Both lists of exceptions may only shrink: an entry that no longer applies is a fault too.

use std::collections::BTreeSet;

use super::server_parts::first_names;

const ROOT: &str = "crates/core/src/elastic/";

/// Each may use only those before it. Modules that are not listed have no state, or route events to the parts.
const PARTS: &[&str] = &[
    "planner",
    "gate",
    "estimator",
    "clients",
    "ownership",
    "delivery",
    "steering",
    "starts",
    "pauses",
    "control",
    "layout",
    "deferral",
    "failing",
    "tenants",
    "dead_letters",
    "drill",
];

/// The files with an `impl Elastic`, through which any part can reach any other.
const WITH_IMPL: &[&str] = &[
    "brakes.rs",
    "dead_letters/fetches.rs",
    "dead_letters/mod.rs",
    "dead_letters/parking.rs",
    "drill.rs",
    "held_back.rs",
    "mod.rs",
    "pauses/postponed.rs",
    "skip.rs",
    "starts/ageing.rs",
    "steering/overtaken.rs",
];

/// The files that use a later part, each with that part.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("clients/numbering.rs", "ownership"),
    ("delivery/verdict.rs", "dead_letters"),
];

fn rank(part: &str) -> Option<usize> {
    PARTS.iter().position(|known| *known == part)
}

/// Returns the part behind a field of `Elastic`.
fn part_of_field(field: &str) -> &str {
    match field {
        "postponed" => "pauses",
        "deferrals" => "deferral",
        "trends" => "layout",
        "drills" => "drill",
        other => other,
    }
}

fn without_comments(text: &str) -> String {
    Vec::from_iter(text.lines().filter_map(|line| line.split("//").next())).join("\n")
}

fn has_impl(code: &str) -> bool {
    code.lines().any(|line| line.starts_with("impl Elastic"))
}

/// Returns the later parts that the code of a file imports, or reaches through a field of `Elastic`.
fn later_parts(path: &str, code: &str) -> BTreeSet<String> {
    let Some(own) = path.split(['/', '.']).next().and_then(rank) else {
        return BTreeSet::new();
    };
    let to_root = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
    let paths = code
        .match_indices("elastic::")
        .chain(code.match_indices(&to_root));
    let mut used = Vec::from_iter(paths.flat_map(|(at, root)| first_names(&code[at + root.len()..])));
    if has_impl(code) {
        let receivers = code
            .match_indices("self")
            .map(|(at, word)| &code[at + word.len()..]);
        let fields = receivers.filter_map(|rest| rest.trim_start().strip_prefix('.'));
        used.extend(fields.flat_map(first_names).map(part_of_field));
    }
    let later = used.into_iter().filter(|part| rank(part) > Some(own));
    later.map(str::to_owned).collect()
}

/// Returns one message for each difference between a Rust file and the lists.
pub(super) fn faults(file: &str, text: &str) -> Vec<String> {
    let is_test = |path: &&str| path.contains("tests") || path.ends_with("_test.rs");
    let Some(path) = file.strip_prefix(ROOT).filter(|path| !is_test(path)) else {
        return Vec::new();
    };
    let code = without_comments(text);
    let mut faults = Vec::new();
    match (has_impl(&code), WITH_IMPL.contains(&path)) {
        (true, false) => faults.push(format!(
            "{file}: add no `impl Elastic`; write a method of the part that owns the state"
        )),
        (false, true) => faults.push(format!("{file}: remove it from WITH_IMPL in {}", file!())),
        _ => {}
    }
    let used = later_parts(path, &code);
    let listed = EXCEPTIONS.iter().filter(|(of, _)| *of == path);
    let allowed = BTreeSet::from_iter(listed.map(|(_, part)| (*part).to_owned()));
    for part in used.difference(&allowed) {
        faults.push(format!("{file}: it must not use `{part}`, which is a later part"));
    }
    for part in allowed.difference(&used) {
        faults.push(format!(
            "{file}: remove its exception for `{part}` from {}",
            file!()
        ));
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_parts_new_impls_and_unused_exceptions_are_faults() {
        for (path, text, count) in [
            ("delivery/new.rs", "use crate::elastic::steering::Steering;", 1),
            (
                "delivery/new.rs",
                "use crate::elastic::{control::Control, clients};",
                1,
            ),
            ("delivery/mod.rs", "use super::{control, steering};", 2),
            (
                "delivery/new.rs",
                "impl Elastic {\n self\n .postponed.told() }",
                2,
            ),
            ("held_back.rs", "", 1),
            ("delivery/new.rs", "use super::control; // elastic::steering", 0),
            ("control/new.rs", "use crate::elastic::{delivery, steering};", 0),
            ("tests/new.rs", "impl Elastic {}", 0),
        ] {
            let found = faults(&format!("{ROOT}{path}"), text);
            assert_eq!(found.len(), count, "{path}: {text}: {found:?}");
        }
    }
}
