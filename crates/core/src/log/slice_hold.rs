//! Keeps expired records that the slices of a running group have yet to process.
//!
//! A slice can fall behind where a single consumer would not, as when its member is killed. Kafka deletes whole segments,
//! so no application can rely on expired records being gone within `segment.bytes` and `segment.ms`. Those bound the hold.
//! Records whose timestamps do not tell their age are not held.

use super::retention::age_ms;
use super::{Log, LogStats, Run};
use crate::config::TopicSettings;
use crate::ids::Offset;

/// The disk space that a retention check may leave to expired records, over all logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldBudget {
    bytes_max: u64,
    held_bytes: u64,
}

impl HoldBudget {
    /// Allows so many bytes.
    pub fn of(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            held_bytes: 0,
        }
    }

    /// Returns the bytes that are held so far.
    pub fn held_bytes(&self) -> u64 {
        self.held_bytes
    }
}

/// What retention would delete of a log, and what slices need of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HoldRequest<'a> {
    /// The log start that retention has planned.
    pub(crate) planned: Offset,
    /// The lowest offset that a slice still needs.
    pub(crate) needed: Offset,
    pub(crate) stats: &'a LogStats,
    /// The time of the retention clock.
    pub(crate) clock_ms: i64,
}

/// Returns the start of a log under the hold. Records are held in whole runs, the newest first.
fn held_start(settings: &TopicSettings, request: HoldRequest<'_>, budget: &mut HoldBudget) -> Offset {
    let age_ms_max = settings
        .retention_ms
        .map_or(i64::MAX, |ms| ms.saturating_add(settings.segment_ms));
    let is_recent = |run: &Run| run.is_dated(request.clock_ms) && age_ms(run, request.clock_ms) <= age_ms_max;
    let bytes_max = settings
        .compaction
        .segment_bytes
        .min(budget.bytes_max - budget.held_bytes);
    let runs = &request.stats.runs;
    let expired = &runs[..runs.partition_point(|run| run.first_offset < request.planned)];
    let mut start = request.planned;
    let mut bytes = 0;
    for (index, run) in expired.iter().enumerate().rev() {
        // A run has only its newest timestamp. Its oldest record is as old as the newest of the run before, at most.
        let before = &expired[index.saturating_sub(1)];
        let is_needed = request.needed <= run.last_offset.min(request.planned - 1);
        if !(is_needed && is_recent(run) && is_recent(before)) || run.bytes > bytes_max - bytes {
            break;
        }
        bytes += run.bytes;
        start = run.first_offset;
    }
    budget.held_bytes += bytes;
    start
}

impl Log {
    /// Returns how far retention advances the start while slices need records; `None` if it does not.
    pub(crate) fn hold_for_slices(
        &self,
        request: HoldRequest<'_>,
        budget: &mut HoldBudget,
    ) -> Option<Offset> {
        let start = held_start(&self.settings, request, budget);
        (start > self.decided_start).then_some(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layers, Values};

    const RETENTION_MS: i64 = 1_000;
    const SEGMENT_MS: i64 = 10_000;

    fn settings(segment_bytes: u64) -> TopicSettings {
        let none = Values::new();
        let layers = Layers {
            broker: &none,
            cluster: &none,
            fixed: &none,
        };
        let mut settings = TopicSettings::new(&none, layers);
        settings.retention_ms = Some(RETENTION_MS);
        settings.segment_ms = SEGMENT_MS;
        settings.compaction.segment_bytes = segment_bytes;
        settings
    }

    /// Returns five runs of ten records and 100 bytes each. Run n is dated n seconds after 1970.
    fn stats() -> LogStats {
        let runs = (0..5).map(|number| Run {
            first_offset: number * 10,
            last_offset: number * 10 + 9,
            bytes: 100,
            max_timestamp: number * 1_000,
        });
        LogStats {
            bytes: 500,
            runs: runs.collect(),
            ..LogStats::default()
        }
    }

    fn request(stats: &LogStats, needed: Offset) -> HoldRequest<'_> {
        HoldRequest {
            planned: 40,
            needed,
            stats,
            clock_ms: 4_500,
        }
    }

    #[test]
    fn the_needed_runs_stay_within_the_segment_size_and_the_budget() {
        let stats = stats();
        for (needed, segment_bytes, spare_bytes, start) in [
            (40, 1_000, 1_000, 40),
            (39, 1_000, 1_000, 30),
            (15, 1_000, 1_000, 10),
            (15, 299, 1_000, 20),
            (15, 1_000, 199, 30),
            (15, 1_000, 0, 40),
        ] {
            let mut budget = HoldBudget::of(spare_bytes);
            let found = held_start(&settings(segment_bytes), request(&stats, needed), &mut budget);
            assert_eq!(found, start, "{needed} {segment_bytes} {spare_bytes}");
            assert_eq!(budget.held_bytes(), (40 - start).unsigned_abs() * 10);
        }
    }

    #[test]
    fn all_logs_share_the_budget() {
        let stats = stats();
        let mut budget = HoldBudget::of(400);
        let starts =
            [15, 15].map(|needed| held_start(&settings(1_000), request(&stats, needed), &mut budget));
        assert_eq!(starts, [10, 30]);
    }

    #[test]
    fn a_run_goes_when_its_oldest_record_may_have_expired_for_segment_ms() {
        let stats = stats();
        for (late_ms, start) in [(0, 0), (1, 20), (1_001, 30)] {
            let late = HoldRequest {
                clock_ms: RETENTION_MS + SEGMENT_MS + late_ms,
                ..request(&stats, 0)
            };
            assert_eq!(
                held_start(&settings(1_000), late, &mut HoldBudget::of(1_000)),
                start
            );
        }
    }

    #[test]
    fn a_run_of_unknown_age_is_not_held() {
        let mut stats = stats();
        stats.runs[1].max_timestamp = -1;
        let start = held_start(&settings(1_000), request(&stats, 0), &mut HoldBudget::of(1_000));
        assert_eq!(start, 30);
    }
}
