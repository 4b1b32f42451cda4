//! Draws which records of a run lack their key. In most runs none does, and no group accepts such records.

use anabranch_core::elastic::SignKind;

use super::{Backend, Plan};
use crate::rng::Rng;
use crate::world::{Keep, World};

/// How many of a hundred runs whose groups are enabled, and that have no focus and no lasting backlog, have barriers.
const PERCENT: u64 = 20;

/// How many of a hundred of those accept records without a key, which leaves the batches.
const ACCEPTED_PERCENT: u64 = 20;

/// How many of a hundred runs without barriers have [`Keys::OftenMissing`].
const OFTEN_MISSING_PERCENT: u64 = 15;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6261_7272;

/// Which records have a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// All of them.
    Present,
    /// A few records lack their key, and some batches cannot be opened. Slices have to merge at both.
    Barriers,
    /// A third of the records lack their key, and every group accepts that.
    OftenMissing,
}

/// Returns whether the run of a seed has barriers.
pub fn has_barriers(seed: u64, backend: Backend) -> bool {
    Plan::draw(&mut World::new(seed, Keep::Nothing), backend).keys == Keys::Barriers
}

impl Plan {
    /// Draws which records have a key, and leaves the run's randomness as it is.
    pub(super) fn draw_keys(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        let has_backlog = self.groups.iter().any(|group| group.backlog_until_ms.is_some());
        if self.broker.is_declared() && self.broker.focus.is_none() && !has_backlog && rng.percent(PERCENT) {
            self.keys = Keys::Barriers;
            self.broker
                .elastic
                .push(("record.validation.enable", "false".to_owned()));
            self.accepted
                .extend(rng.percent(ACCEPTED_PERCENT).then_some(SignKind::MissingKeys));
        } else if rng.percent(OFTEN_MISSING_PERCENT) {
            self.keys = Keys::OftenMissing;
            self.accepted.push(SignKind::MissingKeys);
        }
        if let Some(upstream) = &mut self.broker.upstream {
            upstream.accepts_missing_keys = self.keys == Keys::OftenMissing;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Layout;

    #[test]
    fn four_of_five_enabled_runs_do_not_accept_missing_keys() {
        for backend in [Backend::Embedded, Backend::Upstream(Layout::Spread)] {
            let plans = (1..=1_000).map(|seed| Plan::draw(&mut World::new(seed, Keep::Nothing), backend));
            let enabled = Vec::from_iter(plans.filter(|plan| plan.broker.is_declared()));
            let accepts = |plan: &&Plan| plan.accepted.contains(&SignKind::MissingKeys);
            let accepting = enabled.iter().filter(accepts).count();
            assert!(
                (enabled.len() / 10..=enabled.len() / 5).contains(&accepting),
                "{accepting} of {}",
                enabled.len()
            );
        }
    }
}
