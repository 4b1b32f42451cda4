//! The estimators of all members, and what is expected of one member by the others of its group.
//!
//! Members of a group run the same application. So one that is not measured yet counts as a usual one, and
//! a recovery that the commits of one show counts for all that were as slow.

use std::collections::BTreeMap;

use super::speed::{Speed, SpeedMeter};
use super::{Estimator, Timed, Work};
use crate::elastic::measurements::{Audience, Measurements};
use crate::elastic::planner::ROUGH_RECORDS_MAX;
use crate::elastic::{ASSUMED_BUSY, MemberState, Progress, STANDARD_ERRORS, Snapshot};
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, LOAD_HORIZON_MS};

/// The usual speed of a group weighs as much as so many records of a member that is about as fast.
const PRIOR_RECORDS: f64 = 20.0;

/// How fast a member works and how often it commits, for delivery. `None` means not known.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct Pace {
    /// The highest of its smoothed and latest speeds, since too few records would slow it down.
    pub(in crate::elastic) speed: Option<Speed>,
    pub(in crate::elastic) interval_ms: Option<u64>,
    /// The shorter wait for its latest two commits, in milliseconds.
    pub(in crate::elastic) shortest_wait_ms: Option<u64>,
    /// All records that it has committed.
    pub(in crate::elastic) committed_records: u64,
}

impl Pace {
    /// Fills in what is not known from the pace of other members.
    pub(in crate::elastic) fn or(self, usual: Self) -> Self {
        Self {
            speed: self.speed.or(usual.speed),
            interval_ms: self.interval_ms.or(usual.interval_ms).or(self.shortest_wait_ms),
            ..self
        }
    }

    /// Returns the commit interval in milliseconds, measured or assumed.
    pub(in crate::elastic) fn commit_interval_ms(self) -> u64 {
        self.interval_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS)
    }

    /// Returns the commit interval without the effect of one late commit, as after a slow record.
    pub(in crate::elastic) fn steady_interval_ms(self) -> u64 {
        self.commit_interval_ms()
            .min(self.shortest_wait_ms.unwrap_or(u64::MAX))
    }
}

/// The estimators by group and member id.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Estimators {
    pub(in crate::elastic) groups: Measurements<Members>,
}

pub(in crate::elastic) type Members = BTreeMap<String, Estimator>;

/// Returns a member's estimator, which starts now if the member is new.
fn get_or_start<'a>(members: &'a mut Members, now_ms: u64, member_id: &str) -> &'a mut Estimator {
    members
        .entry(member_id.to_owned())
        .or_insert_with(|| Estimator::new(now_ms))
}

impl Estimators {
    pub(in crate::elastic) fn get(&self, group: &str, member_id: &str) -> Option<&Estimator> {
        self.groups.get(Audience::Planner, group)?.get(member_id)
    }

    /// Reports an event to a member's estimator.
    pub(in crate::elastic) fn report(
        &mut self,
        now_ms: u64,
        group: &str,
        member_id: &str,
        event: impl Fn(&mut Estimator),
    ) {
        self.groups
            .report(group, |members| event(get_or_start(members, now_ms, member_id)));
    }

    /// Notes that a member's client has got through a response.
    pub(in crate::elastic) fn polled(&mut self, now_ms: u64, group: &str, member_id: &str, timed: Timed) {
        self.groups.report(group, |members| {
            let estimator = get_or_start(members, now_ms, member_id);
            if let Some(recovery) = estimator.polled(now_ms, timed) {
                estimator.recover(now_ms, recovery);
                for other in members.values_mut() {
                    other.doubt(now_ms, recovery);
                }
            }
        });
    }

    /// Notes what a snapshot sees of a member, and returns its estimator.
    pub(in crate::elastic) fn observe(
        &mut self,
        now_ms: u64,
        group: &str,
        member_id: &str,
        state: MemberState,
        work: Work,
    ) -> &Estimator {
        let members = self.groups.get_or_default(group);
        if let Some(recovery) = get_or_start(members, now_ms, member_id).observe(now_ms, state, work) {
            for estimator in members.values_mut() {
                estimator.recover(now_ms, recovery);
            }
        }
        get_or_start(members, now_ms, member_id)
    }

    pub(in crate::elastic) fn forget_member(&mut self, group: &str, member_id: &str) {
        self.groups.forget(group, |members| {
            members.remove(member_id);
        });
    }

    pub(in crate::elastic) fn forget_group(&mut self, group: &str) {
        self.groups.forget_group(group);
    }

    /// Returns a member's pace, with the medians of its group for what is not known of it.
    pub(in crate::elastic) fn pace(&self, group: &str, member_id: &str) -> Pace {
        let own = self
            .get(group, member_id)
            .map(Estimator::pace)
            .unwrap_or_default();
        if own.speed.is_some() && own.interval_ms.is_some() {
            return own;
        }
        // Members that have had no lag show only their load, so they count only while there is no other.
        let has_measured = self
            .of_group(group)
            .any(|member| member.speed.smoothed().is_some());
        let measured = self
            .of_group(group)
            .filter(|member| member.speed.smoothed().is_some() == has_measured);
        let speeds = measured.filter_map(|member| member.speed.highest());
        let intervals = self
            .of_group(group)
            .filter_map(|member| member.commits().interval_ms);
        own.or(Pace {
            speed: median_by(speeds, |speed| std::cmp::Reverse(speed.record_us())),
            interval_ms: median_by(intervals, |ms| *ms),
            ..Pace::default()
        })
    }

    /// Returns how fast a member is expected to work on a backlog, or `None` if no member was measured with one.
    pub(in crate::elastic) fn backlog_speed(&self, group: &str, member_id: &str) -> Option<Speed> {
        let own = self.get(group, member_id).map(|member| &member.speed);
        let measured = own
            .and_then(SpeedMeter::smoothed)
            .or_else(|| self.usual_speed(Audience::Planner, group))?;
        let latest = own.and_then(SpeedMeter::latest);
        Some(
            latest
                .filter(|speed| speed.record_us() < measured.record_us())
                .unwrap_or(measured),
        )
    }

    /// Returns for how many milliseconds a member with records has committed none, if it is stalled.
    pub(in crate::elastic) fn stalled_ms(&self, now_ms: u64, group: &str, member_id: &str) -> Option<u64> {
        let interval_ms = self.pace(group, member_id).interval_ms;
        self.get(group, member_id)?
            .commits
            .stalled_ms(now_ms, interval_ms)
    }

    /// Returns the known costs of the member whose cost of a poll is the median.
    pub(in crate::elastic) fn costs(&self, group: &str) -> Option<super::Costs> {
        median_by(self.of_group(group).filter_map(|member| member.costs), |costs| {
            std::cmp::Reverse(costs.poll_us)
        })
    }

    /// Returns the longest recent wait for a commit of any member, in milliseconds.
    pub(in crate::elastic) fn longest_wait_ms(&self, group: &str) -> u64 {
        self.of_group(group)
            .filter_map(|member| member.commits.longest_wait_ms())
            .max()
            .unwrap_or(0)
    }

    /// Returns the longest time that a member has lately had records before it committed some, in milliseconds.
    pub(in crate::elastic) fn recent_wait_ms(
        &self,
        audience: Audience,
        now_ms: u64,
        group: &str,
    ) -> Option<u64> {
        self.for_audience(audience, group)
            .filter_map(|member| member.commits.recent_wait_ms(now_ms))
            .max()
    }

    /// Returns the records whose owners have committed twice since they arrived, and are not stalled. Returns `None`
    /// without a recent planning round.
    pub(in crate::elastic) fn confirmed_backlog(&self, now_ms: u64, group: &str) -> Option<u64> {
        let each = self.for_audience(Audience::Viewer, group).filter_map(|member| {
            let records = member.backlog.confirmed(now_ms)?;
            let stalled_ms = member.commits.stalled_ms(now_ms, member.commits().interval_ms);
            Some(if stalled_ms.is_some() { 0 } else { records })
        });
        each.reduce(u64::saturating_add)
    }

    /// Returns the median speed of the measured members of a group.
    pub(in crate::elastic) fn usual_speed(&self, audience: Audience, group: &str) -> Option<Speed> {
        let speeds = self
            .for_audience(audience, group)
            .filter_map(|member| member.speed.smoothed());
        median_by(speeds, |speed| speed.record_us())
    }

    /// Returns the records in each commit of a group that commits by count or in full batches; else 0.
    pub(in crate::elastic) fn batch_records(&self, group: &str) -> u64 {
        let each = self.of_group(group).map(|member| member.commits.batch_records());
        each.max().unwrap_or(0)
    }

    fn of_group(&self, group: &str) -> impl Iterator<Item = &Estimator> {
        self.for_audience(Audience::Planner, group)
    }

    fn for_audience(&self, audience: Audience, group: &str) -> impl Iterator<Item = &Estimator> {
        self.groups
            .get(audience, group)
            .into_iter()
            .flat_map(BTreeMap::values)
    }
}

#[cfg(test)]
impl Estimators {
    pub(in crate::elastic) fn get_or_start(
        &mut self,
        now_ms: u64,
        group: &str,
        member_id: &str,
    ) -> &mut Estimator {
        get_or_start(self.groups.get_or_default(group), now_ms, member_id)
    }
}

/// Returns the median, of two the one with the higher key, or `None` if there is no value.
fn median_by<T: Copy, K: Ord>(values: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable_by_key(key);
    values.get(values.len() / 2).copied()
}

impl Snapshot {
    /// Returns the median of the microseconds that a record takes the measured members.
    pub(in crate::elastic) fn median_record_us(&self) -> Option<u64> {
        median_by(
            self.members
                .values()
                .filter_map(|member| member.progress.record_us),
            |us| *us,
        )
    }

    /// Returns the mean seconds of a record at the members' sustained speeds, or `None` if none is measured.
    pub(in crate::elastic) fn usual_sustained_record_s(&self) -> Option<f64> {
        let members = || self.members.values().map(|member| &member.progress);
        let ms: f64 = members().map(|progress| progress.sustained_ms as f64).sum();
        let records: f64 = members().map(|progress| progress.sustained_records as f64).sum();
        (ms > 0.0 && records > 0.0).then(|| ms / 1e3 / records)
    }

    /// Returns the mean seconds of all records that the members were measured on, or `None` if no member is
    /// measured or overdue.
    pub(in crate::elastic) fn usual_record_s(&self) -> Option<f64> {
        let members = || self.members.values().map(|member| &member.progress);
        let mut seconds = 0.0;
        let mut records = 0.0;
        for progress in members() {
            let Some(record_s) = progress.record_s() else {
                continue;
            };
            // What was measured in an earlier backlog may be out of date.
            let weight = progress.measured_records.max(1) as f64 * if progress.is_behind { 1.0 } else { 0.1 };
            seconds += record_s * weight;
            records += weight;
        }
        if seconds > 0.0 {
            return Some(seconds / records);
        }
        // Without any measurement all members count as equal, whatever the time.
        let overdue = members().filter(|progress| progress.is_overdue);
        let longest = overdue.max_by_key(|progress| progress.unseen_ms)?;
        Some(longest.overdue_record_s(self.most_remaining()?))
    }
}

impl Progress {
    /// Returns the seconds that a record is expected to take a member with `remaining` records, in a group
    /// whose records take `usual_s`. Its own speed counts only if that differs by more than chance.
    pub(in crate::elastic) fn expected_record_s(&self, usual_s: f64, remaining: u64) -> f64 {
        // The measured members may be the slow ones.
        let busy_max = if self.is_as_fast_as_usual {
            1.0
        } else {
            ASSUMED_BUSY
        };
        let assumed_s = match self.kept_up_per_min() {
            Some(per_min) if self.measured_records <= ROUGH_RECORDS_MAX => {
                usual_s.min(busy_max * 60.0 / per_min.max(1) as f64)
            }
            _ => usual_s,
        };
        match self.record_s() {
            own_s if self.is_overdue => own_s.unwrap_or(usual_s).max(self.overdue_record_s(remaining)),
            Some(own_s) if self.measured_records > 0 => {
                let error = STANDARD_ERRORS / (self.measured_records as f64).sqrt();
                let is_enough = self.measured_records > if own_s < usual_s { ROUGH_RECORDS_MAX } else { 3 };
                if is_enough && (own_s / usual_s).ln().abs() > error {
                    own_s
                } else {
                    assumed_s
                }
            }
            bound_s => bound_s.map_or(assumed_s, |bound_s| bound_s.min(assumed_s)),
        }
    }

    /// Returns the seconds that a record is expected to take it over minutes. Its own speed counts the more, the
    /// longer that was measured and the more it differs from `usual_s`.
    pub(in crate::elastic) fn sustained_record_s(&self, usual_s: f64) -> f64 {
        if self.sustained_records == 0 {
            return usual_s;
        }
        let records = self.sustained_records as f64;
        let difference = (self.sustained_ms.max(1) as f64 / 1e3 / records / usual_s).ln();
        // A slow member shows that by the records that it has not got through.
        let evidence = records * difference.exp().max(1.0) * (1.0 + (2.0 * difference).powi(2));
        usual_s * (difference * evidence / (evidence + PRIOR_RECORDS)).exp()
    }

    /// Returns the records of a stream that it keeps up with in a minute. A sink seems to do more while it collects them.
    pub(in crate::elastic) fn kept_up_per_min(&self) -> Option<u64> {
        Some(
            self.keeping_up_per_min?
                .min(self.arrivals.saturating_mul(60_000) / LOAD_HORIZON_MS),
        )
    }

    fn record_s(&self) -> Option<f64> {
        self.record_us.map(|us| us as f64 / 1e6)
    }

    /// Guesses the seconds of a record for an overdue member: its records need as long again as it has had.
    fn overdue_record_s(&self, remaining: u64) -> f64 {
        self.unseen_ms as f64 / 1e3 * 2.0 / remaining.max(1) as f64
    }
}
