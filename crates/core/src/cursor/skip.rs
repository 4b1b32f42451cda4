//! A record that nobody can process, and an operator who has the group go on without it.

use super::divided::{ChainState, Divided};
use super::live::Live;
use super::offset::{Position, SliceId};
use super::step::{Refusal, Step};
use crate::ids::Offset;

impl Divided {
    /// The first record that each member has in hand, as far as its commits tell: the chain, and where the record is.
    pub fn firsts_in_hand(&self, live: &Live) -> impl Iterator<Item = (SliceId, Position)> {
        let held = self
            .chains()
            .filter(|(_, chain)| chain.state() == ChainState::Held);
        held.filter_map(|(name, chain)| {
            let first = chain.slices().iter().find_map(|slice| {
                let from = match slice.id == chain.front().id {
                    true => chain.position().offset,
                    false => slice.start,
                };
                let slots = slice.pieces.slots();
                let found = live.slice(name, slice.id)?;
                let mut left = found.undone(from).into_iter().flatten();
                let record = left.find(|record| found.doubts.may_be_in(**record, &slots))?;
                Some(Position {
                    slice: slice.id,
                    offset: record.offset,
                })
            });
            first.map(|first| (name, first))
        })
    }
}

impl Step<'_> {
    /// Moves each chain past `offset` that has nothing left to process before it. Unlike [`Step::skip`] it relies on
    /// no list of delivered records, which is incomplete after a restart or a seek.
    pub(crate) fn pass_skipped(&mut self, offset: Offset) {
        let Ok(split) = self.divided() else { return };
        let at_record = split.chains().filter(|(name, chain)| {
            // The member of an unread chain was told its position, and would seem to seek back.
            (chain.was_read() || chain.state() != ChainState::Held)
                && self
                    .live
                    .first_undone(*name, chain.front(), chain.position().offset)
                    == Some(offset)
        });
        let fronts: Vec<_> = at_record.map(|(name, chain)| (name, chain.front().id)).collect();
        for (name, slice) in fronts {
            self.advance(
                name,
                Position {
                    slice,
                    offset: offset + 1,
                },
                None,
            );
        }
    }

    /// Counts the record at `offset` as done. It must be the first that some member has in hand: what lies before it would be
    /// skipped with it. It proves nothing about other records, as a commit would.
    ///
    /// # Errors
    /// [`Refusal::NotThere`] if it is no member's first one.
    pub fn skip(&mut self, offset: Offset) -> Result<(), Refusal> {
        let (name, at) = self
            .divided()?
            .firsts_in_hand(self.live)
            .find(|(_, first)| first.offset == offset)
            .ok_or(Refusal::NotThere)?;
        let behind = Position {
            offset: offset + 1,
            ..at
        };
        self.advance(name, behind, None);
        Ok(())
    }
}
