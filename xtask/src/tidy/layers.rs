//! Keeps Kafka's group coordinator and elastic groups apart in `anabranch-core` (see ARCHITECTURE.md).

const GROUP: &str = "crates/core/src/group/";

/// The parts of `elastic` that have state, and the struct that holds them. The planner's data types are not among
/// them: the group model stores its decisions.
const ELASTIC_STATE: &[&str] = &[
    "Elastic",
    "clients",
    "control",
    "delivery",
    "estimator",
    "ownership",
    "steering",
];

/// Returns one message for each line of a Rust file that crosses the boundary.
pub(super) fn faults(file: &str, text: &str) -> Vec<String> {
    let is_test = file.contains("/tests/");
    let is_elastic = file.split('/').any(|directory| directory == "elastic");
    // `mod.rs` re-exports the elastic types under their public paths.
    let is_group = file.strip_prefix(GROUP).is_some_and(|rest| rest != "mod.rs");
    let mut faults = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default().trim();
        let words: Vec<&str> = code.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let names_coordinator = words.contains(&"Coordinator") || words.contains(&"GroupCoordinator");
        let names_elastic_state =
            code.contains("elastic::") && words.iter().any(|word| ELASTIC_STATE.contains(word));
        let fault = if is_elastic && names_coordinator && words.first() == Some(&"impl") {
            "elastic code has no `impl Coordinator`; add the method to the part that owns the state"
        } else if is_elastic && names_coordinator && !is_test && file.starts_with("crates/core/") {
            "elastic code does not call the coordinator; use `GroupEdit`, and return `Rebalance::Needed`"
        } else if is_group && !is_test && (names_elastic_state || words.contains(&"Coordinator")) {
            "group code reaches elastic groups only through group/hooks.rs"
        } else if file.contains("/src/share/") && (code.contains("elastic::") || code.contains("cursor::")) {
            "share groups use nothing of `elastic` or `cursor`"
        } else {
            continue;
        };
        faults.push(format!("{file}:{}: {fault}", index + 1));
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_cross_the_boundary_are_named() {
        for (file, line) in [
            ("elastic/delivery/fetch.rs", "impl Coordinator {"),
            ("elastic/tests/moves.rs", "impl crate::group::Coordinator {"),
            ("group/elastic/act.rs", "impl<H: Hooks> GroupCoordinator<H> {"),
            ("elastic/control/mod.rs", "fn plan(groups: &mut Coordinator) {"),
            ("group/join.rs", "use crate::elastic::ownership::Ownership;"),
            ("group/join.rs", "use crate::elastic::{Elastic, Mode};"),
            ("group/join.rs", "impl Coordinator {"),
            ("share/acquire.rs", "use crate::cursor::Pieces;"),
        ] {
            let file = format!("crates/core/src/{file}");
            let found = faults(&file, &format!("\n{line}\n"));
            assert_eq!(found.len(), 1, "{file}: {line}");
            assert!(found[0].starts_with(&format!("{file}:2: ")), "{found:?}");
        }
    }

    #[test]
    fn comments_tests_the_facade_and_the_planners_types_are_allowed() {
        for (file, line) in [
            ("elastic/mod.rs", "//! [`Coordinator`] routes the rest."),
            (
                "elastic/tests/mod.rs",
                "fn apply(coordinator: &mut Coordinator) {",
            ),
            ("coordinator/slices.rs", "impl Coordinator {"),
            (
                "group/model/change.rs",
                "use crate::elastic::{Decision, Refusal};",
            ),
            ("group/mod.rs", "pub use crate::elastic::delivery::SliceFetch;"),
        ] {
            assert_eq!(faults(&format!("crates/core/src/{file}"), line), [""; 0]);
        }
    }
}
