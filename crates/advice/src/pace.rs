//! What a member's commits show, by the planner's definitions. Everything here is counted in offsets.
//!
//! Uncommitted records prove nothing: they may be processed, or wait for the timer of a batch. A member's *lag* is the
//! age of the oldest record that a commit left unprocessed. A *spell* is a run of commits with lag, between which the
//! member had work all the time. It shows the member's speed, unless the lag is a fixed delay.

use std::ops::Range;

use anabranch_core::elastic::{LAG_CHANGE_MS, LAG_CHANGE_PARTS, LAG_MIN_MS};

use crate::history::{History, LogHistory, Partition, Series};

/// The least lag, and the least time that a speed is measured over.
const LAG_MIN_S: f64 = LAG_MIN_MS as f64 / 1e3;

/// A lag that changes by less, and by less than one part in [`CHANGE_PARTS`], is a fixed delay.
pub(crate) const CHANGE_S: f64 = LAG_CHANGE_MS as f64 / 1e3;
const CHANGE_PARTS: f64 = LAG_CHANGE_PARTS as f64;

/// A speed is that of a spell's latest commits, back to so many seconds and offsets.
const WINDOW_S: f64 = 20.0;
pub(crate) const WINDOW_OFFSETS: f64 = 100.0;

/// Earlier commits are left out if the speed has changed by this factor, as shown by so many offsets since.
const NEW_SPEED_FACTOR: f64 = 2.5;
const NEW_SPEED_OFFSETS: f64 = 20.0;

/// So many uncommitted offsets are usual for any member.
pub(crate) const USUAL_OFFSETS_MIN: f64 = 20.0;

/// The offsets of one partition over time.
pub(crate) struct Track<'a> {
    pub(crate) at: &'a Partition,
    pub(crate) log: &'a LogHistory,
    pub(crate) commits: &'a Series,
}

/// How long a record has waited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Age {
    /// For at least so many seconds.
    pub(crate) seconds: f64,
    /// The waiting records that are older than the watch. With any, `seconds` is only the time since that began.
    pub(crate) older: f64,
}

impl Track<'_> {
    pub(crate) fn uncommitted(&self, round: usize) -> Option<Range<u64>> {
        let end = self.log.ends.at(round)?;
        Some(self.commits.at(round)?.max(self.log.start).min(end)..end)
    }

    /// Returns the offsets added since the log was first seen.
    pub(crate) fn arrived(&self, round: usize) -> f64 {
        let ends = &self.log.ends;
        let first_and_now = ends.at(ends.first_round()).zip(ends.at(round));
        first_and_now.map_or(0, |(first, now)| now.saturating_sub(first)) as f64
    }

    /// Returns the offsets committed since the round before. `None` for a first commit, and for a reset.
    fn progress(&self, round: usize) -> Option<u64> {
        match (self.commits.at(round - 1), self.commits.at(round)) {
            (before, now) if before == now => Some(0),
            (before, now) => now?.checked_sub(before.filter(|offset| *offset >= self.log.start)?),
        }
    }

    /// Returns the first round from which the committed offset has stood before waiting records until `last`.
    fn stands_since(&self, since: usize, last: usize) -> Option<usize> {
        let waiting = self.log.ends.first_round_above(self.uncommitted(last)?.start + 1);
        let rounds = (since.max(waiting)..=last).rev();
        rounds
            .take_while(|round| self.commits.at(*round) == self.commits.at(last))
            .last()
    }

    /// Returns the age that the oldest uncommitted record of a round had in the round before. A commit was made
    /// between the two.
    fn age(&self, times: &[f64], round: usize) -> Option<Age> {
        // A transaction's marker stays uncommitted at the end of a partition.
        let second = self.uncommitted(round)?.start + 1;
        let ends = &self.log.ends;
        let seen = ends.first_round_above(second);
        (seen < round).then(|| Age {
            seconds: times[round - 1] - times[seen],
            older: ends.at(ends.first_round()).unwrap_or(0).saturating_sub(second) as f64,
        })
    }
}

/// A round in which a member's committed offsets have changed.
#[derive(Clone, Copy, Debug)]
struct Commit {
    round: usize,
    /// By how much; `None` for a first commit, and for a reset.
    offsets: Option<f64>,
    /// `None` if it left nothing waiting.
    lag: Option<Age>,
}

/// The latest part of a spell.
#[derive(Clone, Debug)]
pub(crate) struct Spell {
    /// The rounds of its first and last commit.
    pub(crate) rounds: Range<usize>,
    pub(crate) seconds: f64,
    pub(crate) offsets: f64,
    /// Whether it is only the time from one commit to the next, in which the speed may have changed.
    pub(crate) is_single: bool,
    /// Whether the lag has proved to be no fixed delay.
    pub(crate) is_working: bool,
}

/// A partition whose committed offset stands, while its member commits later records of other partitions.
#[derive(Clone, Debug)]
pub(crate) struct PassedOver {
    pub(crate) at: Partition,
    /// For how long it has stood before waiting records.
    pub(crate) seconds: f64,
    /// How long after the start of that time the member's newest committed record arrived.
    pub(crate) overtaken_s: f64,
}

/// The measurement of one member.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The most offsets of one commit; `None` if it has made none.
    pub(crate) most_offsets: Option<f64>,
    /// How many offsets two commits in a row have had, as when an application commits by count.
    pub(crate) batch_offsets: f64,
    /// The longer one of its last two commit intervals.
    pub(crate) interval_s: Option<f64>,
    /// The lag of its latest commit; `None` if that left nothing waiting.
    pub(crate) lag: Option<Age>,
    /// The age of its oldest uncommitted record now; `None` if it has none.
    pub(crate) oldest: Option<Age>,
    /// For how long it has had records, and committed none.
    pub(crate) silent_s: f64,
    /// The spell that its latest commit belongs to, if that has two commits.
    pub(crate) spell: Option<Spell>,
}

impl Pace {
    /// Returns how many uncommitted offsets are usual for the member: what two of its commits may cover.
    pub(crate) fn usual_offsets(&self) -> f64 {
        (2.0 * self.most_offsets.unwrap_or(0.0)).max(USUAL_OFFSETS_MIN)
    }
}

/// The offsets of one member over time.
pub(crate) struct Tracks<'a> {
    pub(crate) all: Vec<Track<'a>>,
    history: &'a History,
    /// For each round, the offsets added since the first.
    pub(crate) arrived: Vec<f64>,
}

impl<'a> Tracks<'a> {
    pub(crate) fn new(history: &'a History, all: Vec<Track<'a>>) -> Self {
        let arrived = |round| all.iter().map(|track| track.arrived(round)).sum();
        Self {
            arrived: (0..history.times.len()).map(arrived).collect(),
            all,
            history,
        }
    }

    fn age(&self, round: usize) -> Option<Age> {
        let ages = self
            .all
            .iter()
            .filter_map(|track| track.age(&self.history.times, round));
        ages.reduce(|sum, one| Age {
            seconds: sum.seconds.max(one.seconds),
            older: sum.older + one.older,
        })
    }

    fn commits(&self, since: usize) -> Vec<Commit> {
        let last = self.history.last_round();
        let mean_per_s = self.arrived[last] / self.history.seconds().max(1.0);
        // At the start of the watch only the number of the waiting records shows their age.
        let is_lag = |age: &Age| age.seconds >= LAG_MIN_S || age.older > mean_per_s * CHANGE_S;
        let commit = |round| {
            let progress = self.all.iter().map(|track| track.progress(round));
            let offsets: Option<f64> = progress.map(|offsets| Some(offsets? as f64)).sum();
            (offsets != Some(0.0)).then(|| Commit {
                round,
                offsets,
                lag: self.age(round).filter(is_lag),
            })
        };
        (since + 1..=last).filter_map(commit).collect()
    }

    /// Returns whether a member had lag at two commits, and at an even pace has never run out of records in between.
    fn was_busy(&self, from: &Commit, to: &Commit) -> bool {
        let (Some(_), Some(_), Some(offsets)) = (from.lag, to.lag, to.offsets) else {
            return false;
        };
        let times = &self.history.times;
        let left = self.all.iter().filter_map(|track| track.uncommitted(from.round));
        let left: f64 = left.map(|range| (range.end - range.start) as f64).sum();
        let per_s = offsets / (times[to.round] - times[from.round]);
        (from.round + 1..to.round).all(|round| {
            let available = left + self.arrived[round] - self.arrived[from.round];
            per_s * (times[round] - times[from.round]) <= available
        })
    }

    /// Returns whether the lag of a spell changes. The age of records that are older than the watch is not known, so
    /// there it compares how many were committed and how many arrived.
    fn is_working(&self, spell: &[Commit]) -> bool {
        let [first, later @ ..] = spell else { return false };
        let lags = spell.iter().filter_map(|commit| commit.lag);
        let mut known_s = lags.filter(|lag| lag.older == 0.0).map(|lag| lag.seconds);
        let has_changed = known_s.next().is_some_and(|first_s| {
            known_s.any(|lag_s| (lag_s - first_s).abs() >= CHANGE_S + first_s / CHANGE_PARTS)
        });
        let mut committed = 0.0;
        let outpaces = |commit: &Commit| {
            committed += commit.offsets.unwrap_or(0.0);
            let arrived = self.arrived[commit.round] - self.arrived[first.round];
            let seconds = self.history.times[commit.round] - self.history.times[first.round];
            let chance = 3.0 * arrived.max(committed).sqrt().min(arrived) + arrived * CHANGE_S / seconds;
            seconds >= CHANGE_S && (committed - arrived).abs() > chance
        };
        has_changed || later.iter().any(outpaces)
    }

    fn spell(&self, commits: &[Commit]) -> Option<Spell> {
        let pairs = commits.windows(2).rev();
        let periods = pairs.take_while(|pair| self.was_busy(&pair[0], &pair[1])).count();
        let whole = &commits[commits.len().checked_sub(periods + 1)?..];
        let times = &self.history.times;
        let end = whole.last()?.round;
        let mut spell = Spell {
            rounds: end..end,
            seconds: 0.0,
            offsets: 0.0,
            is_single: true,
            is_working: self.is_working(whole),
        };
        // The periods that are not yet part of it. They are added when they are enough to compare speeds.
        let mut offsets = 0.0;
        let mut shorter = spell.clone();
        for (index, pair) in whole.windows(2).enumerate().rev() {
            offsets += pair[1].offsets?;
            let seconds = times[spell.rounds.start] - times[pair[0].round];
            if index > 0 && (seconds < CHANGE_S || offsets < NEW_SPEED_OFFSETS) {
                continue;
            }
            let ratio = (offsets * spell.seconds) / (spell.offsets * seconds);
            if spell.offsets > 0.0 && ratio.max(1.0 / ratio) >= NEW_SPEED_FACTOR {
                // The speed may have changed within the periods that were added last.
                if shorter.offsets > 0.0 {
                    spell = shorter;
                }
                break;
            }
            shorter = spell.clone();
            spell.rounds.start = pair[0].round;
            spell.is_single = index + 2 == whole.len();
            spell.seconds += seconds;
            spell.offsets += std::mem::take(&mut offsets);
            if spell.seconds >= WINDOW_S && spell.offsets >= WINDOW_OFFSETS && !spell.is_single {
                break;
            }
        }
        (spell.seconds >= LAG_MIN_S).then_some(spell)
    }

    /// Returns the partition with more than `usual_offsets` uncommitted that has stood longest, if the member
    /// passes it over. A member that still works on records as old only takes its partitions in turn.
    pub(crate) fn passed_over(&self, since: usize, usual_offsets: f64) -> Option<PassedOver> {
        let times = &self.history.times;
        let last = self.history.last_round();
        let standing = self.all.iter().filter_map(|track| {
            track
                .uncommitted(last)
                .filter(|left| (left.end - left.start) as f64 > usual_offsets)?;
            Some((track.stands_since(since, last)?, track.at))
        });
        let (from, at) = standing.min()?;
        let mut newest = from;
        for track in self
            .all
            .iter()
            .filter(|track| track.commits.at(from) != track.commits.at(last))
        {
            let committed = track.uncommitted(last)?.start;
            let ends = &track.log.ends;
            if ends.first_round_above(committed + 1) <= from {
                return None;
            }
            newest = newest.max(ends.first_round_above(committed.saturating_sub(1)).min(last));
        }
        (newest > from).then(|| PassedOver {
            at: at.clone(),
            seconds: times[last] - times[from],
            overtaken_s: times[newest] - times[from],
        })
    }

    /// Measures the member, which has had these partitions since a round.
    pub(crate) fn pace(&self, since: usize) -> Pace {
        let times = &self.history.times;
        let commits = self.commits(since);
        let latest = commits.last();
        let sizes = commits.iter().map(|commit| commit.offsets.unwrap_or(0.0));
        let pairs = || commits.windows(2).rev();
        let intervals = pairs().map(|pair| times[pair[1].round] - times[pair[0].round]);
        let equal = pairs().find(|pair| pair[0].offsets == pair[1].offsets);
        let oldest = self.age(self.history.last_round());
        let uncommitted_s = self.history.seconds() - times[latest.map_or(since, |commit| commit.round)];
        Pace {
            most_offsets: sizes.reduce(f64::max),
            batch_offsets: equal.and_then(|pair| pair[1].offsets).unwrap_or(0.0),
            interval_s: intervals.take(2).reduce(f64::max),
            lag: latest.and_then(|commit| commit.lag),
            oldest,
            silent_s: match oldest {
                Some(age) if age.older == 0.0 => age.seconds.min(uncommitted_s),
                Some(_) => uncommitted_s,
                None => 0.0,
            },
            spell: self.spell(&commits),
        }
    }
}
