//! Members that hold a slice and do not fetch it (`elastic.watchdog.fetch.ms`).
//!
//! A member that has records to read in its slice, has none uncommitted, and does not fetch has paused the
//! partition ([`MemberState::Paused`]). It gets no more slots, and nothing is revoked from it, since most clients
//! forget a pause at a revocation. Its next Fetch ends that.
//!
//! A member with uncommitted records does not count, however long it takes: it may be processing them, and clients
//! fetch only what they have room for.

use std::collections::BTreeMap;

use crate::elastic::partition_map::PartitionMap;
use crate::elastic::{MemberState, Reading, Snapshot};
use crate::group::model::TopicPartition;

/// The readers of all split partitions.
#[derive(Debug, Default)]
pub(super) struct FetchWatchdog {
    readers: PartitionMap<BTreeMap<String, Watched>>,
}

impl FetchWatchdog {
    /// Notes a Fetch that waits until `until_ms` (monotonic). New readers are added by [`Self::check`].
    pub(super) fn fetched(&mut self, group: &str, tp: TopicPartition, member_id: &str, until_ms: u64) {
        if let Some(reader) = self
            .readers
            .get_mut(group, tp)
            .and_then(|readers| readers.get_mut(member_id))
        {
            reader.fetched(until_ms);
        }
    }

    /// Checks all readers of a group. A member that is found paused counts as such from the next snapshot on.
    pub(super) fn check(&mut self, group: &str, snapshot: &Snapshot) {
        for (topic, view) in &snapshot.topics {
            for (partition, state) in &view.partitions {
                let Reading::Divided(split) = &state.reading else {
                    continue;
                };
                let readers = self.readers.get_or_default(group, (*topic, *partition));
                readers.retain(|member_id, _| split.shares.contains_key(member_id));
                for (member_id, slice) in &split.shares {
                    let member = snapshot.members.get(member_id);
                    let is_present = member.is_some_and(|member| member.state != MemberState::Away);
                    let has_to_read = slice.remaining > 0 && slice.handed_out == 0 && !slice.blind;
                    let should_fetch = is_present && has_to_read && !state.awaits_yield;
                    let reader = readers.entry(member_id.clone()).or_default();
                    reader.check(
                        snapshot.now.mono_ms,
                        should_fetch,
                        view.settings.watchdog_fetch_ms,
                    );
                }
            }
        }
    }

    pub(super) fn is_paused(&self, group: &str, tp: TopicPartition, member_id: &str) -> bool {
        let reader = self
            .readers
            .get(group, tp)
            .and_then(|readers| readers.get(member_id));
        reader.is_some_and(|reader| reader.is_paused)
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.readers.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.readers.remove_group(group);
    }
}

/// One member as the reader of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Watched {
    /// Until when its latest Fetch waits for records, in monotonic milliseconds.
    until_ms: u64,
    /// Since when it should have fetched.
    since_ms: Option<u64>,
    is_paused: bool,
}

impl Watched {
    fn fetched(&mut self, until_ms: u64) {
        self.until_ms = self.until_ms.max(until_ms);
        self.since_ms = None;
        self.is_paused = false;
    }

    fn check(&mut self, now_ms: u64, should_fetch: bool, timeout_ms: u64) {
        if !should_fetch || now_ms < self.until_ms {
            self.since_ms = None;
            return;
        }
        let since_ms = *self.since_ms.get_or_insert(now_ms);
        self.is_paused |= now_ms.saturating_sub(since_ms) >= timeout_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE_MS: u64 = 10_000;

    fn is_paused(watched: &mut Watched, now_ms: u64, should_fetch: bool) -> bool {
        watched.check(now_ms, should_fetch, PATIENCE_MS);
        watched.is_paused
    }

    #[test]
    fn a_member_that_does_not_fetch_is_paused_until_it_does() {
        let mut watched = Watched::default();
        assert!(!is_paused(&mut watched, 0, true));
        assert!(!is_paused(&mut watched, 9_999, true));
        assert!(is_paused(&mut watched, 10_000, true));
        watched.fetched(21_000);
        assert!(!is_paused(&mut watched, 22_000, true));
        assert!(is_paused(&mut watched, 32_000, true));
    }

    #[test]
    fn a_fetch_that_waits_and_having_nothing_to_read_are_no_silence() {
        let mut watched = Watched::default();
        watched.fetched(30_000);
        assert!(
            !is_paused(&mut watched, 29_000, true),
            "it waits for more to come"
        );
        assert!(!is_paused(&mut watched, 30_000, true));
        assert!(
            !is_paused(&mut watched, 39_000, false),
            "it had nothing to ask for"
        );
        assert!(!is_paused(&mut watched, 40_000, true));
        assert!(!is_paused(&mut watched, 49_000, true));
        assert!(is_paused(&mut watched, 50_000, true));
    }
}
