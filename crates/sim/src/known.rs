//! Seeds that fail because of a bug or a limit of the broker that is not fixed yet. The README describes each.
//!
//! Such a seed is run, and its violation is printed and counted. It does not fail its set.

use crate::oracle::{Violation, progress};
use crate::plan::Backend;

/// The back end, the seeds, and the invariant that they violate.
const FAILING: [(Backend, &[u64], &str); 1] = [(Backend::Embedded, &[131_503_151], progress::DELIVERED)];

/// Returns whether a seed is listed with this violation.
pub fn is_listed(backend: Backend, seed: u64, violation: &Violation) -> bool {
    let mut all = FAILING.into_iter();
    all.any(|(on, seeds, invariant)| {
        on == backend && seeds.contains(&seed) && invariant == violation.invariant
    })
}
