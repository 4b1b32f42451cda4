//! Names the key of each record at which a group is stalled, to users who may read its topic.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::group::{Part, PartBrake};
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_registry::Part as RecordPart;

use super::{key_words, plural};
use crate::admin::messages::{BYTES, read_off_worker, text};
use crate::admin::model::{Health, Stall, Text};
use crate::admin::records::LogReader;
use crate::admin::routes::Rejection;
use crate::admin::state::Admin;
use crate::broker::Broker;

/// After so long no further record is read.
const READ_TIME: Duration = Duration::from_secs(1);

/// The sentence names so many keys.
const NAMES_MAX: usize = 3;

/// A record of a group's topic.
pub(super) struct RecordAddress {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: Offset,
}

impl RecordAddress {
    /// Returns the value by which a group orders the record; `None` if it has none, or cannot be read. May block.
    fn key(&self, admin: &Admin, broker: &Broker, group: &str) -> Option<Text> {
        let (reader, scheme) = broker.with(|core| {
            let node = core.node();
            let tp = (node.topic_by_name(&self.topic)?.id, self.partition);
            let scheme = node.groups().slot_scheme(&node.partitions(), group, tp);
            Some((LogReader::of(node, tp)?, scheme))
        })?;
        if !(reader.start..reader.end).contains(&self.offset) {
            return None;
        }
        let first = reader.visit(broker, self.offset, 1, |first| {
            let key = match scheme.ordering_key() {
                Some(_) => scheme.value_of(&first.record).map(|value| text(&value, BYTES)),
                None => admin
                    .decoder(&self.topic)
                    .text(&first.record, RecordPart::Key, BYTES),
            };
            ControlFlow::Break(key.filter(|_| first.offset == self.offset))
        });
        first.ok()?.break_value()?
    }
}

/// Returns the key of each record, in their order. One that is `None` is not read.
pub(super) async fn read_keys(
    admin: &Admin,
    broker: &Arc<Broker>,
    group: &str,
    records: Vec<Option<RecordAddress>>,
) -> Result<Vec<Option<Text>>, Rejection> {
    if records.iter().all(Option::is_none) {
        return Ok(vec![None; records.len()]);
    }
    let admin = admin.clone();
    let group = group.to_owned();
    read_off_worker(Arc::clone(broker), move |broker| {
        let deadline = Instant::now() + READ_TIME;
        let key = |record: Option<RecordAddress>| {
            let record = record.filter(|_| Instant::now() < deadline)?;
            record.key(&admin, broker, &group)
        };
        Ok(records.into_iter().map(key).collect())
    })
    .await
}

/// Returns whether the state of a group allows `group suspend --key` for a key that is not suspended yet.
pub(super) fn may_suspend(node: &Node, group: &str, key: &Text) -> bool {
    let part = Part::Key(key.shown_bytes());
    let brake = node.groups().brakes(group).part(&part);
    let suspended = PartBrake {
        is_suspended: true,
        ..brake
    };
    let change = BTreeMap::from([(part, suspended)]);
    !key.cut && !brake.is_suspended && node.set_part_brakes(group, &change, false).is_ok()
}

/// Adds the key to each stall that the user may read, and names the keys in the summary.
pub(super) async fn describe(
    health: &mut Health,
    admin: &Admin,
    broker: &Arc<Broker>,
) -> Result<(), Rejection> {
    let address = |stall: &Stall| {
        stall.may_read.then(|| RecordAddress {
            topic: stall.topic.clone(),
            partition: stall.partition,
            offset: stall.offset,
        })
    };
    let records = health.stalls.iter().map(address).collect();
    let keys = read_keys(admin, broker, &health.group, records).await?;
    for (stall, key) in health.stalls.iter_mut().zip(keys) {
        // Those members are not at that record, so its key is not what stops them.
        let is_at_record = !stall.at_gap && !stall.needs_restart;
        stall.may_suspend_key = key.as_ref().is_some_and(|key| {
            is_at_record && broker.with(|core| may_suspend(core.node(), &health.group, key))
        });
        stall.key = key;
    }
    if let Some(sentence) = sentence(&health.stalls) {
        health.summary = format!("{} {sentence}", health.summary);
    }
    Ok(())
}

/// Returns a sentence that names the keys of stalls; `None` if none is known.
fn sentence(stalls: &[Stall]) -> Option<String> {
    if let [only] = stalls {
        let name = key_words(only.key.as_ref()?);
        return Some(format!("The record at offset {} has {name}.", only.offset));
    }
    let mut names = Vec::new();
    for name in stalls
        .iter()
        .filter_map(|stall| stall.key.as_ref())
        .map(key_words)
    {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let others = names.len().saturating_sub(NAMES_MAX);
    names.truncate(NAMES_MAX);
    names.extend((others > 0).then(|| plural(others as u64, "other key")));
    let listed = match names.split_last()? {
        (only, []) => only.clone(),
        (last, first) => format!("{} and {last}", first.join(", ")),
    };
    Some(format!("The records at which it waits have {listed}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(keys: &[Option<&[u8]>]) -> Option<String> {
        let stall = |key: &Option<&[u8]>| Stall {
            offset: 7,
            key: key.map(|key| text(key, BYTES)),
            ..Stall::default()
        };
        sentence(&Vec::from_iter(keys.iter().map(stall)))
    }

    #[test]
    fn the_sentence_names_each_key_once_and_counts_those_beyond_three() {
        assert_eq!(named(&[]), None);
        assert_eq!(named(&[None]), None);
        assert_eq!(named(&[None, None]), None);
        assert_eq!(
            named(&[Some(b"\x1b[2J")]).unwrap(),
            "The record at offset 7 has key 0x1b5b324a."
        );
        assert_eq!(
            named(&[Some(b"a"), None, Some(b"a")]).unwrap(),
            "The records at which it waits have key \"a\"."
        );
        assert_eq!(
            named(&[b"a", b"b", b"a", b"c", b"d", b"e"].map(|key| Some(&key[..]))).unwrap(),
            "The records at which it waits have key \"a\", key \"b\", key \"c\" and 2 other keys."
        );
    }
}
