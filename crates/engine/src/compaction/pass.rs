//! One pass over a log, in steps of bounded work.
//!
//! ```text
//! map the dirty keys -> each clean file, oldest first: check, or copy its survivors -> copy the dirty survivors
//! ```
//!
//! A record goes only for a later one that is durable, so the log is valid after each file. The dirty range comes last:
//! once the clean point has moved, everything below it was filtered against all keys below it.

use std::collections::VecDeque;

use anabranch_core::compaction::{Candidate, Due};
use anabranch_core::ids::{LogId, Offset};
use anabranch_store::{CleanError, CleanFile, CleanWriter, ReadError, Store};
use anabranch_wire::batch::{BatchError, Retained};

use super::filter::Filter;
use super::key_map::KeyMap;
use super::{PassLimits, extent_of};
use crate::undated::{TimedBatch, timed};

/// A clean file is closed once its batches have so many bytes.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A step makes way for other threads each time it has filtered so many bytes of batches.
const TURN_BYTES: usize = 64 << 10;

/// Why a pass ended early. The log is valid, and a later pass goes on from there.
#[derive(Debug, thiserror::Error)]
pub enum PassError {
    /// Records that the pass was reading have been deleted.
    #[error("records were deleted during the pass")]
    Overtaken,
    /// The system has no memory for the key map.
    #[error("no memory for {0} keys; lower log.cleaner.dedupe.buffer.size")]
    NoMemory(usize),
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A clean file cannot be written.
    #[error(transparent)]
    Write(#[from] CleanError),
    /// A batch cannot be compressed again.
    #[error(transparent)]
    Batch(#[from] BatchError),
}

impl PassError {
    /// Returns whether the cause is a deletion, so that nothing is wrong.
    pub fn is_harmless(&self) -> bool {
        matches!(self, Self::Overtaken | Self::Write(CleanError::Stopped))
    }
}

/// What steps have done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// Bytes of batches that were read.
    pub read_bytes: u64,
    /// Bytes of batches that were written.
    pub written_bytes: u64,
    /// Records that were left out.
    pub removed_records: u64,
    /// Dirty records that stay because they have no key or cannot be read.
    pub uncompactable_records: u64,
}

impl std::ops::AddAssign for Work {
    fn add_assign(&mut self, other: Self) {
        self.read_bytes += other.read_bytes;
        self.written_bytes += other.written_bytes;
        self.removed_records += other.removed_records;
        self.uncompactable_records += other.uncompactable_records;
    }
}

/// How far a pass is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Another step is needed.
    More,
    /// Less was cleanable than estimated, and nothing was written.
    NotWorthIt,
    /// Its files are durable: for [`Engine::cleaned`](crate::Engine::cleaned).
    Done(Finished),
}

/// The result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finished {
    /// The log.
    pub log: LogId,
    /// Its clean point.
    pub upto: Offset,
    /// The first tombstone that is left below it.
    pub first_tombstone: Option<Offset>,
    /// Whether the key map ended the pass before the cleanable part did.
    pub is_map_full: bool,
}

#[derive(Clone, Debug)]
enum Phase {
    Map,
    /// Chooses what to do with the next input.
    Choose,
    /// Reads a clean file until it meets a record that goes.
    Check(CleanFile),
    /// Copies the survivors of a clean file, or of the dirty range.
    Copy(CleanFile),
}

/// A pass in progress. Dropping it abandons it.
#[derive(Debug)]
pub struct Pass {
    log: LogId,
    start: Offset,
    bound: Offset,
    /// The clean point before the pass.
    clean_point: Offset,
    due: Due,
    secret: [u8; 16],
    limits: PassLimits,
    file_bytes_max: u64,
    filter: Filter,
    is_map_full: bool,
    /// What is still to be filtered: the clean files, then the dirty range.
    inputs: VecDeque<CleanFile>,
    phase: Phase,
    /// The next offset to read.
    at: Offset,
    /// The open file, and the offset up to which it stands for the log.
    output: Option<(CleanWriter, Offset)>,
    make_way: fn(),
}

impl Pass {
    pub(super) fn new(
        store: &Store,
        candidate: Candidate,
        due: Due,
        secret: [u8; 16],
        limits: PassLimits,
    ) -> Self {
        let clean_point = store.clean_point(candidate.log);
        let segment_bytes = candidate.settings.segment_bytes;
        Self {
            log: candidate.log,
            start: candidate.start,
            bound: candidate.bound,
            clean_point,
            due,
            secret,
            limits,
            file_bytes_max: segment_bytes.max(limits.file_bytes_min).min(FILE_BYTES_MAX),
            is_map_full: false,
            inputs: store.clean_files(candidate.log).into(),
            phase: Phase::Map,
            at: clean_point.max(candidate.start),
            output: None,
            make_way: || {},
            filter: Filter::new(candidate, clean_point),
        }
    }

    /// Has steps call `make_way` between short stretches of work, for the owner to yield the CPU.
    #[must_use]
    pub fn yielding(self, make_way: fn()) -> Self {
        Self { make_way, ..self }
    }

    /// Returns the log that the pass works on.
    pub fn log(&self) -> LogId {
        self.log
    }

    /// Reads about [`PassLimits::step_bytes`], or makes one file durable, and adds what it did to `work`. Blocks on the disk.
    ///
    /// # Errors
    /// [`PassError`]. The pass is then over.
    pub fn step(&mut self, store: &Store, work: &mut Work) -> Result<Progress, PassError> {
        match self.phase.clone() {
            Phase::Map => return self.map(store, work),
            Phase::Choose => return self.choose(store),
            Phase::Check(input) => self.check(store, input, work)?,
            Phase::Copy(input) => self.copy(store, &input, work)?,
        }
        Ok(Progress::More)
    }

    fn read(&self, store: &Store, upto: Offset, work: &mut Work) -> Result<Vec<TimedBatch>, PassError> {
        let batches: Vec<_> =
            timed(store.read_in_background(self.log, self.at..upto, self.limits.step_bytes)?).collect();
        work.read_bytes += batches.iter().map(|batch| batch.bytes.len() as u64).sum::<u64>();
        Ok(batches)
    }

    /// Iterates over batches, and makes way between them.
    fn in_turns(&self, batches: Vec<TimedBatch>) -> impl Iterator<Item = TimedBatch> + use<> {
        let (make_way, mut bytes) = (self.make_way, 0);
        batches.into_iter().inspect(move |batch| {
            if bytes >= TURN_BYTES {
                make_way();
                bytes = 0;
            }
            bytes += batch.bytes.len();
        })
    }

    /// Reads on in an input. A file must never stand for batches that were not read.
    fn read_input(
        &self,
        store: &Store,
        input: &CleanFile,
        work: &mut Work,
    ) -> Result<impl Iterator<Item = TimedBatch> + use<>, PassError> {
        let batches = self.read(store, input.batches_end, work)?;
        match batches.is_empty() && self.at < input.batches_end {
            true => Err(PassError::Overtaken),
            false => Ok(self.in_turns(batches)),
        }
    }

    fn map(&mut self, store: &Store, work: &mut Work) -> Result<Progress, PassError> {
        let batches = self.read(store, self.bound, work)?;
        let mut is_over = batches.is_empty();
        for batch in self.in_turns(batches) {
            if !self.due.cleanable.admit(&extent_of(&batch)) {
                is_over = true;
                break;
            }
            if !self.filter.has_map() {
                self.make_map(&batch)?;
            }
            let Some(uncompactable) = self.filter.map(&batch.header, &batch.bytes) else {
                (is_over, self.is_map_full) = (true, true);
                break;
            };
            work.uncompactable_records += uncompactable;
            self.at = batch.header.next_offset();
        }
        if !is_over {
            return Ok(Progress::More);
        }
        if !self.is_map_full && !self.due.is_confirmed() {
            return Ok(Progress::NotWorthIt);
        }
        if self.filter.end > self.clean_point {
            self.inputs.push_back(CleanFile {
                offsets: self.clean_point..self.filter.end,
                batches_end: self.filter.end,
                // It can be cut anywhere, so it joins a file that is at most half full.
                bytes: self.file_bytes_max / 2,
            });
        }
        self.phase = Phase::Choose;
        Ok(Progress::More)
    }

    /// Sizes the map by the dirty offsets, within the limit. The first batch always fits, or no pass would get past it.
    fn make_map(&mut self, first: &TimedBatch) -> Result<(), PassError> {
        let base = self.at.max(first.header.base_offset);
        let offsets = usize::try_from(self.bound - base).unwrap_or(usize::MAX);
        let records = usize::try_from(first.header.record_count).unwrap_or(0);
        let keys =
            offsets.min(KeyMap::keys_in(self.limits.map_bytes_max).max(records.min(super::BATCH_KEYS_MAX)));
        let map = KeyMap::new(&self.secret, base, keys, self.make_way).ok_or(PassError::NoMemory(keys))?;
        self.filter.set_map(map);
        Ok(())
    }

    fn choose(&mut self, store: &Store) -> Result<Progress, PassError> {
        let joins_next = |bytes: u64, inputs: &VecDeque<CleanFile>| {
            inputs
                .front()
                .is_some_and(|next| bytes + next.bytes <= self.file_bytes_max)
        };
        if let Some((writer, to)) = self
            .output
            .take_if(|(writer, _)| !joins_next(writer.bytes(), &self.inputs))
        {
            store.install_clean_file(writer, to)?;
            return Ok(Progress::More);
        }
        let Some(input) = self.inputs.pop_front() else {
            return Ok(Progress::Done(Finished {
                log: self.log,
                upto: self.filter.end,
                first_tombstone: self.filter.first_tombstone,
                is_map_full: self.is_map_full,
            }));
        };
        self.at = input.offsets.start.max(self.start);
        let may_stay =
            !self.is_dirty(&input) && self.output.is_none() && !joins_next(input.bytes, &self.inputs);
        self.phase = if may_stay {
            Phase::Check(input)
        } else {
            Phase::Copy(input)
        };
        Ok(Progress::More)
    }

    fn is_dirty(&self, input: &CleanFile) -> bool {
        input.offsets.end > self.clean_point
    }

    fn check(&mut self, store: &Store, input: CleanFile, work: &mut Work) -> Result<(), PassError> {
        for batch in self.read_input(store, &input, work)? {
            if self.filter.apply(&batch.header, &batch.bytes)?.0 != Retained::All {
                self.at = input.offsets.start.max(self.start);
                self.phase = Phase::Copy(input);
                return Ok(());
            }
            self.at = batch.header.next_offset();
        }
        if self.at >= input.batches_end {
            self.phase = Phase::Choose;
        }
        Ok(())
    }

    fn copy(&mut self, store: &Store, input: &CleanFile, work: &mut Work) -> Result<(), PassError> {
        let mut writer = match self.output.take() {
            Some((writer, _)) => writer,
            None => store.begin_clean_file(self.log, input.offsets.start)?,
        };
        for batch in self.read_input(store, input, work)? {
            let (retained, removed) = self.filter.apply(&batch.header, &batch.bytes)?;
            let survivors = match retained {
                Retained::All => Some(batch.bytes),
                Retained::Some(bytes) => Some(bytes),
                Retained::Nothing => None,
            };
            if let Some(bytes) = survivors {
                writer.push(&bytes)?;
                work.written_bytes += bytes.len() as u64;
            }
            work.removed_records += removed;
            self.at = batch.header.next_offset();
        }
        let is_over = self.at >= input.batches_end;
        let is_cut = !is_over && self.is_dirty(input) && writer.bytes() >= self.file_bytes_max;
        if is_cut {
            // The rest of the dirty range is an input of its own, and begins the next file.
            self.inputs.push_front(CleanFile {
                offsets: self.at..input.offsets.end,
                ..input.clone()
            });
        }
        if is_over || is_cut {
            self.phase = Phase::Choose;
        }
        self.output = Some((writer, if is_over { input.offsets.end } else { self.at }));
        Ok(())
    }
}
