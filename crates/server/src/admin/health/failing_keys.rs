//! Lists the keys whose records keep failing. The core knows them by partition, and an operator wants each key once.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::cursor::Divided;
use anabranch_core::group::account::{ItemizedAccount, SlotState};
use anabranch_core::group::elastic;
use anabranch_core::ids::{Now, TopicId};
use anabranch_core::node::Node;

use super::apart::Viewer;
use super::diagnosis::duration;
use super::keepers::member_name;
use super::stalled_keys::{RecordAddress, may_suspend, read_keys};
use super::{key_words, plural};
use crate::admin::messages::{BYTES, text};
use crate::admin::model::{FailingKey, FailingKeyState, Health};
use crate::admin::routes::Rejection;
use crate::admin::state::Admin;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::{GroupProgress, Progress};

const SET_ASIDE: &str = "A failing key waits in order, and continues by itself when its record succeeds. The log of the \
    retrying member shows the error.";

/// A key in the partitions of one topic in which it fails.
struct KeyFailures {
    topic: TopicId,
    value: Vec<u8>,
    places: Vec<elastic::FailingKey>,
    /// See [`FailingKey::records`].
    records: u64,
}

impl KeyFailures {
    /// Adds the records that wait for the key in a partition of its topic.
    fn count(&mut self, node: &Node, group: &str, partition: &PartitionLag<'_, '_>) {
        let progress = &partition.progress;
        let is_here = |place: &elastic::FailingKey| place.partition == progress.key();
        if !partition.account.total.has_failing_slot && !self.places.iter().any(is_here) {
            return;
        }
        let slot = node
            .groups()
            .slot_of_key(&node.partitions(), group, progress.key(), &self.value);
        let mut lags = partition.account.slots.iter();
        if let Some(lag) = lags.find(|lag| Some(lag.slot) == slot && lag.state == SlotState::Failing) {
            self.records += lag.records;
        } else if self.places.iter().any(is_here) {
            let chains = progress.split.into_iter().flat_map(Divided::chains);
            let mut slices = chains.map(|(_, chain)| chain.slots());
            let slice = slices.find(|slots| slot.is_some_and(|slot| slots.contains(slot)));
            let of_slice = slice.and_then(|slots| partition.reading.records_of(progress, &[slots]).pop());
            self.records += of_slice.unwrap_or(partition.account.total.readable());
        }
    }

    /// Returns the entry without its text; `None` if the user may not see the topic.
    fn into_entry(self, node: &Node, viewer: &Viewer<'_>) -> Option<FailingKey> {
        let topic = &node.topic_by_id(self.topic)?.name;
        let shown = self.places.iter().max_by_key(|place| {
            let is_in_place = matches!(place.state, elastic::FailingKeyState::InPlace);
            (is_in_place, place.failing_ms, Reverse(place.partition))
        })?;
        let (state, member) = match &shown.state {
            elastic::FailingKeyState::InPlace => (FailingKeyState::InPlace, None),
            elastic::FailingKeyState::Retried { member_id } => {
                (FailingKeyState::Retried, Some(member_id.clone()))
            }
            elastic::FailingKeyState::AwaitsTurn => (FailingKeyState::AwaitsTurn, None),
        };
        let may_read = (viewer.may_read)(topic);
        viewer.visible.topic(topic).then(|| FailingKey {
            key: may_read.then(|| text(&self.value, BYTES)),
            topic: topic.clone(),
            partition: shown.partition.1,
            offset: shown.offset,
            state,
            member,
            partitions: self.places.len() as u32,
            failing_ms: self.places.iter().map(|place| place.failing_ms).fold(0, u64::max),
            records: self.records,
            may_read,
            may_suspend_key: false,
            text: String::new(),
        })
    }
}

/// A partition with its account.
struct PartitionLag<'a, 'b> {
    reading: &'b GroupProgress<'a>,
    progress: Progress<'a>,
    account: ItemizedAccount,
}

/// Returns the failing keys of a group in the topics that the user may see, the longest failure first.
pub(super) fn find(
    node: &Node,
    now: Now,
    group: &str,
    in_kafka: &KafkaOffsets,
    viewer: &Viewer<'_>,
) -> Vec<FailingKey> {
    let mut by_key = BTreeMap::<(TopicId, Vec<u8>), Vec<elastic::FailingKey>>::new();
    for place in node.groups().failing_keys(now, group) {
        let id = (place.partition.0, place.key.clone());
        by_key.entry(id).or_default().push(place);
    }
    if by_key.is_empty() {
        return Vec::new();
    }
    let mut keys = Vec::from_iter(by_key.into_iter().map(|((topic, value), places)| KeyFailures {
        topic,
        value,
        places,
        records: 0,
    }));
    let reading = GroupProgress::new(node, group, now);
    for progress in reading.all(in_kafka) {
        let topic = progress.topic.id;
        let mut of_topic = keys.iter_mut().filter(|key| key.topic == topic).peekable();
        if of_topic.peek().is_some() {
            let partition = PartitionLag {
                reading: &reading,
                account: reading.itemized(&progress),
                progress,
            };
            of_topic.for_each(|key| key.count(node, group, &partition));
        }
    }
    let mut entries = Vec::from_iter(keys.into_iter().filter_map(|key| key.into_entry(node, viewer)));
    // The order of the values would tell something about them to a user who may not read them.
    entries.sort_by_cached_key(|entry| {
        (
            Reverse(entry.failing_ms),
            entry.topic.clone(),
            entry.partition,
            entry.offset,
        )
    });
    entries
}

/// Adds the failing keys to a group's health, each with its sentences. `client_ids` is by member id.
pub(super) async fn describe(
    health: &mut Health,
    mut entries: Vec<FailingKey>,
    client_ids: &BTreeMap<String, String>,
    admin: &Admin,
    broker: &Arc<Broker>,
) -> Result<(), Rejection> {
    // Only the record shows which schema its key has.
    let to_decode = |entry: &FailingKey| {
        (entry.may_read && admin.decoder(&entry.topic).has_registry()).then(|| RecordAddress {
            topic: entry.topic.clone(),
            partition: entry.partition,
            offset: entry.offset,
        })
    };
    let records = entries.iter().map(to_decode).collect();
    let decoded = read_keys(admin, broker, &health.group, records).await?;
    for (entry, decoded) in entries.iter_mut().zip(decoded) {
        entry.key = decoded.or(entry.key.take());
        let is_allowed = |key| broker.with(|core| may_suspend(core.node(), &health.group, key));
        entry.may_suspend_key = entry.key.as_ref().is_some_and(is_allowed);
        entry.text = sentences(entry, client_ids);
    }
    if health.condition == "set-apart"
        && entries
            .iter()
            .any(|entry| entry.state != FailingKeyState::InPlace)
    {
        let rest = health.action.as_deref().unwrap_or_default();
        health.action = Some(format!("{SET_ASIDE} {rest}").trim_end().to_owned());
    }
    health.failing_keys = entries;
    Ok(())
}

fn sentences(entry: &FailingKey, client_ids: &BTreeMap<String, String>) -> String {
    let name = entry.key.as_ref().map_or_else(|| "a key".to_owned(), key_words);
    let elsewhere = match entry.partitions {
        ..=1 => String::new(),
        count => format!(" and in {}", plural(u64::from(count - 1), "other partition")),
    };
    let state = match (entry.state, &entry.member) {
        (_, Some(member)) => format!("Member {} retries it.", member_name(member, client_ids)),
        (FailingKeyState::InPlace, None) => "It is not set aside, so other keys wait behind it.".to_owned(),
        (_, None) => "It waits for its next turn.".to_owned(),
    };
    format!(
        "Failing for {}: {name} at offset {} of {}-{}{elsewhere}, with {} waiting. {state}",
        duration(entry.failing_ms),
        entry.offset,
        entry.topic,
        entry.partition,
        plural(entry.records, "record")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_described_with_its_record_its_time_its_backlog_and_its_state() {
        let retried = FailingKey {
            key: Some(text(b"acme", BYTES)),
            topic: "jobs".to_owned(),
            partition: 2,
            offset: 1_145,
            state: FailingKeyState::Retried,
            member: Some("id".to_owned()),
            partitions: 4,
            failing_ms: 45_000,
            records: 1_039,
            may_read: true,
            may_suspend_key: true,
            text: String::new(),
        };
        let client_ids = BTreeMap::from([("id".to_owned(), "jobs-3".to_owned())]);
        assert_eq!(
            sentences(&retried, &client_ids),
            "Failing for 45 s: key \"acme\" at offset 1145 of jobs-2 and in 3 other partitions, with 1,039 records \
             waiting. Member jobs-3 retries it."
        );
        let hidden = |state| FailingKey {
            key: None,
            state,
            member: None,
            partitions: 1,
            records: 1,
            ..retried.clone()
        };
        let start = "Failing for 45 s: a key at offset 1145 of jobs-2, with 1 record waiting.";
        assert_eq!(
            sentences(&hidden(FailingKeyState::AwaitsTurn), &client_ids),
            format!("{start} It waits for its next turn.")
        );
        assert_eq!(
            sentences(&hidden(FailingKeyState::InPlace), &client_ids),
            format!("{start} It is not set aside, so other keys wait behind it.")
        );
    }
}
