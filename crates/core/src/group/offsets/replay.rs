//! Gives a member the chance to show that it no longer has a [kept offset](super::kept_offsets).
//!
//! A kept offset is also the end of the replay, and a commit of it counts only after a commit of another one. Most
//! members commit every few seconds, and would finish a short replay between two commits. So a replay begins with one
//! record, and the others wait for its commit. The end of that wait only lets records through, and proves nothing.

use std::collections::BTreeMap;

use crate::group::api::Connection;
use crate::ids::Offset;

/// The longest wait of one connection for the other records, in milliseconds. Automatic commits come twice in that time.
pub(crate) const WAIT_MS_MAX: u64 = 10_000;

/// The most connections that wait in one partition. Readers with the member's client id and host wait too.
const WAITS_MAX: usize = 64;

/// What a Fetch gets at the beginning of a replay, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplayLimit {
    Nothing,
    FirstRecord,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    /// Where the connection has begun to read.
    from: Offset,
    since_ms: u64,
}

/// The replay of one partition by its latest owner.
#[derive(Debug, Default)]
pub(super) struct Replay {
    member_id: String,
    waits: BTreeMap<Connection, Wait>,
}

impl Replay {
    /// Returns the replay of this member. What is known of a former owner is dropped.
    pub(super) fn of(&mut self, member_id: &str) -> &mut Self {
        if self.member_id != member_id {
            *self = Self {
                member_id: member_id.to_owned(),
                ..Self::default()
            };
        }
        self
    }

    /// Returns the limit of a Fetch below a kept offset that may be the member's; `None` if it has none.
    pub(super) fn limit(
        &mut self,
        connection: Connection,
        offset: Offset,
        now_ms: u64,
    ) -> Option<ReplayLimit> {
        if self.waits.len() >= WAITS_MAX && !self.waits.contains_key(&connection) {
            return None;
        }
        let begun = Wait {
            from: offset,
            since_ms: now_ms,
        };
        let wait = self.waits.entry(connection).or_insert(begun);
        // A client that asks for the first record again has dropped it, as librdkafka does at a pause.
        if offset <= wait.from {
            *wait = begun;
            return Some(ReplayLimit::FirstRecord);
        }
        (now_ms < wait.since_ms + WAIT_MS_MAX).then_some(ReplayLimit::Nothing)
    }
}
