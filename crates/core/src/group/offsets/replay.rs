//! Finds out whether a member's commit of a [kept offset](super::kept_offsets) is the end of its replay.
//!
//! That a record was sent proves nothing, since clients fetch far ahead. But a member that has processed one record of
//! the partition no longer has the old offset. So a replay begins with one record, and the others wait:
//!
//! ```text
//! the first record --+-- the member commits another offset --> it has no kept offset any more
//!                    +-- no repeat for SILENCE_MS -----------> a kept offset counts once its records were sent
//!                    +-- it repeats until WAIT_MS_MAX -------> it gets the others, and the kept offset does not count
//! ```
//!
//! The second way is for members that commit rarely. It is a guess: their client may still have the first record in its
//! queue. [`super::kept_offsets`] therefore also looks at the other offsets in a commit.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::api::Connection;
use crate::ids::Offset;

/// How long a member has to commit its first record, in milliseconds. Automatic commits come twice in that time.
pub(crate) const SILENCE_MS: u64 = 10_000;

/// The longest wait of one connection for the other records, in milliseconds.
pub(crate) const WAIT_MS_MAX: u64 = 2 * SILENCE_MS;

/// The most connections that wait in one partition. Readers with the member's client id and host wait too.
const WAITS_MAX: usize = 64;

/// What a Fetch gets at the beginning of a replay, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplayLimit {
    Nothing,
    FirstRecord,
}

/// A Fetch below a kept offset that may be the owner's.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplayFetch {
    pub(super) connection: Connection,
    pub(super) offset: Offset,
    /// Whether its first record would take the member to a kept offset. A commit of that record would prove nothing.
    pub(super) is_at_last_record: bool,
    pub(super) now_ms: u64,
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
    /// The offset after the first record, once a Fetch has asked for it.
    after_first: Option<Offset>,
    /// Whether the member has let [`SILENCE_MS`] pass without a repeat.
    is_silent: bool,
    /// The kept offsets whose records were sent after that.
    reached: BTreeSet<Offset>,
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

    /// Returns whether a member's commit of a kept offset may be the end of its replay.
    pub(super) fn has_reached(&self, member_id: &str, offset: Offset) -> bool {
        self.member_id == member_id && self.reached.contains(&offset)
    }

    /// Returns whether the member got a first record before the others.
    pub(super) fn has_first_record(&self) -> bool {
        self.after_first.is_some()
    }

    /// Returns whether a commit of this offset covers no more than that record.
    pub(super) fn ends_at_first_record(&self, offset: Offset) -> bool {
        self.after_first.is_some_and(|after| offset <= after)
    }

    /// Returns the limit of a Fetch; `None` if it has none. The member has last repeated a kept offset at `repeated_ms`.
    pub(super) fn limit(&mut self, fetch: ReplayFetch, repeated_ms: Option<u64>) -> Option<ReplayLimit> {
        let is_full = self.waits.len() >= WAITS_MAX && !self.waits.contains_key(&fetch.connection);
        if self.is_silent || is_full {
            return None;
        }
        let begun = Wait {
            from: fetch.offset,
            since_ms: fetch.now_ms,
        };
        let wait = self.waits.entry(fetch.connection).or_insert(begun);
        // A client that asks for the first record again has dropped it, as librdkafka does at a pause.
        if fetch.offset <= wait.from && !fetch.is_at_last_record {
            *wait = begun;
            return Some(ReplayLimit::FirstRecord);
        }
        if fetch.offset > wait.from {
            self.after_first.get_or_insert(fetch.offset);
        }
        let silent_since_ms = wait.since_ms.max(repeated_ms.unwrap_or(0));
        self.is_silent = fetch.now_ms >= silent_since_ms + SILENCE_MS;
        let is_over = self.is_silent || fetch.now_ms >= wait.since_ms + WAIT_MS_MAX;
        (!is_over).then_some(ReplayLimit::Nothing)
    }

    /// Notes that the records before a kept offset were sent.
    pub(super) fn sent(&mut self, offset: Offset) {
        if self.is_silent {
            self.reached.insert(offset);
        }
    }

    /// Notes that the member was sent the records before a kept offset by a former process, which has let it wait.
    pub(super) fn sent_before_recovery(&mut self, offset: Offset) {
        self.reached.insert(offset);
    }

    /// Forgets what a member's silence had shown, because it still has a kept offset.
    pub(super) fn retract(&mut self, member_id: &str) {
        if self.member_id == member_id {
            self.is_silent = false;
            self.reached.clear();
        }
    }
}
