//! The offsets before a read of a slice that have to be searched for a barrier first.
//!
//! A slice that lacks some slots finds a barrier by reading up to it. A seek or commit forward passes records unread, and so
//! does a later slice that begins where such a commit was. A barrier among them would be delivered after later records. So such
//! a slice is read only if no barrier lies between the group's lowest position and the read, however the slice got there.

use std::ops::Range;

use crate::cursor::{Chain, Divided, Live, ReadPlan, Slice};
use crate::elastic::partition_map::PartitionMap;
use crate::group::model::TopicPartition;
use crate::ids::Offset;
use crate::limits::SERVED_CEILING_STEP;
use crate::ordering::Deferral;
use crate::slots::SlotSet;

/// The ranges of each split partition that are known to have no barrier. They are few, since each begins at a lowest position.
#[derive(Debug, Default)]
pub(crate) struct BarrierFree {
    partitions: PartitionMap<Vec<Range<Offset>>>,
}

/// The offsets before a read that must have no barrier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BarrierSearch {
    /// The first of them. Earlier barriers are done, or do not concern the slice.
    pub from: Offset,
    /// The last of them, which no read has looked at yet. This is mostly empty.
    pub unread: Range<Offset>,
}

impl BarrierFree {
    /// Returns what has to be searched before a read, or `None` if its slice may pass barriers or has no slots.
    pub(super) fn search_before(
        &self,
        group: &str,
        tp: TopicPartition,
        split: &Divided,
        live: &Live,
        plan: &ReadPlan,
    ) -> Option<BarrierSearch> {
        let sieve = &plan.sieve;
        if sieve.start() == Offset::MAX || sieve.has_all_slots() {
            return None;
        }
        // New records do not keep their order with a deferred backlog.
        let boundary = split.deferral().map(Deferral::boundary);
        let new_side = boundary.filter(|boundary| sieve.start() >= *boundary);
        let passed = split.chain(plan.chain).and_then(end_of_whole_slice);
        let from = new_side.into_iter().chain(passed).chain([sieve.open_below()]);
        let from = from.fold(split.outside_offset(live), Offset::max);
        let end = plan.scan_from.max(sieve.start()).min(sieve.records_end());
        let ranges = self.partitions.get(group, tp).into_iter().flatten();
        let known = ranges.filter(|range| range.start <= from);
        let mut start = known.fold(from, |start, range| start.max(range.end));
        if start < end {
            let boundary = boundary.filter(|_| new_side.is_none());
            start = start.max(delivered_end(split, live, from, boundary));
        }
        Some(BarrierSearch {
            from,
            unread: start.min(end)..end,
        })
    }

    /// Notes that there is no barrier from the first offset of a search up to `end`.
    pub(crate) fn note(&mut self, group: &str, tp: TopicPartition, search: &BarrierSearch, end: Offset) {
        let mut free = search.from..end;
        if free.is_empty() {
            return;
        }
        let ranges = self.partitions.get_or_default(group, tp);
        ranges.retain(|range| {
            let is_apart = range.end < free.start || free.end < range.start;
            if !is_apart {
                free = free.start.min(range.start)..free.end.max(range.end);
            }
            is_apart
        });
        // The latest two are those of the two sides of a boundary.
        ranges.truncate(1);
        ranges.insert(0, free);
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.partitions.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.partitions.remove_group(group);
    }
}

/// Returns the end of a chain's last slice with all slots, which has delivered its barriers in order.
fn end_of_whole_slice(chain: &Chain) -> Option<Offset> {
    let whole = chain
        .slices()
        .iter()
        .filter(|slice| slice.to.is_some() && slice.pieces.slots().is_all());
    whole.filter_map(|slice| slice.to).max()
}

/// Returns an offset up to which a slice without all slots has certainly delivered records, so that no barrier lies between
/// `from` and it. The ceilings are durable, and spare a restart the search of a long backlog. Only slices that begin below
/// `boundary` count.
fn delivered_end(split: &Divided, live: &Live, from: Offset, boundary: Option<Offset>) -> Offset {
    let own = split.slot_scheme().own_slots().into_iter();
    let own = SlotSet::from_iter(own.flat_map(|own| own.iter()).map(|(_, slot)| slot));
    // A slice that lacks only suspended keys passes the barriers before their position.
    let may_have_passed = |slice: &Slice| {
        let lacking = SlotSet::all().difference(&slice.pieces.slots());
        lacking.is_empty()
            || (lacking.is_subset(&own) && split.resume(live).restricted(&lacking).lowest() > Some(from))
    };
    let chains = split
        .chains()
        .filter(|(_, chain)| end_of_whole_slice(chain).is_none());
    let slices = chains.flat_map(|(_, chain)| chain.slices());
    let slices = slices.filter(|slice| {
        !may_have_passed(slice) && boundary.is_none_or(|boundary| slice.pieces.lowest() < Some(boundary))
    });
    let ends = slices.filter_map(|slice| Some(slice.ceiling?.saturating_sub_unsigned(SERVED_CEILING_STEP)));
    ends.max().unwrap_or(0)
}
