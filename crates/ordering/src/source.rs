//! One place in a record, and its text.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use anabranch_wire::batch::Record;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{DOCUMENT_BYTES_MAX, NESTING_MAX, PATH_STEPS_MAX, SyntaxError, json, protobuf};

/// The characters of a name that are written as `%XX`, beside those outside ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',').add(b';');

/// The part of a record that holds a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The record's key.
    Key,
    /// The record's value.
    Value,
}

/// One alternative of an ordering key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// `key`: the record's key.
    Key,
    /// `key:payload`: the key without a schema registry's prefix.
    KeyPayload,
    /// `header:NAME`: the last header of that name.
    Header(String),
    /// `value:/account/id`: a JSON field, by the unescaped tokens of its pointer.
    Json(Part, Vec<String>),
    /// `value:#1.3`: a Protobuf field, by the numbers of its path.
    Protobuf(Part, Vec<u32>),
}

/// Why a record has no value for a [`Source`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Missing {
    /// The key, value or header is absent or null.
    #[error("the key, value or header is absent")]
    NoBytes,
    /// The path leads nowhere.
    #[error("there is no such field")]
    NoField,
    /// The field is JSON's `null`.
    #[error("the field is null")]
    Null,
    /// The field is a JSON object or array.
    #[error("the field is an object or an array")]
    Container,
    /// The bytes are not in the source's format.
    #[error("the bytes cannot be parsed")]
    Malformed,
    /// See [`DOCUMENT_BYTES_MAX`].
    #[error("the key or value has more than {DOCUMENT_BYTES_MAX} bytes")]
    TooLarge,
    /// See [`NESTING_MAX`].
    #[error("the key or value has more than {NESTING_MAX} levels")]
    TooDeep,
}

/// Returns the bytes after a schema registry's prefix, a zero and a 4-byte id; all of them if there is none.
pub fn without_prefix(bytes: &[u8]) -> &[u8] {
    match bytes {
        [0, _, _, _, _, payload @ ..] => payload,
        _ => bytes,
    }
}

impl Source {
    /// Returns the value that a record has here.
    ///
    /// # Errors
    /// Why it has none.
    pub fn extract<'a>(&self, record: &Record<'a>) -> Result<Cow<'a, [u8]>, Missing> {
        let bytes = match self {
            Self::Header(name) => last_header(record, name)?,
            _ if self.reads_key() => record.key,
            _ => record.value,
        };
        self.extract_from(bytes.ok_or(Missing::NoBytes)?)
    }

    /// Returns the value within `bytes`, which are the key, value or header that this source reads.
    ///
    /// # Errors
    /// Why there is none.
    pub fn extract_from<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, Missing> {
        match self {
            Self::Key | Self::Header(_) => Ok(Cow::Borrowed(bytes)),
            Self::KeyPayload => Ok(Cow::Borrowed(without_prefix(bytes))),
            _ if bytes.len() > DOCUMENT_BYTES_MAX => Err(Missing::TooLarge),
            Self::Json(_, path) => json::field(without_prefix(bytes), path),
            Self::Protobuf(_, path) => protobuf::field(bytes, path),
        }
    }

    pub(crate) fn reads_key(&self) -> bool {
        matches!(
            self,
            Self::Key | Self::KeyPayload | Self::Json(Part::Key, _) | Self::Protobuf(Part::Key, _)
        )
    }
}

pub(crate) fn last_header<'a>(record: &Record<'a>, name: &str) -> Result<Option<&'a [u8]>, Missing> {
    let mut value = None;
    for header in record.headers {
        let header = header.map_err(|_| Missing::Malformed)?;
        if header.key == name.as_bytes() {
            value = header.value;
        }
    }
    Ok(value)
}

impl FromStr for Source {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let text = text.trim();
        let unknown = || {
            SyntaxError(format!(
                "{text:?} is not an ordering key; use key, key:payload, header:NAME, a JSON pointer such as \
                 value:/account/id or key:/id, or Protobuf field numbers such as value:#1.3"
            ))
        };
        let (part, path) = match text.split_once(':') {
            None if text == "key" => return Ok(Self::Key),
            Some(("key", "payload")) => return Ok(Self::KeyPayload),
            Some(("header", name)) if !name.is_empty() => return unescape(name).map(Self::Header),
            Some(("key", path)) => (Part::Key, path),
            Some(("value", path)) => (Part::Value, path),
            _ => return Err(unknown()),
        };
        match path.split_at_checked(1) {
            Some(("/", tokens)) => Ok(Self::Json(part, steps(tokens, '/', pointer_token)?)),
            Some(("#", numbers)) => Ok(Self::Protobuf(part, steps(numbers, '.', field_number)?)),
            _ => Err(unknown()),
        }
    }
}

fn steps<T>(
    path: &str,
    separator: char,
    parse: fn(&str) -> Result<T, SyntaxError>,
) -> Result<Vec<T>, SyntaxError> {
    let count = path.split(separator).count();
    if count > PATH_STEPS_MAX {
        return Err(SyntaxError(format!(
            "a path has {count} steps, and the most is {PATH_STEPS_MAX}"
        )));
    }
    path.split(separator).map(parse).collect()
}

fn unescape(name: &str) -> Result<String, SyntaxError> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    match percent_decode_str(name).decode_utf8() {
        Ok(decoded) if name.split('%').skip(1).all(is_escape) => Ok(decoded.into_owned()),
        _ => Err(SyntaxError(format!(
            "{name:?} has a % that does not escape UTF-8; write % itself as %25"
        ))),
    }
}

fn pointer_token(token: &str) -> Result<String, SyntaxError> {
    let token = unescape(token)?;
    if !token.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) {
        return Err(SyntaxError(format!(
            "{token:?} has a stray ~; a JSON pointer writes ~ as ~0 and / as ~1"
        )));
    }
    Ok(token.replace("~1", "/").replace("~0", "~"))
}

fn field_number(text: &str) -> Result<u32, SyntaxError> {
    let max = protobuf::FIELD_NUMBER_MAX;
    let number = text.parse().ok().filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| SyntaxError(format!("{text:?} is not a Protobuf field number from 1 to {max}")))
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// Writes printable ASCII that parses to the same source.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => f.write_str("key"),
            Self::KeyPayload => f.write_str("key:payload"),
            Self::Header(name) => write!(f, "header:{}", utf8_percent_encode(name, ESCAPED)),
            Self::Json(part, tokens) => {
                write!(f, "{part}:")?;
                tokens.iter().try_for_each(|token| {
                    let token = token.replace('~', "~0").replace('/', "~1");
                    write!(f, "/{}", utf8_percent_encode(&token, ESCAPED))
                })
            }
            Self::Protobuf(part, numbers) => {
                let numbers = Vec::from_iter(numbers.iter().map(u32::to_string));
                write!(f, "{part}:#{}", numbers.join("."))
            }
        }
    }
}
