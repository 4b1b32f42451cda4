//! Finds out what an operator may have meant by a key that no sampled record has: a value of another field, or a key with
//! the same meaning in other bytes. That only words an error.

use std::collections::BTreeMap;

use anabranch_core::key_text;
use anabranch_core::ordering::{OrderingKey, Part, Source, visit_json_fields};
use anabranch_wire::batch::Record;

/// The place of a value in the records of a topic.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sighting {
    topic: String,
    /// `None` for the key that the group goes by.
    field: Option<Source>,
    /// The ordering key of the group in that topic.
    order_by: Option<OrderingKey>,
    value: Vec<u8>,
}

impl Sighting {
    /// Returns a clause on where a key was seen, and what to do.
    pub(super) fn text(&self, key: &[u8]) -> String {
        let topic = &self.topic;
        let value = key_text::quoted(&self.value);
        let Some(field) = &self.field else {
            return format!(
                "topic {topic} has the key {value}; if {} means that, give it so",
                key_text::quoted(key)
            );
        };
        let in_use = match &self.order_by {
            Some(order_by) => format!("the ordering key {order_by}"),
            None => "the record key".to_owned(),
        };
        format!(
            "{value} was seen in {field} of topic {topic}, but the group goes by {in_use} there; \
             `anabranch group enable --order-by` changes that"
        )
    }
}

/// The keys that no record has had so far.
#[derive(Debug, Default)]
pub(super) struct MissingKeys {
    /// Each with its most telling sighting.
    pub(super) keys: BTreeMap<Vec<u8>, Option<Sighting>>,
    /// The keys that each value may stand for.
    by_value: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
}

/// Returns a key, and the bytes that a producer may have written for it.
fn encodings(key: &[u8]) -> Vec<Vec<u8>> {
    let text = key_text::word(key);
    let long = text
        .parse::<i64>()
        .ok()
        .map(|number| number.to_be_bytes().to_vec());
    let int = text
        .parse::<i32>()
        .ok()
        .map(|number| number.to_be_bytes().to_vec());
    let uuid_or_digits = key_text::from_hex(&format!("0x{}", text.replace('-', "")));
    let others = [long, int, uuid_or_digits, Some(text.into_bytes())];
    let others = others.into_iter().flatten().filter(|other| other != key);
    others.chain([key.to_vec()]).collect()
}

impl MissingKeys {
    pub(super) fn new<'a>(keys: impl Iterator<Item = &'a Vec<u8>>) -> Self {
        let mut missing = Self::default();
        for key in keys {
            missing.keys.insert(key.clone(), None);
            for value in encodings(key) {
                missing.by_value.entry(value).or_default().push(key.clone());
            }
        }
        missing
    }

    /// Notes a record of a topic, in which the group's ordering key has the value `key`.
    pub(super) fn note(
        &mut self,
        topic: &str,
        order_by: Option<&OrderingKey>,
        key: Option<&[u8]>,
        record: &Record<'_>,
    ) {
        if let Some(key) = key {
            self.keys.remove(key);
        }
        let needs_fields = self.keys.values().any(Option::is_none);
        let mut sight = |value: &[u8], field: &dyn Fn() -> Option<Source>| {
            for meant in self.by_value.get(value).into_iter().flatten() {
                if let Some(sighting) = self.keys.get_mut(meant)
                    && sighting
                        .as_ref()
                        .is_none_or(|former| former.field.is_some() && field().is_none())
                {
                    *sighting = Some(Sighting {
                        topic: topic.to_owned(),
                        field: field(),
                        order_by: order_by.cloned(),
                        value: value.to_vec(),
                    });
                }
            }
        };
        if let Some(key) = key {
            sight(key, &|| None);
        }
        if !needs_fields {
            return;
        }
        if let Some(key) = record.key {
            sight(key, &|| Some(Source::Key));
        }
        for header in record.headers.into_iter().map_while(Result::ok) {
            if let (Ok(name), Some(value)) = (str::from_utf8(header.key), header.value) {
                sight(value, &|| Some(Source::Header(name.to_owned())));
            }
        }
        for (part, bytes) in [(Part::Key, record.key), (Part::Value, record.value)] {
            visit_json_fields(bytes.unwrap_or_default(), &mut |field| {
                sight(field.value, &|| Some(Source::Json(part, field.path.to_vec())));
            });
        }
    }
}
