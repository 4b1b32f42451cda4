//! Slices that the log start has passed.
//!
//! The slots of deleted records are not known. So a slice is *overtaken* when a range of it that no Fetch has searched
//! is deleted, whatever that range held. A slice that was searched beyond the log start has lost nothing, however low
//! its member's offsets are.

use super::block::Block;
use super::divided::{Chain, Divided};
use super::live::Live;
use super::offset::{Position, SliceId};
use super::read::{ReadPlan, Recall};
use super::step::Step;
use crate::ids::Offset;

impl Divided {
    /// Returns whether a read would pass over deleted records that are not committed.
    pub fn is_overtaken(&self, live: &Live, plan: &ReadPlan, log_start: Offset) -> bool {
        let Some(chain) = self.chain(plan.chain).filter(|_| plan.from < log_start) else {
            return false;
        };
        // A slice of a deferred backlog has lost nothing beyond the boundary, searched or not.
        let lost_below = match self.deferral() {
            Some(_) => log_start.min(plan.sieve.records_end()),
            None => log_start,
        };
        let found = chain.find(plan.slice);
        found
            .and_then(|(at, _)| first_needed(live, (plan.chain, chain), at, plan.from))
            .is_some_and(|needed| needed < lost_below)
    }
}

/// Returns the first offset from `from` on at which the slice with index `at` may have an uncommitted record.
fn first_needed(live: &Live, (name, chain): (SliceId, &Chain), at: usize, from: Offset) -> Option<Offset> {
    let slice = &chain.slices[at];
    let from = from.max(floor(chain, at)).max(slice.pieces.lowest()?);
    live.first_undone(name, slice, from)
}

/// Returns the offset below which the slice with index `at` is committed.
fn floor(chain: &Chain, at: usize) -> Offset {
    if at == 0 {
        chain.pos
    } else {
        chain.slices[at].start
    }
}

impl Step<'_> {
    /// Notes that a Fetch gets OFFSET_OUT_OF_RANGE. Changes nothing durable.
    pub(crate) fn note_out_of_range(&mut self, plan: &ReadPlan) {
        if let Some(live) = self.live.chains.get_mut(&plan.chain) {
            // A member that is back in one slice holds no records of the later ones.
            for (_, found) in live.slices.range_mut(plan.slice..) {
                found.was_out_of_range = true;
            }
        }
    }

    /// Notes that a chain's member goes on at the log start, in all its slices. Changes nothing durable. Returns
    /// whether a slice was overtaken.
    pub fn pass_deleted(&mut self, name: SliceId, log_start: Offset) -> bool {
        let Ok(chain) = self.held(name) else {
            return false;
        };
        let is_overtaken = |at: &usize| {
            first_needed(self.live, (name, chain), *at, Offset::MIN).is_some_and(|needed| needed < log_start)
        };
        let deleted: Vec<(SliceId, Offset, Offset)> = (0..chain.slices.len())
            .filter(is_overtaken)
            .map(|at| {
                let slice = &chain.slices[at];
                let to = slice.to.map_or(log_start, |to| to.min(log_start));
                (slice.id, floor(chain, at), to)
            })
            .collect();
        for (id, from, to) in &deleted {
            let found = self
                .live
                .chains
                .get_mut(&name)
                .and_then(|live| live.slices.get_mut(id));
            // A member that holds everything up to the log start skips nothing, and has yet to commit it.
            if let Some(found) = found.filter(|found| found.served != log_start || found.was_out_of_range) {
                found.note_searched(*from, *to, *from);
            }
        }
        !deleted.is_empty()
    }

    /// Moves the position of an overtaken chain to the end of the log.
    pub fn reset_to_end(&mut self, name: SliceId) {
        if let Ok(tail) = self.held(name).map(Chain::tail) {
            let end = Position {
                slice: tail.id,
                offset: self.world.log_end.max(tail.start),
            };
            self.advance(name, end, None);
        }
    }

    /// Moves a chain's position from below `log_start` over the range after it that is known to hold no record of its
    /// slice. That knowledge is volatile, and after a restart the slice would count as overtaken.
    pub fn save_searched(&mut self, name: SliceId, log_start: Offset) {
        let Ok(chain) = self.held(name) else { return };
        // A record that is both processed and deleted need not be delivered again, and cannot be.
        let (front, from) = (chain.front(), self.live.unprocessed_from(name, chain));
        if chain.pos >= log_start || self.live.is_blind(name) {
            return;
        }
        let Some(found) = self.live.slice(name, front.id) else {
            return;
        };
        // Only commits pass delivered records, deleted or not: the member may be working on them.
        let in_block = found.block.filter(|block| block.count > 0 && block.until > from);
        let listed = found.at_or_after(from).next().map(|record| record.offset);
        let delivered = in_block.map(|_| from).or(listed).unwrap_or(Offset::MAX);
        // A member that waits beyond a part that could not be recalled has read it. If that part held none of its
        // records, no commit will ever pass it.
        let is_passed = |until: &Offset| {
            chain.slices.iter().any(|slice| {
                let searched = self.live.slice(name, slice.id).and_then(|found| found.searched);
                searched.is_some_and(|(start, _)| slice.id > front.id || start >= *until)
            })
        };
        let needed = match found.unrecalled.filter(is_passed) {
            Some(until) => self.live.resume_point(name, front, from.max(until)).or(front.to),
            None => self.live.resume_point(name, front, from),
        };
        if let Some(offset) = needed.map(|needed| needed.min(delivered))
            && offset >= log_start
        {
            let slice = front.id;
            self.advance(name, Position { slice, offset }, None);
        }
    }

    /// Notes that the part of a range below `log_start` cannot be recalled, so that it does not pass for a part
    /// without records. Call it before [`Step::recall`].
    pub fn recall_deleted(&mut self, wanted: &Recall, log_start: Offset) {
        let until = log_start.min(wanted.to);
        let chain = self.live.chains.get_mut(&wanted.chain);
        if let Some(found) = chain.and_then(|live| live.slices.get_mut(&wanted.slice))
            && !found.is_known
            && wanted.from.max(wanted.sieve.start()) < until
        {
            let block = found.block.get_or_insert(Block::up_to(until));
            block.until = block.until.max(until);
            found.unrecalled = Some(until);
        }
    }
}
