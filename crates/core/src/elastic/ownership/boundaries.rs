//! Sets and removes the boundaries of a group that defers its backlog. Each call changes all its partitions or none.
//!
//! Co-partitioned topics keep each slot with one member, so their partitions free the same slots. Who gets the slots
//! afterwards is not decided here.

use std::collections::BTreeMap;

use super::Ownership;
use crate::cursor::{DeferRefusal, Divided, Live, SliceOffset, choose_freed};
use crate::group::Topics;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::slots::SlotSet;

/// The first partition that rejects a change, and why.
pub(crate) type Refused = (TopicPartition, DeferRefusal);

impl Ownership {
    /// Checks that these partitions could get boundaries if their members revoked them now.
    pub(crate) fn check_boundaries(
        &self,
        group: GroupView<'_>,
        partitions: &[TopicPartition],
    ) -> Result<(), Refused> {
        partitions
            .iter()
            .try_for_each(|tp| self.slots_to_free(group, *tp, partitions).map(drop))
    }

    /// Gives partitions that no member reads their boundaries, and splits those that are unsplit. All slots are loose
    /// afterwards. The caller names all siblings of a partition that lack a boundary, or none.
    pub(crate) fn set_boundaries(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        boundaries: &BTreeMap<TopicPartition, Offset>,
        keepers: u32,
    ) -> Result<(), Refused> {
        let partitions = Vec::from_iter(boundaries.keys().copied());
        let mut checked = Vec::new();
        for (&tp, &boundary) in boundaries {
            if group.view().split_cursor(tp).is_some_and(Divided::is_held) {
                return Err((tp, DeferRefusal::StillHeld));
            }
            SliceOffset::new(None, boundary).ok_or((tp, DeferRefusal::NoPosition))?;
            checked.push((tp, boundary, self.slots_to_free(group.view(), tp, &partitions)?));
        }
        for (tp, boundary, freed) in checked {
            if !group.view().is_split(tp) {
                self.divide(group, tp);
                // Kafka would not make the next assignment, so a seek to the end at it must skip nothing.
                if group.view().members().next().is_some() {
                    self.note_revocation(group.id, tp);
                }
            }
            let result = self.edit_cursor(group, tp, |edit| edit.defer(boundary, &freed, keepers));
            debug_assert_eq!(result, Some(Ok(())));
            if let Some(deferral) = group.view().split_cursor(tp).and_then(Divided::deferral) {
                self.rename_slots(group.id, tp, |slots| {
                    let before = slots.iter().map(|slot| deferral.place(slot, Offset::MIN));
                    before.collect()
                });
            }
        }
        Ok(())
    }

    /// Returns whether a partition has a boundary that can go as soon as no member holds a slice of it.
    pub(crate) fn has_reached_boundary(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> bool {
        self.split(group, tp)
            .is_some_and(|(split, live)| split.has_reached_boundary(live, topics.log_start(tp.0, tp.1)))
    }

    /// Removes the boundaries of partitions that no member reads. They stay split, and all slots are loose.
    pub(crate) fn end_boundaries(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        partitions: &[TopicPartition],
    ) -> Result<(), Refused> {
        let mut checked = Vec::new();
        for &tp in partitions {
            let log_start = group.topics().log_start(tp.0, tp.1);
            let (split, live) = self
                .split(group.view(), tp)
                .ok_or((tp, DeferRefusal::NotDeferred))?;
            let deferral = split.check_end(live, log_start).map_err(|why| (tp, why))?;
            checked.push((tp, log_start, deferral.clone()));
        }
        for (tp, log_start, deferral) in checked {
            // Only a cursor with the boundary shows that records of the backlog were deleted unread.
            self.count_deleted(group, tp, log_start);
            let result = self.edit_cursor(group, tp, |edit| edit.end_deferral(log_start));
            debug_assert_eq!(result, Some(Ok(())));
            self.rename_slots(group.id, tp, |slots| {
                deferral
                    .ordinary_before(slots)
                    .union(&deferral.ordinary_after(slots))
            });
        }
        Ok(())
    }

    /// Sets the number of keepers in those partitions with a boundary that `selects` picks, given their present number.
    /// 0 cancels their deferral.
    pub(crate) fn set_keepers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        keepers: u32,
        selects: impl Fn(TopicPartition, u32) -> bool,
    ) {
        let splits = group.view().split_cursors();
        let present = splits.filter_map(|(tp, split)| Some((tp, split.deferral()?.keepers())));
        let changed = present.filter(|(tp, present)| *present != keepers && selects(*tp, *present));
        for (tp, _) in Vec::from_iter(changed) {
            let result = self.edit_cursor(group, tp, |edit| edit.set_keepers(keepers));
            debug_assert_eq!(result, Some(Ok(())));
        }
    }

    /// Returns the slots in which a member may still be processing a record that it has committed.
    pub(crate) fn last_slots(&self, group: &str, tp: TopicPartition, member_id: &str) -> Option<&SlotSet> {
        self.last_records.get(group, tp)?.by_member.get(member_id)
    }

    /// Chooses slots that a partition and its siblings among `partitions` can all free. If another sibling has a boundary,
    /// they must be its slots.
    fn slots_to_free(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        partitions: &[TopicPartition],
    ) -> Result<SlotSet, Refused> {
        let unsplit = Live::default();
        let mut freeable = SlotSet::all();
        let siblings = self.siblings.of(group.id, tp);
        for sibling in siblings {
            if let Some(deferral) = group.split_cursor(sibling).and_then(Divided::deferral)
                && sibling != tp
            {
                freeable = freeable.intersection(deferral.freed());
                continue;
            }
            if !partitions.contains(&sibling) {
                continue;
            }
            let cursor = group.cursor(sibling).ok_or((sibling, DeferRefusal::NoPosition))?;
            let live = self.split(group, sibling).map_or(&unsplit, |(_, live)| live);
            freeable = freeable.intersection(&cursor.freeable(live).map_err(|why| (sibling, why))?);
        }
        choose_freed(&freeable).map_err(|why| (tp, why))
    }

    /// Translates the volatile sets of slots of a partition into its new scheme.
    pub(super) fn rename_slots(
        &mut self,
        group: &str,
        tp: TopicPartition,
        rename: impl Fn(&SlotSet) -> SlotSet,
    ) {
        if let Some(records) = self.last_records.get_mut(group, tp) {
            for slots in records.by_member.values_mut() {
                *slots = rename(slots);
            }
        }
    }
}
