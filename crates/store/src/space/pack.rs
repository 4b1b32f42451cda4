//! Packing: the live batches of old segments that are mostly dead are copied, log by log, into one new segment that replaces
//! them. So a slow or long-retained log never holds more than about twice its own bytes.
//!
//! ```text
//! 5.seg: a..b....c    6.seg: ..b.......    7.seg: a....c....     =>     7.seg (packed, replaces 5 to 7): aabbcc
//! ```
//!
//! The packed file takes the name of the last one it replaces, by a rename: that is the moment at which it takes effect.
//! A crash before leaves an unfinished file, a crash after leaves segments that the packed one's header declares replaced;
//! a start removes either. Everything copied is verified; a segment with damage is left as it is.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::{LogId, Offset};

use super::budget::Purpose;
use super::packer::Packer;
use super::survey::Survey;
use super::{Pressure, failed};
use crate::disk::Access;
use crate::error::{MaintainError, ReadError, is_out_of_space};
use crate::format::BLOCK_BYTES;
use crate::format::footer::Summary;
use crate::format::header::SegmentKind;
use crate::index::Span;
use crate::read::Stretch;
use crate::segment::Segment;
use crate::shared::{Event, Shared, State};
use crate::wal::pace::Pace;

/// Most segments that one packing replaces.
pub(super) const SEGMENTS_MAX: usize = 1024;
/// Most bytes that are read at a time, unless a single run is larger.
const PACK_READ_BYTES: usize = 1 << 20;
/// Bytes that packing may have to move for each that is committed: it reads a segment, and writes up to as much again.
const PACK_LEAD: u64 = 2;
/// Most run entries that one packing holds in memory.
const ENTRIES_MAX: usize = 1 << 18;
/// What is written must be at most this percentage of what is freed, unless space is under pressure.
const WRITTEN_PERCENT_MAX: u64 = 50;

/// Bounds of one packing.
struct Bounds {
    /// Segments with less than this percentage of live bytes are packed.
    live_percent: u64,
    /// What is written must be at most this percentage of what is freed.
    written_percent: u64,
    /// Most live bytes of several segments together.
    job_bytes: u64,
    /// Most live bytes that the disk has room for.
    room_bytes: u64,
}

/// Neighbouring segments to be packed, and what is live in them.
pub(super) struct Job {
    pub(super) segments: Vec<Arc<Segment>>,
    /// By log, then by offset; each with its log's floor.
    spans: Vec<(Span, Offset)>,
}

/// Why a packing did not come about.
pub(super) enum Stop {
    Io(MaintainError),
    /// Something in this segment cannot be read.
    Unreadable(Arc<Segment>, ReadError),
}

fn io<'a>(path: &'a Path, action: &'static str) -> impl FnOnce(io::Error) -> Stop + 'a {
    move |source| Stop::Io(failed(path.to_owned(), action)(source))
}

impl State {
    /// The oldest neighbours that are worth packing.
    fn packable(&self, horizon: u64, survey: &Survey, bounds: &Bounds) -> Vec<Arc<Segment>> {
        let mut job: Vec<Arc<Segment>> = Vec::new();
        let mut live = 0;
        for segment in self.old_segments(horizon) {
            let segment_live = survey.live_bytes(segment);
            let is_candidate = survey.is_sparse(segment, bounds.live_percent)
                && !segment.unpackable.load(Ordering::Relaxed)
                && segment_live <= bounds.room_bytes;
            let fits =
                job.len() < SEGMENTS_MAX && live + segment_live <= bounds.job_bytes.min(bounds.room_bytes);
            if !(is_candidate && fits) {
                if is_worth_it(&job, live, bounds) {
                    return job;
                }
                job.clear();
                live = 0;
            }
            if is_candidate {
                live += segment_live;
                job.push(Arc::clone(segment));
            }
        }
        if is_worth_it(&job, live, bounds) {
            job
        } else {
            Vec::new()
        }
    }

    /// What is live in the segments from the first on, as many as can be packed at once.
    pub(super) fn job(&self, mut segments: Vec<Arc<Segment>>) -> Option<Job> {
        let (first, last) = (segments.first()?.seq, segments.last()?.seq);
        let mut spans = Vec::new();
        for log in self.index.logs.values() {
            let from = log.spans.partition_point(|span| span.segment.seq < first);
            let inside = log
                .spans
                .range(from..)
                .take_while(|span| span.segment.seq <= last);
            spans.extend(inside.map(|span| (span.clone(), log.floor())));
        }
        let mut entries: BTreeMap<u64, usize> = BTreeMap::new();
        for (span, _) in &spans {
            *entries.entry(span.segment.seq).or_default() += span.summary.runs as usize;
        }
        let mut sum = 0;
        segments.retain(|segment| {
            let first_one = sum == 0;
            sum += entries.get(&segment.seq).copied().unwrap_or(0).max(1);
            first_one || sum <= ENTRIES_MAX
        });
        let last = segments.last()?.seq;
        spans.retain(|(span, _)| span.segment.seq <= last);
        spans.sort_by_key(|(span, _)| (span.summary.log, span.summary.first_offset));
        Some(Job { segments, spans })
    }
}

/// Returns about how long a file with `live` bytes of batches is.
pub(super) fn packed_file_bytes(live: u64) -> u64 {
    live + live / 16 + 4 * BLOCK_BYTES as u64
}

/// Whether replacing these files by `live` bytes of batches frees enough to be worth the copying.
fn is_worth_it(segments: &[Arc<Segment>], live: u64, bounds: &Bounds) -> bool {
    // Many small logs make a packed segment sparse by their index alone. Packing it again would give the same file.
    if let [only] = segments
        && live >= only.packed_bytes.load(Ordering::Relaxed)
    {
        return false;
    }
    let total: u64 = segments.iter().map(|segment| segment.file_bytes).sum();
    // Header, footer and the padding of a group come on top of what is live.
    live + 4 * BLOCK_BYTES as u64 <= total * bounds.written_percent / 100
}

impl Shared {
    /// Packs one set of neighbours, if there is one worth it. Gives the number of segments that are replaced.
    pub(super) fn pack_once(&self, survey: &Survey, pressure: Pressure) -> Result<usize, MaintainError> {
        if self.options.pack_live_percent == 0 {
            return Ok(0);
        }
        let spare_bytes = self.budget.spares() as u64 * self.options.segment_bytes;
        let room = self
            .budget
            .free_bytes()
            .saturating_add(spare_bytes + self.budget.reserve_bytes());
        let raised = pressure.live_percent();
        let bounds = Bounds {
            live_percent: u64::from(self.options.pack_live_percent).max(raised.unwrap_or(0)),
            written_percent: raised.unwrap_or(WRITTEN_PERCENT_MAX),
            job_bytes: self.options.segment_bytes / 2,
            // Leaves some for the headers of frames and for the footer.
            room_bytes: (room - room / 16).saturating_sub(4 * BLOCK_BYTES as u64),
        };
        let horizon = self.horizon();
        let job = {
            let state = self.read_state();
            state.job(state.packable(horizon, survey, &bounds))
        };
        let Some(job) = job else { return Ok(0) };
        let pace = || match pressure {
            Pressure::LowSpace => Pace::default(),
            Pressure::Normal | Pressure::AboveGoal => self.preparer.pace(PACK_LEAD),
        };
        let packed = self.replace(&job, survey, &pace)?;
        Ok(packed.map_or(0, |_| job.segments.len()))
    }

    /// Replaces the segments of a job by a packed one, and returns that; `None` if one of them cannot be read.
    pub(super) fn replace(
        &self,
        job: &Job,
        survey: &Survey,
        pace: &dyn Fn() -> Pace,
    ) -> Result<Option<Arc<Segment>>, MaintainError> {
        let path = self.layout.unfinished("pack");
        let discard = |_: &Stop| {
            // Gives the space back; the error that counts is the one that led here.
            let _ = self.disk.remove(&path);
        };
        let live: u64 = job
            .segments
            .iter()
            .map(|segment| survey.live_bytes(segment))
            .sum();
        let result = self
            .budget
            .with_space(
                Purpose::Reclaim,
                packed_file_bytes(live),
                |stop| matches!(stop, Stop::Io(error) if is_out_of_space(&error.source)),
                || self.pack(job, &path, pace()).inspect_err(discard),
            )
            .and_then(|(segment, summaries)| {
                let segment = Arc::new(segment);
                self.take_effect(job, &path, &segment, &summaries)
                    .inspect_err(discard)?;
                Ok(segment)
            });
        result.map(Some).or_else(|stop| self.report(stop).map(|()| None))
    }

    /// Returns an IO error. Reports a file that cannot be read, which then stays as it is.
    pub(super) fn report(&self, stop: Stop) -> Result<(), MaintainError> {
        match stop {
            Stop::Io(error) => Err(error),
            Stop::Unreadable(segment, error) => {
                tracing::error!(%error, "a segment cannot be packed");
                segment.unpackable.store(true, Ordering::Relaxed);
                if let ReadError::Damaged(damage) = error {
                    self.emit(Event::Damaged(damage));
                }
                Ok(())
            }
        }
    }

    /// Writes and syncs the packed file.
    fn pack(&self, job: &Job, path: &Path, pace: Pace) -> Result<(Segment, Vec<Summary>), Stop> {
        let io = |action| io(path, action);
        let access = if self.options.direct_io {
            Access::Direct
        } else {
            Access::Write
        };
        let file = self.disk.create(path, access).map_err(io("create"))?;
        let mut packer = Packer::new(self, file, SegmentKind::Packed, self.preparer.fresh_epoch());
        packer.pace = pace;
        let mut left = job.spans.as_slice();
        while let Some((span, start)) = left.first() {
            let some = &left[..self.gatherable(left)];
            if some.is_empty() {
                self.copy_span(span, *start, &mut packer, path)?;
            }
            let gathered = self
                .gather(some, &mut packer.pace)
                .map_err(|(segment, error)| Stop::Unreadable(segment, error))?;
            for ((span, start), gathered) in some.iter().zip(gathered) {
                for (run, payload) in gathered.into_runs() {
                    packer
                        .add_from(*start, span.summary.log, &run, payload)
                        .map_err(io("write"))?;
                }
            }
            left = &left[some.len().max(1)..];
        }
        let from = job.segments.first().map_or(0, |segment| segment.replaces_from);
        let seq = job.segments.last().map_or(0, |segment| segment.seq);
        let last_lsn = job.segments.iter().map(|segment| segment.lsns.1).max();
        let (segment, summaries) = packer
            .finish(seq, (from, seq), last_lsn.unwrap_or(0))
            .map_err(io("write"))?;
        let live = summaries.iter().map(|summary| summary.bytes).sum();
        segment.packed_bytes.store(live, Ordering::Relaxed);
        Ok((segment, summaries))
    }

    /// Adds the batches of a span that reach `start` to a file.
    pub(super) fn copy_span(
        &self,
        span: &Span,
        start: Offset,
        packer: &mut Packer,
        path: &Path,
    ) -> Result<(), Stop> {
        let unreadable = |error| Stop::Unreadable(Arc::clone(&span.segment), error);
        let log = span.summary.log;
        let entries = self.files.entries(span).map_err(unreadable)?;
        let live = entries.iter().filter(|run| run.last_offset >= start);
        let runs: Vec<_> = live.map(|run| (Arc::clone(&span.segment), *run)).collect();
        let mut left = runs.as_slice();
        while !left.is_empty() {
            let read = |bytes_max| {
                let stretch = Stretch::of(left, bytes_max);
                stretch.map_or(Ok(Vec::new()), |stretch| self.files.payloads(log, &stretch, None))
            };
            let payloads = packer.pace.request(PACK_READ_BYTES, read).map_err(unreadable)?;
            for ((_, run), payload) in left.iter().zip(&payloads) {
                packer
                    .add_from(start, log, run, payload.clone())
                    .map_err(io(path, "write"))?;
            }
            left = left.get(payloads.len().max(1)..).unwrap_or(&[]);
        }
        Ok(())
    }

    /// Gives the packed file its name and the index its content, and then the replaced files away.
    fn take_effect(
        &self,
        job: &Job,
        path: &Path,
        segment: &Arc<Segment>,
        summaries: &[Summary],
    ) -> Result<(), Stop> {
        let mut logs: Vec<LogId> = job.spans.iter().map(|(span, _)| span.summary.log).collect();
        logs.dedup();
        let range = (job.segments.first().map_or(0, |first| first.seq), segment.seq);
        {
            // Under the lock, so that no reader opens the file by its name and takes it for the old one.
            let mut state = self.write_state();
            self.disk
                .rename(path, &self.layout.segment(segment.seq))
                .map_err(|error| Stop::Io(failed(path.to_owned(), "rename")(error)))?;
            state.index.replace_spans(&logs, range, segment, summaries);
            for old in &job.segments {
                state.retire(old);
            }
            state.sealed.insert(segment.seq, Arc::clone(segment));
        }
        let wal = &self.layout.wal;
        self.disk
            .sync_dir(wal)
            .map_err(|error| Stop::Io(failed(wal.clone(), "sync")(error)))?;
        let Some((last, others)) = job.segments.split_last() else {
            return Ok(());
        };
        self.forget_segment(last.epoch);
        self.give_away(others).map_err(Stop::Io)
    }
}
