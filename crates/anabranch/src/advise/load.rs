//! Works out a group's backlogs and its members' rates from the offsets that were watched.
//!
//! Commits come in steps, so a rate is measured from commit to commit, and only while the member had a backlog.
//! The rate of a member that keeps up is that of the producers, and says nothing about its speed.

use std::collections::BTreeSet;
use std::ops::Range;

use anabranch_core::elastic::ElasticSettings;
use anabranch_core::limits::{COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, SPLIT_FIRST_WORK_MS};

use super::watch::{GroupHistory, History, LogHistory, Series};
use crate::client::{GroupMember, TopicPartition};
use crate::output::plural;

/// The uncommitted records of a group in one partition.
#[derive(Debug)]
pub(super) struct Backlog {
    pub(super) at: TopicPartition,
    pub(super) offsets: Range<u64>,
    pub(super) arrivals_per_s: f64,
}

impl Backlog {
    pub(super) fn lag(&self) -> u64 {
        self.offsets.end.saturating_sub(self.offsets.start)
    }
}

/// A member with its partitions. Where no member has any, each partition counts as read by a member of its own.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) backlogs: Vec<Backlog>,
    /// Records a second while it had a backlog; `None` if that was not seen between two commits.
    pub(super) rate: Option<f64>,
    /// Whether its lag is more than the time between its commits explains, and enough for the planner to act.
    pub(super) is_behind: bool,
    /// Whether it subscribes to a topic in which a member is behind.
    pub(super) can_help: bool,
    /// The records that it has probably processed since its last commit.
    pub(super) unseen: f64,
    /// The records that it committed in a second, over the whole time.
    pub(super) committed_per_s: f64,
}

impl Reader {
    pub(super) fn lag(&self) -> u64 {
        self.backlogs
            .iter()
            .map(Backlog::lag)
            .fold(0, u64::saturating_add)
    }

    pub(super) fn arrivals_per_s(&self) -> f64 {
        self.backlogs
            .iter()
            .fold(0.0, |sum, one| sum + one.arrivals_per_s)
    }
}

/// The work of one group.
#[derive(Debug, Default)]
pub(super) struct GroupLoad {
    pub(super) readers: Vec<Reader>,
    /// Whether the readers are the group's members.
    pub(super) is_assigned: bool,
    /// Records that one member processes in a second: the mean of those that are behind.
    pub(super) rate: Option<f64>,
    /// Sentences on partitions whose lag is not known.
    pub(super) gaps: Vec<String>,
    pub(super) has_rebalanced: bool,
}

/// The offsets of one partition over time.
struct Track<'a> {
    at: &'a TopicPartition,
    log: &'a LogHistory,
    commits: &'a Series,
}

impl Track<'_> {
    fn uncommitted(&self, round: usize) -> Option<Range<u64>> {
        let end = self.log.ends.at(round)?;
        Some(self.commits.at(round)?.max(self.log.start).min(end)..end)
    }

    /// Returns the records committed since the round before. `None` for a first commit, and for a reset.
    fn progress(&self, round: usize) -> Option<u64> {
        match (self.commits.at(round - 1), self.commits.at(round)) {
            (before, now) if before == now => Some(0),
            (before, now) => now?.checked_sub(before.filter(|offset| *offset >= self.log.start)?),
        }
    }

    /// Returns whether records of the first round are still uncommitted.
    fn has_waited(&self, round: usize) -> bool {
        self.uncommitted(round)
            .is_some_and(|offsets| Some(offsets.start + 1) < self.log.ends.at(0))
    }

    fn backlog(&self, times: &[f64]) -> Option<Backlog> {
        let offsets = self.uncommitted(times.len() - 1)?;
        let (since, first) = times
            .iter()
            .enumerate()
            .find_map(|(round, time)| Some((time, self.log.ends.at(round)?)))?;
        Some(Backlog {
            at: self.at.clone(),
            arrivals_per_s: offsets.end.saturating_sub(first) as f64 / (times.last()? - since).max(1.0),
            offsets,
        })
    }
}

/// Measures one member. `is_behind` does not yet consider the planner's thresholds.
fn measure(tracks: &[Track<'_>], history: &History) -> Reader {
    let times = &history.times;
    let backlogs = Vec::from_iter(tracks.iter().filter_map(|track| track.backlog(times)));
    let arrivals_per_s: f64 = backlogs.iter().map(|one| one.arrivals_per_s).sum();
    let has_backlog = |round: usize, interval_s: f64| {
        // A transaction's marker stays uncommitted at the end of a partition.
        let lags = tracks.iter().filter_map(|track| track.uncommitted(round));
        let lag: f64 = lags
            .map(|range| (range.end - range.start).saturating_sub(1) as f64)
            .sum();
        lag > arrivals_per_s * (interval_s + HANDED_OUT_AHEAD_MS as f64 / 1e3)
    };
    let (mut last_commit, mut interval_s) = (None, COMMIT_INTERVAL_ASSUMED_MS as f64 / 1e3);
    let (mut committed, mut busy_records, mut busy_s) = (0.0, 0.0, 0.0);
    for round in 1..times.len() {
        let records: Option<f64> = tracks
            .iter()
            .map(|track| Some(track.progress(round)? as f64))
            .sum();
        if records == Some(0.0) {
            continue;
        }
        committed += records.unwrap_or(0.0);
        if let (Some(before), Some(records)) = (last_commit.replace(round), records) {
            interval_s = times[round] - times[before];
            if has_backlog(before, interval_s) && has_backlog(round, interval_s) {
                busy_records += records;
                busy_s += interval_s;
            }
        }
    }
    let rate = (busy_s > 0.0).then(|| busy_records / busy_s);
    let silent_s = history.seconds() - times[last_commit.unwrap_or(0)];
    // A member that has missed two commits does not work at its former rate.
    let has_stopped = silent_s > 2.0 * interval_s.max(COMMIT_INTERVAL_ASSUMED_MS as f64 / 1e3);
    let rate = rate.filter(|_| !has_stopped);
    Reader {
        backlogs,
        rate,
        is_behind: has_backlog(
            times.len() - 1,
            interval_s + if has_stopped { 0.0 } else { silent_s },
        ),
        can_help: true,
        unseen: rate.unwrap_or(0.0) * silent_s.min(interval_s),
        committed_per_s: committed / history.seconds().max(1.0),
    }
}

impl GroupLoad {
    /// Measures a group. `given_rate` replaces the rate of each member.
    pub(super) fn of(
        history: &History,
        group: &GroupHistory,
        given_rate: Option<f64>,
        settings: &ElasticSettings,
    ) -> Self {
        let members = &group.description.members;
        let is_assigned = members.iter().any(|member| !member.assignment.is_empty());
        let holdings: Vec<Vec<&TopicPartition>> = if is_assigned {
            // Several members hold a partition that is split already.
            let mut seen = BTreeSet::new();
            members
                .iter()
                .map(|member| member.assignment.iter().filter(|at| seen.insert(*at)).collect())
                .collect()
        } else {
            group.commits.keys().map(|at| vec![at]).collect()
        };
        let mut load = Self {
            is_assigned,
            gaps: gaps(history, group, &holdings.concat()),
            has_rebalanced: !group.reassigned.is_empty(),
            ..Self::default()
        };
        for (index, held) in holdings.into_iter().enumerate() {
            let track = |at| {
                Some(Track {
                    at,
                    log: history.logs.get(at)?,
                    commits: group.commits.get(at)?,
                })
            };
            let tracks = Vec::from_iter(held.into_iter().filter_map(track));
            let mut reader = measure(&tracks, history);
            let is_one_member = is_assigned && !group.reassigned.contains(&members[index].consumer_id);
            reader.rate = given_rate.or(reader.rate.filter(|_| is_one_member));
            let remaining = reader.lag() as f64 - reader.unseen;
            let takes_long = |rate| remaining / rate >= SPLIT_FIRST_WORK_MS as f64 / 1e3;
            reader.is_behind &= remaining >= settings.split_min_remaining as f64
                || reader.rate.map_or_else(
                    || {
                        tracks
                            .iter()
                            .any(|track| track.has_waited(history.times.len() - 1))
                    },
                    takes_long,
                );
            load.readers.push(reader);
        }
        let rates = Vec::from_iter(load.behind().filter_map(|reader| reader.rate));
        load.rate = (!rates.is_empty()).then(|| rates.iter().sum::<f64>() / rates.len() as f64);
        if is_assigned {
            load.find_helpers(members);
        }
        load
    }

    fn find_helpers(&mut self, members: &[GroupMember]) {
        let topics = BTreeSet::from_iter(self.backlogs().iter().map(|one| one.at.topic.clone()));
        for (reader, GroupMember { subscription, .. }) in self.readers.iter_mut().zip(members) {
            reader.can_help = reader.is_behind
                || subscription.is_empty()
                || subscription.iter().any(|name| topics.contains(name));
        }
    }

    pub(super) fn behind(&self) -> impl Iterator<Item = &Reader> {
        self.readers.iter().filter(|reader| reader.is_behind)
    }

    /// Returns the backlogs of the members that are behind, the largest first.
    pub(super) fn backlogs(&self) -> Vec<&Backlog> {
        let mut all = Vec::from_iter(
            self.behind()
                .flat_map(|reader| &reader.backlogs)
                .filter(|one| one.lag() > 0),
        );
        all.sort_by_key(|one| std::cmp::Reverse(one.lag()));
        all
    }
}

fn gaps(history: &History, group: &GroupHistory, partitions: &[&TopicPartition]) -> Vec<String> {
    let last = history.times.len() - 1;
    let mut reasons = Vec::from_iter(partitions.iter().filter_map(|at| {
        let log = history.logs.get(at)?;
        let committed = group.commits.get(at).and_then(|commits| commits.at(last));
        let is_unread = committed.is_none() && log.ends.at(last) > Some(log.start);
        Some((
            log.error
                .as_deref()
                .or(is_unread.then_some("the group has committed no offset there"))?,
            at,
        ))
    }));
    reasons.sort();
    let sentences = reasons.chunk_by(|a, b| a.0 == b.0).map(|same| {
        let (reason, at) = same[0];
        let others = match same.len() as u64 - 1 {
            0 => String::new(),
            count => format!(" and {}", plural(count, "more partition")),
        };
        format!(
            "the lag of {}-{}{others} is not counted: {reason}",
            at.topic, at.partition
        )
    });
    sentences.collect()
}
