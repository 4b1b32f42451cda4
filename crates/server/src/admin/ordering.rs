//! The ordering keys of a group, whether a change of its order holds yet, and the ordering key of a record.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Topics;
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::ordering::OrderingKey;
use anabranch_wire::batch::Record;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::{Extension, Json};
use serde::Deserialize;

use super::durably::{durable, unavailable};
use super::health::{key_words, plural};
use super::messages::{BYTES, read_off_worker, text};
use super::model::{FormerSplit, Ordering, RecordOrdering, TopicOrdering};
use super::records::{LogReader, SeesRecords};
use super::routes::{Live, Rejection, bad_request, key_of, refused};
use super::visibility::Visibility;
use crate::broker::Broker;

/// Topics that a sentence names for one ordering key.
const NAMED_MAX: usize = 4;

/// A record whose ordering key is wanted.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordQuery {
    /// The topic of a record whose ordering key is wanted.
    topic: Option<String>,
    /// Its partition.
    partition: Option<i32>,
    /// Its log offset, or a slice offset.
    offset: Option<i64>,
}

pub(super) async fn ordering(
    Live(broker): Live,
    SeesRecords(sees_records): SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(query): Query<RecordQuery>,
) -> Result<Json<Ordering>, Rejection> {
    // Another node may just have stored the change.
    let refreshed = broker.backend.refresh_settings().await;
    refreshed.map_err(|why| unavailable("unavailable", &why))?;
    let is_consumer_group = super::custody::is_known(&broker, &group);
    let found = broker.with(|core| {
        let node = core.node();
        let exists = is_consumer_group || node.shares().groups().contains_key(&group);
        exists.then(|| (state(node, &visible, &group), node.state_lsn()))
    });
    let Some((mut ordering, after)) = found else {
        return Err(refused(
            StatusCode::NOT_FOUND,
            "not-found",
            &format!("there is no group {group:?}"),
        )
        .into());
    };
    // A crash must not bring back a split that this response shows as ended.
    durable(&broker, after).await?;
    match (query.topic, query.partition, query.offset) {
        (Some(topic), Some(partition), Some(offset)) if sees_records && visible.records(&topic) => {
            let refreshed = broker.backend.refresh_topic(&topic).await;
            refreshed.map_err(|why| unavailable("unavailable", &why))?;
            let tp = key_of(&broker, &topic, partition)?;
            ordering.record = read_record(broker, &group, tp, offset).await?;
        }
        (Some(_), Some(_), Some(_)) | (None, None, None) => {}
        _ => return Err(bad_request("a record needs all of topic, partition and offset").into()),
    }
    Ok(Json(ordering))
}

/// Returns the ordering key of a topic in a group of either kind.
fn ordering_key(node: &Node, group: &str, topic: TopicId) -> Option<OrderingKey> {
    if node.shares().groups().contains_key(group) {
        node.share_settings(group)
            .ordering_key(&node.topic_by_id(topic)?.name)
    } else {
        node.partitions().ordering_key(group, topic)
    }
}

/// Describes the ordering key of a topic in a group; `None` if it has none.
pub(super) fn of_topic(node: &Node, group: &str, topic: &str) -> Option<TopicOrdering> {
    let key = ordering_key(node, group, node.topic_by_name(topic)?.id)?;
    Some(TopicOrdering {
        topic: topic.to_owned(),
        order_by: key.to_string(),
    })
}

/// Describes the order of a group, without a record.
pub(super) fn state(node: &Node, visible: &Visibility, group: &str) -> Ordering {
    let former = node.groups().splits_in_former_order(&node.partitions(), group);
    let pending = former.iter().filter_map(|((topic, partition), scheme)| {
        let topic = node
            .topic_by_id(*topic)
            .filter(|topic| visible.topic(&topic.name))?;
        Some(FormerSplit {
            topic: topic.name.clone(),
            partition: *partition,
            split_by: scheme.to_string(),
        })
    });
    let topics = node
        .share_topics(group)
        .into_iter()
        .filter(|name| visible.topic(name));
    let topics = topics.filter_map(|name| of_topic(node, group, name));
    let mut ordering = Ordering {
        holds: former.is_empty(),
        pending: pending.collect(),
        topics: topics.collect(),
        ..Ordering::default()
    };
    let obstacle = obstacle(node, group).filter(|_| !ordering.holds);
    ordering.needs_operator = obstacle.is_some();
    ordering.text = if ordering.holds {
        holding_text(&ordering.topics)
    } else {
        pending_text(&ordering.pending, obstacle)
    };
    if !ordering.holds && node.groups().is_deferring(group) {
        ordering.text +=
            " The change cancels the group's deferral: new records wait until the backlog is gone.";
    }
    ordering
}

fn holding_text(topics: &[TopicOrdering]) -> String {
    if topics.is_empty() {
        return "The order that the group's settings ask for holds.".to_owned();
    }
    let mut by_key = BTreeMap::<&str, Vec<&str>>::new();
    for entry in topics {
        by_key.entry(&entry.order_by).or_default().push(&entry.topic);
    }
    let clauses = by_key.iter().map(|(key, names)| match names.len() {
        ..=NAMED_MAX => format!("{key} in {}", names.join(", ")),
        count => format!("{key} in {count} topics"),
    });
    format!("The ordering key is {}.", Vec::from_iter(clauses).join("; "))
}

/// Returns why no split of a group can end now, and what would let it, as a sentence.
fn obstacle(node: &Node, group: &str) -> Option<&'static str> {
    if node.groups().brakes(group).is_suspended {
        Some("That waits while the group is suspended; `anabranch group continue` lets it begin.")
    } else {
        (!node.groups().has_members(group)).then_some("That waits until the group has members.")
    }
}

fn pending_text(pending: &[FormerSplit], obstacle: Option<&str>) -> String {
    let place = match pending {
        [] => "a hidden topic".to_owned(),
        [only] => format!("{}-{}", only.topic, only.partition),
        [first, others @ ..] => format!(
            "{}-{} and {}",
            first.topic,
            first.partition,
            plural(others.len() as u64, "other partition")
        ),
    };
    let obstacle = obstacle.map_or_else(String::new, |why| {
        format!(
            " {why} Records until then may be out of the new order. To have it hold at once, end the split with \
             `anabranch group reset --shift-by 0`, which repeats what the faster slices have processed."
        )
    });
    format!(
        "The new order does not hold yet in {place}: the former split ends first, when one member has taken all \
         slices and caught up with the furthest.{obstacle}"
    )
}

async fn read_record(
    broker: Arc<Broker>,
    group: &str,
    tp: (TopicId, i32),
    offset: Offset,
) -> Result<Option<RecordOrdering>, Rejection> {
    let found =
        broker.with(|core| ordering_key(core.node(), group, tp.0).zip(LogReader::of(core.node(), tp)));
    let Some((key, reader)) = found else {
        return Ok(None);
    };
    let offset = SliceOffset::log_offset(offset, reader.end).unwrap_or(offset);
    if !(reader.start..reader.end).contains(&offset) {
        return Ok(None);
    }
    let first = read_off_worker(broker, move |broker| {
        reader.visit(broker, offset, 1, |first| {
            ControlFlow::Break((first.offset == offset).then(|| describe_record(&key, &first.record)))
        })
    });
    Ok(first.await?.break_value().flatten())
}

fn describe_record(key: &OrderingKey, record: &Record<'_>) -> RecordOrdering {
    let value = key.extract(record).map(|value| text(&value, BYTES));
    let reasons = key
        .sources()
        .iter()
        .filter_map(|source| Some(format!("{source}: {}", source.extract(record).err()?)));
    RecordOrdering {
        slot: key.slot(record).get(),
        text: match &value {
            Some(value) => format!("The record has ordering {} ({key}).", key_words(value)),
            None => format!(
                "The record lacks its ordering key ({}).",
                Vec::from_iter(reasons).join("; ")
            ),
        },
        value,
    }
}
