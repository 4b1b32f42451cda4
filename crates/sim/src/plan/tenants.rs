//! The seeds of `--tenants`: loud keys, a failing key, keepers, and an operator who brakes keys and partitions.

use super::{Backend, Plan};
use crate::broker::tenants::{KEEPERS, Tenancy};
use crate::client::{FailingKey, Hardship};
use crate::focus::Focus;
use crate::record;
use crate::rng::Rng;
use crate::world::{Keep, World};

/// The runs of this seed and all above have tenants.
pub const FIRST_SEED: u64 = 2_000_000_000_000;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x7465_6e61;

/// The faults last so much longer, since a loud key needs a backlog first. In milliseconds.
const LONGER_MS: u64 = 8_000;

const FAILING_KEY: &str = "elastic.failing.key.ms";
const QUIET_WAIT: &str = "elastic.quiet.wait.ms";

/// Returns whether the run of a seed has tenants.
pub fn has_tenants(seed: u64, backend: Backend) -> bool {
    let plan = Plan::draw(&mut World::new(seed, Keep::Nothing), backend);
    plan.broker.tenancy.is_some()
}

impl Plan {
    /// Draws the tenants and their operator, and leaves the run's randomness as it is.
    pub(super) fn draw_tenants(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        let is_enabled = self.broker.is_declared();
        // A group that is not enabled has only the brakes of topics.
        if self.broker.focus.is_some_and(Focus::is_narrow) || (!is_enabled && rng.percent(70)) {
            return;
        }
        let has_backlog = self.groups.iter().any(|group| group.backlog_until_ms.is_some());
        let has_keepers = is_enabled && (has_backlog || rng.percent(60));
        let tenancy = Tenancy {
            seed: rng.bits(),
            has_loud_keys: has_keepers || rng.percent(50),
            has_keepers,
            has_brakes: !has_keepers || rng.percent(if has_backlog { 40 } else { 75 }),
            // The oracle of transactions expects each record's output once.
            resets_keys: !self.groups.iter().any(|group| group.transacts),
            holds_suspensions: !has_backlog && rng.percent(50),
            has_twins: self.broker.upstream.is_none() && rng.percent(4),
        };
        self.broker.tenancy = Some(tenancy);
        if has_keepers {
            self.configure_groups(KEEPERS, &rng.between(1, 2).to_string());
            self.broker.elastic.retain(|(key, _)| *key != QUIET_WAIT);
            let wait_ms = rng.between(200, 3_000).to_string();
            self.broker.elastic.push((QUIET_WAIT, wait_ms));
        }
        // A group that defers rejects the brakes, and the reverse.
        let has_deferred = self.broker.deferring.is_some();
        self.broker.deferring.take_if(|_| has_backlog || rng.percent(60));
        if !has_deferred && !has_backlog {
            self.chaos_ms += LONGER_MS;
            let mut of_hardships = Rng::new(rng.bits());
            self.burden_members(&mut rng, &mut of_hardships);
        }
        if rng.percent(25) {
            let from_ms = rng.between(2_000, self.chaos_ms);
            let failing = FailingKey {
                key: record::key_of_number(rng.below(2)),
                from_ms,
                until_ms: from_ms + rng.between(3_000, 20_000),
                goes_back: rng.percent(60),
            };
            // The default would leave few of these short failures the time to move their key.
            if failing.goes_back && is_enabled && rng.percent(70) {
                self.configure_groups(FAILING_KEY, &rng.between(1_000, 2_000).to_string());
            }
            let hardship = Hardship::FailingKey(failing);
            self.clients.iter_mut().for_each(|client| client.burden(hardship));
        }
    }
}
