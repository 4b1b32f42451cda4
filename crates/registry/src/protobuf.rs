//! Writes Protobuf in its JSON mapping, with the schema's field names and with default values.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};

use crate::Output;
use crate::framing::Frame;
use crate::http::Sources;

const MAIN_FILE: &str = "anabranch/main.proto";

/// Has the message that stands in for `google.protobuf.Any`. The JSON mapping of that one fails for a type that the
/// schema does not import, and lets a record nest without a bound.
const ANY_FILE: &str = "anabranch/any.proto";

/// Imports that serializers do not register, beside `google/protobuf`. The directory is the package.
const IMPLIED: &[(&str, &str)] = &[
    (ANY_FILE, "message Any { string type_url = 1; bytes value = 2; }"),
    (
        "confluent/type/decimal.proto",
        "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    (
        "google/type/date.proto",
        "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
    ),
    (
        "google/type/decimal.proto",
        "message Decimal { string value = 1; }",
    ),
    (
        "google/type/latlng.proto",
        "message LatLng { double latitude = 1; double longitude = 2; }",
    ),
    (
        "google/type/money.proto",
        "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "google/type/timeofday.proto",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
];

pub(crate) fn parse(sources: &Sources) -> Result<FileDescriptor, String> {
    let (mut pool, mut files) = (DescriptorPool::new(), BTreeSet::new());
    // Imports come before the files that need them.
    let mut path = vec![load(sources, MAIN_FILE)?];
    while let Some(file) = path.pop() {
        files.insert(file.name().to_owned());
        match file.dependency.iter().find(|name| !files.contains(*name)) {
            Some(name) => {
                let import = load(sources, name)?;
                path.extend([file, import]);
            }
            None => pool
                .add_file_descriptor_proto(file)
                .map_err(|error| error.to_string())?,
        }
    }
    let resolved = pool.file_descriptor_protos().cloned().map(|mut file| {
        replace_any(file.extension.iter_mut(), &mut file.message_type);
        file
    });
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(resolved)
        .map_err(|error| error.to_string())?;
    pool.get_file_by_name(MAIN_FILE)
        .ok_or_else(|| "it is empty".to_owned())
}

/// Returns a file without what decoding does not need. An unknown import is empty: most only declare options.
fn load(sources: &Sources, name: &str) -> Result<FileDescriptorProto, String> {
    let text = if name == MAIN_FILE {
        Some(&sources.main)
    } else {
        sources
            .references
            .iter()
            .find_map(|(known, text)| (known == name).then_some(text))
    };
    let parse = |text: &str| protox_parse::parse(name, text).map_err(|error| error.to_string());
    let mut file = if let Some(known) = DescriptorPool::global().get_file_by_name(name) {
        known.file_descriptor_proto().clone()
    } else if let Some(text) = text {
        // Clients other than Java's register a descriptor in Base64, which a registry may return as it is.
        match STANDARD.decode(text) {
            Ok(bytes) => FileDescriptorProto::decode(&bytes[..]).map_err(|error| error.to_string())?,
            Err(_) => parse(text)?,
        }
    } else if let Some((_, message)) = IMPLIED.iter().find(|(implied, _)| *implied == name) {
        let package = name.rsplit_once('/').unwrap_or_default().0.replace('/', ".");
        parse(&format!("syntax = \"proto3\"; package {package}; {message}"))?
    } else {
        FileDescriptorProto::default()
    };
    (file.name, file.options, file.source_code_info) = (Some(name.to_owned()), None, None);
    file.service.clear();
    file.extension.iter_mut().for_each(simplify_field);
    file.enum_type.iter_mut().for_each(simplify_enum);
    file.message_type.iter_mut().for_each(simplify_message);
    if name != ANY_FILE {
        file.dependency.push(ANY_FILE.to_owned());
    }
    Ok(file)
}

fn is_standard(option: &UninterpretedOption) -> bool {
    !option.name.iter().any(|part| part.is_extension)
}

fn simplify_message(message: &mut DescriptorProto) {
    if let Some(options) = &mut message.options {
        options.uninterpreted_option.retain(is_standard);
    }
    message
        .oneof_decl
        .iter_mut()
        .for_each(|oneof| oneof.options = None);
    message
        .field
        .iter_mut()
        .chain(&mut message.extension)
        .for_each(simplify_field);
    message.enum_type.iter_mut().for_each(simplify_enum);
    message.nested_type.iter_mut().for_each(simplify_message);
}

fn simplify_field(field: &mut FieldDescriptorProto) {
    if let Some(options) = &mut field.options {
        options.uninterpreted_option.retain(is_standard);
    }
}

fn simplify_enum(values: &mut EnumDescriptorProto) {
    if let Some(options) = &mut values.options {
        options.uninterpreted_option.retain(is_standard);
    }
    values.value.iter_mut().for_each(|value| value.options = None);
}

/// Points the fields of the type `Any` at its stand-in. Their type names must be resolved.
fn replace_any<'a>(
    fields: impl Iterator<Item = &'a mut FieldDescriptorProto>,
    messages: &mut [DescriptorProto],
) {
    for field in fields.filter(|field| field.type_name() == ".google.protobuf.Any") {
        field.type_name = Some(".anabranch.Any".to_owned());
    }
    for message in messages {
        replace_any(
            message.field.iter_mut().chain(&mut message.extension),
            &mut message.nested_type,
        );
    }
}

pub(crate) fn decode(file: &FileDescriptor, frame: &Frame<'_>, out: &mut Output) -> Result<(), String> {
    let (mut indexes, mut payload) = (frame.indexes, frame.payload);
    let mut descriptor = message_type(file, indexes.as_mut().unwrap_or(&mut payload));
    if descriptor
        .as_ref()
        .is_some_and(|found| found.full_name() == "google.protobuf.Any")
    {
        descriptor = file.parent_pool().get_message_by_name("anabranch.Any");
    }
    let descriptor = descriptor.ok_or("the message indexes name no message of the schema")?;
    let message = DynamicMessage::decode(descriptor, payload).map_err(|error| error.to_string())?;
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false);
    message
        .serialize_with_options(&mut serde_json::Serializer::new(out), &options)
        .map_err(|error| error.to_string())
}

/// Takes the message indexes off `bytes`: a count, and the position of the message at each level of nesting.
fn message_type(file: &FileDescriptor, bytes: &mut &[u8]) -> Option<MessageDescriptor> {
    let mut next = || usize::try_from(decode_varint(bytes).ok().filter(|zigzag| zigzag % 2 == 0)? / 2).ok();
    let count = next()?;
    let outermost = file.messages().nth(if count == 0 { 0 } else { next()? })?;
    (1..count).try_fold(outermost, |parent, _| {
        // A map's entry type is never meant: then the serializer has counted only the declared messages.
        let (index, is_declared) = (next()?, |child: &MessageDescriptor| !child.is_map_entry());
        let children = Vec::from_iter(parent.child_messages());
        children
            .get(index)
            .cloned()
            .filter(is_declared)
            .or_else(|| children.into_iter().filter(is_declared).nth(index))
    })
}
