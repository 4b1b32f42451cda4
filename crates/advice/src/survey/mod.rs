//! A sample of whole records of each topic, and what it shows about the order that they need.
//!
//! ```text
//! reading -> TopicSample -> keys: how a key or an ordering key spreads      -.
//!                       |-> schemas: the schemas of keys                     |-> signs: in sentences -> report: of a group
//!                       |-> rows: whether an ordering key keeps a row whole -'                            |
//!                       '-> fields: headers and JSON fields that could be ordering keys ------------------'
//! ```
//!
//! `tenants` looks among those fields for one whose one value has most of a backlog. `messages` finds the Protobuf
//! messages that an ordering key reads, and `recording` decides what `group enable` stores about its trial.

mod fields;
mod keys;
mod messages;
mod reading;
mod recording;
mod report;
mod rows;
mod schemas;
mod signs;
mod tenants;
#[cfg(test)]
mod tests;
mod trial;

use std::borrow::Cow;
use std::collections::BTreeMap;

use anabranch_ordering::{Missing, Part, Source};

pub use keys::Spread;
pub use messages::SampledMessages;
pub use reading::{FETCH_BYTES, Log, Survey};
pub use recording::{Approval, TopicTrial};
pub use report::{Evidence, KeyFigures, RecordReport, SAMPLE_BYTES, SAMPLE_TIME};
pub use schemas::KeySchemas;
pub use signs::{RecordSign, RecordSignKind};
pub use tenants::{LoudTenant, TENANT_BACKLOG_MIN, TenantQuestion};
pub use trial::{AVRO_REMEDY, FailedTrial};

/// A record of the sample.
#[derive(Clone, Debug, Default)]
pub struct SurveyedRecord {
    partition: i32,
    offset: u64,
    /// The end of the offsets that its run stands for.
    run_end: u64,
    /// In wall milliseconds.
    timestamp_ms: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl SurveyedRecord {
    /// Returns its key or value.
    pub fn part(&self, part: Part) -> Option<&[u8]> {
        match part {
            Part::Key => self.key.as_deref(),
            Part::Value => self.value.as_deref(),
        }
    }

    /// Returns the value of its last header with a name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let (_, value) = self.headers.iter().rfind(|(own, _)| own == name.as_bytes())?;
        value.as_deref()
    }

    /// Returns the bytes that the broker would hash for a source.
    pub fn extract(&self, source: &Source) -> Result<Cow<'_, [u8]>, Missing> {
        let bytes = match source {
            Source::Header(name) => self.header(name),
            Source::Json(part, _) | Source::Protobuf(part, _) => self.part(*part),
            _ => self.part(Part::Key),
        };
        source.extract_from(bytes.ok_or(Missing::NoBytes)?)
    }
}

/// The sample of one topic.
#[derive(Debug, Default)]
pub struct TopicSample {
    /// Committed records, in no particular order.
    pub records: Vec<SurveyedRecord>,
    /// Why a read has failed, or why none was made.
    pub error: Option<String>,
    /// The lag of each sampled partition.
    lags: BTreeMap<i32, u64>,
    /// The committed offset of each sampled partition, or else its start.
    positions: BTreeMap<i32, u64>,
    topic: String,
}
