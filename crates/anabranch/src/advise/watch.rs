//! Reads the members and committed offsets of groups, and the end offsets of their partitions, in rounds.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anabranch_advice::{GroupHistory, GroupLoad, History, LogHistory, Member, Partition, Schedule};
use anabranch_wire::ErrorCode;
use indicatif::ProgressBar;

use super::obstacles::is_candidate;
use crate::client::{Admin, GroupDescription, OffsetSpec, SHARE, TopicPartition};
use crate::evidence::{Scope, topics_of};
use crate::failure::{Failure, Outcome};
use crate::group::no_group;
use crate::output::plural;

/// One group.
#[derive(Debug, Default)]
pub(super) struct WatchedGroup {
    /// As it was last seen outside a rebalance.
    pub(super) description: GroupDescription,
    pub(super) history: GroupHistory,
    /// The unfinished records of a share group, which commits no offsets.
    pub(super) share_lag: u64,
}

/// Everything that was watched.
#[derive(Debug, Default)]
pub(super) struct Watched {
    pub(super) history: History,
    pub(super) groups: Vec<WatchedGroup>,
    pub(super) slice_commits: super::slice_commits::SliceCommits,
}

pub(super) fn partition(at: TopicPartition) -> Partition {
    Partition {
        topic: at.topic,
        index: at.partition,
    }
}

pub(super) fn topic_partition(at: &Partition) -> TopicPartition {
    TopicPartition {
        topic: at.topic.clone(),
        partition: at.index,
    }
}

impl WatchedGroup {
    pub(super) fn topics(&self) -> BTreeSet<String> {
        topics_of(&self.description, self.history.commits.keys().map(|at| &at.topic))
    }

    /// Returns whether its records are searched for signs: if it was named, or lags and could be split.
    pub(super) fn needs_evidence(&self, load: &GroupLoad, is_named: bool) -> bool {
        is_named || (is_candidate(&self.description) && !load.backlogs().is_empty())
    }

    pub(super) fn describe(&mut self, round: usize, description: GroupDescription) {
        let members = description.members.iter().map(|member| Member {
            partitions: member.assignment.iter().cloned().map(partition).collect(),
            subscription: member.subscription.clone(),
        });
        self.history.record_members(round, members.collect());
        self.history.set_assignor(&description.assignor);
        self.description = description;
    }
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
    let mut missing = BTreeSet::new();
    for (id, described) in admin.describe_many(&Vec::from_iter(ids))? {
        match described {
            Ok(group) if group.state != "Dead" => groups.push(group),
            Err(error) if !error.is(ErrorCode::GroupIdNotFound) => {
                failures.push(error.failure(&format!("describe group \"{id}\"")));
            }
            _ => drop(missing.insert(id)),
        }
    }
    if named.is_empty() {
        // Those that are missing were deleted after the listing.
        groups.extend(admin.streams_groups()?);
    } else if !missing.is_empty() {
        let streams = admin.streams_groups()?.into_iter();
        groups.extend(streams.filter(|one| missing.remove(&one.group)));
        failures.extend(missing.iter().map(|id| no_group(id)));
    }
    Ok(groups)
}

/// Watches groups. A group whose offsets cannot be read is left out, and added to `failures`.
pub(super) fn watch(
    admin: &Admin,
    groups: Vec<GroupDescription>,
    schedule: Schedule,
    given_rate: Option<f64>,
    progress: &ProgressBar,
    failures: &mut Vec<Failure>,
) -> Outcome<Watched> {
    let mut watched = Watched::default();
    for description in groups {
        let mut group = WatchedGroup::default();
        group.describe(0, description);
        watched.groups.push(group);
    }
    let began = Instant::now();
    while !watched.groups.is_empty() {
        let at = began.elapsed();
        progress.set_message(progress_text(watched.groups.len(), at, schedule));
        watched.read_round(admin, at, schedule, failures)?;
        let candidates = watched.groups.iter().filter(|one| is_candidate(&one.description));
        let histories = candidates.map(|one| &one.history);
        let Some(next_s) = schedule.next_round_s(&watched.history, histories, given_rate) else {
            break;
        };
        // The cluster works on these requests for at most half of the time.
        let rested = at + 2 * began.elapsed().saturating_sub(at);
        let next = Duration::from_secs_f64(next_s).max(rested);
        let next = next.min(Duration::from_secs_f64(schedule.most_s()));
        std::thread::sleep(next.saturating_sub(began.elapsed()));
    }
    watched.read_starts(admin)?;
    watched.read_share_lags(admin, failures)?;
    Ok(watched)
}

fn progress_text(groups: usize, passed: Duration, schedule: Schedule) -> String {
    let groups = plural(groups as u64, "group");
    let passed_s = passed.as_secs();
    if passed.as_secs_f64() < schedule.least_s() {
        return format!("watching {groups}: {passed_s} of {} s", schedule.least_s());
    }
    format!(
        "watching {groups} until the members have committed often enough: {passed_s} of at most {} s; --watch sets the time",
        schedule.most_s()
    )
}

impl Watched {
    /// Returns the topics and backlogs of the groups that need evidence. `loads` has one for each group.
    pub(super) fn scope(&self, loads: &[GroupLoad], are_named: bool) -> Scope {
        let mut scope = Scope::default();
        for (group, load) in self
            .groups
            .iter()
            .zip(loads)
            .filter(|(group, load)| group.needs_evidence(load, are_named))
        {
            scope.topics.extend(group.topics());
            for backlog in load.readers.iter().flat_map(|reader| &reader.backlogs) {
                let lowest = scope
                    .committed
                    .entry(topic_partition(&backlog.at))
                    .or_insert(u64::MAX);
                *lowest = backlog.offsets.start.min(*lowest);
            }
        }
        scope
    }

    fn ids(&self) -> Vec<String> {
        self.groups
            .iter()
            .map(|group| group.description.group.clone())
            .collect()
    }

    fn read_round(
        &mut self,
        admin: &Admin,
        at: Duration,
        schedule: Schedule,
        failures: &mut Vec<Failure>,
    ) -> Outcome {
        let round = self.history.times.len();
        self.history.times.push(at.as_secs_f64());
        self.read_commits(admin, round, failures)?;
        self.read_logs(admin, OffsetSpec::Latest, |log, offset| {
            log.ends.record(round, offset);
        })?;
        if round == 0 {
            self.read_starts(admin)?;
        }
        if schedule.reads_members(&self.history) {
            self.read_members(admin, round, failures)?;
        }
        Ok(())
    }

    fn read_commits(&mut self, admin: &Admin, round: usize, failures: &mut Vec<Failure>) -> Outcome {
        let with_offsets = self.groups.iter().filter(|one| one.description.kind != SHARE);
        let ids = Vec::from_iter(with_offsets.map(|one| one.description.group.clone()));
        let mut committed = admin.committed_many(&ids)?.into_iter();
        self.groups.retain_mut(|group| {
            if group.description.kind == SHARE {
                return true;
            }
            match committed.next() {
                Some((_, Ok(offsets))) => {
                    for one in offsets {
                        self.slice_commits.note(&group.description.group, &one);
                        let commits = group.history.commits.entry(partition(one.at));
                        commits.or_default().record(round, one.offset);
                    }
                }
                Some((id, Err(error))) => {
                    failures.push(error.failure(&format!("read the offsets of group \"{id}\"")));
                    return false;
                }
                None => {}
            }
            for at in group.history.partitions() {
                if !self.history.logs.contains_key(at) {
                    self.history.logs.insert(at.clone(), LogHistory::default());
                }
            }
            true
        });
        Ok(())
    }

    fn read_starts(&mut self, admin: &Admin) -> Outcome {
        self.read_logs(admin, OffsetSpec::Earliest, |log, offset| {
            log.start = offset.max(0) as u64;
        })
    }

    fn read_logs(
        &mut self,
        admin: &Admin,
        spec: OffsetSpec,
        store: impl Fn(&mut LogHistory, i64),
    ) -> Outcome {
        let logs = &mut self.history.logs;
        // A partition without a leader would hold up every round until the timeout.
        let healthy = logs.iter().filter(|(_, log)| log.error.is_none());
        let wanted = Vec::from_iter(healthy.map(|(at, _)| (topic_partition(at), spec)));
        for one in admin.list_offsets(&wanted)? {
            let log = logs.entry(partition(one.at)).or_default();
            log.error = one.error.map(|error| error.sentence());
            store(log, one.offset);
        }
        Ok(())
    }

    /// Describes the groups again. One for which that fails is left out, and added to `failures`.
    fn read_members(&mut self, admin: &Admin, round: usize, failures: &mut Vec<Failure>) -> Outcome {
        let mut described = admin.describe_many(&self.ids())?.into_iter();
        self.groups.retain_mut(|group| {
            match described.next() {
                // In the midst of a rebalance Kafka shows no assignments, and the earlier ones say more.
                Some((_, Ok(now))) if !now.state.ends_with("Rebalance") && now.state != "Dead" => {
                    group.describe(round, now);
                }
                Some((id, Err(error))) if !error.is(ErrorCode::GroupIdNotFound) => {
                    failures.push(error.failure(&format!("describe group \"{id}\" again")));
                    return false;
                }
                _ => {}
            }
            true
        });
        Ok(())
    }

    fn read_share_lags(&mut self, admin: &Admin, failures: &mut Vec<Failure>) -> Outcome {
        for group in self.groups.iter_mut().filter(|one| one.description.kind == SHARE) {
            let id = &group.description.group;
            match admin.share_offsets(id)? {
                Ok(offsets) => {
                    let lags = offsets.iter().filter_map(|one| u64::try_from(one.lag?).ok());
                    group.share_lag = lags.fold(0, u64::saturating_add);
                }
                Err(error) => failures.push(error.failure(&format!("read the offsets of group \"{id}\""))),
            }
        }
        Ok(())
    }
}
