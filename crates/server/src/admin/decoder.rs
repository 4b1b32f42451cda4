//! Decodes the keys and values of one request and topic with the schema registry, if there is one, in a
//! bounded time.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_registry::{Decoded, Part, Registry};
use anabranch_wire::batch::Record;

use super::messages::{BYTES, text};
use super::model::{DecodedText, Text};

/// After so much decoding a request starts no further batch; after the second it decodes nothing more.
const TIME_BUDGET: Duration = Duration::from_secs(1);
const TIME_MAX: Duration = Duration::from_secs(20);

pub(super) struct Decoder {
    registry: Option<Arc<Registry>>,
    topic: String,
    spent: Cell<Duration>,
}

fn bytes_of<'a>(record: &Record<'a>, part: Part) -> Option<&'a [u8]> {
    match part {
        Part::Key => record.key,
        Part::Value => record.value,
    }
}

fn last_header<'a>(record: &Record<'a>, name: &str) -> Option<&'a [u8]> {
    let headers = record.headers.into_iter().flatten();
    headers
        .filter(|header| header.key == name.as_bytes())
        .last()?
        .value
}

impl Decoder {
    pub(super) fn new(registry: Option<Arc<Registry>>, topic: &str) -> Self {
        Self {
            registry,
            topic: topic.to_owned(),
            spent: Cell::default(),
        }
    }

    pub(super) fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    pub(super) fn is_spent(&self) -> bool {
        self.spent.get() >= TIME_BUDGET
    }

    /// Returns `None` if there is no registry, or the bytes name no schema. May block.
    pub(super) fn decode(&self, record: &Record<'_>, part: Part) -> Option<Result<Decoded, String>> {
        let (registry, bytes) = (self.registry.as_ref()?, bytes_of(record, part)?);
        if self.spent.get() >= TIME_MAX {
            return Some(Err(format!("this request has already decoded for {TIME_MAX:?}")));
        }
        let header = |name: &str| last_header(record, name);
        let began = Instant::now();
        let decoded = registry.decode_in(&self.topic, part, bytes, header);
        self.spent.set(self.spent.get() + began.elapsed());
        decoded
    }

    /// Converts a key or value for a response, with at most `bytes_max` of its bytes and of its JSON.
    pub(super) fn text(&self, record: &Record<'_>, part: Part, bytes_max: usize) -> Option<Text> {
        let bytes = bytes_of(record, part)?;
        let mut shown = text(bytes, bytes_max);
        match self.decode(record, part) {
            None => return Some(shown),
            Some(Err(reason)) => shown.decode_error = Some(reason),
            Some(Ok(Decoded {
                format,
                schema,
                type_name,
                json,
                ..
            })) => {
                let Text { text: json, cut, .. } = text(json.as_bytes(), bytes_max);
                shown.decoded = Some(DecodedText {
                    format: format.to_owned(),
                    schema,
                    type_name: type_name.map(|name| text(name.as_bytes(), BYTES).text),
                    json,
                    cut,
                });
            }
        }
        // Binary data may happen to be UTF-8.
        (shown.text, shown.hex) = (hex::encode(bytes.get(..bytes_max).unwrap_or(bytes)), true);
        Some(shown)
    }
}
