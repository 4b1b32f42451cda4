//! Chunks in memory, within a budget. The one that was not used for longest goes first.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_core::ids::{LogId, Offset};
use anabranch_wire::batch::BatchIter;
use bytes::Bytes;

use super::batches::Chunk;
use super::ranges::{Key, Lane, Ranges};

/// What a chunk takes beside its bytes, about.
const CHUNK_OVERHEAD: usize = 256;

/// Chunks that one read returns, or looks ahead over.
const CHUNKS_MAX: usize = 1_024;

#[derive(Debug)]
struct Held {
    bytes: Bytes,
    last_use: u64,
}

#[derive(Debug)]
pub(super) struct Cache {
    chunks: Ranges<Held>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
    bytes_max: usize,
}

impl Cache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            chunks: Ranges::default(),
            by_use: BTreeMap::new(),
            uses: 0,
            bytes: 0,
            bytes_max,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Reads as [`Source::read`](anabranch_engine::slices::Source::read) does. Also returns the offset after the last
    /// batch. Returns `None` if the first offset is not covered.
    pub(super) fn read(
        &mut self,
        lane: Lane,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Option<(Vec<Bytes>, Offset)> {
        self.chunks.covering(lane, offsets.start)?;
        let (mut slices, mut at, mut total) = (Vec::new(), offsets.start, 0);
        while slices.len() < CHUNKS_MAX
            && let Some((covered, held)) = self.chunks.covering(lane, at)
        {
            let mut taken: Option<Range<usize>> = None;
            for (position, header) in BatchIter::new(&held.bytes).map_while(Result::ok) {
                if header.last_offset() < at {
                    continue;
                }
                if header.last_offset() >= offsets.end || (total > 0 && total + header.size() > bytes_max) {
                    break;
                }
                taken.get_or_insert(position..position).end = position + header.size();
                (at, total) = (header.next_offset(), total + header.size());
            }
            let Some(taken) = taken else { break };
            slices.push(held.bytes.slice(taken));
            self.uses += 1;
            self.by_use
                .remove(&std::mem::replace(&mut held.last_use, self.uses));
            self.by_use.insert(self.uses, (lane, covered.end));
            if at < covered.end {
                break;
            }
        }
        Some((slices, at))
    }

    /// Returns the first offset from `offset` on that is not covered; `None` if `bytes_max` bytes come before it.
    pub(super) fn gap_within(&mut self, lane: Lane, mut offset: Offset, bytes_max: usize) -> Option<Offset> {
        let mut total = 0;
        for _ in 0..CHUNKS_MAX {
            let Some((covered, held)) = self.chunks.covering(lane, offset) else {
                return Some(offset);
            };
            (offset, total) = (covered.end, total + held.bytes.len());
            if total >= bytes_max {
                break;
            }
        }
        None
    }

    pub(super) fn covers(&mut self, lane: Lane, offset: Offset) -> bool {
        self.chunks.covering(lane, offset).is_some()
    }

    /// Adds a chunk, and passes those that make room for it to `evicted`.
    pub(super) fn insert(&mut self, lane: Lane, chunk: Chunk, evicted: &mut Vec<(Lane, Chunk)>) {
        self.uses += 1;
        self.by_use.insert(self.uses, (lane, chunk.offsets.end));
        self.bytes += chunk.bytes.len() + CHUNK_OVERHEAD;
        let held = Held {
            bytes: chunk.bytes,
            last_use: self.uses,
        };
        for replaced in self.chunks.insert(lane, &chunk.offsets, held) {
            self.release(&replaced);
        }
        // The newest stays, or a batch that is larger than the cache could never be read.
        while self.bytes > self.bytes_max
            && self.by_use.len() > 1
            && let Some((_, key)) = self.by_use.pop_first()
            && let Some((from, held)) = self.chunks.remove(key)
        {
            self.release(&held);
            evicted.push((
                key.0,
                Chunk {
                    offsets: from..key.1,
                    bytes: held.bytes,
                },
            ));
        }
    }

    /// Drops the chunks of a lane that end at or before `offset`.
    pub(super) fn drop_below(&mut self, lane: Lane, offset: Offset) {
        for held in self.chunks.remove_below(lane, offset) {
            self.release(&held);
        }
    }

    pub(super) fn forget(&mut self, log: LogId) {
        for held in self.chunks.forget(log) {
            self.release(&held);
        }
    }

    fn release(&mut self, held: &Held) {
        self.by_use.remove(&held.last_use);
        self.bytes -= held.bytes.len() + CHUNK_OVERHEAD;
    }
}

#[cfg(test)]
mod tests {
    use super::super::batches::{receive, tests::batch};
    use super::*;

    const LANE: Lane = Lane {
        log: LogId(1),
        is_unstable: false,
    };

    fn fill(cache: &mut Cache, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let records: Vec<u8> = offsets
            .clone()
            .step_by(2)
            .flat_map(|base| batch(base, None, 1_000))
            .collect();
        let mut evicted = Vec::new();
        for chunk in receive(offsets.start, &records, Vec::new()).unwrap().chunks {
            cache.insert(LANE, chunk, &mut evicted);
        }
        evicted.into_iter().map(|(_, chunk)| chunk.offsets).collect()
    }

    fn bases(cache: &mut Cache, offsets: Range<Offset>, bytes_max: usize) -> Option<Vec<Offset>> {
        let (slices, _) = cache.read(LANE, offsets, bytes_max)?;
        Some(
            BatchIter::new(&slices.concat())
                .map(|found| found.unwrap().1.base_offset)
                .collect(),
        )
    }

    #[test]
    fn overlapping_loads_give_each_batch_once_and_a_read_ends_at_a_hole() {
        let mut cache = Cache::new(1 << 20);
        for offsets in [4..10, 0..6, 8..12, 14..16] {
            fill(&mut cache, offsets);
        }
        assert_eq!(bases(&mut cache, 1..99, 1 << 20), Some(vec![0, 2, 4, 6, 8, 10]));
        assert_eq!(bases(&mut cache, 2..6, 1 << 20), Some(vec![2, 4]));
        assert_eq!(bases(&mut cache, 2..99, 1), Some(vec![2]));
        assert_eq!(bases(&mut cache, 12..99, 1 << 20), None);
        assert_eq!(cache.gap_within(LANE, 0, 1 << 20), Some(12));
        cache.forget(LANE.log);
        assert_eq!((cache.bytes(), cache.by_use.len()), (0, 0));
    }

    #[test]
    fn the_chunk_that_was_not_read_for_longest_is_evicted() {
        let mut cache = Cache::new(3_000);
        fill(&mut cache, 0..2);
        fill(&mut cache, 10..12);
        bases(&mut cache, 0..2, 1);
        assert_eq!(fill(&mut cache, 20..22).first(), Some(&(10..12)));
        assert!(cache.bytes() <= 3_000);
    }
}
