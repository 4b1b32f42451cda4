//! Ordering keys: a header or field that a group keeps in order, in place of the record's key. Pure.
//!
//! [`OrderBy`] is a group's setting. It gives a topic an [`OrderingKey`], which tries its [`Source`]s in turn.
//! [`OrderSettings`] adds the topics and the Protobuf messages on which those were tried.
//!
//! # The results are a stored format
//! A cursor stores how far each slot is done. A record that a later release put into another slot would be
//! lost or repeated. So no result may change, not even for malformed input, unless [`EXTRACTOR_VERSION`] does
//! and this version stays. `vectors.txt` freezes them. For the same reason the two scanners use no library,
//! whose next release might accept more.

mod approved;
mod json;
mod key;
mod message_type;
mod order_settings;
mod protobuf;
mod setting;
mod source;
#[cfg(test)]
mod tests;
mod trials;

pub use approved::ApprovedMessages;
pub use json::{JsonField, visit_json_fields};
pub use key::{OrderingKey, slot_of};
pub use message_type::MessageType;
pub use order_settings::OrderSettings;
pub use protobuf::has_several_protobuf_values;
pub use setting::OrderBy;
pub use source::{Missing, Part, Source, without_prefix};
pub use trials::{TrialResult, Trials};

/// The name of the group setting.
pub const SETTING: &str = "elastic.order.by";
/// The version of the rules by which a record gets its slot. It is stored with each ordering key.
pub const EXTRACTOR_VERSION: u8 = 1;
/// Most alternatives of an ordering key.
pub const SOURCES_MAX: usize = 4;
/// Most bytes of an ordering key's text.
pub const TEXT_BYTES_MAX: usize = 255;
/// Most steps of the path to a field.
pub const PATH_STEPS_MAX: usize = 16;
/// Most bytes of a key or value in which a field is looked for.
pub const DOCUMENT_BYTES_MAX: usize = 2 << 20;
/// Most levels of JSON objects and arrays, or of Protobuf groups.
pub const NESTING_MAX: usize = 128;

/// Why a text is not an ordering key, as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(String);
