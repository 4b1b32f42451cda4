//! The signs against a split in a group. The broker gathers what `group enable` gathers, and `anabranch_advice` judges
//! and words it for both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use anabranch_advice::Partition;
use anabranch_advice::enabling::GroupFacts;
use anabranch_advice::survey::{
    Evidence, FETCH_BYTES, KeyFigures, Log, RecordReport, SAMPLE_BYTES, SAMPLE_TIME, Survey, TenantQuestion,
};
use anabranch_core::config::Source;
use anabranch_core::elastic::names::is_changelog;
use anabranch_core::elastic::programs::{Program, Safety, is_connect_task};
use anabranch_core::elastic::{RecordOrder, Sign, SignKind};
use anabranch_core::group::Topics;
use anabranch_core::ids::Offset;
use anabranch_core::meta::Resource;
use anabranch_core::node::{ConfigEntry, Node};
use anabranch_core::ordering::{OrderBy, OrderSettings, unfit_for_compaction};
use axum::extract::{Path, Query};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};

use super::checklist::first_item;
use super::durably::unavailable;
use super::groups::no_group;
use super::messages::read_off_worker;
use super::model::GroupSign;
use super::records::{LogReader, SeesRecords};
use super::routes::{Live, Rejection, bad_request};
use super::tenant::{self, Tenant};
use super::visibility::{Visibility, replace_topics};
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// The ordering keys to try.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Trial {
    /// A value of `elastic.order.by`; if absent, the group's own.
    order_by: Option<String>,
}

/// What a group's members, its topics and a sample of its records show. Except in `tenant`, sentences have no full stop
/// and never show a value.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Signs {
    /// The order that the route `enable` would store without being given one: `key`, or `none`, for which no record is read.
    order: &'static str,
    /// The ordering keys that were tried, as in `elastic.order.by`; empty without any.
    order_by: String,
    /// The group's setting `elastic.keepers`.
    keepers: u16,
    /// The first item of the safety checklist under that order. It completes "the application ...".
    first_item: &'static str,
    /// Why `group enable` would reject them; `None` if it would not.
    rejection: Option<String>,
    /// What speaks against a split: first the texts of `lasting_signs`, then remarks that refuse nothing.
    signs: Vec<String>,
    /// Those of the signs that refuse the group unless they are accepted.
    lasting_signs: Vec<GroupSign>,
    /// Why only `group enable --connector` can enable the group, or nothing can; `None` if it is no such sink.
    connector_problem: Option<String>,
    /// Whether `group enable --strict` would go on.
    passes_strict: bool,
    /// What those ordering keys have in the sample.
    ordering_keys: Vec<SampledKey>,
    /// Other fields whose values repeat and stay within one partition, the best of each topic first.
    proposals: Vec<SampledKey>,
    /// Why records were not read.
    records_unchecked: Vec<String>,
    /// The tenant with most of the backlog; absent if the sample shows none, or `order_by` was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<Tenant>,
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

/// Returns the kinds of signs that a group's settings accept.
pub(super) fn accepted(node: &Node, group: &str) -> BTreeSet<SignKind> {
    let value = node
        .state()
        .group_configs(group)
        .and_then(|own| own.get(SignKind::SETTING));
    value
        .into_iter()
        .flat_map(|value| SignKind::listed_in(value))
        .collect()
}

/// Returns the signs that the broker sees in a group without reading its records.
pub(super) fn seen(node: &Node, group: &str, visible: &Visibility) -> Vec<Sign> {
    let mut signs = node.signs(group);
    signs.extend(node.groups().seek_objection(group).map(|text| Sign {
        kind: SignKind::Seeks,
        text,
    }));
    let mark = node
        .groups()
        .groups()
        .get(group)
        .and_then(|state| state.never_split.as_ref());
    signs.extend(mark.map(|reason| Sign {
        kind: SignKind::Marked,
        text: format!("the broker has marked the group as not to be split: {reason}"),
    }));
    for sign in &mut signs {
        visible.redact(node, group, &mut sign.text);
    }
    signs
}

/// Returns whether a group is enabled without any order.
pub(super) fn is_unordered(node: &Node, group: &str) -> bool {
    node.order_of(group) == RecordOrder::None && node.order_by(group).is_empty()
}

/// What a group is examined for, and for whom.
pub(super) struct Inquiry {
    pub(super) group: String,
    pub(super) is_unordered: bool,
    /// `None` for the group's own.
    pub(super) order_by: Option<OrderBy>,
    pub(super) visible: Visibility,
    pub(super) sees_records: bool,
    /// Whether topics that the user may not read are sampled too. Their signs show only their kinds.
    pub(super) samples_all: bool,
}

/// What was found in a group.
pub(super) struct Examined {
    /// Its signs include those in the topics and the members.
    pub(super) report: RecordReport,
    pub(super) accepted: BTreeSet<SignKind>,
    /// Why the group cannot be enabled with its present `elastic.connector`.
    pub(super) connector_problem: Option<String>,
    /// The group's own ordering keys, and where they were tried.
    pub(super) stored: OrderSettings,
    /// The ordering keys, as far as the user may see them.
    order_by: String,
    /// Why the ordering keys that were given cannot be used. If all topics are sampled, only that one does not exist.
    pub(super) rejection: Option<String>,
    tenant: Option<Tenant>,
}

pub(super) async fn signs(
    Live(broker): Live,
    SeesRecords(sees_records): SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(trial): Query<Trial>,
) -> Result<Json<Signs>, Rejection> {
    let given = trial.order_by.map(|text| text.parse::<OrderBy>()).transpose();
    let order_by = given.map_err(|error| bad_request(&error.to_string()))?;
    let is_unordered = order_by.as_ref().is_none_or(OrderBy::is_empty)
        && broker.with(|core| is_unordered(core.node(), &group));
    let given = order_by.clone();
    let keepers = broker.with(|core| core.node().keepers_of(&group));
    let inquiry = Inquiry {
        group,
        is_unordered,
        order_by,
        visible,
        sees_records,
        samples_all: false,
    };
    let found = examine(broker, inquiry).await?;
    let report = found.report;
    let lasting = report.signs.lasting.iter();
    let is_refused = report.signs.refusing(&found.accepted).next().is_some()
        || found.rejection.is_some()
        || found.connector_problem.is_some();
    let passes_strict = !is_refused && report.strict_reasons(&found.accepted).is_empty();
    Ok(Json(Signs {
        order: if is_unordered { "none" } else { "key" },
        order_by: found.order_by,
        keepers,
        first_item: first_item(is_unordered, given.as_ref().unwrap_or(found.stored.order_by())),
        rejection: found.rejection,
        signs: report.signs.sentences().cloned().collect(),
        lasting_signs: lasting
            .map(|sign| GroupSign::new(sign, &found.accepted))
            .collect(),
        connector_problem: found.connector_problem,
        passes_strict,
        ordering_keys: report.ordering_keys.into_iter().map(Into::into).collect(),
        proposals: report.proposals.into_iter().map(Into::into).collect(),
        records_unchecked: report.records_unchecked,
        tenant: found.tenant,
    }))
}

/// Returns the topics that a group's members subscribe to, or else those in which it has committed.
fn topics_of(node: &Node, group: &str, in_kafka: &KafkaOffsets) -> BTreeSet<String> {
    let mut topics = BTreeSet::from_iter(node.share_topics(group).into_iter().map(str::to_owned));
    let committed = in_kafka.keys().filter_map(|(id, _)| node.topic_by_id(*id));
    topics.extend(committed.map(|topic| topic.name.clone()));
    if node.groups().has_members(group) {
        let read = node.groups().topics_read(group);
        topics.retain(|topic| read.contains(topic));
    }
    topics
}

/// Looks for the signs in a group's members, topics and records. Fails if there is no such group.
pub(super) async fn examine(broker: Arc<Broker>, inquiry: Inquiry) -> Result<Examined, Rejection> {
    let group = &inquiry.group;
    let in_kafka = broker.backend.stored_offsets(group).await;
    let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
    let now = broker.clock.now();
    let found = broker.with(|core| {
        let node = core.node();
        if in_kafka.is_empty() {
            node.groups().groups().get(group)?;
        }
        let members = node.groups().members(core.group_clock.now(now), group).len();
        Some((
            topics_of(node, group, &in_kafka),
            node.order_settings(group),
            members as u64,
        ))
    });
    let (mut topics, stored, members) = found.ok_or_else(|| no_group(group))?;
    let order_by = match &inquiry.order_by {
        _ if inquiry.is_unordered => OrderBy::default(),
        Some(given) => given.clone(),
        None => stored.order_by().clone(),
    };
    let named = order_by.entries().filter_map(|(topic, _)| topic);
    // A request must not learn of a hidden topic by naming it.
    let named = named.filter(|topic| inquiry.order_by.is_none() || inquiry.visible.topic(topic));
    topics.extend(named.map(str::to_owned));
    let shown = BTreeSet::from_iter(
        topics
            .iter()
            .filter(|topic| inquiry.visible.topic(topic))
            .cloned(),
    );
    let may_read = |topic: &&String| inquiry.sees_records && inquiry.visible.records(topic);
    let open = BTreeSet::from_iter(shown.iter().filter(may_read).cloned());
    let mut unread = BTreeMap::new();
    for topic in &topics {
        if !inquiry.samples_all && !open.contains(topic) {
            let why =
                "you may not read it here; `anabranch group enable --dry-run` reads it with your Kafka login";
            unread.insert(topic.clone(), why.to_owned());
        } else if let Err(why) = broker.backend.refresh_topic(topic).await {
            unread.insert(topic.clone(), why);
        }
    }
    read_off_worker(broker, move |broker| {
        let group = &inquiry.group;
        let budget = if inquiry.is_unordered { 0 } else { SAMPLE_BYTES };
        let evidence = evidence(broker, group, &topics, &in_kafka, unread, budget);
        let mut report = RecordReport::default();
        if !inquiry.is_unordered {
            let worded = if inquiry.samples_all { &open } else { &shown };
            report = evidence.report(worded, &order_by, members);
            let mut closed = evidence.report(&(&topics - worded), &order_by, members);
            let settings = stored.clone().with_order_by(order_by.clone());
            report.leave_later_topics(&settings);
            closed.leave_later_topics(&settings);
            report.trials.append(&mut closed.trials);
            if inquiry.samples_all && !closed.unread.is_empty() {
                report.records_unchecked.push("a topic that you may not read here was not sampled".to_owned());
            }
            let kinds = closed.signs.to_accept(&BTreeSet::new());
            report.signs.lasting.extend(kinds.into_iter().map(|kind| Sign {
                kind,
                text: "a topic that you may not read here shows this sign; `anabranch group enable --dry-run` describes it \
                       to a user who may"
                    .to_owned(),
            }));
        }
        let unknown = match (topics.len(), shown.len()) {
            (0, _) => Some("the group's topics are not known: it shows no subscription and no offset"),
            (all, shown) if shown < all => Some("the group has topics that you may not describe"),
            _ => None,
        };
        report.records_unchecked.extend(unknown.map(str::to_owned));
        report.unread.extend(unknown.map(str::to_owned));
        let is_given = inquiry.order_by.is_some();
        let rejection = if !is_given {
            None
        } else if inquiry.samples_all {
            // The other reasons name the fields of records.
            let failed = evidence.try_out(&order_by).err();
            failed.filter(|trial| trial.is_topic_missing).map(|trial| trial.message)
        } else {
            rejection(&evidence, &order_by, &shown)
        };
        let custody = broker.backend.custody(group);
        let has_direct_members = custody.is_some_and(|custody| custody.direct_members > 0);
        let (signs, accepted, connector_problem) = broker.with(|core| {
            let node = core.node();
            let signs = group_signs(node, &inquiry, &evidence, &topics, has_direct_members);
            (signs, accepted(node, group), connector_problem(node, group))
        });
        // Its command must know the signs of all topics, and it shows a value.
        let names_tenant = open == topics && !is_given && !inquiry.samples_all && connector_problem.is_none();
        let tenant = names_tenant.then(|| {
            evidence.loud_tenant(&TenantQuestion {
                topics: &topics,
                backlogs: &tenant::backlogs(broker, group, &topics, &in_kafka),
                order_by: &order_by,
                signs: &signs,
                accepted: &accepted,
            })
        });
        report.signs.lasting.extend(signs);
        Ok(Examined {
            report,
            accepted,
            connector_problem,
            stored,
            order_by: without_hidden(&order_by, &shown, is_given),
            rejection,
            tenant: tenant.flatten().map(Tenant::from),
        })
    })
    .await
}

/// Returns the signs in a group's members and in the settings of its topics, without the names of hidden topics.
fn group_signs(
    node: &Node,
    inquiry: &Inquiry,
    evidence: &Evidence,
    topics: &BTreeSet<String>,
    has_direct_members: bool,
) -> Vec<Sign> {
    let group = &inquiry.group;
    let described = node.groups().describe(&node.partitions(), group);
    let names = node.topics().map(|topic| topic.name.as_str());
    let facts = GroupFacts {
        id: group,
        topics: evidence.facts_of(topics),
        client_ids: described
            .members
            .iter()
            .map(|member| member.client_id.as_str())
            .collect(),
        assignor: &described.protocol,
        changelogs: names.filter(|name| is_changelog(name)).collect(),
        has_connector: node.partitions().connector(group).is_some(),
        reported: seen(node, group, &inquiry.visible),
        are_members_seen: !described.members.is_empty() && !has_direct_members,
    };
    let is_hidden = |name: &str| {
        (topics.contains(name) || facts.changelogs.contains(&name)) && !inquiry.visible.topic(name)
    };
    let mut signs = facts.signs();
    for sign in &mut signs {
        sign.text = replace_topics(&sign.text, is_hidden);
    }
    signs
}

/// Returns why a Kafka Connect sink cannot be enabled with the connector that its settings name, or without one.
fn connector_problem(node: &Node, group: &str) -> Option<String> {
    let topics = node.partitions();
    let Some(class) = topics.connector(group) else {
        let members = node.groups().describe(&topics, group).members;
        return members.iter().any(|member| is_connect_task(&member.client_id)).then(|| {
            "the group belongs to a Kafka Connect sink, whose safety depends on its connector; name its connector.class \
             with `anabranch group enable --connector CLASS`"
                .to_owned()
        });
    };
    let program = Program::of_connector(class).filter(|program| program.safety == Safety::Never);
    program.map(Program::sentence)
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
    budget: u64,
) -> Evidence {
    let mut evidence = Evidence::default();
    let mut readable = BTreeMap::new();
    for name in topics {
        let found = broker.with(|core| {
            let node = core.node();
            let is_compacted = node.partitions().is_compacted(node.topic_by_name(name)?.id);
            let mode =
                node.describe_configs(&Resource::Topic(name.clone()), Some(&["elastic.mode".to_owned()]));
            let is_own_off = |entry: &ConfigEntry| {
                entry.source == Source::Topic && entry.value.as_deref().map(str::trim) == Some("off")
            };
            let is_off = mode.is_ok_and(|entries| entries.iter().any(is_own_off));
            Some((logs_of(node, group, name, in_kafka)?, is_compacted, is_off))
        });
        if let Some((logs, is_compacted, is_off)) = found {
            evidence.off.extend(is_off.then(|| name.clone()));
            evidence.partitions.insert(name.clone(), logs.len());
            evidence.compacted.extend(is_compacted.then(|| name.clone()));
            readable.extend((!unread.contains_key(name)).then(|| (name.clone(), logs)));
        } else if !unread.contains_key(name) {
            evidence.partitions.insert(name.clone(), 0);
            unread.insert(name.clone(), "there is no such topic".to_owned());
        }
    }
    evidence.survey = survey(broker, readable, budget);
    for (topic, why) in unread {
        evidence.survey.topics.entry(topic).or_default().error = Some(why);
    }
    evidence
}

fn rejection(evidence: &Evidence, order_by: &OrderBy, shown: &BTreeSet<String>) -> Option<String> {
    let unfit = evidence.compacted.intersection(shown).find_map(|topic| {
        let why = unfit_for_compaction(order_by.of_topic(topic)?)?;
        Some(format!("the ordering key does not suit topic {topic}: {why}"))
    });
    let failed = || evidence.try_out(order_by).err();
    unfit.or_else(|| failed().map(|trial| format!("{}; {}", trial.message, trial.hint)))
}
