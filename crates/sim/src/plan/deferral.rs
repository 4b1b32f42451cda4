//! Gives some runs an operator who defers, and groups that fall behind.

use super::Plan;
use crate::broker::deferring::Deferring;
use crate::client::Hardship;
use crate::rng::Rng;

/// How many of a hundred runs whose groups are enabled, and that have no focus, have the operator.
const PERCENT: u64 = 35;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6465_6665;

/// The faults last so much longer, since a deferral needs a backlog first. In milliseconds.
const LONGER_MS: u64 = 8_000;

/// How many of a hundred such runs have a hot key, and how many have each [`Hardship`].
const HOT_KEY_PERCENT: u64 = 25;
const HARDSHIP_PERCENT: u64 = 15;

impl Plan {
    /// Draws the operator, and leaves the run's randomness as it is.
    pub(super) fn draw_deferrals(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        if !self.broker.is_declared() || self.broker.focus.is_some() || !rng.percent(PERCENT) {
            return;
        }
        let seed = rng.bits();
        let mut of_hardships = Rng::new(seed ^ SALT);
        let has_hot_key = of_hardships.percent(HOT_KEY_PERCENT);
        self.broker.deferring = Some(Deferring { seed, has_hot_key });
        self.chaos_ms += LONGER_MS;
        self.burden_members(&mut rng, &mut of_hardships);
    }

    /// Makes the members slow in most runs, and gives them each hardship in some.
    pub(super) fn burden_members(&mut self, rng: &mut Rng, of_hardships: &mut Rng) {
        if rng.percent(70) {
            for client in &mut self.clients {
                client.slow_down(rng.between(20_000, 120_000));
            }
        }
        let long_calls = Hardship::LongCalls(of_hardships.between(1_200_000, 2_400_000));
        for hardship in [long_calls, Hardship::Outages, Hardship::Uncommitted] {
            if of_hardships.percent(HARDSHIP_PERCENT) {
                self.clients.iter_mut().for_each(|client| client.burden(hardship));
            }
        }
    }
}
