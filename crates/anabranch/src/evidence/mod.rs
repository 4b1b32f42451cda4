//! What a group's records show about the order that they need. `advise`, `group enable` and its dry run share
//! this sample. `anabranch_advice::survey` judges and words it, also for the console.
//!
//! ```text
//! read -> trial: parses --order-by, and resolves Protobuf names
//!     '-> report: the lists as lines
//! ```

mod report;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

pub(crate) use anabranch_advice::survey::{Evidence, RecordReport, SAMPLE_BYTES};
use anabranch_advice::survey::{FETCH_BYTES, Log, SAMPLE_TIME, Survey};

pub(crate) use self::report::{key_lines, shortened};
pub(crate) use self::trial::{OrderByArgs, resolve, stored_order_by};
use crate::client::{Admin, Connection, Fetcher, GroupDescription, OffsetSpec, TopicPartition};
use crate::failure::{Exit, Outcome};
use crate::topic::topic_failure;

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

/// Samples topics within a budget of bytes. A failure becomes the error of each topic that it concerns.
pub(crate) fn read(admin: &Admin, connection: &Connection, scope: &Scope, budget: u64) -> Evidence {
    let mut evidence = Evidence::default();
    if scope.topics.is_empty() {
        return evidence;
    }
    let mut errors = BTreeMap::new();
    let survey = describe(&mut evidence, admin, scope, &mut errors).and_then(|logs| {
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
    evidence: &mut Evidence,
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
                evidence
                    .partitions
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
        evidence.partitions.insert(topic, partitions.len());
    }
    for (topic, entries) in admin.topic_configs(&names)? {
        if entries
            .iter()
            .flatten()
            .any(|one| one.name == "cleanup.policy" && one.value.contains("compact"))
        {
            evidence.compacted.insert(topic);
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
