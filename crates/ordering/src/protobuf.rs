//! Finds one field of a Protobuf message by its numbers, without a schema.

use std::borrow::Cow;

use crate::{Missing, NESTING_MAX, without_prefix};

pub(crate) const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

enum Value<'a> {
    Integer(u64),
    Bytes(&'a [u8]),
    GroupStart,
    GroupEnd,
}

/// Returns the last field at `path`: its bytes, or an unsigned integer in decimal.
pub(crate) fn field<'a>(bytes: &'a [u8], path: &[u32]) -> Result<Cow<'a, [u8]>, Missing> {
    let message = message_of(bytes).ok_or(Missing::Malformed)?;
    match find(message, path)? {
        Some(Value::Bytes(bytes)) => Ok(Cow::Borrowed(bytes)),
        Some(Value::Integer(number)) => Ok(Cow::Owned(number.to_string().into_bytes())),
        _ => Err(Missing::NoField),
    }
}

/// Returns whether a repeated field on the path gives a key or value different values there, of which a
/// [`crate::Source`] extracts only the last.
pub fn has_several_protobuf_values(bytes: &[u8], path: &[u32]) -> bool {
    let (Some(message), Ok(last)) = (message_of(bytes), field(bytes, path)) else {
        return false;
    };
    has_other_value(message, path, &last)
}

fn has_other_value(mut message: &[u8], path: &[u32], last: &[u8]) -> bool {
    let Some((wanted, further)) = path.split_first() else {
        return message != last;
    };
    let fields = std::iter::from_fn(|| take_field(&mut message));
    fields
        .filter(|(number, _)| number == wanted)
        .any(|(_, value)| match value {
            Value::Bytes(inner) => has_other_value(inner, further, last),
            Value::Integer(number) => further.is_empty() && number.to_string().as_bytes() != last,
            Value::GroupStart | Value::GroupEnd => false,
        })
}

/// Skips a registry's prefix and the message indexes after it. No message begins with a zero, as they do.
fn message_of(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = without_prefix(bytes);
    if rest.len() < bytes.len() {
        // The count is in zigzag encoding, where an odd number is negative.
        let count = take_varint(&mut rest).filter(|count| count & 1 == 0)? / 2;
        for _ in 0..count {
            take_varint(&mut rest)?;
        }
    }
    Some(rest)
}

fn find<'a>(mut message: &'a [u8], path: &[u32]) -> Result<Option<Value<'a>>, Missing> {
    let (wanted, further) = path.split_first().ok_or(Missing::NoField)?;
    let mut found = None;
    let mut open_groups = 0;
    while !message.is_empty() {
        let (number, value) = take_field(&mut message).ok_or(Missing::Malformed)?;
        match value {
            Value::GroupStart if open_groups == NESTING_MAX => return Err(Missing::TooDeep),
            Value::GroupStart => open_groups += 1,
            Value::GroupEnd if open_groups == 0 => return Err(Missing::Malformed),
            Value::GroupEnd => open_groups -= 1,
            _ if number != *wanted || open_groups > 0 => {}
            _ if further.is_empty() => found = Some(value),
            // Protobuf merges the occurrences of a message.
            Value::Bytes(inner) => found = find(inner, further)?.or(found),
            Value::Integer(_) => {}
        }
    }
    (open_groups == 0).then_some(found).ok_or(Missing::Malformed)
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let tag = u32::try_from(take_varint(rest)?).ok()?;
    let value = match tag & 7 {
        0 => Value::Integer(take_varint(rest)?),
        1 => Value::Integer(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
        2 => {
            let length = usize::try_from(take_varint(rest)?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        3 => Value::GroupStart,
        4 => Value::GroupEnd,
        5 => Value::Integer(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into()),
        _ => return None,
    };
    let number = tag >> 3;
    (number > 0).then_some((number, value))
}

/// Consumes at most ten bytes. Bits beyond the 64th are dropped.
pub(crate) fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
