//! Seeds that fail because of a bug or a limit of the broker that is not fixed yet. The README describes each.
//!
//! In a set, such a seed's violation is printed and counted, and does not fail the set. `--known` runs all of them, and
//! fails if one no longer shows its violation.

use std::io::Write;

use crate::Run;
use crate::client::member;
use crate::oracle::commits::{FORWARD, retention};
use crate::oracle::{
    Violation, delivery, enabling, idle, progress, queues, scripts, slices, starts, steering, tenants, topics,
};
use crate::plan::{Backend, Layout};
use crate::world::Keep;

/// A seed that fails.
struct Failure {
    backend: Backend,
    seed: u64,
    /// The invariant that it violates.
    invariant: &'static str,
}

const FAILING: &[Failure] = &[
    embedded(140_000_066, starts::SENTENCE),
    embedded(140_000_614, idle::SENTENCE),
    embedded(140_001_185, delivery::DRAINED),
    embedded(140_001_215, enabling::NO_MOVES),
    embedded(142_000_466, idle::SENTENCE),
    embedded(142_000_666, steering::PAUSE),
    embedded(142_001_514, slices::RECORDS),
    embedded(142_001_981, delivery::DRAINED),
    embedded(144_001_012, idle::SENTENCE),
    embedded(146_000_440, member::WITHIN),
    embedded(146_001_913, retention::SENTENCE),
    embedded(162_000_837, delivery::DRAINED),
    embedded(162_001_651, FORWARD),
    embedded(163_001_647, idle::SENTENCE),
    embedded(2_000_174_000_247, tenants::APART),
    embedded(2_000_192_002_321, queues::SETTLED),
    at_nodes(301, idle::SENTENCE),
    at_nodes(2_000_000_000_019, topics::SENTENCE),
    at_nodes(2_000_188_000_129, scripts::READER),
    at_nodes(2_000_193_000_810, scripts::READER),
    at_nodes(2_000_193_002_209, tenants::APART),
    on_fixed_shards(15, scripts::READER),
    on_fixed_shards(85, scripts::READER),
    on_fixed_shards(161, progress::FORWARD),
];

const fn embedded(seed: u64, invariant: &'static str) -> Failure {
    Failure {
        backend: Backend::Embedded,
        seed,
        invariant,
    }
}

const fn at_nodes(seed: u64, invariant: &'static str) -> Failure {
    Failure {
        backend: Backend::Upstream(Layout::Spread),
        seed,
        invariant,
    }
}

const fn on_fixed_shards(seed: u64, invariant: &'static str) -> Failure {
    Failure {
        backend: Backend::Upstream(Layout::Fixed),
        seed,
        invariant,
    }
}

/// Returns whether a seed is listed with this violation.
pub fn is_listed(backend: Backend, seed: u64, violation: &Violation) -> bool {
    FAILING.iter().any(|listed| {
        listed.backend == backend && listed.seed == seed && listed.invariant == violation.invariant
    })
}

/// Runs the listed seeds, and returns whether each still violates its invariant.
///
/// # Errors
/// Those of writing.
pub fn check(out: &mut impl Write) -> std::io::Result<bool> {
    check_list(out, FAILING)
}

fn check_list(out: &mut impl Write, list: &[Failure]) -> std::io::Result<bool> {
    let mut outdated = 0;
    for listed in list {
        let run = match listed.backend {
            Backend::Embedded => Run::new(listed.seed, Keep::Nothing),
            Backend::Upstream(layout) => Run::upstream(listed.seed, layout, Keep::Nothing, None),
        };
        let violated = run.finish().violation.map(|violation| violation.invariant);
        if violated != Some(listed.invariant) {
            outdated += 1;
            writeln!(
                out,
                "seed {}{} is listed with \"{}\", but violates {}; correct src/known.rs and the README",
                listed.seed,
                listed.backend.flags(),
                listed.invariant,
                violated.unwrap_or("nothing"),
            )?;
        }
    }
    let verdict = if outdated == 0 { "ok" } else { "FAILED" };
    writeln!(
        out,
        "{verdict}: {} listed seeds, {outdated} of them outdated",
        list.len()
    )?;
    Ok(outdated == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_seed_that_passes_fails_the_check() {
        let passing = embedded(1, "a rule");
        let mut out = Vec::new();
        assert!(!check_list(&mut out, &[passing]).unwrap());
        assert!(String::from_utf8(out).unwrap().contains("violates nothing"));
    }

    #[test]
    fn the_readme_describes_exactly_the_listed_seeds() {
        let (_, section) = include_str!("../README.md")
            .split_once("## Failing seeds")
            .unwrap();
        let (section, _) = section.split_once("\n## ").unwrap();
        let seed_of_row = |row: &str| row.strip_prefix("| ")?.split(' ').next()?.parse().ok();
        let described: Vec<u64> = section.lines().filter_map(seed_of_row).collect();
        assert_eq!(
            described,
            Vec::from_iter(FAILING.iter().map(|listed| listed.seed))
        );
    }
}
