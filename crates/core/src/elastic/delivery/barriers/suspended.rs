//! Barriers beside suspended keys, whose slots no slice can get.
//!
//! A barrier waits for the earlier records of those keys. Once they resume after it, a slice with all other slots passes it
//! as one with all slots does. A key that continues meanwhile searches for barriers from the group's lowest position, and so
//! waits until that one is committed.

use crate::cursor::{Fault, Pieces};
use crate::elastic::ownership::Ownership;
use crate::group::Part;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::ordering::Barrier;
use crate::sieve::Sieve;
use crate::slots::SlotSet;

/// Where the suspended keys of a split partition resume.
#[derive(Debug)]
pub(crate) struct SuspendedKeys {
    pub(crate) resume: Pieces,
    /// The offset before which none of them has a record left.
    done_below: Offset,
}

/// Returns the slots of the suspended keys; `None` unless there are some, and each has an own slot in a split.
fn own_slots(group: GroupView<'_>, tp: TopicPartition) -> Option<SlotSet> {
    let brakes = group.brakes();
    if !brakes.suspends_keys() {
        return None;
    }
    let scheme = group.split_cursor(tp)?.slot_scheme();
    let keys = brakes.suspended_parts().filter_map(Part::key);
    keys.map(|key| scheme.own_slot(key)).collect()
}

impl SuspendedKeys {
    /// Returns `None` unless keys are suspended, and each has an own slot that no member holds.
    pub(crate) fn of(group: GroupView<'_>, ownership: &Ownership, tp: TopicPartition) -> Option<Self> {
        let slots = own_slots(group, tp)?;
        let (split, live) = ownership.split(group, tp)?;
        let resume = split.grantable(live).restricted(&slots);
        let done_below = match ownership.planted().any() {
            Some(Fault::SuspendedKeyOvertaken) => Offset::MAX,
            Some(Fault::BarrierOutlastsKey) => Offset::MIN,
            _ => resume.lowest()?,
        };
        (resume.slots() == slots).then_some(Self { resume, done_below })
    }

    /// Returns whether a slice with all other slots passes a barrier.
    pub(crate) fn are_past(&self, barrier: &Barrier) -> bool {
        barrier.is_open_below(self.done_below)
    }

    /// Returns whether a slice with these slots passes a barrier.
    pub(super) fn let_pass(&self, slots: &SlotSet, barrier: &Barrier) -> bool {
        self.are_past(barrier) && slots.union(&self.resume.slots()).is_all()
    }

    /// Lets a slice pass the barriers that the keys are past, if it has all other slots.
    pub(in crate::elastic::delivery) fn open(&self, sieve: &mut Sieve) {
        if sieve.lacks_only(&self.resume.slots()) {
            sieve.pass_barriers_below(self.done_below);
        }
    }

    /// Returns the lowest offset at which another key resumes; `None` unless keys are suspended, each in an own slot.
    pub(crate) fn lowest_of_others(
        group: GroupView<'_>,
        ownership: &Ownership,
        tp: TopicPartition,
    ) -> Option<Offset> {
        let slots = own_slots(group, tp)?;
        let mut others = ownership.positions(group).resume(tp);
        others.remove(&slots);
        others.lowest()
    }
}
