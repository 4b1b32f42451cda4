//! Records as lines of JSON, the same for what goes in and what comes out, so that one can be piped into the other.
//!
//! ```text
//! {"topic":"t","partition":0,"offset":7,"timestamp":1769860800000,"key":"k","value":"v",
//!  "headers":[{"key":"h","value":"x"}]}
//! ```
//!
//! Bytes that are not UTF-8 stand in `key_base64` and `value_base64` instead, so nothing is lost or guessed.
//! `produce::json` reads this form.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A record to send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Option<Vec<u8>>,
    /// `None` marks the key as deleted in a compacted topic.
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<Header>,
    /// Milliseconds since 1970; `None`: now, which is also what librdkafka takes a zero for.
    pub(crate) timestamp_ms: Option<i64>,
    /// The partition that it was read from, if its JSON says so.
    pub(crate) partition: Option<i32>,
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) key: String,
    pub(crate) value: Option<Vec<u8>>,
}

/// A record that was received, lent by the client library.
pub(crate) struct Received<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: Vec<(&'a str, Option<&'a [u8]>)>,
    pub(crate) decoded_key: Decoded,
    pub(crate) decoded_value: Decoded,
}

/// The JSON of bytes that name a schema, or why there is none.
pub(crate) type Decoded = Option<Result<anabranch_registry::Decoded, String>>;

impl Received<'_> {
    /// Returns the key's JSON if it was decoded, else its bytes.
    pub(crate) fn shown_key(&self) -> &[u8] {
        shown(&self.decoded_key, self.key)
    }

    /// Returns the value's JSON if it was decoded, else its bytes.
    pub(crate) fn shown_value(&self) -> &[u8] {
        shown(&self.decoded_value, self.value)
    }
}

fn shown<'a>(decoded: &'a Decoded, bytes: Option<&'a [u8]>) -> &'a [u8] {
    match decoded {
        Some(Ok(decoded)) => decoded.json.as_bytes(),
        _ => bytes.unwrap_or_default(),
    }
}

/// Writes a record as a line of JSON.
pub(crate) fn write_json(out: &mut impl Write, record: &Received<'_>) -> io::Result<()> {
    out.write_all(b"{\"topic\":")?;
    serde_json::to_writer(&mut *out, record.topic)?;
    write!(
        out,
        ",\"partition\":{},\"offset\":{},\"timestamp\":",
        record.partition, record.offset
    )?;
    match record.timestamp_ms {
        Some(ms) => write!(out, "{ms}")?,
        None => out.write_all(b"null")?,
    }
    write_bytes(out, "key", record.key)?;
    write_bytes(out, "value", record.value)?;
    for (name, decoded) in [("key", &record.decoded_key), ("value", &record.decoded_value)] {
        match decoded {
            Some(Ok(decoded)) => {
                write!(out, ",\"{name}_decoded\":{}", decoded.json)?;
                if let Some(type_name) = &decoded.type_name {
                    write_bytes(out, &format!("{name}_decoded_type"), Some(type_name.as_bytes()))?;
                }
            }
            Some(Err(reason)) => write_bytes(out, &format!("{name}_decode_error"), Some(reason.as_bytes()))?,
            None => {}
        }
    }
    out.write_all(b",\"headers\":[")?;
    for (i, (key, value)) in record.headers.iter().enumerate() {
        out.write_all(if i == 0 { b"{\"key\":" } else { b",{\"key\":" })?;
        serde_json::to_writer(&mut *out, key)?;
        write_bytes(out, "value", *value)?;
        out.write_all(b"}")?;
    }
    out.write_all(b"]}\n")
}

fn write_bytes(out: &mut impl Write, name: &str, bytes: Option<&[u8]>) -> io::Result<()> {
    let Some(bytes) = bytes else {
        return write!(out, ",\"{name}\":null");
    };
    match std::str::from_utf8(bytes) {
        Ok(text) => {
            write!(out, ",\"{name}\":")?;
            serde_json::to_writer(out, text)?;
            Ok(())
        }
        Err(_) => write!(out, ",\"{name}_base64\":\"{}\"", STANDARD.encode(bytes)),
    }
}
