//! Batches with their records found, shared by all readers of a log.
//!
//! One reader at a time loads batches of a log. The others of that log wait for it, since most likely it loads what they
//! want, too; those who may not wait are told to come back on a thread that may.
//!
//! What was not used for longest goes first. To be loaded counts as a use, or what was loaded ahead would go before what
//! everybody has read. A cache with a spill makes room before it comes to that: see `drifting.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::{LogId, Offset};

use super::ordered_log::{OrderedLog, ScanId};
use super::source::{Source, SourceError};
use super::spill::Spill;
use super::stretch::{Opened, Stretch, cut};
use super::totals::Totals;

/// Most bytes that one load asks the source for: the size of a large commit group, which the store reads and verifies as a
/// whole whatever part of it is wanted.
const LOAD_BYTES_MAX: usize = 4 << 20;
/// A load is at most this share of the cache, so that it does not drive out what it brings in.
const LOAD_SHARE: usize = 4;
/// What a stretch and a batch in it take beside their bytes, about.
const STRETCH_OVERHEAD: usize = 256;

/// With enough room a record is parsed in its batch, in the spill, and about once more for moves and counts.
const PASSES_MAX: f64 = 4.0;

/// What reading cost, in bytes. The ratio of the first two to the last is the read amplification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Given by the source, or read back from the spill.
    pub read: u64,
    /// Records walked for the first time, decompressed.
    pub opened: u64,
    /// In responses, before they are compressed.
    pub delivered: u64,
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Self) {
        self.read += other.read;
        self.opened += other.opened;
        self.delivered += other.delivered;
    }
}

/// How batches are loaded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) bytes_max: usize,
    /// Where it ends, if it can.
    pub(super) needless_from: Option<Offset>,
    /// Whether a stretch is opened at once if that is cheap, while the processor's cache has the copy.
    pub(super) opens: bool,
}

/// Opened stretches of logs, within a budget. Shared by all threads.
#[derive(Debug)]
pub struct ScanCache {
    inner: Mutex<Inner>,
    loaded: Condvar,
    pub(super) bytes_max: usize,
    pub(super) totals: Totals,
    /// Its lock may be taken under that of `inner`, not the other way round.
    pub(super) spill: Option<Spill>,
}

#[derive(Debug, Default)]
pub(super) struct Inner {
    pub(super) stretches: BTreeMap<Key, Held>,
    /// The same by time of last use, oldest first.
    by_use: BTreeMap<u64, Key>,
    pub(super) uses: u64,
    pub(super) bytes: usize,
    /// Logs that somebody is loading.
    loading: BTreeSet<ScanId>,
    /// Those of them that were forgotten meanwhile. Their load may have read what is gone, and is not kept.
    outdated: BTreeSet<ScanId>,
}

/// A log, and the first offset of a stretch.
pub(super) type Key = (ScanId, Offset);

#[derive(Debug)]
pub(super) struct Held {
    pub(super) stretch: Arc<Stretch>,
    pub(super) bytes: usize,
    pub(super) last_use: u64,
}

impl Inner {
    /// Iterates over the ordered logs that have stretches, from `log` on.
    fn scans_from(&self, log: LogId) -> impl Iterator<Item = ScanId> {
        let first = |from: Bound<Key>| Some(self.stretches.range((from, Bound::Unbounded)).next()?.0.0);
        let start = first(Bound::Included((OrderedLog::new(log, None).id, Offset::MIN)));
        std::iter::successors(start, move |scan| first(Bound::Excluded((*scan, Offset::MAX))))
    }

    /// Drops the stretches of a log that have only records below `start`, under every ordering key.
    fn remove_below(&mut self, log: LogId, start: Offset) {
        let scans = Vec::from_iter(self.scans_from(log).take_while(|scan| scan.log == log));
        for scan in scans {
            while let Some((&key, held)) = self.stretches.range((scan, Offset::MIN)..=(scan, start)).next()
                && held.stretch.next_offset() <= start
            {
                self.remove(key);
            }
        }
    }

    pub(super) fn find(&mut self, log: ScanId, offset: Offset) -> Option<Arc<Stretch>> {
        let reach = (log, Offset::MIN)..=(log, offset);
        let (key, held) = self.stretches.range_mut(reach).next_back()?;
        if held.stretch.next_offset() <= offset {
            return None;
        }
        self.uses += 1;
        self.by_use.remove(&held.last_use);
        self.by_use.insert(self.uses, *key);
        held.last_use = self.uses;
        Some(Arc::clone(&held.stretch))
    }

    fn insert(&mut self, log: ScanId, stretch: Arc<Stretch>, extra: usize, bytes_max: usize) {
        let key = (log, stretch.first);
        let bytes = stretch.bytes.len() + extra + STRETCH_OVERHEAD;
        self.remove(key);
        self.uses += 1;
        self.by_use.insert(self.uses, key);
        let held = Held {
            stretch,
            bytes,
            last_use: self.uses,
        };
        self.stretches.insert(key, held);
        self.bytes += bytes;
        self.evict(bytes_max);
    }

    /// Adds what opening brought.
    fn charge(&mut self, key: Key, stretch: &Arc<Stretch>, extra: usize, bytes_max: usize) {
        let held = self.stretches.get_mut(&key);
        if let Some(held) = held.filter(|held| Arc::ptr_eq(&held.stretch, stretch)) {
            held.bytes += extra;
            self.bytes += extra;
            self.evict(bytes_max);
        }
    }

    pub(super) fn remove(&mut self, key: Key) {
        if let Some(held) = self.stretches.remove(&key) {
            self.by_use.remove(&held.last_use);
            self.bytes -= held.bytes;
        }
    }

    pub(super) fn evict(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((_, key)) = self.by_use.pop_first()
        {
            self.remove(key);
        }
    }
}

/// The right to load a log; given back when dropped, also by a panic.
struct Loading<'a> {
    cache: &'a ScanCache,
    log: ScanId,
}

impl Drop for Loading<'_> {
    fn drop(&mut self) {
        let mut inner = self.cache.lock();
        inner.loading.remove(&self.log);
        inner.outdated.remove(&self.log);
        drop(inner);
        self.cache.loaded.notify_all();
    }
}

impl ScanCache {
    /// An empty cache that holds at most `bytes_max` bytes (usually
    /// [`SCAN_CACHE_BYTES_MAX`](anabranch_core::limits::SCAN_CACHE_BYTES_MAX)), indexes included.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            inner: Mutex::default(),
            loaded: Condvar::new(),
            bytes_max,
            totals: Totals::default(),
            spill: None,
        }
    }

    /// Bytes held now.
    pub fn bytes(&self) -> usize {
        let excerpts = self.excerpt_bytes();
        self.lock().bytes + excerpts
    }

    fn excerpt_bytes(&self) -> usize {
        self.spill
            .as_ref()
            .map_or(0, |spill| spill.lock().readers.excerpt_bytes())
    }

    /// Returns what excerpts leave of the budget.
    pub(super) fn stretch_bytes_max(&self) -> usize {
        self.bytes_max.saturating_sub(self.excerpt_bytes())
    }

    /// What all reading and counting of slices has cost since the start. Its first two to its last is the read
    /// amplification, what the planner's counts read included.
    pub fn totals(&self) -> Cost {
        self.totals.get()
    }

    /// Returns the bytes read for each byte delivered during the last 60 ticks ([`Self::tick`]); `None` if none was delivered.
    pub fn amplification(&self) -> Option<f64> {
        self.totals.amplification(|cost| cost.read)
    }

    /// Returns whether readers have been further apart than the cache and the spill hold, during the last 60 ticks.
    pub fn is_too_small(&self) -> bool {
        self.totals.amplification(|cost| cost.opened) > Some(PASSES_MAX)
    }

    /// Notes what something cost. Whoever makes a [`Cost`] notes it, also if nothing comes of it.
    pub(crate) fn note(&self, cost: Cost) {
        self.totals.add(cost);
    }

    /// Returns the logs of which it holds batches.
    pub fn logs(&self) -> Vec<LogId> {
        let mut logs = Vec::from_iter(self.lock().scans_from(LogId(0)).map(|scan| scan.log));
        logs.dedup();
        logs
    }

    /// Drops the stretches of a log that have only records below `start`.
    pub fn forget_below(&self, log: LogId, start: Offset) {
        self.lock().remove_below(log, start);
    }

    /// Forgets a log that is deleted, or was compacted or truncated.
    pub fn forget(&self, log: LogId) {
        let mut inner = self.lock();
        let Inner {
            loading, outdated, ..
        } = &mut *inner;
        outdated.extend(loading.iter().filter(|scan| scan.log == log));
        inner.remove_below(log, Offset::MAX);
        drop(inner);
        if let Some(spill) = &self.spill {
            spill.forget(log);
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The stretch that holds `offset`, or the first one behind it; `None` if nothing ends below `upto` there. Its
    /// batches are given by [`Self::batches`]; it can begin below `offset`, and hold batches at or above `upto`.
    pub(super) fn stretch_at(
        &self,
        source: &dyn Source,
        log: OrderedLog<'_>,
        offset: Offset,
        upto: Offset,
        cost: &mut Cost,
    ) -> Result<Option<Arc<Stretch>>, SourceError> {
        let load = Load {
            bytes_max: self.bytes_max / LOAD_SHARE,
            needless_from: None,
            opens: false,
        };
        self.find_or_load(source, (log, offset, upto), load, cost)
    }

    /// Does [`Self::stretch_at`] with a load of the caller's choice.
    pub(super) fn find_or_load(
        &self,
        source: &dyn Source,
        (log, offset, upto): (OrderedLog<'_>, Offset, Offset),
        load: Load,
        cost: &mut Cost,
    ) -> Result<Option<Arc<Stretch>>, SourceError> {
        let mut inner = self.lock();
        let loading = loop {
            if let Some(found) = inner.find(log.id, offset) {
                return Ok(Some(found));
            }
            if inner.loading.insert(log.id) {
                break Loading {
                    cache: self,
                    log: log.id,
                };
            }
            if !source.may_wait() {
                return Err(SourceError::NeedsDisk);
            }
            inner = self.loaded.wait(inner).unwrap_or_else(PoisonError::into_inner);
        };
        let cached = inner
            .stretches
            .range((log.id, offset)..=(log.id, Offset::MAX))
            .next();
        let ends = [cached.map(|((_, first), _)| *first), load.needless_from];
        let end = ends.into_iter().flatten().fold(upto, Offset::min);
        drop(inner);
        let mut found = self.load(source, (log, offset, end), load, cost)?;
        if found.is_none() && end < upto {
            // `offset` lies in a gap.
            found = self.load(source, (log, offset, upto), load, cost)?;
        }
        drop(loading);
        Ok(found)
    }

    fn load(
        &self,
        source: &dyn Source,
        (log, offset, upto): (OrderedLog<'_>, Offset, Offset),
        load: Load,
        cost: &mut Cost,
    ) -> Result<Option<Arc<Stretch>>, SourceError> {
        let slices = source.read(log.id.log, offset, upto, load.bytes_max.clamp(1, LOAD_BYTES_MAX))?;
        cost.read += slices.iter().map(|slice| slice.len() as u64).sum::<u64>();
        let held_max = self.stretch_bytes_max();
        let mut first = None;
        for slice in &slices {
            for stretch in cut(log, offset, slice)?.map(Arc::new) {
                let opens = load.opens && stretch.opens_cheaply();
                let extra = if opens { stretch.open(cost).1 } else { 0 };
                let mut inner = self.lock();
                if inner.outdated.contains(&log.id) {
                    return Ok(first.or(Some(stretch)));
                }
                // From here on another reader has loaded it.
                if first.is_some() && inner.find(log.id, stretch.first).is_some() {
                    return Ok(first);
                }
                inner.insert(log.id, Arc::clone(&stretch), extra, held_max);
                first.get_or_insert(stretch);
            }
        }
        Ok(first)
    }

    /// The batches of a stretch, opened. Who is first pays for it.
    pub(super) fn batches<'a>(
        &self,
        log: ScanId,
        stretch: &'a Arc<Stretch>,
        cost: &mut Cost,
    ) -> &'a [Opened] {
        let (batches, extra) = stretch.open(cost);
        if extra > 0 {
            let bytes_max = self.stretch_bytes_max();
            self.lock()
                .charge((log, stretch.first), stretch, extra, bytes_max);
        }
        batches
    }
}

#[cfg(test)]
#[path = "scan_cache_test.rs"]
mod tests;
