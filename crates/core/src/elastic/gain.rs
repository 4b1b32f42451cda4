//! Estimates what splitting would gain now in a group that is not enabled, or in topics with `elastic.mode=off`.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{is_worth_splitting, number};
use super::{Eligibility, Mode, Reading, Snapshot, TopicView, Workload};
use crate::ids::TopicId;

/// A backlog that is not split because nobody has asked for it, and the members that could help with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gain {
    /// Members with little or no work that subscribe to a topic of the backlog. With 0 the group has one member, and
    /// the times are those with a second one.
    pub idle_members: u32,
    /// Uncommitted records of those topics.
    pub records: u64,
    /// How long the backlog takes. `None` until the rate of one of its owners is measured.
    pub times: Option<DrainTimes>,
    /// Why the group would not be split even if it were enabled, as a sentence without a full stop.
    pub obstacle: Option<String>,
}

/// Milliseconds to process a backlog, not counting records that arrive meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainTimes {
    /// As it is assigned now.
    pub unsplit_ms: u64,
    /// At best: no sooner than its hottest key, if idle members are as fast as the average owner.
    pub split_ms: u64,
}

impl Gain {
    /// Returns the gain as a sentence without a full stop.
    pub fn sentence(&self) -> String {
        let plural = |count: u64| if count == 1 { "" } else { "s" };
        let (idle, records) = (u64::from(self.idle_members), self.records);
        let times = self.times.map_or_else(String::new, |times| {
            format!(
                ": {} instead of {}",
                duration(times.split_ms),
                duration(times.unsplit_ms)
            )
        });
        let obstacle = self.obstacle.as_ref().map_or_else(String::new, |obstacle| {
            format!("; but the group would not be split anyway: {obstacle}")
        });
        let helpers = match idle {
            0 => "a second member could share".to_owned(),
            _ => format!("{idle} idle member{} beside", plural(idle)),
        };
        format!(
            "{helpers} {} record{}{times}{obstacle}",
            number(records),
            plural(records)
        )
    }
}

impl Snapshot {
    /// Returns what splitting would gain. `None` unless a topic that is not split has a backlog that is worth splitting,
    /// and another member has time for it or there is no other.
    pub fn gain(&self) -> Option<Gain> {
        let mut backlog = Backlog::default();
        for (id, topic) in &self.topics {
            if topic.settings.mode == Mode::Off {
                backlog.add(self, *id, topic);
            }
        }
        // A second member would take some of a lone member's partitions on Kafka too.
        let needs_split = !backlog.idle.is_empty() || backlog.largest > backlog.records() / 4 * 3;
        (backlog.room > 0 && backlog.is_large && needs_split).then(|| Gain {
            idle_members: u32::try_from(backlog.idle.len()).unwrap_or(u32::MAX),
            records: backlog.records(),
            times: backlog.times(self),
            obstacle: backlog.obstacle(self),
        })
    }

    /// Returns the partition with the largest backlog where the mode is `off`, unless its records are counted.
    pub(crate) fn uncounted_for_gain(&self) -> Option<(TopicId, i32)> {
        let topics = self
            .topics
            .iter()
            .filter(|(_, topic)| topic.settings.mode == Mode::Off);
        let all = topics.flat_map(|(id, topic)| {
            topic
                .partitions
                .iter()
                .map(|(number, view)| ((*id, *number), view))
        });
        let (tp, largest) = all.max_by_key(|(_, view)| view.remaining())?;
        matches!(&largest.reading, Reading::Plain(unsplit) if unsplit.counts.is_none()).then_some(tp)
    }
}

/// The unsplit partitions that idle members could help with.
#[derive(Default)]
struct Backlog<'a> {
    topics: Vec<(TopicId, &'a TopicView)>,
    /// Remaining records by owner.
    owners: BTreeMap<&'a str, u64>,
    idle: BTreeSet<&'a str>,
    /// How many more members `elastic.slices.max` admits.
    room: u64,
    /// Whether a partition reaches the planner's threshold.
    is_large: bool,
    /// The most records in one partition.
    largest: u64,
    /// The most records in one slot, as far as they were counted.
    hottest: u64,
}

impl<'a> Backlog<'a> {
    fn add(&mut self, snapshot: &'a Snapshot, id: TopicId, topic: &'a TopicView) {
        let is_alone = snapshot.members.len() == 1;
        let idle = snapshot
            .members
            .iter()
            .filter(|(_, member)| !is_alone && member.could_take_work() && member.topics.contains(&id));
        let idle = BTreeSet::from_iter(idle.map(|(member_id, _)| member_id.as_str()));
        if idle.is_empty() && !is_alone {
            return;
        }
        let mut has_records = false;
        for (number, partition) in &topic.partitions {
            if let Reading::Plain(unsplit) = &partition.reading
                && let Some(owner) = &unsplit.holder
                && unsplit.remaining > 0
                && !idle.contains(owner.as_str())
            {
                let load = self.owners.entry(owner).or_default();
                *load = load.saturating_add(unsplit.remaining);
                self.room += unsplit
                    .remaining
                    .min(topic.settings.slices_max.into())
                    .saturating_sub(1);
                self.is_large |= is_worth_splitting(snapshot, &topic.settings, owner, unsplit.remaining);
                let share = snapshot
                    .traffic
                    .get(&(id, *number))
                    .and_then(|traffic| traffic.hottest_permille);
                self.hottest = self
                    .hottest
                    .max(unsplit.remaining.saturating_mul(share.unwrap_or(0)) / 1_000);
                self.largest = self.largest.max(unsplit.remaining);
                has_records = true;
            }
        }
        if has_records {
            self.topics.push((id, topic));
            self.idle.extend(idle);
        }
    }

    fn records(&self) -> u64 {
        self.owners.values().copied().fold(0, u64::saturating_add)
    }

    fn times(&self, snapshot: &Snapshot) -> Option<DrainTimes> {
        let rate_of = |owner: &str| {
            let record_us = snapshot.members.get(owner)?.progress.record_us?;
            Some(1e6 / record_us.max(1) as f64)
        };
        let rates: Vec<f64> = self.owners.keys().filter_map(|owner| rate_of(owner)).collect();
        if rates.is_empty() {
            return None;
        }
        let mean = rates.iter().sum::<f64>() / rates.len() as f64;
        let each = self.owners.iter();
        let unsplit_s = each
            .map(|(owner, records)| *records as f64 / rate_of(owner).unwrap_or(mean))
            .fold(0.0, f64::max);
        let members = self.owners.len() as u64 + self.room.min(self.idle.len().max(1) as u64);
        let workload = Workload {
            backlog: self.records(),
            arrivals_per_s: 0.0,
            member_per_s: mean,
        };
        let split_s = workload.drain_s(members, self.hottest);
        Some(DrainTimes {
            unsplit_ms: (unsplit_s * 1e3) as u64,
            split_ms: (split_s.min(unsplit_s) * 1e3) as u64,
        })
    }

    fn obstacle(&self, snapshot: &Snapshot) -> Option<String> {
        let reason = |(id, topic): &(TopicId, &TopicView)| snapshot.limits.of_topic(*id, topic).reason();
        if self.topics.iter().all(|topic| reason(topic).is_some()) {
            let first = self.topics.first()?;
            return Some(format!("topic {}: {}", first.1.name, reason(first)?));
        }
        for (member_id, member) in &snapshot.members {
            if let Eligibility::No(why) = &member.eligibility {
                return Some(format!("member {member_id}: {why}"));
            }
        }
        snapshot.paused.then(|| "an operator has paused it".to_owned())
    }
}

/// Formats a time in the largest unit of which it has at least two.
fn duration(ms: u64) -> String {
    let rounded = |unit_ms: u64| number((ms.saturating_add(unit_ms / 2) / unit_ms).max(1));
    match ms {
        ..120_000 => format!("{} s", rounded(1_000)),
        120_000..7_200_000 => format!("{} min", rounded(60_000)),
        _ => format!("{} h", rounded(3_600_000)),
    }
}
