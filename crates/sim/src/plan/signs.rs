//! Gives some enabled groups a sign against a split, which the operator accepts in half of the runs.

use anabranch_core::elastic::SignKind;

use super::{Group, Plan};
use crate::client::admin::LOOKUP;
use crate::rng::Rng;

/// How many of a hundred runs that may have the topic [`LOOKUP`] have it.
const LOOKUP_PERCENT: u64 = 10;

/// Keeps these draws apart from others that start at the same state.
const SALT: u64 = 0x7369_676e;

/// Lets a group also read a topic that is compacted at times. Returns whether it does.
pub(super) fn draw_lookup(rng: &Rng, group: &mut Group) -> bool {
    let has_lookup = Rng::new(rng.clone().bits() ^ SALT).percent(LOOKUP_PERCENT);
    group.topics.extend(has_lookup.then(|| LOOKUP.to_owned()));
    has_lookup
}

impl Plan {
    /// Draws the signs that the operator accepts, and leaves the run's randomness as it is.
    pub(super) fn draw_accepted(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ !SALT);
        let has_stranger = self.clients.iter().any(|client| client.is_strange());
        let has_lookup = self.groups[0].topics.iter().any(|topic| topic == LOOKUP);
        for (kind, is_present) in [
            (SignKind::Client, has_stranger),
            (SignKind::Compacted, has_lookup),
        ] {
            if is_present && self.broker.is_declared() && rng.percent(50) {
                self.accepted.push(kind);
            }
        }
        if !self.accepted.is_empty() {
            let names = Vec::from_iter(self.accepted.iter().map(|kind| kind.name()));
            self.configure_groups(SignKind::SETTING, &names.join(","));
        }
    }

    /// Has the administrator give all groups a setting, before it creates a topic.
    pub(crate) fn configure_groups(&mut self, key: &'static str, value: &str) {
        for group in &self.groups {
            self.clients[0].configure_group(&group.name, key, value);
        }
    }
}
