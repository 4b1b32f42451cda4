//! Gives space back: frees segments that hold nothing live, and tells what is stored.
//!
//! A segment can go when every batch in it is below its log's start or clean point, and every entry in it is covered by the
//! oldest kept snapshot. Freed files are kept for the log to use again, a few of them; more are removed. The newest sealed segment always
//! stays: it tells a start where the log stood when the active one is still empty.
//!
//! A round of maintenance does what needs no space first:
//!
//! ```text
//! free dead segments -> remove spares -> shrink the prepared segment -> refill the reserve -> erase -> pack
//! ```
//!
//! The goal is a disk use of at most twice the live bytes plus a floor of [`FLOOR_SEGMENTS`] of the smallest segments. Above
//! that, and when space is low, packing takes fuller segments too, and large segments at the end of the log are sealed early
//! so that small ones take their place.

pub(crate) mod budget;
pub(crate) mod erase;
mod pack;
pub(crate) mod packer;
mod reserve;
pub(crate) mod survey;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::{LogId, Offset};

use crate::error::MaintainError;
use crate::format::header::SegmentKind;
use crate::index::{LogIndex, Run, Span};
use crate::segment::Segment;
use crate::shared::{Shared, State};
use crate::store::{LogStats, StoredRange};
use survey::Survey;

/// The active, the prepared and the newest sealed segment, and the four of the reserve.
const FLOOR_SEGMENTS: u64 = 7;

/// While disk use is above the goal, segments with less than this percentage of live bytes are packed.
const ABOVE_GOAL_PERCENT: u64 = 75;

/// While space is low, segments with less than this percentage of live bytes are packed.
const LOW_SPACE_PERCENT: u64 = 90;

/// The active segment is reported in about this many parts of a log, so that retention need not wait until it is sealed.
const ACTIVE_PARTS: u64 = 64;

/// What a round of maintenance did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Maintained {
    /// Segments that were freed because nothing in them was live.
    pub freed: usize,
    /// Segments whose live batches were copied into a packed one.
    pub packed: usize,
    /// Files that were written again to erase their dead batches. That makes way for commits, and so can take seconds.
    pub erased: usize,
    /// Whether another round would find something to do.
    pub more: bool,
}

fn failed(file: PathBuf, action: &'static str) -> impl FnOnce(io::Error) -> MaintainError {
    move |source| MaintainError { file, action, source }
}

/// How hard maintenance tries to give space back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pressure {
    Normal,
    AboveGoal,
    LowSpace,
}

impl Pressure {
    /// Returns the percentage of live bytes below which a segment is worth packing; `None` if the options decide.
    fn live_percent(self) -> Option<u64> {
        match self {
            Pressure::Normal => None,
            Pressure::AboveGoal => Some(ABOVE_GOAL_PERCENT),
            Pressure::LowSpace => Some(LOW_SPACE_PERCENT),
        }
    }
}

impl State {
    /// Sealed segments that may be freed or packed: those the snapshots cover, without the newest one.
    fn old_segments(&self, horizon: u64) -> impl Iterator<Item = &Arc<Segment>> {
        let newest = self.sealed.keys().next_back().copied();
        self.sealed
            .values()
            .filter(move |segment| Some(segment.seq) != newest && segment.lsns.1 <= horizon)
    }

    fn retire(&mut self, segment: &Segment) {
        segment.retired.store(true, Ordering::Release);
        self.sealed.remove(&segment.seq);
    }
}

impl Shared {
    /// One round: frees all that is dead, then erases and packs one set of segments each. `roll` seals the active segment
    /// with that number.
    pub(crate) fn maintain(
        self: &Arc<Self>,
        survey: &mut Survey,
        roll: impl Fn(u64) -> bool,
    ) -> Result<Maintained, MaintainError> {
        self.budget.measure();
        let freed = self.free_dead()?;
        self.remove_dead_clean_files()?;
        self.budget.remove_spares(self.spares_wanted());
        survey.update(self);
        self.note_live_bytes(survey);
        self.budget.refill();
        let pressure = self.pressure(survey);
        let rolled = self.shrink_end(survey, pressure, &roll) || self.erase_end(survey, &roll);
        let erased = self.erase_once(survey);
        let packed = self.pack_once(survey, pressure);
        self.budget.refill();
        let erased = erased?;
        let packed = packed?;
        Ok(Maintained {
            freed,
            packed,
            erased,
            more: packed + erased > 0 || rolled,
        })
    }

    /// Returns how many freed files are worth keeping: none when space is short, and no more than the load will soon need.
    fn spares_wanted(&self) -> usize {
        if self.budget.is_short() {
            return 0;
        }
        let needed = match self.options.segment_bytes_min {
            Some(_) => self.preparer.recent_bytes() / self.options.segment_bytes,
            None => u64::MAX,
        };
        usize::try_from(needed)
            .unwrap_or(usize::MAX)
            .min(self.options.spare_segments)
    }

    /// Sizes segments and the reserve for what is stored.
    fn note_live_bytes(&self, survey: &Survey) {
        let (mut sum, mut largest) = (survey.active_bytes, survey.active_bytes);
        for segment in self.read_state().sealed.values() {
            let live = survey.live_bytes(segment);
            (sum, largest) = (sum + live, largest.max(live));
        }
        self.preparer.sizing().set_live_bytes(sum);
        // Enough to pack any segment after a deletion of half of its records.
        self.budget.set_pack_bytes(largest / 2);
    }

    fn pressure(&self, survey: &Survey) -> Pressure {
        if self.budget.available_bytes().is_none() {
            return Pressure::LowSpace;
        }
        if !self.preparer.sizing().is_settled() {
            return Pressure::Normal;
        }
        let mut used = self.preparer.ready_bytes().unwrap_or(0) + self.budget.reserve_bytes();
        let mut live = survey.active_bytes;
        let state = self.read_state();
        used += state.active.file_bytes;
        for segment in state.sealed.values() {
            used += segment.file_bytes;
            live += survey.live_bytes(segment);
        }
        if used > 2 * live + FLOOR_SEGMENTS * self.options.smallest_segment_bytes() {
            Pressure::AboveGoal
        } else {
            Pressure::Normal
        }
    }

    /// Returns the size of a segment for twice the load, so that a load that wavers does not shrink segments which it soon needs.
    fn generous_segment_bytes(&self) -> u64 {
        self.preparer
            .wanted_bytes(self.preparer.recent_bytes() + self.queue.bytes())
    }

    /// Replaces segments at the end of the log that are larger than the load needs. Returns whether one was sealed.
    fn shrink_end(&self, survey: &Survey, pressure: Pressure, roll: impl FnOnce(u64) -> bool) -> bool {
        let percent = pressure.live_percent();
        let Some(percent) = percent.filter(|_| self.options.segment_bytes_min.is_some()) else {
            return false;
        };
        let bytes = self.generous_segment_bytes();
        if self.preparer.ready_bytes().is_some_and(|ready| ready > bytes) {
            self.preparer.shrink(bytes);
        }
        let (seq, is_wasteful) = {
            let state = self.read_state();
            let active = state.active.file_bytes;
            let is_wasteful = (active > bytes && survey.active_bytes * 100 < active * percent)
                || state
                    .sealed
                    .values()
                    .next_back()
                    .is_some_and(|newest| newest.file_bytes > bytes && survey.is_sparse(newest, percent));
            (state.active.seq, is_wasteful)
        };
        is_wasteful && roll(seq)
    }

    /// Returns whether a segment could be freed, packed or erased if both snapshots were newer.
    pub(crate) fn is_held_by_snapshots(&self, survey: &Survey) -> bool {
        let horizon = self.horizon();
        let percent = self.pressure(survey).live_percent();
        let percent = percent
            .unwrap_or(u64::from(self.options.pack_live_percent))
            .max(1);
        let state = self.read_state();
        let mut old = state.old_segments(u64::MAX);
        let is_wanted =
            |segment: &Segment| survey.is_sparse(segment, percent) || survey.schedule.is_due(segment);
        old.any(|segment| segment.lsns.1 > horizon && is_wanted(segment))
    }

    fn free_dead(&self) -> Result<usize, MaintainError> {
        let horizon = self.horizon();
        let dead: Vec<Arc<Segment>> = {
            let mut state = self.write_state();
            let is_dead = |segment: &&Arc<Segment>| segment.live_bytes.load(Ordering::Relaxed) == 0;
            let dead: Vec<_> = state.old_segments(horizon).filter(is_dead).cloned().collect();
            for segment in &dead {
                state.retire(segment);
            }
            dead
        };
        self.give_away(&dead)?;
        Ok(dead.len())
    }

    /// Keeps the files of retired segments to be used again, or removes them.
    fn give_away(&self, segments: &[Arc<Segment>]) -> Result<(), MaintainError> {
        let mut kept = Vec::new();
        let spares_wanted = self.spares_wanted();
        for segment in segments {
            let path = self.layout.segment(segment.seq);
            let wanted = self.budget.spares() + kept.len() < spares_wanted;
            let usable =
                segment.kind == SegmentKind::Plain && segment.file_bytes == self.options.segment_bytes;
            let gone = if wanted && usable {
                kept.push(segment.seq);
                let spare = self.layout.spare(segment.seq);
                self.disk.rename(&path, &spare).map_err(failed(path, "rename"))
            } else {
                self.disk.remove(&path).map_err(failed(path, "remove"))
            };
            // Once the name is gone no reader can open the file again, and an open file keeps its space.
            self.forget_segment(segment.epoch);
            gone?;
        }
        if !segments.is_empty() {
            // Before a file is written again, its old name must be gone for good.
            self.disk
                .sync_dir(&self.layout.wal)
                .map_err(failed(self.layout.wal.clone(), "sync"))?;
            for seq in kept {
                self.budget.add_spare(seq);
            }
        }
        Ok(())
    }

    /// What is stored of a log.
    pub(crate) fn log_stats(&self, log: LogId) -> LogStats {
        let state = self.read_state();
        let Some(log) = state.index.logs.get(&log) else {
            return LogStats::default();
        };
        let range = |span: &Span| StoredRange {
            first_offset: span.summary.first_offset,
            last_offset: span.summary.last_offset,
            bytes: span.summary.bytes,
            max_timestamp: span.summary.max_timestamp,
        };
        let active = active_ranges(log, self.options.segment_bytes / ACTIVE_PARTS);
        let shared = log.spans.iter().map(range).chain(active);
        let mut ranges: Vec<StoredRange> = log.clean_spans().map(range).collect();
        ranges.extend(shared.map(|range| part_from(range, log.clean_point)));
        LogStats {
            bytes: ranges.iter().map(|range| range.bytes).sum(),
            ranges,
        }
    }
}

/// Returns the part of a range from `offset` on, with its bytes estimated by its fraction of the offsets.
fn part_from(range: StoredRange, offset: Offset) -> StoredRange {
    if range.first_offset >= offset {
        return range;
    }
    let count = |first: Offset| u128::from(range.last_offset.abs_diff(first)) + 1;
    let bytes = u128::from(range.bytes) * count(offset) / count(range.first_offset);
    StoredRange {
        first_offset: offset,
        bytes: u64::try_from(bytes).unwrap_or(range.bytes).max(1),
        ..range
    }
}

/// Gathers the live runs of the active segment into parts of some size.
fn active_ranges(log: &LogIndex, part_bytes: u64) -> Vec<StoredRange> {
    let mut ranges: Vec<StoredRange> = Vec::new();
    let live = |run: &&Run| run.last_offset >= log.floor();
    for run in log.active.iter().filter(live) {
        let bytes = u64::from(run.payload_bytes);
        match ranges.last_mut() {
            Some(range) if range.bytes + bytes <= part_bytes => {
                range.last_offset = run.last_offset;
                range.bytes += bytes;
                range.max_timestamp = range.max_timestamp.max(run.max_timestamp);
            }
            _ => ranges.push(StoredRange {
                first_offset: run.base_offset,
                last_offset: run.last_offset,
                bytes,
                max_timestamp: run.max_timestamp,
            }),
        }
    }
    ranges
}
