//! Gives the members of the second group the client ids, addresses and libraries of those of the first, as two applications
//! on one host have by default.

use super::Plan;
use crate::client::member::Member;
use crate::rng::Rng;

/// In how many of a hundred runs with two such groups.
const PERCENT: u64 = 25;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x7365_636f;

impl Plan {
    /// Replaces those members, and leaves the run's randomness as it is.
    pub(super) fn draw_second_group(&mut self, rng: &Rng) {
        let mut rng = Rng::new(rng.clone().bits() ^ SALT);
        let members_of = |group: &str| {
            let all = self.clients.iter().enumerate();
            let members = all.filter_map(|(index, client)| Some((index, client.habits()?.clone())));
            Vec::from_iter(members.filter(|(_, habits)| habits.group == group))
        };
        let pairs = members_of("alpha").into_iter().zip(members_of("beta"));
        if self.broker.focus.is_some() || !rng.percent(PERCENT) {
            return;
        }
        for ((first_index, first), (index, second)) in pairs {
            if let Some(habits) = first.in_other_group(&mut rng, first_index, &second) {
                self.clients[index] = Box::new(Member::new(index, habits));
            }
        }
    }
}
