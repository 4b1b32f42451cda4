//! Runs with an ordering key. A record is about an *entity*, which its producer writes into a header or a field.
//!
//! The oracles take the entity from the record's number, and compute its slot here. They use nothing of the
//! crate `anabranch-ordering`.

use std::collections::BTreeSet;

use anabranch_wire::batch::{BatchBuilder, HeaderField};
use anabranch_wire::slot::{Slot, slot_of_key};

use crate::oracle::Oracles;
use crate::plan::{Keys, Plan, tenants};
use crate::record::{ENTITY_IDS, often_lacks_key};

/// The runs of this seed and all above have an ordering key, but for every second one with tenants.
pub const FIRST_SEED: u64 = 1_000_000_000_000;
pub(crate) const SETTING: &str = "elastic.order.by";
/// Finds the entity wherever an [`Envelope`] has it.
pub(crate) const ORDER_BY: &str = "header:entity,key:/of/entity,key:#2.1";

/// Gives the records of a run entities and its groups the ordering key, if its seed says so.
pub(crate) fn arrange(seed: u64, plan: &mut Plan, oracle: &mut Oracles) {
    if seed >= FIRST_SEED && (seed < tenants::FIRST_SEED || seed.is_multiple_of(2)) {
        oracle.ledger.base = ENTITY_IDS;
        // No server samples the records here, so the operator names each topic and the one Protobuf message. The
        // settings are stored in reverse, and the broker keeps messages only beside their ordering key.
        let topics = BTreeSet::from_iter(plan.groups.iter().flat_map(|group| group.topics.clone()));
        let entries = |rest: &str| {
            let all = topics.iter().map(|topic| format!("{topic}={ORDER_BY}{rest}"));
            Vec::from_iter(all).join(";")
        };
        if plan.keys != Keys::OftenMissing {
            plan.configure_groups("elastic.order.messages", &entries(" 2:000000010000"));
        }
        plan.configure_groups(SETTING, &format!("{};{ORDER_BY}", entries("")));
    }
}

/// Returns the slot of an entity's records, as `docs/format/ordering-keys.md` defines it.
pub(crate) fn slot(entity: Option<&[u8]>) -> Slot {
    let number = entity.map_or(0, |entity| slot_of_key(entity).get().max(1));
    Slot::new(number).expect("a hash gives a slot")
}

/// The key and the header of a record.
pub(crate) struct Envelope<'a> {
    pub(crate) key: Option<Vec<u8>>,
    header: Option<&'a [u8]>,
}

impl<'a> Envelope<'a> {
    /// Wraps a record's own key.
    pub(crate) fn plain(key: Option<&[u8]>) -> Self {
        Self {
            key: key.map(<[u8]>::to_vec),
            header: None,
        }
    }

    /// Writes a short entity in a form that `number` chooses, so that its records have different keys.
    pub(crate) fn of(entity: Option<&'a [u8]>, number: u64) -> Self {
        let json = |field: &str| format!(r#"{{"entity":{number},"of":{{"entity":{field}}}}}"#).into_bytes();
        let form = number % 5;
        let Some(entity) = entity else {
            let key = match form {
                0 => None,
                1 => Some(json("null")),
                2 => Some(json("[1]")),
                _ => Some(json("\"cut")),
            };
            return Self { key, header: None };
        };
        // A second Protobuf message is a barrier, unless the groups accept records without a key.
        let schema = if often_lacks_key(number) { number as u8 } else { 0 };
        let prefix = [0, 0, 0, 1, schema];
        let length = entity.len() as u8;
        let key = match form {
            0 | 1 => {
                return Self {
                    key: (form == 1).then(|| json("7")),
                    header: Some(entity),
                };
            }
            2 | 3 if entity.is_ascii() => {
                let escaped = String::from_iter(entity.iter().map(|byte| format!("\\u{byte:04x}")));
                let document = json(&format!("\"{escaped}\""));
                if form == 2 {
                    document
                } else {
                    [&prefix[..], &document].concat()
                }
            }
            _ => [&prefix[..], &[0, 0x12, length + 2, 0x0a, length], entity].concat(),
        };
        Self {
            key: Some(key),
            header: None,
        }
    }

    pub(crate) fn append(&self, batch: &mut BatchBuilder, timestamp_ms: i64, value: &[u8]) {
        let header = self.header.map(|entity| HeaderField {
            key: "entity",
            value: Some(entity),
        });
        batch.append(timestamp_ms, self.key.as_deref(), Some(value), header.as_slice());
    }
}
