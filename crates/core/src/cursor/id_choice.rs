//! Which id a new slice gets.

use super::fault::Fault;
use super::ids::{IdUse, SliceIdsChange};
use super::offset::SliceId;
use super::step::{Refusal, Step, World};
use crate::ids::Offset;

/// What the choice of an id depends on, of the slice that it is to name.
#[derive(Clone, Copy)]
pub(super) struct NewSlice {
    pub(super) start: Offset,
    /// Whether it has all slots.
    pub(super) is_whole: bool,
    /// Whether no earlier slice of its chain stays open.
    pub(super) is_front: bool,
}

impl Step<'_> {
    /// A fresh id, durable before what it names. The last one is for a slice of all slots.
    pub(super) fn take_id(&mut self, above: Option<SliceId>, slice: NewSlice) -> Result<SliceId, Refusal> {
        let World { ids_up_to, now, .. } = self.world;
        // The limit is for another member's client if this one has had a larger id already.
        let ids_up_to = if above > Some(ids_up_to) {
            SliceId::LAST
        } else {
            ids_up_to
        };
        let find = |above| match slice.is_whole {
            true => self.ids.free(above, ids_up_to, now.wall_ms),
            false => self.ids.spare(above, ids_up_to, now.wall_ms),
        };
        let mut free = find(above.max(self.prefers_above)).or_else(|| find(above));
        if self.takes_lowest && free.is_some() {
            free = self.ids.lowest_free(above, ids_up_to, now.wall_ms);
        }
        if self.live.is_broken(Fault::SmallerId) && above.is_some() {
            let is_taken = |id: &SliceId| matches!(self.ids.get(*id), Some(IdUse::Taken { .. }));
            free = (1..).map_while(SliceId::new).find(|id| !is_taken(id));
        }
        let early = slice
            .is_front
            .then(|| self.early_id(above, slice.start))
            .flatten();
        let id = free.into_iter().chain(early).min().ok_or(Refusal::NoId)?;
        if let Some(early_ids) = &mut self.early_ids {
            early_ids.taken(id, slice.start, Some(id) == early);
        }
        let change = SliceIdsChange::Taken {
            id,
            group: self.world.group.to_owned(),
        };
        self.ids.apply(&change);
        self.changes.ids.push(change);
        Ok(id)
    }
}
