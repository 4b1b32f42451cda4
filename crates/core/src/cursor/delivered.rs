//! Whether a split partition has been delivered to its end.

use super::divided::{Chain, ChainState, Divided};
use super::live::{Live, Mark};
use super::offset::SliceId;
use super::pieces::Pieces;
use super::read::ReadPlan;
use crate::ids::Offset;

impl Divided {
    /// Returns whether every record below `log_end` is committed, or delivered to the member that holds its slot. A
    /// range that no Fetch has searched counts as undelivered.
    pub fn is_delivered(&self, live: &Live, log_end: Offset) -> bool {
        let is_empty = |pieces: &Pieces| pieces.lowest().is_none_or(|from| from >= log_end);
        is_empty(&self.loose)
            && self.chains().all(|(name, chain)| match chain.state {
                ChainState::Held => {
                    chain.transits.iter().all(|transit| is_empty(&transit.pieces))
                        && is_fetched(live, name, chain, log_end)
                }
                ChainState::GivenUp | ChainState::Dead => is_empty(&chain.resume(name, live)),
            })
    }

    /// Returns whether it is known already that a read finds nothing up to `to`.
    pub(crate) fn has_searched(&self, live: &Live, plan: &ReadPlan, to: Offset) -> bool {
        let slice = self.chain(plan.chain).and(live.slice(plan.chain, plan.slice));
        slice.is_some_and(|slice| {
            let covers =
                |(start, end)| (start..=end).contains(&plan.scan_from) && to <= end && end <= slice.known;
            slice.searched.is_some_and(covers)
        })
    }

    /// Returns up to which offset a Fetch of a chain's newest slice has last looked for records in vain.
    pub(crate) fn searched_to(&self, live: &Live, name: SliceId) -> Option<Offset> {
        let tail = live.slice(name, self.chain(name)?.tail().id)?;
        tail.searched.map(|(_, to)| to)
    }
}

/// Returns whether the member of a chain has fetched all its slices up to `log_end`, or has skipped to there.
fn is_fetched(live: &Live, name: SliceId, chain: &Chain, log_end: Offset) -> bool {
    let searched = live.slice(name, chain.tail().id).and_then(|tail| tail.searched);
    if searched.is_some_and(|(_, to)| to >= log_end) {
        return true;
    }
    // After a restart only a bound of the deliveries is known, and a member that has gone back fetches them again.
    let is_exact = live.mark(name) == Mark::Clear;
    chain.slices.iter().enumerate().all(|(at, slice)| {
        let Some(first) = slice.pieces.lowest() else {
            return true;
        };
        let from = first.max(if at == 0 { chain.pos } else { slice.start });
        let found = live.slice(name, slice.id);
        let next = found.map_or(from, |found| {
            found.unsearched(if is_exact { found.known.max(from) } else { from })
        });
        next >= slice.to.map_or(log_end, |to| to.min(log_end))
    })
}
