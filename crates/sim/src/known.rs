//! Seeds that fail because of a bug or a limit of the broker that is not fixed yet. The README describes each.
//!
//! Such a seed is run, and its violation is printed and counted. It does not fail its set.

use crate::oracle::{Violation, callbacks, slices, steering, tenants};
use crate::plan::{Backend, Layout};

/// The back end, the seeds, and the invariant that they violate.
const FAILING: [(Backend, &[u64], &str); 6] = [
    (
        Backend::Embedded,
        &[898, 129_206_219, 129_206_772, 4_000_130_001_096],
        slices::RECORDS,
    ),
    (Backend::Embedded, &[129_202_641], callbacks::REVOKED),
    (Backend::Embedded, &[129_200_116], steering::PAUSE),
    (Backend::Embedded, &[4_000_130_002_060], steering::PAUSE),
    (Backend::Embedded, &[4_000_130_001_483], tenants::APART),
    (
        Backend::Upstream(Layout::Spread),
        &[2_000_000_000_031],
        slices::RECORDS,
    ),
];

/// Returns whether a seed is listed with this violation.
pub fn is_listed(backend: Backend, seed: u64, violation: &Violation) -> bool {
    let mut all = FAILING.into_iter();
    all.any(|(on, seeds, invariant)| {
        on == backend && seeds.contains(&seed) && invariant == violation.invariant
    })
}
