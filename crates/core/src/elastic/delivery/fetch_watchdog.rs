//! Members that hold a slice and do not fetch it (`elastic.watchdog.fetch.ms`).
//!
//! A member that has records to read in its slice, has none uncommitted, and does not fetch is either positioned
//! outside its slice or has paused the partition. The broker cannot tell which. So the partition is revoked from
//! the member once and assigned again, which makes it fetch its position. If it still does not read, it counts as
//! paused ([`MemberState::Paused`]): it gets no more slots, and its backlog can move to other members as that of
//! any slow member. Its next Fetch ends that.
//!
//! A member with uncommitted records is left alone, however long it takes: it may be processing them, and clients
//! fetch only what they have room for.

use std::collections::BTreeMap;

use crate::elastic::partition_map::PartitionMap;
use crate::elastic::{MemberState, Reading, Snapshot};
use crate::group::model::TopicPartition;
use crate::slots::SlotSet;

/// The readers of all split partitions.
#[derive(Debug, Default)]
pub(super) struct FetchWatchdog {
    readers: PartitionMap<BTreeMap<String, Watched>>,
}

impl FetchWatchdog {
    /// Notes a Fetch that waits until `until_ms` (monotonic). New readers are added by [`Self::overdue`].
    pub(super) fn fetched(&mut self, group: &str, tp: TopicPartition, member_id: &str, until_ms: u64) {
        if let Some(reader) = self
            .readers
            .get_mut(group, tp)
            .and_then(|readers| readers.get_mut(member_id))
        {
            reader.fetched(until_ms);
        }
    }

    /// Checks all readers of a group, and returns those that are to revoke a partition now, with their slots.
    /// A member that is found paused counts as such from the next snapshot on.
    pub(super) fn overdue<'a>(
        &mut self,
        group: &str,
        snapshot: &'a Snapshot,
    ) -> Vec<(TopicPartition, &'a str, &'a SlotSet)> {
        let mut overdue = Vec::new();
        for (topic, view) in &snapshot.topics {
            for (partition, state) in &view.partitions {
                let Reading::Divided(split) = &state.reading else {
                    continue;
                };
                let tp = (*topic, *partition);
                let readers = self.readers.get_or_default(group, tp);
                readers.retain(|member_id, _| split.shares.contains_key(member_id));
                for (member_id, slice) in &split.shares {
                    let member = snapshot.members.get(member_id);
                    let is_present = member.is_some_and(|member| member.state != MemberState::Away);
                    let has_to_read = slice.remaining > 0 && slice.handed_out == 0 && !slice.blind;
                    let should_fetch = is_present && has_to_read && !state.awaits_yield;
                    let reader = readers.entry(member_id.clone()).or_default();
                    if reader.check(
                        snapshot.now.mono_ms,
                        should_fetch,
                        view.settings.watchdog_fetch_ms,
                    ) {
                        overdue.push((tp, member_id.as_str(), &slice.slots));
                    }
                }
            }
        }
        overdue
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
    /// The partition was revoked from it for that reason before.
    was_revoked: bool,
    /// It did not fetch after that either.
    is_paused: bool,
}

impl Watched {
    fn fetched(&mut self, until_ms: u64) {
        self.until_ms = self.until_ms.max(until_ms);
        self.since_ms = None;
        self.is_paused = false;
    }

    /// Returns whether the partition is to be revoked from the member now.
    fn check(&mut self, now_ms: u64, should_fetch: bool, timeout_ms: u64) -> bool {
        if !should_fetch || now_ms < self.until_ms {
            self.since_ms = None;
            return false;
        }
        let since_ms = *self.since_ms.get_or_insert(now_ms);
        if now_ms.saturating_sub(since_ms) < timeout_ms {
            return false;
        }
        self.is_paused = self.was_revoked;
        let is_first = !self.was_revoked;
        if is_first {
            self.was_revoked = true;
            self.since_ms = None;
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE_MS: u64 = 10_000;

    fn look(watched: &mut Watched, now_ms: u64, could: bool) -> bool {
        watched.check(now_ms, could, PATIENCE_MS)
    }

    #[test]
    fn a_member_gets_one_turn_and_is_paused_if_that_does_not_help() {
        let mut watched = Watched::default();
        assert!(!look(&mut watched, 0, true));
        assert!(!look(&mut watched, 9_999, true));
        assert!(look(&mut watched, 10_000, true));
        assert!(!look(&mut watched, 10_500, true), "the time begins anew");
        assert!(!watched.is_paused);
        assert!(!look(&mut watched, 20_500, true));
        assert!(watched.is_paused);
        watched.fetched(21_000);
        assert!(!watched.is_paused);
        assert!(!look(&mut watched, 22_000, true));
        assert!(!look(&mut watched, 32_000, true), "never a second turn");
        assert!(watched.is_paused);
    }

    #[test]
    fn a_fetch_that_waits_and_having_nothing_to_read_are_no_silence() {
        let mut watched = Watched::default();
        watched.fetched(30_000);
        assert!(!look(&mut watched, 29_000, true), "it waits for more to come");
        assert!(!look(&mut watched, 30_000, true));
        assert!(!look(&mut watched, 39_000, false), "it had nothing to ask for");
        assert!(!look(&mut watched, 40_000, true));
        assert!(!look(&mut watched, 49_000, true));
        assert!(look(&mut watched, 50_000, true));
    }
}
