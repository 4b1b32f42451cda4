//! Writes Avro as plain JSON: a union is its value, bytes are Base64, and a decimal is a string of all its digits.

use std::fmt;
use std::io::{BufRead, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_avro_fast::Schema;
use serde_avro_fast::de::DeserializerState;
use serde_avro_fast::schema::{
    LogicalType, Name, Record, RecordField, RegularType, SchemaKey, SchemaMut, SchemaNode,
};
use serde_json::Value;

use crate::Output;
use crate::http::Sources;

/// The library's decimals end at 28 digits, and databases have 38. So a decimal is read as a record whose only field
/// has its bytes, under this name followed by the scale.
const DECIMAL: &str = "\0decimal ";

/// The largest scale of a decimal, and its most bytes.
const DECIMAL_SIZE_MAX: usize = 128;

pub(crate) fn parse(sources: &Sources) -> Result<Schema, String> {
    let normalized = |text: &String| {
        let mut schema = serde_json::from_str(text).map_err(|error| error.to_string())?;
        normalize(&mut schema);
        Ok(schema.to_string())
    };
    let references: Result<Vec<_>, String> = sources.references.values().map(normalized).collect();
    let mut schema = SchemaMut::from_schemata(&normalized(&sources.main)?, references?)
        .map_err(|error| error.to_string())?;
    let nodes = schema.nodes_mut();
    for at in 0..nodes.len() {
        if let (Some(LogicalType::Decimal(decimal)), RegularType::Bytes | RegularType::Fixed(_)) =
            (&nodes[at].logical_type, &nodes[at].type_)
        {
            let field = RecordField::new(
                format!("{DECIMAL}{}", decimal.scale),
                SchemaKey::from_idx(nodes.len()),
            );
            let record = Record::new(
                Name::from_fully_qualified_name(format!("anabranch.Decimal{at}")),
                vec![field],
            );
            let bytes = std::mem::replace(&mut nodes[at], SchemaNode::new(RegularType::Record(record)));
            nodes.push(SchemaNode::new(bytes.type_));
        }
    }
    schema.freeze().map_err(|error| error.to_string())
}

/// Rewrites what Java's parser accepts and the library's does not.
fn normalize(schema: &mut Value) {
    let object = match schema {
        Value::Array(union) => return union.iter_mut().for_each(normalize),
        Value::Object(object) => object,
        _ => return,
    };
    let is_decimal = object.get("logicalType").is_some_and(|name| name == "decimal")
        && object.get("precision").is_some_and(Value::is_u64);
    if is_decimal {
        object.entry("scale").or_insert(0.into());
    } else {
        // Other logical types are shown as their underlying type.
        object.retain(|name, _| !["logicalType", "precision", "scale"].contains(&name.as_str()));
    }
    match object.get("type").and_then(Value::as_str) {
        Some("record" | "error") => {
            object.insert("type".to_owned(), "record".into());
            let fields = object
                .get_mut("fields")
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten();
            fields
                .filter_map(|field| field.get_mut("type"))
                .for_each(normalize);
        }
        Some("array") => object.get_mut("items").into_iter().for_each(normalize),
        Some("map") => object.get_mut("values").into_iter().for_each(normalize),
        Some("enum" | "fixed" | "bytes") | None => {}
        Some(name) => *schema = name.into(),
    }
}

pub(crate) fn decode(schema: &Schema, payload: &[u8], out: &mut Output) -> Result<(), String> {
    let json = Json { out, before: "" };
    // For this schema alone, Confluent's serializers write no length.
    if schema.json() == "\"bytes\"" {
        return json
            .visit_bytes(payload)
            .map_err(|error: serde_json::Error| error.to_string());
    }
    let mut state = DeserializerState::from_slice(payload, schema);
    json.deserialize(state.deserializer())
        .map_err(|error| error.to_string())?;
    match state.into_reader().fill_buf().map_or(0, <[u8]>::len) {
        0 => Ok(()),
        _ => Err("bytes are left after the last field".to_owned()),
    }
}

/// Writes the value that it visits.
struct Json<'a> {
    out: &'a mut Output,
    /// The separator before it.
    before: &'static str,
}

impl Json<'_> {
    fn raw<E: Error>(&mut self, text: &str) -> Result<(), E> {
        self.out.write_all(text.as_bytes()).map_err(E::custom)
    }

    fn value<E: Error>(&mut self, value: impl serde::Serialize) -> Result<(), E> {
        serde_json::to_writer(&mut *self.out, &value).map_err(E::custom)
    }

    fn after(&mut self, before: &'static str) -> Json<'_> {
        Json {
            out: self.out,
            before,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Json<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(mut self, deserializer: D) -> Result<(), D::Error> {
        self.raw::<D::Error>(self.before)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Json<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an Avro value")
    }

    fn visit_unit<E: Error>(mut self) -> Result<(), E> {
        self.raw("null")
    }

    fn visit_bool<E: Error>(mut self, value: bool) -> Result<(), E> {
        self.value(value)
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<(), E> {
        self.value(value)
    }

    fn visit_f32<E: Error>(mut self, value: f32) -> Result<(), E> {
        if value.is_finite() {
            self.value(value)
        } else {
            self.visit_f64(value.into())
        }
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<(), E> {
        if value.is_finite() {
            self.value(value)
        } else {
            self.value(value.to_string().replace("inf", "Infinity"))
        }
    }

    fn visit_str<E: Error>(mut self, value: &str) -> Result<(), E> {
        self.value(value)
    }

    fn visit_bytes<E: Error>(mut self, value: &[u8]) -> Result<(), E> {
        self.value(STANDARD.encode(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        let mut before = "[";
        while items.next_element_seed(self.after(before))?.is_some() {
            before = ",";
        }
        self.raw(if before == "[" { "[]" } else { "]" })
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        let mut before = "{";
        while let Some(name) = fields.next_key::<String>()? {
            if let Some(scale) = name.strip_prefix(DECIMAL).filter(|_| before == "{") {
                let digits = decimal(fields.next_value()?, scale.parse().map_err(A::Error::custom)?);
                return self.value(digits.ok_or_else(|| A::Error::custom("a decimal is too long"))?);
            }
            self.raw::<A::Error>(before)?;
            self.value::<A::Error>(name)?;
            fields.next_value_seed(self.after(":"))?;
            before = ",";
        }
        self.raw(if before == "{" { "{}" } else { "}" })
    }
}

/// Writes a big-endian two's complement number with `scale` digits after the point.
fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    if bytes.len().max(scale) > DECIMAL_SIZE_MAX {
        return None;
    }
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The magnitude, lowest digit first. That of a negative number is its inverted bytes plus one.
    let mut digits = vec![0_u32; scale + 1];
    let steps = bytes
        .iter()
        .map(|byte| (256, if is_negative { !byte } else { *byte }));
    for (factor, addend) in steps.chain([(1, u8::from(is_negative))]) {
        let mut carry = u32::from(addend);
        for digit in &mut digits {
            carry += *digit * factor;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    }
    let digits = digits
        .iter()
        .rev()
        .filter_map(|digit| char::from_digit(*digit, 10));
    let mut text = String::from_iter(is_negative.then_some('-').into_iter().chain(digits));
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(text)
}
