//! Estimates how long a group takes to drain its backlog, by the planner's [`Workload`].
//!
//! The members share the work by their speeds, except for what only one of them can do: on Kafka a partition, and with
//! splitting a slot. Records keep arriving meanwhile. Times are in seconds, and infinite if the lag never ends.

use std::collections::BTreeMap;

use anabranch_core::elastic::{ASSUMED_BUSY, KEEPER_BUSY_MAX, Workload};
use anabranch_core::limits::HANDOVER_ASSUMED_MS;

use crate::history::Partition;
use crate::load::{Backlog, GroupLoad, HORIZON_S, Reader, Standing};

/// One handover splits a backlog, and another evens out its end.
pub(crate) const HANDOVERS_S: f64 = 2.0 * HANDOVER_ASSUMED_MS as f64 / 1e3;

/// A group whose commits are more seconds apart has keepers: the default of `elastic.quiet.wait.ms`, and a planning round.
const RARE_COMMITS_S: f64 = 11.0;

/// Only so many of the largest indivisible parts are dealt one by one.
const PARTS_MAX: usize = 512;

/// Records that wait, and records that will come.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    records: f64,
    arrivals_per_s: f64,
}

impl Work {
    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records + other.records,
            arrivals_per_s: self.arrivals_per_s + other.arrivals_per_s,
        }
    }

    fn times(self, fraction: f64) -> Self {
        Self {
            records: self.records * fraction,
            arrivals_per_s: self.arrivals_per_s * fraction,
        }
    }

    /// Returns the records that are due within the planner's horizon.
    fn size(self) -> f64 {
        self.records + self.arrivals_per_s * HORIZON_S
    }
}

/// The estimates for one group. Without a rate, times are in records, so that only their ratios mean something.
#[derive(Clone, Copy)]
pub(crate) struct Forecast<'a> {
    load: &'a GroupLoad,
    /// `elastic.slices.max`
    slices_max: u32,
    /// The rate of a member that was not measured.
    assumed_rate: f64,
    /// Whether records arrive only within the planner's horizon, so that every time is finite.
    is_bounded: bool,
}

impl<'a> Forecast<'a> {
    pub(crate) fn new(load: &'a GroupLoad, slices_max: u32) -> Self {
        let usual = load.rate.unwrap_or(1.0);
        let keeping_up = load
            .readers
            .iter()
            .filter(|one| one.standing == Standing::KeepsUp);
        let keeping_up = keeping_up.filter(|one| one.can_help && !one.has_old_lag() && one.has_committed());
        let proven = keeping_up.map(Reader::arrivals_per_s).fold(0.0, f64::max);
        // The measured members may be the slow ones.
        let is_faster = load.rate.is_some() && proven > usual;
        Self {
            load,
            slices_max,
            assumed_rate: if is_faster { proven / ASSUMED_BUSY } else { usual },
            is_bounded: false,
        }
    }

    /// Returns the forecast for the case that records stop arriving after the planner's horizon.
    pub(crate) fn bounded(self) -> Self {
        Self {
            is_bounded: true,
            ..self
        }
    }

    fn drain_s(&self, work: Work, rate: f64) -> f64 {
        let (records, spare_per_s) = match self.load.rate {
            None => (work.records, rate),
            Some(_) if self.is_bounded => (work.size(), rate),
            Some(_) => (work.records, rate - work.arrivals_per_s),
        };
        if spare_per_s <= 0.0 {
            return f64::INFINITY;
        }
        let workload = Workload {
            backlog: records.round() as u64,
            arrivals_per_s: 0.0,
            member_per_s: spare_per_s,
        };
        workload.drain_s(1, 0)
    }

    fn rate_of(&self, reader: &Reader) -> f64 {
        match reader.rate {
            // Its polls may not have been full.
            Some(rate) if reader.standing == Standing::KeepsUp && !reader.has_old_lag() => {
                rate.max(self.assumed_rate)
            }
            rate => rate.unwrap_or(self.assumed_rate),
        }
    }

    fn work_of(&self, reader: &Reader) -> Work {
        if !reader.may_be_behind() && reader.rate.is_none() {
            // Its records take at most one member, however many they are.
            return Work {
                records: 0.0,
                arrivals_per_s: reader.arrivals_per_s().min(self.assumed_rate),
            };
        }
        Work {
            records: reader.unprocessed(),
            arrivals_per_s: reader.arrivals_per_s(),
        }
    }

    fn lagging(&self) -> impl Iterator<Item = &'a Reader> + use<'a> {
        let readers = self.load.readers.iter();
        readers.filter(|reader| reader.may_be_behind())
    }

    /// Returns the time for `members`. `parts` gives the fractions of a backlog that must each go to one member, and
    /// `holders_max` how many can share a partition.
    fn shared(&self, members: u64, holders_max: f64, parts: impl Fn(&Backlog) -> Vec<f64>) -> f64 {
        let helpers = Vec::from_iter(self.load.readers.iter().filter(|reader| reader.can_help));
        let others = (self.load.readers.len() - helpers.len()) as u64;
        let members = members.saturating_sub(others).max(1) as f64;
        let present = helpers.len().max(1) as f64;
        let present_per_s: f64 = helpers.iter().map(|reader| self.rate_of(reader)).sum();
        let all_per_s =
            present_per_s * (members / present).min(1.0) + (members - present).max(0.0) * self.assumed_rate;
        let rate = all_per_s / members;
        let all = helpers.iter().map(|reader| self.work_of(reader));
        let mut longest_s = self.drain_s(all.fold(Work::default(), Work::plus), all_per_s);
        let mut indivisible = Vec::new();
        for reader in self.lagging() {
            for (one, work) in by_partition(reader) {
                longest_s = longest_s.max(self.drain_s(work, rate * holders_max));
                indivisible.extend(parts(one).into_iter().map(|fraction| work.times(fraction)));
            }
        }
        let dealt = deal(indivisible, members as usize).into_iter();
        dealt
            .map(|work| self.drain_s(work, rate))
            .fold(longest_s, f64::max)
    }

    /// Returns the time without splitting. For other counts than today's it follows the range assignor, and assumes
    /// the best assignment of any other.
    pub(crate) fn unsplit(&self, members: u64) -> f64 {
        if !self.load.is_assigned || members != self.load.members {
            return self.best_unsplit(members).max(self.by_range(members));
        }
        let time = |reader| self.drain_s(self.work_of(reader), self.rate_of(reader));
        self.lagging().map(time).fold(0.0, f64::max)
    }

    fn best_unsplit(&self, members: u64) -> f64 {
        self.shared(members, 1.0, |_| vec![1.0])
    }

    /// Returns the time of the member with the most work, if `owner` numbers the member of each backlog.
    fn assigned(&self, owner: impl Fn(&Partition) -> Option<u64>) -> f64 {
        let mut members: BTreeMap<u64, Work> = BTreeMap::new();
        for (one, work) in self.lagging().flat_map(by_partition) {
            if let Some(member) = owner(&one.at) {
                let sum = members.entry(member).or_default();
                *sum = sum.plus(work);
            }
        }
        members
            .into_values()
            .map(|work| self.drain_s(work, self.assumed_rate))
            .fold(0.0, f64::max)
    }

    /// Returns the least time that the range assignor allows, or 0 if the group has another.
    fn by_range(&self, members: u64) -> f64 {
        self.assigned(|at| {
            let partitions = *self.load.ranged.as_ref()?.get(&at.topic)?;
            let index = u64::try_from(at.index).ok()?;
            // The first members get one partition more.
            let each = partitions.checked_div(members)?;
            let of_shorter = index.saturating_sub(partitions % members).checked_div(each);
            Some((index / (each + 1)).max(of_shorter.unwrap_or(0)))
        })
    }

    /// Returns the time without splitting if the partitions of all topics were dealt in turn; `None` unless the
    /// range assignor deals several topics today.
    pub(crate) fn round_robin(&self, members: u64) -> Option<f64> {
        let topics = self.load.ranged.as_ref().filter(|topics| topics.len() > 1)?;
        let mut firsts = BTreeMap::new();
        let mut next = 0;
        for (topic, partitions) in topics {
            firsts.insert(topic, next);
            next += partitions;
        }
        let dealt_s =
            self.assigned(|at| (firsts.get(&at.topic)? + u64::try_from(at.index).ok()?).checked_rem(members));
        Some(dealt_s.max(self.best_unsplit(members)))
    }

    /// Returns the time in which `members` would finish `fraction` of a backlog beside their other work, while one
    /// of them has the rest of it.
    pub(crate) fn beside_hot_key(&self, members: u64, backlog: &Backlog, fraction: f64) -> f64 {
        let readers = self.load.readers.iter();
        let busy = |reader: &Reader| {
            if reader.may_be_behind() || !reader.can_help {
                1.0
            } else {
                self.work_of(reader).arrivals_per_s / self.assumed_rate
            }
        };
        let spare = (members as f64 - readers.map(busy).sum::<f64>()).min(f64::from(self.slices_max) - 1.0);
        let work = Work {
            records: backlog.records,
            arrivals_per_s: backlog.arrivals_per_s,
        };
        self.with_handovers(self.drain_s(work.times(fraction), spare * self.assumed_rate))
    }

    /// Returns how many members would be kept for the quiet partitions from the start of a split.
    pub(crate) fn keepers(&self) -> u64 {
        if !self
            .lagging()
            .any(|reader| reader.pace.interval_s > Some(RARE_COMMITS_S))
        {
            return 0;
        }
        let quiet = || {
            self.load
                .readers
                .iter()
                .filter(|reader| reader.can_help && !reader.may_be_behind())
        };
        let busy = quiet().map(Reader::arrivals_per_s).sum::<f64>() / self.assumed_rate;
        let most = if self.load.rate.is_some() {
            quiet().count()
        } else {
            1
        };
        ((busy / KEEPER_BUSY_MAX).ceil() as u64).min(most as u64)
    }

    /// Returns the time in which the members that are no keepers do the work of those that are behind; 0 without keepers.
    fn beside_keepers(&self, members: u64) -> f64 {
        let keepers = self.keepers();
        if keepers == 0 {
            return 0.0;
        }
        let work = self
            .lagging()
            .map(|reader| self.work_of(reader))
            .fold(Work::default(), Work::plus);
        self.drain_s(
            work,
            members.saturating_sub(keepers).max(1) as f64 * self.assumed_rate,
        )
    }

    /// Returns the time with splitting. `slots` gives the fractions of a backlog that are in its fullest slots.
    pub(crate) fn split(&self, members: u64, slots: impl Fn(&Backlog) -> Vec<f64>) -> f64 {
        let work_s = self
            .shared(members, f64::from(self.slices_max), slots)
            .max(self.beside_keepers(members));
        self.with_handovers(work_s).min(self.unsplit(members))
    }

    fn with_handovers(&self, work_s: f64) -> f64 {
        // A member first finishes its poll, which may last until its next commit.
        let polls = self
            .lagging()
            .filter_map(|one| Some(one.pace.interval_s? - one.pace.silent_s));
        match self.load.rate {
            Some(_) => polls.fold(work_s, f64::max) + HANDOVERS_S,
            None => work_s,
        }
    }
}

/// Returns the work of a member in each of its partitions.
fn by_partition(reader: &Reader) -> impl Iterator<Item = (&Backlog, Work)> {
    let left = reader.unprocessed() / reader.records().max(1.0);
    reader.backlogs.iter().map(move |one| {
        let work = Work {
            records: one.records * left,
            arrivals_per_s: one.arrivals_per_s,
        };
        (one, work)
    })
}

/// Deals parts to members, the largest first and each to the member with the least. Returns the work of those with any.
fn deal(mut parts: Vec<Work>, members: usize) -> Vec<Work> {
    parts.sort_by(|a, b| b.size().total_cmp(&a.size()));
    parts.truncate(PARTS_MAX);
    let rest = parts.split_off(members.min(parts.len()));
    for part in rest {
        if let Some(least) = parts.iter_mut().min_by(|a, b| a.size().total_cmp(&b.size())) {
            *least = least.plus(part);
        }
    }
    parts
}
