//! The scan cache for readers that drift further apart than it holds.
//!
//! ```text
//!            slowest          slow                       fast
//! log     ------|--------------|--------------------------|--------->
//! spill         [chunk][chunk][chunk][chunk][chunk]
//! cache                                            [ stretches ]
//! ```
//!
//! The reader in front loads the log, and spills what must leave the cache. Those behind read only their own slots of it.
//! So the log is read once and each record once more, however many readers there are. No reader waits for another to
//! catch up, only for the write of a chunk.

use std::path::PathBuf;
use std::sync::Arc;

use anabranch_core::ids::Offset;
use anabranch_store::Disk;

use super::barriers::Spans;
use super::eviction::{Eviction, Run};
use super::readers::{Excerpt, Reader};
use super::scan_cache::{Cost, Load, ScanCache};
use super::source::{Source, SourceError};
use super::spill::{Spill, SpillUsage};
use super::stretch::Stretch;
use super::walk::Way;

/// The share of the cache that is kept free, and the size of a chunk.
const CHUNK_SHARE: usize = 8;
/// The share that one round of eviction frees beyond that, and the size of a load.
const LOAD_SHARE: usize = 16;
/// With many readers a load is smaller, down to this share.
const LOAD_SHARE_MAX: usize = 256;
/// The share that excerpts may take.
const EXCERPT_SHARE: usize = 2;

impl ScanCache {
    /// Returns the cache with a spill on `disk`. Its files are made as `path`, and lose that name at once. The owner must
    /// call [`Self::tick`].
    #[must_use]
    pub fn with_spill(mut self, disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        self.spill = Some(Spill::new(disk, path));
        self
    }

    /// Lets a second pass: forgets silent readers, and frees what the spill holds for nobody. May block.
    ///
    /// The spill may hold `spill_bytes_max`, and a quarter of what the disk would have to spare without it. It is dropped
    /// when it holds more than `spare_bytes`, which is what the disk has to spare now.
    pub fn tick(&self, spill_bytes_max: u64, spare_bytes: u64) {
        self.totals.tick();
        if let Some(spill) = &self.spill {
            spill.tick(spill_bytes_max, spare_bytes);
        }
    }

    /// Returns what the spill holds and has done.
    pub fn spill_usage(&self) -> SpillUsage {
        self.spill.as_ref().map(Spill::usage).unwrap_or_default()
    }

    /// Notes where a reader goes on.
    pub(super) fn note_reader(&self, reader: Option<Reader<'_>>, at: Offset) {
        if let (Some(spill), Some(reader)) = (&self.spill, reader) {
            spill.lock().readers.note(reader, at);
        }
    }

    /// Returns [`Self::stretch_at`], or an excerpt that has at least the records of the way's reader.
    pub(super) fn stretch_for(
        &self,
        source: &dyn Source,
        way: &Way<'_>,
        at: Offset,
        cost: &mut Cost,
    ) -> Result<Option<Arc<Stretch>>, SourceError> {
        let Some(spill) = &self.spill else {
            return self.stretch_at(source, way.log, at, way.upto, cost);
        };
        let cached = self.lock().find(way.log.id, at);
        if cached.as_ref().is_some_and(|stretch| stretch.is_open()) {
            return Ok(cached);
        }
        self.note_reader(way.reader, at);
        if let Some(reader) = way.reader
            && let Some(excerpt) = self.excerpt(spill, source, reader, at, cost)?
        {
            return Ok(Some(excerpt));
        }
        // Opening takes memory as loading does.
        self.make_room(spill, source)?;
        let (share, next_chunk) = {
            let state = spill.lock();
            let share = (2 * state.readers.count()).clamp(LOAD_SHARE, LOAD_SHARE_MAX);
            (share, way.reader.and_then(|_| state.next_chunk(way.log.id, at)))
        };
        let load = Load {
            bytes_max: self.bytes_max / share,
            needless_from: next_chunk,
            opens: way.reader.is_some(),
        };
        self.find_or_load(source, (way.log, at, way.upto), load, cost)
    }

    /// Returns the reader's records of the chunk that holds `at`, if there is one.
    fn excerpt(
        &self,
        spill: &Spill,
        source: &dyn Source,
        reader: Reader<'_>,
        at: Offset,
        cost: &mut Cost,
    ) -> Result<Option<Arc<Stretch>>, SourceError> {
        let rule = reader.sieve.rule();
        let is_clear = |spans: &Spans| spans.within(at..Offset::MAX, reader.sieve.check()).is_none();
        let (kept, chunk) = {
            let state = spill.lock();
            let holds = |excerpt: &&Excerpt| {
                excerpt.rule == rule
                    && (excerpt.stretch.first..excerpt.stretch.next_offset()).contains(&at)
                    && is_clear(&excerpt.spans)
            };
            let kept = state.readers.excerpt(reader).filter(holds).cloned();
            let chunk = state
                .chunk_at(reader.log, at)
                .filter(|chunk| chunk.rule == rule && is_clear(&chunk.spans));
            if kept.is_none() && chunk.is_some() && !source.may_wait() {
                return Err(SourceError::NeedsDisk);
            }
            // Whoever holds a chunk may be the one to close its file.
            (kept, chunk.filter(|_| source.may_wait()).cloned())
        };
        if kept.is_none() && chunk.is_none() {
            return Ok(None);
        }
        let has_all = |kept: &Excerpt| {
            let offsets = kept.stretch.first..kept.stretch.next_offset();
            reader.hashed_slots(offsets).is_subset(&kept.slots)
        };
        if let Some(kept) = kept.filter(has_all) {
            return Ok(Some(kept.stretch));
        }
        let Some(chunk) = chunk else {
            return Ok(None);
        };
        let slots = reader.hashed_slots(chunk.first..chunk.next);
        let Some(records) = spill.read(&chunk, &slots) else {
            return Ok(None);
        };
        cost.read += records.read_bytes as u64;
        let stretch = Arc::new(Stretch::new(
            chunk.first..chunk.next,
            records.batches.into_boxed_slice().into(),
            reader.sieve.scheme().ordering_key(),
        ));
        let excerpt = Excerpt {
            rule,
            slots,
            spans: chunk.spans.clone(),
            bytes: stretch.bytes.len() + stretch.open_excerpt(&records.codecs, cost).1,
            stretch: Arc::clone(&stretch),
        };
        spill
            .lock()
            .readers
            .keep(reader, excerpt, self.bytes_max / EXCERPT_SHARE);
        let bytes_max = self.stretch_bytes_max();
        self.lock().evict(bytes_max);
        Ok(Some(stretch))
    }

    /// Keeps a part of the cache free, so that nothing is evicted by its age.
    fn make_room(&self, spill: &Spill, source: &dyn Source) -> Result<(), SourceError> {
        let chunk_bytes = self.bytes_max / CHUNK_SHARE;
        let full = self.stretch_bytes_max().saturating_sub(chunk_bytes);
        if self.lock().bytes <= full {
            return Ok(());
        }
        let next_run = || {
            let (mut cache, state) = (self.lock(), spill.lock());
            if cache.bytes <= full {
                return None;
            }
            // Entries are somewhat larger than their records.
            let room = if spill.has_room(&state, 2 * chunk_bytes) {
                chunk_bytes
            } else {
                0
            };
            let bytes_max = full.saturating_sub(self.bytes_max / LOAD_SHARE);
            Some((
                Eviction::new(&state, room).run(&mut cache, bytes_max)?,
                state.forgotten,
            ))
        };
        if !source.may_wait() {
            return next_run().map_or(Ok(()), |_| Err(SourceError::NeedsDisk));
        }
        let mut turn = spill.turn();
        let Some((Run { log, rule, stretches }, forgotten)) = next_run() else {
            return Ok(());
        };
        let batches = Vec::from_iter(stretches.iter().flat_map(|stretch| stretch.batches()));
        if let (Some(first), Some(last)) = (stretches.first(), stretches.last()) {
            spill.write(
                &mut turn,
                (log, first.first..last.next_offset()),
                &batches,
                rule,
                forgotten,
            );
        }
        let mut cache = self.lock();
        stretches
            .iter()
            .for_each(|stretch| cache.remove((log, stretch.first)));
        Ok(())
    }
}

#[cfg(test)]
#[path = "drifting_test.rs"]
mod tests;
