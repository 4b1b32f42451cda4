//! Records of a partition.

use serde::{Deserialize, Serialize};

/// Records of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Messages {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The log start offset.
    pub log_start: i64,
    /// The end offset.
    pub log_end: i64,
    /// The records that match, in the order of their offsets.
    pub messages: Vec<Message>,
    /// The offset at which to continue; `None` at the end of the partition.
    pub next: Option<i64>,
    /// How many records were examined.
    pub searched: u64,
}

/// A record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Message {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, milliseconds since 1970; -1 if it has none.
    pub time_ms: i64,
    /// Its slot: it decides which member of a split group gets the record.
    pub slot: u16,
    /// The key; `None` if it has none.
    pub key: Option<Text>,
    /// The value; `None` for a tombstone.
    pub value: Option<Text>,
    /// The headers, the first 32 of them.
    pub headers: Vec<Header>,
    /// How many headers follow those in `headers`.
    #[serde(default)]
    pub headers_left_out: u64,
}

/// A header of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Header {
    /// Its name.
    pub name: String,
    /// Its value, if it has one.
    pub value: Option<Text>,
}

/// Bytes, as far as they are shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Text {
    /// The bytes as text if they are UTF-8 and have no schema, else in hexadecimal; what is beyond the bound that was asked for is left out.
    pub text: String,
    /// Whether `text` is hexadecimal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hex: bool,
    /// How many bytes there are.
    pub bytes: u64,
    /// Whether bytes were left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
    /// The bytes as their schema describes them; absent without a schema registry, or if they name no schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decoded: Option<DecodedText>,
    /// Why bytes that name a schema are not decoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode_error: Option<String>,
}

impl Text {
    /// Returns the bytes that [`Self::text`] stands for. They are all bytes unless it is cut.
    pub fn shown_bytes(&self) -> Vec<u8> {
        let decoded = self.hex.then(|| hex::decode(&self.text).ok()).flatten();
        decoded.unwrap_or_else(|| self.text.clone().into_bytes())
    }
}

/// A key or value that was decoded with a schema of the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DecodedText {
    /// `Avro`, `Protobuf` or `JSON`.
    pub format: String,
    /// The schema's id or GUID.
    pub schema: String,
    /// The full name of the Avro record or Protobuf message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub type_name: Option<String>,
    /// The JSON text, up to the bound that was asked for.
    pub json: String,
    /// Whether the end of `json` was left out.
    pub cut: bool,
}
