//! An offset for some of the slots, kept as runs: without key order, neighbouring slots have neighbouring offsets.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::ids::Offset;

/// The offsets of each run of slots, by its first slot. Runs do not overlap, and none is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct SlotOffsets(BTreeMap<u16, Range<Offset>>);

/// Returns the slot after a run.
fn end_of(slot: u16, offsets: &Range<Offset>) -> u16 {
    slot + (offsets.end - offsets.start) as u16
}

impl SlotOffsets {
    pub(super) fn get(&self, slot: u16) -> Option<Offset> {
        let (first, offsets) = self.0.range(..=slot).next_back()?;
        (slot < end_of(*first, offsets)).then(|| offsets.start + Offset::from(slot - first))
    }

    pub(super) fn highest(&self) -> Option<Offset> {
        self.0.values().map(|offsets| offsets.end - 1).max()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u16, Offset)> {
        self.0
            .iter()
            .flat_map(|(first, offsets)| (*first..).zip(offsets.clone()))
    }

    /// Returns the longest runs, each with its slots and its offsets.
    pub(super) fn runs(&self) -> Vec<(Range<u16>, Range<Offset>)> {
        let mut runs: Vec<(Range<u16>, Range<Offset>)> = Vec::new();
        for (&first, offsets) in &self.0 {
            match runs.last_mut() {
                Some(last) if (last.0.end, last.1.end) == (first, offsets.start) => {
                    (last.0.end, last.1.end) = (end_of(first, offsets), offsets.end);
                }
                _ => runs.push((first..end_of(first, offsets), offsets.clone())),
            }
        }
        runs
    }

    /// Gives these offsets, at least one, to the slots from `first` on.
    pub(super) fn set(&mut self, first: u16, offsets: Range<Offset>) {
        let end = end_of(first, &offsets);
        while let Some((&at, old)) = self
            .0
            .range(..end)
            .next_back()
            .filter(|(at, old)| end_of(**at, old) > first)
        {
            let old = old.clone();
            if end_of(at, &old) > end {
                self.0.insert(end, old.start + Offset::from(end - at)..old.end);
            }
            if at < first {
                self.0.insert(at, old.start..old.start + Offset::from(first - at));
            } else {
                self.0.remove(&at);
            }
        }
        self.0.insert(first, offsets);
    }

    /// Removes the offsets up to and including `limit`.
    pub(super) fn keep_above(&mut self, limit: Offset) {
        let mut cut = Vec::new();
        self.0.retain(|first, offsets| {
            if offsets.start <= limit && limit < offsets.end - 1 {
                cut.push((
                    end_of(*first, &(offsets.start..limit + 1)),
                    limit + 1..offsets.end,
                ));
            }
            offsets.start > limit
        });
        self.0.extend(cut);
    }
}

impl FromIterator<(u16, Offset)> for SlotOffsets {
    fn from_iter<I: IntoIterator<Item = (u16, Offset)>>(all: I) -> Self {
        Self(
            all.into_iter()
                .map(|(slot, offset)| (slot, offset..offset + 1))
                .collect(),
        )
    }
}

impl PartialEq for SlotOffsets {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for SlotOffsets {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_behave_as_a_map_of_single_slots() {
        let (mut runs, mut map) = (SlotOffsets::default(), BTreeMap::new());
        for step in 0..2_000 {
            let (first, offset) = ((step * step % 23) as u16, step * 7 % 31);
            let offsets = offset..offset + 1 + step % 9;
            runs.set(first, offsets.clone());
            map.extend((first..).zip(offsets));
            if step % 5 == 0 {
                runs.keep_above(step % 29);
                map.retain(|_, offset| *offset > step % 29);
            }
            assert!(
                (0..40).all(|slot| runs.get(slot) == map.get(&slot).copied()),
                "{step}"
            );
            assert_eq!(runs.runs(), SlotOffsets::from_iter(map.clone()).runs());
            assert_eq!(runs.highest(), map.values().copied().max());
        }
    }
}
