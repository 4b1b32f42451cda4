//! What a group's records show about the order that they need. `advise`, `group enable` and its dry run share
//! this sample. `anabranch_advice::survey` judges and words it, also for the console.
//!
//! ```text
//! read -> trial: parses --order-by, and resolves Protobuf names
//!     '-> report: the lists as lines
//! members: the signs that only the broker's HTTP port shows
//! ```

mod members;
mod report;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

pub(crate) use anabranch_advice::survey::{Evidence, RecordReport, SAMPLE_BYTES};
use anabranch_advice::survey::{FETCH_BYTES, Log, SAMPLE_TIME, Survey};

pub(crate) use self::members::MemberSigns;
pub(crate) use self::report::{key_lines, shortened, tenant_flags};
pub(crate) use self::trial::{OrderByArgs, resolve, stored_accept, stored_order_by};
use crate::client::{Admin, ConfigEntry, Connection, Fetcher, GroupDescription, OffsetSpec, TopicPartition};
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
    let survey = describe(&mut evidence, admin, &scope.topics, &mut errors).and_then(|led| {
        let logs = logs(admin, scope, &led, &mut errors)?;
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

/// Returns what the cluster says of topics, and reads none of their records.
pub(crate) fn without_records(admin: &Admin, topics: &BTreeSet<String>) -> Outcome<Evidence> {
    let mut evidence = Evidence::default();
    if !topics.is_empty() {
        describe(&mut evidence, admin, topics, &mut BTreeMap::new())?;
    }
    Ok(evidence)
}

/// Returns whether a topic's settings have `elastic.mode=off` of its own.
pub(crate) fn is_off(configs: &[ConfigEntry]) -> bool {
    configs
        .iter()
        .any(|entry| entry.name == "elastic.mode" && entry.of_topic && entry.value.trim() == "off")
}

/// Notes the partition counts and settings of topics, and returns the partitions that have a leader.
fn describe(
    evidence: &mut Evidence,
    admin: &Admin,
    topics: &BTreeSet<String>,
    errors: &mut BTreeMap<String, String>,
) -> Outcome<Vec<TopicPartition>> {
    let names = Vec::from_iter(topics.iter().cloned());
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
        let entries = entries.unwrap_or_default();
        if is_off(&entries) {
            evidence.off.insert(topic.clone());
        }
        if entries
            .iter()
            .any(|one| one.name == "cleanup.policy" && one.value.contains("compact"))
        {
            evidence.compacted.insert(topic);
        }
    }
    Ok(led)
}

/// Returns the logs that can be read.
fn logs(
    admin: &Admin,
    scope: &Scope,
    led: &[TopicPartition],
    errors: &mut BTreeMap<String, String>,
) -> Outcome<BTreeMap<String, Vec<Log>>> {
    let starts = admin.list_offsets(&Vec::from_iter(
        led.iter().map(|at| (at.clone(), OffsetSpec::Earliest)),
    ))?;
    let starts = BTreeMap::from_iter(starts.iter().map(|one| (&one.at, one.offset.max(0) as u64)));
    let mut logs: BTreeMap<String, Vec<Log>> = BTreeMap::new();
    for end in admin.last_stable_offsets(led)? {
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
