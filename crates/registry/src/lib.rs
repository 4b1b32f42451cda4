//! Decodes Avro, Protobuf and JSON Schema records to JSON, with the schemas of a registry that has Confluent's API.
//!
//! ```text
//! bytes -> framing: the schema's id -> cache, else http: the schema and its references -> avro | protobuf -> JSON
//! ```
//!
//! Records are hostile input: the depth and size of their JSON are bounded, and so are the memory and the
//! lookups that they cause.

mod avro;
mod cache;
mod field_path;
mod framing;
mod http;
mod message_type;
mod protobuf;
mod settings;
mod subject;
mod url;

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use anabranch_client::Tls;
use cache::Cache;
pub use field_path::FieldPath;
use framing::Frame;
use http::{Api, Failure, Sources};
pub use message_type::NamedField;
pub use settings::{Settings, URL_PROPERTY};
use subject::Lookup;
pub use url::hide_logins;

/// The largest key or value that is decoded.
const PAYLOAD_BYTES_MAX: usize = 2 << 20;

/// JSON may have so many bytes, and so many more for each byte of the record, up to the last bound.
const JSON_BYTES_MIN: usize = 64 << 10;
const JSON_GROWTH_MAX: usize = 256;
const JSON_BYTES_MAX: usize = 16 << 20;

/// The parsers recurse along chains of named types, which only the size of a schema bounds.
const PARSER_STACK_BYTES: usize = 256 << 20;

/// The bytes of all full names in a schema. Each repeats its namespace, so they can exceed the text by far.
const NAME_BYTES_MAX: usize = 16 << 20;

/// The longest reason for a failure. A parser may quote the schema in it.
const REASON_BYTES_MAX: usize = 1 << 10;

/// The header in which a dead letter names the topic that its key and value were serialized for.
const SOURCE_TOPIC_HEADER: &str = "__dlq.errors.topic";

/// Kafka's limit for the name of a topic.
const TOPIC_BYTES_MAX: usize = 249;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// Returns the header in which a serializer may put the schema's id, instead of before the bytes.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

/// A decoded key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// `Avro`, `Protobuf` or `JSON`.
    pub format: &'static str,
    /// The schema's id or GUID.
    pub schema: String,
    /// The full name of the Avro record or Protobuf message, which the JSON does not have.
    pub type_name: Option<String>,
    /// One line of JSON.
    pub json: String,
}

/// A registry, with the schemas that were read from it.
pub struct Registry {
    api: Api,
    tls: Option<Tls>,
    cache: Mutex<Cache>,
    /// Held while a schema is parsed, so that the parser's memory and stack are needed only once.
    parser_turn: Mutex<()>,
}

impl Registry {
    /// Returns the certificates of its connections, for reloading them; `None` without HTTPS.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Decodes a key or value of a topic. `header` returns the value of the record's last header with a name.
    /// May block on the registry.
    ///
    /// Returns `None` if the bytes name no schema, and an error with the reason if they cannot be decoded.
    pub fn decode_in<'a>(
        &self,
        topic: &str,
        part: Part,
        bytes: &[u8],
        header: impl Fn(&str) -> Option<&'a [u8]>,
    ) -> Option<Result<Decoded, String>> {
        let frame = Frame::of(bytes, header(part.header()))?;
        let source = header(SOURCE_TOPIC_HEADER).filter(|name| name.len() <= TOPIC_BYTES_MAX);
        let topic = source.and_then(|name| str::from_utf8(name).ok()).unwrap_or(topic);
        Some(self.decode_frame(&frame, Lookup::of(&frame, part, topic)))
    }

    fn decode_frame(&self, frame: &Frame<'_>, lookup: Lookup) -> Result<Decoded, String> {
        let decoded = self.schema(lookup).and_then(|schema| schema.decode(frame));
        decoded.map_err(|reason| format!("schema {}: {}", frame.id, shortened(reason)))
    }

    fn schema(&self, lookup: Lookup) -> Result<Arc<Schema>, String> {
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cache().get(Instant::now(), &lookup) {
            return known;
        }
        let sources = match self.api.sources(&lookup) {
            Ok(sources) => sources,
            Err(failure) => return cache().insert(Instant::now(), lookup, Err(failure)),
        };
        let _turn = self.parser_turn.lock().unwrap_or_else(PoisonError::into_inner);
        let parsed = cache().parsed(&sources);
        let schema = parsed.map_or_else(|| parse_on_large_stack(&sources), Ok);
        cache().insert(Instant::now(), lookup, schema.map(|schema| (sources, schema)))
    }
}

fn parse_on_large_stack(sources: &Sources) -> Result<Arc<Schema>, Failure> {
    let parsed = std::thread::scope(|scope| {
        let parser = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
        match parser.spawn_scoped(scope, || Schema::parse(sources)) {
            Ok(thread) => thread
                .join()
                .unwrap_or_else(|_| Err("the parser has failed".to_owned())),
            Err(error) => Err(error.to_string()),
        }
    });
    parsed
        .map(Arc::new)
        .map_err(|reason| Failure::OfSchema(format!("it cannot be parsed: {}", shortened(reason))))
}

fn shortened(reason: String) -> String {
    if reason.len() <= REASON_BYTES_MAX {
        return reason;
    }
    format!("{}...", &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)])
}

/// Counts the bytes of a schema's full names before the library makes them.
#[derive(Default)]
struct NameBudget {
    spent: usize,
}

impl NameBudget {
    fn spend(&mut self, names: usize, bytes_each: usize) -> Result<(), String> {
        self.spent = self.spent.saturating_add(names.saturating_mul(bytes_each));
        if self.spent > NAME_BYTES_MAX {
            return Err(format!("its full names have more than {NAME_BYTES_MAX} bytes"));
        }
        Ok(())
    }
}

enum Schema {
    Avro(avro::AvroSchema),
    Protobuf(protobuf::ProtobufSchema),
    Json,
}

impl Schema {
    fn parse(sources: &Sources) -> Result<Self, String> {
        match sources.kind.as_str() {
            "AVRO" => avro::AvroSchema::parse(sources).map(Self::Avro),
            "PROTOBUF" => protobuf::ProtobufSchema::parse(sources).map(Self::Protobuf),
            "JSON" => Ok(Self::Json),
            other => Err(format!("its type is {other:?}, not AVRO, PROTOBUF or JSON")),
        }
    }

    fn decode(&self, frame: &Frame<'_>) -> Result<Decoded, String> {
        let payload = frame.payload;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(format!(
                "records of more than {PAYLOAD_BYTES_MAX} bytes are not decoded"
            ));
        }
        let bytes_max = JSON_BYTES_MAX.min(JSON_BYTES_MIN + payload.len() * JSON_GROWTH_MAX);
        let mut out = Output {
            json: Vec::new(),
            bytes_max,
        };
        let (format, type_name) = match self {
            Self::Avro(schema) => {
                let written = avro::decode(schema, payload, &mut out);
                ("Avro", written.map(|()| schema.record_name.clone()))
            }
            Self::Protobuf(schema) => ("Protobuf", protobuf::decode(schema, frame, &mut out).map(Some)),
            Self::Json => {
                // Valid JSON has line breaks only between its tokens.
                out.json
                    .extend(payload.iter().filter(|byte| !b"\r\n".contains(byte)));
                let checked = serde_json::from_slice::<serde::de::IgnoredAny>(payload);
                ("JSON", checked.map(|_| None).map_err(|error| error.to_string()))
            }
        };
        let unreadable = |reason| format!("the bytes cannot be read as {format}: {reason}");
        Ok(Decoded {
            format,
            schema: frame.id.to_string(),
            type_name: type_name.map_err(unreadable)?,
            json: String::from_utf8(out.json).map_err(|error| unreadable(error.to_string()))?,
        })
    }
}

/// Returns the string that stands in JSON for a number that is not finite.
fn non_finite(number: f64) -> String {
    number.to_string().replace("inf", "Infinity")
}

/// JSON of a bounded size.
#[derive(Default)]
struct Output {
    json: Vec<u8>,
    bytes_max: usize,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.json.len() + bytes.len() > self.bytes_max {
            return Err(io::Error::other(format!(
                "the JSON has more than {} bytes",
                self.bytes_max
            )));
        }
        // Powers of two, since the doubling of another capacity would pass the bound.
        let capacity = (self.json.len() + bytes.len()).next_power_of_two();
        self.json.reserve_exact(capacity - self.json.len());
        self.json.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
