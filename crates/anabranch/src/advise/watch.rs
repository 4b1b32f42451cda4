//! Records the committed offsets of groups, and the end offsets of their partitions, in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anabranch_wire::ErrorCode;
use indicatif::ProgressBar;

use crate::client::{Admin, GroupDescription, OffsetSpec, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::group::no_group;
use crate::output::plural;

const ROUNDS_MAX: u32 = 80;
const PERIOD_MIN: Duration = Duration::from_millis(250);

/// The offset of one partition in each round in which it had one.
#[derive(Debug, Default)]
pub(super) struct Series(Vec<i64>);

impl Series {
    pub(super) fn record(&mut self, round: usize, offset: i64) {
        self.0.resize(round, -1);
        self.0.push(offset);
    }

    pub(super) fn at(&self, round: usize) -> Option<u64> {
        u64::try_from(*self.0.get(round)?).ok()
    }
}

/// The offsets of one log.
#[derive(Debug, Default)]
pub(super) struct LogHistory {
    pub(super) start: u64,
    pub(super) ends: Series,
    /// Why it was not watched to the end.
    pub(super) error: Option<String>,
}

/// The offsets of one group.
#[derive(Debug, Default)]
pub(super) struct GroupHistory {
    /// As of the last round.
    pub(super) description: GroupDescription,
    /// The ids of members whose assignment differs from that before the first round.
    pub(super) reassigned: BTreeSet<String>,
    pub(super) commits: BTreeMap<TopicPartition, Series>,
}

/// Everything that was watched.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The time of each round, in seconds since the first.
    pub(super) times: Vec<f64>,
    pub(super) logs: BTreeMap<TopicPartition, LogHistory>,
    pub(super) groups: Vec<GroupHistory>,
}

/// Describes the named groups, or all if none is named.
pub(super) fn describe(
    admin: &Admin,
    named: &[String],
    failures: &mut Vec<Failure>,
) -> Outcome<Vec<GroupDescription>> {
    let mut ids = BTreeSet::from_iter(named.iter().cloned());
    if named.is_empty() {
        let (listed, errors) = admin.list_groups()?;
        ids.extend(listed.into_iter().map(|one| one.group));
        failures.extend(
            errors
                .iter()
                .map(|error| error.failure("list the groups of a broker")),
        );
    }
    let mut groups = Vec::new();
    for (id, described) in admin.describe_many(&Vec::from_iter(ids))? {
        match described {
            Ok(group) if group.state != "Dead" => groups.push(group),
            Err(error) if !error.is(ErrorCode::GroupIdNotFound) => {
                failures.push(error.failure(&format!("describe group \"{id}\"")));
            }
            // It was deleted after the listing.
            _ if named.is_empty() => {}
            _ => failures.push(no_group(&id)),
        }
    }
    Ok(groups)
}

/// Watches groups for `time`. A group whose offsets cannot be read is left out, and added to `failures`.
pub(super) fn watch(
    admin: &Admin,
    groups: Vec<GroupDescription>,
    time: Duration,
    progress: &ProgressBar,
    failures: &mut Vec<Failure>,
) -> Outcome<History> {
    let groups = groups.into_iter().map(|description| GroupHistory {
        description,
        ..GroupHistory::default()
    });
    let mut history = History {
        groups: groups.collect(),
        ..History::default()
    };
    let began = Instant::now();
    while !history.groups.is_empty() {
        let at = began.elapsed();
        progress.set_message(format!(
            "watching {}: {} of {} s",
            plural(history.groups.len() as u64, "group"),
            at.as_secs(),
            time.as_secs()
        ));
        if at >= time {
            history.read_assignments(admin, failures)?;
        }
        let round = history.times.len();
        history.times.push(began.elapsed().as_secs_f64());
        history.read_commits(admin, round, failures)?;
        history.read_logs(admin, OffsetSpec::Latest, |log, offset| {
            log.ends.record(round, offset);
        })?;
        if at >= time {
            break;
        }
        // The cluster works on these requests for at most half of the time.
        let period = (time / ROUNDS_MAX)
            .max(PERIOD_MIN)
            .max(2 * (began.elapsed() - at));
        std::thread::sleep((at + period).min(time).saturating_sub(began.elapsed()));
    }
    history.read_logs(admin, OffsetSpec::Earliest, |log, offset| {
        log.start = offset.max(0) as u64;
    })?;
    Ok(history)
}

impl History {
    pub(super) fn seconds(&self) -> f64 {
        self.times.last().copied().unwrap_or(0.0)
    }

    fn ids(&self) -> Vec<String> {
        self.groups
            .iter()
            .map(|group| group.description.group.clone())
            .collect()
    }

    fn read_commits(&mut self, admin: &Admin, round: usize, failures: &mut Vec<Failure>) -> Outcome {
        let committed = admin.committed_many(&self.ids())?;
        for (mut group, (id, offsets)) in std::mem::take(&mut self.groups).into_iter().zip(committed) {
            let offsets = match offsets {
                Ok(offsets) => offsets,
                Err(error) => {
                    failures.push(error.failure(&format!("read the offsets of group \"{id}\"")));
                    continue;
                }
            };
            for one in offsets {
                group.commits.entry(one.at).or_default().record(round, one.offset);
            }
            let assigned = group
                .description
                .members
                .iter()
                .flat_map(|member| &member.assignment);
            for at in assigned.chain(group.commits.keys()) {
                if !self.logs.contains_key(at) {
                    self.logs.insert(at.clone(), LogHistory::default());
                }
            }
            self.groups.push(group);
        }
        Ok(())
    }

    fn read_logs(
        &mut self,
        admin: &Admin,
        spec: OffsetSpec,
        store: impl Fn(&mut LogHistory, i64),
    ) -> Outcome {
        // A partition without a leader would hold up every round until the timeout.
        let healthy = self.logs.iter().filter(|(_, log)| log.error.is_none());
        for one in admin.list_offsets(&Vec::from_iter(healthy.map(|(at, _)| (at.clone(), spec))))? {
            let log = self.logs.entry(one.at).or_default();
            log.error = one.error.map(|error| error.sentence());
            store(log, one.offset);
        }
        Ok(())
    }

    fn read_assignments(&mut self, admin: &Admin, failures: &mut Vec<Failure>) -> Outcome {
        let described = admin.describe_many(&self.ids())?;
        for (group, (id, now)) in self.groups.iter_mut().zip(described) {
            match now {
                // In the midst of a rebalance Kafka shows no assignments, and the earlier ones say more.
                Ok(now) if now.state.ends_with("Rebalance") => {}
                Ok(now) => {
                    let before = group.description.members.iter();
                    let before =
                        BTreeSet::from_iter(before.map(|member| BTreeSet::from_iter(&member.assignment)));
                    let changed = now
                        .members
                        .iter()
                        .filter(|member| !before.contains(&BTreeSet::from_iter(&member.assignment)));
                    group.reassigned = changed.map(|member| member.consumer_id.clone()).collect();
                    group.description = now;
                }
                Err(error) => failures.push(error.failure(&format!("describe group \"{id}\" again"))),
            }
        }
        Ok(())
    }
}
