//! The shape of slice chains, which no record shows at once: they keep no empty slices, and their positions do not slip.

use std::collections::BTreeMap;

use anabranch_core::cursor::{CursorChange, Divided, Edit, Position, SliceId};

use super::commits::Key;
use super::{Verdict, Violation};
use crate::message::Tp;

/// The sentence about room. A chain has only so many slices, and no slot can leave a full one.
pub const ROOM: &str = "a release leaves no empty slice in the middle of a chain";
/// The sentence about positions. One that slips below the log start causes an offset reset for nothing.
pub const STEADY: &str = "the position of a chain falls below the log start only if its member has gone back";

/// The durable position of each chain.
#[derive(Debug, Default)]
pub struct Chains {
    positions: BTreeMap<(Tp, SliceId), Position>,
}

impl Chains {
    /// Checks the durable edits that have led to `split`. `may_fall` says whether a position may fall to an offset.
    pub fn edited(
        &mut self,
        key: &Key,
        edits: &[CursorChange],
        split: &Divided,
        may_fall: impl Fn(i64) -> bool,
    ) -> Verdict {
        for change in edits {
            match &change.edit {
                Edit::Grant { slice, .. } => drop(self.positions.remove(&(key.1, slice.id))),
                Edit::Advance {
                    chain, front, pos, ..
                } => {
                    let to = Position {
                        slice: *front,
                        offset: *pos,
                    };
                    let before = self.positions.insert((key.1, *chain), to);
                    if before > Some(to) && !may_fall(*pos) {
                        let detail = format!("{key:?}: chain {} goes from {before:?} to {to:?}", chain.get());
                        return Err(Violation::new(STEADY, detail));
                    }
                }
                // Other successors may come while a restart has left it unknown what a slice holds.
                Edit::Succeed { chain, transit, .. } if !transit.is_empty() => {
                    let slices = split.chain(*chain).map_or(&[][..], |chain| chain.slices());
                    let mut inner = slices.iter().skip(1);
                    if let Some(empty) = inner.find(|slice| slice.to.is_some_and(|to| to <= slice.start)) {
                        let detail = format!("{key:?}: slice {} of chain {}", empty.id.get(), chain.get());
                        return Err(Violation::new(ROOM, detail));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
