//! Chooses the message of a Protobuf schema that a record has, and writes the record as JSON.

mod imports;
mod json;
mod schema;
mod wire;

use prost_reflect::MessageDescriptor;
use prost_reflect::prost::encoding::decode_varint;

use crate::Output;
use crate::framing::Frame;
use json::{UnknownFields, Writer};
pub(crate) use schema::ProtobufSchema;

/// Messages that a value, or the declaration of its type, may be nested in.
const DEPTH_MAX: usize = 100;

/// Writes a record, and returns the full name of its message.
pub(crate) fn decode(schema: &ProtobufSchema, frame: &Frame<'_>, out: &mut Output) -> Result<String, String> {
    let mut payload = frame.payload;
    let indexes = match frame.indexes {
        Some(mut header) => take_indexes(&mut header),
        None => take_indexes(&mut payload),
    };
    let messages = indexes.map_or(Vec::new(), |indexes| schema.messages_at(&indexes));
    let mut write = |message: &MessageDescriptor, payload, unknown_fields| {
        out.json.clear();
        let written = Writer::new(schema, payload, unknown_fields, out).record(message);
        written
            .map(|()| message.full_name().to_owned())
            .map_err(|error| error.to_string())
    };
    match &messages[..] {
        [message] => write(message, payload, UnknownFields::Show),
        // Where the message is a guess, it must have every field of the record.
        [likeliest, others @ ..] => write(likeliest, payload, UnknownFields::Reject).or_else(|reason| {
            let mut results = others
                .iter()
                .map(|other| write(other, payload, UnknownFields::Reject));
            results.find_map(Result::ok).ok_or(reason)
        }),
        [] => {
            const NO_MESSAGE: &str = "the message indexes name no message of the schema";
            // kafkajs writes no indexes, and by default the first message.
            let may_lack_indexes = frame.indexes.is_none_or(<[u8]>::is_empty);
            let first = schema.messages_at(&[0]).pop().filter(|_| may_lack_indexes);
            write(&first.ok_or(NO_MESSAGE)?, frame.payload, UnknownFields::Reject)
                .map_err(|reason| format!("{NO_MESSAGE}, and without indexes: {reason}"))
        }
    }
}

/// Takes the message indexes off `bytes`: a count, and the position of the message at each level of nesting.
fn take_indexes(bytes: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || usize::try_from(decode_varint(bytes).ok().filter(|zigzag| zigzag % 2 == 0)? / 2).ok();
    match next()? {
        0 => Some(vec![0]),
        count @ ..=DEPTH_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}
