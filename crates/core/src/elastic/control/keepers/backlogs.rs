//! Which partitions of a group have a backlog. All others are *quiet*, split or not.
//!
//! A quiet partition that waits behind a backlog has old records and a member that is behind, too. So what counts is
//! the work of a partition's own records. All moments are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use super::holdings::Holding;
use crate::elastic::planner::goes_by_number;
use crate::elastic::{MemberId, PartitionView, Reading, ShareView, Snapshot};
use crate::group::model::TopicPartition;
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_RECORDS_START, LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS,
};

/// A partition has no backlog if another has so many times its records,
const LARGEST_FACTOR: f64 = 4.0;

/// unless its own take so many milliseconds.
const LONG_MS: f64 = 30_000.0;

/// A record in a quiet partition lets others be expected for so many milliseconds.
const ARRIVALS_EXPECTED_MS: u64 = 300_000;

/// The records of a new slice may be miscounted for so many milliseconds.
const UNCOUNTED_MS: u64 = 3_000;

/// The time constant of the rate of such records, in seconds.
const RATE_MEMORY_S: f64 = 30.0;

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    partitions: BTreeMap<TopicPartition, Backlog>,
    /// When records last arrived in each quiet partition.
    arrivals_ms: BTreeMap<TopicPartition, u64>,
    /// The recent planning rounds per second in which they did. They are too few to count as a stream, but add up.
    least_per_s: BTreeMap<TopicPartition, f64>,
    observed_ms: u64,
}

#[derive(Debug)]
struct Backlog {
    /// The member that would read it on Kafka; `None` if it was split already.
    first_owner: Option<MemberId>,
    seen_ms: u64,
}

/// What one planning round shows of a partition.
#[derive(Default)]
struct Size<'a> {
    /// The records beyond those that a stream brings between two commits.
    records: f64,
    is_owner_behind: bool,
    sole_owner: Option<&'a MemberId>,
}

fn sizes<'a>(snapshot: &Snapshot, holdings: &[Holding<'a>]) -> BTreeMap<TopicPartition, Size<'a>> {
    let mut sizes = BTreeMap::<TopicPartition, Size<'a>>::new();
    for (topic, view) in &snapshot.topics {
        for (number, partition) in &view.partitions {
            sizes.entry((*topic, *number)).or_default().records = partition.remaining() as f64;
        }
    }
    for holding in holdings {
        let progress = &holding.member.progress;
        let settings = &holding.topic.settings;
        let interval_ms = holding
            .member
            .commits
            .interval_ms
            .unwrap_or(COMMIT_INTERVAL_ASSUMED_MS);
        let recent = holding.arrivals_per_s * progress.unseen_ms.min(interval_ms) as f64 / 1e3;
        let size = sizes.entry(holding.tp).or_default();
        size.records -= recent.min(holding.remaining as f64 * 0.9);
        size.is_owner_behind |= (progress.is_behind && progress.backlog_ms >= SPLIT_WORK_MS)
            || is_unwatched(holding)
            || (goes_by_number(settings, holding.member)
                && holding.remaining >= settings.split_min_remaining);
        if holding.is_whole {
            size.sole_owner = Some(holding.home.unwrap_or(holding.owner));
        }
    }
    sizes
}

/// Returns whether a slice of a large burst has been with its member for long, which has never shown how it commits.
/// It has fetched those records, so it is not overdue.
fn is_unwatched(holding: &Holding<'_>) -> bool {
    let progress = &holding.member.progress;
    let part = holding.slice.map_or(0.0, ShareView::share_of_arrivals);
    let streamed = 2.0 * holding.arrivals_per_s * progress.unseen_ms as f64 / 1e3;
    !holding.is_whole
        && holding.member.commits.interval_ms.is_none()
        && progress.unseen_ms >= LOAD_HORIZON_MS + SPLIT_FIRST_WORK_MS
        && holding.partition.remaining() >= HANDED_OUT_RECORDS_START
        && holding.remaining as f64 - streamed >= HANDED_OUT_RECORDS_START as f64 * part
}

pub(super) fn is_moving(partition: &PartitionView) -> bool {
    partition.awaits_yield || matches!(&partition.reading, Reading::Divided(split) if split.has_loose())
}

impl Backlogs {
    pub(super) fn observe(&mut self, snapshot: &Snapshot, holdings: &[Holding<'_>]) {
        let now_ms = snapshot.now.mono_ms;
        let record_ms = snapshot.usual_record_s().map(|record_s| record_s * 1e3);
        let sizes = sizes(snapshot, holdings);
        let known = sizes
            .iter()
            .filter(|(tp, size)| size.is_owner_behind || self.contains(**tp));
        let largest = known.map(|(_, size)| size.records).fold(0.0, f64::max);
        for (tp, size) in &sizes {
            let is_known = self.contains(*tp);
            let work_ms = record_ms.map(|ms| ms * size.records);
            let is_large = size.records > 0.0 && size.records * LARGEST_FACTOR >= largest;
            let is_backlog = if size.is_owner_behind {
                is_large || work_ms >= Some(LONG_MS)
            } else {
                // Its owners are not measured yet, or again.
                let takes_long = work_ms.map_or(
                    is_known && size.records >= HANDED_OUT_RECORDS_START as f64,
                    |ms| ms >= SPLIT_FIRST_WORK_MS as f64,
                );
                takes_long && (is_known || (largest > 0.0 && is_large))
            };
            if is_backlog {
                let backlog = self.partitions.entry(*tp).or_insert_with(|| Backlog {
                    first_owner: size.sole_owner.cloned(),
                    seen_ms: now_ms,
                });
                backlog.seen_ms = now_ms;
            }
        }
        let has_current = self.partitions.values().any(|backlog| backlog.seen_ms == now_ms);
        self.partitions.retain(|tp, backlog| {
            let Some((partition, size)) = snapshot.partition(*tp).zip(sizes.get(tp)) else {
                return false;
            };
            // A stream that needs several members is no quiet one between two of its peaks.
            let is_recent = now_ms.saturating_sub(backlog.seen_ms) < LOAD_HORIZON_MS;
            let may_be_uncounted = matches!(partition.reading, Reading::Divided(_))
                && now_ms.saturating_sub(backlog.seen_ms) < UNCOUNTED_MS;
            let needs_several = size.sole_owner.is_none()
                && partition.quiet_since_ms.is_none()
                && size.records > 0.0
                && (is_recent || !(has_current || snapshot.settings.is_standing));
            backlog.seen_ms == now_ms
                || needs_several
                || may_be_uncounted
                || (is_recent && is_moving(partition))
        });
        self.note_arrivals(now_ms, holdings);
    }

    fn note_arrivals(&mut self, now_ms: u64, holdings: &[Holding<'_>]) {
        // A large burst is about to be a backlog.
        let active = holdings.iter().filter(|holding| {
            holding.has_arrival
                && (holding.arrivals_per_s > 0.0 || holding.partition.remaining() < HANDED_OUT_RECORDS_START)
        });
        self.arrivals_ms
            .extend(active.map(|holding| (holding.tp, now_ms)));
        self.arrivals_ms.retain(|tp, at_ms| {
            !self.partitions.contains_key(tp) && now_ms.saturating_sub(*at_ms) < ARRIVALS_EXPECTED_MS
        });
        let passed_s = now_ms.saturating_sub(std::mem::replace(&mut self.observed_ms, now_ms)) as f64 / 1e3;
        let weight = passed_s / (passed_s + RATE_MEMORY_S);
        let rates = self.arrivals_ms.iter().map(|(tp, at_ms)| {
            let latest = if *at_ms == now_ms {
                passed_s.max(1.0).recip()
            } else {
                0.0
            };
            (*tp, self.least_per_s(*tp) * (1.0 - weight) + latest * weight)
        });
        self.least_per_s = rates.collect();
    }

    /// Returns how many records a second have at least arrived in a quiet partition.
    pub(super) fn least_per_s(&self, tp: TopicPartition) -> f64 {
        self.least_per_s.get(&tp).copied().unwrap_or(0.0)
    }

    pub(super) fn contains(&self, tp: TopicPartition) -> bool {
        self.partitions.contains_key(&tp)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn partitions(&self) -> BTreeSet<TopicPartition> {
        self.partitions.keys().copied().collect()
    }

    /// Returns whether records have recently arrived in a quiet partition.
    pub(super) fn has_quiet_arrivals(&self) -> bool {
        !self.arrivals_ms.is_empty()
    }

    pub(super) fn first_owners(&self) -> BTreeSet<&MemberId> {
        self.partitions
            .values()
            .filter_map(|backlog| backlog.first_owner.as_ref())
            .collect()
    }

    /// Returns how many members would work on the backlogs on Kafka.
    pub(super) fn readers_on_kafka(&self) -> usize {
        let unknown = self
            .partitions
            .values()
            .filter(|backlog| backlog.first_owner.is_none());
        self.first_owners().len() + unknown.count()
    }
}
