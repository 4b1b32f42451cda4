//! What a group's records show about the order that they need. `advise`, `group enable` and its dry run share
//! this sample.
//!
//! ```text
//! Evidence::read -> trial: checks --order-by, and resolves Protobuf names
//!               '-> report: signs and proposals, in words and as JSON
//! ```

mod report;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anabranch_advice::survey::{FETCH_BYTES, Log, Survey};

pub(crate) use self::report::{KeyFigures, RecordReport, shortened};
pub(crate) use self::trial::{OrderByArgs, stored_order_by};
use crate::client::{Admin, Connection, Fetcher, GroupDescription, OffsetSpec, TopicPartition};
use crate::failure::{Exit, Outcome};
use crate::topic::topic_failure;

/// The most that is fetched, and the time after which no further read begins.
pub(crate) const SAMPLE_BYTES: u64 = 16 << 20;
const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// The topics to sample.
#[derive(Default)]
pub(crate) struct Scope {
    pub(crate) topics: BTreeSet<String>,
    /// Where the backlog of each partition begins.
    pub(crate) committed: BTreeMap<TopicPartition, u64>,
}

/// Returns the topics that a group's members subscribe to or are assigned, or else those that it has `committed`.
pub(crate) fn topics_of<'a>(
    group: &'a GroupDescription,
    committed: impl Iterator<Item = &'a String>,
) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for member in &group.members {
        topics.extend(&member.subscription);
        topics.extend(member.assignment.iter().map(|at| &at.topic));
    }
    if topics.is_empty() {
        topics.extend(committed);
    }
    topics.into_iter().cloned().collect()
}

/// The sample, with what the cluster says of its topics.
#[derive(Default)]
pub(crate) struct Evidence {
    pub(crate) survey: Survey,
    /// The partition count of each topic that could be described; 0 if it does not exist.
    partitions: BTreeMap<String, usize>,
    compacted: BTreeSet<String>,
}

impl Evidence {
    /// Samples topics within a budget of bytes. A failure becomes the error of each topic that it concerns.
    pub(crate) fn read(admin: &Admin, connection: &Connection, scope: &Scope, budget: u64) -> Self {
        let mut evidence = Self::default();
        if scope.topics.is_empty() {
            return evidence;
        }
        let mut errors = BTreeMap::new();
        let survey = evidence.describe(admin, scope, &mut errors).and_then(|logs| {
            let fetcher = Fetcher::new(connection)?;
            let deadline = Instant::now() + SAMPLE_TIME;
            Ok(Survey::take(logs, budget, |places| {
                (Instant::now() < deadline).then(|| fetcher.fetch(places, FETCH_BYTES))
            }))
        });
        match survey {
            Ok(survey) => evidence.survey = survey,
            Err(failure) => errors.extend(
                scope
                    .topics
                    .iter()
                    .map(|topic| (topic.clone(), failure.message.clone())),
            ),
        }
        for (topic, why) in errors {
            evidence.survey.topics.entry(topic).or_default().error = Some(why);
        }
        evidence
    }

    /// Notes the partition counts and cleanup policies, and returns the logs that can be read.
    fn describe(
        &mut self,
        admin: &Admin,
        scope: &Scope,
        errors: &mut BTreeMap<String, String>,
    ) -> Outcome<BTreeMap<String, Vec<Log>>> {
        let names = Vec::from_iter(scope.topics.iter().cloned());
        let mut led = Vec::new();
        for (topic, described) in admin.describe_topics(&names)? {
            let partitions = match described.map_err(|error| topic_failure(&error, &topic, "describe")) {
                Ok(found) => found.partitions,
                Err(failure) => {
                    self.partitions
                        .extend((failure.exit == Exit::NotFound).then(|| (topic.clone(), 0)));
                    errors.insert(topic, failure.message);
                    continue;
                }
            };
            for one in &partitions {
                if one.leader.is_some() {
                    led.push(TopicPartition {
                        topic: topic.clone(),
                        partition: one.partition,
                    });
                } else {
                    errors.insert(topic.clone(), format!("{topic}-{} has no leader", one.partition));
                }
            }
            self.partitions.insert(topic, partitions.len());
        }
        for (topic, entries) in admin.topic_configs(&names)? {
            if entries
                .iter()
                .flatten()
                .any(|one| one.name == "cleanup.policy" && one.value.contains("compact"))
            {
                self.compacted.insert(topic);
            }
        }
        let starts = admin.list_offsets(&Vec::from_iter(
            led.iter().map(|at| (at.clone(), OffsetSpec::Earliest)),
        ))?;
        let starts = BTreeMap::from_iter(starts.iter().map(|one| (&one.at, one.offset.max(0) as u64)));
        let mut logs: BTreeMap<String, Vec<Log>> = BTreeMap::new();
        for end in admin.last_stable_offsets(&led)? {
            if let Some(error) = &end.error {
                errors.insert(end.at.topic, error.sentence());
                continue;
            }
            logs.entry(end.at.topic.clone()).or_default().push(Log {
                index: end.at.partition,
                offsets: starts.get(&end.at).copied().unwrap_or(0)..end.offset.max(0) as u64,
                committed: scope.committed.get(&end.at).copied(),
            });
        }
        Ok(logs)
    }
}
