//! Members that commit the offset of their last processed record instead of the next one.
//!
//! The position of such a member is at a record that it has processed. The cursor keeps that record, so it is delivered
//! again at a handover, as on Kafka. Only the planner and the lag that outsiders see leave it out.

use super::divided::{Chain, ChainState, Divided};
use super::live::Live;
use super::offset::{Position, SliceId};
use super::step::Step;
use crate::ids::Offset;

/// What a committed offset names in its slice. A run is a series of delivered records without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitTarget {
    /// No delivered record, as the offset after a run does.
    NoRecord,
    /// The first record of a run.
    FirstOfRun,
    /// The last record of a run of several.
    LastOfRun,
    /// Another record.
    InRun,
}

impl Divided {
    /// Finds what a commit names. Returns `None` unless it is a step forward among records that are known one by one.
    pub fn commit_target(&self, live: &Live, to: Position) -> Option<CommitTarget> {
        let (name, chain) = self.chain_with(to.slice)?;
        let found = live.slice(name, to.slice)?;
        let is_listed = found.is_known && found.block.is_none_or(|block| block.until < to.offset);
        let has = |offset| {
            found
                .at_or_after(offset)
                .next()
                .is_some_and(|record| record.offset == offset)
        };
        (is_listed && to > chain.position()).then(|| match () {
            () if !has(to.offset) => CommitTarget::NoRecord,
            () if !has(to.offset - 1) => CommitTarget::FirstOfRun,
            () if !has(to.offset + 1) => CommitTarget::LastOfRun,
            () => CommitTarget::InRun,
        })
    }

    /// Returns the committed offset to report to outsiders: [`Divided::outside_offset`], or one below the first record
    /// that is not [processed](Step::note_processed) if that is higher. Reading must never resume at it.
    pub fn reported_offset(&self, live: &Live) -> Offset {
        let lowest = self.outside_offset(live);
        if self
            .chains()
            .all(|(name, chain)| live.unprocessed_from(name, chain) == chain.pos)
        {
            return lowest;
        }
        let chains = self.chains().flat_map(|(name, chain)| {
            let transits = chain
                .transits
                .iter()
                .filter_map(|transit| transit.pieces.lowest());
            transits.chain(self.undone_after(live, name, live.unprocessed_from(name, chain)))
        });
        let unprocessed = chains.chain(self.loose.lowest()).min();
        unprocessed.map_or(lowest, |offset| lowest.max(offset - 1))
    }
}

impl Live {
    /// Returns the offset in a chain's oldest slice from which its member has records to process.
    pub(super) fn unprocessed_from(&self, name: SliceId, chain: &Chain) -> Offset {
        let processed = self.chains.get(&name).and_then(|live| live.processed);
        chain.pos + Offset::from(chain.state == ChainState::Held && processed == Some(chain.position()))
    }
}

impl Step<'_> {
    /// Notes that the member of a chain has processed the delivered record at its committed position.
    ///
    /// It has no effect while the member has further records. Its next commit then settles what the caller only infers.
    pub fn note_processed(&mut self, name: SliceId) {
        let Ok(at) = self.held(name).map(Chain::position) else {
            return;
        };
        let found = self.live.slice(name, at.slice);
        let record = found.and_then(|found| found.at_or_after(at.offset).next());
        let has_more = |split: &Divided| split.positions_in_hand(self.live, name).any(|one| one > at);
        if record.is_some_and(|record| record.offset == at.offset)
            && !self.divided().is_ok_and(has_more)
            && let Some(live) = self.live.chains.get_mut(&name)
        {
            live.processed = Some(at);
        }
    }

    /// Takes [`Self::note_processed`] back.
    pub fn note_unprocessed(&mut self, name: SliceId) {
        if let Some(live) = self.live.chains.get_mut(&name) {
            live.processed = None;
        }
    }
}
