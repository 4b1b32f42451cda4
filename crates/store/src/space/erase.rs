//! Erasing: dead batches leave all files within a bounded time, also where packing would not be worth the space.
//!
//! | the batches are in | when that file is due |
//! |---|---|
//! | an old segment | it is packed, together with small packed neighbours |
//! | the active or the newest sealed segment | segments are sealed early, and the owner takes snapshots, until it is old |
//! | the prepared segment, from an earlier use of its file | it is filled with zeros |
//! | a clean file, below the log's start | it is copied without them |
//!
//! Spares need no rule: a busy log soon overwrites them, and an idle one removes them. Time is counted in ticks, so a store
//! that gets none erases nothing. Erasing takes only space that records could take too, and always makes way for commits.
//! The unit is the batch: one that has a live record stays whole.

pub(super) mod schedule;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::Offset;

use super::pack::{Job, SEGMENTS_MAX, packed_file_bytes};
use super::survey::Survey;
use crate::clean::CleanError;
use crate::error::MaintainError;
use crate::format::header::SegmentKind;
use crate::index::Span;
use crate::layout::CleanName;
use crate::segment::Segment;
use crate::shared::{Shared, State};
use crate::store::{Store, lock};

/// A clean file with batches below its log's start.
struct CleanJob {
    name: CleanName,
    span: Span,
    start: Offset,
}

impl State {
    /// Returns the oldest segment that is due and fits into `room_bytes`, with the neighbours that go into the same file.
    fn erasable(&self, horizon: u64, survey: &Survey, job_bytes: u64, room_bytes: u64) -> Option<Job> {
        let old = Vec::from_iter(self.old_segments(horizon).cloned());
        let is_due = |segment: &Segment| survey.schedule.is_due(segment);
        let has_room = |live: u64| packed_file_bytes(live) <= room_bytes;
        let at = old
            .iter()
            .position(|segment| is_due(segment) && has_room(survey.live_bytes(segment)))?;
        let mut range = at..at + 1;
        let mut live = survey.live_bytes(&old[at]);
        let fits = |live: u64, count: usize| live <= job_bytes && has_room(live) && count < SEGMENTS_MAX;
        while let Some(next) = old.get(range.end)
            && is_due(next)
            && fits(live + survey.live_bytes(next), range.len())
        {
            live += survey.live_bytes(next);
            range.end += 1;
        }
        // Early seals make small files. Each is merged into one of at least half its size, so they stay few, and a byte is
        // copied a logarithmic number of times.
        while let Some(previous) = old[..range.start].last()
            && previous.kind == SegmentKind::Packed
            && !previous.unpackable.load(Ordering::Relaxed)
            && survey.live_bytes(previous) <= 2 * live
            && fits(live + survey.live_bytes(previous), range.len())
        {
            live += survey.live_bytes(previous);
            range.start -= 1;
        }
        // A job with too many runs is cut short at its end.
        let job = self.job(old[range].to_vec());
        job.filter(|job| job.segments.iter().any(|segment| is_due(segment)))
            .or_else(|| self.job(old[at..=at].to_vec()))
    }

    /// Returns a clean file that is due and fits into `room_bytes`.
    fn erasable_clean_file(&self, survey: &Survey, room_bytes: u64) -> Option<CleanJob> {
        let due = self.index.logs.values().filter_map(|log| {
            let span = log.clean_spans().next()?;
            let name = span.segment.clean?;
            let fits = packed_file_bytes(span.summary.bytes) <= room_bytes;
            (fits && survey.schedule.is_due(&span.segment)).then(|| CleanJob {
                name,
                span: span.clone(),
                start: log.start,
            })
        });
        due.min_by_key(|job| job.name)
    }
}

impl Shared {
    /// Returns the space that erasing may take; `None` if it has nothing to do, or must wait for space.
    fn room_to_erase(&self, survey: &Survey) -> Option<u64> {
        let has_work = self.options.pack_live_percent > 0 && survey.schedule.has_due();
        self.budget.available_bytes().filter(|_| has_work)
    }

    /// Works on the segments at the end of the log, which cannot be packed. Returns whether one was sealed.
    pub(super) fn erase_end(&self, survey: &Survey, roll: impl FnOnce(u64) -> bool) -> bool {
        let Some(room_bytes) = self.room_to_erase(survey) else {
            return false;
        };
        let (seq, must_seal) = {
            let state = self.read_state();
            let mut end = state
                .sealed
                .values()
                .next_back()
                .into_iter()
                .chain([&state.active]);
            (
                state.active.seq,
                end.any(|segment| survey.schedule.is_due(segment)),
            )
        };
        let must_seal = must_seal && room_bytes >= 2 * self.options.smallest_segment_bytes();
        if must_seal {
            self.preparer.sizing().note_early_seal();
        }
        if must_seal
            || self
                .preparer
                .ready()
                .is_some_and(|next| survey.schedule.is_due(&next))
        {
            self.preparer.shrink(self.generous_segment_bytes());
        }
        must_seal && roll(seq)
    }

    /// Writes one file without the dead batches of those that it replaces. Returns how many those are.
    pub(super) fn erase_once(self: &Arc<Self>, survey: &mut Survey) -> Result<usize, MaintainError> {
        let Some(room_bytes) = self.room_to_erase(survey) else {
            return Ok(0);
        };
        let horizon = self.horizon();
        let job_bytes = self.options.segment_bytes / 2;
        let job = self.read_state().erasable(horizon, survey, job_bytes, room_bytes);
        let (written, replaced) = match job {
            Some(job) => {
                let packed = self.replace(&job, survey, &|| self.preparer.pace(0))?;
                (packed.map(|segment| segment.epoch), job.segments.len())
            }
            None => (self.erase_clean_file(survey, room_bytes)?, 1),
        };
        let Some(epoch) = written else { return Ok(0) };
        survey.schedule.note_written(epoch);
        Ok(replaced)
    }

    /// Copies a clean file that is due, unless compaction is writing one. Returns the epoch of the copy.
    fn erase_clean_file(
        self: &Arc<Self>,
        survey: &Survey,
        room_bytes: u64,
    ) -> Result<Option<u64>, MaintainError> {
        let writers = lock(&self.clean_writers);
        if Arc::strong_count(&writers) > 1 {
            return Ok(None);
        }
        let Some(job) = self.read_state().erasable_clean_file(survey, room_bytes) else {
            return Ok(None);
        };
        let copy = || {
            let mut writer = self.begin_clean_file(job.name.log, job.name.from, Arc::clone(&writers))?;
            let epoch = writer.epoch();
            let directory = &self.layout.clean;
            writer.packer.pace = self.preparer.pace(0);
            if let Err(stop) = self.copy_span(&job.span, job.start, &mut writer.packer, directory) {
                self.report(stop)?;
                return Ok(None);
            }
            self.install_clean_file(writer, job.name.to, job.span.segment.lsns.1)?;
            Ok(Some(epoch))
        };
        match copy() {
            Err(CleanError::Io(error)) => Err(error),
            // The log was dropped, or space has run short.
            other => Ok(other.unwrap_or(None)),
        }
    }
}

impl Store {
    /// Returns how many files had dead batches at the last round of maintenance.
    pub fn files_to_erase(&self) -> u64 {
        self.shared.files_to_erase.load(Ordering::Relaxed)
    }
}
