//! Finds the key behind a hot slot. Counts know only slots, so the backlog is sampled for the slot's keys.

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
use anabranch_wire::slot::{Slot, slot_of_key};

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

/// For how long a sample is used.
const VALID_FOR: Duration = Duration::from_secs(30);

/// The most frequent key of a slot.
#[derive(Clone)]
struct Sample {
    key: Text,
    offset: Offset,
    /// Its part of the slot's records.
    fraction: f64,
}

type SampleKey = (String, LogId, SlotScheme, Slot);

/// Recent samples, by group.
#[derive(Default)]
pub(in crate::admin) struct KeySamples(Mutex<BTreeMap<SampleKey, (Instant, Option<Sample>)>>);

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
        let (reader, committed) = broker
            .with(|core| LogReader::of(core.node(), key).zip(core.node().groups().committed(group, key)))?;
        let samples = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
        let id = (group.to_owned(), reader.log, scheme.clone(), slot);
        samples().retain(|_, (at, _)| at.elapsed() < VALID_FOR);
        let kept = samples().get(&id).map(|(_, sample)| sample.clone());
        let sample = kept.unwrap_or_else(|| {
            let sample = sample(
                broker,
                decoder,
                &reader,
                committed.max(reader.start),
                &scheme,
                slot,
            );
            if samples().len() < ADMIN_VIEWS_MAX {
                samples().insert(id, (Instant::now(), sample.clone()));
            }
            sample
        })?;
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
}

fn sample(
    broker: &Broker,
    decoder: &Decoder,
    reader: &LogReader,
    from: Offset,
    scheme: &SlotScheme,
    slot: Slot,
) -> Option<Sample> {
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
            let is_in_slot = |ordinary| scheme.place(ordinary, one.offset) == slot;
            let key = match order_by {
                Some(by) => {
                    let value = by.extract(&one.record);
                    is_in_slot(slot_of(value.as_deref())).then(|| value.unwrap_or_default())
                }
                None => one
                    .record
                    .key
                    .filter(|key| is_in_slot(slot_of_key(key)))
                    .map(Cow::Borrowed),
            };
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
    let (value, (records, offset)) = keys.into_iter().max_by_key(|(_, seen)| *seen)?;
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
        key,
        offset,
        fraction: records as f64 / total as f64,
    })
}
