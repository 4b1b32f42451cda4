//! Which members are behind, how many records they have left, and how fast they are.
//!
//! As for the planner, a member is *behind* once its lag is no fixed delay, and its records take
//! [`SPLIT_FIRST_WORK_MS`] more than one commit interval. The rate of a member that keeps up is that of the producers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_core::elastic::STANDARD_ERRORS;
use anabranch_core::limits::{LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

use crate::arrivals::{Arrivals, Burst};
use crate::history::{GroupHistory, History, Partition};
use crate::pace::{Age, CHANGE_S, Pace, PassedOver, Spell, Track, Tracks, USUAL_OFFSETS_MIN, WINDOW_OFFSETS};
use crate::sample::Samples;
use crate::schedule::PATIENCE_S;

pub(crate) const BEHIND_S: f64 = SPLIT_FIRST_WORK_MS as f64 / 1e3;
pub(crate) const HORIZON_S: f64 = LOAD_HORIZON_MS as f64 / 1e3;

/// What does not show in so many seconds is not waited for: a second burst, or a change of the lag.
const TREND_S: f64 = HORIZON_S + BEHIND_S;

/// The uncommitted records of a group in one partition.
#[derive(Debug)]
pub struct Backlog {
    /// The partition.
    pub at: Partition,
    /// From the committed offset to the end.
    pub offsets: Range<u64>,
    /// The records among those offsets. Markers, aborted records and what compaction has removed do not count.
    pub records: f64,
    /// The records that arrive in a second.
    pub arrivals_per_s: f64,
    /// The offsets on which its member's speed was measured.
    pub(crate) worked: Range<u64>,
}

impl Backlog {
    /// Returns the lag as Kafka counts it, in offsets.
    pub fn lag(&self) -> u64 {
        self.offsets.end.saturating_sub(self.offsets.start)
    }
}

/// What is known of a member's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has no backlog that the broker would split.
    KeepsUp,
    /// It works on a backlog, at a known rate.
    Behind,
    /// Records wait, and it has not committed often enough to show whether it has processed them, or how fast.
    Unmeasured,
    /// Records wait, and its next commit is long overdue, perhaps in one partition only. It is stalled, or commits very rarely.
    Overdue,
    /// Its lag neither grows nor shrinks. It delays records, or is exactly as fast as they arrive.
    FixedDelay,
}

/// A member with its partitions. Where no member has any, each partition counts as read by a member of its own.
#[derive(Debug)]
pub struct Reader {
    /// One for each of its partitions with a committed offset.
    pub backlogs: Vec<Backlog>,
    /// Whether it is behind.
    pub standing: Standing,
    /// Records that arrived for it at once. They are not part of the rate of arrivals.
    pub lone_burst: Option<Burst>,
    /// The records that it processes in a second; `None` unless it has worked on a backlog.
    pub(crate) rate: Option<f64>,
    /// The records that this rate was measured on.
    measured_records: f64,
    /// Whether it subscribes to a topic with a backlog.
    pub(crate) can_help: bool,
    pub(crate) pace: Pace,
    passed_over: Option<PassedOver>,
}

impl Reader {
    fn measure(history: &History, tracks: &Tracks<'_>, since: usize, samples: &Samples) -> Self {
        let last = history.last_round();
        let mut pace = tracks.pace(since);
        let arrivals = Arrivals::of(&history.times, &tracks.arrived);
        let backlog = |track: &Track<'_>| {
            let offsets = track.uncommitted(last)?;
            let first = pace
                .spell
                .as_ref()
                .and_then(|spell| track.uncommitted(spell.rounds.start));
            let part = track.arrived(last) / tracks.arrived[last].max(1.0);
            Some(Backlog {
                at: track.at.clone(),
                records: samples.records_in(track.at, &offsets),
                arrivals_per_s: arrivals.per_s * part * samples.latest_density(track.at, &offsets),
                worked: first.map_or(offsets.start, |first| first.start.min(offsets.start))..offsets.start,
                offsets,
            })
        };
        let backlogs = Vec::from_iter(tracks.all.iter().filter_map(backlog));
        let worked = backlogs
            .iter()
            .map(|one| samples.records_in(&one.at, &one.worked));
        let measured_records: f64 = worked.sum();
        if let Some(spell) = &mut pace.spell {
            spell.is_working &= !is_delayed(&backlogs, spell, samples);
        }
        let working = pace.spell.as_ref().filter(|spell| spell.is_working);
        Self {
            backlogs,
            standing: Standing::KeepsUp,
            lone_burst: arrivals.lone_burst,
            rate: working
                .map(|spell| measured_records / spell.seconds)
                .filter(|rate| *rate > 0.0),
            measured_records,
            can_help: true,
            passed_over: tracks.passed_over(since, pace.usual_offsets()),
            pace,
        }
    }

    /// Returns the lag as Kafka counts it, in offsets.
    pub fn lag(&self) -> u64 {
        let lags = self.backlogs.iter().map(Backlog::lag);
        lags.fold(0, u64::saturating_add)
    }

    /// Returns the records that arrive for it in a second.
    pub fn arrivals_per_s(&self) -> f64 {
        self.backlogs
            .iter()
            .fold(0.0, |sum, one| sum + one.arrivals_per_s)
    }

    /// Returns for how many seconds it has had records, and committed none.
    pub fn silent_s(&self) -> f64 {
        self.pace.silent_s
    }

    /// Returns whether its committed offsets have changed during the watch.
    pub fn has_committed(&self) -> bool {
        self.pace.most_offsets.is_some()
    }

    /// Returns a backlog in which it has committed nothing for so many seconds, although it has committed much
    /// later records of its other partitions.
    pub fn stalled_backlog(&self) -> Option<(&Backlog, f64)> {
        let passed = self
            .passed_over
            .as_ref()
            .filter(|one| one.overtaken_s >= BEHIND_S)?;
        let backlog = self
            .backlogs
            .iter()
            .find(|one| one.at == passed.at && one.records >= 1.0)?;
        Some((backlog, passed.seconds))
    }

    /// Returns the backlogs in which it has committed nothing while its speed was measured on others.
    pub fn untouched_backlogs(&self) -> impl Iterator<Item = &Backlog> {
        let is_measured =
            self.pace.spell.is_some() && matches!(self.standing, Standing::Behind | Standing::FixedDelay);
        self.backlogs
            .iter()
            .filter(move |one| is_measured && one.worked.is_empty() && one.records > USUAL_OFFSETS_MIN)
    }

    pub(crate) fn records(&self) -> f64 {
        self.backlogs.iter().map(|one| one.records).sum()
    }

    /// Returns the records that it has probably not processed yet.
    pub(crate) fn unprocessed(&self) -> f64 {
        (self.records() - self.rate.unwrap_or(0.0) * self.pace.silent_s).max(0.0)
    }

    /// Returns whether more is uncommitted than two of its commits have ever covered.
    fn has_unusual_lag(&self) -> bool {
        self.lag() as f64 > self.pace.usual_offsets()
    }

    /// Returns whether its latest commit left records that had waited long, or may have.
    pub(crate) fn has_old_lag(&self) -> bool {
        self.pace
            .lag
            .is_some_and(|lag| lag.older > 0.0 || lag.seconds >= BEHIND_S)
    }

    /// Returns whether its records take long at this rate. That leaves room for the timer of a batch, unless they
    /// have waited long already.
    fn takes_long(&self, rate: f64) -> bool {
        let has_waited = self.pace.lag.is_some_and(|lag| lag.seconds >= BEHIND_S);
        let timer_s = self.pace.interval_s.filter(|_| !has_waited).unwrap_or(0.0);
        self.records() / rate - self.pace.silent_s >= BEHIND_S + timer_s
    }

    /// Returns whether a lag that does not change is longer than its polls or batches explain.
    fn has_long_delay(&self, spell: &Spell) -> bool {
        let delay_s = self.lag() as f64 * spell.seconds / spell.offsets - self.pace.silent_s;
        delay_s >= BEHIND_S + self.pace.interval_s.unwrap_or(0.0)
    }

    /// Returns whether it has a backlog that a split would share, or may have one.
    pub(crate) fn may_be_behind(&self) -> bool {
        !matches!(self.standing, Standing::KeepsUp | Standing::FixedDelay)
    }

    /// Judges the member. An application that commits each `batch_offsets` leaves fewer uncommitted for good.
    fn judge(&self, batch_offsets: f64) -> Standing {
        let pace = &self.pace;
        let Some(oldest) = pace.oldest else {
            return Standing::KeepsUp;
        };
        if self.records() < 1.0 {
            return Standing::KeepsUp;
        }
        let patience_s = pace.interval_s.map_or(HORIZON_S, |interval_s| {
            (2.0 * interval_s).max(SPLIT_WORK_MS as f64 / 1e3)
        });
        let is_below_batch = (self.lag() as f64) < batch_offsets;
        let is_unexplained = !is_below_batch && (self.has_unusual_lag() || !self.has_committed());
        if (is_unexplained && pace.silent_s >= patience_s + BEHIND_S) || self.stalled_backlog().is_some() {
            return Standing::Overdue;
        }
        match (self.rate, &pace.spell) {
            (Some(rate), _) if self.takes_long(rate) => {
                // With a given rate, a member that commits once a minute may have processed so much.
                let may_be_done = self.records() / rate < TREND_S && pace.silent_s > 0.0;
                if may_be_done && !self.has_committed() {
                    Standing::Unmeasured
                } else {
                    Standing::Behind
                }
            }
            (None, Some(spell)) if self.has_long_delay(spell) => Standing::FixedDelay,
            (Some(_), _) | (None, Some(_)) => Standing::KeepsUp,
            (None, None) => {
                let has_waited = oldest.older > 0.0 || oldest.seconds >= BEHIND_S;
                let is_rest = is_below_batch
                    || (pace.silent_s >= PATIENCE_S && Some(self.lag() as f64) < pace.most_offsets);
                if (is_unexplained && has_waited) || (self.has_old_lag() && !is_rest) {
                    Standing::Unmeasured
                } else {
                    Standing::KeepsUp
                }
            }
        }
    }

    /// Returns whether watching on may change what is known of it, after `watched_s` seconds.
    fn needs_time(&self, watched_s: f64) -> bool {
        let pace = &self.pace;
        let is_young = watched_s < TREND_S;
        if let Some(passed) = &self.passed_over {
            return passed.seconds < TREND_S;
        }
        pace.silent_s < PATIENCE_S
            && match (self.standing, self.rate) {
                (Standing::Unmeasured | Standing::Overdue, _) => true,
                (Standing::FixedDelay, _) => is_young,
                (Standing::Behind, _) => {
                    let is_rough = |spell: &Spell| {
                        spell.is_single || spell.seconds < BEHIND_S || spell.offsets < WINDOW_OFFSETS
                    };
                    let is_late = |interval_s: f64| pace.silent_s > 2.0 * interval_s.max(CHANGE_S);
                    (is_young && pace.spell.as_ref().is_some_and(is_rough))
                        || pace.interval_s.is_some_and(is_late)
                        || self.lone_burst.is_some_and(|burst| burst.age_s < TREND_S)
                }
                (Standing::KeepsUp, Some(rate)) => is_young && self.arrivals_per_s() > rate,
                (Standing::KeepsUp, None) => {
                    let is_long = |lag: Age| lag.seconds >= BEHIND_S / 2.0;
                    is_young && (self.has_unusual_lag() || pace.lag.is_some_and(is_long))
                }
            }
    }
}

/// Returns whether the records' timestamps show that each partition was committed at a fixed time after them. The
/// counts of a retry topic do not show that, if records arrive at another rate now than they did then.
fn is_delayed(backlogs: &[Backlog], spell: &Spell, samples: &Samples) -> bool {
    let follows_timestamps = |one: &Backlog| {
        let first_ms = samples.timestamp_ms(&one.at, one.worked.start)?;
        let last_ms = samples.timestamp_ms(&one.at, one.worked.end)?;
        let covered_s = last_ms.saturating_sub(first_ms) as f64 / 1e3;
        let between_s = spell.seconds / (one.worked.end - one.worked.start) as f64;
        let tolerance_s = (CHANGE_S / 2.0 + 3.0 * between_s).min(spell.seconds / 2.0);
        Some((covered_s - spell.seconds).abs() < tolerance_s)
    };
    let worked = backlogs.iter().filter(|one| !one.worked.is_empty());
    worked
        .map(follows_timestamps)
        .reduce(|all, one| Some(all? && one?))
        == Some(Some(true))
}

/// The work of one group.
#[derive(Debug, Default)]
pub struct GroupLoad {
    /// Its members, or its partitions if no member has any.
    pub readers: Vec<Reader>,
    /// The number of its members.
    pub members: u64,
    /// Whether the readers are the group's members.
    pub is_assigned: bool,
    /// The records that a member with a backlog processes in a second, on average; `None` if that is not known.
    pub rate: Option<f64>,
    /// The partitions whose lag is not known, by the reason.
    pub gaps: BTreeMap<String, Vec<Partition>>,
    /// Whether an assignment has changed during the watch.
    pub has_rebalanced: bool,
    pub(crate) needs_time: bool,
    /// The partition count of each topic, if the range assignor deals them all among the same members.
    pub(crate) ranged: Option<BTreeMap<String, u64>>,
}

impl GroupLoad {
    /// Measures a group after at least one round. `given_rate` replaces the rate of each member. Where `samples` has nothing, each offset counts
    /// as a record.
    pub fn of(history: &History, group: &GroupHistory, given_rate: Option<f64>, samples: &Samples) -> Self {
        let members = &group.members;
        let is_assigned = members.iter().any(|(member, _)| !member.partitions.is_empty());
        let holdings: Vec<(Vec<&Partition>, usize)> = if is_assigned {
            // Several members hold a partition that is split already.
            let mut seen = BTreeSet::new();
            let held = members.iter().map(|(member, since)| {
                let partitions = member.partitions.iter().filter(|at| seen.insert(*at));
                (partitions.collect(), *since)
            });
            held.collect()
        } else {
            group.commits.keys().map(|at| (vec![at], 0)).collect()
        };
        let mut load = Self {
            members: members.len() as u64,
            is_assigned,
            gaps: gaps(
                history,
                group,
                holdings.iter().flat_map(|(held, _)| held).copied(),
            ),
            has_rebalanced: members.iter().any(|(_, since)| *since > 0),
            ranged: group.ranged_topics(),
            ..Self::default()
        };
        for (held, since) in holdings {
            let track = |at| {
                Some(Track {
                    at,
                    log: history.logs.get(at)?,
                    commits: group.commits.get(at)?,
                })
            };
            let tracks = Tracks::new(history, held.into_iter().filter_map(track).collect());
            load.readers
                .push(Reader::measure(history, &tracks, since, samples));
        }
        load.judge(given_rate);
        if is_assigned {
            let topics = BTreeSet::from_iter(load.backlogs().iter().map(|one| one.at.topic.clone()));
            for (reader, (member, _)) in load.readers.iter_mut().zip(members) {
                reader.can_help = reader.standing != Standing::KeepsUp
                    || member.subscription.is_empty()
                    || member.subscription.iter().any(|name| topics.contains(name));
            }
        }
        let watched_s = history.seconds();
        let is_starting = !is_assigned || (!load.gaps.is_empty() && !load.has_committed());
        load.needs_time = load.members > 0
            && ((is_starting && watched_s < TREND_S)
                || load.readers.iter().any(|reader| reader.needs_time(watched_s)));
        load
    }

    /// Sets the rates and standings of the readers, and the group's rate.
    fn judge(&mut self, given_rate: Option<f64>) {
        let batches = self.readers.iter().map(|reader| reader.pace.batch_offsets);
        let batch_offsets = batches.fold(0.0, f64::max);
        for reader in &mut self.readers {
            reader.rate = given_rate.or(reader.rate.filter(|_| self.is_assigned));
            if self.members == 0 {
                reader.pace.silent_s = 0.0;
            }
            reader.standing = reader.judge(batch_offsets);
        }
        let rates = Vec::from_iter(self.behind().filter_map(|reader| reader.rate));
        if rates.is_empty() {
            return;
        }
        let usual = rates.iter().sum::<f64>() / rates.len() as f64;
        self.rate = Some(usual);
        for reader in &mut self.readers {
            let error = STANDARD_ERRORS / reader.measured_records.sqrt();
            let is_usual = match reader.rate {
                Some(own) => (own / usual).ln().abs() <= error,
                // A commit has shown that it has a backlog and is not stalled.
                None => reader.standing == Standing::Unmeasured && reader.has_old_lag(),
            };
            if is_usual {
                reader.rate = Some(usual);
                reader.standing = reader.judge(batch_offsets);
            }
        }
    }

    /// Returns whether the group's committed offsets have changed during the watch.
    pub fn has_committed(&self) -> bool {
        self.readers.iter().any(Reader::has_committed)
    }

    pub(crate) fn behind(&self) -> impl Iterator<Item = &Reader> {
        let readers = self.readers.iter();
        readers.filter(|reader| reader.standing == Standing::Behind)
    }

    /// Returns by how many records in a second the backlogs are known to grow.
    pub fn growth_per_s(&self) -> f64 {
        let growth = |reader: &Reader| match reader.standing {
            _ if self.members == 0 && !reader.has_committed() => reader.arrivals_per_s(),
            Standing::Behind => reader.arrivals_per_s() - reader.rate.unwrap_or(0.0),
            Standing::Overdue => reader.arrivals_per_s(),
            Standing::KeepsUp | Standing::Unmeasured | Standing::FixedDelay => 0.0,
        };
        self.readers.iter().map(growth).fold(0.0, |sum, one| sum + one)
    }

    /// Returns the backlogs of the members that are not known to keep up, the largest first.
    pub fn backlogs(&self) -> Vec<&Backlog> {
        self.backlogs_of(|reader| reader.standing != Standing::KeepsUp)
    }

    /// Returns the backlogs to sample. A member that passes offsets without records seems faster than it is.
    pub(crate) fn to_sample(&self) -> Vec<&Backlog> {
        self.backlogs_of(|reader| reader.standing != Standing::KeepsUp || reader.has_old_lag())
    }

    fn backlogs_of(&self, is_wanted: impl Fn(&Reader) -> bool) -> Vec<&Backlog> {
        let readers = self.readers.iter().filter(|reader| is_wanted(reader));
        let backlogs = readers.flat_map(|reader| &reader.backlogs);
        let mut all = Vec::from_iter(backlogs.filter(|one| one.records > 0.0));
        all.sort_by(|a, b| b.records.total_cmp(&a.records));
        all
    }
}

fn gaps<'a>(
    history: &History,
    group: &GroupHistory,
    partitions: impl Iterator<Item = &'a Partition>,
) -> BTreeMap<String, Vec<Partition>> {
    let last = history.last_round();
    let mut gaps: BTreeMap<String, Vec<Partition>> = BTreeMap::new();
    for at in partitions {
        let Some(log) = history.logs.get(at) else { continue };
        let committed = group.commits.get(at).and_then(|commits| commits.at(last));
        let is_unread = committed.is_none() && log.ends.at(last) > Some(log.start);
        let unread = is_unread.then_some("the group has committed no offset there");
        if let Some(reason) = log.error.as_deref().or(unread) {
            gaps.entry(reason.to_owned()).or_default().push(at.clone());
        }
    }
    gaps
}
