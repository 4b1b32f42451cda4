//! What Kafka has shown over time: end offsets, committed offsets and assignments, in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
}

impl fmt::Display for Partition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.topic, self.index)
    }
}

/// The offset of one partition in each round in which it had one.
#[derive(Debug, Default)]
pub struct Series(Vec<i64>);

impl Series {
    /// Sets the offset of the latest round. A negative one means that there is none.
    pub fn record(&mut self, round: usize, offset: i64) {
        self.0.resize(round, -1);
        self.0.push(offset);
    }

    pub(crate) fn at(&self, round: usize) -> Option<u64> {
        u64::try_from(*self.0.get(round)?).ok()
    }

    /// Returns the first round with an offset.
    pub(crate) fn first_round(&self) -> usize {
        self.0.partition_point(|offset| *offset < 0)
    }

    /// Returns the first round in which a rising series is above `offset`, or the number of its rounds.
    pub(crate) fn first_round_above(&self, offset: u64) -> usize {
        self.0
            .partition_point(|one| u64::try_from(*one).ok() <= Some(offset))
    }
}

/// The offsets of one log.
#[derive(Debug, Default)]
pub struct LogHistory {
    /// Its first offset.
    pub start: u64,
    /// Its end offsets.
    pub ends: Series,
    /// Why it was not watched to the end.
    pub error: Option<String>,
}

/// The rounds, and what all groups have in common.
#[derive(Debug, Default)]
pub struct History {
    /// The time of each round, in seconds since the first.
    pub times: Vec<f64>,
    /// The partitions that a group is assigned or has committed.
    pub logs: BTreeMap<Partition, LogHistory>,
}

impl History {
    /// Returns the time of the latest round.
    pub fn seconds(&self) -> f64 {
        self.times.last().copied().unwrap_or(0.0)
    }

    /// Returns for how many seconds of the watch a log has had an offset; `None` if no round has seen it.
    pub fn seconds_with(&self, at: &Partition, offset: u64) -> Option<f64> {
        let round = self.logs.get(at)?.ends.first_round_above(offset);
        Some(self.seconds() - self.times.get(round)?)
    }

    pub(crate) fn last_round(&self) -> usize {
        self.times.len().saturating_sub(1)
    }
}

/// A member as its coordinator describes it.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Its assignment.
    pub partitions: BTreeSet<Partition>,
    /// The topics that it subscribes to; empty if the coordinator does not say.
    pub subscription: Vec<String>,
}

/// The members and offsets of one group.
#[derive(Debug, Default)]
pub struct GroupHistory {
    /// Its committed offsets.
    pub commits: BTreeMap<Partition, Series>,
    /// Each member, with the round since which it has had its assignment.
    pub(crate) members: Vec<(Member, usize)>,
    has_range_assignor: bool,
}

impl GroupHistory {
    /// Sets the name of the group's assignor. Without one, forecasts assume the best assignment.
    pub fn set_assignor(&mut self, name: &str) {
        self.has_range_assignor = name == "range";
    }

    /// Returns the partition count of each assigned topic; `None` unless the group has the range assignor, and
    /// all members have the same subscription.
    pub(crate) fn ranged_topics(&self) -> Option<BTreeMap<String, u64>> {
        let members = self.members.iter().map(|(member, _)| member);
        let subscriptions = members
            .clone()
            .map(|member| BTreeSet::from_iter(&member.subscription));
        if !self.has_range_assignor || BTreeSet::from_iter(subscriptions).len() != 1 {
            return None;
        }
        let mut counts = BTreeMap::new();
        for at in members.flat_map(|member| &member.partitions) {
            *counts.entry(at.topic.clone()).or_default() += 1;
        }
        Some(counts)
    }

    /// Sets the members as of a round. A member is measured only since its assignment last changed.
    pub fn record_members(&mut self, round: usize, members: Vec<Member>) {
        let before = std::mem::take(&mut self.members).into_iter();
        let before = BTreeMap::from_iter(before.map(|(member, since)| (member.partitions, since)));
        for member in members {
            let since = before.get(&member.partitions).copied().unwrap_or(round);
            self.members.push((member, since));
        }
    }

    /// Returns the partitions that the group is assigned or has committed. Some come twice.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        let assigned = self.members.iter().flat_map(|(member, _)| &member.partitions);
        assigned.chain(self.commits.keys())
    }
}
