//! Parses an Avro schema and its references, as leniently as a registry does.

use std::collections::BTreeMap;

use apache_avro::{AvroResult, Schema, util, validator};
use serde_json::{Value, json};

use crate::http::Sources;
use crate::{NameBudget, PAYLOAD_BYTES_MAX};

/// The library passes a decimal without its scale. So a decimal is read as a record whose only field has its bytes,
/// under this name followed by the scale.
pub(super) const DECIMAL: &str = "\0decimal ";

/// Records, unions, arrays and maps that a value may be nested in: 64, and the records around named branches.
const DEPTH_MAX: usize = 96;

/// The parser copies a field, symbol or branch once for each record around it. A copy takes about 400 bytes.
const COPIES_MAX: usize = 250_000;

/// The attributes that decide how bytes are read. Registries have schemas whose defaults the library would reject.
const ATTRIBUTES: [&str; 8] = [
    "type",
    "name",
    "namespace",
    "fields",
    "items",
    "values",
    "symbols",
    "size",
];

pub(crate) struct AvroSchema {
    /// A record with a field for each reference, and a last one for the schema itself.
    definitions: Schema,
    /// The full name of the schema, if it is a record.
    pub(crate) record_name: Option<String>,
}

impl AvroSchema {
    pub(crate) fn parse(sources: &Sources) -> Result<Self, String> {
        configure_library();
        let mut normalizer = Normalizer::default();
        let mut fields = Vec::new();
        let mut record_name = None;
        for text in sources
            .references
            .iter()
            .map(|(_, text)| text)
            .chain([&sources.main])
        {
            let mut schema = serde_json::from_str(text).map_err(|error| error.to_string())?;
            let Branch { name, shape } = normalizer.normalize(&mut schema, "")?;
            record_name = (shape == Shape::Record).then_some(name);
            fields.push(field(&fields.len().to_string(), schema));
        }
        let definitions = record("(sources)", fields);
        if copies(&definitions, 0) > COPIES_MAX {
            return Err("it has too many fields in deeply nested records".to_owned());
        }
        Ok(Self {
            definitions: Schema::parse(definitions).map_err(|error| error.to_string())?,
            record_name,
        })
    }

    /// Returns the schema that defines all named types.
    pub(super) fn definitions(&self) -> &Schema {
        &self.definitions
    }

    pub(super) fn main(&self) -> &Schema {
        match self.definitions() {
            Schema::Record(all) => all.fields.last().map_or(&Schema::Null, |field| &field.schema),
            other => other,
        }
    }
}

/// Sets the library's process-wide options. Each call after the first has no effect.
fn configure_library() {
    util::max_allocation_bytes(PAYLOAD_BYTES_MAX);
    util::max_decode_recursion_depth(DEPTH_MAX);
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
}

/// Accepts names that the specification forbids and Java allows, such as those with letters outside ASCII.
struct AnyName;

impl validator::SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        Ok(name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl validator::SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

/// Counts the copies that the parser makes of a part of a schema, which is inside so many `records`.
fn copies(schema: &Value, records: usize) -> usize {
    match schema {
        Value::Array(items) => items.iter().map(|item| records + copies(item, records)).sum(),
        Value::Object(object) => {
            let records = records + usize::from(object.contains_key("fields"));
            object.values().map(|value| copies(value, records)).sum()
        }
        _ => 0,
    }
}

fn record(name: &str, fields: Vec<Value>) -> Value {
    let mut record = json!({"type": "record", "name": name});
    record["fields"] = fields.into();
    record
}

fn field(name: &str, schema: Value) -> Value {
    let mut field = json!({"name": name});
    field["type"] = schema;
    field
}

/// How the values of a type look in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Record,
    Map,
    String,
    Number,
    /// A number with a logical type, such as a date.
    Time,
    /// No other branch of a union can look the same.
    Distinct,
}

/// A type as the branch of a union.
struct Branch {
    /// Its name in Avro's JSON encoding.
    name: String,
    shape: Shape,
}

/// Returns whether the JSON of a value could stand for two of the branches.
fn is_ambiguous(branches: &[Branch]) -> bool {
    let count = |shape| branches.iter().filter(|branch| branch.shape == shape).count();
    count(Shape::Record) + count(Shape::Map) > 1
        || count(Shape::String) > 1
        || (count(Shape::Time) > 0 && count(Shape::Time) + count(Shape::Number) > 1)
}

/// Rewrites schemas so that the library's reader passes on all that the JSON needs.
#[derive(Default)]
struct Normalizer {
    /// The number of types that were added, which gives each its name.
    added: usize,
    /// Of the named types so far, by full name.
    shapes: BTreeMap<String, Shape>,
    names: NameBudget,
}

impl Normalizer {
    /// Reduces a schema to its [`ATTRIBUTES`], and wraps its decimals and the branches of its ambiguous
    /// unions.
    fn normalize(&mut self, schema: &mut Value, namespace: &str) -> Result<Branch, String> {
        let is_logical = schema["logicalType"].is_string();
        let is_decimal = schema["logicalType"] == "decimal" && schema["precision"].is_u64();
        let scale = schema["scale"].as_u64().unwrap_or(0);
        let kind = match schema {
            Value::Array(union) => return self.union(union, namespace),
            Value::String(name) => return self.reference(name, namespace),
            Value::Object(object) => {
                object.retain(|name, value| ATTRIBUTES.contains(&name.as_str()) && !value.is_null());
                object.get("type").and_then(Value::as_str).map(str::to_owned)
            }
            other => return Err(format!("{other} is no type")),
        };
        let unnamed = |name: &str, shape| Branch {
            name: name.to_owned(),
            shape,
        };
        match kind.as_deref() {
            Some("record" | "error") => {
                let branch = self.define(schema, namespace, Shape::Record)?;
                let namespace = branch.name.rsplit_once('.').unwrap_or_default().0;
                schema["type"] = "record".into();
                for declared in schema["fields"].as_array_mut().into_iter().flatten() {
                    let mut kind = declared.get_mut("type").map(Value::take).unwrap_or_default();
                    self.normalize(&mut kind, namespace)?;
                    *declared = field(declared["name"].as_str().ok_or("a field has no name")?, kind);
                }
                Ok(branch)
            }
            Some("bytes") if is_decimal => {
                let digits = field(&format!("{DECIMAL}{scale}"), "bytes".into());
                *schema = record(&self.new_name(namespace)?, vec![digits]);
                Ok(unnamed("bytes", Shape::String))
            }
            Some("fixed") if is_decimal => {
                // The record takes the name of the fixed type, which other fields may refer to.
                let branch = self.define(schema, namespace, Shape::String)?;
                let name = self.new_name(&branch.name)?;
                let bytes = json!({"type": "fixed", "name": name, "size": schema["size"].take()});
                schema["type"] = "record".into();
                schema["fields"] = json!([field(&format!("{DECIMAL}{scale}"), bytes)]);
                Ok(branch)
            }
            Some("enum" | "fixed") => self.define(schema, namespace, Shape::String),
            Some("array") => {
                self.normalize(&mut schema["items"], namespace)?;
                Ok(unnamed("array", Shape::Distinct))
            }
            Some("map") => {
                self.normalize(&mut schema["values"], namespace)?;
                Ok(unnamed("map", Shape::Map))
            }
            Some(name @ ("int" | "long")) if is_logical => {
                *schema = name.into();
                Ok(unnamed(name, Shape::Time))
            }
            _ => {
                *schema = schema["type"].take();
                self.normalize(schema, namespace)
            }
        }
    }

    /// The library passes a union's value without its branch. So where that matters, each branch but null is
    /// read as a record whose only field has the branch's name, which gives the object of Avro's JSON
    /// encoding.
    fn union(&mut self, union: &mut [Value], namespace: &str) -> Result<Branch, String> {
        let branches = union.iter_mut().map(|schema| self.normalize(schema, namespace));
        let branches = branches.collect::<Result<Vec<_>, _>>()?;
        if is_ambiguous(&branches) {
            for (schema, branch) in union.iter_mut().zip(branches) {
                if *schema != "null" {
                    *schema = record(
                        &self.new_name(namespace)?,
                        vec![field(&branch.name, schema.take())],
                    );
                }
            }
        }
        Ok(Branch {
            name: "union".to_owned(),
            shape: Shape::Distinct,
        })
    }

    /// Returns a primitive type, or one that is already defined.
    fn reference(&mut self, name: &str, namespace: &str) -> Result<Branch, String> {
        let shape = match name {
            "null" | "boolean" => Shape::Distinct,
            "int" | "long" | "float" | "double" => Shape::Number,
            "string" | "bytes" => Shape::String,
            _ => {
                let name = self.full_name(name, namespace)?;
                let shape = *self
                    .shapes
                    .get(&name)
                    .ok_or_else(|| format!("the type {name} is not defined"))?;
                return Ok(Branch { name, shape });
            }
        };
        Ok(Branch {
            name: name.to_owned(),
            shape,
        })
    }

    fn define(&mut self, schema: &Value, enclosing: &str, shape: Shape) -> Result<Branch, String> {
        let name = schema["name"]
            .as_str()
            .ok_or("a record, enum or fixed type has no name")?;
        let name = self.full_name(name, schema["namespace"].as_str().unwrap_or(enclosing))?;
        self.shapes.insert(name.clone(), shape);
        Ok(Branch { name, shape })
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String, String> {
        self.names.spend(1, namespace.len() + name.len())?;
        Ok(match name.rsplit_once('.') {
            None if !namespace.is_empty() => format!("{namespace}.{name}"),
            Some(("", name)) => name.to_owned(),
            _ => name.to_owned(),
        })
    }

    /// Returns a name for an added type. It has no dot, so the types inside keep their namespace.
    fn new_name(&mut self, namespace: &str) -> Result<String, String> {
        self.names.spend(1, namespace.len())?;
        self.added += 1;
        Ok(format!("(added {})", self.added))
    }
}
