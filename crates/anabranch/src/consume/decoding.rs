//! Decodes keys and values with a schema registry before they are printed.

use std::collections::BTreeSet;

use anabranch_registry::{Part, Registry};

use crate::client::Connection;
use crate::failure::Outcome;
use crate::output;
use crate::record::{Decoded, Received};

/// Different reasons that are reported for records that are not decoded.
const REASONS_MAX: usize = 10;

pub(super) struct Decoding {
    registry: Registry,
    reported: BTreeSet<String>,
}

impl Decoding {
    /// Opens the registry of `--schema-registry`, or of the client properties; `None` if there is none.
    pub(super) fn open(connection: &Connection, url: Option<&str>) -> Outcome<Option<Self>> {
        if url == Some("none") {
            return Ok(None);
        }
        let registry = match connection.registry(url) {
            // An application's file may have a login that only its serializers support.
            Err(failure) if url.is_none() => {
                output::say(&format!("note: records are not decoded: {}", failure.message));
                None
            }
            registry => registry?,
        };
        Ok(registry.map(|registry| Self {
            registry,
            reported: BTreeSet::new(),
        }))
    }

    /// Adds the decoded key and value to a record.
    pub(super) fn apply(&mut self, record: &mut Received<'_>) {
        record.decoded_key = self.decode(record, Part::Key, record.key);
        record.decoded_value = self.decode(record, Part::Value, record.value);
    }

    fn decode(&mut self, record: &Received<'_>, part: Part, bytes: Option<&[u8]>) -> Decoded {
        let header = |wanted: &str| record.headers.iter().rfind(|(name, _)| *name == wanted)?.1;
        let decoded = self.registry.decode_in(record.topic, part, bytes?, header)?;
        if let Err(reason) = &decoded
            && self.reported.len() < REASONS_MAX
            && self.reported.insert(reason.clone())
        {
            let part = if part == Part::Key { "key" } else { "value" };
            let further = if self.reported.len() == REASONS_MAX {
                "; only the layout json shows further reasons"
            } else {
                ""
            };
            output::say(&format!(
                "note: the {part} at offset {} of {}-{} is not decoded, nor are others like it: {reason}{further}",
                record.offset, record.topic, record.partition
            ));
        }
        Some(decoded)
    }
}
