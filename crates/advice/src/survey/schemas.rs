//! The schemas that the keys of a sample name, and whether `key:payload` leaves them out.

use std::collections::BTreeSet;

use anabranch_ordering::{Missing, Part, Source, visit_json_fields, without_prefix};

use super::TopicSample;
use super::keys::hash;
use crate::partition_sample::KEY_SCHEMA_HEADER;

/// More ids than these are the first bytes of plain binary keys.
const SCHEMAS_MAX: usize = 32;

/// The length of the prefix that `key:payload` leaves out.
const CONFLUENT_BYTES: usize = 5;

/// The number of schemas among a topic's keys, by where the keys name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySchemas {
    /// In a registry's prefix. Keys without one count as another schema.
    InPrefix(usize),
    /// In a header.
    InHeader(usize),
    /// In the envelope of Kafka Connect's JSON converter.
    InEnvelope(usize),
}

/// The registries' prefixes among a topic's keys.
pub(super) struct Prefixes {
    /// Keys without a prefix count as another schema.
    pub(super) schemas: usize,
    /// The length of the longest prefix, if `key:payload` leaves a part of it in the key.
    pub(super) too_long: Option<usize>,
    /// Whether the sample has keys that `key:payload` joins, and no prefix is too long for it.
    pub(super) are_joined: bool,
}

/// Splits a key into the prefix that names its schema, which may be empty, and the rest.
fn split_prefix(key: &[u8]) -> (&[u8], &[u8]) {
    let length = match key {
        // Apicurio's older id has eight bytes, and no registry counts beyond four.
        [0, 0, 0, 0, 0, a, b, c, d, _, ..] if [a, b, c, d] != [&0; 4] => 9,
        [0, a, b, c, d, ..] if i32::from_be_bytes([*a, *b, *c, *d]) > 0 => CONFLUENT_BYTES,
        // AWS Glue: its version, its compression, and a UUID.
        [3, 0 | 5, ..] if key.len() > 18 => 18,
        // Avro's single-object encoding: a marker, and the schema's fingerprint.
        [0xc3, 1, ..] if key.len() > 10 => 10,
        _ => 0,
    };
    key.split_at(length)
}

/// Returns a hash of the schema in an envelope of Kafka Connect's JSON converter.
fn envelope_schema(key: &[u8]) -> Option<u64> {
    let mut schema = Vec::new();
    let mut has_payload = false;
    let mut has_more = false;
    let is_json = visit_json_fields(key, &mut |field| match field.path[0].as_str() {
        "schema" => {
            schema.extend(field.path.join("/").bytes());
            schema.extend(field.value);
        }
        "payload" => has_payload = true,
        _ => has_more = true,
    });
    (is_json && has_payload && !has_more && !schema.is_empty()).then(|| hash(&schema))
}

impl TopicSample {
    /// Returns the schemas of the keys, if there are several.
    pub fn key_schemas(&self) -> Option<KeySchemas> {
        let headers = self
            .records
            .iter()
            .filter_map(|record| record.header(KEY_SCHEMA_HEADER));
        let envelopes = self.distinct_keys().into_iter().filter_map(envelope_schema);
        let several = |count: usize| (count > 1).then_some(count);
        self.prefixes()
            .and_then(|prefixes| several(prefixes.schemas))
            .map(KeySchemas::InPrefix)
            .or_else(|| several(BTreeSet::from_iter(envelopes).len()).map(KeySchemas::InEnvelope))
            .or_else(|| several(BTreeSet::from_iter(headers).len()).map(KeySchemas::InHeader))
    }

    /// Returns whether the keys are Protobuf messages, some with Confluent's prefix and some without. Only the former
    /// have message indexes, which `key:payload` leaves in.
    pub(super) fn has_mixed_protobuf_keys(&self) -> bool {
        let keys = self.distinct_keys();
        let first_field = Source::Protobuf(Part::Key, vec![1]);
        let is_message = |key: &&[u8]| matches!(first_field.extract_from(key), Ok(_) | Err(Missing::NoField));
        let has_prefix = |key: &&[u8]| split_prefix(key).0.len() == CONFLUENT_BYTES;
        let is_bare = |key: &&[u8]| key.first().is_some_and(|first| *first != 0);
        keys.iter().any(has_prefix) && keys.iter().any(is_bare) && keys.iter().all(is_message)
    }

    fn distinct_keys(&self) -> BTreeSet<&[u8]> {
        let keys = self.records.iter().filter_map(|record| record.key.as_deref());
        keys.collect()
    }

    /// Returns the prefixes of the keys; `None` if they seem to be plain keys.
    pub(super) fn prefixes(&self) -> Option<Prefixes> {
        let keys = self.distinct_keys();
        let may_be_numbers = keys.iter().all(|key| matches!(key.len(), 8 | 16));
        let split = |key| match split_prefix(key) {
            // A small number of eight bytes, and the first byte of a second one.
            ([0, 0, 0, 0, 0, .., 0], _) if may_be_numbers => (&[][..], key),
            parts => parts,
        };
        let parts = Vec::from_iter(keys.iter().copied().map(split));
        let ids = BTreeSet::from_iter(parts.iter().map(|(prefix, _)| *prefix));
        let payloads = BTreeSet::from_iter(parts.iter().map(|(_, payload)| *payload));
        let prefixed = parts.iter().filter(|(prefix, _)| !prefix.is_empty()).count();
        // The same payload under two ids is the proof. Numbers of 8 bytes, and pairs of them, need it.
        let has_proof = keys.len() - payloads.len() > keys.len() / 500;
        let ids_repeat = prefixed > 0 && prefixed >= 2 * ids.len();
        // Plain keys can look like an id after a zero, but hardly like the longer markers.
        let is_marked = ids.iter().all(|prefix| prefix.first() > Some(&0));
        if (ids.len() > SCHEMAS_MAX && !is_marked) || !(has_proof || (ids_repeat && !may_be_numbers)) {
            return None;
        }
        let longest = ids.iter().map(|prefix| prefix.len()).max();
        let too_long = longest.filter(|length| *length > CONFLUENT_BYTES);
        let joined = BTreeSet::from_iter(keys.iter().copied().map(without_prefix));
        Some(Prefixes {
            schemas: ids.len(),
            too_long,
            are_joined: too_long.is_none() && joined.len() < keys.len(),
        })
    }
}
