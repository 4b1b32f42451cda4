//! Gives some runs an operator who defers, and groups that fall behind.

use super::Plan;
use crate::broker::deferring::Deferring;
use crate::rng::Rng;

/// How many of a hundred runs whose groups are enabled, and that have no focus, have the operator.
const PERCENT: u64 = 35;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6465_6665;

/// The faults last so much longer, since a deferral needs a backlog first. In milliseconds.
const LONGER_MS: u64 = 8_000;

impl Plan {
    /// Draws the operator, and leaves the run's randomness as it is.
    pub(super) fn draw_deferrals(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        if !self.broker.is_declared() || self.broker.focus.is_some() || !rng.percent(PERCENT) {
            return;
        }
        self.broker.deferring = Some(Deferring { seed: rng.bits() });
        self.chaos_ms += LONGER_MS;
        if rng.percent(70) {
            for client in &mut self.clients {
                client.slow_down(rng.between(20_000, 120_000));
            }
        }
    }
}
