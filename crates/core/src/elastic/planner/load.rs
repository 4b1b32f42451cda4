//! The model of load: how much work each member has at its estimated speed, and how much of it is one key's.
//!
//! The planner, the estimate of what splitting would gain, and the metric for autoscalers all go by it.

use std::collections::BTreeMap;

use anabranch_wire::slot::SLOTS;

use super::counts::SlotCounts;
use super::log::DecisionLog;
use super::settings::ElasticSettings;
use super::snapshot::{
    DividedView, MemberState, MemberView, PartitionView, Progress, Reading, ShareView, Snapshot,
};
use crate::group::model::TopicPartition;
use crate::limits::{HANDED_OUT_AHEAD_MS, LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// The least lag, and the least time that a speed is measured over, in milliseconds.
pub const LAG_MIN_MS: u64 = 1_000;

/// A lag is a fixed delay, as that of a retry topic, if it changes by less than so many milliseconds and one part in
/// [`LAG_CHANGE_PARTS`]. Arrivals are timed once in a planning round.
pub const LAG_CHANGE_MS: u64 = 2_000;

/// See [`LAG_CHANGE_MS`].
pub const LAG_CHANGE_PARTS: u64 = 20;

/// A member has spare capacity if its own records take at most this part of its time.
const SPARE_UP_TO: f64 = 0.75;

/// And if it will be done with its backlog within so many milliseconds, or within two commit intervals.
const SPARE_WITHIN_MS: u64 = 15_000;

/// The most of its time that a member is assumed to need, if it keeps up and its speed is not known.
pub const ASSUMED_BUSY: f64 = 0.5;

/// A member's speed counts as the group's unless it differs by so many standard errors of records that vary widely.
pub const STANDARD_ERRORS: f64 = 3.5;

/// A rough measurement counts as one of at most so many records. It may make a member look too fast, never too slow.
pub(in crate::elastic) const ROUGH_RECORDS_MAX: u64 = 16;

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

impl ShareView {
    /// Returns the part of a partition's new records that the slice gets. A hot key has more than its one slot suggests.
    pub(in crate::elastic) fn share_of_arrivals(&self) -> f64 {
        let by_slots = self.slots.len() as f64 / SLOTS as f64;
        match self.log_records >= KEY_SAMPLE_MIN {
            true => by_slots
                .max(self.remaining as f64 / self.log_records as f64)
                .min(1.0),
            false => by_slots,
        }
    }
}

/// What a member has to do, and how fast it is expected to be.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) record_s: f64,
    /// Its records that are probably not processed yet.
    pub(super) backlog: f64,
    pub(super) arrivals_per_s: f64,
}

impl Capacity {
    /// Returns the part of its time that new records take.
    pub(super) fn busy(self) -> f64 {
        self.arrivals_per_s * self.record_s
    }

    /// Returns whether more records arrive than a member gets through, by more than chance explains.
    pub(super) fn is_overloaded(self, progress: &Progress) -> bool {
        // A slow stream is measured for longer.
        let arrived = self.arrivals_per_s * LOAD_HORIZON_MS as f64 / 2e3;
        let measured = if progress.is_overdue {
            ROUGH_RECORDS_MAX
        } else {
            progress.measured_records
        };
        exceeds_one(self.busy(), arrived.min(measured as f64))
    }

    pub(super) fn backlog_s(self) -> f64 {
        self.backlog * self.record_s
    }
}

/// Returns whether a ratio that was measured on so many records is above 1 by more than chance.
fn exceeds_one(ratio: f64, records: f64) -> bool {
    ratio.ln() * records.sqrt() >= STANDARD_ERRORS
}

impl MemberView {
    /// Returns whether the member has no work, or time for more.
    pub(in crate::elastic) fn could_take_work(&self) -> bool {
        self.is_needy() || (self.state == MemberState::Busy && self.progress.has_spare_capacity)
    }

    /// Returns what is expected of a member with `remaining` records, in a group whose records take `usual_s` seconds.
    pub(super) fn capacity(&self, usual_s: f64, remaining: u64) -> Capacity {
        let progress = &self.progress;
        let arrivals_per_s = progress.arrivals as f64 * 1e3 / LOAD_HORIZON_MS as f64;
        let record_s = progress.expected_record_s(usual_s, remaining);
        // Nothing shows how far an overdue member is.
        let unseen_ms = if progress.is_overdue {
            0
        } else {
            progress.unseen_ms
        };
        Capacity {
            record_s,
            backlog: (remaining as f64 - unseen_ms as f64 / 1e3 / record_s)
                .max(progress.undelivered_records.min(remaining) as f64),
            arrivals_per_s,
        }
    }
}

/// The sums over the partitions and slices of one member.
#[derive(Clone, Copy, Default)]
struct Holdings {
    steady_per_min: f64,
    /// The same with all slots of its partitions.
    whole_per_min: f64,
    remaining: u64,
    has_slice: bool,
}

impl Snapshot {
    /// Returns the most uncommitted records of any member, or `None` if no member has a partition.
    pub(in crate::elastic) fn most_remaining(&self) -> Option<u64> {
        self.holdings().values().map(|held| held.remaining).max()
    }

    /// Returns the partition with most remaining records, and what was measured of it.
    fn longest_backlog(&self) -> Option<(TopicPartition, PartitionTraffic)> {
        let remaining = |(topic, partition): TopicPartition| {
            Some(self.topics.get(&topic)?.partitions.get(&partition)?.remaining())
        };
        let all = self.traffic.iter().map(|(tp, traffic)| (*tp, *traffic));
        all.max_by_key(|(tp, _)| remaining(*tp))
    }

    /// Returns a long backlog to count, if the members that keep up may only seem busy because it is a costly key's.
    pub(crate) fn uncounted_for_hot_key(&self) -> Option<TopicPartition> {
        let members = || self.members.values();
        let is_unhelped = !self.paused
            && members().any(|one| one.progress.is_behind && one.progress.backlog_ms >= LOAD_HORIZON_MS)
            && members().any(|one| !one.progress.is_behind)
            && !members().any(MemberView::could_take_work);
        let (tp, traffic) = is_unhelped.then(|| self.longest_backlog())??;
        traffic.hottest_permille.is_none().then_some(tp)
    }

    /// Works out from [`Snapshot::traffic`] what arrives for each member, and which members have time for more.
    pub(in crate::elastic) fn estimate_loads(&mut self) {
        let (holdings, usual_s) = (self.holdings(), self.usual_record_s());
        for (id, member) in &mut self.members {
            let held = holdings.get(id).copied().unwrap_or_default();
            let progress = &mut member.progress;
            progress.steady_per_min = held.steady_per_min as u64;
            // The slots of a slice without a backlog do not show its hot keys.
            let measured_per_min = progress.keeping_up_per_min.filter(|_| held.has_slice);
            let per_min = held
                .steady_per_min
                .max(held.whole_per_min.min(measured_per_min.unwrap_or(0) as f64));
            let within = |ms: u64| (per_min * ms as f64 / 60e3) as u64;
            progress.arrivals = within(LOAD_HORIZON_MS);
            // A member without lag gets through all that arrives, although its average may include a silence. A
            // standing split has no idle member that could help until that average has caught up.
            if self.settings.is_standing && !progress.has_lag {
                progress.keeping_up_per_min = progress
                    .keeping_up_per_min
                    .map(|kept| kept.max(progress.steady_per_min));
            }
            // Half as many again, since records do not come evenly.
            progress.usual_uncommitted = match progress.is_behind {
                true => 0,
                false => within((progress.unseen_ms.min(LOAD_HORIZON_MS) + HANDED_OUT_AHEAD_MS) * 3 / 2),
            };
        }
        let is_overloaded = |member: &MemberView| {
            member.progress.is_behind
                && usual_s.is_some_and(|usual_s| member.capacity(usual_s, 1).is_overloaded(&member.progress))
        };
        let kept_per_min = Vec::from_iter(
            self.members
                .values()
                .filter_map(|member| member.progress.kept_up_per_min()),
        );
        let mean_per_s = kept_per_min
            .iter()
            .map(|per_min| *per_min as f64 / 60.0)
            .sum::<f64>()
            / kept_per_min.len().max(1) as f64;
        let measured = self
            .members
            .values()
            .map(|member| member.progress.measured_records)
            .max()
            .unwrap_or(0);
        let are_others_faster =
            usual_s.is_some_and(|usual_s| exceeds_one(mean_per_s * usual_s, measured as f64));
        // A speed that was measured on one key's records says nothing about the others.
        let has_hot_key = self
            .longest_backlog()
            .is_some_and(|(_, traffic)| traffic.hottest_permille > Some(500));
        let is_usual_typical =
            !has_hot_key && !are_others_faster && !self.members.values().any(is_overloaded);
        let mut capacities = Vec::new();
        for (id, member) in &mut self.members {
            member.progress.is_as_fast_as_usual = is_usual_typical;
            let remaining = holdings.get(id).map_or(0, |held| held.remaining);
            capacities.extend(usual_s.map(|usual_s| member.capacity(usual_s, remaining)));
        }
        if self.members.values().any(|member| member.progress.is_behind) {
            for member in self.members.values_mut() {
                member.progress.unwatched_records = Some(0);
            }
        }
        let longest_s = capacities.iter().map(|one| one.backlog_s()).fold(0.0, f64::max);
        for (member, capacity) in self.members.values_mut().zip(capacities) {
            member.progress.backlog_ms = (capacity.backlog_s() * 1e3) as u64;
            // Until it is nearly done it takes more only of its own partition, which `drift` deals.
            let soon_ms = member
                .commits
                .interval_ms
                .unwrap_or(0)
                .saturating_mul(2)
                .max(SPARE_WITHIN_MS);
            member.progress.has_spare_capacity = capacity.backlog_s() * 1e3 <= soon_ms as f64
                && longest_s * 1e3 >= SPLIT_WORK_MS as f64
                && capacity.backlog_s() <= longest_s * SPARE_UP_TO
                && capacity.busy() <= SPARE_UP_TO
                && !member.progress.has_unmeasured_lag
                && !member.progress.is_overdue;
        }
    }

    /// Returns whether a member would have time for all records of a split partition; `None` if no speed is known.
    pub(in crate::elastic) fn has_time_for(
        &self,
        id: &str,
        tp: TopicPartition,
        log: Option<&DecisionLog>,
    ) -> Option<bool> {
        let usual_s = self.known_record_s(tp, log)?;
        let member = self.members.get(id)?;
        let Reading::Divided(split) = &self.partition(tp)?.reading else {
            return None;
        };
        let slice = split.shares.get(id);
        let steady_per_s = self.traffic.get(&tp).map_or(0, |traffic| traffic.steady_per_min) as f64 / 60.0;
        // Few records come unevenly, and the delay of a merge must not begin anew each time.
        let least_per_s = (steady_per_s - (steady_per_s / 6.0).sqrt()).max(steady_per_s / 2.0);
        // Only a measurement counts here, not what is assumed of a member that keeps up.
        let known_s = if member.progress.measured_records > 0 {
            member
                .capacity(usual_s, slice.map_or(0, |it| it.remaining))
                .record_s
        } else {
            usual_s
        };
        let all_per_s = member.progress.steady_per_min as f64 / 60.0;
        let own_per_s = steady_per_s * slice.map_or(0.0, ShareView::share_of_arrivals);
        Some(((all_per_s - own_per_s).max(0.0) + least_per_s) * known_s <= SPARE_UP_TO)
    }

    /// Speeds are lost when the broker or the members restart, and only a backlog would show them again.
    fn known_record_s(&self, tp: TopicPartition, log: Option<&DecisionLog>) -> Option<f64> {
        self.usual_record_s().or_else(|| log?.record_s(tp))
    }

    /// Returns whether the member that a split partition would be merged at is known to have time for all its records.
    pub(in crate::elastic) fn one_member_suffices(
        &self,
        tp: TopicPartition,
        settings: &ElasticSettings,
        split: &DividedView,
        log: Option<&DecisionLog>,
    ) -> bool {
        let Some(usual_s) = self.known_record_s(tp, log) else {
            return false;
        };
        // A home is listed only if it has the time.
        let has_home = self.memory.homes.contains_key(&tp) && settings.merge_delay_ms > 0;
        let (mut backlog_s, mut remaining) = (0.0, 0_u64);
        let most_slots = split.shares.values().map(|slice| slice.slots.len()).max();
        for (id, slice) in &split.shares {
            let Some(member) = self.members.get(id) else {
                return false;
            };
            let is_target = !has_home && Some(slice.slots.len()) == most_slots;
            if member.progress.is_overdue || (is_target && self.has_time_for(id, tp, log) == Some(false)) {
                return false;
            }
            backlog_s += member.capacity(usual_s, slice.remaining).backlog_s();
            remaining = remaining.saturating_add(slice.remaining);
        }
        let would_split = !settings.adaptive.split_records && remaining >= settings.split_min_remaining;
        !would_split && backlog_s * 1e3 < SPLIT_FIRST_WORK_MS as f64
    }

    fn holdings(&self) -> BTreeMap<String, Holdings> {
        let mut all: BTreeMap<String, Holdings> = BTreeMap::new();
        for (&topic, view) in &self.topics {
            for (&partition, state) in &view.partitions {
                let traffic = self.traffic.get(&(topic, partition)).copied().unwrap_or_default();
                let mut add = |id: &String, share: f64, remaining: u64| {
                    let held = all.entry(id.clone()).or_default();
                    held.steady_per_min += traffic.steady_per_min as f64 * share;
                    held.whole_per_min += traffic.steady_per_min as f64;
                    held.remaining = held.remaining.saturating_add(remaining);
                    held.has_slice |= share < 1.0;
                };
                match &state.reading {
                    Reading::Plain(unsplit) => {
                        if let Some(id) = &unsplit.holder {
                            add(id, 1.0, unsplit.remaining);
                        }
                    }
                    Reading::Divided(split) => {
                        for (id, slice) in &split.shares {
                            add(id, slice.share_of_arrivals(), slice.remaining);
                        }
                    }
                }
            }
        }
        all
    }
}
