//! Shows `advise` what Kafka would have shown during a run: offsets, assignments and record batches.

use std::collections::BTreeMap;
use std::fmt;

use anabranch_advice::{
    Assessment, FETCH_BYTES, Fetched, GroupHistory, GroupLoad, History, Member, Partition, Samples, Schedule,
};
use anabranch_core::ids::Offset;
use anabranch_core::ordering::OrderBy;
use anabranch_wire::batch::BatchBuilder;

use crate::twins::application::Application;
use crate::twins::broker::clocks_at;
use crate::twins::input::Record;
use crate::twins::time::{Micros, micros};
use crate::twins::topics::TOPIC_NAME;

/// The default of `--sample-bytes`.
const SAMPLE_BYTES: u64 = 64 << 20;

/// The values of one partition in the order of their times.
type Timeline<T> = Vec<(Micros, T)>;

/// What the coordinator has accepted during a run, by partition, and when the members have polled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::twins) struct GroupLog {
    commits: BTreeMap<i32, Timeline<Offset>>,
    /// A member counts as the owner until the next one does, as one that was killed.
    owners: BTreeMap<i32, Timeline<usize>>,
    /// By member.
    polls: BTreeMap<usize, Vec<Micros>>,
}

impl GroupLog {
    /// Notes that the offset of `partition` among `offsets` was committed.
    pub(in crate::twins) fn commit(&mut self, now: Micros, partition: i32, offsets: &[(i32, Offset)]) {
        let found = offsets.iter().find(|(one, _)| *one == partition);
        let timeline = self.commits.entry(partition).or_default();
        timeline.extend(found.map(|(_, offset)| (now, *offset)));
    }

    /// Returns the offset that a member has last committed in a partition, as it was sent.
    pub(in crate::twins) fn committed(&self, partition: i32) -> Option<Offset> {
        Some(self.commits.get(&partition)?.last()?.1)
    }

    pub(in crate::twins) fn assign(&mut self, now: Micros, partition: i32, member: usize) {
        self.owners.entry(partition).or_default().push((now, member));
    }

    pub(in crate::twins) fn poll(&mut self, now: Micros, member: usize) {
        self.polls.entry(member).or_default().push(now);
    }

    /// Returns when all members that run at a time have polled again.
    pub(super) fn polled_after(&self, now: Micros) -> Micros {
        let next = |polls: &Vec<Micros>| {
            let before = polls.partition_point(|at| *at < now);
            polls.get(before).copied().filter(|_| before > 0)
        };
        self.polls.values().filter_map(next).max().unwrap_or(now)
    }
}

fn value_at<T: Copy>(timelines: &BTreeMap<i32, Timeline<T>>, partition: i32, now: Micros) -> Option<T> {
    let timeline = timelines.get(&partition)?;
    let count = timeline.partition_point(|(at, _)| *at <= now);
    Some(timeline[..count].last()?.1)
}

fn partition(index: i32) -> Partition {
    Partition {
        topic: TOPIC_NAME.to_owned(),
        index,
    }
}

/// What `advise` has found.
pub(super) struct Answer {
    pub(super) watched_s: f64,
    load: GroupLoad,
    pub(super) assessment: Assessment,
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let assessment = &self.assessment;
        write!(out, "after {:.0} s, {:.1?}", self.watched_s, assessment.finding)?;
        if let Some(today) = assessment.estimates.first() {
            write!(
                out,
                "; today {:.0} s, split {:.0} s",
                today.unsplit_s, today.split_s
            )?;
        }
        write!(out, "\n    members, at {:.1?} records a second:", self.load.rate)?;
        for reader in self.load.readers.iter().filter(|reader| reader.lag() > 0) {
            let arrivals_per_s = reader.arrivals_per_s();
            write!(
                out,
                " {:?} {} + {arrivals_per_s:.1}/s",
                reader.standing,
                reader.lag()
            )?;
        }
        Ok(())
    }
}

pub(super) struct Cluster<'a> {
    application: &'a Application,
    /// The records of each partition, by offset.
    logs: Vec<Vec<&'a Record>>,
    group_log: &'a GroupLog,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(application: &'a Application, records: &'a [Record], group_log: &'a GroupLog) -> Self {
        let mut logs = vec![Vec::new(); application.partitions as usize];
        for record in records {
            logs[record.partition as usize].push(record);
        }
        Self {
            application,
            logs,
            group_log,
        }
    }

    fn log_at(&self, index: i32, now_s: f64) -> &[&'a Record] {
        let log = &self.logs[index as usize];
        let now = micros(now_s);
        &log[..log.partition_point(|record| record.arrival <= now)]
    }

    fn members_at(&self, now_s: f64) -> Vec<Member> {
        let running = (0..self.application.members).filter(|one| self.application.is_running(*one, now_s));
        let mut members = BTreeMap::from_iter(running.map(|one| (one, Member::default())));
        for index in 0..self.application.partitions {
            if let Some(owner) = value_at(&self.group_log.owners, index, micros(now_s)) {
                members
                    .entry(owner)
                    .or_default()
                    .partitions
                    .insert(partition(index));
            }
        }
        members.into_values().collect()
    }

    fn fetch(&self, at: &Partition, from: u64, now_s: f64) -> Result<Fetched, String> {
        let value = vec![0; self.application.value_bytes];
        let mut batch = BatchBuilder::new();
        batch.base_offset(from as i64);
        for record in &self.log_at(at.index, now_s)[from as usize..] {
            let timestamp_ms = clocks_at(record.arrival).wall_ms;
            batch.append(timestamp_ms, Some(&record.key.to_be_bytes()), Some(&value), &[]);
            if batch.size() >= FETCH_BYTES as usize {
                break;
            }
        }
        Ok(Fetched {
            batches: batch.finish().map_err(|error| error.to_string())?.to_vec(),
            aborted: Vec::new(),
        })
    }

    /// Runs `advise` without options from this time on.
    pub(super) fn advise(&self, asked_s: f64) -> Answer {
        let schedule = Schedule::UNTIL_KNOWN;
        let mut history = History::default();
        let mut group = GroupHistory::default();
        let mut next_s = Some(0.0);
        while let Some(passed_s) = next_s {
            let round = history.times.len();
            let now_s = asked_s + passed_s;
            history.times.push(passed_s);
            if round == 0 || schedule.reads_members(&history) {
                group.record_members(round, self.members_at(now_s));
            }
            for index in 0..self.application.partitions {
                let committed = value_at(&self.group_log.commits, index, micros(now_s));
                let commits = group.commits.entry(partition(index)).or_default();
                commits.record(round, committed.unwrap_or(0));
                let log = history.logs.entry(partition(index)).or_default();
                log.ends.record(round, self.log_at(index, now_s).len() as i64);
            }
            next_s = schedule.next_round_s(&history, [&group], None);
        }
        let watched_s = history.seconds();
        let loads = [GroupLoad::of(&history, &group, None, &Samples::default())];
        let samples = Samples::take(&loads, &OrderBy::default(), SAMPLE_BYTES, |places, _| {
            let fetch = |(at, from): &(Partition, u64)| self.fetch(at, *from, asked_s + watched_s);
            Some(places.iter().map(fetch).collect())
        });
        let load = GroupLoad::of(&history, &group, None, &samples);
        Answer {
            watched_s,
            assessment: Assessment::of(&load, &samples, &[]),
            load,
        }
    }
}
