//! The aborted transactions of one log, as ranges of offsets.
//!
//! A week of one abort a second is 600,000 ranges. They are kept in shared chunks, so that a fetch takes them under the
//! lock for the price of one reference count, and looks through them without it.

use std::sync::Arc;

use crate::ids::Offset;

/// Ranges in a full chunk.
const CHUNK_RANGES: usize = 256;

/// One aborted transaction in one log. Batches of other producers may lie between its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedRange {
    /// The producer.
    pub producer_id: i64,
    /// Offset of its first record.
    pub first: Offset,
    /// Offset of its abort marker.
    pub marker: Offset,
}

/// Aborted transactions in the order of their markers. A clone is cheap, and does not see later changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbortedRanges(Option<Arc<Chunks>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Chunks {
    /// None is empty.
    chunks: Vec<Arc<Chunk>>,
    /// No range has more offsets between its first record and its marker.
    span_max: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Chunk {
    ranges: Vec<AbortedRange>,
    /// No range begins below this offset.
    lowest: Offset,
}

impl Chunk {
    fn ends_below(&self, offset: Offset) -> bool {
        self.ranges.last().is_none_or(|range| range.marker < offset)
    }
}

impl AbortedRanges {
    /// Counts the ranges.
    pub fn len(&self) -> usize {
        self.chunks().iter().map(|chunk| chunk.ranges.len()).sum()
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.chunks().is_empty()
    }

    /// Iterates over the ranges in the order of their markers.
    pub fn iter(&self) -> impl Iterator<Item = AbortedRange> {
        self.chunks()
            .iter()
            .flat_map(|chunk| chunk.ranges.iter().copied())
    }

    /// Returns the aborted transaction that a producer's transactional batch at `offset` belongs to, as data or as its
    /// marker. `None` means committed only below the last stable offset.
    pub fn find(&self, producer_id: i64, offset: Offset) -> Option<AbortedRange> {
        let all = self.0.as_deref()?;
        let last_marker = offset.saturating_add(all.span_max);
        let later = &all.chunks[all.chunks.partition_point(|chunk| chunk.ends_below(offset))..];
        later
            .iter()
            .take_while(|chunk| chunk.ranges[0].marker <= last_marker)
            .filter(|chunk| chunk.lowest <= offset)
            .flat_map(|chunk| &chunk.ranges[chunk.ranges.partition_point(|range| range.marker < offset)..])
            .take_while(|range| range.marker <= last_marker)
            .find(|range| range.producer_id == producer_id && range.first <= offset)
            .copied()
    }

    /// Returns whether [`Self::find`] finds a range.
    pub fn is_aborted(&self, producer_id: i64, base_offset: Offset) -> bool {
        self.find(producer_id, base_offset).is_some()
    }

    fn chunks(&self) -> &[Arc<Chunk>] {
        self.0.as_ref().map_or(&[], |all| &all.chunks)
    }

    /// Adds a range whose marker is after all others.
    pub(super) fn push(&mut self, range: AbortedRange) {
        let all = Arc::make_mut(self.0.get_or_insert_default());
        all.span_max = all.span_max.max(range.marker - range.first);
        match all
            .chunks
            .last_mut()
            .filter(|last| last.ranges.len() < CHUNK_RANGES)
        {
            Some(last) => {
                let last = Arc::make_mut(last);
                last.ranges.push(range);
                last.lowest = last.lowest.min(range.first);
            }
            None => all.chunks.push(Arc::new(Chunk {
                ranges: vec![range],
                lowest: range.first,
            })),
        }
    }

    /// Forgets the ranges whose marker is below `offset`.
    pub(super) fn forget_below(&mut self, offset: Offset) {
        if self.iter().next().is_none_or(|range| range.marker >= offset) {
            return;
        }
        let all = Arc::make_mut(self.0.get_or_insert_default());
        let over = all.chunks.partition_point(|chunk| chunk.ends_below(offset));
        all.chunks.drain(..over);
        match all.chunks.first_mut() {
            Some(first) => Arc::make_mut(first).ranges.retain(|range| range.marker >= offset),
            None => self.0 = None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn a_search_finds_what_a_scan_finds(
            aborts in prop::collection::vec((0..5_i64, 1..2_000_i64), 0..700),
            start in 0..1_500_i64,
        ) {
            let (mut ranges, mut all, mut free) = (AbortedRanges::default(), Vec::new(), [0; 5]);
            for ((producer_id, span), marker) in aborts.into_iter().zip((1..).step_by(2)) {
                // Producer 0 has long transactions, which reach over several chunks.
                if producer_id == 0 && span < 1_990 {
                    continue;
                }
                let free = &mut free[producer_id as usize];
                let range = AbortedRange { producer_id, first: (marker - span).max(*free), marker };
                *free = marker + 1;
                ranges.push(range);
                all.push(range);
            }
            let before = ranges.clone();
            ranges.forget_below(start);
            prop_assert_eq!(before.len(), all.len());
            all.retain(|range| range.marker >= start);
            prop_assert_eq!(ranges.iter().collect::<Vec<_>>(), all.clone());
            for (offset, producer_id) in (start..1_500).zip((0..5).cycle()) {
                let has = |range: &&AbortedRange| {
                    range.producer_id == producer_id && (range.first..=range.marker).contains(&offset)
                };
                prop_assert_eq!(ranges.find(producer_id, offset), all.iter().find(has).copied());
            }
        }
    }
}
