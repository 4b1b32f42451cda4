//! What leaves a scan cache that knows its readers, and what of that goes to the spill.
//!
//! First goes what no reader has yet to read, then what is farthest ahead of the nearest reader. Evicting by age instead
//! would drop what was loaded for a slow member before it gets there.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::slot::SlotRule;

use super::ordered_log::ScanId;
use super::readers::Rest;
use super::scan_cache::{Held, Inner, Key};
use super::spill::State;
use super::stretch::Stretch;

/// A stretch is spilled for so many readers or more. For one, a second pass over the log costs less.
const READERS_MIN: usize = 2;
/// A stretch that nobody has opened stays for so many uses of the cache: it may be for a survey or a recall.
const UNOPENED_USES: u64 = 1_024;
/// A chunk has at least this share of its largest size, so that it is worth its directory.
const CHUNK_SHARE_MIN: usize = 32;

/// Consecutive stretches of a log that are to become a chunk.
pub(super) struct Run {
    pub(super) log: ScanId,
    pub(super) rule: SlotRule,
    pub(super) stretches: Vec<Arc<Stretch>>,
}

/// One round of eviction.
pub(super) struct Eviction<'a> {
    spill: &'a State,
    rests: BTreeMap<ScanId, Vec<Rest>>,
    /// Most bytes of records in a chunk; 0 if the spill is full.
    chunk_bytes: usize,
}

impl<'a> Eviction<'a> {
    pub(super) fn new(spill: &'a State, chunk_bytes: usize) -> Self {
        Self {
            spill,
            rests: spill.readers.rests(),
            chunk_bytes,
        }
    }

    /// Evicts down to `bytes_max`, or until the next to go is a run that is to be spilled first.
    pub(super) fn run(&self, cache: &mut Inner, bytes_max: usize) -> Option<Run> {
        let rank =
            |(key, held): (&Key, &Held)| (Reverse(self.distance(cache, key.0, held)), held.last_use, *key);
        let mut order: Vec<_> = cache.stretches.iter().map(rank).collect();
        order.sort_unstable();
        for (_, _, key) in order {
            if cache.bytes <= bytes_max {
                break;
            }
            if let Some(run) = self.run_around(cache, key) {
                return Some(run);
            }
            cache.remove(key);
        }
        None
    }

    fn readers_of(&self, log: ScanId, stretch: &Stretch) -> impl Iterator<Item = &Rest> {
        let (first, next) = (stretch.first, stretch.next_offset());
        let rests = self.rests.get(&log).into_iter().flatten();
        rests.filter(move |rest| rest.offsets.start < next && first < rest.offsets.end)
    }

    /// Returns about how many bytes lie between the nearest reader and a stretch.
    fn distance(&self, cache: &Inner, log: ScanId, held: &Held) -> u64 {
        let stretch = &held.stretch;
        match self.readers_of(log, stretch).map(|rest| rest.offsets.start).max() {
            Some(nearest) => {
                let offsets = stretch.first.saturating_sub(nearest).max(0) as f64;
                let span = stretch.next_offset().saturating_sub(stretch.first).max(1) as f64;
                (offsets / span * held.bytes as f64) as u64
            }
            None if !stretch.is_open() && held.last_use + UNOPENED_USES > cache.uses => 0,
            None => u64::MAX,
        }
    }

    /// Returns the slot rule that most readers of a stretch have.
    fn commonest_rule(&self, log: ScanId, stretch: &Stretch) -> Option<SlotRule> {
        let readers = |rule: &SlotRule| {
            self.readers_of(log, stretch)
                .filter(|rest| rest.rule == *rule)
                .count()
        };
        [SlotRule::ByBatch, SlotRule::IgnoringKeys, SlotRule::ByOffset]
            .into_iter()
            .max_by_key(readers)
    }

    /// Returns the bytes of a stretch's records if it may be spilled.
    fn spillable(&self, log: ScanId, rule: SlotRule, stretch: &Stretch) -> Option<usize> {
        let readers = self.readers_of(log, stretch).filter(|rest| rest.rule == rule);
        let next_chunk = self.spill.next_chunk(log, stretch.first);
        let is_new = self.spill.chunk_at(log, stretch.first).is_none()
            && next_chunk.is_none_or(|first| first >= stretch.next_offset());
        stretch
            .record_bytes()
            .filter(|_| is_new && readers.count() >= READERS_MIN)
    }

    /// Returns the run that ends with the stretch at `key`, or goes on past it if it would be short.
    fn run_around(&self, cache: &Inner, key @ (log, _): Key) -> Option<Run> {
        let rule = self.commonest_rule(log, &cache.stretches.get(&key)?.stretch)?;
        let mut stretches: Vec<Arc<Stretch>> = Vec::new();
        let mut bytes = 0;
        let mut fits = |stretch: &Stretch| {
            let more = self.spillable(log, rule, stretch);
            let sum = more
                .map(|more| bytes + more)
                .filter(|sum| *sum <= self.chunk_bytes);
            sum.inspect(|sum| bytes = *sum).is_some()
        };
        for (_, held) in cache.stretches.range((log, i64::MIN)..=key).rev() {
            let later = stretches.last();
            if later.is_some_and(|later| held.stretch.next_offset() != later.first) || !fits(&held.stretch) {
                break;
            }
            stretches.push(Arc::clone(&held.stretch));
        }
        stretches.reverse();
        while let Some(held) = cache.stretches.get(&(log, stretches.last()?.next_offset()))
            && fits(&held.stretch)
        {
            stretches.push(Arc::clone(&held.stretch));
        }
        // A run that a chunk follows cannot grow, and each reader would decompress it again.
        let is_complete = self
            .spill
            .chunk_at(log, stretches.last()?.next_offset())
            .is_some();
        (is_complete || bytes >= self.chunk_bytes / CHUNK_SHARE_MIN).then_some(Run { log, rule, stretches })
    }
}
