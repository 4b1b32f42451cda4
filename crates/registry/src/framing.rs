//! Finds the schema that a key or value names: a zero and a 4-byte id before the bytes, or an id or GUID in a header.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Guid(bytes) => bytes.iter().enumerate().try_for_each(|(at, byte)| {
                write!(
                    f,
                    "{}{byte:02x}",
                    if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" }
                )
            }),
        }
    }
}

pub(crate) struct Frame<'a> {
    pub(crate) id: SchemaId,
    /// What follows the id in a header: Protobuf's message indexes. Without a header they begin the payload.
    pub(crate) indexes: Option<&'a [u8]>,
    pub(crate) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    pub(crate) fn of(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        let (id, rest) = match header.unwrap_or(bytes).split_first()? {
            (0, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest))?,
            (1, rest) if header.is_some() => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Guid(*id), rest))?,
            _ => return None,
        };
        match (id, header) {
            // Ids start at 1. Small numbers from a LongSerializer begin with five zeros.
            (SchemaId::Id(..=0), _) => None,
            (_, Some(_)) => Some(Self {
                id,
                indexes: Some(rest),
                payload: bytes,
            }),
            (_, None) => Some(Self {
                id,
                indexes: None,
                payload: rest,
            }),
        }
    }

    /// Returns the length of the whole key or value if the id is before the payload, and `None` if it is in a
    /// header.
    pub(crate) fn prefixed_length(&self) -> Option<usize> {
        self.indexes
            .is_none()
            .then_some(1 + size_of::<i32>() + self.payload.len())
    }
}
