//! The lag of each group in the last hour. A sample is stored only if it differs from the one before, and by topic, so
//! that a response can leave out hidden topics.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::components::Components;
use super::drain;
use crate::admin::model::LagSample;

/// Samples in an hour.
const SAMPLES_MAX: usize = (3_600_000 / super::INTERVAL_MS) as usize;

/// Pairs of a group and a topic that have had lag in that time. Each takes up to 40 KiB.
const SERIES_MAX: usize = 2_000;

/// Samples of one group whose joins and leaves are kept.
const CHANGES_MAX: usize = 64;

/// A group in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TopicLag {
    pub(super) records: u64,
    /// The timestamp of the oldest uncommitted batch, if it is known.
    pub(super) oldest_ms: Option<std::num::NonZeroI64>,
    /// Slice holders beyond one for each partition.
    pub(super) further_holders: u32,
}

/// A group at one time.
#[derive(Debug, Default)]
pub(super) struct GroupSample {
    /// Hashes of the member ids.
    pub(super) members: BTreeSet<u64>,
    pub(super) topics: BTreeMap<String, TopicLag>,
    /// By topic.
    pub(super) components: BTreeMap<String, Components>,
}

#[derive(Debug)]
struct MemberChange {
    round: u64,
    joined: u32,
    left: u32,
}

#[derive(Debug, Default)]
struct GroupHistory {
    /// The round from which its samples are complete.
    first_round: u64,
    members: BTreeSet<u64>,
    changes: VecDeque<MemberChange>,
    /// Each value holds from its round on. Before the first there was no lag.
    series: BTreeMap<String, VecDeque<(u64, TopicLag)>>,
    /// By round and topic: the components of those series, for as long as a drain time needs them.
    components: BTreeMap<u64, BTreeMap<String, Components>>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// How many rounds there have been.
    pub(super) rounds: u64,
    /// The wall clock of the latest ones.
    times_ms: VecDeque<i64>,
    groups: BTreeMap<String, GroupHistory>,
}

impl History {
    /// Adds a round, and forgets the groups that it does not have.
    pub(super) fn add(&mut self, time_ms: i64, groups: BTreeMap<String, GroupSample>) {
        let round = self.rounds;
        self.rounds += 1;
        if self.times_ms.len() == SAMPLES_MAX {
            self.times_ms.pop_front();
        }
        self.times_ms.push_back(time_ms);
        let oldest = self.oldest_round();
        self.groups.retain(|id, _| groups.contains_key(id));
        let mut room = SERIES_MAX
            - self
                .groups
                .values()
                .map(|group| group.series.len())
                .sum::<usize>();
        for (id, sample) in groups {
            let group = self.groups.entry(id).or_insert_with(|| GroupHistory {
                first_round: round,
                ..GroupHistory::default()
            });
            group.note_members(round, sample.members);
            for (topic, lag) in &sample.topics {
                if *lag == TopicLag::default() || group.series.contains_key(topic) {
                    continue;
                }
                if room == 0 {
                    group.first_round = round + 1;
                    break;
                }
                room -= 1;
                group.series.insert(topic.clone(), VecDeque::new());
            }
            group.series.retain(|topic, series| {
                let lag = sample.topics.get(topic).copied().unwrap_or_default();
                if series.back().is_none_or(|(_, last)| *last != lag) {
                    series.push_back((round, lag));
                }
                while series.get(1).is_some_and(|(from, _)| *from <= oldest) {
                    series.pop_front();
                }
                series.len() > 1 || lag != TopicLag::default()
            });
            group.note_components(round, sample.components);
        }
    }

    fn oldest_round(&self) -> u64 {
        self.rounds - self.times_ms.len() as u64
    }

    /// Returns the samples of a group, summed over the topics that are `shown`.
    pub(super) fn of(&self, group: &str, shown: impl Fn(&str) -> bool) -> Vec<LagSample> {
        self.latest(group, SAMPLES_MAX, shown)
    }

    /// Returns the samples that a drain time is made from, summed over the topics that are `shown`.
    pub(super) fn recent(&self, group: &str, shown: impl Fn(&str) -> bool) -> Vec<drain::Sample> {
        let lags = self.latest(group, drain::SAMPLES_MAX, &shown);
        let rounds = self.rounds - lags.len() as u64..;
        let history = self.groups.get(group);
        Vec::from_iter(rounds.zip(lags).map(|(round, lag)| {
            let topics = history.and_then(|history| history.components.get(&round));
            let of_shown = topics.into_iter().flatten().filter(|(topic, _)| shown(topic));
            let mut components = Components::new();
            for (component, own) in of_shown.flat_map(|(_, components)| components) {
                components.entry(*component).or_default().add(*own);
            }
            drain::Sample { lag, components }
        }))
    }

    /// Returns the last `count` samples of [`Self::of`].
    fn latest(&self, group: &str, count: usize, shown: impl Fn(&str) -> bool) -> Vec<LagSample> {
        let Some(group) = self.groups.get(group) else {
            return Vec::new();
        };
        let series = Vec::from_iter(group.series.iter().filter(|(topic, _)| shown(topic)));
        // The splits of a new group are new too; those from before the history are not.
        let mut holders_before = (group.first_round > self.oldest_round()).then_some(0);
        let rounds = (self.oldest_round()..).zip(self.times_ms.iter().copied());
        let samples = rounds
            .skip(self.times_ms.len().saturating_sub(count))
            .filter(|(round, _)| *round >= group.first_round)
            .map(|(round, time_ms)| {
                let mut sample = LagSample {
                    time_ms,
                    lag_ms: Some(0),
                    ..LagSample::default()
                };
                let mut holders = 0;
                for (_, series) in &series {
                    let at = series.partition_point(|(from, _)| *from <= round).checked_sub(1);
                    let lag = at.map(|at| series[at].1).unwrap_or_default();
                    holders += i64::from(lag.further_holders);
                    if lag.records > 0 {
                        let age_ms = lag
                            .oldest_ms
                            .map(|oldest| time_ms.saturating_sub(oldest.get()).max(0).unsigned_abs());
                        sample.lag = sample.lag.saturating_add(lag.records);
                        sample.lag_ms = sample.lag_ms.zip(age_ms).map(|(one, other)| one.max(other));
                    }
                }
                sample.splits = holders - holders_before.replace(holders).unwrap_or(holders);
                if let Some(change) = group.changes.iter().find(|change| change.round == round) {
                    (sample.joined, sample.left) = (change.joined, change.left);
                }
                sample
            });
        samples.collect()
    }
}

impl GroupHistory {
    fn note_components(&mut self, round: u64, mut topics: BTreeMap<String, Components>) {
        self.components
            .retain(|noted, _| round - noted < drain::SAMPLES_MAX as u64);
        topics.retain(|topic, _| self.series.contains_key(topic));
        if !topics.is_empty() {
            self.components.insert(round, topics);
        }
    }

    fn note_members(&mut self, round: u64, members: BTreeSet<u64>) {
        // The members of the first round have outlived a restart or a takeover.
        if round > 0 && members != self.members {
            if self.changes.len() == CHANGES_MAX {
                self.changes.pop_front();
            }
            self.changes.push_back(MemberChange {
                round,
                joined: members.difference(&self.members).count() as u32,
                left: self.members.difference(&members).count() as u32,
            });
        }
        self.members = members;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(members: &[u64], topics: &[(&str, u64, i64)]) -> GroupSample {
        let lag = |&(topic, records, oldest_ms): &(&str, u64, i64)| {
            let (oldest_ms, further_holders) = (oldest_ms.try_into().ok(), members.len() as u32 - 1);
            (
                topic.to_owned(),
                TopicLag {
                    records,
                    oldest_ms,
                    further_holders,
                },
            )
        };
        GroupSample {
            members: members.iter().copied().collect(),
            topics: topics.iter().map(lag).collect(),
            ..GroupSample::default()
        }
    }

    #[test]
    fn samples_sum_the_shown_topics_and_mark_changes() {
        let mut history = History::default();
        for (time_ms, sample) in [
            (100, sample(&[1], &[])),
            (200, sample(&[1], &[("a", 5, 150), ("b", 7, 110)])),
            (300, sample(&[1], &[("a", 5, 150), ("b", 7, 0)])),
            (400, sample(&[2, 3], &[("a", 1, 900)])),
        ] {
            history.add(time_ms, [("g".to_owned(), sample)].into());
        }
        let lags = |hidden| {
            Vec::from_iter(
                history
                    .of("g", |topic| topic != hidden)
                    .iter()
                    .map(|one| (one.lag, one.lag_ms)),
            )
        };
        assert_eq!(lags(""), [(0, Some(0)), (12, Some(90)), (12, None), (1, Some(0))]);
        assert_eq!(
            lags("b"),
            [(0, Some(0)), (5, Some(50)), (5, Some(150)), (1, Some(0))]
        );
        let marks = history
            .of("g", |_| true)
            .into_iter()
            .map(|one| (one.joined, one.left, one.splits));
        assert_eq!(
            Vec::from_iter(marks),
            [(0, 0, 0), (0, 0, 0), (0, 0, 0), (2, 1, 1)]
        );
    }

    #[test]
    fn memory_is_bounded_and_a_group_without_room_shows_no_false_zero() {
        let mut history = History::default();
        for round in 0..2 * SAMPLES_MAX as u64 {
            let topics = [("busy", round, 1), ("once", u64::from(round == 3), 0)];
            history.add(0, [("g".to_owned(), sample(&[round], &topics))].into());
        }
        let group = &history.groups["g"];
        assert_eq!(
            (
                group.series.len(),
                group.series["busy"].len(),
                group.changes.len()
            ),
            (1, SAMPLES_MAX, CHANGES_MAX)
        );
        assert_eq!(history.of("g", |_| true)[0].lag, SAMPLES_MAX as u64);
        history.add(
            0,
            (0..=SERIES_MAX)
                .map(|n| (format!("{n:05}"), sample(&[1], &[("t", 1, 1)])))
                .collect(),
        );
        let kept = |group: &str| history.of(group, |_| true).len();
        assert_eq!(
            (kept("g"), kept("00000"), kept(&format!("{SERIES_MAX:05}"))),
            (0, 1, 0)
        );
    }
}
