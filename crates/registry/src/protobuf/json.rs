//! Writes Protobuf in its JSON mapping, with the schema's field names and with default values.
//!
//! The library's `DynamicMessage` takes hundreds of bytes for each nested message, which may have two in the
//! record. So the JSON is written from the record's bytes, and only the [`Span`]s of the open messages are in
//! memory.

use std::collections::BTreeMap;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::{WireType, decode_varint};
use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};

use super::wire::{self, Result, Span};
use super::{DEPTH_MAX, ProtobufSchema};
use crate::Output;

/// The ranges that the JSON mapping has a text for: the years 1 to 9999, and 10,000 years.
const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;

/// What becomes of a field that its message does not declare.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownFields {
    /// It is written under `#` and its number.
    Show,
    Reject,
}

enum Field {
    Declared(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Field {
    fn of(message: &MessageDescriptor, number: u32) -> Option<Self> {
        let declared = message.get_field(number).map(Self::Declared);
        declared.or_else(|| message.get_extension(number).map(Self::Extension))
    }

    fn name(&self) -> &str {
        match self {
            Self::Declared(field) => field.name(),
            Self::Extension(field) => field.json_name(),
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Declared(field) => field.kind(),
            Self::Extension(field) => field.kind(),
        }
    }

    fn is_list(&self) -> bool {
        match self {
            Self::Declared(field) => field.is_list(),
            Self::Extension(field) => field.is_list(),
        }
    }

    fn is_map(&self) -> bool {
        matches!(self, Self::Declared(field) if field.is_map())
    }

    /// Checks that each occurrence is encoded as the field's type, or as a packed list of it.
    fn check(&self, spans: &[Span]) -> Result {
        let is_group = match self {
            Self::Declared(field) => field.is_group(),
            Self::Extension(field) => field.is_group(),
        };
        let expected = if is_group {
            WireType::StartGroup
        } else {
            self.kind().wire_type()
        };
        let may_be_packed = self.is_list() && !is_group;
        let fits = |found| found == expected || (may_be_packed && found == WireType::LengthDelimited);
        match spans
            .iter()
            .map(|span| span.wire_type)
            .find(|found| !fits(*found))
        {
            Some(found) => Err(format!(
                "field {} has the wire type {found:?}, not {expected:?}",
                self.name()
            )
            .into()),
            None => Ok(()),
        }
    }
}

pub(super) struct Writer<'a> {
    schema: &'a ProtobufSchema,
    payload: &'a [u8],
    unknown_fields: UnknownFields,
    out: &'a mut Output,
    /// The number of open messages.
    depth: usize,
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        schema: &'a ProtobufSchema,
        payload: &'a [u8],
        unknown_fields: UnknownFields,
        out: &'a mut Output,
    ) -> Self {
        Self {
            schema,
            payload,
            unknown_fields,
            out,
            depth: 0,
        }
    }

    /// Writes the whole payload as `message`.
    pub(super) fn record(mut self, message: &MessageDescriptor) -> Result {
        self.message(message, &[Span::whole(self.payload)?])
    }

    fn raw(&mut self, text: &str) -> Result {
        Ok(self.out.write_all(text.as_bytes())?)
    }

    fn json(&mut self, value: impl serde::Serialize) -> Result {
        Ok(serde_json::to_writer(&mut *self.out, &value)?)
    }

    /// Writes a comma, unless an array or object has just begun.
    fn separate(&mut self) -> Result {
        match self.out.json.last() {
            Some(b'[' | b'{') => Ok(()),
            _ => self.raw(","),
        }
    }

    fn name(&mut self, name: &str) -> Result {
        self.separate()?;
        self.json(name)?;
        self.raw(":")
    }

    fn message(&mut self, message: &MessageDescriptor, parts: &[Span]) -> Result {
        if self.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let mut spans = wire::fields(self.payload, parts)?;
        drop_replaced_oneof_fields(message, &mut spans);
        spans.sort_unstable_by_key(|span| (span.number, span.start));
        self.depth += 1;
        if !self.well_known(message, parts, &spans)? {
            self.object(message, &spans)?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// Writes the fields that occur, and those that have a default instead, by their numbers.
    fn object(&mut self, message: &MessageDescriptor, mut spans: &[Span]) -> Result {
        let mut defaulted = self.schema.fields_without_presence(message);
        self.raw("{")?;
        loop {
            let next_numbers = [spans.first().map(|span| span.number), defaulted.first().copied()];
            let Some(number) = next_numbers.into_iter().flatten().min() else {
                return self.raw("}");
            };
            let occurrences;
            (occurrences, spans) = spans.split_at(spans.partition_point(|span| span.number == number));
            defaulted = defaulted.strip_prefix(&[number]).unwrap_or(defaulted);
            match Field::of(message, number) {
                Some(field) => {
                    self.name(field.name())?;
                    self.field(&field, occurrences)?;
                }
                None if self.unknown_fields == UnknownFields::Show => self.unknown(number, occurrences)?,
                None => return Err(format!("{} has no field {number}", message.full_name()).into()),
            }
        }
    }

    fn unknown(&mut self, number: u32, spans: &[Span]) -> Result {
        self.name(&format!("#{number}"))?;
        self.raw("[")?;
        for span in spans {
            let mut bytes = span.bytes(self.payload);
            self.separate()?;
            match span.wire_type {
                WireType::Varint => self.json(decode_varint(&mut bytes)?)?,
                _ => self.json(STANDARD.encode(bytes))?,
            }
        }
        self.raw("]")
    }

    fn field(&mut self, field: &Field, spans: &[Span]) -> Result {
        field.check(spans)?;
        match field.kind() {
            Kind::Message(entry) if field.is_map() => self.map(&entry, spans),
            kind if field.is_list() => self.list(&kind, spans),
            Kind::Message(message) => self.message(&message, spans),
            kind => self.scalar(&kind, &self.last_scalar(&kind, spans)?),
        }
    }

    fn last_scalar(&self, kind: &Kind, spans: &[Span]) -> Result<Value> {
        match spans.last() {
            Some(span) => wire::take_scalar(kind, &mut span.bytes(self.payload)),
            None => Ok(Value::default_value(kind)),
        }
    }

    fn list(&mut self, kind: &Kind, spans: &[Span]) -> Result {
        self.raw("[")?;
        for span in spans {
            if span.wire_type == WireType::LengthDelimited && kind.wire_type() != span.wire_type {
                let mut packed = span.bytes(self.payload);
                while !packed.is_empty() {
                    self.separate()?;
                    self.scalar(kind, &wire::take_scalar(kind, &mut packed)?)?;
                }
                continue;
            }
            self.separate()?;
            match kind {
                Kind::Message(message) => self.message(message, &[*span])?,
                _ => self.scalar(kind, &self.last_scalar(kind, &[*span])?)?,
            }
        }
        self.raw("]")
    }

    /// Writes a map in the order of its keys. Of two entries with one key, the later counts.
    fn map(&mut self, entry: &MessageDescriptor, spans: &[Span]) -> Result {
        let malformed = || format!("{} is no valid entry of a map", entry.full_name());
        let key_field = Field::of(entry, 1).ok_or_else(malformed)?;
        let value_field = Field::of(entry, 2).ok_or_else(malformed)?;
        let payload = self.payload;
        let occurrences = |span: Span, number: u32| -> Result<Vec<Span>> {
            let mut fields = wire::fields(payload, &[span])?;
            if let Some(other) = fields.iter().find(|field| field.number > 2) {
                return Err(format!("{} has no field {}", entry.full_name(), other.number).into());
            }
            fields.retain(|field| field.number == number);
            fields.shrink_to_fit();
            Ok(fields)
        };
        let mut entries = BTreeMap::new();
        for span in spans {
            let keys = occurrences(*span, 1)?;
            key_field.check(&keys)?;
            let key = self.last_scalar(&key_field.kind(), &keys)?.into_map_key();
            entries.insert(key.ok_or_else(malformed)?, *span);
        }
        self.raw("{")?;
        for (key, span) in entries {
            self.name(&match key {
                MapKey::Bool(key) => key.to_string(),
                MapKey::I32(key) => key.to_string(),
                MapKey::I64(key) => key.to_string(),
                MapKey::U32(key) => key.to_string(),
                MapKey::U64(key) => key.to_string(),
                MapKey::String(key) => key,
            })?;
            // An entry is a message too.
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return Err(too_deep());
            }
            self.field(&value_field, &occurrences(span, 2)?)?;
            self.depth -= 1;
        }
        self.raw("}")
    }

    fn scalar(&mut self, kind: &Kind, value: &Value) -> Result {
        match value {
            Value::Bool(value) => self.json(value),
            Value::I32(value) => self.json(value),
            Value::U32(value) => self.json(value),
            Value::I64(value) => self.json(value.to_string()),
            Value::U64(value) => self.json(value.to_string()),
            Value::F32(value) if value.is_finite() => self.json(value),
            Value::F64(value) if value.is_finite() => self.json(value),
            Value::F32(value) => self.json(crate::non_finite(f64::from(*value))),
            Value::F64(value) => self.json(crate::non_finite(*value)),
            Value::String(value) => self.json(value),
            Value::Bytes(value) => self.json(STANDARD.encode(value)),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|values| values.get_value(*number)) {
                Some(value) if value.full_name() == "google.protobuf.NULL_VALUE" => self.raw("null"),
                Some(value) => self.json(value.name()),
                None => self.json(number),
            },
            Value::Message(_) | Value::List(_) | Value::Map(_) => Err("a scalar was expected".into()),
        }
    }

    /// Writes a message that has a JSON form of its own. Returns false for others, and if the form would lose
    /// something.
    ///
    /// `Any` is not among them: its form needs a type that the schema may not import.
    fn well_known(&mut self, message: &MessageDescriptor, parts: &[Span], spans: &[Span]) -> Result<bool> {
        let Some(name) = message.full_name().strip_prefix("google.protobuf.") else {
            return Ok(false);
        };
        if spans.iter().any(|span| message.get_field(span.number).is_none()) {
            return Ok(false);
        }
        let text = match name {
            "Timestamp" => {
                let time: Timestamp = self.merged(parts)?;
                let is_valid =
                    TIMESTAMP_SECONDS.contains(&time.seconds) && time.nanos.cast_unsigned() <= NANOS_MAX;
                is_valid.then(|| time.to_string())
            }
            "Duration" => {
                let time: Duration = self.merged(parts)?;
                let is_valid = time.seconds.unsigned_abs() <= DURATION_SECONDS_MAX
                    && time.nanos.unsigned_abs() <= NANOS_MAX
                    && time.seconds.signum() * i64::from(time.nanos) >= 0;
                is_valid.then(|| time.to_string())
            }
            "FieldMask" => self.field_mask(spans),
            "Value" if self.is_non_finite(spans) => {
                return Err("a google.protobuf.Value has a number that is not finite".into());
            }
            "Value" | "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue"
            | "Int32Value" | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" => {
                // These are their only field. An empty `Value` is its first, which is null.
                let number = spans.first().map_or(1, |span| span.number);
                let field =
                    Field::of(message, number).filter(|_| spans.iter().all(|span| span.number == number));
                return field.map_or(Ok(false), |field| self.field(&field, spans).map(|()| true));
            }
            _ => None,
        };
        text.map_or(Ok(false), |text| self.json(text).map(|()| true))
    }

    /// Returns whether the last field is a double that JSON has only a string for.
    fn is_non_finite(&self, spans: &[Span]) -> bool {
        let double = spans
            .last()
            .filter(|span| span.wire_type == WireType::SixtyFourBit);
        let bytes = double.and_then(|span| span.bytes(self.payload).first_chunk());
        bytes.is_some_and(|bytes| !f64::from_le_bytes(*bytes).is_finite())
    }

    fn merged<M: Message + Default>(&self, parts: &[Span]) -> Result<M> {
        let mut message = M::default();
        for part in parts {
            message.merge(part.bytes(self.payload))?;
        }
        Ok(message)
    }

    /// Joins the paths in camel case. Returns `None` if that text would stand for other paths.
    fn field_mask(&self, spans: &[Span]) -> Option<String> {
        let mut text = String::new();
        for span in spans {
            let path = str::from_utf8(span.bytes(self.payload)).ok()?;
            let is_plain = !path.is_empty() && !path.contains(|c: char| c == ',' || c.is_ascii_uppercase());
            if span.wire_type != WireType::LengthDelimited || !is_plain {
                return None;
            }
            let mut words = path.split('_');
            text.extend((!text.is_empty()).then_some(','));
            text.extend(words.next());
            for word in words {
                let initial = word.chars().next().filter(char::is_ascii_lowercase)?;
                text.push(initial.to_ascii_uppercase());
                text.push_str(&word[1..]);
            }
        }
        Some(text)
    }
}

fn too_deep() -> Box<dyn std::error::Error> {
    format!("messages are nested beyond the recursion limit of {DEPTH_MAX}").into()
}

/// Keeps, of each oneof, the occurrences that follow the last of its other fields.
fn drop_replaced_oneof_fields(message: &MessageDescriptor, spans: &mut Vec<Span>) {
    if message.oneofs().len() == 0 {
        return;
    }
    // By oneof: the number of its last field, until another field is met.
    let mut last_numbers = BTreeMap::new();
    spans.reverse();
    spans.retain(|span| {
        let field = message.get_field(span.number);
        let Some(oneof) = field.and_then(|field| field.field_descriptor_proto().oneof_index) else {
            return true;
        };
        let last = last_numbers.entry(oneof).or_insert(Some(span.number));
        last.take_if(|number| *number != span.number);
        last.is_some()
    });
    spans.reverse();
}
