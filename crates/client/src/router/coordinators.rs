//! The coordinators of the groups and transactional ids that are in use.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::Address;

/// The key type of FindCoordinator, and the id.
pub(super) type Key = (i8, String);

/// At most so many coordinators are remembered.
const COORDINATORS_MAX: usize = 10_000;

/// One that no request has needed for so long is forgotten. Most ids of short-lived groups never come again.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The least time between two searches for those.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Coordinators {
    /// Each with the time of its latest use.
    known: BTreeMap<Key, (Address, Instant)>,
    swept_at: Option<Instant>,
}

impl Coordinators {
    pub(super) fn get(&mut self, key: &Key, now: Instant) -> Option<Address> {
        let (address, used_at) = self.known.get_mut(key)?;
        *used_at = now;
        Some(address.clone())
    }

    pub(super) fn insert(&mut self, key: Key, address: Address, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.known.retain(|_, (_, used_at)| now < *used_at + IDLE_MAX);
            self.swept_at = Some(now);
        }
        if self.known.len() >= COORDINATORS_MAX {
            self.known.clear();
        }
        self.known.insert(key, (address, now));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        self.known.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_pass_by_are_forgotten_and_one_in_use_is_not() {
        let mut coordinators = Coordinators::default();
        let began = Instant::now();
        let resident = (0, "billing".to_owned());
        let address = Address::advertised("kafka", 9092);
        coordinators.insert(resident.clone(), address.clone(), began);
        for second in 1..=600 {
            let now = began + Duration::from_secs(second);
            coordinators.insert((0, format!("job-{second}")), address.clone(), now);
            assert_eq!(coordinators.get(&resident, now), Some(address.clone()));
            assert!(coordinators.known.len() <= 36, "after {second} s");
        }
    }

    #[test]
    fn a_crowd_at_one_moment_stays_within_the_bound() {
        let mut coordinators = Coordinators::default();
        let now = Instant::now();
        for number in 0..=COORDINATORS_MAX {
            coordinators.insert((1, number.to_string()), Address::advertised("kafka", 9092), now);
        }
        assert!(coordinators.known.len() <= COORDINATORS_MAX);
    }
}
