//! Estimates how long a group takes to drain its backlog, by the planner's [`Workload`].
//!
//! The members share the work evenly, except for what only one of them can do: on Kafka a partition, and with
//! splitting a slot. Records keep arriving meanwhile. Times are in seconds, and infinite if the lag never ends.

use anabranch_core::elastic::Workload;
use anabranch_core::limits::HANDOVER_ASSUMED_MS;

use super::load::{Backlog, GroupLoad};

/// One handover splits a backlog, and another evens out its end.
const HANDOVERS_S: f64 = 2.0 * HANDOVER_ASSUMED_MS as f64 / 1e3;

/// The estimates for one group. Without a rate, times are in records, so that only their ratios mean something.
pub(super) struct Forecast<'a> {
    pub(super) load: &'a GroupLoad,
    /// `elastic.slices.max`
    pub(super) slices_max: u32,
}

impl Forecast<'_> {
    fn drain_s(&self, records: f64, arrivals_per_s: f64, members: u64, rate: Option<f64>) -> f64 {
        let spare_per_s = rate
            .or(self.load.rate)
            .map_or(1.0, |rate| rate - arrivals_per_s / members.max(1) as f64);
        if spare_per_s <= 0.0 {
            return f64::INFINITY;
        }
        let workload = Workload {
            backlog: records.ceil() as u64,
            arrivals_per_s: 0.0,
            member_per_s: spare_per_s,
        };
        workload.drain_s(members, 0)
    }

    /// Returns the time with today's assignment.
    pub(super) fn today(&self) -> f64 {
        let times = self
            .load
            .behind()
            .map(|one| self.drain_s(one.lag() as f64 - one.unseen, one.arrivals_per_s(), 1, one.rate));
        times.fold(0.0, f64::max)
    }

    /// Returns the time for `members` if the fraction `indivisible` of each backlog must go to one member.
    fn shared(&self, members: u64, indivisible: impl Fn(&Backlog) -> f64) -> f64 {
        let (mut members, mut records, mut arrivals_per_s, mut longest) = (members, 0.0, 0.0, 0.0_f64);
        for reader in &self.load.readers {
            if !reader.can_help {
                members = members.saturating_sub(1);
            } else if !reader.is_behind {
                // It keeps up, so its records take at most one member, however many they are.
                arrivals_per_s += reader.arrivals_per_s().min(self.load.rate.unwrap_or(0.0));
            } else {
                let left = 1.0 - reader.unseen / reader.lag().max(1) as f64;
                records += reader.lag() as f64 * left;
                arrivals_per_s += reader.arrivals_per_s();
                for one in reader.backlogs.iter().filter(|one| one.lag() > 0) {
                    let part = indivisible(one);
                    longest = longest.max(self.drain_s(
                        one.lag() as f64 * left * part,
                        one.arrivals_per_s * part,
                        1,
                        reader.rate,
                    ));
                }
            }
        }
        longest.max(self.drain_s(records, arrivals_per_s, members, None))
    }

    /// Returns the time without splitting. For other counts than today's it assumes the best assignment.
    pub(super) fn unsplit(&self, members: u64) -> f64 {
        if self.load.is_assigned && members == self.load.readers.len() as u64 {
            self.today()
        } else {
            self.shared(members, |_| 1.0)
        }
    }

    /// Returns the time with splitting. `hottest_slot` gives the fraction of a backlog that is in its fullest slot.
    pub(super) fn split(&self, members: u64, hottest_slot: impl Fn(&Backlog) -> f64) -> f64 {
        let work_s = self.shared(members, |one| {
            hottest_slot(one).max(1.0 / f64::from(self.slices_max))
        });
        (work_s + self.load.rate.map_or(0.0, |_| HANDOVERS_S)).min(self.unsplit(members))
    }
}
