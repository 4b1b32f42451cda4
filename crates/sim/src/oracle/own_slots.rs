//! A key gets an own slot, and gives it back, without a change of any record's fate. A reset of the key changes
//! that of its own records alone.

use std::ops::Range;

use anabranch_core::cursor::{Cursor, CursorChange, Edit, Live};

use super::Violation;
use super::commits::Key;
use super::placement::Placement;
use super::truth::{Barrier, Records, Truth};
use super::watch::Watch;
use crate::record;
use crate::sights::Sight;

/// The sentence.
pub const UNCHANGED: &str = "giving a key an own slot, and taking it back, leave the same records to be done";
/// The sentence about resets.
pub const ONLY_KEY: &str =
    "a reset of a key follows a command, and skips or repeats no record of another key";

/// Iterates over the records of the batches that cannot be opened, and reach into a range of offsets.
fn unopened(records: &Records, offsets: Range<i64>) -> impl Iterator<Item = i64> + '_ {
    let is_unopened = |offset: &i64| records.barriers().get(offset) == Some(&Barrier::Unopened);
    let earlier = (0..=offsets.start).rev().take_while(is_unopened);
    let later = (offsets.end - 1..).take_while(is_unopened);
    earlier.chain(offsets.filter(is_unopened)).chain(later)
}

impl Watch<'_> {
    /// Checks a durable edit that changes only an own slot of a cursor. `truth` still has the slots from before it. Returns
    /// whether it is a reset.
    pub(super) fn own_slots_edited(
        &mut self,
        truth: &Truth,
        key: &Key,
        edits: &[CursorChange],
        cursor: &Cursor,
    ) -> Result<bool, Violation> {
        let (Cursor::Divided(split), [change]) = (cursor, edits) else {
            return Ok(false);
        };
        let placement = Placement::of(cursor);
        let reset = match &change.edit {
            Edit::OwnSlot { slot, .. } => {
                self.sights
                    .push(slot.map_or(Sight::OwnSlotReturned, |_| Sight::OwnSlotGiven));
                None
            }
            Edit::Resume { slot, from } => {
                let owner = placement.own_slots.iter().find(|(_, own)| *own == slot);
                let owner = owner.filter(|(value, _)| self.tenants.has_reset(key, value, *from));
                let detail = || format!("{key:?}: nobody has reset slot {} to {from}", slot.get());
                let (value, _) = owner.ok_or_else(|| Violation::new(ONLY_KEY, detail()))?;
                let before = self.progress.resume(key, *slot).unwrap_or(*from);
                let records = truth.of(key.1).into_iter();
                let crossed =
                    records.flat_map(|records| unopened(records, before.min(*from)..before.max(*from)));
                self.tenants.reset_across(key, crossed);
                Some((value.as_slice(), *from))
            }
            _ => return Ok(false),
        };
        let resume = split.resume(&Live::default());
        let former = truth.in_group(key).into_iter().flat_map(Records::all);
        let hashed = truth.of(key.1).into_iter().flat_map(Records::all);
        for ((offset, _, former), (_, id, hashed)) in former.zip(hashed) {
            let was_left = self.progress.resume(key, former) <= Some(offset);
            let is_left = resume.from_of(placement.slot(id, hashed, offset)) <= Some(offset);
            let own = reset.filter(|(value, _)| record::ordering_key(id) == Some(*value));
            if is_left != own.map_or(was_left, |(_, from)| from <= offset) {
                let fate = if is_left { "comes again" } else { "is passed over" };
                let detail = format!(
                    "{key:?}: the record at {offset}, of slot {}, {fate}",
                    former.get()
                );
                return Err(Violation::new(reset.map_or(UNCHANGED, |_| ONLY_KEY), detail));
            }
            if was_left && !is_left {
                self.delivery.processed(key, offset, offset + 1);
                self.replays.delivered(key, offset);
                self.sights.push(Sight::KeyDiscarded);
            } else if is_left && !was_left {
                self.sights.push(Sight::KeyReplayed);
            }
        }
        self.progress.replaced(key, split);
        Ok(reset.is_some())
    }
}
