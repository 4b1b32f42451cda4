//! What a member has in hand: the records that it was sent and has not committed.

use super::divided::Divided;
use super::live::{HandedOut, Live, Record};
use super::offset::{Position, SliceId};
use crate::ids::Offset;
use crate::slots::SlotSet;

impl Divided {
    /// The records in the hands of a chain's member, in the order in which it works on them; those alone that are remembered
    /// one by one.
    pub fn in_hand<'a>(&'a self, live: &'a Live, name: SliceId) -> impl Iterator<Item = Record> + 'a {
        self.handed_out(live, name)
            .flat_map(|(found, from)| found.undone(from).into_iter().flatten().copied())
    }

    /// Iterates over the same records, each as its position in its slice.
    pub fn positions_in_hand<'a>(
        &'a self,
        live: &'a Live,
        name: SliceId,
    ) -> impl Iterator<Item = Position> + 'a {
        let ids = self
            .chain(name)
            .into_iter()
            .flat_map(|chain| &chain.slices)
            .map(|slice| slice.id);
        ids.zip(self.handed_out(live, name))
            .flat_map(|(slice, (found, from))| {
                let records = found.undone(from).into_iter().flatten();
                records.map(move |record| Position {
                    slice,
                    offset: record.offset,
                })
            })
    }

    /// Returns the slot of the last of them that a commit at `to` covers; several if its slot was divided since.
    pub(crate) fn last_slots_before(&self, live: &Live, to: Position) -> Option<SlotSet> {
        let (name, _) = self.chain_with(to.slice)?;
        let records = self.positions_in_hand(live, name).zip(self.in_hand(live, name));
        let (at, record) = records.take_while(|(at, _)| *at < to).last()?;
        Some(live.slice(name, at.slice)?.doubts.slots_of(record).collect())
    }

    /// Whether the record at `offset` is one of those.
    pub fn is_in_hand(&self, live: &Live, name: SliceId, offset: Offset) -> bool {
        self.handed_out(live, name).any(|(found, from)| {
            let next = found.undone(from.max(offset)).into_iter().flatten().next();
            next.is_some_and(|record| record.offset == offset)
        })
    }

    /// What was handed out of each slice of a chain, and from where on it is not committed.
    fn handed_out<'a>(
        &'a self,
        live: &'a Live,
        name: SliceId,
    ) -> impl Iterator<Item = (&'a HandedOut, Offset)> {
        self.chain(name).into_iter().flat_map(move |chain| {
            chain.slices.iter().enumerate().filter_map(move |(at, slice)| {
                let from = if at == 0 { chain.pos } else { slice.start };
                Some((live.slice(name, slice.id)?, from))
            })
        })
    }

    /// Returns whether a chain has a delivered and uncommitted record before the position `at`.
    pub(crate) fn has_uncommitted_before(&self, live: &Live, name: SliceId, at: Position) -> bool {
        let slices = self.chain(name).into_iter().flat_map(|chain| &chain.slices);
        let mut unlisted = slices
            .zip(self.handed_out(live, name))
            .filter(|(_, (found, from))| found.unlisted(*from) > 0)
            .map(|(slice, (_, offset))| Position {
                slice: slice.id,
                offset,
            });
        let firsts = [unlisted.next(), self.positions_in_hand(live, name).next()];
        firsts.into_iter().flatten().any(|first| first < at)
    }

    /// How many records a chain's member was handed and has not committed, about.
    pub fn outstanding(&self, live: &Live, name: SliceId) -> u64 {
        let counts = self.handed_out(live, name).map(|(found, from)| {
            let listed: usize = found.undone(from).iter().map(ExactSizeIterator::len).sum();
            (listed as u64).saturating_add(found.unlisted(from))
        });
        counts.fold(0, u64::saturating_add)
    }
}
