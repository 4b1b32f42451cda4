//! Measures when and how fast records arrive in the partitions of a group and are deleted there, and remembers how they
//! spread over the slots.

use std::collections::{BTreeMap, VecDeque};

use crate::elastic::measurements::{Audience, Measurements};
use crate::elastic::ownership::Ownership;
use crate::elastic::{PartitionTraffic, STANDARD_ERRORS, Snapshot};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::{LOAD_HORIZON_MS, MEASURED_OVER_MS_MIN, SPLIT_FIRST_WORK_MS};

/// Intervals that a rate is measured over.
const INTERVALS: usize = 10;

/// While the rate does not change, it is measured over up to so many, until they have so many records.
const INTERVALS_MAX: usize = 60;
const RECORDS_WANTED: u64 = 400;

/// The steady rate leaves out up to so many of them with far more records. One burst may fall into two.
const BURST_INTERVALS: usize = 2;

/// The most log ends that are remembered of a partition. Beyond it every other one is forgotten.
const ENDS_MAX: usize = 128;

/// A deletion lets another be expected for so many milliseconds: over two of Kafka's default checks of retention.
const DELETION_REPEATS_MS: u64 = 660_000;

/// The measurements of all groups.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(super) groups: Measurements<BTreeMap<TopicPartition, Meter>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Meter {
    /// When the latest interval ended, in monotonic milliseconds, and the log end then.
    last: Option<(u64, Offset)>,
    /// Records a minute in each interval, oldest first.
    rates: VecDeque<u64>,
    steady_per_min: u64,
    /// Log ends that the group has not committed, ascending, each with when it was first seen.
    ends: VecDeque<(Offset, u64)>,
    /// The log end in the first planning round after a time without any.
    unwatched_end: Offset,
    /// The hottest slot's part of the backlog in thousandths, and the log end when that was counted.
    hottest: Option<(u64, Offset)>,
    /// When a count was last asked for.
    asked_ms: Option<u64>,
    log_start: Option<Offset>,
    /// When the log start last moved, and by how many offsets.
    deletion: Option<(u64, Offset)>,
}

impl Traffic {
    /// Measures the partitions of a snapshot, and adds the results to it.
    pub(super) fn measure(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        snapshot: &mut Snapshot,
    ) {
        let (topics, positions) = (group.topics(), ownership.positions(group.view()));
        let meters = self.groups.get_or_default(group.id);
        meters.retain(|tp, _| snapshot.topics.contains_key(&tp.0));
        for (&topic, view) in &snapshot.topics {
            for (&partition, state) in &view.partitions {
                let (tp, end) = ((topic, partition), topics.log_end(topic, partition));
                let meter = meters.entry(tp).or_default();
                let (now_ms, lowest) = (snapshot.now.mono_ms, positions.lowest(tp));
                let gap_ms = SPLIT_FIRST_WORK_MS.saturating_add(snapshot.settings.interval_ms);
                if meter
                    .last
                    .is_none_or(|(at_ms, _)| now_ms.saturating_sub(at_ms) > gap_ms)
                {
                    (meter.unwatched_end, meter.last) = (end, None);
                    meter.rates.clear();
                    meter.steady_per_min = 0;
                    meter.log_start = None;
                }
                meter.sample(now_ms, end);
                meter.note_start(now_ms, topics.log_start(topic, partition));
                meter.note_end(now_ms, lowest.unwrap_or(0), end);
                let earlier = meter.hottest.filter(|(_, until)| lowest < Some(*until));
                meter.hottest = state.hottest_permille().map(|share| (share, end)).or(earlier);
                snapshot.traffic.insert(tp, meter.traffic());
            }
        }
    }

    /// Notes the log end at a member's commit, since the planner does not watch a member that is alone.
    pub(in crate::elastic) fn committed(
        &mut self,
        group: &GroupEdit<'_, '_>,
        tp: TopicPartition,
        offset: Offset,
    ) {
        let end = group.topics().log_end(tp.0, tp.1);
        self.groups.report(group.id, |meters| {
            meters
                .entry(tp)
                .or_default()
                .note_end(group.now().mono_ms, offset, end);
        });
    }

    fn meter(&self, group: &str, tp: TopicPartition) -> Option<&Meter> {
        self.groups.get(Audience::Planner, group)?.get(&tp)
    }

    /// Returns by when an uncommitted record had arrived, in monotonic milliseconds.
    pub(super) fn arrived_ms(&self, group: &str, tp: TopicPartition, offset: Offset) -> Option<u64> {
        let ends = &self.meter(group, tp)?.ends;
        ends.get(ends.partition_point(|(end, _)| *end <= offset))
            .map(|(_, at_ms)| *at_ms)
    }

    /// Returns whether two more deletions like a recent one would pass an offset.
    pub(crate) fn may_expire_soon(&self, group: &str, tp: TopicPartition, offset: Offset) -> bool {
        let meter = self.meter(group, tp);
        meter
            .and_then(|meter| meter.log_start.zip(meter.deletion))
            .is_some_and(|(start, (_, deleted))| offset.saturating_sub(start) < deleted.saturating_mul(2))
    }

    /// Returns whether a record arrived while the planner did not watch the group.
    pub(super) fn came_unwatched(&self, group: &str, tp: TopicPartition, offset: Offset) -> bool {
        self.meter(group, tp)
            .is_some_and(|meter| offset < meter.unwatched_end)
    }

    /// Iterates over the counted partitions of a topic, each with its hottest slot's thousandths and the log end then.
    pub(crate) fn hottest(
        &self,
        group: &str,
        topic: TopicId,
    ) -> impl Iterator<Item = (TopicPartition, (u64, Offset))> {
        let meters = self.groups.get(Audience::Viewer, group).into_iter();
        let of_topic = meters.flat_map(move |meters| meters.range((topic, 0)..=(topic, i32::MAX)));
        of_topic.filter_map(|(tp, meter)| Some((*tp, meter.hottest?)))
    }

    /// Returns whether a partition may be counted for an estimate now, which reads the log.
    pub(crate) fn take_count(&mut self, group: &str, tp: TopicPartition, now_ms: u64) -> bool {
        let meter = self.groups.get_or_default(group).entry(tp).or_default();
        let pause_ms = LOAD_HORIZON_MS / if meter.hottest.is_some() { 1 } else { 10 };
        let is_due = meter
            .asked_ms
            .is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= pause_ms);
        if is_due {
            meter.asked_ms = Some(now_ms);
        }
        is_due
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.forget_group(group);
    }
}

impl Meter {
    fn note_start(&mut self, now_ms: u64, start: Offset) {
        if let Some(before) = self.log_start.replace(start).filter(|before| *before < start) {
            self.deletion = Some((now_ms, start - before));
        }
        self.deletion
            .take_if(|(at_ms, _)| now_ms.saturating_sub(*at_ms) > DELETION_REPEATS_MS);
    }

    fn note_end(&mut self, now_ms: u64, committed: Offset, end: Offset) {
        while self.ends.pop_front_if(|(seen, _)| *seen <= committed).is_some() {}
        while self.ends.pop_back_if(|(seen, _)| *seen > end).is_some() {}
        let is_new = |(seen, at_ms): &(Offset, u64)| {
            *seen < end && now_ms.saturating_sub(*at_ms) >= MEASURED_OVER_MS_MIN
        };
        if end <= committed || !self.ends.back().is_none_or(is_new) {
            return;
        }
        if self.ends.len() == ENDS_MAX {
            self.ends = self.ends.iter().copied().step_by(2).collect();
        }
        self.ends.push_back((end, now_ms));
    }

    fn sample(&mut self, now_ms: u64, end: Offset) {
        let (at_ms, before) = *self.last.get_or_insert((now_ms, end));
        let passed_ms = now_ms.saturating_sub(at_ms);
        if passed_ms < MEASURED_OVER_MS_MIN {
            return;
        }
        let records = u64::try_from(end.saturating_sub(before)).unwrap_or(0);
        self.rates.push_back(records.saturating_mul(60_000) / passed_ms);
        if let Some(earlier) = self
            .rates
            .len()
            .checked_sub(INTERVALS)
            .filter(|earlier| *earlier > 0)
        {
            let in_intervals = |per_min: u64, intervals: usize| {
                per_min.saturating_mul(intervals as u64).saturating_mul(passed_ms) / 60_000
            };
            let all_per_min = steady_per_min(self.rates.iter());
            let expected = in_intervals(all_per_min, INTERVALS) as f64;
            let latest = in_intervals(steady_per_min(self.rates.range(earlier..)), INTERVALS) as f64;
            // The square root of a count of random arrivals has a standard deviation of a half.
            if 2.0 * (latest.sqrt() - expected.sqrt()).abs() > STANDARD_ERRORS {
                self.rates.drain(..earlier);
            } else if self.rates.len() > INTERVALS_MAX
                || in_intervals(all_per_min, self.rates.len()) > RECORDS_WANTED
            {
                self.rates.drain(..earlier.min(2));
            }
        }
        // A stream that has begun or risen too little to notice counts in full sooner.
        self.steady_per_min = steady_per_min(self.rates.iter())
            .max(steady_per_min(self.rates.iter().rev().take(2 * INTERVALS)));
        self.last = Some((now_ms, end));
    }

    fn traffic(&self) -> PartitionTraffic {
        PartitionTraffic {
            steady_per_min: self.steady_per_min,
            latest_per_min: self.rates.back().copied().unwrap_or(0),
            hottest_permille: self.hottest.map(|(share, _)| share),
        }
    }
}

/// Returns the mean of the rates, without bursts.
fn steady_per_min<'a>(rates: impl Iterator<Item = &'a u64>) -> u64 {
    let mut rates = Vec::from_iter(rates.copied());
    rates.sort_unstable();
    let highest = rates.iter().nth_back(BURST_INTERVALS).copied().unwrap_or(0);
    // Leaving out those that are only a little higher would make a busy member seem to have time.
    rates.retain(|rate| *rate <= highest.saturating_mul(2));
    rates.iter().copied().fold(0, u64::saturating_add) / rates.len().max(1) as u64
}
