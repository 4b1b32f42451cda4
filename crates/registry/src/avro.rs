//! Writes Avro as plain JSON: bytes are Base64, and a decimal is a string of all its digits. A union is its
//! value, unless two of its branches look alike: then it names the branch, as in Avro's JSON encoding.

mod schema;

use std::cell::RefCell;
use std::fmt;
use std::io::Write;

use apache_avro::Schema;
use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, Visitor,
};
use serde_bytes::ByteBuf;

use crate::Output;
pub(crate) use schema::AvroSchema;
use schema::DECIMAL;

/// The largest scale of a decimal, and its most bytes.
const DECIMAL_SIZE_MAX: usize = 128;

thread_local! {
    /// The library's reader takes a type and no seed, so this carries the output to [`Written`].
    static OUTPUT: RefCell<Output> = RefCell::default();
}

/// A value that has been written to [`OUTPUT`].
struct Written;

impl<'de> Deserialize<'de> for Written {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        OUTPUT.with_borrow_mut(|out| Json { out, before: "" }.deserialize(deserializer))?;
        Ok(Self)
    }
}

pub(crate) fn decode(schema: &AvroSchema, mut payload: &[u8], out: &mut Output) -> Result<(), String> {
    // For this schema alone, Confluent's serializers write no length.
    if matches!(schema.main(), Schema::Bytes) {
        return serde_json::to_writer(out, &STANDARD.encode(payload)).map_err(|error| error.to_string());
    }
    OUTPUT.set(std::mem::take(out));
    let written = GenericDatumReader::builder(schema.main())
        .writer_schemata(vec![schema.definitions()])
        .and_then(|reader| reader.build()?.read_deser::<Written>(&mut payload));
    *out = OUTPUT.take();
    match written.map_err(apache_avro::Error::into_details) {
        Ok(Written) if payload.is_empty() => Ok(()),
        Ok(Written) => Err("bytes are left after the last field".to_owned()),
        // The library's text for these two names its own functions.
        Err(Details::DecodeRecursionLimit { maximum }) => {
            Err(format!("the recursion is deeper than {maximum}"))
        }
        Err(Details::MemoryAllocation { .. }) => Err("a field is longer than the record".to_owned()),
        Err(other) => Err(other.to_string()),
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
            self.value(crate::non_finite(value))
        }
    }

    fn visit_str<E: Error>(mut self, value: &str) -> Result<(), E> {
        self.value(value)
    }

    fn visit_bytes<E: Error>(mut self, value: &[u8]) -> Result<(), E> {
        self.value(STANDARD.encode(value))
    }

    fn visit_enum<A: EnumAccess<'de>>(mut self, symbol: A) -> Result<(), A::Error> {
        symbol.variant_seed(self.after("")).map(drop)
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
        while let Some(key) = fields.next_key()? {
            let name = match key {
                Key::Name(name) => name,
                Key::Decimal { scale } => {
                    let digits = decimal(&fields.next_value::<ByteBuf>()?, scale);
                    return self.value(digits.ok_or_else(|| A::Error::custom("a decimal is too long"))?);
                }
            };
            self.raw::<A::Error>(before)?;
            self.value::<A::Error>(name)?;
            fields.next_value_seed(self.after(":"))?;
            before = ",";
        }
        self.raw(if before == "{" { "{}" } else { "}" })
    }
}

/// The name of a record's field, or a key of a map.
enum Key {
    Name(String),
    /// The field that [`DECIMAL`] marks.
    Decimal {
        scale: usize,
    },
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(KeyVisitor)
    }
}

/// The library lends the names that are in the schema, and hands over the keys that are in the record.
struct KeyVisitor;

impl Visitor<'_> for KeyVisitor {
    type Value = Key;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Key, E> {
        match name.strip_prefix(DECIMAL) {
            Some(scale) => Ok(Key::Decimal {
                scale: scale.parse().map_err(E::custom)?,
            }),
            None => Ok(Key::Name(name.to_owned())),
        }
    }

    fn visit_string<E: Error>(self, key: String) -> Result<Key, E> {
        Ok(Key::Name(key))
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
