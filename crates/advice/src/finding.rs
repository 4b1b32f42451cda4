//! Whether a group would gain from splitting, and the times that this rests on.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::elastic::ElasticSettings;

use crate::forecast::{Forecast, HANDOVERS_S};
use crate::history::Partition;
use crate::load::{BEHIND_S, Backlog, GroupLoad, Reader, Standing};
use crate::partition_sample::Keys;
use crate::sample::Samples;

/// A smaller speed-up is within the error of the estimate.
pub const SPEEDUP_MIN: f64 = 1.25;

/// The times to drain for one member count. They are infinite if the lag never ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The number of members.
    pub members: u64,
    /// On Kafka alone.
    pub unsplit_s: f64,
    /// With splitting by key.
    pub split_s: f64,
    /// Under `elastic.order=none`.
    pub unordered_s: f64,
    /// Unsplit over split, for the records that wait or arrive in the next minute.
    pub near_speedup: f64,
}

impl Estimate {
    /// Returns unsplit over split. It is not finite if a time is not.
    pub fn speedup(&self) -> f64 {
        self.unsplit_s / self.split_s
    }

    /// Returns whether key order makes a split much slower.
    pub fn is_bound_by_key(&self) -> bool {
        self.split_s / self.unordered_s >= SPEEDUP_MIN
    }

    /// Returns whether splitting is faster, even if handovers take twice as long. If one key gets more than a member can process, no number of members
    /// catches up; then it counts that the other keys no longer wait for that one.
    pub fn gains(&self) -> bool {
        let is_key_endless = self.split_s.is_infinite() && self.unordered_s.is_finite();
        let speedup = self.unsplit_s / (self.split_s + HANDOVERS_S);
        speedup >= SPEEDUP_MIN || (is_key_endless && self.near_speedup >= SPEEDUP_MIN)
    }
}

/// The seconds until the records that wait behind a hot key are processed.
#[derive(Clone, Debug, PartialEq)]
pub struct Relief {
    /// The partition of the hot key.
    pub at: Partition,
    /// The number of members.
    pub members: u64,
    /// On Kafka alone.
    pub unsplit_s: f64,
    /// With splitting by key.
    pub split_s: f64,
}

/// Why the gain is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The lag of a partition is not known.
    Lag,
    /// No member has a partition.
    Assignment,
    /// The progress of a member is not known. This is its index in [`GroupLoad::readers`].
    Reader(usize),
    /// The keys of the largest backlog are not known.
    Keys,
}

/// What splitting would do for a group that the broker may split.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Finding {
    /// No member is behind.
    KeepsUp,
    /// Today's members would be faster.
    Gains(Estimate),
    /// More members would be faster with splitting than without.
    GainsWithMoreMembers(Estimate),
    /// The group is behind, and splitting is not what helps.
    NothingToGain,
    /// It cannot be told.
    Unknown(Doubt),
}

/// The finding for one group, with its grounds.
#[derive(Debug)]
pub struct Assessment {
    /// The result.
    pub finding: Finding,
    /// By rising member count. Empty if the group keeps up.
    pub estimates: Vec<Estimate>,
    /// Whether their times are seconds. Otherwise only their ratios mean something.
    pub has_times: bool,
    /// The estimate for one member per partition, if those would be faster on Kafka alone than today's.
    pub on_kafka: Option<Estimate>,
    /// The keys of each of [`GroupLoad::backlogs`], or why they are not known.
    pub keys: BTreeMap<Partition, Result<Keys, String>>,
}

impl Assessment {
    /// Assesses a group under the default settings. `counts` are member counts to estimate beside today's; without any,
    /// it takes 2, 4 and 8 times as many. If none of them would keep up, it adds a count that would.
    pub fn of(load: &GroupLoad, samples: &Samples, counts: &[u64]) -> Self {
        let backlogs = load.backlogs();
        let keys = backlogs.iter().map(|one| (one.at.clone(), samples.keys(one)));
        let mut assessment = Self {
            finding: Finding::KeepsUp,
            estimates: Vec::new(),
            has_times: load.rate.is_some() && doubtful_reader(load).is_none(),
            on_kafka: None,
            keys: keys.collect(),
        };
        if let Some(largest) = backlogs.first() {
            assessment.estimate(load, largest, counts);
            assessment.finding = assessment.judge(load, largest);
        } else if !load.gaps.is_empty() || load.readers.is_empty() {
            assessment.finding = Finding::Unknown(Doubt::Lag);
        }
        assessment
    }

    /// Returns how many members the estimates leave to the quiet partitions, because the group commits rarely.
    pub fn keepers(load: &GroupLoad) -> u64 {
        Forecast::new(load, ElasticSettings::default().slices_max).keepers()
    }

    /// Returns the keys of a backlog, if they are known.
    pub fn keys_of(&self, backlog: &Backlog) -> Option<&Keys> {
        self.keys.get(&backlog.at)?.as_ref().ok()
    }

    /// Returns the seconds in which today's members would catch up on Kafka with the round-robin assignor; `None`
    /// unless that is clearly faster than with their range assignor.
    pub fn round_robin_s(&self, load: &GroupLoad) -> Option<f64> {
        let forecast = Forecast::new(load, ElasticSettings::default().slices_max);
        let seconds = forecast.round_robin(load.members).filter(|_| self.has_times)?;
        (forecast.unsplit(load.members) / seconds >= SPEEDUP_MIN).then_some(seconds)
    }

    /// Returns what a split would do for the keys that wait behind a hot one, with the fewest members that help.
    /// [`Self::finding`] is about the whole backlog, which the hot key bounds.
    pub fn relief(&self, load: &GroupLoad) -> Option<Relief> {
        let rate = load.rate.filter(|_| self.has_times)?;
        let forecast = Forecast::new(load, ElasticSettings::default().slices_max);
        let relief = |members: u64, backlog: &Backlog| {
            let neighbours = self.keys_of(backlog)?.neighbours?;
            let unsplit_s = neighbours.reached_after / rate;
            let split_s = forecast.beside_hot_key(members, backlog, neighbours.fraction);
            let waiting_s = unsplit_s - neighbours.fraction * backlog.records / rate;
            let gains = waiting_s >= BEHIND_S && unsplit_s / (split_s + HANDOVERS_S) >= SPEEDUP_MIN;
            gains.then(|| Relief {
                at: backlog.at.clone(),
                members,
                unsplit_s,
                split_s,
            })
        };
        let mut rows = self.estimates.iter().filter(|row| row.members >= load.members);
        rows.find_map(|row| {
            let backlogs = load.behind().flat_map(|reader| &reader.backlogs);
            let reliefs = backlogs.filter_map(|one| relief(row.members, one));
            reliefs.max_by(|a, b| a.unsplit_s.total_cmp(&b.unsplit_s))
        })
    }

    fn estimate(&mut self, load: &GroupLoad, largest: &Backlog, named: &[u64]) {
        // Partitions that the budget did not reach are taken to be like the others.
        let hottest = self.keys.values().flatten().map(|keys| keys.full_slots.first());
        let hottest = Vec::from_iter(hottest.map(|fraction| fraction.copied().unwrap_or(0.0)));
        let usual = hottest.iter().sum::<f64>() / hottest.len().max(1) as f64;
        let slots = |one: &Backlog| {
            let keys = self.keys_of(one);
            keys.map_or_else(|| vec![usual], |keys| keys.full_slots.clone())
        };
        let forecast = Forecast::new(load, ElasticSettings::default().slices_max);
        let estimate = |members| Estimate {
            members,
            unsplit_s: forecast.unsplit(members),
            split_s: forecast.split(members, slots),
            unordered_s: forecast.split(members, |_| Vec::new()),
            near_speedup: forecast.bounded().unsplit(members) / forecast.bounded().split(members, slots),
        };
        let today = match load.members {
            0 => load.readers.len() as u64,
            members => members,
        };
        // Kafka's default assignor gives work to no more members than one topic has partitions.
        let read = load.readers.iter().flat_map(|reader| &reader.backlogs);
        let partitions = read.filter(|one| one.at.topic == largest.at.topic).count() as u64;
        let on_kafka = (self.has_times && load.is_assigned && partitions > today)
            .then(|| estimate(partitions))
            .filter(|row| forecast.unsplit(today) / row.unsplit_s >= SPEEDUP_MIN);
        let mut counts = BTreeSet::from([today]);
        if named.is_empty() {
            counts.extend([2, 4, 8].map(|factor| today * factor));
            counts.extend(on_kafka.map(|row| row.members));
        }
        counts.extend(named);
        if self.has_times && on_kafka.is_none() {
            counts.extend(enough_members(
                load,
                &forecast,
                counts.last().copied().unwrap_or(today),
            ));
        }
        self.estimates = counts.into_iter().map(estimate).collect();
        self.on_kafka = on_kafka;
    }

    fn judge(&self, load: &GroupLoad, largest: &Backlog) -> Finding {
        if !load.is_assigned {
            return Finding::Unknown(Doubt::Assignment);
        }
        if let Some(index) = doubtful_reader(load) {
            return Finding::Unknown(Doubt::Reader(index));
        }
        // Where more members on Kafka help, splitting has to beat as many.
        let rows = self.estimates.iter().filter(|row| match self.on_kafka {
            Some(_) => row.members == load.members,
            None => row.members >= load.members,
        });
        // A partition that gets more than its slices can process at least falls behind more slowly.
        let at_limit = self.estimates.last().filter(|row| {
            self.on_kafka.is_none() && row.unordered_s.is_infinite() && row.near_speedup >= SPEEDUP_MIN
        });
        match rows.chain(&self.on_kafka).find(|row| row.gains()).or(at_limit) {
            Some(_) if self.keys_of(largest).is_none() => Finding::Unknown(Doubt::Keys),
            Some(row) if row.members == load.members => Finding::Gains(*row),
            Some(row) => Finding::GainsWithMoreMembers(*row),
            None => Finding::NothingToGain,
        }
    }
}

/// Returns a member count that would keep up with a margin, or else the most that can get a slice. `None` if
/// `tried` members keep up.
fn enough_members(load: &GroupLoad, forecast: &Forecast<'_>, tried: u64) -> Option<u64> {
    let keep_up = |members| forecast.split(members, |_| Vec::new()).is_finite();
    let partitions: usize = load.readers.iter().map(|reader| reader.backlogs.len()).sum();
    let most = partitions as u64 * u64::from(ElasticSettings::default().slices_max);
    if keep_up(tried) || tried >= most {
        return None;
    }
    let mut too_few = tried;
    let mut enough = most;
    while enough - too_few > 1 {
        let middle = too_few.midpoint(enough);
        if keep_up(middle) {
            enough = middle;
        } else {
            too_few = middle;
        }
    }
    Some(most.min((enough as f64 * SPEEDUP_MIN).ceil() as u64))
}

/// Returns the index of a member whose progress is not known: an overdue one first, and else the one with most records.
/// As for the planner, a fixed delay does not count beside a member that is behind.
fn doubtful_reader(load: &GroupLoad) -> Option<usize> {
    let is_doubtful = |reader: &Reader| match reader.standing {
        Standing::KeepsUp | Standing::Behind => false,
        Standing::FixedDelay => load.rate.is_none(),
        Standing::Unmeasured | Standing::Overdue => true,
    };
    let readers = load.readers.iter().enumerate();
    let doubtful = readers.filter(|(_, one)| is_doubtful(one));
    let worst = doubtful.max_by_key(|(_, one)| (one.standing == Standing::Overdue, one.lag()));
    worst.map(|(index, _)| index)
}
