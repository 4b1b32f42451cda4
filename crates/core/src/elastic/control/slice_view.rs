//! Turns a slice chain into the planner's view of it.

use std::ops::Range;

use anabranch_wire::slot::SLOTS;

use crate::cursor::{ChainView, Divided, Pieces, Rewound};
use crate::elastic::{ShareCounts, ShareView, SlotCounts};
use crate::ids::Offset;
use crate::ordering::SlotScheme;

/// Returns the view of a chain in a log that ends at `end`. `count` gives the records of pieces, if they are counted.
pub(super) fn slice_view(
    chain: &ChainView,
    scheme: &SlotScheme,
    end: Offset,
    count: &dyn Fn(&Pieces) -> Option<SlotCounts>,
) -> ShareView {
    let by_slot = chain.undone.by_slot.iter();
    let handed_out = by_slot.map(|(slot, records)| (*slot, u64::from(*records)));
    let listed: u64 = handed_out.clone().map(|(_, records)| records).sum();
    let undone = listed.saturating_add(chain.undone.unlisted);
    let is_done = undone == 0 && !chain.undone.and_more && chain.undone_from.is_none_or(|from| from >= end);
    let counts = count(&chain.movable);
    let movable = match is_done {
        true => 0,
        false => estimate(scheme, &chain.movable, end, counts.as_ref()),
    };
    let estimated_from = chain.movable.lowest().filter(|_| counts.is_none() && !is_done);
    let movable_max = estimated_from.and_then(|from| u64::try_from(end.saturating_sub(from)).ok());
    let position = chain.undone_from.unwrap_or(end).min(end);
    ShareView {
        slots: chain.movable.slots(),
        remaining: movable.saturating_add(undone),
        handed_out: undone,
        undelivered: movable,
        position,
        log_records: end.abs_diff(position),
        mean_log_records: 0,
        underestimate_max: movable_max.map_or(0, |most| most.saturating_sub(movable)),
        counts: counts.map(|movable| ShareCounts {
            movable,
            handed_out: SlotCounts::exact(handed_out),
        }),
        chain_full: !chain.has_room,
        rewound: chain.rewound != Rewound::No,
        blind: chain.is_blind,
        returned_ms: None,
        is_leaving: false,
        holds_suspect: false,
        is_stuck: false,
    }
}

/// Returns the part of a partition's new records that a slice gets. Beside a boundary only the freed slots get any.
pub(super) fn share_of_arrivals(slice: &ShareView, split: Option<&Divided>) -> f64 {
    match split.filter(|split| split.deferral().is_some()) {
        Some(split) => split.slot_scheme().width_at(&slice.slots, Offset::MAX) as f64 / SLOTS as f64,
        None => slice.share_of_arrivals(),
    }
}

/// Returns how many of the `unread` offsets a slot of the pieces has before it on average.
pub(super) fn mean_log_records(pieces: &Pieces, unread: Range<Offset>) -> u64 {
    let each = pieces.iter().map(|(from, slots)| {
        let offsets = unread.end.abs_diff(from.clamp(unread.start, unread.end));
        offsets.saturating_mul(slots.len() as u64)
    });
    each.fold(0, u64::saturating_add) / pieces.slots().len().max(1) as u64
}

/// Returns the number of records in the pieces. Without counts, assumes that all ordinary slots have equally many.
pub(in crate::elastic) fn estimate(
    scheme: &SlotScheme,
    pieces: &Pieces,
    end: Offset,
    counted: Option<&SlotCounts>,
) -> u64 {
    if let Some(counted) = counted {
        return counted.total();
    }
    let of_all = SLOTS as u64;
    pieces.iter().fold(0, |sum, (from, slots)| {
        let weight = scheme.weigh(slots, from..end, i64::abs_diff);
        sum.saturating_add(weight.div_ceil(of_all))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::ordering::Deferral;
    use crate::slots::SlotSet;

    #[test]
    fn the_freed_slots_have_all_new_records_and_the_others_the_whole_backlog() {
        let freed: SlotSet = SlotSet::all().iter().skip(1).step_by(16).collect();
        let deferral = Deferral::new(SlotScheme::BY_KEY, 9_000, &freed, 1).unwrap();
        let backlog = Pieces::of(1_000, &deferral.backlog_slots());
        let scheme = SlotScheme::Deferred(Arc::new(deferral));
        assert_eq!(estimate(&scheme, &Pieces::of(9_000, &freed), 9_500, None), 500);
        assert_eq!(estimate(&scheme, &backlog, 9_500, None), 8_000);
    }
}
