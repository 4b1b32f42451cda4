//! Which Protobuf message a record says that it has. A field number means something only within one message.

use std::fmt;

use anabranch_wire::batch::Record;

use crate::protobuf::take_varint;
use crate::source::last_header;
use crate::{NESTING_MAX, OrderingKey, Part, Source};

/// The first byte of a frame that has a schema's id of 4 bytes, and of one that has a GUID of 16.
const ID_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

/// A message as a record names it, in the alternative of an ordering key that gave the record its value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageType {
    alternative: usize,
    frame: Box<[u8]>,
}

impl MessageType {
    /// Returns the type that a result of [`OrderingKey::message_frame`] names.
    pub fn new(alternative: usize, frame: &[u8]) -> Self {
        Self {
            alternative,
            frame: frame.into(),
        }
    }

    /// Returns the position of its source in [`OrderingKey::sources`].
    pub fn alternative(&self) -> usize {
        self.alternative
    }

    /// Returns the schema's id and the message indexes, as a serializer writes them into a header.
    pub fn frame(&self) -> &[u8] {
        &self.frame
    }

    /// Returns the word under which it is stored: its alternative, a colon, and its frame in hexadecimal.
    pub(crate) fn code(&self) -> String {
        let digits = self.frame.iter().map(|byte| format!("{byte:02x}"));
        format!("{}:{}", self.alternative, String::from_iter(digits))
    }

    /// Returns the type that a [`Self::code`] names; `None` for any other text.
    pub(crate) fn from_code(code: &str) -> Option<Self> {
        let (alternative, digits) = code.split_once(':')?;
        let bytes = (0..digits.len()).step_by(2);
        let bytes = bytes.map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok());
        let frame: Vec<u8> = bytes.collect::<Option<_>>()?;
        frame_in(Some(&frame), None).filter(|found| *found == frame)?;
        Some(Self::new(alternative.parse().ok()?, &frame))
    }

    /// Returns the message that a record names in the schema's header, or else in the prefix of its key or value.
    pub fn named_in(alternative: usize, header: Option<&[u8]>, part: Option<&[u8]>) -> Option<Self> {
        Some(Self::new(alternative, frame_in(header, part)?))
    }

    /// Returns whether both are different messages of one schema, so that neither is a version of the other.
    pub fn is_sibling_of(&self, other: &Self) -> bool {
        let schema = |one| parse(one).map(|(schema, _)| schema);
        schema(&self.frame) == schema(&other.frame) && self.indexes() != other.indexes()
    }

    fn indexes(&self) -> Vec<u64> {
        let mut rest = parse(&self.frame).map_or(&[][..], |(_, indexes)| indexes);
        match take_varint(&mut rest) {
            Some(0) => vec![0],
            _ => std::iter::from_fn(|| Some(take_varint(&mut rest)? / 2)).collect(),
        }
    }
}

impl fmt::Display for MessageType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the message with the indexes {:?} in schema ", self.indexes())?;
        match parse(&self.frame).map_or(&[][..], |(schema, _)| schema) {
            [ID_MAGIC, a, b, c, d] => write!(f, "{}", i32::from_be_bytes([*a, *b, *c, *d])),
            guid => guid.iter().skip(1).try_for_each(|byte| write!(f, "{byte:02x}")),
        }
    }
}

impl OrderingKey {
    /// Returns the bytes by which a record names its message, if an alternative is a Protobuf field and the record has
    /// a schema registry's prefix or header.
    pub fn message_frame<'a>(&self, alternative: usize, record: &Record<'a>) -> Option<&'a [u8]> {
        let (header, prefixed) = match self.sources().get(alternative)? {
            Source::Protobuf(Part::Key, _) => ("__key_schema_id", record.key),
            Source::Protobuf(Part::Value, _) => ("__value_schema_id", record.value),
            _ => return None,
        };
        frame_in(last_header(record, header).ok().flatten(), prefixed)
    }
}

/// Returns the frame in the schema's header, or else in the prefix of a key or value.
fn frame_in<'a>(header: Option<&'a [u8]>, part: Option<&'a [u8]>) -> Option<&'a [u8]> {
    let bytes = header.or(part.filter(|bytes| bytes.first() == Some(&ID_MAGIC)))?;
    let (schema, indexes) = parse(bytes)?;
    bytes.get(..schema.len() + indexes.len())
}

/// Returns the schema and the message indexes that `bytes` begin with.
fn parse(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let schema_len = match bytes {
        // Ids start at 1.
        [ID_MAGIC, a, b, c, d, ..] if i32::from_be_bytes([*a, *b, *c, *d]) > 0 => 5,
        [GUID_MAGIC, ..] => 17,
        _ => return None,
    };
    let (schema, indexes) = bytes.split_at_checked(schema_len)?;
    let mut rest = indexes;
    // The count is in zigzag encoding, where an odd number is negative.
    let count = take_varint(&mut rest).filter(|count| count & 1 == 0 && count / 2 <= NESTING_MAX as u64)?;
    for _ in 0..count / 2 {
        take_varint(&mut rest)?;
    }
    Some((schema, indexes.get(..indexes.len() - rest.len())?))
}

#[cfg(test)]
mod tests {
    use anabranch_wire::batch::{BatchBuilder, DecompressLimits, HeaderField, records};

    use super::*;

    fn type_of(value: &[u8], header: Option<&[u8]>) -> Option<MessageType> {
        let header = header.map(|frame| HeaderField {
            key: "__value_schema_id",
            value: Some(frame),
        });
        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(value), header.as_slice());
        let batch = builder.finish().unwrap();
        let set = records(&batch, &DecompressLimits::of_size(1 << 10)).unwrap();
        let record = set.iter().next().unwrap().unwrap();
        let key: OrderingKey = "header:id,value:#1".parse().unwrap();
        assert_eq!(key.message_frame(0, &record), None);
        Some(MessageType::new(1, key.message_frame(1, &record)?))
    }

    #[test]
    fn a_prefix_or_a_header_names_the_message_whatever_its_fields() {
        let first = type_of(&[0, 0, 0, 0, 7, 0, 8, 1], None).unwrap();
        let second = type_of(&[0, 0, 0, 0, 7, 2, 2, 8, 1], None).unwrap();
        let later = type_of(&[0, 0, 0, 0, 8, 0, 8, 1], None).unwrap();
        assert_eq!(type_of(&[8, 2], Some(&[0, 0, 0, 0, 7, 0])), Some(first.clone()));
        assert_eq!(second.to_string(), "the message with the indexes [1] in schema 7");
        assert!(first.is_sibling_of(&second) && !later.is_sibling_of(&second));
        let guid = [&[GUID_MAGIC][..], &[9; 16], &[0]].concat();
        assert_eq!(type_of(&[8, 2], Some(&guid)).unwrap().frame(), guid);
        for unnamed in [&[8, 1][..], &[0, 0, 0, 0, 0, 0], &[0, 0, 0, 0, 7, 4, 2], &guid] {
            assert_eq!(type_of(unnamed, None), None, "{unnamed:?}");
        }
    }
}
