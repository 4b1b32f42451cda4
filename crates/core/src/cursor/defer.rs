//! The two changes of the slot scheme that begin and end a [`Deferral`].
//!
//! Both leave exactly the same records undone, and both need a moment at which no member holds a chain. They end all
//! chains, and leave all slots loose.
//!
//! - **The start** frees odd slots that resume at the same offset as the even slot below them. The even slot takes over
//!   their backlog, and the freed slot resumes at the boundary.
//! - **The end** needs all other slots to have reached the boundary. Each ordinary slot then resumes where the freed
//!   slot of its new records does.
//!
//! [`super::Edit`] has no value for these changes, so the whole cursor is journaled ([`Step::is_replaced`]).

use std::sync::Arc;

use super::divided::{Chain, ChainState, Divided};
use super::fault::Fault;
use super::live::Live;
use super::offset::SliceOffset;
use super::pieces::Pieces;
use super::step::Step;
use super::{Cursor, Plain};
use crate::ids::Offset;
use crate::ordering::{Deferral, FREED_SLOTS, SlotScheme, even_of};
use crate::slots::SlotSet;

/// Why a deferral does not begin, change or end in a partition. Nothing has changed then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeferRefusal {
    /// There is no offset to split at, or the boundary does not fit a slice offset.
    #[error("the group has no committed offset there that fits a slice offset")]
    NoPosition,
    /// A chain is held.
    #[error("a member still holds a slice of it")]
    StillHeld,
    /// The cursor has a boundary.
    #[error("it has a boundary already")]
    Deferred,
    /// The cursor has none.
    #[error("it has no boundary")]
    NotDeferred,
    /// Fewer than [`FREED_SLOTS`] odd slots resume at the same offset as the even slot below them.
    #[error(
        "its slots resume at too many different offsets to free {FREED_SLOTS} of them; try again when the members \
         have read on"
    )]
    TooFewPairs,
    /// A record before the boundary may be undone.
    #[error("its backlog has not reached the boundary")]
    BacklogLeft,
}

impl Cursor {
    /// Returns the slots that a deferral could free.
    ///
    /// # Errors
    /// [`DeferRefusal::NoPosition`], [`DeferRefusal::Deferred`].
    pub(crate) fn freeable(&self, live: &Live) -> Result<SlotSet, DeferRefusal> {
        match self {
            Self::Plain(Plain { offset, .. }) => {
                SliceOffset::new(None, *offset).ok_or(DeferRefusal::NoPosition)?;
                Ok(odd_of_pairs(&SlotSet::all()))
            }
            Self::Divided(divided) if divided.deferral().is_some() => Err(DeferRefusal::Deferred),
            Self::Divided(_) if live.planted.is(Fault::UnequalPairsFreed) => {
                Ok(odd_of_pairs(&SlotSet::all()))
            }
            Self::Divided(divided) => {
                let mut freeable = SlotSet::empty();
                for (_, slots) in divided.resume(live).iter() {
                    freeable.insert_all(&odd_of_pairs(slots));
                }
                Ok(freeable)
            }
        }
    }
}

/// Returns the odd slots of a set that also has the even slot below them.
fn odd_of_pairs(slots: &SlotSet) -> SlotSet {
    slots
        .iter()
        .filter(|slot| even_of(*slot) != *slot && slots.contains(even_of(*slot)))
        .collect()
}

/// Chooses the slots to free at equal distances, so that equal runs of the other slots have equal parts of the backlog.
///
/// # Errors
/// [`DeferRefusal::TooFewPairs`].
pub(crate) fn choose_freed(freeable: &SlotSet) -> Result<SlotSet, DeferRefusal> {
    let candidates = Vec::from_iter(freeable.iter());
    if candidates.len() < FREED_SLOTS {
        return Err(DeferRefusal::TooFewPairs);
    }
    Ok((0..FREED_SLOTS)
        .map(|number| candidates[number * candidates.len() / FREED_SLOTS])
        .collect())
}

impl Divided {
    /// Returns the boundary and the slots of new records, if the group defers the backlog of this partition.
    pub fn deferral(&self) -> Option<&Deferral> {
        self.scheme.deferral()
    }

    /// Returns whether a member holds a chain.
    pub(crate) fn is_held(&self) -> bool {
        self.chains().any(|(_, chain)| chain.state == ChainState::Held)
    }

    /// Returns whether the cursor has a boundary, and every record before it is committed or deleted.
    pub fn has_reached_boundary(&self, live: &Live, log_start: Offset) -> bool {
        self.deferral().is_some_and(|deferral| {
            // No freed slot resumes before the boundary, so the lowest of all is that of the backlog.
            log_start >= deferral.boundary() || self.resume(live).lowest() >= Some(deferral.boundary())
        })
    }

    /// Returns the slots that may have uncommitted records before the boundary; none without a boundary.
    pub(crate) fn backlog_left(&self, live: &Live) -> SlotSet {
        let boundary = self.deferral().map(Deferral::boundary);
        let mut left = SlotSet::empty();
        for (_, slots) in self
            .resume(live)
            .iter()
            .filter(|(from, _)| Some(*from) < boundary)
        {
            left.insert_all(slots);
        }
        left
    }

    /// Checks that the deferral can end now, and returns it.
    pub(crate) fn check_end(&self, live: &Live, log_start: Offset) -> Result<&Deferral, DeferRefusal> {
        let deferral = self.deferral().ok_or(DeferRefusal::NotDeferred)?;
        if self.is_held() {
            return Err(DeferRefusal::StillHeld);
        }
        if !self.has_reached_boundary(live, log_start) {
            return Err(DeferRefusal::BacklogLeft);
        }
        Ok(deferral)
    }

    /// Returns whether only such records are left before the boundary as count as [processed](Step::note_processed)
    /// without a commit. Their members never reach the boundary unless they get a later record in the same slice.
    pub fn is_held_at_last_record(&self, live: &Live) -> bool {
        let Some(boundary) = self.deferral().map(Deferral::boundary) else {
            return false;
        };
        let is_past = |pieces: &Pieces| pieces.lowest().is_none_or(|from| from >= boundary);
        let has_processed = |(name, chain): (_, &Chain)| {
            let unprocessed = self.undone_after(live, name, live.unprocessed_from(name, chain));
            unprocessed.is_none_or(|from| from >= boundary)
                && chain.transits.iter().all(|transit| is_past(&transit.pieces))
        };
        !is_past(&self.resume(live)) && is_past(&self.loose) && self.chains().all(has_processed)
    }
}

impl Step<'_> {
    /// Begins a deferral in a split cursor. The boundary is raised to the highest resume point, since a record that is
    /// done would otherwise come again. `freed` is [`choose_freed`] of some of [`Cursor::freeable`].
    ///
    /// # Errors
    /// All but [`DeferRefusal::NotDeferred`] and [`DeferRefusal::BacklogLeft`].
    pub(crate) fn defer(
        &mut self,
        boundary: Offset,
        freed: &SlotSet,
        keepers: u32,
    ) -> Result<(), DeferRefusal> {
        let divided = self.divided().map_err(|_| DeferRefusal::NoPosition)?;
        let freeable = self.cursor.freeable(self.live)?;
        if divided.is_held() {
            return Err(DeferRefusal::StillHeld);
        }
        let mut resume = divided.resume(self.live);
        let boundary = resume.highest().map_or(boundary, |highest| highest.max(boundary));
        SliceOffset::new(None, boundary).ok_or(DeferRefusal::NoPosition)?;
        let deferral = Deferral::new(divided.scheme.clone(), boundary, freed, keepers)
            .filter(|_| freed.is_subset(&freeable))
            .ok_or(DeferRefusal::TooFewPairs)?;
        resume.add(boundary, freed);
        self.change_scheme(SlotScheme::Deferred(Arc::new(deferral)), resume);
        Ok(())
    }

    /// Ends a deferral whose backlog has reached the boundary. The cursor stays split, with its ordinary scheme.
    ///
    /// # Errors
    /// [`DeferRefusal::NotDeferred`], [`DeferRefusal::StillHeld`], [`DeferRefusal::BacklogLeft`].
    pub(crate) fn end_deferral(&mut self, log_start: Offset) -> Result<(), DeferRefusal> {
        let divided = self.divided().map_err(|_| DeferRefusal::NotDeferred)?;
        let deferral = divided.check_end(self.live, log_start)?;
        let forgets_keepers = self.live.planted.is(Fault::DeferralEndsAtBoundary);
        let mut resume = Pieces::new();
        for (from, slots) in divided.resume(self.live).iter() {
            let from = if forgets_keepers {
                deferral.boundary()
            } else {
                from
            };
            resume.add(from, &deferral.ordinary_after(slots));
        }
        self.change_scheme(deferral.ordinary().clone(), resume);
        Ok(())
    }

    /// Changes the number of keepers, at any moment. No record changes its slot, and the chains stay.
    ///
    /// # Errors
    /// [`DeferRefusal::NotDeferred`].
    pub(crate) fn set_keepers(&mut self, keepers: u32) -> Result<(), DeferRefusal> {
        let Cursor::Divided(divided) = &mut *self.cursor else {
            return Err(DeferRefusal::NotDeferred);
        };
        let deferral = divided.deferral().ok_or(DeferRefusal::NotDeferred)?;
        if deferral.keepers() != keepers {
            divided.scheme = SlotScheme::Deferred(Arc::new(deferral.with_keepers(keepers)));
            divided.version += 1;
            self.is_replaced = true;
        }
        Ok(())
    }

    /// Returns whether the cursor must be journaled whole, in place of [`super::Changes::cursor`].
    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced
    }

    /// Ends all chains, none of which is held, and leaves the slots of another scheme loose.
    fn change_scheme(&mut self, scheme: SlotScheme, loose: Pieces) {
        let Cursor::Divided(divided) = &mut *self.cursor else {
            return;
        };
        let chains = std::mem::take(&mut divided.chains);
        divided.version += 1;
        divided.scheme = scheme;
        divided.loose = loose;
        debug_assert_eq!(divided.check(), Ok(()));
        self.live.chains.clear();
        self.is_replaced = true;
        self.retire(chains.values().flat_map(Chain::ids).collect());
    }
}
