//! Keeps the topics in the shard's state, and the bounds of their logs, in step with Kafka.
//!
//! A topic is adopted, with Kafka's id, when a client first names it. It counts as deleted when its name has another id,
//! or has been unknown for a minute, or to every broker when a split of it is recovered; never because one broker's
//! Metadata lacks it. An unused topic is looked at only every five minutes, until it is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, Weak};
use std::time::Duration;

use anabranch_core::config::Values;
use anabranch_core::group::Kind;
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::log::Log;
use anabranch_core::meta::{Command, Topic};
use anabranch_core::node::Node;
use anabranch_engine::Update;
use anabranch_engine::journal::Appender;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::MetadataRequest;
use anabranch_wire::msg::metadata::MetadataResponseTopic;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::adoption::{self, News};
use super::topic_usage::TopicUsage;
use super::{Host, Locked, RESERVED_PREFIX, Shard};
use crate::cluster::metadata_request;
use crate::journal::Retention;
use crate::logs::{self, Logs};
use crate::topics::LeaderReport;
use crate::{Failure, lock, topics};

pub(super) const POLICY: &str = "cleanup.policy";

/// For so long a topic must be unknown to count as deleted, and the id of a deleted one is not adopted again.
const DELETED_AFTER: Duration = Duration::from_secs(60);

/// How often the topics are looked at that are not watched.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

/// What is not known for sure yet.
#[derive(Default)]
pub(super) struct Directory {
    missing_since: Mutex<BTreeMap<TopicId, Instant>>,
    deleted_at: Mutex<BTreeMap<TopicId, Instant>>,
    doubted: Notify,
    usage: Mutex<TopicUsage>,
    pub(super) retention: Mutex<BTreeMap<TopicId, Retention>>,
}

/// Adds a topic's partitions from index `first` on to the upstream logs.
pub(super) fn register(
    logs: &Logs,
    topic: &Topic,
    first: usize,
    report: impl Fn(i32) -> Option<LeaderReport>,
) {
    let name = topic.name.as_str().into();
    for (index, log) in (0..).zip(&topic.logs).skip(first) {
        match report(index) {
            Some(report) => logs.add_reported(*log, (&name, topic.id.0), index, report),
            None => logs.add(*log, (&name, topic.id.0), index, None),
        }
    }
}

/// Gives the state the latest bounds of these logs, and wakes the fetches that wait on them.
pub fn publish(shard: &Shard<impl Host>, core: &mut Locked<'_, impl Appender>, logs: &[LogId]) {
    let now = core.group_clock.now(core.now);
    for log in logs {
        if let Some(bounds) = shard.logs.bounds(*log) {
            core.outcomes.push(core.engine.observe(now, *log, bounds));
        }
    }
}

/// Passes what happens to the upstream logs on to a broker.
pub(super) struct Observer<H>(pub(super) Weak<Shard<H>>);

impl<H: Host> logs::Observer for Observer<H> {
    fn changed(&self, logs: &[LogId]) {
        if let Some(shard) = self.0.upgrade() {
            shard.host.with(|core| publish(&shard, core, logs));
        }
    }

    fn truncated(&self, log: LogId, offset: Offset) {
        if let Some(shard) = self.0.upgrade() {
            shard.host.forget_scans(log);
            shard
                .host
                .with(|core| super::truncation::rewind_groups(core, log, offset));
            super::shares::rewind(&shard, log, offset);
            self.changed(&[log]);
            shard.update(|update| update.node_mut().forget_recordless(log));
            shard.host.forget_counts(log);
        }
    }

    fn topic_missing(&self) {
        if let Some(shard) = self.0.upgrade() {
            shard.topics.doubted.notify_one();
        }
    }
}

/// Returns those of these names that the state has no topic for.
pub fn missing<'a>(shard: &Shard<impl Host>, names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    shard.read(|node| {
        let missing = names
            .into_iter()
            .filter(|name| node.topic_by_name(name).is_none());
        missing.map(str::to_owned).collect()
    })
}

/// Returns those of these names that the state has no topic for, or one that may be outdated.
pub(super) fn unwatched(shard: &Shard<impl Host>, names: &[String]) -> Vec<String> {
    shard.read(|node| {
        let (now, usage) = (shard.now(), lock(&shard.topics.usage));
        let is_unwatched = |name: &&String| {
            node.topic_by_name(name)
                .is_none_or(|topic| !usage.is_watched(now, topic.id))
        };
        BTreeSet::from_iter(names)
            .into_iter()
            .filter(is_unwatched)
            .cloned()
            .collect()
    })
}

/// Adopts the topics that one of these subscription patterns matches.
pub(super) async fn adopt_matching(shard: &Shard<impl Host>, patterns: &[String]) -> Result<(), Failure> {
    if patterns.is_empty() {
        return Ok(());
    }
    let all = MetadataRequest {
        topics: None,
        ..metadata_request(&[])
    };
    let mut described = shard.settings.cluster.metadata(&all).await?.topics;
    let settings = shard.read(|node| node.groups().settings().clone());
    let names = Vec::from_iter(described.iter().filter_map(|topic| topic.name.as_deref()));
    let matching = BTreeSet::from_iter(
        patterns
            .iter()
            .flat_map(|pattern| settings.matching_topics(pattern, &names))
            .map(str::to_owned),
    );
    described.retain(|topic| topic.name.as_ref().is_some_and(|name| matching.contains(name)));
    take(shard, &described).await
}

/// Adopts these topics, as far as they exist.
pub async fn adopt(shard: &Shard<impl Host>, names: &[String]) -> Result<(), Failure> {
    match names {
        [] => Ok(()),
        _ => adopt_requested(shard, &metadata_request(names)).await,
    }
}

/// Adopts the topics that a Metadata request names.
pub(super) async fn adopt_requested(
    shard: &Shard<impl Host>,
    request: &MetadataRequest,
) -> Result<(), Failure> {
    let described = shard.settings.cluster.metadata(request).await?;
    take(shard, &described.topics).await
}

/// Adopts the topics that Kafka has described for a client, and counts them as used.
pub async fn take(shard: &Shard<impl Host>, described: &[MetadataResponseTopic]) -> Result<(), Failure> {
    let exist = described.iter().filter(|topic| topic.error_code == 0);
    lock(&shard.topics.usage).note_used(shard.now(), exist.map(|topic| TopicId(topic.topic_id)));
    update_from(shard, described).await
}

/// Brings the state up to what Kafka has said of these topics.
async fn update_from(shard: &Shard<impl Host>, described: &[MetadataResponseTopic]) -> Result<(), Failure> {
    let news: News = shard.read(|node| {
        let deleted = lock(&shard.topics.deleted_at);
        let exist = described
            .iter()
            .filter(|topic| topic.error_code == 0 && !topic.partitions.is_empty());
        let named = exist.filter_map(|topic| {
            Some((
                topic.name.as_ref()?,
                TopicId(topic.topic_id),
                topic.partitions.len(),
            ))
        });
        let news = named.filter(|(name, id, count)| {
            let known = node.topic_by_name(name);
            known.is_none_or(|known| known.id != *id || known.logs.len() < *count)
                && *id != TopicId::default()
                && !deleted.contains_key(id)
                && !name.starts_with(RESERVED_PREFIX)
        });
        news.map(|(name, id, count)| (name.clone(), (id, count)))
            .collect()
    });
    if news.is_empty() {
        return Ok(());
    }
    adoption::adopt(shard, news).await
}

/// Asks Kafka for the policies and bounds of topics, and creates or grows them.
pub(super) async fn add_all(shard: &Shard<impl Host>, news: News) -> Result<(), Failure> {
    let (cluster, names) = (&shard.settings.cluster, Vec::from_iter(news.keys().cloned()));
    let partitions = news
        .iter()
        .flat_map(|(name, (_, count))| (0..*count as i32).map(|index| (name.clone(), index)));
    let partitions: Vec<_> = partitions.collect();
    let (policies, bounds) = tokio::join!(
        topics::configs(cluster, &names, &[POLICY]),
        topics::reports(cluster, &partitions)
    );
    let mut policies = policies?;
    shard.update(|update| {
        for (name, (id, count)) in news {
            let configs = match policies.remove(&name) {
                Some(Ok(configs)) => configs,
                // It is looked at again, and until then not split.
                found => {
                    if let Some(Err(failure)) = found.filter(|found| found.as_ref().is_err_and(|why| !why.is_transient())) {
                        tracing::warn!("topic {name:?} is taken for compacted and is not split, since its {POLICY} is unknown: {failure}");
                    }
                    Values::from([(POLICY.to_owned(), "compact".to_owned())])
                }
            };
            let Some(first) = add(shard, update, (&name, id, count), configs) else { continue };
            let Some(topic) = update.node().topic_by_id(id).cloned() else { continue };
            let known = |index| bounds.get(&(name.clone(), index)).and_then(|found| found.clone().ok());
            register(&shard.logs, &topic, first, known);
            for (index, log) in (0..).zip(&topic.logs).skip(first) {
                match known(index) {
                    Some(report) => update.node_mut().observe(*log, report.bounds),
                    None => update.node_mut().observe_unknown(*log),
                }
            }
        }
        if let Some(tenure) = shard.tenure() {
            tenure.merge_settings(update);
        }
    });
    Ok(())
}

/// Creates or grows a topic. Returns the index of its first new partition.
pub(super) fn add(
    shard: &Shard<impl Host>,
    update: &mut Update<'_, impl Appender>,
    (name, id, count): (&str, TopicId, usize),
    configs: Values,
) -> Option<usize> {
    if lock(&shard.topics.deleted_at).contains_key(&id) {
        return None;
    }
    let known = update
        .node()
        .topic_by_name(name)
        .map(|topic| (topic.id, topic.logs.len()));
    let (first, commands) = match known {
        Some((known, before)) if known == id && before >= count => return None,
        Some((known, before)) if known == id => {
            (before, update.node().create_partitions(name, count as i32, None))
        }
        _ => {
            if let Some((known, _)) = known {
                tracing::warn!(
                    "topic {name:?} was deleted and created again in Kafka; its groups start anew"
                );
                delete(shard, update, known);
            }
            (
                0,
                update
                    .node()
                    .adopt_topic(update.now, (name, id), count, configs)
                    .map(|command| vec![command]),
            )
        }
    };
    let commands =
        commands.inspect_err(|refused| tracing::error!("topic {name:?} cannot be served: {refused}"));
    update.run(commands.ok()?);
    Some(first)
}

/// Removes a topic that Kafka has deleted.
pub fn delete(shard: &Shard<impl Host>, update: &mut Update<'_, impl Appender>, id: TopicId) {
    lock(&shard.topics.deleted_at).insert(id, shard.now());
    remove(shard, update, id);
    if let Some(tenure) = shard.tenure() {
        tenure.merge_settings(update);
    }
}

/// Removes a topic from the state and the caches.
fn remove(shard: &Shard<impl Host>, update: &mut Update<'_, impl Appender>, id: TopicId) {
    let Some(topic) = update.node().topic_by_id(id) else {
        return;
    };
    for log in &topic.logs {
        shard.logs.remove(*log);
        shard.host.forget_scans(*log);
    }
    update.run(vec![Command::DeleteTopic {
        id,
        deleted_ms: update.now.wall_ms,
    }]);
}

/// Notes which topics have readers, subscribers, cursors or settings, and drops those that have had none for long.
fn review_usage(shard: &Shard<impl Host>) {
    let now = shard.now();
    let adopted = shard.read(|node| Vec::from_iter(node.topics().map(|topic| topic.id)));
    shard.update(|update| {
        let (groups, topics) = update.node_mut().groups_mut();
        let mut subscribed = groups.queue_readers(&topics, adopted.iter());
        subscribed.retain(|_, groups| !groups.is_empty());
        let (node, mut used) = (update.node(), BTreeSet::from_iter(subscribed.into_keys()));
        let cursors = node
            .groups()
            .groups()
            .values()
            .flat_map(|group| group.cursors.keys());
        used.extend(cursors.map(|(topic, _)| *topic));
        let shared = node.shares().groups().keys().flat_map(|id| node.share_topics(id));
        used.extend(shared.filter_map(|name| Some(node.topic_by_name(name)?.id)));
        used.extend(
            shard
                .logs
                .list(true)
                .into_iter()
                .filter_map(|log| Some(node.log(log)?.topic())),
        );
        let configured = node
            .topics()
            .filter(|topic| topic.configs.keys().any(|key| key != POLICY));
        used.extend(configured.map(|topic| topic.id));
        // These are watched until they count as deleted.
        used.extend(lock(&shard.topics.missing_since).keys());
        let mut usage = lock(&shard.topics.usage);
        usage.note_used(now, used);
        for id in usage.expired(now, &adopted) {
            remove(shard, update, id);
        }
    });
}

/// Returns the watched topics, or all topics for a sweep.
fn watched<'a>(shard: &Shard<impl Host>, node: &'a Node, is_sweep: bool) -> Vec<&'a Topic> {
    let (now, usage) = (shard.now(), lock(&shard.topics.usage));
    node.topics()
        .filter(|topic| is_sweep || usage.is_watched(now, topic.id))
        .collect()
}

/// Asks for the bounds of the logs that are read each second, and of the other watched ones every 15 s.
pub(super) async fn watch_bounds(shard: Shard<impl Host>) {
    let logs = &shard.logs;
    for second in (1..=SWEEP_INTERVAL.as_secs()).cycle() {
        shard.runtime.wait(Duration::from_secs(1)).await;
        let due = if second % 15 == 0 {
            shard.read(|node| {
                let topics = watched(&shard, node, second == SWEEP_INTERVAL.as_secs());
                topics.iter().flat_map(|topic| &topic.logs).copied().collect()
            })
        } else {
            logs.list(true)
        };
        logs.refresh(&due).await;
        logs.relax();
    }
}

/// Looks for new partitions, for deleted topics and for those that members wait for, every 5 s.
pub(super) async fn watch_topics(shard: Shard<impl Host>) {
    let mut swept_at = shard.now();
    loop {
        review_usage(&shard);
        let is_sweep = shard.now() - swept_at >= SWEEP_INTERVAL;
        if is_sweep {
            swept_at = shard.now();
        }
        if let Err(failure) = look_at_topics(&shard, is_sweep).await {
            tracing::debug!(%failure, "the topics were not looked at");
        }
        lock(&shard.topics.deleted_at).retain(|_, at| shard.now() - *at < DELETED_AFTER);
        shard.locks.sweep();
        forget_compacted(&shard);
        shard.runtime.wait(Duration::from_secs(1)).await;
        shard
            .runtime
            .within(Duration::from_secs(4), shard.topics.doubted.notified())
            .await;
    }
}

async fn look_at_topics(shard: &Shard<impl Host>, is_sweep: bool) -> Result<(), Failure> {
    let (adopted, mut names, patterns) = shard.read(|node| {
        let adopted: BTreeMap<String, TopicId> = watched(shard, node, is_sweep)
            .into_iter()
            .map(|topic| (topic.name.clone(), topic.id))
            .collect();
        let (mut names, mut patterns) = (BTreeSet::new(), BTreeSet::new());
        for group in node.groups().groups().values() {
            let Kind::Consumer(group) = &group.kind else {
                continue;
            };
            for state in group.members.values() {
                names.extend(
                    state
                        .member
                        .topics
                        .iter()
                        .filter(|name| !adopted.contains_key(*name))
                        .cloned(),
                );
                patterns.extend(state.member.regex.clone());
            }
        }
        let shared = node.shares().groups().keys().flat_map(|id| node.share_topics(id));
        names.extend(
            shared
                .filter(|name| !adopted.contains_key(*name))
                .map(str::to_owned),
        );
        (adopted, Vec::from_iter(names), Vec::from_iter(patterns))
    });
    names.extend(adopted.keys().cloned());
    adopt_matching(shard, &patterns).await?;
    if names.is_empty() {
        return Ok(());
    }
    let described = shard.settings.cluster.describe(&names).await?.topics;
    update_from(shard, &described).await?;
    let unknown = described
        .iter()
        .filter(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code());
    let unknown = unknown.filter_map(|topic| adopted.get(topic.name.as_ref()?));
    let deleted: Vec<TopicId> = {
        let mut missing = lock(&shard.topics.missing_since);
        *missing = unknown
            .map(|id| (*id, missing.get(id).copied().unwrap_or(shard.now())))
            .collect();
        missing
            .iter()
            .filter(|(_, since)| shard.now() - **since >= DELETED_AFTER)
            .map(|(id, _)| *id)
            .collect()
    };
    shard.update(|update| deleted.into_iter().for_each(|id| delete(shard, update, id)));
    super::topic_settings::refresh(shard, &Vec::from_iter(adopted.into_keys())).await
}

/// Drops what is cached of compacted topics. A cached value must not outlive the tombstone that deletes it.
fn forget_compacted(shard: &Shard<impl Host>) {
    let compacted: Vec<LogId> = shard.read(|node| {
        let logs = node.logs().filter(|log| log.settings().compact);
        logs.map(Log::id).collect()
    });
    for log in compacted {
        shard.logs.forget_batches(log);
        shard.host.forget_scans(log);
    }
}
