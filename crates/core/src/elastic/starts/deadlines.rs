//! How long the starts of a group are kept after the broker has caused a rebalance.
//!
//! The stored deadline is a time of the wall clock. It can pass in the middle of the rebalance, because that clock is set
//! forward or the broker is down. So the starts are also kept for as long by the monotonic clock, from each recovery anew.

use std::collections::BTreeMap;

use super::KEEP_MARGIN_MS;
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::ids::Now;

/// Kafka's default `max.poll.interval.ms`, for a group without members.
const REBALANCE_TIMEOUT_ASSUMED_MS: i32 = 300_000;

/// The deadline of each group, in monotonic milliseconds. Volatile.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Deadlines {
    until_ms: BTreeMap<String, u64>,
}

impl Deadlines {
    /// Keeps the starts for as long as a rebalance that begins now can take. Returns that deadline by the wall clock.
    pub(in crate::elastic) fn extend(&mut self, group: GroupView<'_>, now: Now) -> i64 {
        let timeouts = group.members().map(|state| state.member.rebalance_timeout_ms);
        let kept_ms = 2 * i64::from(timeouts.max().unwrap_or(REBALANCE_TIMEOUT_ASSUMED_MS)) + KEEP_MARGIN_MS;
        let until_ms = self.until_ms.entry(group.id.to_owned()).or_default();
        *until_ms = now.mono_ms.saturating_add_signed(kept_ms).max(*until_ms);
        now.wall_ms.saturating_add(kept_ms)
    }

    /// Begins the time anew for a group whose rebalance may not have ended.
    pub(super) fn recover(&mut self, group: GroupView<'_>, topics: &dyn Topics, now: Now) {
        let has_deadline = group
            .state
            .is_some_and(|state| state.starts.kept_until_ms.is_some());
        if has_deadline && group.members().next().is_some() && group.needed_starts(topics).next().is_some() {
            self.extend(group, now);
        }
    }

    /// Returns whether a new owner of a partition without a commit is to begin at its start.
    pub(super) fn are_kept(&self, group: GroupView<'_>, now: Now) -> bool {
        let is_stored = group
            .state
            .is_some_and(|state| state.starts.are_kept(now.wall_ms));
        let is_running = self
            .until_ms
            .get(group.id)
            .is_some_and(|until_ms| now.mono_ms < *until_ms);
        let has_split = group
            .consumer()
            .is_some_and(|consumer| !consumer.shared.is_empty());
        is_stored || is_running || has_split
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.until_ms.remove(group);
    }
}
