//! Reading a log: from memory while its batches are in the tail cache or were read of late, from segment files otherwise.
//!
//! A read asks the index for the runs that it needs, under a short lock, and then gets each run's bytes. A segment may be
//! freed or packed between the two; then its file does not check out, the reader sees that the segment was retired, and
//! asks the index again.

pub(crate) mod ahead;
mod cache;
mod collect;
mod files;
mod gather;
mod plan;
mod sparse;
mod time;

use std::sync::Arc;

use anabranch_ids::{LogId, Offset};
use bytes::Bytes;

use crate::error::ReadError;
use crate::format::frame::FRAME_HEADER_BYTES;
use crate::index::Run;
use crate::segment::Segment;
use crate::shared::{Shared, State};

pub(crate) use ahead::ReadAhead;
use cache::Place;
pub(crate) use cache::ReadCache;
use collect::Collector;
use files::READ_BYTES_MAX;
pub(crate) use files::{Files, Stretch};
use plan::{Loaded, Planned};
pub(crate) use sparse::Accounts;
use sparse::is_sparse;
pub use time::MaxTimestamp;

/// How often a read starts again because segments were freed under it. More means that something else is wrong.
const RETRIES_MAX: usize = 16;

/// Most bytes of one request to the disk by work that nobody waits for, unless a single run is larger. A sync of the log
/// queues behind such a request, and on a virtual disk waits for all of it.
pub(crate) const BACKGROUND_IO_BYTES_MAX: usize = 256 << 10;

/// Whom a read is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Somebody waits: large requests, kept in the read cache, and read ahead.
    Waiting,
    /// One small request at a time.
    Background,
}

/// What a reader wants of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    /// The first offset: the answer starts with the batch that holds it.
    pub(crate) from: Offset,
    /// The answer ends before the first batch that reaches up to here.
    pub(crate) upto: Offset,
    /// Most bytes.
    pub(crate) max_bytes: usize,
    /// Whether the first batch is given even if it is larger.
    pub(crate) at_least_one: bool,
}

/// Runs, each with its segment.
type Runs = Vec<(Arc<Segment>, Run)>;

/// What failed, and on which segment.
type Failure = (ReadError, Option<Arc<Segment>>);

/// A run counts as sparse in the tail cache if its commit group is this many times larger.
const TAIL_SPARSE_FACTOR: usize = 8;

/// Where a payload was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// In the tail cache; `is_sparse` if it is a small part of its group.
    Tail { is_sparse: bool },
    /// In a stretch of its own log, from the disk or the read cache.
    Stretch,
    /// Between other logs, from the disk or the read cache.
    Window,
}

/// The bytes of a run's batches, if they are in the tail cache.
fn cached(state: &State, segment: &Segment, run: &Run) -> Option<(Bytes, Origin)> {
    let position = run
        .position
        .checked_add(u32::try_from(FRAME_HEADER_BYTES).ok()?)?;
    let (payload, group_bytes) =
        state
            .cache
            .get_with_capacity(segment.epoch, position, run.payload_bytes as usize)?;
    let is_sparse = payload.len() * TAIL_SPARSE_FACTOR < group_bytes;
    Some((payload, Origin::Tail { is_sparse }))
}

/// A read in progress.
struct Reading {
    collector: Collector,
    /// Whether it has used a stretch, so that reading ahead would help it.
    has_stretch: bool,
}

impl Reading {
    fn new(range: Range) -> Self {
        Reading {
            collector: Collector::new(range),
            has_stretch: false,
        }
    }

    /// Takes what it wants of a run; false when it wants no more.
    fn add(&mut self, run: &Run, payload: &Bytes, origin: Origin) -> bool {
        self.has_stretch |= origin == Origin::Stretch;
        let is_sparse = match origin {
            // A reader that keeps up gets one run, and is spared the copy.
            Origin::Tail { is_sparse } => is_sparse && !self.collector.is_empty(),
            Origin::Stretch => false,
            Origin::Window => true,
        };
        self.collector.add(run, payload, is_sparse)
    }
}

impl Shared {
    /// Drops all that is cached of a deleted segment or clean file.
    pub(crate) fn forget_segment(&self, epoch: u64) {
        self.files.forget(epoch);
        self.read_cache.forget(epoch);
    }

    /// What memory holds of a range, at least its first batch; `None` if that takes the disk.
    pub(crate) fn try_read(&self, log: LogId, range: Range) -> Option<Vec<Bytes>> {
        let planned = self.read_state().plan(&self.files, &Loaded::new(), log, range);
        let (runs, range) = match planned {
            Planned::Nothing => return Some(Vec::new()),
            Planned::Hole(_) | Planned::Entries(_) => return None,
            Planned::Runs(runs, range) => (runs, range),
        };
        let mut reading = None;
        for (segment, run) in &runs {
            let Some((payload, origin)) = self.in_memory(log, segment, run) else {
                break;
            };
            if !reading
                .get_or_insert_with(|| Reading::new(range))
                .add(run, &payload, origin)
            {
                break;
            }
        }
        reading.map(|reading| self.served(log, reading))
    }

    /// Reads a range, from disk where needed. Of sparse runs it reads about one window.
    pub(crate) fn read(&self, log: LogId, range: Range) -> Result<Vec<Bytes>, ReadError> {
        self.read_as(Urgency::Waiting, log, range)
    }

    pub(crate) fn read_as(
        &self,
        urgency: Urgency,
        log: LogId,
        range: Range,
    ) -> Result<Vec<Bytes>, ReadError> {
        let load = |runs: &[(Arc<Segment>, Run)]| match urgency {
            Urgency::Waiting => self.load(log, runs, READ_BYTES_MAX, false),
            // Such a reader comes back for the rest of a run.
            Urgency::Background if range.max_bytes <= 2 * BACKGROUND_IO_BYTES_MAX => {
                self.load(log, runs, BACKGROUND_IO_BYTES_MAX, false)
            }
            Urgency::Background => Stretch::of(runs, BACKGROUND_IO_BYTES_MAX)
                .map_or(Ok(Vec::new()), |stretch| self.files.payloads(log, &stretch, None)),
        };
        let finish = |reading: Reading| match urgency {
            Urgency::Waiting => self.served(log, reading),
            Urgency::Background => reading.collector.finish(),
        };
        self.retrying(|| {
            let (runs, range) = self.plan_loaded(log, range)?;
            let mut reading = Reading::new(range);
            let mut passed_bytes = 0;
            let mut left = runs.as_slice();
            while let Some((segment, run)) = left.first() {
                let found = match self.in_memory(log, segment, run) {
                    Some((payload, origin)) => {
                        if origin == Origin::Window {
                            // It has caught up with the other logs. Going further would leave them behind.
                            passed_bytes = self.window_bytes();
                        }
                        Ok((vec![payload], origin))
                    }
                    None if !is_sparse(left) => load(left).map(|payloads| (payloads, Origin::Stretch)),
                    None if passed_bytes >= self.window_bytes() => break,
                    None => self.load_sparse(log, left).map(|(payloads, passed)| {
                        passed_bytes += passed;
                        (payloads, Origin::Window)
                    }),
                };
                let (payloads, origin) = match found {
                    Ok(found) => found,
                    // What lies before it is good; the error is for who asks for this.
                    Err(_) if !reading.collector.is_empty() => break,
                    Err(error) => return Err((error, Some(Arc::clone(segment)))),
                };
                for ((_, run), payload) in left.iter().zip(&payloads) {
                    if !reading.add(run, payload, origin) {
                        return Ok(finish(reading));
                    }
                }
                left = left.get(payloads.len().max(1)..).unwrap_or(&[]);
            }
            Ok(finish(reading))
        })
    }

    fn in_memory(&self, log: LogId, segment: &Segment, run: &Run) -> Option<(Bytes, Origin)> {
        let tail = cached(&self.read_state(), segment, run);
        let stretch = || {
            Some((
                self.read_cache.get(segment.epoch, log, run.position)?,
                Origin::Stretch,
            ))
        };
        let window = || Some((self.in_window(log, segment, run)?, Origin::Window));
        tail.or_else(stretch).or_else(window)
    }

    /// Reads the first of these runs, and those that can be read along with it, up to `bytes_max`. With `room_needed`
    /// only if they can be kept; then there may be none.
    fn load(
        &self,
        log: LogId,
        runs: &[(Arc<Segment>, Run)],
        bytes_max: usize,
        room_needed: bool,
    ) -> Result<Vec<Bytes>, ReadError> {
        let Some(stretch) = Stretch::of(runs, bytes_max) else {
            return Ok(Vec::new());
        };
        let epoch = stretch.segment.epoch;
        let turn = self.read_cache.begin(Place {
            epoch,
            log,
            positions: stretch.start..stretch.end,
        });
        if turn.waited
            && let Some((_, run)) = runs.first()
            && let Some(payload) = self.read_cache.get(epoch, log, run.position)
        {
            return Ok(vec![payload]);
        }
        let room = self.read_cache.room(stretch.buffer_bytes());
        let keep = room.is_some();
        if room_needed && !keep {
            return Ok(Vec::new());
        }
        let payloads = self.files.payloads(log, &stretch, room)?;
        if keep {
            let positions = stretch.runs.iter().map(|(_, run)| run.position);
            self.read_cache
                .insert(epoch, log, positions.zip(payloads.iter().cloned()).collect());
        }
        Ok(payloads)
    }

    /// Hands out what was collected, and has the next part read ahead if it came from disk.
    fn served(&self, log: LogId, reading: Reading) -> Vec<Bytes> {
        let collector = reading.collector;
        if reading.has_stretch {
            self.read_ahead.served(log, collector.range.from, collector.next);
        }
        collector.finish()
    }

    /// Returns the runs of a range, and the range to take from them; loads run entries as needed.
    fn plan_loaded(&self, log: LogId, range: Range) -> Result<(Runs, Range), Failure> {
        let mut loaded = Loaded::new();
        loop {
            let planned = self.read_state().plan(&self.files, &loaded, log, range);
            match planned {
                Planned::Nothing => return Ok((Vec::new(), range)),
                Planned::Runs(runs, range) => return Ok((runs, range)),
                Planned::Hole(next) => {
                    return Err((
                        ReadError::Missing {
                            log,
                            offset: range.from,
                            next,
                        },
                        None,
                    ));
                }
                Planned::Entries(span) => {
                    let runs = self
                        .files
                        .entries(&span)
                        .map_err(|error| (error, Some(Arc::clone(&span.segment))))?;
                    loaded.push((span.segment.epoch, runs));
                }
            }
        }
    }

    /// Repeats what failed on a segment that was freed meanwhile.
    fn retrying<T>(&self, attempt: impl Fn() -> Result<T, Failure>) -> Result<T, ReadError> {
        let mut tries = 0;
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err((_, Some(segment))) if segment.is_retired() && tries < RETRIES_MAX => {
                    self.forget_segment(segment.epoch);
                    tries += 1;
                }
                Err((error, _)) => return Err(error),
            }
        }
    }
}
