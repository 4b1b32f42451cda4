//! The model of load: how fast records arrive, how fast members work, and how much of the work is one key's.
//!
//! The planner, the estimate of what splitting would gain, and the metric for autoscalers all go by it.

use std::collections::BTreeMap;

use anabranch_wire::slot::SLOTS;

use super::counts::SlotCounts;
use super::settings::ElasticSettings;
use super::snapshot::{DividedView, MemberState, MemberView, PartitionView, Reading, ShareView, Snapshot};
use super::thresholds::median_record_us;
use crate::group::model::TopicPartition;
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS};

/// A member has spare capacity if its own records take at most so many thousandths of its time.
const SPARE_UP_TO_PERMILLE: u64 = 750;

/// Fewer records say nothing about the keys of those to come.
const KEY_SAMPLE_MIN: u64 = 100;

/// What was measured of the records of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionTraffic {
    /// Records that arrive in a minute, without bursts.
    pub steady_per_min: u64,
    /// The same in the latest planning interval, burst or not.
    pub latest_per_min: u64,
    /// The hottest slot's part of the backlog in thousandths, if it was counted.
    pub hottest_permille: Option<u64>,
}

/// Work for members of equal speed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Workload {
    /// Records that wait.
    pub backlog: u64,
    /// Records that arrive in a second.
    pub arrivals_per_s: f64,
    /// Records that one member processes in a second.
    pub member_per_s: f64,
}

impl Workload {
    /// Returns how many members catch up within [`LOAD_HORIZON_MS`], if the keys allow it.
    pub fn members_needed(&self) -> u64 {
        let horizon_s = LOAD_HORIZON_MS as f64 / 1e3;
        ((self.backlog as f64 / horizon_s + self.arrivals_per_s) / self.member_per_s).ceil() as u64
    }

    /// Returns the seconds that `members` need for the backlog alone, if `hottest` of its records are in one slot.
    pub fn drain_s(&self, members: u64, hottest: u64) -> f64 {
        (self.backlog as f64 / members.max(1) as f64).max(hottest as f64) / self.member_per_s
    }

    /// Returns from how many members on the hottest slot decides when a partition is done.
    pub fn members_max(hottest_permille: u64) -> u64 {
        1_000_u64.div_ceil(hottest_permille.max(1))
    }
}

/// Returns the median, or `None` if there is no value.
pub(in crate::elastic) fn median(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

impl PartitionView {
    /// Returns the hottest slot's part of the remaining records in thousandths, if all were counted and are enough.
    pub(in crate::elastic) fn hottest_permille(&self) -> Option<u64> {
        let sizes = |counts: &SlotCounts| (counts.most(), counts.total());
        let (most, total) = match &self.reading {
            Reading::Plain(unsplit) => sizes(unsplit.counts.as_ref()?),
            Reading::Divided(split) if split.loose.is_empty() && split.transits.is_empty() => {
                let mut slices = split.shares.values().filter(|slice| slice.remaining > 0);
                slices.try_fold((0, 0_u64), |sum, slice| {
                    let counts = slice.counts.as_ref()?;
                    let (most, total) = sizes(&counts.movable.plus(&counts.handed_out));
                    Some((most.max(sum.0), sum.1.saturating_add(total)))
                })?
            }
            Reading::Divided(_) => return None,
        };
        (total >= KEY_SAMPLE_MIN).then(|| most.saturating_mul(1_000) / total)
    }
}

impl MemberView {
    /// Returns whether the member has no work, or time for more.
    pub(in crate::elastic) fn could_take_work(&self) -> bool {
        self.is_needy() || (self.state == MemberState::Busy && self.progress.has_spare_capacity)
    }

    /// Returns for how many milliseconds records may have arrived that the member has processed and not yet committed.
    fn uncommitted_span_ms(&self, now_ms: u64) -> u64 {
        let last_ms = self.commits.last_ms;
        let since_commit_ms = last_ms.map_or(u64::MAX, |at_ms| now_ms.saturating_sub(at_ms));
        // Until two commits have shown its interval, it may be a sink that writes once a minute.
        let at_work_ms = now_ms.saturating_sub(self.since_ms);
        let interval_ms = self
            .commits
            .interval_ms
            .unwrap_or(at_work_ms.min(LOAD_HORIZON_MS));
        since_commit_ms.min(interval_ms.max(COMMIT_INTERVAL_ASSUMED_MS)) + HANDED_OUT_AHEAD_MS
    }
}

/// The sums over the partitions and slices of one member.
#[derive(Clone, Copy, Default)]
struct Holdings {
    steady_per_min: u64,
    latest_per_min: u64,
    remaining: u64,
    has_slice: bool,
}

impl Snapshot {
    /// Works out from [`Snapshot::traffic`] what arrives for each member, and which members have time for more.
    pub(in crate::elastic) fn estimate_loads(&mut self) {
        let (holdings, usual_us) = (self.holdings(), median_record_us(self));
        let is_one_behind = self.members.values().any(|member| member.progress.is_behind);
        for (id, member) in &mut self.members {
            let held = holdings.get(id).copied().unwrap_or_default();
            let open_ms = member.uncommitted_span_ms(self.now.mono_ms);
            // Half as many again, since records do not come evenly.
            let usual = held
                .steady_per_min
                .max(held.latest_per_min)
                .saturating_mul(open_ms * 3 / 2)
                / 60_000;
            // A slice with a hot key gets more than its number of slots suggests.
            let measured_per_min = member
                .rate
                .filter(|_| held.has_slice)
                .unwrap_or(0)
                .saturating_mul(60);
            let progress = &mut member.progress;
            let busy_permille = progress.record_us.or(usual_us).map(|record_us| {
                held.steady_per_min
                    .max(measured_per_min)
                    .saturating_mul(record_us)
                    / 60_000
            });
            progress.arrivals = held.steady_per_min.saturating_mul(LOAD_HORIZON_MS) / 60_000;
            progress.usual_uncommitted = if progress.is_behind { 0 } else { usual };
            progress.has_spare_capacity = is_one_behind
                && member.commits.seen > 0
                && held.steady_per_min > 0
                && !progress.is_stalled
                && held.remaining <= progress.usual_uncommitted
                && busy_permille.is_some_and(|busy| busy <= SPARE_UP_TO_PERMILLE);
        }
    }

    /// Returns whether any one holder of a split partition is known to have time for all its records.
    pub(in crate::elastic) fn one_member_suffices(
        &self,
        tp: TopicPartition,
        settings: &ElasticSettings,
        split: &DividedView,
    ) -> bool {
        let holders = || split.shares.keys().filter_map(|id| self.members.get(id));
        let Some(record_us) = holders().filter_map(|one| one.progress.record_us).max() else {
            return false;
        };
        let remaining = split
            .shares
            .values()
            .map(|slice| slice.remaining)
            .fold(0, u64::saturating_add);
        let interval_ms = holders()
            .filter_map(|one| one.commits.interval_ms)
            .max()
            .unwrap_or(0);
        // What would be split again is a backlog, by number or by time.
        let usual = holders().map(|one| one.progress.usual_uncommitted);
        let usual = usual
            .filter(|_| settings.adaptive.split_records)
            .fold(0, u64::saturating_add);
        let is_backlog = remaining.saturating_sub(usual) >= settings.split_min_remaining
            || remaining.saturating_mul(record_us) / 1_000 >= SPLIT_FIRST_WORK_MS.saturating_add(interval_ms);
        let steady_per_min = self.traffic.get(&tp).map_or(0, |traffic| traffic.steady_per_min);
        let busy_permille = |(id, slice): (&String, &ShareView)| {
            let own_per_min = self.members.get(id).map_or(0, |one| {
                one.progress.arrivals.saturating_mul(60_000) / LOAD_HORIZON_MS
            });
            let gained_per_min =
                steady_per_min.saturating_mul((SLOTS - slice.slots.len()) as u64) / SLOTS as u64;
            own_per_min
                .saturating_add(gained_per_min)
                .saturating_mul(record_us)
                / 60_000
        };
        !is_backlog
            && split.loose.is_empty()
            && holders().all(|one| !one.progress.is_behind && !one.progress.is_stalled)
            && split.shares.iter().map(busy_permille).max() <= Some(SPARE_UP_TO_PERMILLE)
    }

    fn holdings(&self) -> BTreeMap<String, Holdings> {
        let mut all: BTreeMap<String, Holdings> = BTreeMap::new();
        for (&topic, view) in &self.topics {
            for (&partition, state) in &view.partitions {
                let traffic = self.traffic.get(&(topic, partition)).copied().unwrap_or_default();
                let mut add = |id: &String, slots: usize, remaining: u64| {
                    let part = |rate: u64| rate.saturating_mul(slots as u64) / SLOTS as u64;
                    let held = all.entry(id.clone()).or_default();
                    held.steady_per_min = held.steady_per_min.saturating_add(part(traffic.steady_per_min));
                    held.latest_per_min = held.latest_per_min.saturating_add(part(traffic.latest_per_min));
                    held.remaining = held.remaining.saturating_add(remaining);
                    held.has_slice |= slots < SLOTS;
                };
                match &state.reading {
                    Reading::Plain(unsplit) => {
                        if let Some(id) = &unsplit.holder {
                            add(id, SLOTS, unsplit.remaining);
                        }
                    }
                    Reading::Divided(split) => {
                        for (id, slice) in &split.shares {
                            add(id, slice.slots.len(), slice.remaining);
                        }
                    }
                }
            }
        }
        all
    }
}
