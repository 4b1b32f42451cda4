//! The slices that a Fetch need not look at again.
//!
//! A keeper of a deferral may fetch hundreds of slices, and each new record wakes that Fetch. Showing all of them to the
//! coordinator again would be most of the broker's work. A slice that was read to its end has no records until its log or
//! its split changes, so it keeps its earlier look. Whatever else has changed shows in the next request.

use anabranch_core::node::Node;

use super::{Look, Seen};
use crate::slice_fetch::is_still_idle;

/// With fewer idle slices there is little to save, and a response shows the end of a partition as early as it can.
const IDLE_SLICES_MIN: usize = 8;

/// The part of an earlier look that still holds, by index in the request.
#[derive(Debug, Default)]
pub struct IdleSlices<'a>(Vec<Option<&'a Seen>>);

impl<'a> IdleSlices<'a> {
    /// Finds the idle slices in an earlier look of the same request.
    pub(crate) fn of(node: &Node, earlier: &'a Look) -> Self {
        let all = earlier.iter().map(|seen| seen.as_ref().ok());
        let mut idle = Vec::from_iter(all.map(|seen| seen.filter(|seen| is_still_idle(node, seen))));
        // The coordinator times a connection by the looks at its requests, so each look has one of them.
        if let Some(first) = idle.iter_mut().find(|seen| seen.is_some()) {
            *first = None;
        }
        if idle.iter().flatten().count() < IDLE_SLICES_MIN {
            return Self::default();
        }
        Self(idle)
    }

    /// Returns the earlier look at a partition, if that is an idle slice.
    pub(crate) fn get(&self, index: usize) -> Option<&'a Seen> {
        self.0.get(index).copied().flatten()
    }

    /// Iterates over the other partitions of a look.
    pub(crate) fn others_in<'b>(&self, look: &'b Look) -> impl Iterator<Item = &'b Seen> {
        let others = look
            .iter()
            .enumerate()
            .filter(|(index, _)| self.get(*index).is_none());
        others.filter_map(|(_, seen)| seen.as_ref().ok())
    }
}

#[cfg(test)]
mod tests;
