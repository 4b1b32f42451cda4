//! Parses an Avro schema and its references, as leniently as a registry does.

use apache_avro::{AvroResult, Schema, util, validator};
use serde_json::{Value, json};

use crate::PAYLOAD_BYTES_MAX;
use crate::http::Sources;

/// The library passes a decimal without its scale. So a decimal is read as a record whose only field has its bytes,
/// under this name followed by the scale.
pub(super) const DECIMAL: &str = "\0decimal ";

/// Records, unions, arrays and maps that a value may be nested in.
const DEPTH_MAX: usize = 64;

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

/// A record with a field for each reference, and a last one for the schema itself.
pub(crate) struct AvroSchema(Schema);

impl AvroSchema {
    pub(crate) fn parse(sources: &Sources) -> Result<Self, String> {
        configure_library();
        let (mut fields, mut decimals) = (Vec::new(), 0);
        for text in sources
            .references
            .iter()
            .map(|(_, text)| text)
            .chain([&sources.main])
        {
            let mut schema = serde_json::from_str(text).map_err(|error| error.to_string())?;
            normalize(&mut schema, &mut decimals);
            fields.push(json!({"name": fields.len().to_string(), "type": schema}));
        }
        let all = json!({"type": "record", "name": "(sources)", "fields": fields});
        Schema::parse_str(&all.to_string())
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// Returns the schema that defines all named types.
    pub(super) fn definitions(&self) -> &Schema {
        &self.0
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

/// Reduces a schema to its [`ATTRIBUTES`], and wraps its decimals, which it counts to name them.
fn normalize(schema: &mut Value, decimals: &mut usize) {
    let is_decimal = schema["logicalType"] == "decimal" && schema["precision"].is_u64();
    let scale = schema["scale"].as_u64().unwrap_or(0);
    let object = match schema {
        Value::Array(union) => return union.iter_mut().for_each(|one| normalize(one, decimals)),
        Value::Object(object) => object,
        _ => return,
    };
    object.retain(|name, value| ATTRIBUTES.contains(&name.as_str()) && !value.is_null());
    match object.get("type").and_then(Value::as_str) {
        Some("record" | "error") => {
            schema["type"] = "record".into();
            for field in schema["fields"].as_array_mut().into_iter().flatten() {
                *field = json!({"name": field["name"], "type": field["type"]});
                normalize(&mut field["type"], decimals);
            }
        }
        Some(kind @ ("bytes" | "fixed")) if is_decimal => {
            *decimals += 1;
            let name = format!("(decimal {decimals})");
            // The record takes the name of a fixed type, which other fields may refer to.
            let bytes = if kind == "fixed" {
                json!({"type": "fixed", "name": name, "size": object.remove("size")})
            } else {
                schema["name"] = name.into();
                "bytes".into()
            };
            schema["type"] = "record".into();
            schema["fields"] = json!([{"name": format!("{DECIMAL}{scale}"), "type": bytes}]);
        }
        Some("array") => normalize(&mut schema["items"], decimals),
        Some("map") => normalize(&mut schema["values"], decimals),
        Some("enum" | "fixed") | None => {}
        Some(name) => *schema = name.into(),
    }
}
