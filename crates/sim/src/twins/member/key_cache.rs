//! The keys whose state a member has loaded since its last revocation.

use std::collections::BTreeSet;

use crate::twins::input::Record;

#[derive(Default)]
pub(super) struct KeyCache {
    /// The partitions of which all keys are cached.
    warm: BTreeSet<i32>,
    keys: BTreeSet<(i32, u32)>,
}

impl KeyCache {
    /// Returns the cache of a member that has had these partitions for long.
    pub(super) fn warm(partitions: BTreeSet<i32>) -> Self {
        Self {
            warm: partitions,
            keys: BTreeSet::new(),
        }
    }

    /// Caches a record's key, and returns whether it was missing.
    pub(super) fn load(&mut self, record: &Record) -> bool {
        !self.warm.contains(&record.partition) && self.keys.insert((record.partition, record.key))
    }
}
