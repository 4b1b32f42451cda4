//! Member ids that were handed out and nobody has joined with yet (KIP-394).
//!
//! A client that names an id which is neither a member's nor offered was a member and does not know that it was expelled.
//! Taken back as if nothing had happened, it would go on at positions that others have passed meanwhile.

use std::collections::VecDeque;

use crate::group::ids::fresh_part;
use crate::limits::{MEMBER_IDS_OFFERED_MAX, reached};

/// The newest ids that were offered, oldest first. Volatile: after a restart a client that comes with one begins anew.
#[derive(Debug, Default)]
pub(in crate::group) struct PendingIds {
    ids: VecDeque<u128>,
}

impl PendingIds {
    /// This id is handed out. The oldest one is forgotten if there are too many.
    pub(in crate::group) fn offer(&mut self, id: &str) {
        if reached::MEMBER_IDS_OFFERED_MAX.when(self.ids.len() >= MEMBER_IDS_OFFERED_MAX) {
            self.ids.pop_front();
        }
        self.ids.extend(fresh_part(id));
    }

    /// Somebody comes with this id: whether it was offered. It is so once.
    pub(super) fn take(&mut self, id: &str) -> bool {
        let at = fresh_part(id).and_then(|fresh| self.ids.iter().rposition(|offered| *offered == fresh));
        at.and_then(|at| self.ids.remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::ids::member_id;

    #[test]
    fn an_id_is_taken_once_and_only_the_newest_are_remembered() {
        let id = |n: usize| member_id("c", (n as u128).to_be_bytes());
        let mut offered = PendingIds::default();
        offered.offer(&id(0));
        assert!(!offered.take(&id(1)) && !offered.take("") && !offered.take("c"));
        assert!(offered.take(&id(0)));
        assert!(!offered.take(&id(0)), "once");
        (0..=MEMBER_IDS_OFFERED_MAX).for_each(|n| offered.offer(&id(n)));
        assert!(!offered.take(&id(0)), "forgotten");
        assert!(offered.take(&id(1)));
    }
}
