//! Finds the keys behind a slot that is hot or set apart. Counts know only slots, so the backlog is sampled for the slot's keys.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::elastic::Snapshot;
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::limits::ADMIN_VIEWS_MAX;
use anabranch_core::ordering::{OrderingKey, SlotScheme, slot_of};
use anabranch_registry::Part;
use anabranch_wire::slot::Slot;

use crate::admin::bands;
use crate::admin::decoder::Decoder;
use crate::admin::messages::{BYTES, text};
use crate::admin::model::{HotKey, Text};
use crate::admin::records::LogReader;
use crate::broker::Broker;

/// A hot key has at least so many unread records, and a tenth of its partition's.
const RECORDS_MIN: u64 = 100;

/// Reads that are spread over a backlog, so that one meets a burst of a tenth of it; and the bytes of each.
const READS: i64 = 12;
const READ_BYTES: usize = 64 << 10;

/// For how long a sample is used; and one of so few offsets that it is cheap, and soon outdated.
const VALID_FOR: Duration = Duration::from_secs(30);
const SHORT_VALID_FOR: Duration = Duration::from_secs(2);
const SHORT_OFFSETS: Offset = 1_000;

/// The most keys that are kept of one sample.
const KEYS_MAX: usize = 8;

/// A slot of a partition, from an offset on.
#[derive(Clone, Copy)]
pub(super) struct SampledSlot {
    pub(super) partition: (TopicId, i32),
    pub(super) slot: Slot,
    pub(super) from: Offset,
}

/// A frequent key of a slot.
#[derive(Clone)]
pub(super) struct Sample {
    pub(super) value: Vec<u8>,
    pub(super) key: Text,
    offset: Offset,
    /// Its part of the slot's records.
    pub(super) fraction: f64,
}

type SampleKey = (String, LogId, SlotScheme, Slot);

/// Recent samples by group, each with the moment at which it expires.
#[derive(Default)]
pub(in crate::admin) struct KeySamples(Mutex<BTreeMap<SampleKey, (Instant, Vec<Sample>)>>);

impl KeySamples {
    /// Returns the hot key of a partition that `snapshot` has counts of, without its `text`. May block.
    pub(super) fn find(
        &self,
        broker: &Broker,
        decoder: &Decoder,
        group: &str,
        snapshot: &Snapshot,
        key: (TopicId, i32),
    ) -> Option<HotKey> {
        let topic = snapshot.topics.get(&key.0)?;
        let view = topic.partitions.get(&key.1)?;
        let is_hot = |records: u64| records >= RECORDS_MIN.max(view.remaining() / 10);
        let (slot, records) = bands::fullest_slot(&view.reading).filter(|(_, records)| is_hot(*records))?;
        let scheme = broker.with(|core| {
            core.node()
                .groups()
                .slot_scheme(&core.node().partitions(), group, key)
        });
        let order_by = scheme.ordering_key();
        let has_missing = |side| order_by.is_some() && slot == scheme.place(slot_of(None), side);
        let is_missing = has_missing(Offset::MIN) || has_missing(Offset::MAX);
        if is_missing && scheme.deferral().is_some() {
            // Beside a boundary the records without the ordering key share their slot with others.
            return None;
        }
        let sampled = SampledSlot {
            partition: key,
            slot,
            from: broker.with(|core| core.node().groups().committed(group, key))?,
        };
        let sample = self.of_slot(broker, decoder, group, sampled).into_iter().next()?;
        let unread = ((records as f64 * sample.fraction) as u64).min(view.remaining());
        is_hot(unread).then(|| HotKey {
            topic: topic.name.clone(),
            partition: key.1,
            slot: slot.get(),
            key: (!is_missing).then_some(sample.key),
            order_by: order_by.map(OrderingKey::to_string),
            is_missing,
            offset: sample.offset,
            unread,
            partition_unread: view.remaining(),
            text: String::new(),
        })
    }

    /// Returns the most frequent keys of a slot, in that order; none if the log cannot be read. May block.
    pub(super) fn of_slot(
        &self,
        broker: &Broker,
        decoder: &Decoder,
        group: &str,
        sampled: SampledSlot,
    ) -> Vec<Sample> {
        let key = sampled.partition;
        let Some((reader, scheme)) = broker.with(|core| {
            let node = core.node();
            Some((
                LogReader::of(node, key)?,
                node.groups().slot_scheme(&node.partitions(), group, key),
            ))
        }) else {
            return Vec::new();
        };
        let samples = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let id = (group.to_owned(), reader.log, scheme.clone(), sampled.slot);
        let now = Instant::now();
        samples().retain(|_, (expiry, _)| now < *expiry);
        if let Some((_, kept)) = samples().get(&id) {
            return kept.clone();
        }
        let from = sampled.from.max(reader.start);
        let found = sample(broker, decoder, &reader, from, &scheme, sampled.slot).unwrap_or_default();
        let valid_for = if reader.last_stable - from < SHORT_OFFSETS {
            SHORT_VALID_FOR
        } else {
            VALID_FOR
        };
        if samples().len() < ADMIN_VIEWS_MAX {
            samples().insert(id, (Instant::now() + valid_for, found.clone()));
        }
        found
    }
}

fn sample(
    broker: &Broker,
    decoder: &Decoder,
    reader: &LogReader,
    from: Offset,
    scheme: &SlotScheme,
    slot: Slot,
) -> Option<Vec<Sample>> {
    let order_by = scheme.ordering_key();
    // By key: its records, and the offset of the last.
    let mut keys = BTreeMap::<Vec<u8>, (u64, Offset)>::new();
    let (mut next, mut total, mut key_bytes) = (from, 0_u64, 0);
    for step in 0..READS {
        next = next.max(from + (reader.last_stable - from) / READS * step);
        if next >= reader.last_stable {
            break;
        }
        let read = reader.visit(broker, next, READ_BYTES, |one| {
            let key = scheme
                .value_of(&one.record)
                .or_else(|| order_by.map(|_| Cow::default()));
            let key = key.filter(|_| one.slot(scheme) == slot);
            if let Some(key) = key.as_deref().filter(|_| !one.is_aborted) {
                total += 1;
                if let Some(seen) = keys.get_mut(key) {
                    *seen = (seen.0 + 1, one.offset);
                } else if key_bytes < READ_BYTES {
                    key_bytes += key.len();
                    keys.insert(key.to_vec(), (1, one.offset));
                }
            }
            ControlFlow::<()>::Continue(())
        });
        next = read.ok()?.continue_value()?;
    }
    let mut keys = Vec::from_iter(keys);
    keys.sort_by_key(|(_, seen)| std::cmp::Reverse(*seen));
    let described = keys
        .into_iter()
        .take(KEYS_MAX)
        .map_while(|(value, (records, offset))| {
            let key = if order_by.is_some() {
                text(&value, BYTES)
            } else {
                let decoded = reader.visit(broker, offset, 1, |one| {
                    let key = decoder.text(&one.record, Part::Key, BYTES);
                    ControlFlow::Break(key.filter(|_| one.offset == offset))
                });
                decoded.ok()?.break_value()??
            };
            Some(Sample {
                value,
                key,
                offset,
                fraction: records as f64 / total as f64,
            })
        });
    Some(described.collect())
}
