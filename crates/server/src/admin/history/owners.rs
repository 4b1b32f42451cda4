//! Looks up which members had a record or a key: finds its partition and its slot, and follows those through the history.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Topics;
use anabranch_core::group::history::History;
use anabranch_core::ids::TopicId;
use anabranch_core::key_text;
use anabranch_core::ordering::{OrderingKey, SlotScheme};
use anabranch_wire::slot::slot_of_offset;
use axum::extract::{Path, Query};
use axum::{Extension, Json};
use serde::Deserialize;

use super::answer::Lookup;
use super::history_of;
use crate::admin::durably::unavailable;
use crate::admin::messages::{partition_of_key, read_off_worker};
use crate::admin::model::{Owners, PartitionOwners};
use crate::admin::records::LogReader;
use crate::admin::routes::{Live, Rejection, bad_request, key_of};
use crate::admin::topics::{no_partition, no_topic};
use crate::admin::visibility::Visibility;
use crate::broker::Broker;
use crate::support::clock::wall_ms;

/// How far the clock of a client that asks for "now" may be ahead, in milliseconds.
const CLOCK_SKEW_MS: i64 = 60_000;

const KEY_AS_TEXT: &str = " The key was taken as UTF-8 text. For a binary number, Avro or a JSON document that can give \
    the wrong member: give 0x and its bytes, or name the offset of one of its records (--offset).";

/// A record or a key, and a time.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::admin) struct Question {
    /// Name of the topic; needed if the group has read several.
    topic: Option<String>,
    /// Number of the partition; needed with `offset` or an ordering key if the topic has several.
    partition: Option<i32>,
    /// The record's log offset, or a slice offset.
    offset: Option<i64>,
    /// The key, or the value of the group's ordering key: text, or `0x` and its bytes in hexadecimal. Beside `offset` it is
    /// used only if the record is deleted.
    key: Option<String>,
    /// The time, in milliseconds since 1970. If absent: when `offset` was committed, or else now.
    at_ms: Option<i64>,
}

pub(in crate::admin) async fn owners(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(question): Query<Question>,
) -> Result<Json<Owners>, Rejection> {
    let history = broker.with(|core| history_of(core.node(), &group))?;
    if question.offset.is_none() && question.key.is_none() {
        return Err(bad_request("name an offset or a key").into());
    }
    if question.at_ms > Some(wall_ms() + CLOCK_SKEW_MS) {
        return Err(bad_request("that time is in the future; check its date and time zone").into());
    }
    let begins_ms = history.begins_ms();
    let topic = match question.topic.clone() {
        Some(topic) if visible.topic(&topic) => topic,
        Some(hidden) => return Err(no_topic(&hidden).into()),
        None => only_topic(&broker, visible, &group, history).await?,
    };
    let refreshed = broker.backend.refresh_topic(&topic).await;
    refreshed.map_err(|why| unavailable("unavailable", &why))?;
    let count = broker.with(|core| Some(core.node().topic_by_name(&topic)?.logs.len()));
    let count = count.ok_or_else(|| no_topic(&topic))?;
    let order_by = broker.with(|core| {
        let node = core.node();
        node.partitions()
            .ordering_key(&group, node.topic_by_name(&topic)?.id)
    });
    if let Some(key) = order_by
        .as_ref()
        .filter(|_| count > 1 && question.partition.is_none() && question.offset.is_none())
    {
        let text = format!(
            "the ordering key {key} does not show which of the {count} partitions of {topic} has a record; name \
             it, as in {topic}:0"
        );
        return Err(bad_request(&text).into());
    }
    let mut partitions = Vec::new();
    for (partition, premise) in question.partitions(&topic, count)? {
        let mut found = look_up(
            &broker,
            &group,
            &topic,
            partition,
            question.clone(),
            order_by.clone(),
        )
        .await?;
        found.text.insert_str(0, premise);
        if question
            .key
            .as_deref()
            .is_some_and(|key| key_text::from_hex(key).is_none())
        {
            found.text.push_str(KEY_AS_TEXT);
        }
        partitions.push(found);
    }
    Ok(Json(Owners {
        group,
        topic,
        begins_ms,
        partitions,
    }))
}

/// Returns the one topic that a group reads or has read.
async fn only_topic(
    broker: &Arc<Broker>,
    visible: Visibility,
    group: &str,
    history: History,
) -> Result<String, Rejection> {
    let mut topics: BTreeSet<String> = broker.with(|core| core.node().topics_read_by(group));
    let found = read_off_worker(Arc::clone(broker), move |_| {
        topics.extend(history.events().map(|event| event.topic));
        topics.retain(|name| !name.is_empty() && visible.topic(name));
        Ok(Vec::from_iter(topics))
    });
    let text = match &found.await?[..] {
        [only] => return Ok(only.clone()),
        [] => format!("the history of group {group:?} has no topic; name one"),
        [first, second, ..] => {
            format!("group {group:?} has read several topics, such as {first} and {second}; name one")
        }
    };
    Err(bad_request(&text).into())
}

impl Question {
    /// Returns the partitions to look in, each with the assumption that leads to it.
    fn partitions(&self, topic: &str, count: usize) -> Result<Vec<(i32, &'static str)>, Rejection> {
        if let Some(partition) = self.partition.or((count == 1).then_some(0)) {
            return Ok(vec![(partition, "")]);
        }
        let Some(key) = self.key.as_ref().filter(|_| self.offset.is_none()) else {
            let text =
                format!("topic {topic} has {count} partitions; name that of the offset, as in {topic}:0");
            return Err(bad_request(&text).into());
        };
        let key = key_text::parse(key);
        let by_java = partition_of_key(&key, count);
        let mut crc = flate2::Crc::new();
        crc.update(&key);
        let by_librdkafka = (crc.sum() as usize).checked_rem(count).unwrap_or(0) as i32;
        if by_java == by_librdkafka {
            return Ok(vec![(
                by_java,
                "If the producer has the default partitioner of Java or librdkafka: ",
            )]);
        }
        Ok(vec![
            (by_java, "If the producer has Java's default partitioner: "),
            (
                by_librdkafka,
                "If the producer has librdkafka's default partitioner: ",
            ),
        ])
    }
}

async fn look_up(
    broker: &Arc<Broker>,
    group: &str,
    topic: &str,
    partition: i32,
    question: Question,
    order_by: Option<OrderingKey>,
) -> Result<PartitionOwners, Rejection> {
    let tp: (TopicId, i32) = key_of(broker, topic, partition)?;
    let reader = broker.with(|core| LogReader::of(core.node(), tp));
    let reader = reader.ok_or_else(|| no_partition(topic, partition))?;
    let end = reader.end;
    let offset = question
        .offset
        .map(|sent| SliceOffset::log_offset(sent, end).unwrap_or(sent));
    if let Some(offset) = offset.filter(|offset| !(0..end).contains(offset)) {
        return Err(bad_request(&format!(
            "{topic}-{partition} has no offset {offset}: it ends before {end}"
        ))
        .into());
    }
    let key = question.key.as_deref().map(key_text::parse);
    let subject = match offset {
        Some(offset) => format!("offset {offset} of {topic}-{partition}"),
        None => format!(
            "{} {} of {topic}-{partition}",
            if order_by.is_some() { "ordering key" } else { "key" },
            key_text::quoted(key.as_deref().unwrap_or_default())
        ),
    };
    let (history, present) = broker.with(|core| {
        let node = core.node();
        history_of(node, group).map(|history| (history, node.groups().present_owners(group, tp)))
    })?;
    read_off_worker(Arc::clone(broker), move |broker| {
        let of_record = match offset.filter(|offset| *offset >= reader.start) {
            Some(offset) => reader
                .visit(broker, offset, 1, |record| {
                    let trace = || history.trace(tp, &present, &|scheme| Some(record.slot(scheme)));
                    ControlFlow::Break((record.offset == offset).then(trace))
                })?
                .break_value()
                .flatten(),
            None => None,
        };
        let key = key.as_deref();
        let slot_by_question = |scheme: &SlotScheme| match scheme.ordering_key() {
            _ if *scheme == SlotScheme::UNORDERED => offset.map(slot_of_offset),
            // The question's key says nothing about a split by another one.
            of_split if of_split != order_by.as_ref() => None,
            _ => scheme.slot_of_value(key?),
        };
        let lookup = Lookup {
            trace: of_record.unwrap_or_else(|| history.trace(tp, &present, &slot_by_question)),
            history,
            subject,
            offset,
            at_ms: question.at_ms,
        };
        Ok(lookup.answer(partition))
    })
    .await
}
