//! Tells a client that has closed its idle connections from one whose process has ended.
//!
//! A process that ends closes all its connections at once, and a consumer that closes does so just after its last request. A
//! client that closes idle connections in the background (`connections.max.idle.ms`) closes first the one on which it has
//! fetched, and the one to its coordinator after a further silence. Its application may still be at work then.

use std::collections::BTreeMap;

use super::MemberKey;

/// Connections that close within so many milliseconds of each other, or of a request, are not closed for being idle.
const IDLE_MS_MIN: u64 = 4_000;

/// The members that have closed a connection on which they fetched slices, and have fetched none since.
#[derive(Debug, Default)]
pub(super) struct IdleConnections {
    members: BTreeMap<MemberKey, Closing>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    /// It has a connection to its coordinator, and has last used or closed one at this monotonic time.
    Begun { active_ms: u64 },
    /// It has closed that one too, for being idle.
    Done,
}

fn key(group: &str, member_id: &str) -> MemberKey {
    (group.to_owned(), member_id.to_owned())
}

impl IdleConnections {
    /// Notes that a member which is still connected has closed a connection on which it has fetched.
    pub(super) fn fetch_connection_closed(&mut self, group: &str, member_id: &str, now_ms: u64) {
        self.members
            .insert(key(group, member_id), Closing::Begun { active_ms: now_ms });
    }

    /// Notes a group request of a member.
    pub(super) fn request_sent(&mut self, group: &str, member_id: &str, now_ms: u64) {
        if !self.members.is_empty()
            && let Some(closing) = self.members.get_mut(&key(group, member_id))
        {
            *closing = Closing::Begun { active_ms: now_ms };
        }
    }

    /// Notes that a member has closed its last connection to the coordinator.
    pub(super) fn last_connection_closed(&mut self, member: MemberKey, now_ms: u64) {
        if let Some(Closing::Begun { active_ms }) = self.members.remove(&member)
            && now_ms.saturating_sub(active_ms) >= IDLE_MS_MIN
        {
            self.members.insert(member, Closing::Done);
        }
    }

    /// Forgets a member that fetches again, or is gone.
    pub(super) fn forget(&mut self, group: &str, member_id: &str) {
        if !self.members.is_empty() {
            self.members.remove(&key(group, member_id));
        }
    }
}

impl super::Clients {
    /// Returns whether a member's process may be running: it is connected, or has only closed idle connections.
    pub(crate) fn may_be_running(&self, group: &str, member_id: &str) -> bool {
        self.is_connected(group, member_id)
            || self.idle.members.get(&key(group, member_id)) == Some(&Closing::Done)
    }

    /// Returns whether a member has sent a group request or fetched its slice on a connection.
    pub(crate) fn is_used_by(
        &self,
        connection: crate::group::Connection,
        group: &str,
        member_id: &str,
    ) -> bool {
        self.by_connection(connection)
            .any(|user| user.group() == group && user.member_id() == member_id)
    }

    /// Notes a member's own leave, which binds no connection.
    pub(in crate::elastic) fn member_leaves(&mut self, group: &str, member_id: &str, now_ms: u64) {
        self.idle.request_sent(group, member_id, now_ms);
    }

    /// Notes what the end of a connection shows of the members that have used it. Call it once they are unbound.
    pub(super) fn note_closed(&mut self, fetchers: &[super::Certain], bound: Vec<MemberKey>) {
        for fetcher in fetchers {
            if self.is_connected(fetcher.group(), fetcher.member_id()) {
                self.idle
                    .fetch_connection_closed(fetcher.group(), fetcher.member_id(), self.planned_ms);
            }
        }
        for member in bound {
            if !self.connection_counts.contains_key(&member) {
                self.idle.last_connection_closed(member, self.planned_ms);
            }
        }
    }
}
