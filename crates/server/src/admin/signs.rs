//! The signs against a split in a group's records. The broker takes the sample that `group enable` takes, and
//! `anabranch_advice::survey` judges and words it for both.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anabranch_advice::Partition;
use anabranch_advice::survey::{Evidence, FETCH_BYTES, KeyFigures, Log, SAMPLE_BYTES, SAMPLE_TIME, Survey};
use anabranch_core::group::Topics;
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_core::ordering::{OrderBy, unfit_for_compaction};
use axum::extract::{Path, Query};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};

use super::durably::unavailable;
use super::groups::no_group;
use super::messages::read_off_worker;
use super::records::{LogReader, SeesRecords};
use super::routes::{Live, Rejection, bad_request};
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// The ordering keys to try.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Trial {
    /// A value of `elastic.order.by`; if absent, the group's own.
    order_by: Option<String>,
}

/// What a sample of a group's records shows. Sentences have no full stop, and never show a value.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Signs {
    /// The ordering keys that were tried, as in `elastic.order.by`; empty without any.
    order_by: String,
    /// Why `group enable` would reject them; `None` if it would not.
    rejection: Option<String>,
    /// What speaks against a split.
    signs: Vec<String>,
    /// Whether `group enable --strict` would go on.
    passes_strict: bool,
    /// What those ordering keys have in the sample.
    ordering_keys: Vec<SampledKey>,
    /// Other fields whose values repeat and stay within one partition, the best of each topic first.
    proposals: Vec<SampledKey>,
    /// Why records were not read.
    records_unchecked: Vec<String>,
}

/// An ordering key in the sample of a topic.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SampledKey {
    /// Name of the topic.
    topic: String,
    /// The ordering key.
    order_by: String,
    /// Its figures in words.
    text: String,
}

impl From<KeyFigures> for SampledKey {
    fn from(figures: KeyFigures) -> Self {
        Self {
            text: figures.text(),
            topic: figures.topic,
            order_by: figures.order_by,
        }
    }
}

/// Returns the partitions of a topic with a group's committed offsets; `None` if there is no such topic.
pub(super) fn logs_of(node: &Node, group: &str, topic: &str, in_kafka: &KafkaOffsets) -> Option<Vec<Log>> {
    let topic = node.topic_by_name(topic)?;
    let unsigned = |offset: Offset| offset.max(0).unsigned_abs();
    let logs = (0..).zip(&topic.logs).filter_map(|(index, log)| {
        let key = (topic.id, index);
        let log = node.log(*log)?;
        let committed = node.groups().committed(group, key);
        Some(Log {
            index,
            offsets: unsigned(log.start())..unsigned(log.last_stable_offset()),
            committed: committed.or_else(|| in_kafka.get(&key).copied()).map(unsigned),
        })
    });
    Some(logs.collect())
}

/// Samples the broker's own logs within a budget of bytes. May block.
pub(super) fn survey(broker: &Broker, logs: BTreeMap<String, Vec<Log>>, budget: u64) -> Survey {
    let deadline = Instant::now() + SAMPLE_TIME;
    let fetch = |(at, from): &(Partition, u64)| {
        let reader = broker.with(|core| {
            let topic = core.node().topic_by_name(&at.topic)?;
            LogReader::of(core.node(), (topic.id, at.index))
        });
        if Instant::now() >= deadline {
            return Err("the time for the sample was used up".to_owned());
        }
        let reader = reader.ok_or("it was deleted")?;
        let fetched = reader.fetch(broker, *from as Offset, FETCH_BYTES as usize);
        fetched.map_err(|error| {
            tracing::info!(%error, partition = %at, "cannot sample records");
            "the broker cannot read it now; see its log".to_owned()
        })
    };
    Survey::take(logs, budget, |places| {
        (Instant::now() < deadline).then(|| places.iter().map(fetch).collect())
    })
}

pub(super) async fn signs(
    Live(broker): Live,
    SeesRecords(sees_records): SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(trial): Query<Trial>,
) -> Result<Json<Signs>, Rejection> {
    let given = trial.order_by.map(|text| text.parse::<OrderBy>()).transpose();
    let given = given.map_err(|error| bad_request(&error.to_string()))?;
    let in_kafka = broker.backend.stored_offsets(&group).await;
    let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
    let now = broker.clock.now();
    let found = broker.with(|core| {
        let node = core.node();
        node.groups().groups().get(&group)?;
        let mut topics = BTreeSet::from_iter(node.share_topics(&group).into_iter().map(str::to_owned));
        let committed = in_kafka.keys().filter_map(|(id, _)| node.topic_by_id(*id));
        topics.extend(committed.map(|topic| topic.name.clone()));
        let members = node.groups().members(core.group_clock.now(now), &group).len();
        Some((topics, node.order_by(&group), members as u64))
    });
    let (mut topics, stored, members) = found.ok_or_else(|| no_group(&group))?;
    let is_given = given.is_some();
    let order_by = given.unwrap_or(stored);
    topics.extend(
        order_by
            .entries()
            .filter_map(|(topic, _)| topic.map(str::to_owned)),
    );
    let all = topics.len();
    topics.retain(|topic| visible.topic(topic));
    let mut unread = BTreeMap::new();
    for topic in &topics {
        if !(sees_records && visible.records(topic)) {
            let why =
                "you may not read it here; `anabranch group enable --dry-run` reads it with your Kafka login";
            unread.insert(topic.clone(), why.to_owned());
        } else if let Err(why) = broker.backend.refresh_topic(topic).await {
            unread.insert(topic.clone(), why);
        }
    }
    let signs = read_off_worker(broker, move |broker| {
        let evidence = evidence(broker, &group, &topics, &in_kafka, unread);
        let mut report = evidence.report(&topics, &order_by, members);
        let unknown = match (all, topics.len()) {
            (0, _) => Some("the group's topics are not known: it shows no subscription and no offset"),
            (all, shown) if shown < all => Some("the group has topics that you may not describe"),
            _ => None,
        };
        report.records_unchecked.extend(unknown.map(str::to_owned));
        let objection = broker.with(|core| core.node().groups().seek_objection(&group));
        report.signs.extend(objection.clone());
        report.objections.extend(objection);
        Ok(Signs {
            order_by: without_hidden(&order_by, &topics, is_given),
            rejection: rejection(&evidence, &order_by).filter(|_| is_given),
            signs: report.signs,
            passes_strict: report.objections.is_empty() && unknown.is_none(),
            ordering_keys: report.ordering_keys.into_iter().map(Into::into).collect(),
            proposals: report.proposals.into_iter().map(Into::into).collect(),
            records_unchecked: report.records_unchecked,
        })
    });
    signs.await.map(Json)
}

/// Returns a setting as text, without the entries of topics that are not `shown`, unless the user has given it.
fn without_hidden(order_by: &OrderBy, shown: &BTreeSet<String>, is_given: bool) -> String {
    let entries = order_by.entries().filter_map(|(topic, key)| match topic {
        Some(topic) => (is_given || shown.contains(topic)).then(|| format!("{topic}={key}")),
        None => Some(key.to_string()),
    });
    Vec::from_iter(entries).join(";")
}

/// Samples those of the topics that are not `unread`, each of which has its reason. May block.
fn evidence(
    broker: &Broker,
    group: &str,
    topics: &BTreeSet<String>,
    in_kafka: &KafkaOffsets,
    mut unread: BTreeMap<String, String>,
) -> Evidence {
    let mut evidence = Evidence::default();
    let mut readable = BTreeMap::new();
    for name in topics {
        let found = broker.with(|core| {
            let node = core.node();
            let is_compacted = node.partitions().is_compacted(node.topic_by_name(name)?.id);
            Some((logs_of(node, group, name, in_kafka)?, is_compacted))
        });
        if let Some((logs, is_compacted)) = found {
            evidence.partitions.insert(name.clone(), logs.len());
            evidence.compacted.extend(is_compacted.then(|| name.clone()));
            readable.extend((!unread.contains_key(name)).then(|| (name.clone(), logs)));
        } else if !unread.contains_key(name) {
            evidence.partitions.insert(name.clone(), 0);
            unread.insert(name.clone(), "there is no such topic".to_owned());
        }
    }
    evidence.survey = survey(broker, readable, SAMPLE_BYTES);
    for (topic, why) in unread {
        evidence.survey.topics.entry(topic).or_default().error = Some(why);
    }
    evidence
}

fn rejection(evidence: &Evidence, order_by: &OrderBy) -> Option<String> {
    let unfit = evidence.compacted.iter().find_map(|topic| {
        let why = unfit_for_compaction(order_by.of_topic(topic)?)?;
        Some(format!("the ordering key does not suit topic {topic}: {why}"))
    });
    let failed = || evidence.try_out(order_by).err();
    unfit.or_else(|| failed().map(|trial| format!("{}; {}", trial.message, trial.hint)))
}
