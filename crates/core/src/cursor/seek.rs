//! Positions that an application sets itself, by a seek or by a commit that goes back.

use super::Plain;
use super::block::Block;
use super::change::{Edit, Note};
use super::divided::{ChainState, Divided};
use super::live::Live;
use super::offset::{Position, SliceId};
use super::pieces::Pieces;
use super::step::{Refusal, Step};
use crate::ids::Offset;

impl Divided {
    /// Returns the offset at which the cursor was split, or last [restarted](Step::restart_at).
    pub fn origin(&self) -> Offset {
        self.kept.offset
    }

    /// Returns the highest offset that a member may have read up to, or `None` once all chains have ended.
    ///
    /// A newer slice may start below an older one, and of a closed slice only the positions of its slots are left.
    pub(crate) fn furthest_read(&self, live: &Live) -> Option<Offset> {
        let served = self
            .chains()
            .flat_map(|(name, chain)| chain.slices.iter().map(move |slice| live.served(name, slice)));
        let served = served.max()?;
        self.resume(&Live::default()).highest().max(Some(served))
    }
}

impl Step<'_> {
    /// Ends all chains of a split cursor and frees all slots at one offset. Records may be delivered again or
    /// skipped, as after a seek. Members must revoke the partition before any slot is granted.
    ///
    /// # Errors
    /// [`Refusal::NotDivided`]; [`Refusal::NoPosition`] if the offset does not fit a slice offset.
    pub fn restart_at(&mut self, kept: Plain) -> Result<(), Refusal> {
        self.free_all_at(kept, self.divided()?.scheme.clone())
    }

    /// Moves the committed position of a chain back to an offset in its oldest open slice.
    ///
    /// # Errors
    /// [`Refusal::UnknownChain`]; [`Refusal::NotHeld`] if its member is gone; [`Refusal::NotThere`] unless the
    /// offset is in that slice and below the position.
    pub fn rewind(&mut self, name: SliceId, to: Position, note: Note) -> Result<(), Refusal> {
        let chain = self.divided()?.chain(name).ok_or(Refusal::UnknownChain)?;
        if chain.state == ChainState::Dead {
            return Err(Refusal::NotHeld);
        }
        let before = chain.pos;
        if to.slice != chain.front().id || !(chain.front().start..before).contains(&to.offset) {
            return Err(Refusal::NotThere);
        }
        if let Some(live) = self.live.chains.get_mut(&name) {
            if let Some(found) = live.slices.get_mut(&to.slice) {
                found.searched = None;
                // Committed records may have been forgotten, and any slot may be among them.
                let block = found.block.unwrap_or(Block::up_to(before));
                found.block = Some(Block {
                    until: block.until.max(before),
                    ..block
                });
            }
            live.sure = live.sure.min(to);
            live.last = live.last.min(to);
        }
        self.make(Edit::Advance {
            chain: name,
            front: to.slice,
            pos: to.offset,
            closed: Vec::new(),
            opened: crate::slots::SlotSet::empty(),
            note: Some(note),
        });
        Ok(())
    }

    /// Gives a chain a successor with the same records under a larger id. A member that has moved forward in the
    /// old slice, past records that were never delivered, then reads them all the same.
    ///
    /// # Errors
    /// [`Refusal::NotHeld`], [`Refusal::Full`], [`Refusal::NoId`].
    pub fn undo_skip(&mut self, name: SliceId) -> Result<SliceId, Refusal> {
        let own = self.held(name)?.tail().pieces.clone();
        let place = self.place(name)?;
        self.succeed(name, place, own.raised(place), Pieces::new())
    }
}
