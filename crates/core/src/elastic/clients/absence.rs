//! Tracks members without a connection, to tell one that is reconnecting from one whose process has died.
//!
//! A dead member stays in its group until its session expires. Meanwhile other clients with its client id and
//! address must not be taken for it.

use std::collections::BTreeMap;

use super::MemberKey;

/// The members that had no connection at the last planning round of their group.
#[derive(Debug, Default)]
pub(super) struct Absences {
    members: BTreeMap<MemberKey, Absence>,
}

#[derive(Debug)]
struct Absence {
    /// When the member was first found without a connection, in monotonic milliseconds.
    since_ms: u64,
    is_overdue: bool,
}

impl Absences {
    /// Notes that a member has no connection at `now_ms`. It is presumed dead after `grace_ms` of that.
    pub(super) fn note(&mut self, member: MemberKey, now_ms: u64, grace_ms: u64) {
        let absence = self.members.entry(member).or_insert(Absence {
            since_ms: now_ms,
            is_overdue: false,
        });
        absence.is_overdue = now_ms.saturating_sub(absence.since_ms) >= grace_ms;
    }

    /// Forgets a member that has connected again or left its group.
    pub(super) fn end(&mut self, group: &str, member_id: &str) {
        if !self.members.is_empty() {
            self.members.remove(&(group.to_owned(), member_id.to_owned()));
        }
    }

    /// Returns whether a member has been absent for its whole grace period.
    pub(super) fn is_overdue(&self, group: &str, member_id: &str) -> bool {
        let absence = self.members.get(&(group.to_owned(), member_id.to_owned()));
        absence.is_some_and(|absence| absence.is_overdue)
    }
}
