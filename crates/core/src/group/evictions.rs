//! The groups whose members a node has removed, and that they have yet to join again.
//!
//! Such a group looks empty in Kafka, although its application runs. Kafka would then let a tool reset or delete it.

use std::collections::BTreeMap;

use crate::limits::EVICTED_REJOIN_MS;

/// Until when members are expected back, by group, in monotonic milliseconds. Volatile.
#[derive(Debug, Default)]
pub(crate) struct Evictions {
    until_ms: BTreeMap<String, u64>,
}

impl Evictions {
    /// Notes that all members of a group are removed.
    pub(crate) fn evicted(&mut self, group: &str, now_ms: u64) {
        self.until_ms.retain(|_, until_ms| now_ms < *until_ms);
        self.until_ms
            .insert(group.to_owned(), now_ms.saturating_add(EVICTED_REJOIN_MS));
    }

    /// Notes that a group has a member again.
    pub(super) fn joined(&mut self, group: &str) {
        self.until_ms.remove(group);
    }

    /// Returns whether the members of a group are expected back.
    pub(crate) fn awaits_members(&self, group: &str, now_ms: u64) -> bool {
        self.until_ms
            .get(group)
            .is_some_and(|until_ms| now_ms < *until_ms)
    }
}
