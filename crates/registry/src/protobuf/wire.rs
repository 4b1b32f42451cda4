//! Finds the fields of a message in Protobuf's wire format, without copying them or reading nested messages.

use std::error::Error;

use prost_reflect::prost::bytes::Bytes;
use prost_reflect::prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, Value};

pub(super) type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const TRUNCATED: &str = "a field is longer than its message";

/// One occurrence of a field. It has 16 bytes, and at least 2 in the record.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) number: u32,
    pub(super) wire_type: WireType,
    /// The position of the value in the payload, without its tag and length.
    pub(super) start: u32,
    end: u32,
}

impl Span {
    /// Returns the span of the outermost message.
    pub(super) fn whole(payload: &[u8]) -> Result<Self> {
        Ok(Self {
            number: 0,
            wire_type: WireType::LengthDelimited,
            start: 0,
            end: payload.len().try_into()?,
        })
    }

    pub(super) fn bytes(self, payload: &[u8]) -> &[u8] {
        &payload[self.start as usize..self.end as usize]
    }
}

/// Returns the fields of a message in their order. A message that occurs several times is the merge of its
/// `parts`.
pub(super) fn fields(payload: &[u8], parts: &[Span]) -> Result<Vec<Span>> {
    let mut spans = Vec::new();
    for part in parts {
        let mut rest = part.bytes(payload);
        let position = |rest: &[u8]| part.end - rest.len() as u32;
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest)?;
            let length = match wire_type {
                WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest)?)?,
                WireType::StartGroup => group_length(rest, number)?,
                _ => {
                    let mut after = rest;
                    skip_field(wire_type, number, &mut after, DecodeContext::default())?;
                    rest.len() - after.len()
                }
            };
            let start = position(rest);
            rest = rest.get(length..).ok_or(TRUNCATED)?;
            spans.push(Span {
                number,
                wire_type,
                start,
                end: position(rest),
            });
            if wire_type == WireType::StartGroup {
                decode_key(&mut rest)?;
            }
        }
    }
    Ok(spans)
}

/// Returns the number of bytes before the tag that ends a group.
fn group_length(bytes: &[u8], group: u32) -> Result<usize> {
    let mut rest = bytes;
    loop {
        let length = bytes.len() - rest.len();
        match decode_key(&mut rest)? {
            (number, WireType::EndGroup) if number == group => return Ok(length),
            (number, wire_type) => skip_field(wire_type, number, &mut rest, DecodeContext::default())?,
        }
    }
}

/// Takes one value off `bytes`. A string or bytes take all of them.
pub(super) fn take_scalar(kind: &Kind, bytes: &mut &[u8]) -> Result<Value> {
    let signed = |zigzag: u64| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
    Ok(match kind {
        Kind::Bool => Value::Bool(decode_varint(bytes)? != 0),
        Kind::Enum(_) => Value::EnumNumber(decode_varint(bytes)? as i32),
        Kind::Int32 => Value::I32(decode_varint(bytes)? as i32),
        Kind::Int64 => Value::I64(decode_varint(bytes)? as i64),
        Kind::Uint32 => Value::U32(decode_varint(bytes)? as u32),
        Kind::Uint64 => Value::U64(decode_varint(bytes)?),
        Kind::Sint32 => Value::I32(signed(u64::from(decode_varint(bytes)? as u32)) as i32),
        Kind::Sint64 => Value::I64(signed(decode_varint(bytes)?)),
        Kind::Fixed32 => Value::U32(u32::from_le_bytes(take_array(bytes)?)),
        Kind::Fixed64 => Value::U64(u64::from_le_bytes(take_array(bytes)?)),
        Kind::Sfixed32 => Value::I32(i32::from_le_bytes(take_array(bytes)?)),
        Kind::Sfixed64 => Value::I64(i64::from_le_bytes(take_array(bytes)?)),
        Kind::Float => Value::F32(f32::from_le_bytes(take_array(bytes)?)),
        Kind::Double => Value::F64(f64::from_le_bytes(take_array(bytes)?)),
        Kind::String => Value::String(str::from_utf8(std::mem::take(bytes))?.to_owned()),
        Kind::Bytes => Value::Bytes(Bytes::copy_from_slice(std::mem::take(bytes))),
        Kind::Message(message) => return Err(format!("{} is no scalar", message.full_name()).into()),
    })
}

fn take_array<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let (array, rest) = bytes.split_first_chunk().ok_or(TRUNCATED)?;
    *bytes = rest;
    Ok(*array)
}
