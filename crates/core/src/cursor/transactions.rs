//! Commits in transactions: each record's output is committed once, however slots move.
//!
//! An ordinary commit succeeds even when it has no effect. A transaction must not, since its output is committed with it.
//! So its position counts only in a chain that has been held all along: that is checked when the position is staged, and again
//! when the transaction commits. A chain that is not held never is again, and each grant has a new id. Nothing waits for an
//! open transaction; one whose slots have moved can only abort.

use super::change::Note;
use super::commit::Committed;
use super::divided::{Chain, ChainState, Divided};
use super::offset::SliceId;
use super::step::Step;
use crate::ids::Offset;

impl Divided {
    /// Returns the chain in which a transaction may commit a position of this slice, with its name.
    pub fn held_chain_with(&self, slice: SliceId) -> Option<(SliceId, &Chain)> {
        self.chain_with(slice)
            .filter(|(_, chain)| chain.state == ChainState::Held)
    }

    /// Returns whether a member at this epoch may stage a position of this slice.
    pub fn may_stage(&self, member: &str, epoch: i32, slice: SliceId) -> bool {
        let found = self.held_chain_with(slice);
        found.is_some_and(|(_, chain)| chain.member == member && chain.epoch <= epoch)
    }
}

impl Step<'_> {
    /// Commits as [`Step::commit`] does, for a transaction that ends in the same bundle. Its output is in the log, so fences
    /// need no second commit. Nor can an older commit arrive, so the member may go back to this position without a mark.
    pub fn commit_transaction(
        &mut self,
        member: &str,
        epoch: i32,
        id: SliceId,
        offset: Offset,
        note: Note,
    ) -> Committed {
        self.commit_as(true, (member, epoch), (id, offset), note)
    }
}
