//! Names the keys in the slots that are set apart. Settings name the braked ones, and a sample shows all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::group::account::{SlotLag, SlotState};
use anabranch_core::group::{Part, PartBrake};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::slot::Slot;

use super::{Report, Viewer};
use crate::admin::health::hot_keys::SampledSlot;
use crate::admin::health::{key_words, plural};
use crate::admin::messages::{BYTES, read_off_worker, text};
use crate::admin::model::{Apart, KeyApart, Text};
use crate::admin::routes::Rejection;
use crate::admin::state::Admin;
use crate::broker::Broker;
use crate::broker::apart::GroupApart;

/// A slot is sampled in so many partitions: those in which it has the most records.
const PARTITIONS_MAX: usize = 4;

/// After so long no further sample is begun.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

/// A sample begins so many offsets before a slot's own, to find a neighbour that has no record waiting yet.
const LOOK_BACK: Offset = 200;

/// The most loud keys in a response, and the most neighbours of one key.
const LOUD_MAX: usize = 16;
const NEIGHBOURS_MAX: usize = 5;

/// A slot that is set apart, in all partitions.
#[derive(Default)]
pub(super) struct SlotApart {
    /// The key and its brake; `None` for a loud slot.
    braked: Option<(Vec<u8>, PartBrake)>,
    key: Option<Text>,
    records: u64,
    /// Where the user may have it sampled.
    places: Vec<SlotPlace>,
    neighbours: Vec<Text>,
}

struct SlotPlace {
    topic: String,
    records: u64,
    sampled: SampledSlot,
}

/// Returns an entry for each braked key, and one for each loud slot that has records.
pub(super) fn find(
    node: &Node,
    group: &str,
    apart: &GroupApart,
    by_partition: &BTreeMap<(TopicId, i32), Vec<SlotLag>>,
    viewer: &Viewer<'_>,
) -> Vec<SlotApart> {
    let groups = node.groups();
    let topics = node.partitions();
    let read = node.topics_read_by(group);
    let sees_keys = !read.is_empty() && read.iter().all(|topic| (viewer.may_read)(topic));
    let mut braked = Vec::from_iter(apart.brakes.parts.iter().filter_map(|(part, brake)| {
        let value = Part::key(part)?;
        Some(SlotApart {
            braked: Some((value.to_vec(), *brake)),
            key: sees_keys.then(|| text(value, BYTES)),
            ..SlotApart::default()
        })
    }));
    let mut loud = BTreeMap::<Slot, SlotApart>::new();
    for (key, lags) in by_partition {
        let Some(topic) = node
            .topic_by_id(key.0)
            .filter(|topic| viewer.visible.topic(&topic.name))
        else {
            continue;
        };
        let scheme = groups.slot_scheme(&topics, group, *key);
        let values = braked.iter().filter_map(|entry| entry.braked.as_ref());
        let slots = Vec::from_iter(values.map(|(value, _)| scheme.ordinary().slot_of_value(value)));
        for lag in lags {
            let add = |entry: &mut SlotApart, may_sample: bool| {
                entry.records += lag.records;
                entry.places.extend(may_sample.then(|| SlotPlace {
                    topic: topic.name.clone(),
                    records: lag.records,
                    sampled: SampledSlot {
                        partition: *key,
                        slot: lag.slot,
                        from: lag.from.saturating_sub(LOOK_BACK),
                    },
                }));
            };
            let owners = braked.iter_mut().zip(slots.iter());
            let owners = owners.filter(|(_, slot)| **slot == Some(lag.slot));
            let mut is_braked = false;
            for (entry, _) in owners {
                add(entry, sees_keys);
                is_braked = true;
            }
            if !is_braked && lag.records > 0 && lag.state != SlotState::Failing {
                add(loud.entry(lag.slot).or_default(), (viewer.may_read)(&topic.name));
            }
        }
    }
    let mut loud = Vec::from_iter(loud.into_values());
    loud.sort_by_key(|entry| Reverse(entry.records));
    braked.extend(loud.into_iter().take(LOUD_MAX));
    braked.sort_by_key(|entry| Reverse(entry.records));
    for entry in &mut braked {
        entry.places.sort_by_key(|place| Reverse(place.records));
        entry.places.truncate(PARTITIONS_MAX);
    }
    braked
}

impl Report {
    /// Samples the slots for the keys in them.
    pub(in crate::admin::health) async fn name_keys(
        mut self,
        admin: &Admin,
        broker: &Arc<Broker>,
    ) -> Result<Self, Rejection> {
        if self.slots.iter().all(|slot| slot.places.is_empty()) {
            return Ok(self);
        }
        let admin = admin.clone();
        read_off_worker(Arc::clone(broker), move |broker| {
            let deadline = Instant::now() + SAMPLE_TIME;
            for slot in &mut self.slots {
                slot.name_keys(&admin, broker, &self.group, deadline);
            }
            Ok(self)
        })
        .await
    }
}

impl SlotApart {
    fn name_keys(&mut self, admin: &Admin, broker: &Broker, group: &str, deadline: Instant) {
        // By value: an estimate of its records, and its text.
        let mut found = BTreeMap::<Vec<u8>, (f64, Text)>::new();
        for place in self.places.iter().take_while(|_| Instant::now() < deadline) {
            let decoder = admin.decoder(&place.topic);
            for sample in admin
                .key_samples()
                .of_slot(broker, &decoder, group, place.sampled)
            {
                found.entry(sample.value).or_insert((0.0, sample.key)).0 +=
                    sample.fraction * place.records as f64;
            }
        }
        if let Some((value, _)) = &self.braked {
            found.remove(value);
        }
        let mut found = Vec::from_iter(found.into_values());
        found.sort_by(|one, other| other.0.total_cmp(&one.0));
        let mut keys = found.into_iter().map(|(_, key)| key);
        if self.braked.is_none() {
            self.key = keys.next();
        }
        self.neighbours = keys.take(NEIGHBOURS_MAX).collect();
    }
}

/// Adds the keys to a document, each with a sentence.
pub(super) fn describe(slots: Vec<SlotApart>, document: &mut Apart) {
    for slot in slots {
        let brake = slot.braked.map(|(_, brake)| brake).unwrap_or_default();
        let (state, heading) = match brake.records_per_second {
            _ if brake.is_suspended => ("suspended", "Suspended".to_owned()),
            Some(rate) => (
                "limited",
                format!("Limited to {} a second", plural(rate, "record")),
            ),
            None => ("loud", "Loud".to_owned()),
        };
        let name = slot.key.as_ref().map_or_else(|| "a key".to_owned(), key_words);
        let neighbours = match Vec::from_iter(slot.neighbours.iter().map(key_words)).as_slice() {
            [] => String::new(),
            [only] => format!(" Its slot also has {only}, which waits with it."),
            all => format!(" Its slot also has {}, which wait with it.", all.join(", ")),
        };
        let records = plural(slot.records, "record");
        document
            .details
            .push(format!("{heading}: {name}, with {records}.{neighbours}"));
        document.keys.push(KeyApart {
            state: state.to_owned(),
            key: slot.key,
            records: slot.records,
            neighbours: slot.neighbours,
        });
    }
}
