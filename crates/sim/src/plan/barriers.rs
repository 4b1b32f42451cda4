//! Gives some runs rare records without a key, and batches that the broker cannot open. Slices have to merge at both.
//!
//! In all other runs a third of the records have no key, and every group accepts that.

use anabranch_core::elastic::SignKind;

use super::{Backend, Plan};
use crate::rng::Rng;
use crate::world::{Keep, World};

/// How many of a hundred runs whose groups are enabled, and that have no focus and no lasting backlog, have barriers.
const PERCENT: u64 = 20;

/// How many of a hundred of those accept records without a key, which leaves the batches.
const ACCEPTED_PERCENT: u64 = 20;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6261_7272;

/// Returns whether the run of a seed has barriers.
pub fn has_barriers(seed: u64, backend: Backend) -> bool {
    Plan::draw(&mut World::new(seed, Keep::Nothing), backend).has_barriers
}

impl Plan {
    /// Draws whether the run has barriers, and leaves its randomness as it is.
    pub(super) fn draw_barriers(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        let has_backlog = self.groups.iter().any(|group| group.backlog_until_ms.is_some());
        self.has_barriers =
            self.broker.is_declared() && self.broker.focus.is_none() && !has_backlog && rng.percent(PERCENT);
        if self.has_barriers {
            self.broker
                .elastic
                .push(("record.validation.enable", "false".to_owned()));
            self.accepted
                .extend(rng.percent(ACCEPTED_PERCENT).then_some(SignKind::MissingKeys));
        } else {
            self.broker
                .elastic
                .push((SignKind::SETTING, SignKind::MissingKeys.name().to_owned()));
        }
    }
}
