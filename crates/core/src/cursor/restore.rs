//! Slice ids after a restore. Until its next heartbeat a former member fetches a slice that it got after the backup. Which
//! ids those are is lost, but they followed the last id of the backup, so new slices get ids far from there.

use super::ids::{SliceIds, SliceIdsChange};
use super::offset::SliceId;
use super::step::Step;
use crate::node::restored_at_ms;

/// How long after a restore former members are expected, in milliseconds: twice the longest session.
const FORMER_MEMBERS_MS: u64 = 2 * crate::limits::SESSION_TIMEOUT_MS_MAX;

/// Returns how many low ids a restore skips: about half of them, and mostly another number if it is repeated.
fn low_ids_skipped(leader_epoch: i32) -> u32 {
    40 + leader_epoch.unsigned_abs() % 7 * 8
}

impl SliceIds {
    /// Returns the changes that move the round of the low ids on; `None` if none is free there.
    pub(crate) fn skip_ahead(
        &self,
        group: &str,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Option<Vec<SliceIdsChange>> {
        let low = SliceId::LAST_EXACT_IN_DOUBLE.get();
        let from = self.last[0]?.get() + low_ids_skipped(leader_epoch);
        let mut ids = (from..from + low / 4).filter_map(|number| SliceId::new(number % low));
        let id = ids.find(|id| self.get(*id).is_none())?;
        let group = group.to_owned();
        Some(vec![
            SliceIdsChange::Taken { id, group },
            SliceIdsChange::Retired {
                ids: vec![id],
                at_ms: now_ms,
            },
        ])
    }
}

impl Step<'_> {
    /// Has the step avoid the ids of former members, if the restore that began `leader_epoch` was recent.
    pub(crate) fn after_restore(&mut self, leader_epoch: i32) -> &mut Self {
        if leader_epoch > 0
            && self.world.now.wall_ms.abs_diff(restored_at_ms(leader_epoch)) < FORMER_MEMBERS_MS
        {
            self.prefers_above = if self.world.ids_up_to == SliceId::LAST {
                SliceId::new((1 << 15) + leader_epoch.unsigned_abs() % 1_021 * 64)
            } else {
                SliceId::new(low_ids_skipped(leader_epoch)).filter(|_| self.ids.last[0].is_none())
            };
        }
        self
    }

    /// Has the step take the lowest ids that fit, which leaves the most for members that stay long.
    pub(crate) fn with_lowest_ids(&mut self, takes_lowest: bool) -> &mut Self {
        self.takes_lowest = takes_lowest;
        self
    }
}
