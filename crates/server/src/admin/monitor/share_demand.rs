//! Estimates how many members each share group should have, from the samples of its last minute.

use std::collections::{BTreeMap, VecDeque};

use anabranch_core::elastic::Workload;

/// The samples of a group that are kept: a minute's.
const SAMPLES_MAX: usize = 1 + (60_000 / super::INTERVAL_MS) as usize;

/// A share group at one time, summed over its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DemandSample {
    pub(super) at_ms: u64,
    pub(super) partitions: usize,
    /// The sum of the log ends.
    pub(super) end: i64,
    /// The unfinished records.
    pub(super) lag: u64,
    pub(super) members: usize,
    /// How many members could have work.
    pub(super) room: usize,
}

#[derive(Debug, Default)]
struct GroupDemand {
    samples: VecDeque<DemandSample>,
    /// Records that a member finishes in a second while there is work. It outlasts the members that it was measured on.
    member_per_s: Option<f64>,
    desired: u64,
}

/// The demand of all share groups.
#[derive(Debug, Default)]
pub(super) struct ShareDemand(BTreeMap<String, GroupDemand>);

impl ShareDemand {
    /// Adds a round, and forgets the groups that it does not have.
    pub(super) fn add(&mut self, round: BTreeMap<String, DemandSample>) {
        self.0.retain(|id, _| round.contains_key(id));
        for (id, sample) in round {
            self.0.entry(id).or_default().add(sample);
        }
    }

    /// Returns the desired members of each group that has a position in some partition.
    pub(super) fn desired(&self) -> impl Iterator<Item = (String, u64)> {
        let has_position = |group: &GroupDemand| group.samples.back().is_some_and(|last| last.partitions > 0);
        let placed = self.0.iter().filter(move |(_, group)| has_position(group));
        placed.map(|(id, group)| (id.clone(), group.desired))
    }
}

impl GroupDemand {
    fn add(&mut self, sample: DemandSample) {
        // Partitions that are new or gone say nothing about speed.
        if self
            .samples
            .back()
            .is_some_and(|last| last.partitions != sample.partitions || last.end > sample.end)
        {
            self.samples.clear();
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        let first = self.samples[0];
        let seconds = sample.at_ms.saturating_sub(first.at_ms).max(1) as f64 / 1e3;
        let arrivals_per_s = (sample.end - first.end) as f64 / seconds;
        self.member_per_s = self.measure().or(self.member_per_s);
        // A member holds no record for moments, so the room is the largest of the minute.
        let room = self.samples.iter().map(|one| one.room).max().unwrap_or(0);
        let wanted = self.member_per_s.map_or(sample.members as u64, |member_per_s| {
            let workload = Workload {
                backlog: sample.lag,
                arrivals_per_s,
                member_per_s,
            };
            workload.members_needed()
        });
        let is_idle = sample.lag == 0 && sample.end == first.end;
        self.desired = if is_idle {
            0
        } else {
            wanted.clamp(1, room.max(1) as u64)
        };
    }

    /// Returns a member's rate in the intervals that began with more work than was finished in them.
    fn measure(&self) -> Option<f64> {
        let mut finished = 0;
        let mut member_ms = 0;
        for (before, after) in self.samples.iter().zip(self.samples.iter().skip(1)) {
            let records = (before.lag + after.end.abs_diff(before.end)).checked_sub(after.lag);
            if let Some(records) = records.filter(|records| *records < before.lag && before.members > 0) {
                finished += records;
                member_ms +=
                    before.members.max(after.members) as u64 * after.at_ms.saturating_sub(before.at_ms);
            }
        }
        (finished > 0 && member_ms > 0).then(|| finished as f64 * 1e3 / member_ms as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the desired members after samples of `[end, lag, members, room]`, 5 s apart.
    fn desired(samples: &[[u64; 4]]) -> Option<u64> {
        let mut demand = ShareDemand::default();
        for (round, [end, lag, members, room]) in (0..).zip(samples.iter().copied()) {
            let sample = DemandSample {
                at_ms: round * 5_000,
                partitions: 1,
                end: end as i64,
                lag,
                members: members as usize,
                room: room as usize,
            };
            demand.add([("g".to_owned(), sample)].into());
        }
        demand.desired().next().map(|(_, desired)| desired)
    }

    #[test]
    fn a_backlog_asks_for_the_members_that_finish_it_in_a_minute() {
        let first = [6_050, 6_050, 1, 200];
        assert_eq!(desired(&[first]), Some(1), "no rate is measured yet");
        assert_eq!(desired(&[first, [6_050, 6_000, 1, 200]]), Some(10));
        assert_eq!(
            desired(&[first, [6_100, 6_000, 1, 200]]),
            Some(6),
            "20 finished and 10 arriving a second"
        );
        assert_eq!(desired(&[[6_050, 6_050, 1, 3], [6_050, 6_000, 1, 3]]), Some(3));
    }

    #[test]
    fn only_a_group_without_work_asks_for_no_member() {
        assert_eq!(desired(&[[9, 0, 2, 200], [9, 0, 2, 200]]), Some(0));
        assert_eq!(desired(&[[9, 0, 2, 200], [99, 0, 2, 200]]), Some(2));
        assert_eq!(desired(&[[9, 0, 0, 200], [10, 1, 0, 200]]), Some(1));
    }
}
