//! The spill: chunks ([`by_slot`]) of what has left the scan cache while readers behind still need it.
//!
//! It is a cache. Its files have no name, are never synced, and end with their last chunk or with the process. Whatever
//! fails here is logged, and the records are read from their source again.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::slots::SlotSet;
use anabranch_store::{Access, Disk, DiskFile};
use anabranch_wire::slot::SlotRule;

use super::barriers::Spans;
use super::by_slot::{self, Sections, SlotRecords};
use super::ordered_log::ScanId;
use super::readers::Readers;
use super::stretch::{Content, Opened};

/// Most chunks. Each takes 16 KiB of memory.
const CHUNKS_MAX: usize = 2_048;
/// A file gets no more chunks once it has this share of the allowance, or [`FILE_BYTES_MAX`].
const FILE_SHARE: u64 = 16;
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The spill takes at most this share of the space that is spare without it.
const SPACE_SHARE: u64 = 4;
/// Ticks without a write after a failure.
const REST_TICKS: u32 = 60;

/// What the spill holds and has done since the start, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillUsage {
    /// On the disk now.
    pub held: u64,
    /// Written.
    pub written: u64,
    /// Read back. This is a part of [`Cost::read`](super::Cost::read).
    pub read: u64,
}

struct SpillFile {
    file: Arc<dyn DiskFile>,
    bytes: AtomicU64,
    /// Of all files.
    held: Arc<AtomicU64>,
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        self.held.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

/// All records of `first..next` of a log.
pub(super) struct Chunk {
    pub(super) first: Offset,
    pub(super) next: Offset,
    pub(super) rule: SlotRule,
    pub(super) spans: Spans,
    file: Arc<SpillFile>,
    sections: Sections,
}

/// What the spill's lock guards. Files are neither used nor closed under it.
#[derive(Default)]
pub(super) struct State {
    pub(super) readers: Readers,
    chunks: BTreeMap<(ScanId, Offset), Arc<Chunk>>,
    allowed_bytes: u64,
    resting_ticks: u32,
    /// How often a log was forgotten.
    pub(super) forgotten: u64,
}

impl State {
    pub(super) fn chunk_at(&self, log: ScanId, offset: Offset) -> Option<&Arc<Chunk>> {
        let (_, chunk) = self
            .chunks
            .range((log, Offset::MIN)..=(log, offset))
            .next_back()?;
        (offset < chunk.next).then_some(chunk)
    }

    /// Returns where the first chunk begins that does so at or after `offset`.
    pub(super) fn next_chunk(&self, log: ScanId, offset: Offset) -> Option<Offset> {
        let (_, chunk) = self.chunks.range((log, offset)..=(log, Offset::MAX)).next()?;
        Some(chunk.first)
    }

    /// Takes the chunks that `goes` says, for the caller to drop after the lock.
    fn take(&mut self, goes: impl Fn(ScanId, &Chunk) -> bool) -> Vec<Arc<Chunk>> {
        let gone = self.chunks.extract_if(.., |(log, _), chunk| goes(*log, chunk));
        gone.map(|(_, chunk)| chunk).collect()
    }
}

/// The right to write, with the file that is being filled.
#[derive(Default)]
pub(super) struct Turn(Weak<SpillFile>);

pub(super) struct Spill {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
    turn: Mutex<Turn>,
    held: Arc<AtomicU64>,
    written: AtomicU64,
    read: AtomicU64,
}

impl std::fmt::Debug for Spill {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.usage().fmt(f)
    }
}

impl Spill {
    /// Returns a spill whose files have the name `path` for a moment. It has no space before the first tick.
    pub(super) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self {
            disk,
            path,
            state: Mutex::default(),
            turn: Mutex::default(),
            held: Arc::default(),
            written: AtomicU64::new(0),
            read: AtomicU64::new(0),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until nobody else writes.
    pub(super) fn turn(&self) -> MutexGuard<'_, Turn> {
        self.turn.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn usage(&self) -> SpillUsage {
        SpillUsage {
            held: self.held.load(Ordering::Relaxed),
            written: self.written.load(Ordering::Relaxed),
            read: self.read.load(Ordering::Relaxed),
        }
    }

    /// Returns whether a chunk of `bytes` may be written. When the spill is full it keeps what it has, which is needed first.
    pub(super) fn has_room(&self, state: &State, bytes: usize) -> bool {
        state.resting_ticks == 0
            && state.chunks.len() < CHUNKS_MAX
            && self.usage().held + bytes as u64 <= state.allowed_bytes
    }

    /// Writes the batches of `offsets` as a chunk, if there is room. `forgotten` is [`State::forgotten`] as it was when
    /// they were in the cache.
    pub(super) fn write(
        &self,
        turn: &mut Turn,
        (log, offsets): (ScanId, std::ops::Range<Offset>),
        batches: &[&Opened],
        rule: SlotRule,
        forgotten: u64,
    ) {
        let indexes = Vec::from_iter(batches.iter().filter_map(|batch| match &batch.content {
            Content::Records(index) => Some(index),
            Content::Control | Content::Unreadable(_) => None,
        }));
        let written = self.file(turn).and_then(|file| {
            let position = file.bytes.load(Ordering::Relaxed);
            let (bytes, sections) = by_slot::encode(&indexes, rule, position);
            if !self.has_room(&self.lock(), bytes.len()) {
                return Ok(None);
            }
            for count in [&file.bytes, &*self.held, &self.written] {
                count.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
            file.file.write_at(&bytes, position)?;
            Ok(Some(Arc::new(Chunk {
                first: offsets.start,
                next: offsets.end,
                rule,
                spans: Spans::of_all(batches.iter().copied()),
                file,
                sections,
            })))
        });
        match &written {
            Ok(Some(chunk)) => {
                let mut state = self.lock();
                if state.forgotten == forgotten {
                    state.chunks.insert((log, chunk.first), Arc::clone(chunk));
                }
            }
            Ok(None) => {}
            Err(error) => self.give_up("written", error),
        }
    }

    fn file(&self, turn: &mut Turn) -> io::Result<Arc<SpillFile>> {
        let bytes_max = FILE_BYTES_MAX.min(self.lock().allowed_bytes / FILE_SHARE);
        let current = turn.0.upgrade();
        if let Some(file) = current.filter(|file| file.bytes.load(Ordering::Relaxed) < bytes_max) {
            return Ok(file);
        }
        let file = self.disk.create_private(&self.path, Access::Write)?;
        self.disk.remove(&self.path)?;
        let file = Arc::new(SpillFile {
            file,
            bytes: AtomicU64::new(0),
            held: Arc::clone(&self.held),
        });
        turn.0 = Arc::downgrade(&file);
        Ok(file)
    }

    /// Reads the records of some slots; `None` if that fails.
    pub(super) fn read(&self, chunk: &Chunk, slots: &SlotSet) -> Option<SlotRecords> {
        let read = chunk.sections.read(&*chunk.file.file, slots);
        let records = read.inspect_err(|error| self.give_up("read", error)).ok()?;
        self.read.fetch_add(records.read_bytes as u64, Ordering::Relaxed);
        Some(records)
    }

    /// Drops all chunks and rests: the disk may be full or faulty.
    fn give_up(&self, action: &str, error: &io::Error) {
        tracing::warn!(path = %self.path.display(), %error,
            "the spill of split partitions cannot be {action}; for a minute, members read the log separately");
        let mut state = self.lock();
        state.resting_ticks = REST_TICKS;
        let _gone = state.take(|_, _| true);
        drop(state);
    }

    /// See [`ScanCache::tick`](super::ScanCache::tick).
    pub(super) fn tick(&self, bytes_max: u64, spare_bytes: u64) {
        let held = self.usage().held;
        let mut state = self.lock();
        state.readers.tick();
        state.resting_ticks = state.resting_ticks.saturating_sub(1);
        state.allowed_bytes = bytes_max.min(spare_bytes.saturating_add(held) / SPACE_SHARE);
        let is_in_the_way = held > bytes_max.min(spare_bytes);
        let rests = state.readers.rests();
        let _gone = state.take(|log, chunk| {
            let mut rests = rests.get(&log).into_iter().flatten();
            is_in_the_way || !rests.any(|rest| rest.rule == chunk.rule && rest.offsets.start < chunk.next)
        });
        drop(state);
    }

    pub(super) fn forget(&self, log: LogId) {
        let mut state = self.lock();
        state.forgotten += 1;
        state.readers.forget(log);
        let _gone = state.take(|of, _| of.log == log);
        drop(state);
    }
}
