//! Seeds that fail because of a bug or a limit of the broker that is not fixed yet. The README describes each.
//!
//! Such a seed is run, and its violation is printed and counted. It does not fail its set.

use crate::oracle::{Violation, commits, delivery, idle, log_start, rising, slices};
use crate::plan::{Backend, Layout};

const SPREAD: Backend = Backend::Upstream(Layout::Spread);

/// The back end, the seeds, and the invariant that they violate.
const FAILING: [(Backend, &[u64], &str); 6] = [
    (SPREAD, &[59_201_257, 59_302_982], delivery::DRAINED),
    (SPREAD, &[59_300_966], slices::POSITION),
    (SPREAD, &[59_302_027], rising::SENTENCE),
    (SPREAD, &[59_302_863], commits::READ),
    (SPREAD, &[59_302_885], log_start::SENTENCE),
    (SPREAD, &[59_302_903], idle::SENTENCE),
];

/// Returns whether a seed is listed with this violation.
pub fn is_listed(backend: Backend, seed: u64, violation: &Violation) -> bool {
    let mut all = FAILING.into_iter();
    all.any(|(on, seeds, invariant)| {
        on == backend && seeds.contains(&seed) && invariant == violation.invariant
    })
}
