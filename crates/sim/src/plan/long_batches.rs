//! Gives some runs members whose batches outlast their rebalance timeout, and which finish a batch before they revoke.

use super::Plan;
use crate::rng::Rng;

/// How many of a hundred runs whose groups are enabled, and that are arranged for nothing else, have such members.
const PERCENT: u64 = 8;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6261_7463;

/// The faults last so much longer, and come at most so often: each change of the members excuses a removal. In milliseconds.
const LONGER_MS: u64 = 10_000;
const FAULT_GAP_MS: u64 = 8_000;

impl Plan {
    /// Draws the rebalance timeout of those members, and leaves the run's randomness as it is.
    pub(super) fn draw_long_batches(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        let has_backlog = self.groups.iter().any(|group| group.backlog_until_ms.is_some());
        if !self.broker.is_declared() || self.broker.focus.is_some() || has_backlog || !rng.percent(PERCENT) {
            return;
        }
        self.rebalance_ms = rng.between(2_000, 3_000) as i32;
        self.chaos_ms += LONGER_MS;
        self.faults.thin_out(FAULT_GAP_MS);
        for client in &mut self.clients {
            client.outlast(self.rebalance_ms);
        }
    }
}
