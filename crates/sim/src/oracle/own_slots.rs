//! A key gets an own slot, and gives it back, without a change of any record's fate.

use anabranch_core::cursor::{Cursor, CursorChange, Edit, Live};

use super::commits::Key;
use super::placement::Placement;
use super::truth::Truth;
use super::watch::Watch;
use super::{Verdict, Violation};
use crate::sights::Sight;

/// The sentence.
pub const UNCHANGED: &str = "giving a key an own slot, and taking it back, leave the same records to be done";

impl Watch<'_> {
    /// Checks durable edits that change only the own slots of a cursor. `truth` still has the slots from before them.
    pub(super) fn own_slots_edited(
        &mut self,
        truth: &Truth,
        key: &Key,
        edits: &[CursorChange],
        cursor: &Cursor,
    ) -> Verdict {
        let (Cursor::Divided(split), [change]) = (cursor, edits) else {
            return Ok(());
        };
        let Edit::OwnSlot { slot, .. } = &change.edit else {
            return Ok(());
        };
        self.sights
            .push(slot.map_or(Sight::OwnSlotReturned, |_| Sight::OwnSlotGiven));
        let placement = Placement::of(cursor);
        let resume = split.resume(&Live::default());
        let former = truth.in_group(key).into_iter().flat_map(|records| records.all());
        let hashed = truth.of(key.1).into_iter().flat_map(|records| records.all());
        for ((offset, _, former), (_, id, hashed)) in former.zip(hashed) {
            let was_left = self.progress.resume(key, former) <= Some(offset);
            let is_left = resume.from_of(placement.slot(id, hashed, offset)) <= Some(offset);
            if was_left != is_left {
                let fate = if is_left { "comes again" } else { "is passed over" };
                let detail = format!(
                    "{key:?}: the record at {offset}, of slot {}, {fate}",
                    former.get()
                );
                return Err(Violation::new(UNCHANGED, detail));
            }
        }
        self.progress.replaced(key, split);
        Ok(())
    }
}
