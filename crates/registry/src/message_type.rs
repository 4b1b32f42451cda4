//! What a path of field numbers means in a Protobuf message.

use prost_reflect::{Kind, MessageDescriptor};

use crate::framing::Frame;
use crate::subject::Lookup;
use crate::{Part, Registry, Schema, shortened};

/// A field of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedField {
    /// The full name of the message.
    pub message: String,
    /// The names on the path to the field, with dots between them; `None` if the schema lacks it.
    pub path: Option<String>,
}

impl Registry {
    /// Names the field that a path of numbers leads to in a message. `frame` is its schema's id and its message indexes, as
    /// in a record's [`Part::header`]. May block on the registry.
    ///
    /// # Errors
    /// The reason why the record's message is not known.
    pub fn named_field(
        &self,
        topic: &str,
        part: Part,
        frame: &[u8],
        numbers: &[u32],
    ) -> Result<NamedField, String> {
        let frame = Frame::of(&[], Some(frame)).ok_or("the record names no schema")?;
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
