//! While a cursor is divided, no slot's position goes back, and what lies below it was delivered. A cursor becomes divided
//! where it was, and plain where that is exact; anything else is a named reset, or what a member has asked for by a seek or by
//! a lower commit.
//!
//! Looked at in the durable state, after each change, slot by slot: where each would be resumed if everything ended now.

use std::collections::BTreeMap;

use anabranch_core::cursor::{Cursor, CursorChange, Divided, Edit, Live, Pieces};
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::Slot;

use super::commits::{Key, NONE};
use super::delivery::Delivery;
use super::exemptions::{Exemption, Exemptions};
use super::rewinds::{Rewinds, Scope};
use super::truth::Records;
use super::{Verdict, Violation};
use crate::sights::Sight;

/// The sentence about positions.
pub const FORWARD: &str = "while a cursor is divided, committed positions never go back, except by a named reset or as a member asks";
/// The sentence about records.
pub const DELIVERED: &str =
    "what lies below a slot's committed position was delivered to a member of the group";

/// What is known otherwise of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// Its records.
    pub records: &'a Records,
    /// What groups have processed.
    pub delivery: &'a Delivery,
    /// Below this, records may be deleted.
    pub start: i64,
}

/// What clients have done that lets the positions of a cursor fall.
#[derive(Debug)]
pub struct Causes<'a> {
    /// The steps back that they have asked for.
    pub rewinds: &'a mut Rewinds,
    /// Why the split must end, even if that repeats records.
    pub must_end: Option<Exemption>,
    /// Whether the topic is gone or the group is empty.
    pub may_delete: bool,
    /// Counts the causes that were needed.
    pub used: &'a mut Exemptions,
}

impl Causes<'_> {
    /// Checks a change of positions within a split. Returns whether records come again.
    fn check_move(
        &mut self,
        key: &Key,
        scope: Scope,
        before: &Pieces,
        after: &Pieces,
        facts: &Facts<'_>,
    ) -> Result<bool, Violation> {
        // One member's seek must not skip what a slower one has to read, wherever it leads.
        let asked = |to| Some(to).filter(|to| scope == Scope::Slice || Some(*to) < before.lowest());
        // A split that must end may do so in two steps, of which this is the first.
        let must_end = self.must_end.filter(|_| scope == Scope::Split);
        let is_wanted =
            |to| self.rewinds.allows(key, scope, asked(to)) || (must_end.is_some() && asked(to).is_none());
        let Some(to) = forward(key, before, after, &is_wanted, facts)? else {
            return Ok(false);
        };
        let was_asked = self.rewinds.take(key, scope, asked(to));
        self.used.note(match must_end {
            Some(cause) if !was_asked => cause,
            _ if scope == Scope::Slice => Exemption::SliceFell,
            _ => Exemption::SplitFell,
        });
        Ok(true)
    }

    /// Checks the end of a split at the offset `at`. Returns whether it is not exact.
    fn check_end(
        &mut self,
        key: &Key,
        before: &Pieces,
        at: i64,
        facts: &Facts<'_>,
    ) -> Result<bool, Violation> {
        let Err(violation) = exact(key, before, at, facts) else {
            return Ok(false);
        };
        let cause = if at == NONE {
            self.may_delete.then_some(Exemption::EndForDeletion)
        } else if self.rewinds.take_reset(key, at) {
            Some(if self.may_delete {
                Exemption::EndForTool
            } else {
                Exemption::EndForRewind
            })
        } else {
            // A record that is passed over lies below those that come again, and is found first.
            self.must_end
                .filter(|_| violation.invariant == FORWARD && Some(at) >= before.lowest())
        };
        self.used.note(cause.ok_or(violation)?);
        Ok(true)
    }
}

/// Where a group goes on in a partition.
#[derive(Clone, Debug)]
enum Place {
    Plain(i64),
    Divided(Pieces),
}

/// All cursors that were ever divided.
#[derive(Debug, Default)]
pub struct Progress {
    places: BTreeMap<Key, Place>,
}

impl Progress {
    /// Whether a cursor was ever divided.
    pub fn was_divided(&self, key: &Key) -> bool {
        self.places.contains_key(key)
    }

    /// Where a slot goes on; `None` while the cursor is plain.
    pub fn resume(&self, key: &Key, slot: Slot) -> Option<i64> {
        match self.places.get(key)? {
            Place::Plain(_) => None,
            Place::Divided(pieces) => Some(position(pieces, slot)),
        }
    }

    /// Returns the first record below `end` that is not committed; `None` also while the cursor is unsplit.
    pub(super) fn first_uncommitted(&self, key: &Key, end: i64, facts: &Facts<'_>) -> Option<i64> {
        let Place::Divided(pieces) = self.places.get(key)? else {
            return None;
        };
        let start = facts.start.max(pieces.lowest()?).min(end);
        let mut records = facts.records.range(start, end);
        records.find_map(|(offset, slot)| (offset >= position(pieces, slot)).then_some(offset))
    }

    /// Edits of a divided cursor are durable and have led to `cursor`. Returns how a client has moved the cursor, if one has.
    ///
    /// # Errors
    /// A position has fallen, or has passed a record that was not delivered.
    pub fn edited(
        &mut self,
        key: &Key,
        edits: &[CursorChange],
        cursor: &Cursor,
        causes: &mut Causes<'_>,
        facts: &Facts<'_>,
    ) -> Result<Option<Sight>, Violation> {
        let (mut place, mut steered) = (self.places.remove(key), None);
        for change in edits {
            match &change.edit {
                Edit::Divide { kept } => {
                    if let Some(Place::Plain(at)) = place
                        && at != kept.offset
                    {
                        let detail =
                            format!("{key:?}: at {at} before the division, at {} in it", kept.offset);
                        return Err(Violation::new(FORWARD, detail));
                    }
                    let after = Pieces::of(kept.offset, &SlotSet::all());
                    if let Some(Place::Divided(before)) = &place {
                        causes.check_move(key, Scope::Split, before, &after, facts)?;
                        steered = Some(Sight::SplitRestarted);
                    }
                    place = Some(Place::Divided(after));
                }
                Edit::Plain { plain } => {
                    if let Some(Place::Divided(before)) = &place
                        && causes.check_end(key, before, plain.offset, facts)?
                    {
                        steered = Some(Sight::DivisionReset);
                    }
                    place = Some(Place::Plain(plain.offset));
                }
                _ => {}
            }
        }
        let after = match cursor {
            Cursor::Plain(plain) => Place::Plain(plain.offset),
            Cursor::Divided(divided) => {
                let resume = divided.resume(&Live::default());
                if let Some(Place::Divided(before)) = &place
                    && *before != resume
                    && causes.check_move(key, Scope::Slice, before, &resume, facts)?
                {
                    steered = Some(Sight::SliceRewound);
                }
                Place::Divided(resume)
            }
        };
        self.places.insert(key.clone(), after);
        Ok(steered)
    }

    /// Notes that a split cursor was stored whole. `deferrals` has checked it.
    pub(super) fn replaced(&mut self, key: &Key, split: &Divided) {
        let resume = split.resume(&Live::default());
        self.places.insert(key.clone(), Place::Divided(resume));
    }

    /// A plain cursor was set.
    pub fn set(&mut self, key: &Key, offset: i64) {
        if let Some(place) = self.places.get_mut(key) {
            *place = Place::Plain(offset);
        }
    }
}

/// Where a slot goes on; one that is missing is before everything.
fn position(pieces: &Pieces, slot: Slot) -> i64 {
    pieces.from_of(slot).unwrap_or(i64::MIN)
}

/// Checks that no slot is lost or goes back unasked, and that what it leaves behind was delivered. Returns the lowest
/// offset from which records come again.
fn forward(
    key: &Key,
    before: &Pieces,
    after: &Pieces,
    is_wanted: &dyn Fn(i64) -> bool,
    facts: &Facts<'_>,
) -> Result<Option<i64>, Violation> {
    let lost = before.slots().difference(&after.slots());
    let mut falls = Vec::new();
    for (from, were) in before.iter() {
        for (to, are) in after.iter().chain([(i64::MIN, &lost)]) {
            if from == to || were.is_disjoint(are) {
                continue;
            }
            match moved(key, &were.intersection(are), (from, to), facts) {
                Err(_) if to < from && is_wanted(to) => falls.push(to),
                verdict => verdict?,
            }
        }
    }
    Ok(falls.into_iter().min())
}

/// The same for slots that all go from one position to another.
fn moved(key: &Key, slots: &SlotSet, (from, to): (i64, i64), facts: &Facts<'_>) -> Verdict {
    // The broker moves a position over records that are deleted or not of these slots, and a commit may move it back.
    let between = || facts.records.range(to.max(facts.start).min(from), from);
    if to < from && (to < 0 || between().any(|(_, slot)| slots.contains(slot))) {
        let detail = format!("{key:?}: slots {slots:?} go from {from} back to {to}");
        return Err(Violation::new(FORWARD, detail));
    }
    for (offset, slot) in facts.records.range(from.max(facts.start), to) {
        if slots.contains(slot) && !facts.delivery.has(key, offset) {
            let detail = format!(
                "{key:?}: slot {} goes from {from} to {to}, and nobody was given the record at {offset}",
                slot.get()
            );
            return Err(Violation::new(DELIVERED, detail));
        }
    }
    Ok(())
}

/// Each record that lies below `at` was behind its slot's position, and no other.
fn exact(key: &Key, before: &Pieces, at: i64, facts: &Facts<'_>) -> Verdict {
    let low = before.lowest().unwrap_or(at).min(at).max(facts.start);
    let high = before.highest().unwrap_or(at).max(at);
    for (offset, slot) in facts.records.range(low, high) {
        let was_done = offset < position(before, slot);
        let wrong = match (was_done, offset < at) {
            (true, false) => Some((FORWARD, "which was done, comes again")),
            (false, true) => Some((DELIVERED, "which was not done, is passed over")),
            (true, true) | (false, false) => None,
        };
        if let Some((sentence, what)) = wrong {
            let detail = format!("{key:?} is plain at {at}: the record at {offset}, {what}");
            return Err(Violation::new(sentence, detail));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;
    use crate::oracle::truth::Truth;

    #[test]
    fn steps_back_and_records_that_nobody_was_given_are_noticed() {
        let key = ("g".to_owned(), Tp::default());
        let (mut truth, mut delivery) = (Truth::default(), Delivery::default());
        truth.add(key.1, 0, &[1, 1, 2]);
        delivery.processed(&key, 0, 1);
        let records = truth.of(key.1).unwrap();
        let facts = Facts {
            records,
            delivery: &delivery,
            start: 0,
        };
        let slot = SlotSet::from_iter([records.at(0).unwrap().1]);
        let at = |offset| {
            let mut pieces = Pieces::of(0, &SlotSet::all());
            pieces.add(offset, &slot);
            pieces
        };
        assert_eq!(forward(&key, &at(1), &at(0), &|to| to == 0, &facts), Ok(Some(0)));
        let forward =
            |key, before: &Pieces, after: &Pieces, facts| forward(key, before, after, &|_| false, facts);
        assert!(
            forward(&key, &at(0), &Pieces::of(0, &slot), &facts).is_err(),
            "lost"
        );
        forward(&key, &at(0), &at(1), &facts).unwrap();
        assert!(forward(&key, &at(1), &at(0), &facts).is_err(), "back");
        assert!(forward(&key, &at(0), &at(2), &facts).is_err(), "not delivered");
        let later = Facts { start: 2, ..facts };
        forward(&key, &at(0), &at(2), &later).unwrap();
        exact(&key, &at(2), 2, &facts).unwrap();
        assert!(exact(&key, &at(1), 0, &facts).is_err(), "comes again");
        assert!(exact(&key, &at(1), 3, &facts).is_err(), "passed over");

        let mut causes = Causes {
            rewinds: &mut Rewinds::default(),
            must_end: None,
            may_delete: false,
            used: &mut Exemptions::default(),
        };
        let restart = |causes: &mut Causes<'_>| causes.check_move(&key, Scope::Split, &at(1), &at(0), &facts);
        causes.rewinds.asked(key.clone(), 2, 3);
        assert_eq!(restart(&mut causes), Ok(true));
        assert!(restart(&mut causes).is_err(), "one seek, one restart");
        assert!(causes.check_end(&key, &at(1), 0, &facts).is_err());
        causes.must_end = Some(Exemption::EndForMark);
        let ends = [NONE, 0, 3].map(|to| causes.check_end(&key, &at(1), to, &facts).is_ok());
        assert_eq!(ends, [false, true, false], "a mark excuses only repeats");
        assert_eq!(causes.used.count(Exemption::EndForMark), 1);
    }
}
