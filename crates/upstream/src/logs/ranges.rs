//! Values by the range of offsets that each covers, without overlap.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use anabranch_core::ids::{LogId, Offset};

/// The batches of one log that were read with one isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    pub(super) log: LogId,
    /// Read above the last stable offset, so their aborted batches are not marked.
    pub(super) is_unstable: bool,
}

/// A lane, and the offset after a range.
pub(super) type Key = (Lane, Offset);

#[derive(Debug)]
pub(super) struct Ranges<T>(BTreeMap<Key, (Offset, T)>);

impl<T> Default for Ranges<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Ranges<T> {
    /// Returns the range that covers an offset, with its value.
    pub(super) fn covering(&mut self, lane: Lane, offset: Offset) -> Option<(Range<Offset>, &mut T)> {
        let (next, (from, value)) = self.after(lane, offset)?;
        (*from <= offset).then_some((*from..next, value))
    }

    fn after(&mut self, lane: Lane, offset: Offset) -> Option<(Offset, &mut (Offset, T))> {
        let later = (
            Bound::Excluded((lane, offset)),
            Bound::Included((lane, Offset::MAX)),
        );
        let ((_, next), entry) = self.0.range_mut(later).next()?;
        Some((*next, entry))
    }

    /// Returns the first offset from `range.start` on that is not covered; at least `range.end` if all are.
    pub(super) fn first_gap(&mut self, lane: Lane, range: &Range<Offset>) -> Offset {
        let mut at = range.start;
        while at < range.end
            && let Some((covered, _)) = self.covering(lane, at)
        {
            at = covered.end;
        }
        at
    }

    /// Adds a value, and returns those that are no longer needed: itself, if its range was covered. No covered offset
    /// becomes uncovered, so a value may hold more than its range says.
    pub(super) fn insert(&mut self, lane: Lane, range: &Range<Offset>, value: T) -> Vec<T> {
        let from = self.first_gap(lane, range);
        if from >= range.end {
            return vec![value];
        }
        let mut replaced = Vec::new();
        while let Some((next, (later_from, _))) = self.after(lane, from) {
            if next > range.end {
                *later_from = range.end.max(*later_from);
                break;
            }
            replaced.extend(self.remove((lane, next)).map(|(_, value)| value));
        }
        self.0.insert((lane, range.end), (from, value));
        replaced
    }

    pub(super) fn get(&self, key: Key) -> Option<&T> {
        self.0.get(&key).map(|(_, value)| value)
    }

    /// Removes a range, and returns its start and value.
    pub(super) fn remove(&mut self, key: Key) -> Option<(Offset, T)> {
        self.0.remove(&key)
    }

    /// Removes the ranges of a lane that end at or before `offset`.
    pub(super) fn remove_below(&mut self, lane: Lane, offset: Offset) -> Vec<T> {
        let below = self
            .0
            .extract_if((lane, Offset::MIN)..=(lane, offset), |_, _| true);
        below.map(|(_, (_, value))| value).collect()
    }

    /// Removes both lanes of a log.
    pub(super) fn forget(&mut self, log: LogId) -> Vec<T> {
        let lane = |is_unstable| Lane { log, is_unstable };
        let all = (lane(false), Offset::MIN)..=(lane(true), Offset::MAX);
        let keys: Vec<Key> = self.0.range(all).map(|(key, _)| *key).collect();
        keys.into_iter()
            .filter_map(|key| Some(self.remove(key)?.1))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_insertion_never_uncovers_an_offset_and_each_is_covered_by_a_value_that_has_it() {
        let lane = Lane {
            log: LogId(1),
            is_unstable: false,
        };
        let all: Vec<Range<Offset>> = (0..6)
            .flat_map(|from| (from + 1..7).map(move |to| from..to))
            .collect();
        for triple in all.iter().flat_map(|a| {
            all.iter()
                .flat_map(|b| all.iter().map(|c| [a.clone(), b.clone(), c.clone()]))
        }) {
            let mut ranges = Ranges::default();
            for range in &triple {
                ranges.insert(lane, range, range.clone());
            }
            for offset in 0..7 {
                let found = ranges
                    .covering(lane, offset)
                    .map(|(_, value)| value.contains(&offset));
                let expected = triple.iter().any(|range| range.contains(&offset)).then_some(true);
                assert_eq!(found, expected, "{triple:?} at {offset}");
            }
        }
    }
}
