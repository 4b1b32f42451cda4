//! Which Protobuf message a record has, and what a path of field numbers means in it.

use std::fmt;

use prost_reflect::{Kind, MessageDescriptor};

use crate::framing::{Frame, SchemaId};
use crate::protobuf::take_indexes;
use crate::subject::Lookup;
use crate::{Part, Registry, Schema, shortened};

/// A message as a record names it: by a schema, and its position there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageType {
    schema: SchemaId,
    indexes: Vec<usize>,
}

/// A field of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedField {
    /// The full name of the message.
    pub message: String,
    /// The names on the path to the field, with dots between them; `None` if the schema lacks it.
    pub path: Option<String>,
}

impl MessageType {
    /// Reads the type of a key or value. `header` is the value of the record's last [`Part::header`]. Returns `None` if
    /// the bytes name no schema and message.
    pub fn of(bytes: &[u8], header: Option<&[u8]>) -> Option<Self> {
        let frame = Frame::of(bytes, header)?;
        let mut rest = frame.indexes.unwrap_or(frame.payload);
        Some(Self {
            schema: frame.id,
            indexes: take_indexes(&mut rest)?,
        })
    }

    /// Returns whether both are different messages of one schema, so that neither is a version of the other.
    pub fn is_sibling_of(&self, other: &Self) -> bool {
        self.schema == other.schema && self.indexes != other.indexes
    }
}

impl fmt::Display for MessageType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the message with the indexes {:?} in schema {}",
            self.indexes, self.schema
        )
    }
}

impl Registry {
    /// Names the field that a path of numbers leads to in a key or value. `header` is as for [`MessageType::of`]. May block
    /// on the registry.
    ///
    /// # Errors
    /// The reason why the record's message is not known.
    pub fn named_field(
        &self,
        topic: &str,
        part: Part,
        bytes: &[u8],
        header: Option<&[u8]>,
        numbers: &[u32],
    ) -> Result<NamedField, String> {
        let frame = Frame::of(bytes, header).ok_or("the record names no schema")?;
        let found = self.schema(Lookup::of(&frame, part, topic)).and_then(|schema| {
            let Schema::Protobuf(protobuf) = &*schema else {
                return Err("it is not a Protobuf schema".to_owned());
            };
            let message = schema.decode(&frame)?.type_name.unwrap_or_default();
            let descriptor = protobuf
                .message(&message)
                .ok_or("the record's message is unknown")?;
            Ok(NamedField {
                message: shortened(message),
                path: names(descriptor, numbers).map(shortened),
            })
        });
        found.map_err(|reason| format!("schema {}: {}", frame.id, shortened(reason)))
    }
}

fn names(message: MessageDescriptor, numbers: &[u32]) -> Option<String> {
    let mut kind = Kind::Message(message);
    let mut names = Vec::new();
    for number in numbers {
        let field = kind.as_message()?.get_field(*number)?;
        names.push(field.name().to_owned());
        kind = field.kind();
    }
    Some(names.join("."))
}
