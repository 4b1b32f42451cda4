//! Whether a chain can get another slice, and where that would begin.

use super::divided::{Chain, Divided};
use super::fault::Fault;
use super::live::Live;
use super::offset::SliceId;
use crate::ids::Offset;
use crate::limits::{CHAIN_CLOSED_IDS_MAX, CHAIN_SLICES_MAX};

impl Divided {
    /// Where the chain's tail would end if it had a successor now: behind all that was handed out and committed. Of
    /// a slot of the tail everything from the later of this and its own first offset on can move.
    pub fn place(&self, name: SliceId, live: &Live) -> Option<Offset> {
        let chain = self.chain(name)?;
        let tail = chain.tail();
        let mut place = tail.start;
        if !live.is_broken(Fault::ReleaseIgnoresServed) {
            place = place.max(live.served(name, tail));
        }
        if chain.slices.len() == 1 && !live.is_broken(Fault::ReleaseIgnoresPosition) {
            place = place.max(chain.pos);
        }
        Some(place)
    }

    /// Where the slots of the tail go on if it ends at `place`: behind what was searched in vain from there. A slice with
    /// other slots does not know of that search, and outsiders have seen the range as done.
    pub(super) fn behind_searched(&self, name: SliceId, live: &Live, place: Offset) -> Offset {
        let tail = self.chain(name).map(Chain::tail);
        tail.and_then(|tail| live.resume_point(name, tail, place))
            .unwrap_or(place)
    }

    /// Whether the chain can get another slice: it has fewer than it may have, or its tail would be done at once.
    pub fn has_room(&self, name: SliceId, live: &Live) -> bool {
        let Some(chain) = self.chain(name) else {
            return false;
        };
        let count = chain.slices.len();
        let vanishes =
            count > 1 && !live.is_blind(name) && self.place(name, live) == Some(chain.tail().start);
        chain.closed.len() < CHAIN_CLOSED_IDS_MAX && (count < CHAIN_SLICES_MAX || vanishes)
    }
}
