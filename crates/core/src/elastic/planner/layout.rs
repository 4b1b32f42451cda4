//! The arithmetic of a standing split: how many slots of each partition each member should have, and who gives
//! how many to whom to get there.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anabranch_wire::slot::SLOTS;

/// A slice is even if it is off by at most one of so many parts of what it should be.
const EVEN_WITHIN_PARTS: usize = 10;

/// Passes of iterative proportional fitting, which evens the totals of members that read different partitions.
const FITTING_PASSES: usize = 8;

/// Numbers of slots in one partition, by member id.
pub(super) type Widths<'a> = BTreeMap<&'a str, usize>;

/// One partition to lay out.
pub(super) struct Row<'a> {
    pub(super) subscribers: &'a [&'a str],
    /// How many of them are to read it.
    pub(super) readers: usize,
    pub(super) held: Widths<'a>,
}

/// Returns what each member should have of each row. The present holders keep their places where they can.
pub(super) fn targets<'a>(rows: &[Row<'a>]) -> Vec<Widths<'a>> {
    let readers = choose_readers(rows).into_iter();
    let mut parts = Vec::from_iter(readers.map(|ids| {
        let even = SLOTS as f64 / ids.len() as f64;
        Vec::from_iter(ids.into_iter().map(|id| (id, even)))
    }));
    for _ in 0..FITTING_PASSES {
        let mut totals = BTreeMap::<&str, f64>::new();
        for (id, part) in parts.iter().flatten() {
            *totals.entry(id).or_default() += part;
        }
        // Where all subscribers read a partition, equal parts are even whatever its traffic.
        let rows = parts.iter_mut().zip(rows);
        for (parts, _) in rows.filter(|(_, row)| row.readers < row.subscribers.len()) {
            for (id, part) in parts.iter_mut() {
                *part /= totals.get(id).copied().unwrap_or(1.0);
            }
            let sum: f64 = parts.iter().map(|(_, part)| part).sum();
            for (_, part) in parts {
                *part *= SLOTS as f64 / sum;
            }
        }
    }
    parts.into_iter().map(rounded).collect()
}

/// Rounds parts so that they keep their sum.
fn rounded(parts: Vec<(&str, f64)>) -> Widths<'_> {
    let mut sum = 0.0_f64;
    let widths = parts.into_iter().map(|(id, part)| {
        let before = sum.round();
        sum += part;
        (id, (sum.round() - before) as usize)
    });
    widths.collect()
}

/// Chooses the members of each row, so that all members have about equally many slices.
fn choose_readers<'a>(rows: &[Row<'a>]) -> Vec<Vec<&'a str>> {
    let mut chosen = Vec::from_iter(rows.iter().map(|row| {
        let mut holders = Vec::from_iter(row.held.keys().copied().filter(|id| row.subscribers.contains(id)));
        holders.sort_by_key(|id| Reverse(row.held.get(id)));
        holders.truncate(row.readers);
        holders
    }));
    let mut slices = BTreeMap::<&str, usize>::new();
    for id in chosen.iter().flatten() {
        *slices.entry(id).or_default() += 1;
    }
    // Each change fills a place or lowers the sum of the squares of `slices`, so this ends.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for (row, readers) in rows.iter().zip(&mut chosen) {
            let count = |id: &&str| slices.get(id).copied().unwrap_or(0);
            let others = row.subscribers.iter().copied().filter(|id| !readers.contains(id));
            let Some(lightest) = others.min_by_key(count) else {
                continue;
            };
            if readers.len() >= row.readers {
                let heaviest = readers.iter().copied().max_by_key(count);
                let Some(heaviest) = heaviest.filter(|id| count(id) > count(&lightest) + 1) else {
                    continue;
                };
                readers.retain(|id| *id != heaviest);
                *slices.entry(heaviest).or_insert(1) -= 1;
            }
            readers.push(lightest);
            *slices.entry(lightest).or_default() += 1;
            has_changed = true;
        }
    }
    for readers in &mut chosen {
        readers.sort_unstable();
    }
    chosen
}

/// A member's surplus or lack of slots.
struct Deviation<'a> {
    member: &'a str,
    slots: usize,
    /// So many may remain.
    tolerance: usize,
}

/// Returns what each member gives to which others, or nothing if all slices are even.
///
/// As few members as possible take part. Those end well within the tolerance, so that rounding causes no second move.
pub(super) fn transfers<'a>(held: &Widths<'a>, targets: &Widths<'a>) -> BTreeMap<&'a str, Widths<'a>> {
    let width = |widths: &Widths<'_>, id: &str| widths.get(id).copied().unwrap_or(0);
    let beyond = |more: &Widths<'a>, less: &Widths<'a>| {
        Vec::from_iter(more.iter().map(|(&member, slots)| Deviation {
            member,
            slots: slots.saturating_sub(width(less, member)),
            tolerance: width(targets, member).div_ceil(EVEN_WITHIN_PARTS),
        }))
    };
    let mut givers = beyond(held, targets);
    let mut takers = beyond(targets, held);
    let mut transfers = BTreeMap::<&str, Widths<'_>>::new();
    if givers.iter().chain(&takers).all(|one| one.slots <= one.tolerance) {
        return transfers;
    }
    for one in givers.iter_mut().chain(&mut takers) {
        one.tolerance /= 2;
    }
    while let Some((giver, taker)) = furthest(&mut givers).zip(furthest(&mut takers))
        && (giver.slots > giver.tolerance || taker.slots > taker.tolerance)
    {
        let part = giver
            .slots
            .max(giver.tolerance)
            .min(taker.slots.max(taker.tolerance));
        giver.slots = giver.slots.saturating_sub(part);
        taker.slots = taker.slots.saturating_sub(part);
        transfers
            .entry(giver.member)
            .or_default()
            .insert(taker.member, part);
    }
    transfers
}

fn furthest<'d, 'a>(all: &'d mut [Deviation<'a>]) -> Option<&'d mut Deviation<'a>> {
    let open = all.iter_mut().filter(|one| one.slots > 0);
    open.max_by_key(|one| (one.slots > one.tolerance, one.slots))
}
