//! Decodes Avro, Protobuf and JSON Schema records to JSON, with the schemas of a registry that has Confluent's API.
//!
//! ```text
//! bytes -> framing: the schema's id -> cache, else http: the schema and its references -> avro | protobuf -> JSON
//! ```
//!
//! Records are hostile input: the depth and size of their JSON are bounded, and so are the lookups that they cause.

mod avro;
mod cache;
mod framing;
mod http;
mod protobuf;
mod settings;

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use cache::Cache;
use framing::{Frame, SchemaId};
use http::{Api, Failure, Sources};
pub use settings::{Settings, URL_PROPERTY};

/// The largest key or value that is decoded.
const PAYLOAD_BYTES_MAX: usize = 2 << 20;

/// JSON may have so many bytes, and so many more for each byte of the record, up to the last bound.
const JSON_BYTES_MIN: usize = 64 << 10;
const JSON_GROWTH_MAX: usize = 256;
const JSON_BYTES_MAX: usize = 16 << 20;

/// The parsers recurse along chains of named types, which only the size of a schema bounds.
const PARSER_STACK_BYTES: usize = 256 << 20;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
#[non_exhaustive]
pub struct Decoded {
    /// `Avro`, `Protobuf` or `JSON`.
    pub format: &'static str,
    /// The schema's id or GUID.
    pub schema: String,
    /// One line of JSON.
    pub json: String,
}

/// A registry, with the schemas that were read from it.
pub struct Registry {
    api: Api,
    cache: Mutex<Cache>,
}

impl Registry {
    /// Decodes a key or value. `header` is the value of the record's last [`Part::header`]. May block on the registry.
    ///
    /// Returns `None` if the bytes name no schema, and an error with the reason if they cannot be decoded.
    pub fn decode(&self, part: Part, bytes: &[u8], header: Option<&[u8]>) -> Option<Result<Decoded, String>> {
        let frame = Frame::of(bytes, header)?;
        let decoded = self
            .schema(part, frame.id)
            .and_then(|schema| schema.decode(&frame));
        Some(decoded.map_err(|reason| format!("schema {}: {reason}", frame.id)))
    }

    fn schema(&self, part: Part, id: SchemaId) -> Result<Arc<Schema>, String> {
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cache().get(Instant::now(), part, id) {
            return known;
        }
        let loaded = self.api.sources(id).and_then(|sources| {
            let bytes = sources.bytes();
            let parser = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
            let parsed = match parser.spawn(move || Schema::parse(&sources)) {
                Ok(thread) => thread
                    .join()
                    .unwrap_or_else(|_| Err("the parser has failed".to_owned())),
                Err(error) => Err(error.to_string()),
            };
            Ok((
                parsed.map_err(|reason| Failure::OfSchema(format!("it cannot be parsed: {reason}")))?,
                bytes,
            ))
        });
        cache().insert(Instant::now(), part, id, loaded)
    }
}

enum Schema {
    Avro(avro::AvroSchema),
    Protobuf(prost_reflect::FileDescriptor),
    Json,
}

impl Schema {
    fn parse(sources: &Sources) -> Result<Self, String> {
        match sources.kind.as_str() {
            "AVRO" => avro::AvroSchema::parse(sources).map(Self::Avro),
            "PROTOBUF" => protobuf::parse(sources).map(Self::Protobuf),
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
        let (format, written) = match self {
            Self::Avro(schema) => ("Avro", avro::decode(schema, payload, &mut out)),
            Self::Protobuf(file) => ("Protobuf", protobuf::decode(file, frame, &mut out)),
            Self::Json => {
                // Valid JSON has line breaks only between its tokens.
                out.json
                    .extend(payload.iter().filter(|byte| !b"\r\n".contains(byte)));
                let checked = serde_json::from_slice::<serde::de::IgnoredAny>(payload);
                ("JSON", checked.map(drop).map_err(|error| error.to_string()))
            }
        };
        let json = written.and_then(|()| String::from_utf8(out.json).map_err(|error| error.to_string()));
        let json = json.map_err(|reason| format!("the bytes cannot be read as {format}: {reason}"))?;
        Ok(Decoded {
            format,
            schema: frame.id.to_string(),
            json,
        })
    }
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
        self.json.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
