//! Small slice ids that name a new slice although a client may still have offsets of the former one.
//!
//! A member whose session has expired may only be frozen. No wait and no closed connection proves that it is gone. So its
//! id returns by one rule, which holds whenever the member wakes up:
//!
//! **The group has committed beyond every offset that a client can have under the id, and the new slice is the front of
//! its chain.**
//!
//! An old offset then lies below the new slice and below the position of every slot. As a commit it covers no record and
//! no earlier slice, and as a Fetch it differs from the new holder's.
//!
//! All of this is volatile. The id rests in the pool until it is taken, so a restart only loses precision.

use std::collections::{BTreeMap, BTreeSet};

use super::divided::Chain;
use super::ids::{IdUse, SliceIds};
use super::offset::{Position, SliceId};
use super::step::Step;
use crate::ids::Offset;

/// The offsets that clients may have under the small ids of one partition, in all groups.
#[derive(Clone, Debug, Default)]
pub(crate) struct EarlyIds {
    reaches: BTreeMap<SliceId, IdReach>,
    /// Resting ids that a slice may take by the rule.
    offered: BTreeSet<SliceId>,
}

/// The log offsets that clients may have under one id.
#[derive(Clone, Copy, Debug, Default)]
struct IdReach {
    /// The highest of any client.
    furthest: Offset,
    /// The highest of a former holder. `None` unless the id was taken early.
    former: Option<Offset>,
    /// When a Fetch last named the id, in monotonic milliseconds.
    fetched_ms: Option<u64>,
}

impl EarlyIds {
    /// Begins with a pool whose past is unknown: a client may have any offset up to `end` under each id.
    /// `may_have_taken` says which groups may hold ids that they took early.
    pub(crate) fn unknown(pool: &SliceIds, end: Offset, may_have_taken: impl Fn(&str) -> bool) -> Self {
        let reaches = pool.small().map(|(id, used)| {
            let is_early = matches!(used, IdUse::Taken { group } if may_have_taken(group));
            let reach = IdReach {
                furthest: end,
                former: is_early.then_some(end),
                fetched_ms: None,
            };
            (id, reach)
        });
        Self {
            reaches: reaches.collect(),
            offered: BTreeSet::new(),
        }
    }

    /// Notes a Fetch of any client. Its id is no longer on offer.
    pub(crate) fn fetched(&mut self, at: Position, now_ms: u64) {
        self.offered.remove(&at.slice);
        if let Some(reach) = self.reaches.get_mut(&at.slice) {
            reach.furthest = reach.furthest.max(at.offset);
            reach.fetched_ms = Some(now_ms);
        }
    }

    /// Notes that a reader other than the holder gets the whole log under an id, up to `end`.
    pub(crate) fn log_read(&mut self, id: SliceId, end: Offset) {
        if let Some(reach) = self.reaches.get_mut(&id) {
            reach.furthest = reach.furthest.max(end);
            reach.former = reach.former.map(|former| former.max(end));
        }
    }

    /// Returns whether a Fetch has named an id after `since_ms`, in monotonic milliseconds.
    pub(crate) fn was_fetched(&self, id: SliceId, since_ms: u64) -> bool {
        self.reaches.get(&id).and_then(|reach| reach.fetched_ms) > Some(since_ms)
    }

    pub(crate) fn offer(&mut self, ids: impl IntoIterator<Item = SliceId>) {
        self.offered.extend(ids);
    }

    pub(crate) fn withdraw_offers(&mut self) {
        self.offered.clear();
    }

    pub(crate) fn is_offered(&self, id: SliceId) -> bool {
        self.offered.contains(&id)
    }

    pub(crate) fn has_offers(&self) -> bool {
        !self.offered.is_empty()
    }

    /// Iterates, in ascending order, over the offered ids that a group may take once it has committed up to `position`.
    pub(crate) fn passed<'a>(
        &'a self,
        pool: &'a SliceIds,
        position: Offset,
        now_ms: i64,
    ) -> impl Iterator<Item = SliceId> + 'a {
        self.offered.iter().copied().filter(move |id| {
            pool.is_resting(*id, now_ms) && self.furthest(*id).is_some_and(|furthest| furthest < position)
        })
    }

    /// Returns the highest log offset that a client may have under an id, or `None` for an id that is not tracked.
    pub(super) fn furthest(&self, id: SliceId) -> Option<Offset> {
        self.reaches.get(&id).map(|reach| reach.furthest)
    }

    /// Returns whether the latest slice of an id may have taken it early.
    pub(crate) fn is_early(&self, id: SliceId) -> bool {
        self.reaches.get(&id).is_some_and(|reach| reach.former.is_some())
    }

    /// Returns whether a former holder of an id may have this position.
    pub(crate) fn may_be_former(&self, at: Position) -> bool {
        self.reaches.get(&at.slice).and_then(|reach| reach.former) >= Some(at.offset)
    }

    /// Returns whether a member's commit in a chain may be left over from a former holder of the id, which has joined
    /// again. It names another member's slice, or lies below a slice in which nothing is committed yet.
    pub(crate) fn is_stale_commit(&self, chain: &Chain, member: &str, at: Position) -> bool {
        let front = chain.front();
        let is_below = front.id == at.slice && at.offset < front.start && chain.pos == front.start;
        self.may_be_former(at) && (chain.member != member || is_below)
    }

    /// Notes that the holder of a slice may learn this position.
    pub(super) fn reached(&mut self, at: Position) {
        if let Some(reach) = self.reaches.get_mut(&at.slice) {
            reach.furthest = reach.furthest.max(at.offset);
        }
    }

    /// Notes that an id names a slice which begins at `start`.
    pub(super) fn taken(&mut self, id: SliceId, start: Offset, is_early: bool) {
        self.offered.remove(&id);
        if id <= SliceId::LAST_EXACT_IN_DOUBLE {
            let reach = IdReach {
                furthest: start,
                former: self.furthest(id).filter(|_| is_early),
                fetched_ms: None,
            };
            self.reaches.insert(id, reach);
        }
    }
}

impl Step<'_> {
    /// Runs operations that keep `early_ids` up to date. They take offered ids only if `may_take`.
    pub(crate) fn with_early_ids<T>(
        &mut self,
        early_ids: &mut EarlyIds,
        may_take: bool,
        operations: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.early_ids = Some(std::mem::take(early_ids));
        self.takes_early = may_take;
        let result = operations(self);
        *early_ids = self.early_ids.take().unwrap_or_default();
        result
    }

    /// Returns the lowest offered id above `above` that the front of a chain may take, if it begins at `start`.
    pub(super) fn early_id(&self, above: Option<SliceId>, start: Offset) -> Option<SliceId> {
        let early_ids = self.early_ids.as_ref().filter(|_| self.takes_early)?;
        let position = self.divided().ok()?.outside_offset(self.live).min(start);
        early_ids
            .passed(self.ids, position, self.world.now.wall_ms)
            .find(|id| Some(*id) > above)
    }

    /// Notes that the holder of a slice may learn this position.
    pub(super) fn reached(&mut self, slice: SliceId, offset: Offset) {
        if let Some(early_ids) = &mut self.early_ids {
            early_ids.reached(Position { slice, offset });
        }
    }
}
