//! The barriers among the records that a slice has delivered. Each may concern any key, so no slot is past one until a
//! commit is.

use std::ops::Range;

use super::fault::Fault;
use super::offset::SliceId;
use super::step::Step;
use crate::ids::Offset;
use crate::ordering::{Barrier, BarrierCause};

/// From the first barrier of a slice to the end of its last.
#[derive(Clone, Debug, Default)]
pub(super) struct BarrierSpan {
    offsets: Range<Offset>,
    has_unopened: bool,
}

impl BarrierSpan {
    /// Returns its first offset at or after `from`.
    pub(super) fn first(&self, from: Offset) -> Option<Offset> {
        Some(self.offsets.start.max(from)).filter(|first| *first < self.offsets.end)
    }

    /// Returns [`Self::first`] if records there may not be listed: a batch that cannot be opened is listed as its last.
    pub(super) fn first_unlisted(&self, from: Offset) -> Option<Offset> {
        self.first(from).filter(|_| self.has_unopened)
    }

    pub(super) fn forget_below(&mut self, offset: Offset) {
        self.offsets.start = self.offsets.start.max(offset);
    }

    fn add(&mut self, span: &Barrier) {
        if self.offsets.is_empty() {
            self.offsets = span.offsets.clone();
            self.has_unopened = false;
        }
        self.offsets = self.offsets.start.min(span.offsets.start)..self.offsets.end.max(span.offsets.end);
        self.has_unopened |= span.cause == BarrierCause::Unopened;
    }
}

impl Step<'_> {
    /// Notes the barriers among the records of a slice that were just reserved, or are about to be recalled.
    pub(crate) fn note_barriers(&mut self, slice: SliceId, span: &Barrier) {
        if self.live.is_broken(Fault::BarrierUnnoted) {
            return;
        }
        let name = self
            .divided()
            .ok()
            .and_then(|split| Some(split.chain_with(slice)?.0));
        let chain = name.and_then(|name| self.live.chains.get_mut(&name));
        if let Some(found) = chain.and_then(|chain| chain.slices.get_mut(&slice)) {
            found.barriers.add(span);
        }
    }

    /// Forgets the barriers of a chain that all slots are past. Call it before the chain is freed: its slots would resume
    /// at such a barrier, which is below the offset that outsiders have seen.
    pub(super) fn forget_passed_barriers(&mut self, name: SliceId) {
        let Ok(split) = self.divided() else { return };
        let lowest = split.outside_offset(self.live);
        if let Some(chain) = self.live.chains.get_mut(&name) {
            for slice in chain.slices.values_mut() {
                slice.barriers.forget_below(lowest);
            }
        }
    }
}
