//! Turns the names of nested Protobuf fields into their numbers.

use prost_reflect::{Kind, MessageDescriptor};

use crate::framing::Frame;
use crate::subject::Lookup;
use crate::{Part, Registry, Schema, shortened};

/// What a path of field names means in the schema of one record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FieldPath {
    /// The record is Avro.
    Avro,
    /// The record is JSON, which has the names itself.
    Json,
    /// The record is Protobuf.
    Protobuf {
        /// The full name of its message.
        message: String,
        /// The numbers of the fields, or why the names lead to no single scalar.
        numbers: Result<Vec<u32>, String>,
    },
}

impl Registry {
    /// Looks up nested fields in the schema of a key or value. `header` is the value of the record's last
    /// [`Part::header`]. May block on the registry.
    ///
    /// Returns `None` if the bytes name no schema, and an error with the reason if that cannot be used.
    pub fn field_path(
        &self,
        topic: &str,
        part: Part,
        bytes: &[u8],
        header: Option<&[u8]>,
        names: &[String],
    ) -> Option<Result<FieldPath, String>> {
        let frame = Frame::of(bytes, header)?;
        let found = self
            .schema(Lookup::of(&frame, part, topic))
            .and_then(|schema| match &*schema {
                Schema::Avro(_) => Ok(FieldPath::Avro),
                Schema::Json => Ok(FieldPath::Json),
                Schema::Protobuf(protobuf) => {
                    let message = schema.decode(&frame)?.type_name.unwrap_or_default();
                    let descriptor = protobuf
                        .message(&message)
                        .ok_or("the record's message is unknown")?;
                    Ok(FieldPath::Protobuf {
                        message,
                        numbers: numbers(descriptor, names).map_err(shortened),
                    })
                }
            });
        Some(found.map_err(|reason| format!("schema {}: {}", frame.id, shortened(reason))))
    }
}

fn numbers(message: MessageDescriptor, names: &[String]) -> Result<Vec<u32>, String> {
    let fields_of = |message: &MessageDescriptor| {
        Vec::from_iter(message.fields().map(|field| field.name().to_owned())).join(", ")
    };
    let mut kind = Kind::Message(message);
    let mut numbers = Vec::new();
    for name in names {
        let Kind::Message(message) = &kind else {
            return Err(format!("the field before {name} is not a message"));
        };
        let Some(field) = message
            .get_field_by_name(name)
            .or_else(|| message.get_field_by_json_name(name))
        else {
            return Err(format!(
                "{} has no field {name}, only {}",
                message.full_name(),
                fields_of(message)
            ));
        };
        if field.is_list() || field.is_map() || field.is_group() {
            return Err(format!("{} is repeated, a map or a group", field.full_name()));
        }
        numbers.push(field.number());
        kind = field.kind();
    }
    match kind {
        Kind::Message(message) => Err(format!(
            "it is a message; name one of its fields: {}",
            fields_of(&message)
        )),
        _ => Ok(numbers),
    }
}
