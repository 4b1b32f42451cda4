//! Lends members to the keepers while the quiet keys have a backlog. Moments are monotonic milliseconds.
//!
//! A keeper that is a little faster than its records arrive never falls behind further, but may take an hour to catch up.

use crate::elastic::layout::WINDOW_MS;

/// Whether all members that the other keys can spare are keepers for now.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    is_lending: bool,
    has_lent: bool,
    /// Since when every round has called for the opposite of `is_lending`.
    differs_since_ms: Option<u64>,
}

impl CatchUp {
    pub(super) fn is_lending(&self) -> bool {
        self.is_lending
    }

    /// Notes whether quiet records wait too long in a round. `commit_ms` is the keepers' commit interval, within which
    /// that says nothing. Returns whether the members are lent once more, so that the keepers are too few for good.
    pub(super) fn observe(&mut self, now_ms: u64, is_late: bool, commit_ms: u64) -> bool {
        if is_late == self.is_lending {
            self.differs_since_ms = None;
            return false;
        }
        let since_ms = *self.differs_since_ms.get_or_insert(now_ms);
        if now_ms < since_ms.saturating_add(WINDOW_MS.max(commit_ms.saturating_mul(2))) {
            return false;
        }
        self.is_lending = is_late;
        self.differs_since_ms = None;
        is_late && std::mem::replace(&mut self.has_lent, true)
    }
}
