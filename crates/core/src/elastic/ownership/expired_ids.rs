//! Small slice ids whose holder is gone without a word: its session has expired, another process has replaced it as a
//! static member, or the broker has restarted since.
//!
//! While small ids are short, these are offered to the groups that [`takes_early_ids`] admits. [`EarlyIds`] has the rule
//! that makes this safe. The waits here only keep an id from a client that is known to be still at it.

use std::collections::BTreeSet;

use super::Ownership;
use super::small_ids::{LARGEST, takes_early_ids};
use crate::cursor::{EarlyIds, IdUse, Position, SliceId, SliceIds, SliceOffset};
use crate::elastic::clients::Clients;
use crate::group::Topics;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::{LOOKALIKE_WAIT_MS_MAX, SMALL_SLICE_IDS_RESERVED};

impl Ownership {
    /// Begins to track the offsets under a partition's small ids, unless that has begun.
    pub(super) fn track_early_ids(&mut self, group: &GroupEdit<'_, '_>, tp: TopicPartition) {
        if self.early_ids.contains_key(&tp) {
            return;
        }
        let model = group.model();
        let topics = group.topics();
        self.early_ids.retain(|tp, _| model.slice_ids(*tp).is_some());
        let early_ids = model.slice_ids(tp).map(|pool| {
            // No id is taken early before the pool has grown this far.
            let may_have_been_short = pool
                .largest_used()
                .is_some_and(|id| id.get() + SMALL_SLICE_IDS_RESERVED > LARGEST.get());
            EarlyIds::unknown(pool, topics.high_watermark(tp.0, tp.1), |holder| {
                may_have_been_short && takes_early_ids(model.view(holder), topics, tp)
            })
        });
        self.early_ids.insert(tp, early_ids.unwrap_or_default());
    }

    /// Offers the resting ids that no member has and no client fetches, while the partition is short of small ids.
    pub(super) fn offer_ids(&mut self, group: &GroupEdit<'_, '_>, clients: &Clients, tp: TopicPartition) {
        self.track_early_ids(group, tp);
        let now = group.now();
        let (Some(pool), Some(early_ids)) = (group.model().slice_ids(tp), self.early_ids.get_mut(&tp)) else {
            return;
        };
        if !is_short(pool, now.wall_ms) {
            return early_ids.withdraw_offers();
        }
        if !takes_early_ids(group.view(), group.topics(), tp) {
            return;
        }
        let retired_by_ms = now.wall_ms.saturating_sub_unsigned(LOOKALIKE_WAIT_MS_MAX);
        let quiet_since_ms = now.mono_ms.saturating_sub(LOOKALIKE_WAIT_MS_MAX);
        let retired = pool.small().filter_map(|(id, used)| {
            matches!(used, IdUse::Retired { since_ms } if since_ms <= retired_by_ms).then_some(id)
        });
        let mut ids = Vec::from_iter(retired.filter(|id| {
            pool.is_resting(*id, now.wall_ms)
                && !early_ids.is_offered(*id)
                && !early_ids.was_fetched(*id, quiet_since_ms)
        }));
        if ids.is_empty() {
            return;
        }
        let of_members = self.small_ids.of_members(tp);
        let fetched = clients.last_fetched_slices(tp);
        ids.retain(|id| !of_members.contains(id) && !fetched.contains(id));
        early_ids.offer(ids);
    }

    /// Counts the resting ids above `above` that a group can take now.
    pub(super) fn count_early_ids(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
        above: Option<SliceId>,
        now_ms: i64,
    ) -> u32 {
        let count = || {
            let early_ids = self.early_ids.get(&tp).filter(|ids| ids.has_offers())?;
            let pool = group.model.slice_ids(tp)?;
            let position = self.positions(group).lowest(tp)?;
            let passed = early_ids.passed(pool, position, now_ms);
            let count = u32::try_from(passed.filter(|id| Some(*id) > above).count()).ok()?;
            takes_early_ids(group, topics, tp).then_some(count)
        };
        count().unwrap_or(0)
    }

    /// Returns what is known of the offsets under a partition's small ids, if a group has needed those.
    pub(in crate::elastic) fn early_ids(&self, tp: TopicPartition) -> Option<&EarlyIds> {
        self.early_ids.get(&tp)
    }

    /// Notes a Fetch of any client, at a partition that ends at `end`. The time is in monotonic milliseconds.
    pub(crate) fn note_fetch(&mut self, tp: TopicPartition, at: SliceOffset, end: Offset, now_ms: u64) {
        if let Some(slice) = at.slice()
            && let Some(early_ids) = self.early_ids.get_mut(&tp)
        {
            let offset = at.offset().min(end);
            early_ids.fetched(Position { slice, offset }, now_ms);
        }
    }

    /// Notes that a reader outside the group gets the whole log under the id of `at`, up to `end`.
    pub(crate) fn note_log_read(&mut self, tp: TopicPartition, at: SliceOffset, end: Offset) {
        if let Some(slice) = at.slice()
            && let Some(early_ids) = self.early_ids.get_mut(&tp)
        {
            early_ids.log_read(slice, end);
        }
    }

    /// Forgets the offsets under the ids of topics that leave the shard or arrive. Another shard has served them meanwhile.
    pub(crate) fn forget_topics(&mut self, topics: &BTreeSet<TopicId>) {
        self.early_ids.retain(|tp, _| !topics.contains(&tp.0));
    }
}

/// Returns whether a partition has fewer free small ids than it keeps for groups that need them.
fn is_short(pool: &SliceIds, now_ms: i64) -> bool {
    pool.left(LARGEST, now_ms) < SMALL_SLICE_IDS_RESERVED
}
