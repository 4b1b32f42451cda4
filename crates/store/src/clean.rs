//! Clean files: what compaction has left of the prefix of one log.
//!
//! ```text
//! start                            clean point                        end
//!   | clean file | clean file | ...     |  segments of the shared log  |
//! ```
//!
//! The owner filters; the store takes the surviving batches and swaps files. A file is written under a temporary name,
//! synced, renamed, and its directory is synced. Only then does the index use it, and do the files that it replaces and
//! the segments below it become dead. After a crash in between, a start takes the newest file for each offset.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::{LogId, Offset};
use bytes::Bytes;

use crate::disk::Access;
use crate::error::{CREATE, MaintainError, ReadError};
use crate::format::header::SegmentKind;
use crate::format::{BLOCK_BYTES, batch};
use crate::index::{CleanEntry, Run};
use crate::layout::CleanName;
use crate::options::Durability;
use crate::read::{self, Urgency};
use crate::shared::Shared;
use crate::space::packer::Packer;
use crate::store::{Store, lock};

/// A clean file as its owner sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanFile {
    /// The offsets that it stands for.
    pub offsets: Range<Offset>,
    /// The offset after its last batch; `offsets.start` if it has none.
    pub batches_end: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
}

/// The clean files of all logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanUsage {
    /// Their number.
    pub files: u64,
    /// Their length.
    pub bytes: u64,
}

/// Why a clean file was not written. The log is as it was, and the owner may try again.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The file does not fit into the free space.
    #[error("the disk has no room for the records that survive")]
    LowSpace,
    /// The log was dropped, or the store takes no more writes.
    #[error("the log was deleted, or the store has stopped")]
    Stopped,
    /// The batches or the range contradict the log: a bug of the caller.
    #[error("invalid clean file: {0}")]
    Invalid(&'static str),
    /// The operating system reported an error.
    #[error(transparent)]
    Io(#[from] MaintainError),
}

fn failed<'a>(file: &'a Path, action: &'static str) -> impl FnOnce(io::Error) -> MaintainError + 'a {
    move |source| MaintainError {
        file: file.to_owned(),
        action,
        source,
    }
}

/// Removes an unfinished file when it is dropped.
struct Unfinished {
    shared: Arc<Shared>,
    path: Option<PathBuf>,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(path) = self.path.take()
            && self.shared.disk.remove(&path).is_err()
        {
            lock(&self.shared.stray_clean_files).push(path);
        }
    }
}

/// A clean file that is being written. Dropping it removes the file.
pub struct CleanWriter {
    /// `to` is the offset after the last batch so far.
    name: CleanName,
    bytes: u64,
    path: PathBuf,
    pub(crate) packer: Packer,
    unfinished: Unfinished,
    /// Counts this writer in [`Shared::clean_writers`].
    _turn: Arc<()>,
}

impl std::fmt::Debug for CleanWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CleanWriter")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl CleanWriter {
    /// Appends one whole batch, which has its offsets. May block on the disk.
    ///
    /// # Errors
    /// [`CleanError`]. The writer is then of no further use.
    pub fn push(&mut self, batch: &[u8]) -> Result<(), CleanError> {
        let found = batch::view(batch)
            .filter(|found| found.bytes == batch.len() && found.last_offset >= self.name.to)
            .ok_or(CleanError::Invalid("not one whole batch after the previous one"))?;
        self.unfinished.shared.check_clean_space(batch.len() as u64)?;
        let run = Run::of_batch(&found);
        // A copy, since a slice would keep the whole buffer that it was read into.
        self.packer
            .add(self.name.log, &run, Bytes::copy_from_slice(batch))
            .map_err(failed(&self.path, "write"))?;
        self.name.to = found.last_offset.saturating_add(1);
        self.bytes += batch.len() as u64;
        Ok(())
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.name.epoch
    }

    /// Returns the bytes of the batches so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Store {
    /// Returns the offset below which a log is read from clean files; 0 if it was never compacted.
    pub fn clean_point(&self, log: LogId) -> Offset {
        let state = self.shared.read_state();
        state.index.logs.get(&log).map_or(0, |log| log.clean_point)
    }

    /// Returns the clean files of a log, in offset order.
    pub fn clean_files(&self, log: LogId) -> Vec<CleanFile> {
        let describe = |file: &CleanEntry| {
            let summary = file.span.as_ref().map(|span| span.summary);
            CleanFile {
                offsets: file.name.from..file.name.to,
                batches_end: summary.map_or(file.name.from, |summary| summary.last_offset + 1),
                bytes: summary.map_or(0, |summary| summary.bytes),
            }
        };
        let state = self.shared.read_state();
        let log = state.index.logs.get(&log);
        log.iter().flat_map(|log| &log.clean).map(describe).collect()
    }

    /// Returns what the clean files of all logs occupy.
    pub fn clean_usage(&self) -> CleanUsage {
        let mut usage = CleanUsage::default();
        let state = self.shared.read_state();
        for file in state.index.logs.values().flat_map(|log| &log.clean) {
            usage.files += 1;
            usage.bytes += file.segment.file_bytes;
        }
        usage
    }

    /// Returns the timestamp of [`Self::max_timestamp`], but never that of a record which compaction has removed. May block
    /// on the disk.
    ///
    /// # Errors
    /// The batches after the clean point cannot be read.
    pub fn surviving_max_timestamp(&self, log: LogId) -> Result<Option<i64>, ReadError> {
        self.shared.surviving_max_timestamp(log)
    }

    /// Reads at least one batch, as [`Self::read`] does, but makes way for producers and consumers: in small requests to the
    /// disk, without reading ahead, and mostly past the read cache.
    ///
    /// # Errors
    /// Those of [`Self::read`].
    pub fn read_in_background(
        &self,
        log: LogId,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, ReadError> {
        let range = read::Range {
            from: offsets.start,
            upto: offsets.end,
            max_bytes,
            at_least_one: true,
        };
        self.shared.read_as(Urgency::Background, log, range)
    }

    /// Begins a clean file for the offsets from `from` on: the start of a clean file of the log, or its clean point. Only
    /// one may be written at a time. May block on the disk.
    ///
    /// # Errors
    /// [`CleanError`].
    pub fn begin_clean_file(&self, log: LogId, from: Offset) -> Result<CleanWriter, CleanError> {
        let turn = Arc::clone(&lock(&self.shared.clean_writers));
        self.shared.begin_clean_file(log, from, turn)
    }

    /// Makes a clean file durable and has it stand for the offsets up to `to`: the end of a clean file of the log, or the
    /// end of a committed batch after the clean point. Blocks on the disk; never call it under a lock that a listener takes.
    ///
    /// # Errors
    /// [`CleanError`].
    pub fn install_clean_file(&self, writer: CleanWriter, to: Offset) -> Result<(), CleanError> {
        let shared = &self.shared;
        if to < writer.name.to || to <= writer.name.from {
            return Err(CleanError::Invalid("its range ends before its last batch"));
        }
        shared.check_clean_range(&CleanName { to, ..writer.name })?;
        // The records that replace those left out here must not be lost after them.
        let lsn = shared.committed();
        if shared.options.durability == Durability::Relaxed && !lock(&self.committer).sync() {
            return Err(CleanError::Stopped);
        }
        shared.install_clean_file(writer, to, lsn)
    }
}

impl Shared {
    /// Creates the file of [`Store::begin_clean_file`].
    pub(crate) fn begin_clean_file(
        self: &Arc<Self>,
        log: LogId,
        from: Offset,
        turn: Arc<()>,
    ) -> Result<CleanWriter, CleanError> {
        let disk = &self.disk;
        let layout = &self.layout;
        self.check_clean_space(BLOCK_BYTES as u64)?;
        self.remove_stray_clean_files()?;
        let is_first = (self.read_state().index.logs.get(&log)).is_none_or(|log| log.clean.is_empty());
        if is_first {
            disk.create_dir_all(&layout.clean)
                .and_then(|()| disk.sync_dir(&layout.root))
                .map_err(failed(&layout.clean, CREATE))?;
        }
        let epoch = self.preparer.fresh_epoch();
        let path = layout.clean.join(format!("{epoch:016x}.tmp"));
        let unfinished = Unfinished {
            shared: Arc::clone(self),
            path: Some(path.clone()),
        };
        let access = match self.options.direct_io {
            true => Access::Direct,
            false => Access::Write,
        };
        let file = disk.create(&path, access).map_err(failed(&path, CREATE))?;
        Ok(CleanWriter {
            name: CleanName {
                log,
                from,
                to: from,
                epoch,
            },
            bytes: 0,
            path,
            packer: Packer::new(self, file, SegmentKind::Clean, epoch),
            unfinished,
            _turn: turn,
        })
    }

    /// Makes a clean file durable, and has the index use it for the offsets up to `to`. Entry `lsn` must be durable.
    pub(crate) fn install_clean_file(
        &self,
        writer: CleanWriter,
        to: Offset,
        lsn: u64,
    ) -> Result<(), CleanError> {
        let CleanWriter {
            name,
            path,
            packer,
            mut unfinished,
            _turn,
            ..
        } = writer;
        let name = CleanName { to, ..name };
        let range = (name.from.unsigned_abs(), to.unsigned_abs());
        let (segment, summaries) = packer
            .finish(u64::from(name.log.0), range, lsn)
            .map_err(failed(&path, "write"))?;
        let target = self.layout.clean_file(&name);
        let renamed = self.disk.rename(&path, &target);
        if renamed.is_ok() {
            unfinished.path = None;
        }
        let durable = renamed
            .and_then(|()| self.disk.sync_dir(&self.layout.clean))
            .map_err(failed(&target, "rename to"));
        let installed = durable
            .map_err(CleanError::Io)
            .and_then(|()| self.swap_in(CleanEntry::new(name, segment, &summaries)));
        if installed.is_err() {
            lock(&self.stray_clean_files).push(target);
        }
        if let Err(error) = self.remove_stray_clean_files() {
            tracing::warn!(%error, "a file that compaction no longer needs stays for now");
        }
        installed
    }

    fn check_clean_space(&self, bytes: u64) -> Result<(), CleanError> {
        let has_room = self.budget.has_room_to_compact(bytes);
        has_room.then_some(()).ok_or(CleanError::LowSpace)
    }

    /// Checks that a new file leaves no gap and cuts no other file in two.
    fn check_clean_range(&self, name: &CleanName) -> Result<(), CleanError> {
        let state = self.read_state();
        let log = state.index.logs.get(&name.log).ok_or(CleanError::Stopped)?;
        let is_cut = |old: &CleanName| old.from < name.to && name.from < old.to && !name.replaces(old);
        if name.from > log.clean_point || log.clean.iter().any(|old| is_cut(&old.name)) {
            return Err(CleanError::Invalid("its range does not fit the other files"));
        }
        Ok(())
    }

    /// Has the index use a durable file, and notes those that it replaces as strays.
    fn swap_in(&self, file: CleanEntry) -> Result<(), CleanError> {
        let replaced = {
            let mut state = self.write_state();
            let id = file.name.log;
            let log = state.index.logs.get_mut(&id).ok_or(CleanError::Stopped)?;
            let replaced = log.add_clean(file);
            // The start may have passed the file while it was written.
            state.index.set_log_start(id, 0);
            replaced
        };
        self.retire_clean_files(&replaced);
        Ok(())
    }

    fn retire_clean_files(&self, files: &[CleanEntry]) {
        for file in files {
            file.segment.retired.store(true, Ordering::Release);
            lock(&self.stray_clean_files).push(self.layout.clean_file(&file.name));
        }
    }

    /// Removes the clean files that are below their log's start, or whose log was dropped.
    pub(crate) fn remove_dead_clean_files(&self) -> Result<(), MaintainError> {
        let dead = std::mem::take(&mut self.write_state().index.dead_clean);
        self.retire_clean_files(&dead);
        self.remove_stray_clean_files()
    }

    /// Removes the files that are not in the index, durably: a start could not order one that overlaps a later file.
    fn remove_stray_clean_files(&self) -> Result<(), MaintainError> {
        let mut strays = lock(&self.stray_clean_files);
        if strays.is_empty() {
            return Ok(());
        }
        for path in strays.iter() {
            match self.disk.remove(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.map_err(failed(path, "remove"))?,
            }
            // Once the name is gone no reader can open the file again, and an open file keeps its space.
            if let Some(name) = path.file_name().and_then(|name| CleanName::parse(name.to_str()?)) {
                self.forget_segment(name.epoch);
            }
        }
        let directory = &self.layout.clean;
        self.disk.sync_dir(directory).map_err(failed(directory, "sync"))?;
        strays.clear();
        Ok(())
    }
}
