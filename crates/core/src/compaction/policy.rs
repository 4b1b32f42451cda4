//! Decides whether a pass over a log is due, and which dirty batches it may take.
//!
//! Kafka never cleans a partition's active segment, and applications rely on seeing recent updates. Partitions have no
//! segments of their own here, so the dirty part is divided into the segments that Kafka would have rolled, and the last,
//! open one is left alone.
//!
//! A batch's age is that of its max timestamp by retention's clock. A timestamp may be missing or in the future, so a
//! batch is also at least as old as a [`Sighting`] of it.

use super::settings::{CompactionSettings, MILLION};
use crate::ids::{LogId, Offset};
use crate::log::{AbortedRanges, Run};

/// A log that may be compacted, at one moment.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The log.
    pub log: LogId,
    /// Its durable start.
    pub start: Offset,
    /// Its last stable offset.
    pub stable_end: Offset,
    /// Its aborted transactions; complete below the stable end.
    pub aborted: AbortedRanges,
    /// No record from here on is touched: the stable end, or the lowest position of a group that has the log split.
    pub bound: Offset,
    /// The clean point that the journal knows.
    pub journaled_point: Offset,
    /// The first tombstone below that.
    pub first_tombstone: Option<Offset>,
    /// Tombstones below this offset have had their `delete.retention.ms`.
    pub expired_below: Offset,
    /// Retention's clock, in wall milliseconds.
    pub clock_ms: i64,
    /// Milliseconds since a pass took all that was cleanable, or else since the topic was created.
    pub unmoved_ms: i64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// The topic's other settings.
    pub settings: CompactionSettings,
}

/// Proof of age that needs no timestamp: the offsets below `end` have existed for `age_ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sighting {
    /// The stable end at the time.
    pub end: Offset,
    /// Monotonic milliseconds since then.
    pub age_ms: i64,
}

/// Consecutive dirty records: a batch, or a run of them.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    /// The offset of the last record.
    pub last_offset: Offset,
    /// Their stored bytes.
    pub bytes: u64,
    /// Their max timestamp in milliseconds, -1 if they have none.
    pub max_timestamp: i64,
}

/// A pass that is due.
#[derive(Clone, Debug)]
pub struct Due {
    /// The pass runs whatever the dirty ratio: a maximum lag or a tombstone's time is over, or the last pass was cut short.
    pub is_forced: bool,
    /// The estimated dirty ratio, in millionths.
    pub ratio_ppm: u32,
    /// Bytes of the batches below the clean point.
    pub clean_bytes: u64,
    /// Admits the batches that the pass may take.
    pub cleanable: CleanableRange,
}

/// Follows the dirty part of a log from its first batch on, and says where the cleanable part ends.
#[derive(Clone, Debug)]
pub struct CleanableRange {
    candidate: Candidate,
    sighting: Sighting,
    /// Dirty bytes that were not admitted yet.
    left_bytes: u64,
    admitted_bytes: u64,
    /// The segment that the last batch is in has room for so many more bytes, of batches with these timestamps.
    room_bytes: u64,
    timestamps: std::ops::Range<i64>,
}

fn ratio_ppm(dirty_bytes: u64, clean_bytes: u64) -> u32 {
    let all = (u128::from(dirty_bytes) + u128::from(clean_bytes)).max(1);
    u32::try_from((u128::from(dirty_bytes) * u128::from(MILLION)).div_ceil(all)).unwrap_or(MILLION)
}

impl CleanableRange {
    /// Returns the age of an extent by its timestamp and by the sighting, in milliseconds; 0 where one does not tell.
    fn ages_ms(&self, extent: &Extent) -> (i64, i64) {
        let clock_ms = self.candidate.clock_ms;
        let is_dated = (0..=clock_ms).contains(&extent.max_timestamp);
        let is_sighted = extent.last_offset < self.sighting.end;
        (
            if is_dated {
                clock_ms - extent.max_timestamp
            } else {
                0
            },
            if is_sighted { self.sighting.age_ms } else { 0 },
        )
    }

    fn is_overdue(&self, extent: &Extent) -> bool {
        let (stamped_ms, sighted_ms) = self.ages_ms(extent);
        stamped_ms.max(sighted_ms) >= self.candidate.settings.lag_ms_max
    }

    /// Returns whether the next extent may be compacted. After the first that may not, no later one may.
    pub fn admit(&mut self, extent: &Extent) -> bool {
        let (stamped_ms, sighted_ms) = self.ages_ms(extent);
        let is_too_young = stamped_ms.max(sighted_ms) < self.candidate.settings.lag_ms_min;
        if extent.last_offset >= self.candidate.bound || is_too_young {
            return false;
        }
        let is_in_segment = self.room_bytes > 0 && self.timestamps.contains(&extent.max_timestamp);
        if !is_in_segment && !self.begin_segment(extent) {
            return false;
        }
        self.room_bytes = self.room_bytes.saturating_sub(extent.bytes);
        self.left_bytes = self.left_bytes.saturating_sub(extent.bytes);
        self.admitted_bytes += extent.bytes;
        true
    }

    /// Begins the next segment with `first`. Returns false if Kafka would not have rolled it yet.
    fn begin_segment(&mut self, first: &Extent) -> bool {
        let (settings, segment_ms) = (self.candidate.settings, self.candidate.segment_ms);
        let (stamped_ms, sighted_ms) = self.ages_ms(first);
        // Records that arrive with old timestamps are not old: they came after the topic, or about after the last pass.
        let is_old = stamped_ms.min(self.candidate.unmoved_ms).max(sighted_ms) >= segment_ms;
        self.timestamps = if self.left_bytes >= settings.segment_bytes {
            i64::MIN..i64::MAX
        } else if is_old || self.is_overdue(first) {
            let roll_ms = segment_ms.min(settings.lag_ms_max);
            let end_ms = first.max_timestamp.saturating_add(roll_ms);
            0..if stamped_ms > 0 { end_ms } else { 0 }
        } else {
            return false;
        };
        self.room_bytes = settings.segment_bytes;
        true
    }
}

impl Due {
    /// Returns whether the batches that were admitted are worth a pass.
    pub fn is_confirmed(&self) -> bool {
        let ratio_ppm = ratio_ppm(self.cleanable.admitted_bytes, self.clean_bytes);
        self.is_forced || ratio_ppm > self.cleanable.candidate.settings.dirty_ratio_ppm
    }
}

impl Candidate {
    /// Returns the offset below which tombstones go in a pass that ends at `clean_point`. The last stable record stays, so
    /// that a consumer which reads to the end arrives there.
    pub fn tombstones_below(&self, clean_point: Offset) -> Offset {
        match clean_point >= self.stable_end {
            true => self.expired_below.min(clean_point - 1),
            false => self.expired_below,
        }
    }

    /// Decides whether a pass is due. `clean_point` and `runs` are the store's; `first` is the first dirty batch, if any.
    pub fn due(
        &self,
        clean_point: Offset,
        runs: &[Run],
        first: Option<Extent>,
        sighting: Sighting,
    ) -> Option<Due> {
        if self.bound < clean_point {
            return None;
        }
        let live = runs.iter().filter(|run| run.last_offset >= self.start);
        let (clean, dirty): (Vec<&Run>, Vec<&Run>) = live.partition(|run| run.last_offset < clean_point);
        let clean_bytes = clean.iter().map(|run| run.bytes).sum();
        let cleanable = CleanableRange {
            candidate: self.clone(),
            sighting,
            left_bytes: dirty.iter().map(|run| run.bytes).sum(),
            admitted_bytes: 0,
            room_bytes: 0,
            timestamps: 0..0,
        };
        let first = first.filter(|first| cleanable.clone().admit(first));
        // An estimate from above: the run in which the cleanable part ends counts whole.
        let (mut by_runs, mut dirty_bytes) = (cleanable.clone(), 0);
        for run in dirty.iter().filter(|_| first.is_some()) {
            dirty_bytes += run.bytes;
            let extent = Extent {
                last_offset: run.last_offset,
                bytes: run.bytes,
                max_timestamp: run.max_timestamp,
            };
            if !by_runs.admit(&extent) {
                break;
            }
        }
        let ratio_ppm = ratio_ppm(dirty_bytes, clean_bytes);
        let has_expired_tombstone = self
            .first_tombstone
            .is_some_and(|offset| offset < self.tombstones_below(clean_point));
        let is_forced = has_expired_tombstone
            || self.journaled_point < clean_point
            || first.is_some_and(|first| cleanable.is_overdue(&first));
        (is_forced || ratio_ppm > self.settings.dirty_ratio_ppm).then_some(Due {
            is_forced,
            ratio_ppm,
            clean_bytes,
            cleanable,
        })
    }
}
