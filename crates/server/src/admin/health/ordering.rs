//! The part of a diagnosis that is about order: ordering keys, and the records that lack them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::elastic::SignKind;
use anabranch_core::group::{CountWanted, Topics};
use anabranch_core::node::Node;
use anabranch_core::ordering::{SETTING, TrialState, rejection_text, slot_of, unfit_for_compaction};

use super::diagnosis::{key_words, plural};
use crate::admin::model::{Health, HotKey, Ordering};
use crate::admin::visibility::Visibility;
use crate::admin::{groups, order_watch, ordering};
use crate::broker::{Broker, Core, progress};

/// Partitions in which the records without their ordering key are counted.
const COUNTED_MAX: usize = 16;

/// Sets [`Health::ordering`] and [`Health::records_without_ordering_key`].
pub(super) async fn describe(health: &mut Health, broker: &Arc<Broker>, visible: &Visibility) {
    let state = broker.with(|core| ordering::state(core.node(), visible, &health.group));
    if !state.holds || !state.topics.is_empty() {
        health.ordering.push(state.text.clone());
    }
    broker.with(|core| add_warnings(health, core.node(), visible, &state));
    broker.with(|core| add_delivered(health, core, &state));
    // A former split would be counted by its own ordering key.
    if state.holds && !state.topics.is_empty() {
        add_missing(health, broker, &state).await;
    }
}

/// Adds the records that slices have delivered without the present ordering key, which no backlog shows any more.
fn add_delivered(health: &mut Health, core: &Core, state: &Ordering) {
    let sentences = state.topics.iter().filter_map(|entry| {
        let topic = core.node().topic_by_name(&entry.topic)?;
        let missing = core.engine.split_topics().missing(&health.group, topic.id)?;
        (missing.key.as_str() == entry.order_by).then(|| {
            format!(
                "Since this process began to serve the group, {}.",
                order_watch::missing_text(&entry.topic, missing)
            )
        })
    });
    let sentences = Vec::from_iter(sentences.take(COUNTED_MAX));
    health.ordering.extend(sentences);
}

fn add_warnings(health: &mut Health, node: &Node, visible: &Visibility, state: &Ordering) {
    let group = &health.group;
    let topics = node.partitions();
    for topic in state
        .topics
        .iter()
        .filter_map(|entry| node.topic_by_name(&entry.topic))
    {
        let name = &topic.name;
        let Some(key) = topics.ordering_key(group, topic.id) else {
            continue;
        };
        if let Some(why) = unfit_for_compaction(&key).filter(|_| topics.is_compacted(topic.id)) {
            health
                .ordering
                .push(format!("{SETTING} does not suit topic {name}: {why}."));
        }
        if topics.trial_state(group, topic.id) == TrialState::Rejected {
            health
                .ordering
                .push(format!("Topic {name} {}.", rejection_text(name, &key)));
        }
    }
    let setting = node.order_by(group);
    if setting.is_empty() {
        return;
    }
    if health
        .share_group
        .as_ref()
        .is_some_and(|share_group| !share_group.keeps_key_order)
    {
        health.ordering.push(format!(
            "{SETTING} has no effect without elastic.share.order=key."
        ));
    }
    let read = node.share_topics(group);
    for topic in setting.entries().filter_map(|(topic, _)| topic) {
        if !read.is_empty() && !read.contains(topic) && visible.topic(topic) {
            health.ordering.push(format!(
                "{SETTING} names topic {topic}, which the group does not read."
            ));
        }
    }
}

/// Returns the counts of the partitions with an ordering key and the most lag, each with its topic's name.
fn backlogs(node: &Node, health: &Health, state: &Ordering) -> Vec<(String, CountWanted)> {
    let of_consumers = progress::of(node, &health.group, ..)
        .map(|row| (row.lag(), &row.topic.name, row.partition, row.committed));
    let shared = health.share_group.iter().flat_map(|group| &group.partitions);
    let shared = shared.map(|row| (row.lag, &row.topic, row.partition, row.start_offset));
    let mut rows = Vec::from_iter(of_consumers.chain(shared));
    rows.retain(|(lag, name, ..)| {
        *lag > 0
            && state
                .topics
                .binary_search_by(|entry| entry.topic.cmp(name))
                .is_ok()
    });
    rows.sort_by_key(|(lag, ..)| Reverse(*lag));
    let counts = rows.into_iter().filter_map(|(_, name, partition, from)| {
        let topic = node.topic_by_name(name)?.id;
        let wanted = CountWanted {
            topic,
            partition,
            from,
            scheme: node
                .groups()
                .slot_scheme(&node.partitions(), &health.group, (topic, partition)),
        };
        Some((name.clone(), wanted))
    });
    counts.take(COUNTED_MAX).collect()
}

async fn add_missing(health: &mut Health, broker: &Arc<Broker>, state: &Ordering) {
    let mut by_topic = BTreeMap::<String, Vec<CountWanted>>::new();
    for (topic, wanted) in broker.with(|core| backlogs(core.node(), health, state)) {
        by_topic.entry(topic).or_default().push(wanted);
    }
    let is_accepted = broker.with(|core| {
        core.node()
            .partitions()
            .accepts(&health.group, SignKind::MissingKeys)
    });
    let effect = if is_accepted || health.share_group.is_some() {
        "Such records keep their order only among themselves."
    } else {
        "Slices merge at such records."
    };
    for (topic, wanted) in by_topic {
        let tasks = broker.count_tasks(wanted.into_iter());
        let Some(counted) = groups::count(broker, tasks.clone()).await else {
            continue;
        };
        let counts = Vec::from_iter(tasks.iter().filter_map(|task| task.result(&counted)));
        let missing: u64 = counts.iter().map(|counts| counts.get(slot_of(None))).sum();
        *health.records_without_ordering_key.get_or_insert(0) += missing;
        if missing > 0 {
            health.ordering.push(format!(
                "The ordering key is missing or unreadable in about {} of the backlog in {} of {topic}. {effect}",
                plural(missing, "record"),
                plural(counts.len() as u64, "partition")
            ));
        }
    }
}

/// Returns the subject of a sentence about a hot key; `None` for a record's key that is not shown.
pub(super) fn hot_key_name(hot: &HotKey) -> Option<String> {
    let Some(by) = &hot.order_by else {
        return hot.key.as_ref().map(key_words);
    };
    Some(match &hot.key {
        _ if hot.is_missing => format!("the slot for records without the ordering key {by}"),
        Some(value) => format!("ordering {} ({by})", key_words(value)),
        None => format!("one value of the ordering key {by} in slot {}", hot.slot),
    })
}

/// Returns what helps a consumer group that a hot key limits.
pub(super) fn hot_key_action(hot: &HotKey) -> &'static str {
    match hot.order_by {
        _ if hot.is_missing => {
            "One member processes all records that lack the ordering key. Check elastic.order.by against such a record, and correct it or add an alternative."
        }
        Some(_) => {
            "One member processes the records of an ordering key's value in order, so more members do not speed them up. Choose a finer ordering key if the application allows it."
        }
        None => {
            "One member processes a key's records in order, so more members do not speed them up. Produce them with a finer key, name a finer header or field with `anabranch group enable --order-by`, or set elastic.order=none if their order does not matter."
        }
    }
}
