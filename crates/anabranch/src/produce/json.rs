//! Reads a record from a JSON object, as `consume --output json`, kcat, rpk or a person writes it.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::record::{Header, Record};
use crate::time::{check_timestamp_ms, parse_date_ms};

/// The fields of a record. The last ten are skipped.
const RECORD_FIELDS: [&str; 17] = [
    "key",
    "value",
    "key_base64",
    "value_base64",
    "headers",
    "timestamp",
    "partition",
    "topic",
    "offset",
    "tstype",
    "broker",
    "key_decoded",
    "value_decoded",
    "key_decoded_type",
    "value_decoded_type",
    "key_decode_error",
    "value_decode_error",
];

const HEADER_FIELDS: [&str; 3] = ["key", "value", "value_base64"];

/// kcat's names for two fields.
const ALIASES: [(&str, &str); 2] = [("payload", "value"), ("ts", "timestamp")];

/// What is wrong with an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Wrong {
    /// How many lines after the object's first.
    pub(crate) lines_below: u64,
    pub(crate) why: String,
}

impl From<String> for Wrong {
    fn from(why: String) -> Wrong {
        Wrong { lines_below: 0, why }
    }
}

/// The members of an object, in order and with repeated names.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

impl<'a> Members<'a> {
    fn parse(object: &'a [u8]) -> Result<Members<'a>, Wrong> {
        let text = std::str::from_utf8(object)
            .map_err(|_| format!("it is not UTF-8; {}", super::input::ENCODING_HINT))?;
        serde_json::from_str(text.trim_end()).map_err(|error| {
            let whole = error.to_string();
            let reason = whole.split(" at line ").next().unwrap_or_default();
            Wrong {
                lines_below: error.line().saturating_sub(1) as u64,
                why: format!("invalid JSON: {reason}"),
            }
        })
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.0.iter().find(|(own, _)| own == name)?;
        Some(value.get())
    }

    /// Returns the JSON at a pointer as it is written, which `serde_json::Value` would not keep of a number.
    fn at_pointer(&self, pointer: &str) -> Option<&'a str> {
        let steps = pointer.strip_prefix('/')?.split('/');
        let mut steps = steps.map(|step| step.replace("~1", "/").replace("~0", "~"));
        let first = self.get(&steps.next()?)?;
        steps.try_fold(first, |json, step| {
            if json.starts_with('[') {
                let elements: Vec<&'a RawValue> = serde_json::from_str(json).ok()?;
                return elements.into_iter().nth(step.parse().ok()?).map(RawValue::get);
            }
            serde_json::from_str::<Members<'a>>(json).ok()?.get(&step)
        })
    }

    /// Returns the value of each of `names`, in any letter case. Other members are an error.
    fn fields<const N: usize>(&self, names: [&str; N]) -> Result<[Option<&'a str>; N], String> {
        let mut fields = [None; N];
        for (given, value) in &self.0 {
            let alias = ALIASES.iter().find(|(alias, _)| given == alias);
            let name = alias.map_or(given.as_str(), |(_, name)| name);
            let at = names.iter().position(|known| known.eq_ignore_ascii_case(name));
            let at = at.ok_or_else(|| format!("unknown field `{given}`"))?;
            if fields[at].replace(value.get()).is_some() {
                return Err(format!("the field `{name}` is given twice"));
            }
        }
        Ok(fields)
    }
}

/// Reads an object with the fields of a record.
pub(super) fn record(object: &[u8]) -> Result<Record, Wrong> {
    let [
        key,
        value,
        key_base64,
        value_base64,
        headers,
        timestamp,
        partition,
        topic,
        offset,
        ..,
    ] = Members::parse(object)?.fields(RECORD_FIELDS)?;
    // A consumer printed it, so it is exact: its timestamp is in milliseconds, and rpk omits a null value.
    let is_dump = topic.and(partition).and(offset).is_some();
    if value.or(value_base64).is_none() && !is_dump {
        return Err("it has no value; write \"value\":null for a tombstone"
            .to_owned()
            .into());
    }
    let partition = not_null(partition).map(|text| {
        text.parse::<i32>()
            .map_err(|_| format!("the partition {text} is not a number"))
    });
    Ok(Record {
        key: bytes("key", key, key_base64)?,
        value: bytes("value", value, value_base64)?,
        headers: not_null(headers).map_or(Ok(Vec::new()), read_headers)?,
        timestamp_ms: not_null(timestamp).map_or(Ok(None), |text| read_timestamp(text, is_dump))?,
        partition: partition.transpose()?.filter(|partition| *partition >= 0),
    })
}

/// Reads any object as the value of a record whose key is the field `key_field`: a name, or else a JSON Pointer.
pub(crate) fn event(object: &[u8], key_field: &str) -> Result<Record, Wrong> {
    let members = Members::parse(object)?;
    let key = members.get(key_field).or_else(|| members.at_pointer(key_field));
    let key = key.ok_or_else(|| {
        let pointer = format!("/{}", key_field.replace('.', "/"));
        match members.at_pointer(&pointer) {
            Some(_) => format!("it has no field `{key_field}`; write a nested field as `{pointer}`"),
            None => format!("it has no field `{key_field}`"),
        }
    })?;
    Ok(Record {
        key: bytes("key", Some(key), None)?,
        value: Some(object.to_vec()),
        ..Record::default()
    })
}

fn not_null(json: Option<&str>) -> Option<&str> {
    json.filter(|json| *json != "null")
}

fn string(what: &str, json: &str) -> Result<String, String> {
    serde_json::from_str(json).map_err(|_| format!("{what} is not a valid string"))
}

/// Returns `None` for a negative number, which is Kafka's "no timestamp".
fn read_timestamp(json: &str, is_dump: bool) -> Result<Option<i64>, String> {
    let text = string("", json).unwrap_or_else(|_| json.to_owned());
    let ms = match text.parse::<i64>() {
        Ok(..0) => return Ok(None),
        Ok(ms) if is_dump => Ok(ms),
        Ok(ms) => check_timestamp_ms(ms),
        Err(_) => parse_date_ms(&text).filter(|ms| *ms >= 0).ok_or_else(|| {
            format!("{json} is neither whole milliseconds since 1970 nor a time like 2026-01-31T12:00:00Z")
        }),
    };
    ms.map(Some).map_err(|why| format!("the timestamp {why}"))
}

/// Reads `[{"key":"h","value":"x"}]`, `{"h":"x"}`, or kcat's `["h","x"]`.
fn read_headers(json: &str) -> Result<Vec<Header>, String> {
    let header = |key: String, value, base64| match key.contains('\0') {
        true => Err("a header's name contains a zero byte".to_owned()),
        false => Ok(Header {
            key,
            value: bytes("value", value, base64)?,
        }),
    };
    let wrong = |_| "headers are a list of objects with key and value, or one object".to_owned();
    if json.starts_with('{') {
        let members: Members<'_> = serde_json::from_str(json).map_err(wrong)?;
        return members
            .0
            .into_iter()
            .map(|(key, value)| header(key, Some(value.get()), None))
            .collect();
    }
    let elements: Vec<&RawValue> = serde_json::from_str(json).map_err(wrong)?;
    let (mut elements, mut headers) = (elements.into_iter().map(RawValue::get), Vec::new());
    while let Some(element) = elements.next() {
        let [key, value, base64] = if element.starts_with('"') {
            let value = elements.next().ok_or("the last header has a name and no value")?;
            [Some(element), Some(value), None]
        } else {
            let members: Members<'_> = serde_json::from_str(element).map_err(wrong)?;
            members
                .fields(HEADER_FIELDS)
                .map_err(|why| format!("{why} in a header"))?
        };
        headers.push(header(
            string("a header's key", key.unwrap_or_default())?,
            value,
            base64,
        )?);
    }
    Ok(headers)
}

/// Returns the bytes of a string, or the JSON text of any other value.
fn bytes(what: &str, json: Option<&str>, base64: Option<&str>) -> Result<Option<Vec<u8>>, String> {
    match (not_null(json), not_null(base64)) {
        (Some(_), Some(_)) => Err(format!("the {what} is given twice, as text and as Base64")),
        (None, Some(base64)) => {
            let decoded = string(what, base64)
                .ok()
                .and_then(|text| STANDARD.decode(text).ok());
            decoded
                .map(Some)
                .ok_or_else(|| format!("{what}_base64 is not Base64"))
        }
        (None, None) => Ok(None),
        (Some(json), None) if json.starts_with('"') => Ok(Some(string(what, json)?.into_bytes())),
        (Some(json), None) => Ok(Some(json.as_bytes().to_vec())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Received, write_json};
    use proptest::prelude::*;

    proptest! {
            #[test]
            fn what_consume_writes_is_read_back(
                key in proptest::option::of(proptest::collection::vec(any::<u8>(), 0..20)),
                value in proptest::option::of(proptest::collection::vec(any::<u8>(), 0..50)),
                header in proptest::option::of(proptest::collection::vec(any::<u8>(), 0..9)),
                name in "\\PC*",
                timestamp_ms in proptest::option::of(0..i64::MAX),
            ) {
                let received = Received {
                    topic: &name,
                    partition: 3,
                    offset: 9,
                    timestamp_ms,
                    key: key.as_deref(),
                    value: value.as_deref(),
                    headers: vec![(&name, header.as_deref())],
    decoded_key: None,
    decoded_value: None,
                };
                let mut line = Vec::new();
                write_json(&mut line, &received).unwrap();
                let mut stream = super::super::json_stream::JsonStream::new("input", line.as_slice());
                let (_, object) = stream.next().unwrap().unwrap();
                prop_assert_eq!(&line[..line.len() - 1], &object);
                prop_assert!(!object.contains(&b'\n'));
                let headers = vec![Header { key: name.clone(), value: header }];
                prop_assert_eq!(record(&object).unwrap(), Record { key, value, headers, timestamp_ms, partition: Some(3) });
            }
        }
}
