//! Parses a Protobuf schema and its imports, and finds its messages by their indexes.

use std::collections::{BTreeSet, HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, MessageOptions,
    UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};

use super::imports;
use crate::NameBudget;
use crate::http::Sources;

const MAIN_FILE: &str = "anabranch/main.proto";

pub(crate) struct ProtobufSchema {
    /// The file whose messages the indexes count.
    file: FileDescriptor,
    /// The full names of the messages that the parser has made for the `map` and `group` fields of a text.
    generated: HashSet<String>,
    /// By the full name of a message, in ascending order.
    fields_without_presence: HashMap<String, Vec<u32>>,
}

impl ProtobufSchema {
    pub(crate) fn parse(sources: &Sources) -> Result<Self, String> {
        let mut loader = Loader {
            sources,
            names: NameBudget::default(),
            generated: HashSet::new(),
        };
        let mut pool = DescriptorPool::new();
        let mut loaded = BTreeSet::new();
        // Imports come before the files that need them.
        let mut path = vec![loader.load(MAIN_FILE)?];
        while let Some(file) = path.pop() {
            loaded.insert(file.name().to_owned());
            match file.dependency.iter().find(|name| !loaded.contains(*name)) {
                Some(name) => {
                    let import = loader.load(name)?;
                    path.extend([file, import]);
                }
                None => pool
                    .add_file_descriptor_proto(file)
                    .map_err(|error| error.to_string())?,
            }
        }
        let main = pool.get_file_by_name(MAIN_FILE).ok_or("it is empty")?;
        // For Confluent's serializers, a file that only has one public import stands for that import.
        let import = |file: &FileDescriptor| {
            let mut imports = file.public_dependencies();
            imports
                .next()
                .filter(|_| imports.len() == 0 && file.messages().len() == 0)
        };
        let chain = std::iter::successors(Some(main.clone()), import).take(loaded.len());
        let without_presence = |message: MessageDescriptor| {
            let fields = message.fields().filter(|field| !field.supports_presence());
            (
                message.full_name().to_owned(),
                fields.map(|field| field.number()).collect(),
            )
        };
        Ok(Self {
            file: chain.last().unwrap_or(main),
            generated: loader.generated,
            fields_without_presence: pool.all_messages().map(without_presence).collect(),
        })
    }

    /// Returns the message with a full name.
    pub(crate) fn message(&self, name: &str) -> Option<MessageDescriptor> {
        self.file.parent_pool().get_message_by_name(name)
    }

    /// Returns the numbers of the fields that are shown with their default if a record lacks them.
    pub(super) fn fields_without_presence(&self, message: &MessageDescriptor) -> &[u32] {
        let numbers = self.fields_without_presence.get(message.full_name());
        numbers.map_or(&[], Vec::as_slice)
    }

    /// Returns the messages that the indexes may name, the likeliest first.
    ///
    /// Confluent's Java code counts the messages that the registered schema declares. Other serializers count
    /// those of their descriptor, which has an entry type for each map. Java with `normalize.schemas` counts
    /// no entry type.
    pub(super) fn messages_at(&self, indexes: &[usize]) -> Vec<MessageDescriptor> {
        let countings: [&dyn Fn(&MessageDescriptor) -> bool; 3] = [
            &|message| !self.generated.contains(message.full_name()),
            &|_| true,
            &|message| !message.is_map_entry(),
        ];
        let find = |counts: &dyn Fn(&MessageDescriptor) -> bool| {
            let (first, nested) = indexes.split_first()?;
            let outermost = self.file.messages().nth(*first)?;
            nested.iter().try_fold(outermost, |parent, index| {
                parent.child_messages().filter(counts).nth(*index)
            })
        };
        let mut messages = Vec::new();
        for message in countings.into_iter().filter_map(find) {
            if !message.is_map_entry() && !messages.contains(&message) {
                messages.push(message);
            }
        }
        messages
    }
}

struct Loader<'a> {
    sources: &'a Sources,
    names: NameBudget,
    generated: HashSet<String>,
}

impl Loader<'_> {
    /// Returns a file without what decoding does not need. An unknown import is empty: most only declare
    /// options.
    fn load(&mut self, name: &str) -> Result<FileDescriptorProto, String> {
        let registered = if name == MAIN_FILE {
            Some(&self.sources.main)
        } else {
            let mut references = self.sources.references.iter();
            references.find_map(|(known, text)| (known == name).then_some(text))
        };
        let mut is_text = false;
        let mut file = if let Some(known) = DescriptorPool::global().get_file_by_name(name) {
            known.file_descriptor_proto().clone()
        } else if let Some(Ok(bytes)) = registered.map(|text| STANDARD.decode(text)) {
            // Clients other than Java's register a descriptor in Base64, which a registry may return as it
            // is.
            FileDescriptorProto::decode(&bytes[..]).map_err(|error| error.to_string())?
        } else if let Some(text) = registered.cloned().or_else(|| imports::text_of(name)) {
            is_text = true;
            protox_parse::parse(name, &text).map_err(|error| error.to_string())?
        } else {
            FileDescriptorProto::default()
        };
        file.name = Some(name.to_owned());
        file.options = None;
        file.source_code_info = None;
        file.service.clear();
        file.extension.iter_mut().for_each(simplify_field);
        file.enum_type.iter_mut().for_each(simplify_enum);
        file.message_type.iter_mut().for_each(simplify_message);
        let names = file.extension.len() + count_names(&file.enum_type);
        self.names.spend(names, file.package().len())?;
        for message in &file.message_type {
            self.visit(file.package(), message, is_text)?;
        }
        Ok(file)
    }

    /// Counts the names in a message, and notes which of its nested messages the parser has generated.
    fn visit(&mut self, scope: &str, message: &DescriptorProto, is_text: bool) -> Result<(), String> {
        let full_name = match scope {
            "" => message.name().to_owned(),
            _ => format!("{scope}.{}", message.name()),
        };
        let fields = message.field.len() + message.extension.len() + message.oneof_decl.len();
        self.names
            .spend(1 + fields + count_names(&message.enum_type), full_name.len())?;
        let groups = message.field.iter().filter(|field| field.r#type() == Type::Group);
        let groups = BTreeSet::from_iter(groups.map(FieldDescriptorProto::type_name));
        for nested in &message.nested_type {
            self.visit(&full_name, nested, is_text)?;
            // A `map_entry` option that the text itself has is still uninterpreted here.
            let is_map = nested.options.as_ref().is_some_and(MessageOptions::map_entry);
            if is_text && (is_map || groups.contains(nested.name())) {
                self.generated.insert(format!("{full_name}.{}", nested.name()));
            }
        }
        Ok(())
    }
}

fn count_names(enums: &[EnumDescriptorProto]) -> usize {
    enums.iter().map(|values| 1 + values.value.len()).sum()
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
